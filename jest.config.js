/**
 * One Jest project per suite, selected by the suffix of a test file. `npm test` runs `fast`, and
 * `npm run test:suite -- NAME` runs any other.
 *
 * Node.js loads the tests and only strips their types; `npm run lint` checks them.
 */
import { availableParallelism } from 'node:os';
import { COMPILE_CACHE, HEAP_FLAGS } from './test/support/jest/node-settings.ts';

// The workers inherit both.
process.env.NODE_COMPILE_CACHE ??= COMPILE_CACHE;
process.execArgv.push(...HEAP_FLAGS);

const SLOW = '\\.slow\\.test\\.ts$';

const SUITES = {
  fast: { files: ['test/**/*.test.ts'], excluded: [SLOW] },
  slow: { files: ['test/**/*.slow.test.ts'], testTimeout: 180_000 },
  chaos: { files: ['test/**/*.chaos.ts'], isSerial: true },
  clients: { files: ['test/**/*.clients.ts'], isSerial: true, testTimeout: 600_000 },
  browser: { files: ['test/**/*.browser.ts'], testTimeout: 120_000 },
  install: { files: ['test/**/*.install.ts'], isSerial: true, testTimeout: 300_000 },
  k6: { files: ['test/**/*.k6.ts'], testTimeout: 180_000 },
  kube: { files: ['test/**/*.kube.ts'], testTimeout: 600_000 },
  release: { files: ['test/**/*.release.ts'], isSerial: true, testTimeout: 600_000 },
};

// Jest has no worker limit per project.
const isSerial = process.argv.some((argument) => SUITES[argument]?.isSerial);

const config = {
  projects: Object.entries(SUITES).map(([displayName, { files, excluded = [], testTimeout = 60_000 }]) => ({
    displayName,
    testMatch: files.map((pattern) => `<rootDir>/${pattern}`),
    testPathIgnorePatterns: ['/node_modules/', ...excluded],
    roots: ['<rootDir>/test'],
    runtime: '<rootDir>/test/support/jest/runtime.js',
    testEnvironment: '<rootDir>/test/support/jest/environment.js',
    testEnvironmentOptions: { testTimeout },
    transform: {},
  })),
  watchman: false,
  // Half of the cores, because many tests start processes, but at least two.
  maxWorkers: isSerial ? 1 : Math.max(2, Math.floor(availableParallelism() / 2)),
  // Node.js never frees a module, so a worker accumulates the top-level fixtures of the files that it has run.
  workerIdleMemoryLimit: '512MB',
  // A worker with a large heap can need more than the default of 500 ms to exit.
  workerGracefulExitTimeout: 10_000,
};

export default config;
