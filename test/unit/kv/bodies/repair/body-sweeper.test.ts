import { describe, expect, test } from '@jest/globals';
import { NO_OVERLOAD } from '../../../../../src/cluster/ring/cluster-view.ts';
import { deriveLinkId } from '../../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../../src/common/domain/cluster/layout.ts';
import type { Position } from '../../../../../src/common/domain/cluster/ring-position.ts';
import { ALL_RULES } from '../../../../../src/common/domain/rules.ts';
import { Sleeper } from '../../../../../src/common/pacing/sleeper.ts';
import { BodyHolds } from '../../../../../src/kv/bodies/write/body-holds.ts';
import { BodySweeper } from '../../../../../src/kv/bodies/repair/body-sweeper.ts';
import type { PeerCaller, PeerTarget } from '../../../../../src/rpc/peer/peer-caller.ts';
import type { RegisterSummary } from '../../../../../src/storage/io/store.ts';
import { buildLayout, buildMember } from '../../../../support/builders.ts';
import { bodyId, buildKeyAt, node } from '../../../storage/store-fixture.ts';
import { createTestClock, tick } from '../../../storage/test-disk.ts';
import { createFakeStore } from '../../../../support/fake-store.ts';

const INTERVAL_MS = 1_000;
const BODY = { bodyId: bodyId(1), key: buildKeyAt(5) };
const LINK = { bodyId: deriveLinkId(BODY.bodyId, 'f'.repeat(16)), key: buildKeyAt(6) };
const MEMBERS = [1, 2, 3].map((n) => buildMember(node(n), `node:${n}`, [n]));
/** Nodes 2 and 3 replicate every key. The sweeper runs on node 1. */
const RANGE = { end: 1 as Position, old: [node(2), node(3)], new: [node(2), node(3)], replicaStartEpochs: new Map() };
const RECOVERY = { epoch: 1, fromEpoch: 0, atMs: 0, by: 'node:1', lost: [] };

type Reply = 'none' | 'stored' | 'damaged' | 'silent' | 'damaged link' | 'stored link';

interface Conditions {
  readonly layout?: Partial<Layout>;
  readonly isRestoring?: boolean;
  readonly unreachable?: readonly number[];
  readonly isUnconfirmed?: boolean;
  readonly store?: object;
  /** Replies to `chunk-fetch`. */
  readonly probe?: (member: number) => object;
}

function createSweeper(getReply: (member: number) => Reply, conditions: Conditions = {}) {
  const clock = createTestClock();
  const layout = buildLayout(MEMBERS, [node(1)], [RANGE], conditions.layout);
  const holds = new BodyHolds(clock);
  const dropped: unknown[] = [];
  const call = ({ nodeId }: PeerTarget, { kind }: { readonly kind: string }): Promise<unknown> => {
    if (kind === 'chunk-fetch') return Promise.resolve({ kind: 'reply', reply: conditions.probe?.(Number(nodeId)) });
    const reply = getReply(Number(nodeId));
    if (reply === 'silent') return Promise.resolve({ kind: 'no-reply' });
    if (reply === 'stored link' && kind !== 'link-claims')
      return Promise.resolve({ kind: 'reply', from: nodeId, reply: { kind: 'claims-reply', body: [] } });
    const claimed = reply.endsWith('link') ? LINK : BODY;
    const body = reply === 'none' ? [] : [{ ...claimed, isStored: reply.startsWith('stored') }];
    return Promise.resolve({ kind: 'reply', from: nodeId, reply: { kind: 'claims-reply', body } });
  };
  const sweeper = new BodySweeper(
    {
      store: createFakeStore({
        hold: async (_keys: unknown, run: () => unknown) => await run(),
        listUnreferenced: () => [BODY],
        dropUnreferenced: (bodies: readonly unknown[]) => Promise.resolve(void dropped.push(...bodies)),
        findReferences: () => Promise.resolve([]),
        hasBody: () => true,
        view: () => ({ level: 'ample' }),
        getSummary: () => null,
        findDisplacedBodies: () => Promise.resolve([]),
        listDisplacedShards: () => Promise.resolve([]),
        shareRemains: () => Promise.resolve(true),
        dropDisplacedShards: () => Promise.resolve(),
        garbageBytes: 0,
        measureUnusedSpace: () => Promise.resolve({ unreferencedBytes: 0, setAsideBytes: 0 }),
        ...conditions.store,
      }),
      rules: ALL_RULES,
      holds,
      caller: { call } as PeerCaller,
      views: {
        current: () => ({
          self: node(1),
          layout,
          unreachable: new Set(conditions.unreachable?.map(node)),
          overload: NO_OVERLOAD,
        }),
        layoutBarrier: () => (conditions.isUnconfirmed === true ? Promise.resolve() : null),
        adopt: () => Promise.resolve(),
      },
      sleeper: new Sleeper(clock),
      isRestoring: () => conditions.isRestoring === true,
    },
    { intervalMs: INTERVAL_MS, intervalMaxMs: INTERVAL_MS, callTimeoutMs: INTERVAL_MS },
  );
  void sweeper.run();
  /** Resolves to whether the body has been deleted. */
  const runPasses = async (count: number): Promise<boolean> => {
    for (let i = 0; i < count; i++) {
      clock.advance(INTERVAL_MS);
      await tick();
    }
    return dropped.length > 0;
  };
  return { sweeper, runPasses, holds, clock };
}

