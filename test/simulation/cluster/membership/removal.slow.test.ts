/** Operator commands for removing members and for reporting streaming throughput. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { buildStreamingPut } from '../../../support/builders.ts';
import { runOnNodes } from '../run-scenario.ts';
import { putStream } from '../../../support/conditional-writes.ts';

const NODE_NAMES = ['node:1', 'node:2', 'node:3', 'node:4', 'node:5'];

test.each([true, false])('removes a member without data loss (member up: %j)', async (isUp) => {
  await runOnNodes(NODE_NAMES.length, async (scenario, nodes) => {
    const [adminNode, removedNode] = [nodes[4], nodes[1]];
    if (adminNode === undefined || removedNode === undefined) throw new Error('no nodes');
    for (let i = 0; i < 10; i++) await scenario.put(adminNode, `file ${i}`, `${i}`);
    const { service } = scenario.getInstance(adminNode);
    if (!isUp) {
      removedNode.crash();
      const isDown = (): boolean =>
        service.ring().members.some(({ name, liveness }) => name === removedNode.name && liveness === 'down');
      expect(await scenario.sim.waitUntil(isDown, 60_000, 100)).toBe(true);
    }
    // `refusal` is the API's field name for the reason that a change would be rejected.
    expect(await service.previewChange({ kind: 'remove', name: removedNode.name })).toMatchObject({ refusal: null });
    expect(await service.remove(removedNode.name)).toEqual({ kind: 'leaving' });
    await scenario.waitUntil(
      () => scenario.getInstance(adminNode).layout()?.members.length === NODE_NAMES.length - 1,
      () => JSON.stringify(service.ring().members),
    );
    await scenario.waitUntil(() => removedNode.instance() === null, 'the removed node has exited');
    for (let i = 0; i < 10; i++) expect(await scenario.get(adminNode, `file ${i}`)).toBe(`${i}`);
    const capacity = await service.capacity();
    expect(capacity.members.map(({ name }) => name)).not.toContain(removedNode.name);
    expect(capacity.members.every((member) => member.capacity !== null)).toBe(true);
  });
});

test('a node that asks to leave exits even if the voters still consider it down', async () => {
  await runOnNodes(4, async (scenario, nodes) => {
    const [first, leaver] = [assertDefined(nodes[0], 'a node'), assertDefined(nodes[3], 'a node')];
    leaver.crash();
    await scenario.sleep(6_000);
    leaver.start();
    await scenario.waitUntil(() => leaver.instance() !== null, 'it has started');
    expect(await scenario.getInstance(leaver).service.remove()).toEqual({ kind: 'leaving' });
    await scenario.sleep(10_000);
    expect([leaver.instance() === null, scenario.getInstance(first).layout()?.members.length]).toEqual([true, 3]);
  });
});

test('a newly joined node reports its streaming throughput, including large objects', async () => {
  await runOnNodes(2, async (scenario, [firstNode]) => {
    if (firstNode === undefined) throw new Error('no node');
    const { service } = scenario.getInstance(firstNode);
    let remainingChunks = 96;
    const outcome = await putStream(
      service.objects,
      buildStreamingPut('large', {
        next: () => Promise.resolve(remainingChunks-- > 0 ? Buffer.alloc(128 * 1024, remainingChunks) : null),
      }),
    );
    expect(outcome.kind).toBe('stored');
    const getHasThroughputByMember = async (): Promise<readonly boolean[]> =>
      (await service.capacity()).members.map(({ capacity }) => (capacity?.copyBytesPerSecond ?? 0) > 0);
    expect(await getHasThroughputByMember()).toEqual([false, false]);
    scenario.addNode('node:3', ['node:1'], 1);
    await scenario.waitUntil(
      () => service.ring().members.length === 3 && service.ring().phase === 'stable',
      'the node has joined',
    );
    await scenario.waitUntilQuiescent();
    expect(await getHasThroughputByMember()).toContain(true);
    // `isPaceMeasured` is the API's field name for whether the streaming rate was measured rather than assumed.
    expect(await service.previewChange({ kind: 'add', name: 'node:4' })).toMatchObject({ isPaceMeasured: true });
  });
});

// Each request holds the index of the node that receives it and the index of the member to remove, if it names one.
test.each<[string, [number, number?], [number, number?]]>([
  ['one node', [0, 2], [0, 3]],
  ['one node that is itself removed', [0, 0], [0, 3]],
  ['two nodes', [0, 2], [1, 3]],
  ['the two removed nodes', [2, 2], [3, 3]],
  ['two leaving nodes', [2], [3]],
  ['a leaving node and another', [2], [0, 3]],
])('accepts only one of two concurrent removals through %s', async (_, first, second) => {
  await runOnNodes(4, async (scenario, nodes) => {
    const getService = (index: number) => scenario.getInstance(assertDefined(nodes[index], 'node')).service;
    const outcomes = await Promise.all(
      [first, second].map(([via, member]) =>
        getService(via).remove(member === undefined ? undefined : NODE_NAMES[member]),
      ),
    );
    expect(outcomes.map(({ kind }) => kind).sort()).toEqual(['failed', 'leaving']);
    await scenario.waitUntil(() => getService(1).ring().members.length < 4, 'a member has been removed');
    // Leaves time for a second removal to start.
    await scenario.sleep(3_000);
    expect(getService(1).ring()).toMatchObject({ phase: 'stable', replicationFactor: 3, members: { length: 3 } });
  });
});

test('accepts the next removal as soon as the previous one has finished', async () => {
  await runOnNodes(5, async (scenario, [first, second]) => {
    const services = [first, second].map((node) => scenario.getInstance(assertDefined(node, 'node')).service);
    for (const [node, name, remaining] of [
      [first, 'node:5', 4],
      [second, 'node:4', 3],
    ] as const) {
      const { service } = scenario.getInstance(assertDefined(node, 'node'));
      expect(await service.remove(name)).toEqual({ kind: 'leaving' });
      await scenario.waitUntil(
        () => services.every((other) => other.ring().members.length === remaining),
        `${name} has been removed`,
      );
    }
  });
});

test('rejects a leave that would leave fewer nodes than the replication factor', async () => {
  await runOnNodes(3, async (scenario, [node]) => {
    const { service } = scenario.getInstance(assertDefined(node, 'node'));
    expect(await service.remove()).toMatchObject({ kind: 'failed', detail: expect.stringContaining('Only 2 nodes') });
  });
});
