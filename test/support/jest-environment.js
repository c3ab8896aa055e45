/**
 * A Jest environment whose global object is an ordinary one. In the default environment, every access to a global such
 * as `Math` or `Buffer` passes through an interceptor and a proxy, which costs CPU-bound tests a quarter of their time.
 */
import { constants, createContext } from 'node:vm';
import { ModernFakeTimers } from '@jest/fake-timers';
import { ModuleMocker } from 'jest-mock';
import { installCommonGlobals } from 'jest-util';

/** Node.js APIs return instances of the main context's classes, which tests compare with their own. */
const SHARED_CLASSES = ['ArrayBuffer', 'Uint8Array'];

class Environment {
  constructor({ projectConfig }) {
    const global = createContext(constants.DONT_CONTEXTIFY);
    for (const name of Object.getOwnPropertyNames(globalThis)) {
      if (Object.hasOwn(global, name) && !SHARED_CLASSES.includes(name)) continue;
      const define = (value) => Object.defineProperty(global, name, { value, configurable: true, writable: true });
      // Reading some globals loads a module or prints a warning.
      const get = () => define(globalThis[name])[name];
      Object.defineProperty(global, name, { get, set: define, configurable: true });
    }
    global.global = global;
    installCommonGlobals(global, projectConfig.globals, 'off');
    this.global = global;
    this.moduleMocker = new ModuleMocker(global);
    this.fakeTimers = null;
    this.fakeTimersModern = new ModernFakeTimers({ config: projectConfig, global });
  }

  getVmContext() {
    return this.global;
  }

  exportConditions() {
    return ['node', 'node-addons'];
  }

  /** One failure kills a mutant. The remaining tests would only take time, or hang. */
  handleTestEvent({ name, test }) {
    if (process.env.DHT_MUTANT === undefined) return;
    if (name === 'test_done' && test.errors.length > 0) this.hasFailed = true;
    if (name === 'test_start' && this.hasFailed) test.mode = 'skip';
  }

  async setup() {}

  async teardown() {
    this.fakeTimersModern.dispose();
  }
}

export default Environment;
