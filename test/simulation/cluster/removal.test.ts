/** Operator commands for removing members and for reporting streaming throughput. */
import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { Scenario } from '../../support/scenario.ts';

const NODE_NAMES = ['node:1', 'node:2', 'node:3', 'node:4', 'node:5'];

test.each([true, false])('removes a member without data loss (member up: %j)', async (isUp) => {
  const scenario = new Scenario(ALL_RULES);
  expect(
    await scenario.run(async () => {
      const nodes = await scenario.bootstrap(NODE_NAMES);
      const [adminNode, removedNode] = [nodes[4], nodes[1]];
      if (adminNode === undefined || removedNode === undefined) throw new Error('no nodes');
      for (let i = 0; i < 10; i++) await scenario.put(adminNode, `file ${i}`, `${i}`);
      const { service } = scenario.program(adminNode);
      if (!isUp) {
        removedNode.crash();
        await scenario.until(
          () => service.ring().members.some(({ name, liveness }) => name === removedNode.name && liveness === 'down'),
          () => 'the member is marked down',
        );
      }
      expect(await service.preview({ kind: 'remove', name: removedNode.name })).toMatchObject({ refusal: null });
      expect(await service.remove(removedNode.name)).toEqual({ kind: 'leaving' });
      await scenario.until(
        () => service.ring().members.length === NODE_NAMES.length - 1 && service.ring().phase === 'stable',
        () => JSON.stringify(service.ring().members),
      );
      await scenario.until(
        () => removedNode.program() === null,
        () => 'the removed node has exited',
      );
      for (let i = 0; i < 10; i++) expect(await scenario.get(adminNode, `file ${i}`)).toBe(`${i}`);
      const capacity = await service.capacity();
      expect(capacity.members.map(({ name }) => name)).not.toContain(removedNode.name);
      expect(capacity.members.every((member) => member.capacity !== null)).toBe(true);
    }),
  ).toEqual([]);
});

test('a joined node reports its streaming throughput, including large objects', async () => {
  const scenario = new Scenario(ALL_RULES);
  expect(
    await scenario.run(async () => {
      const [first] = await scenario.bootstrap(['node:1', 'node:2']);
      if (first === undefined) throw new Error('no node');
      const { service } = scenario.program(first);
      let remaining = 96;
      const outcome = await service.objects.putStream({
        name: 'large',
        source: { next: () => Promise.resolve(remaining-- > 0 ? Buffer.alloc(128 * 1024, remaining) : null) },
        expectedSize: null,
        verify: () => null,
        contentType: '',
        meta: [],
        condition: { kind: 'none' },
        opId: null,
      });
      expect(outcome.kind).toBe('stored');
      const hasMeasuredThroughput = async (): Promise<readonly boolean[]> =>
        (await service.capacity()).members.map(({ capacity }) => (capacity?.copyBytesPerSecond ?? 0) > 0);
      expect(await hasMeasuredThroughput()).toEqual([false, false]);
      scenario.add('node:3', ['node:1'], 1);
      await scenario.until(
        () => service.ring().members.length === 3 && service.ring().phase === 'stable',
        () => 'the node has joined',
      );
      await scenario.waitUntilQuiescent();
      expect(await hasMeasuredThroughput()).toContain(true);
      // `isPaceMeasured` is the API's field name for whether the streaming rate was measured rather than assumed.
      expect(await service.preview({ kind: 'add', name: 'node:4' })).toMatchObject({ isPaceMeasured: true });
    }),
  ).toEqual([]);
});

test('rejects the second of two concurrent removals if removing both members would be unsafe', async () => {
  const scenario = new Scenario(ALL_RULES);
  expect(
    await scenario.run(async () => {
      const [adminNode] = await scenario.bootstrap(NODE_NAMES.slice(0, 4));
      if (adminNode === undefined) throw new Error('no node');
      const { service } = scenario.program(adminNode);
      const outcomes = await Promise.all(NODE_NAMES.slice(2, 4).map((name) => service.remove(name)));
      expect(outcomes).toMatchObject([{ kind: 'leaving' }, { kind: 'failed', code: 'DHT_ERR_CONFLICT' }]);
    }),
  ).toEqual([]);
});
