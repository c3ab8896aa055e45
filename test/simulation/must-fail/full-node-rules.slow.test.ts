/**
 * Scripted full-node scenarios that pass with all protocol rules enabled and fail with one rule disabled. This shows
 * that the node enforces the rule and that the checkers detect its absence.
 */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { OpId } from '../../../src/common/domain/ids.ts';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { hasher, objectKey } from '../../../src/common/domain/cluster/hasher.ts';
import type { SimNode } from '../harness/sim-node.ts';
import { KEY_BITS, Scenario, SYNC_MS, NETWORK_LATENCY_MS } from '../../support/scenario.ts';
import type { PutOutcome } from '../../support/conditional-writes.ts';
import { peek } from '../../support/peek.ts';

const NODE_NAMES = ['node:1', 'node:2', 'node:3'];
/** Time from the start of a put until its ACCEPT is sent: a PREPARE round trip and one fsync. */
const ACCEPT_SENT_MS = 2 * NETWORK_LATENCY_MS + SYNC_MS;

/** Time for every node to declare a failed peer down. */
const FAILURE_DETECTION_MS = 12_000;

type Script = (scenario: Scenario) => Promise<void>;

async function startThreeNodes(scenario: Scenario): Promise<readonly [SimNode, SimNode, SimNode]> {
  const nodes = await scenario.bootstrap(NODE_NAMES);
  // Open all peer connections up front so that connection setup does not affect timing.
  for (const node of nodes) await scenario.put(node, 'something else', 'to warm up');
  const [a, b, c] = nodes;
  return [assertDefined(a, 'a'), assertDefined(b, 'b'), assertDefined(c, 'c')];
}

/** Writes through `a` so that `c` misses the write, then crashes `a` to discard the hint for `c`. */
async function putSkippingReplica(
  scenario: Scenario,
  name: string,
  body: string,
  a: SimNode,
  c: SimNode,
): Promise<void> {
  scenario.network.block(a.name, c.name);
  await scenario.put(a, name, body);
  scenario.network.resetConnections(c.name);
  a.crash();
  scenario.network.heal(a.name, c.name);
  a.start();
  await scenario.waitUntil(() => a.instance()?.service.view().state === 'serving', 'the coordinator has restarted');
}

/** Acknowledged writes must survive a power failure on all nodes. */
const powerFailureAfterAck: Script = async (scenario) => {
  const nodes = await startThreeNodes(scenario);
  for (const node of nodes) node.setDiskLatency(100);
  const names = ['one', 'two', 'three', 'four'];
  for (const name of names) {
    await scenario.put(nodes[0], name, `value ${name}`);
    await scenario.restartAll(nodes);
    await scenario.get(nodes[1], name);
  }
};

/** A read returns a value held by one replica, which is then partitioned. The next read must return the same value. */
const readFromTwoQuorums: Script = async (scenario) => {
  const [a, b, c] = await startThreeNodes(scenario);
  await scenario.put(a, 'file', 'first');
  void scenario.put(a, 'file', 'second');
  await scenario.sleep(ACCEPT_SENT_MS + NETWORK_LATENCY_MS / 2);
  scenario.partition(a, b);
  scenario.partition(a, c);
  await scenario.sleep(50);
  a.crash();
  a.start();
  scenario.heal(a, b);
  await scenario.waitUntil(() => a.instance()?.service.view().state === 'serving', 'node a is serving');
  scenario.partition(b, c);
  expect(await scenario.get(b, 'file')).toBe('second');
  scenario.partition(a, b);
  scenario.heal(b, c);
  await scenario.get(c, 'file');
};