describe('BodySweeper', () => {
  test('deletes a body only after two consecutive passes without a claim', async () => {
    let reply: Reply = 'none';
    const { runPasses } = createSweeper(() => reply);
    expect(await runPasses(1)).toBe(false);
    reply = 'damaged';
    expect(await runPasses(1)).toBe(false);
    reply = 'none';
    expect(await runPasses(1)).toBe(false);
    expect(await runPasses(1)).toBe(true);
  });

  test.each<[Reply[], boolean]>([
    [['none', 'none', 'silent'], false],
    [['none', 'stored', 'none'], false],
    [['none', 'stored', 'damaged'], false],
    [['stored', 'stored', 'stored'], false],
    [['none', 'stored', 'stored'], true],
    [['none', 'stored link', 'damaged link'], false],
    [['none', 'stored link', 'stored link'], true],
  ])('with the replies %j, deletes the copy of a node that is not a replica: %s', async (replies, isDeleted) => {
    const { runPasses } = createSweeper((member) => replies[member - 1] ?? 'silent');
    expect(await runPasses(4)).toBe(isDeleted);
  });

  test.each<[string, Conditions]>([
    ['during a forced recovery', { layout: { phase: 'moving', recoveries: [RECOVERY] } }],
    ['during a restore that interrupts a rebalance', { layout: { phase: 'moving' }, isRestoring: true }],
    ['during a restore', { isRestoring: true }],
    ['before its log is confirmed', { isUnconfirmed: true }],
  ])('neither deletes nor reports claims %s', async (_, conditions) => {
    const { sweeper, runPasses } = createSweeper(() => 'none', conditions);
    expect(await runPasses(4)).toBe(false);
    await expect(sweeper.handle({ kind: 'claims', epoch: 1, body: [BODY] })).rejects.toThrow('not settled');
  });

  test.each([
    [9, 1],
    [10, 0],
  ])(
    'after %i idle minutes, reports %i claims on a body that was neither committed nor discarded',
    async (minutes, count) => {
      const { sweeper, runPasses, holds, clock } = createSweeper(() => 'none');
      await holds.holdDuring(
        'name',
        BODY,
        () => Promise.resolve(),
        () => false,
      );
      clock.advance(minutes * 60_000);
      await runPasses(1);
      expect(await sweeper.handle({ kind: 'claims', epoch: 1, body: [BODY] })).toHaveProperty('body.length', count);
    },
  );

  test('reports no claims for another epoch', async () => {
    const { sweeper } = createSweeper(() => 'none');
    await expect(sweeper.handle({ kind: 'claims', epoch: 2, body: [BODY] })).rejects.toThrow('not settled');
  });

  test('reports no claims if a layout arrives during the lookups', async () => {
    const conditions = { isUnconfirmed: false };
    const { sweeper } = createSweeper(() => 'none', conditions);
    const reply = sweeper.handle({ kind: 'claims', epoch: 1, body: [BODY] });
    conditions.isUnconfirmed = true;
    await expect(reply).rejects.toThrow('not settled');
  });

  test('deletes nothing on a node that was removed from the cluster', async () => {
    const { runPasses } = createSweeper(() => 'none', { layout: { members: MEMBERS.slice(1) } });
    expect(await runPasses(4)).toBe(false);
  });
});

