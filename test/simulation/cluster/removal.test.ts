/** Operator commands for removing members and for reporting streaming throughput. */
import { expect, test } from '@jest/globals';
import { buildStreamingPut } from '../../support/builders.ts';
import { runOnNodes } from './run-scenario.ts';

const NODE_NAMES = ['node:1', 'node:2', 'node:3', 'node:4', 'node:5'];

test.each([true, false])('removes a member without data loss (member up: %j)', async (isUp) => {
  await runOnNodes(NODE_NAMES.length, async (scenario, nodes) => {
    const [adminNode, removedNode] = [nodes[4], nodes[1]];
    if (adminNode === undefined || removedNode === undefined) throw new Error('no nodes');
    for (let i = 0; i < 10; i++) await scenario.put(adminNode, `file ${i}`, `${i}`);
    const { service } = scenario.getInstance(adminNode);
    if (!isUp) {
      removedNode.crash();
      await scenario.waitUntil(
        () => service.ring().members.some(({ name, liveness }) => name === removedNode.name && liveness === 'down'),
        'the member is marked down',
      );
    }
    // `refusal` is the API's field name for the reason that a change would be rejected.
    expect(await service.previewChange({ kind: 'remove', name: removedNode.name })).toMatchObject({ refusal: null });
    expect(await service.remove(removedNode.name)).toEqual({ kind: 'leaving' });
    await scenario.waitUntil(
      () => service.ring().members.length === NODE_NAMES.length - 1 && service.ring().phase === 'stable',
      () => JSON.stringify(service.ring().members),
    );
    await scenario.waitUntil(() => removedNode.instance() === null, 'the removed node has exited');
    for (let i = 0; i < 10; i++) expect(await scenario.get(adminNode, `file ${i}`)).toBe(`${i}`);
    const capacity = await service.capacity();
    expect(capacity.members.map(({ name }) => name)).not.toContain(removedNode.name);
    expect(capacity.members.every((member) => member.capacity !== null)).toBe(true);
  });
});

test('a newly joined node reports its streaming throughput, including large objects', async () => {
  await runOnNodes(2, async (scenario, [firstNode]) => {
    if (firstNode === undefined) throw new Error('no node');
    const { service } = scenario.getInstance(firstNode);
    let remainingChunks = 96;
    const outcome = await service.objects.putStream(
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

test('rejects the second of two concurrent removals if removing both members would be unsafe', async () => {
  await runOnNodes(4, async (scenario, [adminNode]) => {
    if (adminNode === undefined) throw new Error('no node');
    const { service } = scenario.getInstance(adminNode);
    const outcomes = await Promise.all(NODE_NAMES.slice(2, 4).map((name) => service.remove(name)));
    expect(outcomes).toMatchObject([{ kind: 'leaving' }, { kind: 'failed', code: 'DHT_ERR_CONFLICT' }]);
  });
});
