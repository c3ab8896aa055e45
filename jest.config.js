/**
 * One Jest project per suite, selected by the suffix of a test file. `npm test` runs `fast`, and
 * `npm run test:suite -- NAME` runs any other.
 *
 * swc only strips types, as Node does; `npm run lint` checks them. With `verbatimModuleSyntax`, a missing `import type`
 * fails in a test as it would in production.
 */
import { availableParallelism } from 'node:os';
import path from 'node:path';

// The tests start hundreds of processes from the TypeScript sources. Caching halves the CPU time of each start.
process.env.NODE_COMPILE_CACHE ??= path.join(import.meta.dirname, 'node_modules/.cache/node-compile-cache');

const SLOW = '\\.slow\\.test\\.ts$';

const SUITES = {
  fast: { files: ['test/**/*.test.ts'], excluded: [SLOW] },
  slow: { files: ['test/**/*.slow.test.ts'], testTimeout: 180_000 },
  chaos: { files: ['test/**/*.chaos.ts'], isSerial: true },
  clients: { files: ['test/**/*.clients.ts'], isSerial: true, testTimeout: 600_000 },
  browser: { files: ['test/**/*.browser.ts'], isSerial: true, testTimeout: 120_000 },
  install: { files: ['test/**/*.install.ts'], isSerial: true, testTimeout: 300_000 },
  k6: { files: ['test/**/*.k6.ts'], testTimeout: 180_000 },
  kube: { files: ['test/**/*.kube.ts'], isSerial: true, testTimeout: 600_000 },
  release: { files: ['test/**/*.release.ts'], isSerial: true, testTimeout: 600_000 },
};

const SWC_OPTIONS = {
  swcrc: false,
  jsc: { parser: { syntax: 'typescript' }, target: 'es2024', transform: { verbatimModuleSyntax: true } },
  module: { type: 'es6' },
  sourceMaps: true,
};
const transformer = process.env.DHT_MUTANT === undefined ? '@swc/jest' : '<rootDir>/scripts/mutation/transform.js';

// Jest has no worker limit per project.
const isSerial = process.argv.some((argument) => SUITES[argument]?.isSerial);

const config = {
  projects: Object.entries(SUITES).map(([displayName, { files, excluded = [], testTimeout = 60_000 }]) => ({
    displayName,
    testMatch: files.map((pattern) => `<rootDir>/${pattern}`),
    testPathIgnorePatterns: ['/node_modules/', ...excluded],
    globals: { TEST_TIMEOUT_MS: testTimeout },
    testEnvironment: '<rootDir>/test/support/jest-environment.js',
    setupFilesAfterEnv: ['<rootDir>/test/support/jest-setup.ts'],
    roots: ['<rootDir>/test'],
    extensionsToTreatAsEsm: ['.ts'],
    moduleFileExtensions: ['ts', 'js', 'mjs', 'cjs', 'json', 'node'],
    transform: { '^.+\\.ts$': [transformer, SWC_OPTIONS] },
  })),
  watchman: false,
  // Half of the cores, because many tests start processes, but at least two.
  maxWorkers: isSerial ? 1 : Math.max(2, Math.floor(availableParallelism() / 2)),
  // Jest never frees the ES modules of a finished test file. Simulations run several times slower in a worker that has
  // accumulated many of them.
  workerIdleMemoryLimit: '192MB',
};

export default config;
