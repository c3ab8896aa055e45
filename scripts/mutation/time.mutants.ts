import { createMutants, type Mutant } from './mutant.ts';

const UNIT = ['test/unit/node/lifecycle/monitoring/clock-monitor.test.ts'];
const CLUSTER = ['test/simulation/cluster/environment/wrong-clocks.slow.test.ts'];
const TOMBSTONES = ['test/simulation/cluster/replication/tombstone-gc.slow.test.ts'];
const SEEDS = ['test/simulation/must-fail/time-rules.slow.test.ts'];

export const MUTANTS: readonly Mutant[] = [
  ...createMutants('src/cluster/ring/clock-quorum.ts', UNIT, [
    ['the fastest clock confirms the time', 'lows.at(-majority)', 'lows.at(-1)'],
    ['half of the clocks are a majority', 'majoritySize(witnessCount)', 'Math.ceil(witnessCount / 2)'],
  ]),
  ...createMutants('src/cluster/ring/clock-quorum.ts', CLUSTER, [
    ['the nodes of one host outvote the other hosts', 'hosts.length === 1', 'true'],
  ]),
  ...createMutants('src/node/lifecycle/monitoring/clock-monitor.ts', UNIT, [
    ['a single node trusts a jump', 'now - previous.at < JUMP_HOLD_MS', 'false'],
    ['a second jump inherits the hold of the first', ' || !isNear(previous.offset)', ''],
    ['a restarted node trusts a jump that its host holds back', 'agreements.length === 0', 'true'],
    [
      'a held jump is reported as agreed',
      'this.#deps.clock.monotonicNow() + single.trustedOffset',
      'this.getEstimate()',
    ],
    ['a confirmation never expires', 'now - this.#confirmed.at > CONFIRMATION_TTL_MS', 'false'],
    ['split clocks date a write early', 'b.low > a.low', 'false'],
  ]),
  ...createMutants('src/node/lifecycle/monitoring/clock-monitor.ts', CLUSTER, [
    ['a restarted node ignores the last agreement', 'this.#agreed ??= agreed', 'void 0'],
  ]),
  ...createMutants('src/node/lifecycle/monitoring/clock-monitor.ts', SEEDS, [
    ['deletions follow the local clock', 'Math.floor(now + this.#confirmed.offset)', 'this.#deps.clock.wallNow()'],
    ['writes are dated by the local clock', 'return isRight ?', 'return true ?'],
  ]),
  ...createMutants('src/node/lifecycle/monitoring/clock-monitor.ts', CLUSTER, [
    ['a write that outlasts an outage is dated by the local clock', 'await this.#promptRound(outcome.from)', 'void 0'],
  ]),
  ...createMutants('src/model/transaction/write-time.ts', CLUSTER, [
    ['a retention period ends without confirmation', 'time.getConfirmed()', 'time.getTimestamp()'],
    ['Last-Modified follows the ballot', 'Math.abs(ballotMs - nowMs) <= MAX_CLOCK_ERROR_MS', 'true'],
  ]),
  ...createMutants(
    'src/node/lifecycle/node-core.ts',
    ['test/simulation/cluster/replication/tombstone-gc.slow.test.ts'],
    [['a slow clock backdates tombstones', 'clockMonitor.getEstimate()', 'clock.wallNow()']],
  ),
  ...createMutants('src/node/lifecycle/monitoring/node-monitor.ts', TOMBSTONES, [
    ['a promise ceiling that is ahead stays in force', 'isCeilingAhead || ', ''],
  ]),
  ...createMutants('src/node/lifecycle/node-assembly.ts', TOMBSTONES, [
    ['the promise ceiling follows the local clock', 'openStorage({ ...deps, clock }', 'openStorage({ ...deps }'],
  ]),
  ...createMutants('src/kv/register/tombstone-purge.ts', TOMBSTONES, [
    ['a tombstone that is ahead is never purged', 'isFarAhead(version, nowMs)', 'false'],
  ]),
  ...createMutants(
    'src/services/bucket-replication/replicator.ts',
    ['test/integration/recovery/offsite-restore.slow.test.ts'],
    [['a slow clock overwrites a newer copy', 'this.#deps.clusterTime.getTimestamp()', 'Date.now()']],
  ),
  ...createMutants('src/model/jobs/lifecycle.ts', CLUSTER, [
    ['lifecycle rules need no confirmed time', 'clusterTime.getConfirmed()', 'clusterTime.getTimestamp()'],
  ]),
];
