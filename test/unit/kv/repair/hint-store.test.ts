import { describe, expect, test } from '@jest/globals';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { WallMs } from '../../../../src/common/domain/instant.ts';
import { HintStore, type HintDropReason } from '../../../../src/kv/repair/hint-store.ts';
import { ballot, buildKeyAt, node } from '../../storage/store-fixture.ts';

const [B, C] = [node(2), node(3)];
const toWallMs = (ms: number): WallMs => ms as WallMs;

function createStore(entriesMax = 10): { store: HintStore; drops: (readonly [HintDropReason, number])[] } {
  const drops: (readonly [HintDropReason, number])[] = [];
  return {
    store: new HintStore(
      (reason, count) => {
        drops.push([reason, count]);
      },
      { entriesMax, ageMaxMs: 1_000 },
    ),
    drops,
  };
}

const listKeys = (store: HintStore, target: NodeId, max = 10): readonly string[] =>
  (store.peekOldest(target, max)?.entries ?? []).map(({ key }) => key);

describe('hints', () => {
  test('are stored per target node, oldest first, keeping only the highest Paxos ballot of each key', () => {
    const { store } = createStore();
    store.add(B, buildKeyAt(1), ballot(1), 'write', toWallMs(5));
    store.add(C, buildKeyAt(9), ballot(1), 'write', toWallMs(3));
    store.add(B, buildKeyAt(2), ballot(2), 'write', toWallMs(6));
    store.add(B, buildKeyAt(1), ballot(3), 'write', toWallMs(7));
    store.add(B, buildKeyAt(1), ballot(2), 'write', toWallMs(8));
    expect(store.peekOldest(B, 10)).toEqual({
      cause: 'write',
      entries: [
        { key: buildKeyAt(1), accepted: ballot(3) },
        { key: buildKeyAt(2), accepted: ballot(2) },
      ],
    });
    expect([store.count, store.countForNode(B), store.countForNode(C), store.oldestAt]).toEqual([3, 2, 1, 3]);
    expect(listKeys(store, B, 1)).toEqual([buildKeyAt(1)]);
  });

  test('are removed on delivery, unless a newer ballot was added in the meantime', () => {
    const { store } = createStore();
    for (const key of [buildKeyAt(1), buildKeyAt(2)]) store.add(B, key, ballot(1), 'write', toWallMs(0));
    const batch = store.peekOldest(B, 10)?.entries ?? [];
    store.add(B, buildKeyAt(2), ballot(5), 'write', toWallMs(1));
    store.markDelivered(B, batch);
    expect(store.peekOldest(B, 10)?.entries).toEqual([{ key: buildKeyAt(2), accepted: ballot(5) }]);
    store.markDelivered(B, [{ key: buildKeyAt(2), accepted: ballot(5) }]);
    expect([store.count, store.nodes(), store.oldestAt]).toEqual([0, [], null]);
  });

  test('are bounded in number and age, and drops are reported with a reason', () => {
    const { store, drops } = createStore(2);
    for (const [i, target] of [B, C, B, C].entries())
      store.add(target, buildKeyAt(i), ballot(1), 'write', toWallMs(i * 600));
    expect([store.count, drops]).toEqual([
      2,
      [
        ['full', 1],
        ['full', 1],
      ],
    ]);
    store.add(B, buildKeyAt(0), ballot(2), 'write', toWallMs(2_400));
    expect(store.peekOldest(B, 1)?.entries[0]?.accepted).toEqual(ballot(2));
    store.prune((id) => id === B, toWallMs(900));
    expect(drops.at(-1)).toEqual(['left', 1]);
    store.prune(() => true, toWallMs(1_001));
    expect([store.count, drops.at(-1)]).toEqual([0, ['expired', 1]]);
  });

  test('are batched by the operation that created them (read or write)', () => {
    const { store } = createStore();
    store.add(B, buildKeyAt(1), ballot(1), 'read', toWallMs(0));
    store.add(B, buildKeyAt(2), ballot(1), 'write', toWallMs(0));
    expect(store.peekOldest(B, 10)).toMatchObject({ cause: 'read', entries: [{ key: buildKeyAt(1) }] });
  });
});
