/**
 * One Jest project per suite. `npm test` runs `fast`; `npm run test:suite -- NAME` runs any other.
 *
 * swc only strips types, as Node does; `npm run lint` checks them. With `verbatimModuleSyntax`, a missing `import type`
 * fails in a test as it would in production.
 */
import { availableParallelism } from 'node:os';

/** Test files that take too long for `npm test`, or that need Helm, Prometheus or HTTP clients on the PATH. */
const SLOW_TESTS = [
  'test/deploy/chart/render.test.ts',
  'test/deploy/observability/dashboards-on-prometheus.test.ts',
  'test/deploy/observability/rules.test.ts',
  'test/e2e/chaos/oracle.test.ts',
  'test/e2e/chord-exercise/real-processes.test.ts',
  'test/e2e/histories/real-processes.test.ts',
  'test/e2e/upgrade/fixture.test.ts',
  'test/integration/background-jobs.test.ts',
  'test/integration/crash/every-crash-point.test.ts',
  'test/integration/drives.test.ts',
  'test/integration/fuzz/peer-requests.test.ts',
  'test/integration/http-clients.test.ts',
  'test/integration/kubernetes-root-key.test.ts',
  'test/integration/minio-server.test.ts',
  'test/integration/misconfigured-node.test.ts',
  'test/integration/multipart-availability.test.ts',
  'test/integration/node-loss.test.ts',
  'test/integration/object-write-cost.test.ts',
  'test/integration/offline-export.test.ts',
  'test/integration/offsite-restore.test.ts',
  'test/integration/program.test.ts',
  'test/simulation/cluster/address-changes.test.ts',
  'test/simulation/cluster/object-availability.test.ts',
  'test/simulation/cluster/object-model.test.ts',
  'test/simulation/cluster/authentication.test.ts',
  'test/simulation/cluster/system-restore.test.ts',
  'test/simulation/must-fail/explorer-rules.test.ts',
  'test/simulation/must-fail/layout-rules.test.ts',
  'test/simulation/must-fail/register-rules.test.ts',
  'test/simulation/must-fail/full-node-body-rules.test.ts',
  'test/simulation/must-fail/full-node-tombstone-gc-rules.test.ts',
  'test/simulation/swarm/explorer.test.ts',
  'test/simulation/swarm/layouts.test.ts',
  'test/simulation/swarm/membership.test.ts',
  'test/simulation/swarm/registers.test.ts',
  'test/simulation/swarm/s3.test.ts',
  'test/simulation/swarm/full-node.test.ts',
  'test/unit/chaos/cluster-nemesis.test.ts',
  'test/unit/cli/commands/tool-arguments.test.ts',
  'test/unit/kv/replication/listing-costs.test.ts',
  'test/unit/model/documents/many-records.test.ts',
  'test/unit/model/objects/listing-costs.test.ts',
];

/** Run by `npm run test:release`, not by CI. */
const RELEASE_TESTS = [
  'test/deploy/kube/web-identity.kube.ts',
  'test/deploy/kube/declaration.kube.ts',
  'test/deploy/kube/minio-compat.kube.ts',
  'test/deploy/kube/snapshot-restore.kube.ts',
  'test/deploy/kube/upgrade.kube.ts',
  'test/simulation/must-fail/shrinking.test.ts',
];

const SUITES = {
  fast: { files: ['test/**/*.test.ts'], excluded: ['\\.slow\\.test\\.ts$', ...SLOW_TESTS, ...RELEASE_TESTS] },
  slow: { files: ['test/**/*.slow.test.ts', ...SLOW_TESTS] },
  chaos: { files: ['test/**/*.chaos.ts'], isSerial: true },
  clients: { files: ['test/**/*.clients.ts'], isSerial: true, testTimeout: 600_000 },
  browser: { files: ['test/**/*.browser.ts'], isSerial: true, testTimeout: 120_000 },
  k6: { files: ['test/**/*.k6.ts'], testTimeout: 180_000 },
  kube: { files: ['test/**/*.kube.ts'], excluded: RELEASE_TESTS, isSerial: true, testTimeout: 600_000 },
  release: { files: RELEASE_TESTS, isSerial: true, testTimeout: 600_000 },
};

const SWC_OPTIONS = {
  swcrc: false,
  jsc: { parser: { syntax: 'typescript' }, target: 'es2024', transform: { verbatimModuleSyntax: true } },
  module: { type: 'es6' },
  sourceMaps: 'inline',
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
