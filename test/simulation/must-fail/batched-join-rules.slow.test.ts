/**
 * Rule C6 when two replicas of a range are replaced at once. A majority of the old replicas then no longer implies one
 * of the new, so a delete that the departing replicas have accepted may still lose to the body.
 */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { ZERO_BALLOT } from '../../../src/common/domain/registers/ballot.ts';
import { objectKey } from '../../../src/common/domain/cluster/hasher.ts';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';
import { KEY_BITS } from '../../support/scenario.ts';
import type { SimNode } from '../harness/sim-node.ts';

const NEWCOMERS = ['new:1', 'new:2'] as const;

type Nodes = readonly [SimNode, SimNode, SimNode];

interface Move {
  readonly name: string;
  readonly departing: Nodes;
  readonly retained: Nodes;
}

/** Loses the proposals until both nodes have asked to join. Resolves once their shared rebalance has begun. */
async function joinBoth(scenario: CodedScenario): Promise<void> {
  const proposals = scenario.hold(({ kind }) => kind === 'layout-prepare');
  const newcomers = NEWCOMERS.map((name) => scenario.join(name));
  await scenario.sleep(500);
  proposals.drop();
  const isJoining = (): boolean => newcomers.every((node) => node.instance()?.layout()?.phase === 'moving');
  expect(await scenario.sim.waitUntil(isJoining, 10_000, 5)).toBe(true);
}

/** Returns an object whose replica set gains both nodes. Placement is the same in every run. */
async function findMove(code: string): Promise<{ readonly name: string; readonly replicas: readonly string[] }> {
  const scenario = new CodedScenario(code);
  let [name, replicas] = ['', [''] as readonly string[]];
  await scenario.runOnCluster(async () => {
    await joinBoth(scenario);
    for (let i = 0; !NEWCOMERS.every((newcomer) => replicas.includes(newcomer)) && i < 100; i++) {
      name = `file ${i}`;
      replicas = scenario.listReplicas(name).map((node) => node.name);
    }
  });
  return { name, replicas };
}

/** The delete belongs to the rebalance, and follows the catch-up of the other new replicas. */
async function deleteDuringRebalance(scenario: CodedScenario, { name, departing, retained }: Move): Promise<void> {
  const [first, second] = departing;
  const pages = scenario.hold(({ kind }, from) => kind === 'page' && from === NEWCOMERS[1]);
  await joinBoth(scenario);
  await scenario.sleep(500);
  scenario.hold(({ kind }, from, to) => kind === 'accept' && from === first.name && to !== second.name);
  void scenario.remove(first, name);
  await scenario.waitUntil(() => scenario.getSummary(second, name)?.kind === 'tombstone', 'the delete is accepted');
  scenario.hold(({ kind }, from) => kind === 'page-reply' && from === retained[0].name);
  pages.release();
}

/**
 * The delete precedes the rebalance, and the third replica that promised it has lost that promise in a crash. A
 * retained replica copies it from the departing ones, after the first newcomer has caught up and before the second.
 */
async function deleteBeforeRebalance(scenario: CodedScenario, { name, departing, retained }: Move): Promise<void> {
  const { accepted } = assertDefined(scenario.getSummary(retained[0], name), 'a record');
  const ballot = { ...accepted, hlc: accepted.hlc + 1 };
  const record = { kind: 'tombstone', version: ballot, ops: [], historyWatermark: ZERO_BALLOT } as const;
  for (const node of departing)
    await scenario.getInstance(node).store.registers.accept(objectKey(name, KEY_BITS), name, ballot, record);
  const [copier, ...others] = retained.map((node) => node.name);
  const early = [NEWCOMERS[0], ...others];
  const isDeparting = (to: string): boolean => departing.some((node) => node.name === to);
  scenario.hold(
    ({ kind }, from, to) => kind === 'page' && (early.includes(from) ? isDeparting(to) : others.includes(to)),
  );
  const turns = [copier, NEWCOMERS[1]].map((late) =>
    scenario.hold(({ kind }, from) => kind === 'page' && from === late),
  );
  await joinBoth(scenario);
  for (const turn of turns) {
    await scenario.sleep(500);
    turn.release();
  }
}

test.each([
  ['newcomerQuorum', '2+1', deleteDuringRebalance],
  ['copyChosen', '4+1', deleteBeforeRebalance],
] as const)('C6: without %s, two joins leave an adoptable %s body with only k shards', async (flag, code, script) => {
  const { name, replicas } = await findMove(code);
  const run = (rules: Partial<Rules>): Promise<readonly string[]> => {
    const shardSweeper = { ...NODE_TUNING.shardSweeper, ageMinMs: 60_000 };
    const scenario = new CodedScenario(code, { rules, tuning: { shardSweeper } });
    return scenario.runOnCluster(async (nodes) => {
      const select = (isRetained: boolean): Nodes =>
        nodes.filter((node) => replicas.includes(node.name) === isRetained) as unknown as Nodes;
      const move = { name, departing: select(false), retained: select(true) };
      await scenario.put(move.retained[0], name, generateText('first'));
      await scenario.waitUntilComplete(name);
      await script(scenario, move);
      // Neither a retry nor cleanup may settle the key.
      scenario.hold(({ kind }, from) => kind === 'prepare' && move.departing.some((node) => node.name === from));
      const isComplete = (): boolean => scenario.cluster.newestLayout()?.phase === 'stable';
      expect(await scenario.sim.waitUntil(isComplete, 30_000, 50)).toBe(true);
      await scenario.sleep(200);
    });
  };
  expect(await run({})).toEqual([]);
  expect(await run({ [flag]: false })).toEqual([expect.stringMatching(/^I33: .* has only shards/)]);
});
