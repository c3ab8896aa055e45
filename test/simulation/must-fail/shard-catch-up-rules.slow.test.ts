/** Rule C6 on complete nodes: a join must not complete while a body that can still be adopted lacks a spare shard. */
import { expect, test } from '@jest/globals';
import { findReplicaSets } from '../../../src/cluster/ring/placement.ts';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { getNamePosition } from '../../../src/common/domain/cluster/hasher.ts';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { buildPut } from '../../support/builders.ts';
import { CodedScenario, generateText, isShardEnd } from '../../support/coded-scenario.ts';
import { commitPut, remove } from '../../support/conditional-writes.ts';
import { KEY_BITS } from '../../support/scenario.ts';
import type { SimNode } from '../harness/sim-node.ts';

const NEWCOMER = 'node:4';
const BODY = generateText('first');
/** Several times as long as an unhindered rebalance. */
const REBALANCE_MS = 1_500;

interface Move {
  readonly name: string;
  readonly retained: readonly [SimNode, SimNode];
  readonly departing: SimNode;
}

/** Returns an object whose replica set gains the fourth node. Placement is the same in every run. */
async function findMovingName(): Promise<{ readonly name: string; readonly departing: string }> {
  const scenario = new CodedScenario('2+1');
  let found = { name: '', departing: '' };
  await scenario.runOnCluster(async (nodes) => {
    const newcomer = scenario.join(NEWCOMER);
    await scenario.waitUntilQuiescent();
    const names = Array.from({ length: 100 }, (_, i) => `file ${i}`);
    const name = assertDefined(
      names.find((candidate) => scenario.listReplicas(candidate).includes(newcomer)),
      'a name',
    );
    found = { name, departing: nodes.find((node) => !scenario.listReplicas(name).includes(node))?.name ?? '' };
  });
  return found;
}

const MOVING = await findMovingName();

/** The sweeper keeps its production delays, so that only catch-up can settle the key. */
function runJoin(
  rules: Partial<Rules>,
  script: (scenario: CodedScenario, move: Move) => Promise<void>,
): Promise<readonly string[]> {
  const shardSweeper = { ...NODE_TUNING.shardSweeper, ageMinMs: 60_000 };
  const scenario = new CodedScenario('2+1', { rules, tuning: { shardSweeper } });
  return scenario.runOnCluster((nodes) => {
    const retained = nodes.filter(({ name }) => name !== MOVING.departing) as [SimNode, SimNode];
    return script(scenario, { name: MOVING.name, retained, departing: scenario.getNode(MOVING.departing) });
  });
}

async function waitUntilMoving(scenario: CodedScenario, name: string): Promise<void> {
  const isMoving = (node: SimNode): boolean => {
    const layout = node.instance()?.layout() ?? null;
    return layout !== null && findReplicaSets(layout, getNamePosition(name, KEY_BITS)).isMoving;
  };
  await scenario.waitUntil(() => scenario.cluster.nodes().every(isMoving), 'every node knows of the rebalance');
}

/** Only the newcomer accepts a delete, and so has a higher ballot than the body that it never stored. */
async function deleteOnNewcomer(scenario: CodedScenario, { name, retained }: Move): Promise<void> {
  await scenario.put(retained[0], name, BODY);
  await scenario.waitUntilComplete(name);
  const pages = scenario.hold(({ kind }, from) => kind === 'page' && from === NEWCOMER);
  const newcomer = scenario.join(NEWCOMER);
  await waitUntilMoving(scenario, name);
  await scenario.sleep(200);
  const spread = scenario.hold(({ kind }, from) => from === NEWCOMER && ['accept', 'records-reply'].includes(kind));
  void scenario.remove(newcomer, name);
  await scenario.waitUntil(() => scenario.getSummary(newcomer, name)?.kind === 'tombstone', 'the newcomer accepts');
  pages.release();
  await scenario.sleep(REBALANCE_MS);
  spread.drop();
  await scenario.waitUntilQuiescent();
}

/** Only its coordinator accepts a new object, and the newcomer reads the two replicas that have mere promises. */
async function createOnMinority(scenario: CodedScenario, { name, retained: [coordinator] }: Move): Promise<void> {
  const accepts = scenario.hold(({ kind }, from) => kind === 'accept' && from === coordinator.name);
  void scenario.put(coordinator, name, BODY);
  await scenario.waitUntil(() => accepts.messages.length === 2, 'the write is proposed');
  const kinds = ['prepare', 'prepare-reply', 'page-reply', 'records-reply'];
  const spread = scenario.hold(({ kind }, from) => from === coordinator.name && kinds.includes(kind));
  scenario.join(NEWCOMER);
  await scenario.waitUntilQuiescent();
  await scenario.sleep(200);
  spread.drop();
}

