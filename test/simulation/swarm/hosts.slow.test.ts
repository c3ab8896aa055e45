/** `npm run test:release -- swarm` runs many more seeds. */
import { expect, test } from '@jest/globals';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { scaled } from '../../support/long-run.ts';
import { HOST_FAULTS, type HostFault } from '../harness/hosts/host-plan.ts';
import { runHostSimulation } from '../harness/hosts/host-run.ts';
import { expectComponentViolation, expectSituation } from '../must-fail/component-case.ts';
import { CASE_TIMEOUT_MS } from '../must-fail/stored-case.ts';

const TIMEOUT_MS = 240_000;

test.each(HOST_FAULTS.map((fault, seed) => [fault, seed] as const))(
  'the invariants hold: %s, seed %i',
  async (_, seed) => {
    expect((await runHostSimulation(seed)).violation).toBeNull();
  },
  TIMEOUT_MS,
);

test(
  'a rebalance does not complete on the reports of a lost host',
  () => expectSituation('hosts/host-lost-in-a-rebalance', ['losses in a rebalance', 'recoveries'], runHostSimulation),
  CASE_TIMEOUT_MS,
);

type RuleCase = [keyof Rules, HostFault, RegExp];

/** These wait in vain for a recovery. full-cluster.slow.test.ts disables the same rules in a shorter scenario. */
const TIMEOUT_CASES: RuleCase[] = [
  ['sweepUnsettled', 'stale drive', /^I38: .* the layout is stable/],
  ['repairWhenFull', 'stale drive', /^I38: .* the cluster is healthy/],
];

test.each<RuleCase>([
  ['countDomains', 'host loss with a slow drive', /^I35: .* would not survive/],
  ['relieveSlowDisk', 'slow drive', /^I36: the slow drive gets more than its share/],
  ['statusCountsData', 'stale drive', /^I37: the status claims/],
  ['listWithoutShards', 'drive pulled in a rebuild', /^I37: a listing fails/],
  ['syncWithQuorum', 'restart with a dead drive', /^I38: .* the status counts the losses to spare/],
  ['removalChecksSpace', 'dead drive in a full cluster', /^I38: .* has filled up/],
  ['fenceSecondCluster', 'wiped first machine', /^I39: a second cluster acknowledges a write/],
  ['keepLastAddress', 'failing lookups', /^I36: .* fails/],
  ['reportFailedDials', 'failing lookups', /^I37: the status is healthy, but a write fails/],
  ...scaled([], TIMEOUT_CASES),
])(
  'without %s, an invariant fails: %s',
  async (rule, fault, expected) => {
    await expectComponentViolation(
      `hosts/${rule}`,
      expected,
      (source) => runHostSimulation(source, { rules: { [rule]: false } }),
      (attempt) => attempt * HOST_FAULTS.length + HOST_FAULTS.indexOf(fault),
    );
  },
  CASE_TIMEOUT_MS,
);

test(
  '4+2, the former default for two hosts with three drives, loses what MinIO keeps',
  async () => {
    const code = { dataShards: 4, parityShards: 2 };
    const plan = { driveCounts: [3, 3], zones: ['', ''], code, isDefaultCode: true };
    await expectComponentViolation('hosts/former-default-code', /^I35: .* would not survive host/, (source) =>
      runHostSimulation(source, { plan }),
    );
  },
  CASE_TIMEOUT_MS,
);