/** The ACCEPT replies are lost, another client writes, and the coordinator retries. */
const retryAfterLostReplies: Script = async (scenario) => {
  const [a, b, c] = await startThreeNodes(scenario);
  const put = scenario.put(a, 'file', 'early');
  await scenario.sleep(ACCEPT_SENT_MS + NETWORK_LATENCY_MS + SYNC_MS + NETWORK_LATENCY_MS / 2);
  scenario.network.block(b.name, a.name);
  scenario.network.block(c.name, a.name);
  expect(await scenario.get(b, 'file')).toBe('early');
  await scenario.put(b, 'file', 'late');
  await scenario.sleep(3000);
  scenario.network.healAll();
  await put;
  await scenario.get(b, 'file');
};

/** A client retries a write after every replica has evicted that write from the key's eight-entry operation history. */
const lateRetry: Script = async (scenario) => {
  const nodes = await startThreeNodes(scenario);
  const [a, b, c] = nodes;
  const write = {
    name: 'file',
    contentType: 'text/plain',
    meta: [],
    condition: { kind: 'none' } as const,
    opId: 'a'.repeat(32) as OpId,
    firstSentMs: scenario.sim.clock.wallNow(),
  };
  const send = (coordinator: SimNode): Promise<PutOutcome> =>
    scenario.getInstance(coordinator).objects.put({ ...write, body: Buffer.from('early') });
  await scenario.put(a, 'file', 'first');
  await send(a);
  for (let i = 0; i < 10; i++) await scenario.put(b, 'file', `late ${i}`);
  await scenario.restartAll(nodes);
  await send(b);
  await scenario.get(c, 'file');
};

/** A stale replica stays in the replica set, and the joining node crashes before it has caught up. */
const joiningNodeCrashes: Script = async (scenario) => {
  const [a, b, c] = await startThreeNodes(scenario);
  const joiningNode = 'node:4';
  const name = findKeyOwnedBy(NODE_NAMES, joiningNode);
  // Replicas are listed in preference order. The joining node will come first and displace the last replica.
  const [first, second] = scenario.findReplicas(name, a).map((replica) => scenario.getNode(replica));
  const upToDateReplica = assertDefined(first, 'the first replica');
  const staleReplica = assertDefined(second, 'the second replica');
  await putSkippingReplica(scenario, name, 'acknowledged', upToDateReplica, staleReplica);
  const d = scenario.addNode(joiningNode, NODE_NAMES, 1);
  await scenario.waitUntil(() => d.instance()?.layout()?.phase === 'moving', 'the rebalance starts');
  // The joining node can still acknowledge the layout, but receives no data.
  for (const node of [a, b, c]) scenario.network.block(node.name, d.name);
  await scenario.sleep(10 * NETWORK_LATENCY_MS);
  d.crash();
  scenario.network.healAll();
  await scenario.waitUntil(
    () => scenario.getInstance(upToDateReplica).layout()?.phase === 'stable',
    'the rebalance completes',
  );
  scenario.partition(d, upToDateReplica);
  d.start();
  await scenario.waitUntil(() => d.instance()?.service.view().state === 'serving', 'the joining node is serving');
  expect(scenario.findReplicas(name, d)).toEqual([joiningNode, upToDateReplica.name, staleReplica.name]);
  scenario.partition(staleReplica, upToDateReplica);
  await scenario.get(staleReplica, name);
};

