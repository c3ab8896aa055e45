/** Mutants for the health verdict. */
import { createMutants, type Mutant } from './mutant.ts';

const TESTS = [
  'test/unit/node/status/health/health-verdict.test.ts',
  'test/simulation/cluster/status/health.slow.test.ts',
];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants(
    'src/node/lifecycle/monitoring/status-reporter.ts',
    ['test/simulation/cluster/status/status-while-scaling.slow.test.ts'],
    [['departed members count as down', 'member.membership.isLayoutSuperseded', 'false']],
  ),
  ...createMutants(
    'src/node/lifecycle/monitoring/local-report.ts',
    ['test/simulation/cluster/status/status-while-scaling.slow.test.ts'],
    [
      ['a pass counts during a rebalance', 'this.#isMoving || (syncedAt', '(syncedAt'],
      ['a pass counts after the layout has changed', '(syncedAt ?? -Infinity) < this.#layoutAt', 'false'],
    ],
  ),
  ...createMutants(
    'src/cluster/membership/failure-detector.ts',
    ['test/simulation/servers/idle-host.slow.test.ts'],
    [['the quiet period counts as detection time', 'Math.min(silentMs, pingingMs)', 'silentMs']],
  ),
  ...createMutants('src/node/status/health/health-verdict.ts', TESTS, [
    ['a silent member is healthy', '  checkSilentMembers,\n', ''],
    ['a full member is healthy', '  checkFullMembers,\n', ''],
    ['known damage is healthy', '  checkFsckResults,\n', ''],
    ['a dependency makes other causes safe', 'isSafe = causes.every(', 'isSafe = causes.some('],
    ['lost hints are ignored', 'loss !== undefined &&', 'false &&'],
  ]),
  ...createMutants(
    'src/migration/minio-files.ts',
    ['test/unit/migration/conversion/deletion/reclaim.test.ts'],
    [["MinIO's files are deleted while a key dependency is down", 'keyOutage !== undefined', 'false']],
  ),
  ...createMutants(
    'src/node/status/health/tolerance.ts',
    ['test/unit/node/status/health/shard-health.test.ts'],
    [
      ['known gaps are ignored', 'first <= position && position <= last', 'false'],
      ['missed writes are ignored', '!behind.has(nodeId) && !outdated', '!outdated'],
      ['outdated reports count', 'report.bodies.rebuildShare > 0;', 'false;'],
    ],
  ),
  ...createMutants(
    'src/storage/directory/disk-monitor.ts',
    ['test/unit/storage/directory/disk-monitor.test.ts'],
    [['an unmounted drive seems to have lost its files', "mode === 'read' && getErrnoCode", 'false && getErrnoCode']],
  ),
  ...createMutants('src/kv/repair/repair.ts', TESTS, [['dropped hints are forgotten', "reason !== 'left'", 'false']]),
  ...createMutants('src/node/lifecycle/monitoring/node-monitor.ts', TESTS, [
    ['repairs keep their backoff after space is freed', 'this.#retryRepairsIfSpaceFreed();', ''],
  ]),
];
