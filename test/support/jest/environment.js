/** A Jest environment that runs tests in the main context of the worker, where runtime.js loads the modules. */
import { ModernFakeTimers } from '@jest/fake-timers';
import { ModuleMocker } from 'jest-mock';

// The processes that tests fork must not inherit the worker's heap settings.
process.execArgv = [];

const { prepareStackTrace } = Error;

class Environment {
  global = globalThis;
  moduleMocker = new ModuleMocker(globalThis);
  fakeTimers = null;
  /** Jest replaces the first two for each file, and tests may change the variables. */
  #original = { console, exit: process.exit, variables: { ...process.env } };
  #timeoutMs;
  #hasFailed = false;

  constructor({ projectConfig }) {
    this.fakeTimersModern = new ModernFakeTimers({ config: projectConfig, global: globalThis });
    this.#timeoutMs = projectConfig.testEnvironmentOptions.testTimeout;
  }

  getVmContext() {
    return null;
  }

  handleTestEvent({ name, test }, state) {
    // Jest ignores a project's own `testTimeout`.
    if (name === 'setup') state.testTimeout = this.#timeoutMs;
    // One failure kills a mutant. The remaining tests would only take time, or hang.
    if (process.env.DHT_MUTANT === undefined) return;
    if (name === 'test_done' && test.errors.length > 0) this.#hasFailed = true;
    if (name === 'test_start' && this.#hasFailed) test.mode = 'skip';
  }

  async setup() {
    // Jest's 100 frames and source maps slow down the simulations, which create many errors. Stripping types keeps
    // every position, so no map is needed.
    Error.prepareStackTrace = prepareStackTrace;
    Error.stackTraceLimit = 20;
  }

  async teardown() {
    this.fakeTimersModern.dispose();
    const { console, exit, variables } = this.#original;
    globalThis.console = console;
    process.exit = exit;
    for (const name of Object.keys(process.env)) if (!(name in variables)) delete process.env[name];
    Object.assign(process.env, variables);
  }
}

export default Environment;