/** A node loses and regains a token range while it is down. It must discard its old records for that range. */
const rangeLostAndRegained: Script = async (scenario) => {
  const [a] = await startThreeNodes(scenario);
  const joiningNode = 'node:4';
  const name = findKeyOwnedBy(NODE_NAMES, joiningNode);
  const [first, second, last] = scenario.findReplicas(name, a).map((replica) => scenario.getNode(replica));
  const offlineNode = assertDefined(last, 'the last replica');
  const firstReplica = assertDefined(first, 'the first replica');
  await scenario.put(firstReplica, name, 'stale value');
  offlineNode.crash();
  const d = scenario.addNode(joiningNode, NODE_NAMES, 1);
  const isStable = (members: number) => (): boolean => {
    const layout = firstReplica.instance()?.layout();
    return layout?.phase === 'stable' && layout.members.length === members;
  };
  await scenario.waitUntil(() => isStable(4)() && d.instance()?.layout()?.phase === 'stable', 'the node has joined');
  await scenario.getInstance(d).service.leave();
  await scenario.waitUntil(isStable(3), 'the node has left');
  expect(scenario.findReplicas(name, firstReplica)).toEqual([
    firstReplica.name,
    assertDefined(second, 'the second replica').name,
    offlineNode.name,
  ]);
  const { epoch } = assertDefined(scenario.getInstance(firstReplica).layout(), 'a layout');
  offlineNode.start();
  await scenario.waitUntil(
    () => offlineNode.instance()?.layout()?.epoch === epoch,
    'the restarted node has the latest layout',
  );
  const summary = peek(scenario.getInstance(offlineNode).store).getSummary(objectKey(name, KEY_BITS));
  if (summary !== null && summary.kind !== 'none')
    scenario.sim.fail(`${offlineNode.name} kept a record of epoch ${summary.accepted.epoch}`);
};

/** A replica that missed an object's data receives the metadata record through a read's write-back. */
const recordWithoutItsBody: Script = async (scenario) => {
  const [a, b, c] = await startThreeNodes(scenario);
  await putSkippingReplica(scenario, 'file', 'only on two', a, c);
  scenario.partition(a, b);
  expect(await scenario.get(a, 'file')).toBe('only on two');
  await scenario.checkBodies(c);
};

/** The new replica is partitioned, so the leaving node must not clean up its data yet. */
const prematureCleanup: Script = async (scenario) => {
  const nodes = await scenario.bootstrap(['node:1', 'node:2', 'node:3', 'node:4']);
  const name = 'file';
  await scenario.put(assertDefined(nodes[0], 'a node'), name, 'on three');
  await scenario.waitUntilQuiescent();
  const replicas = scenario.findReplicas(name, assertDefined(nodes[0], 'a node'));
  const leavingNode = scenario.getNode(replicas[2]);
  const newReplica = assertDefined(
    nodes.find((node) => !replicas.includes(node.name)),
    'the node that is not a replica',
  );
  const other = scenario.getNode(replicas[0]);
  const isObjectMissing = (): boolean =>
    peek(scenario.getInstance(newReplica).store).getSummary(objectKey(name, KEY_BITS))?.kind !== 'object';
  for (const node of nodes) if (node !== newReplica) scenario.partition(newReplica, node);
  await scenario.getInstance(leavingNode).service.leave();
  await scenario.waitUntil(
    () => other.instance()?.layout()?.phase === 'stable' && other.instance()?.layout()?.members.length === 3,
    'the rebalance completes',
  );
  // Long enough for a cleanup pass in which every request to the new replica times out.
  await scenario.sleep(8000);
  if (leavingNode.isGone() && isObjectMissing())
    scenario.sim.fail(`${leavingNode.name} cleaned up its replica before ${newReplica.name} had the object`);
  for (const node of nodes) if (node !== newReplica) scenario.heal(newReplica, node);
  await scenario.waitUntil(
    () => leavingNode.isGone() && !isObjectMissing(),
    'the leaving node is gone and the new replica has the object',
  );
};

/** A node restored from an old snapshot has lost Paxos promises, so it must not vote under its old ID. */
const oldSnapshotVotes: Script = async (scenario) => {
  const [a, b, c] = await startThreeNodes(scenario);
  const snapshot = b.disk.takeSnapshot();
  const { nodeId } = scenario.getInstance(b).service.view();
  for (const name of ['one', 'two', 'three']) await scenario.put(b, name, 'since the snapshot');
  // Let pings propagate the node's log position to its peers.
  await scenario.sleep(3000);
  b.restore(snapshot, [a.name, c.name]);
  b.start();
  await scenario.waitUntil(() => b.instance()?.service.view().state === 'serving', 'node b is serving');
  if (scenario.getInstance(b).service.view().nodeId === nodeId)
    scenario.sim.fail(`${b.name} kept its node ID after losing promises`);
};