describe('BodySweeper in an unsettled cluster', () => {
  const ALL = [1, 2, 3].map(node);
  const LOW_SPACE: Conditions['store'] = { view: () => ({ level: 'low' }) };

  test.each<[Reply[], boolean]>([
    [['none', 'none', 'none'], true],
    [['none', 'none', 'silent'], false],
    [['none', 'stored', 'none'], false],
    [['none', 'stored', 'stored'], true],
    [['none', 'stored link', 'none'], false],
    [['none', 'stored link', 'damaged link'], false],
    [['none', 'stored link', 'stored link'], true],
  ])('during a rebalance, with the replies %j, deletes the body: %s', async (replies, isDeleted) => {
    const { runPasses } = createSweeper((member) => replies[member - 1] ?? 'silent', { layout: { phase: 'moving' } });
    expect(await runPasses(4)).toBe(isDeleted);
  });

  test('keeps the source of a link until the new replicas store that too', async () => {
    const layout = { phase: 'moving', ranges: [{ ...RANGE, new: [node(1), node(2)] }] } as const;
    const { runPasses } = createSweeper((member) => (member === 1 ? 'none' : 'stored link'), { layout });
    expect(await runPasses(4)).toBe(false);
  });

  test.each<[string, Conditions, Reply, boolean]>([
    ['with ample space', { unreachable: [3] }, 'none', false],
    ['with little space', { unreachable: [3], store: LOW_SPACE }, 'none', true],
    ['if a link remains', { unreachable: [3], store: LOW_SPACE }, 'stored link', false],
    ['without a majority', { unreachable: [2, 3], store: LOW_SPACE }, 'none', false],
  ])('while a member is down, %s', async (_, conditions, reply, isDeleted) => {
    const layout = { ranges: [{ ...RANGE, old: ALL, new: ALL }] };
    const { runPasses } = createSweeper((member) => (member === 2 ? reply : 'none'), { ...conditions, layout });
    expect(await runPasses(4)).toBe(isDeleted);
  });

  test('does not wait for a member that is being removed', async () => {
    const members = MEMBERS.map((member, i) => (i === 2 ? { ...member, state: 'lost' as const } : member));
    const layout = { phase: 'moving', members, ranges: [{ ...RANGE, old: ALL, new: ALL.slice(0, 2) }] } as const;
    const { runPasses } = createSweeper((member) => (member === 3 ? 'silent' : 'none'), { layout, unreachable: [3] });
    expect(await runPasses(4)).toBe(true);
  });
});

describe('a displaced shard of a body with k = 2', () => {
  const replicas = [1, 2, 3].map(node);
  const range = { ...RANGE, old: replicas, new: replicas, slots: new Map(replicas.map((id, slot) => [id, slot])) };

  /** @param files - For each slot, the number of the replica's intact shard, or the state of its own. */
  async function isDeleted(index: number, files: readonly (number | string)[], isRestoring = false): Promise<boolean> {
    const dropped: number[] = [];
    const store: Conditions['store'] = {
      findDisplacedBodies: () => Promise.resolve([BODY]),
      getSummary: () => ({ bodyId: BODY.bodyId, size: 10, dataShards: 2 }) as RegisterSummary,
      listDisplacedShards: () => Promise.resolve([index]),
      dropDisplacedShards: (_: unknown, indexes: readonly number[]) => Promise.resolve(void dropped.push(...indexes)),
    };
    const probe = (member: number): object => {
      const file = files[member - 1];
      const [state, held] = typeof file === 'number' ? ['intact', file] : [file, member - 1];
      return { kind: 'chunk-fetch-reply', state, shard: state === 'absent' ? null : { dataShards: 2, index: held } };
    };
    const layout = { code: { dataShards: 2, parityShards: 1 }, ranges: [range] };
    await createSweeper(() => 'stored', { layout, store, probe, isRestoring }).runPasses(1);
    return dropped.includes(index);
  }

  test.each([
    [3, [0, 1, 2], true],
    [1, [0, 1, 'absent'], true],
    [2, [0, 1, 'absent'], false],
    [2, [0, 1, 'damaged'], false],
    [3, [0, 1, 0], false],
  ])('with the number %i, next to the files %j, is deleted: %s', async (index, files, expected) => {
    expect(await isDeleted(index, files)).toBe(expected);
  });

  test('is kept during a restore', async () => {
    expect(await isDeleted(3, [0, 1, 2], true)).toBe(false);
  });
});
