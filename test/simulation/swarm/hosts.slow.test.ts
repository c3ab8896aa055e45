/** `npm run test:release -- swarm` runs many more seeds. */
import { expect, test } from '@jest/globals';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { HOST_FAULTS } from '../harness/hosts/host-plan.ts';
import { runHostSimulation, type HostRunOptions } from '../harness/hosts/host-run.ts';

const TIMEOUT_MS = 240_000;
const SEARCHED_SEEDS = 40;

/** If a change has shifted the pinned seed's run, this continues with the next seeds that have the same fault. */
async function findViolation(firstSeed: number, options: HostRunOptions): Promise<string | null> {
  for (let i = 0; i < SEARCHED_SEEDS; i++) {
    const { violation } = await runHostSimulation(firstSeed + i * HOST_FAULTS.length, options);
    if (violation !== null) return violation;
  }
  return null;
}

test.each(HOST_FAULTS.map((fault, seed) => [fault, seed] as const))(
  'the invariants hold: %s, seed %i',
  async (_, seed) => {
    expect((await runHostSimulation(seed)).violation).toBeNull();
  },
  TIMEOUT_MS,
);

test(
  'a new replica that learns late of the end of a rebalance does not count as complete, seed 51',
  async () => {
    expect((await runHostSimulation(51)).violation).toBeNull();
  },
  TIMEOUT_MS,
);

test(
  'a write waits for a restarted drive that had stalled before it was suspected, seed 10001060',
  async () => {
    expect((await runHostSimulation(10_001_060)).violation).toBeNull();
  },
  TIMEOUT_MS,
);

test(
  'a rebalance does not complete on the reports of a lost host, seed 10001100',
  async () => {
    expect((await runHostSimulation(10_001_100)).violation).toBeNull();
  },
  TIMEOUT_MS,
);

test.each<[keyof Rules, number, RegExp]>([
  ['countDomains', 15, /^I35: .* would not survive/],
  ['relieveSlowDisk', 19, /^I36: the slow drive gets more than its share/],
  ['statusCountsData', 22, /^I37: the status claims/],
  ['listWithoutShards', 22, /^I37: a listing fails/],
  ['syncWithQuorum', 7, /^I38: .* the status counts the losses to spare/],
  ['sweepUnsettled', 135, /^I38: .* the layout is stable/],
  ['repairWhenFull', 37, /^I38: .* the cluster is healthy/],
  ['removalChecksSpace', 11, /^I38: .* has filled up/],
  ['fenceSecondCluster', 13, /^I39: a second cluster acknowledges a write/],
  ['keepLastAddress', 12, /^I36: .* fails/],
  ['reportFailedDials', 54, /^I37: the status is healthy, but a write fails/],
])(
  'without %s, seed %i fails',
  async (rule, seed, message) => {
    expect(await findViolation(seed, { rules: { [rule]: false } })).toMatch(message);
  },
  TIMEOUT_MS,
);

test(
  '4+2, the former default for two hosts with three drives, loses what MinIO keeps',
  async () => {
    const code = { dataShards: 4, parityShards: 2 };
    const plan = { driveCounts: [3, 3], zones: ['', ''], code, isDefaultCode: true };
    expect((await runHostSimulation(0, { plan })).violation).toMatch(/^I35: .* would not survive host/);
  },
  TIMEOUT_MS,
);