/**
 * Two of a key's three replicas are permanently lost. After a forced recovery, a node that cannot reach the surviving
 * replica must not report the key as absent.
 */
const oneReplicaSurvives: Script = async (scenario) => {
  const nodes = await scenario.bootstrap([...NODE_NAMES, 'node:4', 'node:5']);
  const replicas = scenario.findReplicas('file', assertDefined(nodes[0], 'a node'));
  const [upToDateReplica, ...lostNodes] = replicas.map((name) => scenario.getNode(name));
  const reader = scenario.getNode(nodes.find(({ name }) => !replicas.includes(name))?.name);
  await scenario.put(reader, 'file', 'content');
  for (const node of lostNodes) node.destroyPermanently();
  await scenario.sleep(FAILURE_DETECTION_MS);
  expect(await scenario.getInstance(reader).service.recover(true)).toMatchObject({ kind: 'recovered' });
  scenario.partition(assertDefined(upToDateReplica, 'the holder'), reader);
  await scenario.get(reader, 'file').catch((error: unknown) => {
    scenario.sim.note('reader', String(error));
  });
  scenario.heal(assertDefined(upToDateReplica, 'the holder'), reader);
  await scenario.waitUntilQuiescent();
  await scenario.get(reader, 'file');
};

/** Returns an object key that hashes just before the joining node's token, making that node its first replica. */
function findKeyOwnedBy(members: readonly string[], joiningNode: string): string {
  const hashNodeName = (name: string): number => hasher(name.replace(':', ''), KEY_BITS);
  const keys = members.map(hashNodeName).sort((a, b) => a - b);
  const end = hashNodeName(joiningNode);
  const start = keys.findLast((key) => key < end) ?? assertDefined(keys.at(-1), 'a key');
  for (let i = 0; ; i++) {
    const position = hasher(`file ${i}`, KEY_BITS);
    if (start < end ? position > start && position <= end : position > start || position <= end) return `file ${i}`;
  }
}

const CASES: readonly (readonly [title: string, rule: keyof Rules, script: Script, violation: RegExp])[] = [
  ['a replica acknowledges before fsync', 'replyAfterFsync', powerFailureAfterAck, /not linearizable/],
  ['a read does not write back the value that it returns', 'readWriteBack', readFromTwoQuorums, /not linearizable/],
  ['a retry is applied twice', 'idempotentRetry', retryAfterLostReplies, /not linearizable/],
  ['a late retry is applied twice', 'retryChecksHistoryCoverage', lateRetry, /not linearizable/],
  [
    'only joining nodes stream data during a rebalance, so an existing replica stays stale',
    'retainedCatchUp',
    joiningNodeCrashes,
    /not linearizable/,
  ],
  [
    'stale registers are kept when a range is regained',
    'discardsStaleRanges',
    rangeLostAndRegained,
    /kept a record of epoch/,
  ],
  [
    'a previous replica deletes its data before the new replicas confirm that they have it',
    'cleanupRequiresAllAcks',
    prematureCleanup,
    /cleaned up its replica before/,
  ],
  [
    'the log position is not verified after a restart',
    'amnesiaCheck',
    oldSnapshotVotes,
    /kept its node ID after losing promises/,
  ],
  [
    'recovery does not read from the surviving replicas',
    'recoveryReadsSurvivors',
    oneReplicaSurvives,
    /not linearizable/,
  ],
  ['a replica accepts a record without its body', 'acceptNeedsBody', recordWithoutItsBody, /without holding its body/],
];

describe('scripted full-node scenarios', () => {
  test.each(CASES)('fail only with the rule disabled: %s', async (_title, rule, script, violation) => {
    const withRule = new Scenario(ALL_RULES);
    expect(await withRule.run(() => script(withRule))).toEqual([]);
    const withoutRule = new Scenario({ ...ALL_RULES, [rule]: false });
    expect((await withoutRule.run(() => script(withoutRule))).join('\n')).toMatch(violation);
  });
});
