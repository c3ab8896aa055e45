/**
 * A Jest runtime that leaves module loading to Node.js. The files that a worker runs share their modules, and with them
 * the optimized code. Jest's own runtime loads and compiles most of `src` again for each file.
 *
 * Module mocks and `--coverage` have no effect. test/integration/tools/jest-runtime.slow.test.ts checks what this file
 * assumes about Jest.
 */
import { createRequire, registerHooks } from 'node:module';
import { pathToFileURL } from 'node:url';
import { poisonFreedChunks } from '../../../src/common/domain/bodies/body-memory.ts';
import { bindGlobals } from './globals.js';

const require = createRequire(import.meta.url);
const { default: JestRuntime } = require('jest-runtime');

const GLOBALS_URL = import.meta.resolve('./globals.js');
/** The descriptions of the global symbols under which jest-circus keeps the state of a test file. */
const FILE_STATE_SYMBOLS = ['EVENT_HANDLERS', 'JEST_STATE_SYMBOL', 'TEST_TIMEOUT_SYMBOL'];

registerHooks({
  resolve: (specifier, context, next) => next(specifier === '@jest/globals' ? GLOBALS_URL : specifier, context),
});

poisonFreedChunks();

class Runtime extends JestRuntime {
  /** Loads jest-circus, which expects a new instance for each test file. */
  requireInternalModule(path) {
    for (const symbol of Object.getOwnPropertySymbols(globalThis))
      if (FILE_STATE_SYMBOLS.includes(symbol.description)) delete globalThis[symbol];
    delete require.cache[path];
    return require(path);
  }

  unstable_shouldLoadAsEsm() {
    return true;
  }

  async unstable_importModule(path) {
    bindGlobals(this.requireModuleOrMock(path, '@jest/globals'));
    await import(pathToFileURL(path).href);
  }

  /** Jest would redirect `process.getBuiltinModule` to its own loader. */
  installGetBuiltinModule() {}
}

export default Runtime;
