/** What operators do with members, from any node: removing them, and learning how fast the ring copies. */
import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { Scenario } from '../../support/scenario.ts';

const NAMES = ['node:1', 'node:2', 'node:3', 'node:4', 'node:5'];

test.each([true, false])('a member that is up (%j) is removed, and nothing is lost', async (isUp) => {
  const scenario = new Scenario(ALL_RULES);
  expect(
    await scenario.run(async () => {
      const nodes = await scenario.found(NAMES);
      const [teller, gone] = [nodes[4], nodes[1]];
      if (teller === undefined || gone === undefined) throw new Error('no nodes');
      for (let i = 0; i < 10; i++) await scenario.put(teller, `file ${i}`, `${i}`);
      const { service } = scenario.program(teller);
      if (!isUp) {
        gone.crash();
        await scenario.until(
          () => service.ring().members.some(({ name, liveness }) => name === gone.name && liveness === 'down'),
          () => 'it is down',
        );
      }
      expect(await service.preview({ kind: 'remove', name: gone.name })).toMatchObject({ refusal: null });
      expect(await service.remove(gone.name)).toEqual({ kind: 'leaving' });
      await scenario.until(
        () => service.ring().members.length === NAMES.length - 1 && service.ring().phase === 'stable',
        () => JSON.stringify(service.ring().members),
      );
      await scenario.until(
        () => gone.program() === null,
        () => 'its process has ended',
      );
      for (let i = 0; i < 10; i++) expect(await scenario.get(teller, `file ${i}`)).toBe(`${i}`);
      const capacity = await service.capacity();
      expect(capacity.members.map(({ name }) => name)).not.toContain(gone.name);
      expect(capacity.members.every((member) => member.capacity !== null)).toBe(true);
    }),
  ).toEqual([]);
});

test('a node that has joined tells how fast it copied, large files included', async () => {
  const scenario = new Scenario(ALL_RULES);
  expect(
    await scenario.run(async () => {
      const [first] = await scenario.found(['node:1', 'node:2']);
      if (first === undefined) throw new Error('no node');
      const { service } = scenario.program(first);
      let left = 96;
      const outcome = await service.objects.putStream({
        name: 'large',
        source: { next: () => Promise.resolve(left-- > 0 ? Buffer.alloc(128 * 1024, left) : null) },
        expectedSize: null,
        verify: () => null,
        contentType: '',
        meta: [],
        condition: { kind: 'none' },
        opId: null,
      });
      expect(outcome.kind).toBe('stored');
      const paces = async (): Promise<readonly boolean[]> =>
        (await service.capacity()).members.map(({ capacity }) => (capacity?.copyBytesPerSecond ?? 0) > 0);
      expect(await paces()).toEqual([false, false]);
      scenario.add('node:3', ['node:1'], 1);
      await scenario.until(
        () => service.ring().members.length === 3 && service.ring().phase === 'stable',
        () => 'it has joined',
      );
      await scenario.rest();
      expect(await paces()).toContain(true);
      expect(await service.preview({ kind: 'add', name: 'node:4' })).toMatchObject({ isPaceMeasured: true });
    }),
  ).toEqual([]);
});

test('of two members that are told to leave at once, one stays: each alone could be spared', async () => {
  const scenario = new Scenario(ALL_RULES);
  expect(
    await scenario.run(async () => {
      const [teller] = await scenario.found(NAMES.slice(0, 4));
      if (teller === undefined) throw new Error('no node');
      const { service } = scenario.program(teller);
      const outcomes = await Promise.all(NAMES.slice(2, 4).map((name) => service.remove(name)));
      expect(outcomes).toMatchObject([{ kind: 'leaving' }, { kind: 'failed', code: 'DHT_ERR_CONFLICT' }]);
    }),
  ).toEqual([]);
});