test.each([
  ['newcomerChosen', deleteOnNewcomer],
  ['newcomerTombstone', createOnMinority],
] as const)('C6: without %s, a join leaves an adoptable body with only k shards', async (flag, script) => {
  expect(await runJoin({}, script)).toEqual([]);
  expect(await runJoin({ [flag]: false }, script)).toEqual([expect.stringMatching(/^I33: .* has only shards/)]);
});

test('a join completes while clients overwrite a key without pause', async () => {
  const violations = await runJoin({}, async (scenario, { name, retained }) => {
    let isDone = false;
    const writers = retained.map(async (node) => {
      for (let i = 0; !isDone; i++) await scenario.put(node, name, generateText(`${node.name} ${i}`, 9_000));
    });
    await scenario.sleep(200);
    scenario.join(NEWCOMER);
    expect(await scenario.sim.waitUntil(() => scenario.cluster.isQuiescent(), 2 * REBALANCE_MS, 50)).toBe(true);
    isDone = true;
    await Promise.all(writers);
    await scenario.waitUntilComplete(name);
  });
  expect(violations).toEqual([]);
});

/** A body with k = 3 is committed after every member has reported that it stores none. */
function narrowTooEarly(rules: Partial<Rules>): Promise<readonly string[]> {
  const scenario = new CodedScenario('3+1', { rules });
  return scenario.runOnCluster(async ([first]) => {
    const node = assertDefined(first, 'a node');
    const { service } = scenario.getInstance(node);
    const staged = await service.objects.stage('wide', Buffer.from(BODY));
    if (staged.kind !== 'staged') throw new Error(staged.detail);
    const proposals = scenario.hold((message) => message.kind === 'layout-accept' && message.value.replicas === 3);
    await service.changeTopology({ code: '2+1', acceptFewerReplicas: true });
    await scenario.waitUntil(() => proposals.messages.length > 0, 'the lower factor is proposed');
    await commitPut(service.objects, buildPut('wide', BODY), staged.body);
    proposals.release();
    await scenario.waitUntil(() => scenario.cluster.newestLayout()?.replicas === 3, 'the factor is lowered');
    await scenario.sleep(REBALANCE_MS);
    expect(scenario.cluster.isQuiescent()).toBe(rules.newcomerChosen === false);
    // Like the put, this bypasses the scenario's history.
    await remove(service.objects, { name: 'wide', condition: { kind: 'none' }, opId: null });
    await scenario.waitUntilQuiescent();
  });
}

test('a replica set shrinks only once no body needs the dropped shard', async () => {
  expect(await narrowTooEarly({})).toEqual([]);
  expect(await narrowTooEarly({ newcomerChosen: false })).toEqual([expect.stringMatching(/^I33: .* k = 3 has only/)]);
});

test('a removal waits while a body of the previous code needs the removed member', async () => {
  const scenario = new CodedScenario('4+1', { nodeCount: 6 });
  const violations = await scenario.runOnCluster(async () => {
    const [node, removed, down] = scenario.listReplicas('x') as [SimNode, SimNode, SimNode];
    const { service } = scenario.getInstance(node);
    await scenario.put(node, 'x', BODY);
    await scenario.waitUntilComplete('x');
    const recoding = scenario.hold(isShardEnd);
    // The new code may have two replicas down, but the body keeps k = 4.
    await service.changeTopology({ code: '3+2' });
    await scenario.waitUntilQuiescent();
    for (const stopped of [removed, down]) stopped.crash();
    recoding.drop();
    await scenario.sleep(10_000);
    const isMember = (): boolean =>
      scenario.cluster.newestLayout()?.members.some(({ name }) => name === removed.name) === true;
    expect(await service.remove(removed.name, true)).toEqual({ kind: 'leaving' });
    expect(await scenario.sim.waitUntil(() => !isMember(), 8_000, 500)).toBe(false);
    down.start();
    await scenario.waitUntil(() => !isMember(), 'the removal is complete');
  });
  expect(violations).toEqual([]);
});
