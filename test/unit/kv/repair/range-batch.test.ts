import { expect, test } from '@jest/globals';
import { NO_OVERLOAD, type ClusterView } from '../../../../src/cluster/ring/cluster-view.ts';
import type { Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import { takeBatch, type RangeBatch, type RangeTask } from '../../../../src/kv/repair/range-batch.ts';
import type { ScanEntry } from '../../../../src/storage/io/store.ts';
import { buildLayout, buildMember } from '../../../support/builders.ts';
import { node } from '../../storage/store-fixture.ts';

const SELF = 9;
const listNodes = (first: number, count: number) => Array.from({ length: count }, (_, i) => node(first + i));

/** The range (10 × index, 10 × index + 10]. */
function buildTask(index: number, old = listNodes(1, 12), flags: Partial<RangeTask> = {}): RangeTask {
  const [from, end] = [10 * index, 10 * index + 10] as [Position, Position];
  return {
    sets: { from, end, old, new: old, all: old, isMoving: true },
    isRangeMoving: true,
    needsShards: true,
    ...flags,
  };
}

/** Each range has two local keys. */
function take(
  queue: RangeTask[],
  { rangesMax = 100, keysMax = 100, unreachable = [] as number[] } = {},
): Promise<RangeBatch> {
  const layout = buildLayout([buildMember(node(SELF), 'node:9', [9])], [], []);
  const view: ClusterView = {
    self: node(SELF),
    layout,
    unreachable: new Set(unreachable.map(node)),
    overload: NO_OVERLOAD,
  };
  const store = { scan: () => Promise.resolve({ entries: [{}, {}] as ScanEntry[], isLast: true }) };
  return takeBatch(queue, view, store, { rangesMax, keysMax });
}

/** Each range has one replica that the previous one lacks. */
const buildSlidingTasks = (): RangeTask[] => [1, 2, 3, 4, 5, 6].map((i) => buildTask(i, listNodes(i, 12)));

test('adjacent ranges with the same replicas form one batch', async () => {
  const queue = [1, 2, 3].map((i) => buildTask(i));
  expect((await take(queue)).range).toEqual({ from: 10, to: 40 });
  expect(queue).toEqual([]);
});

test('a batch reads only the replicas that all its ranges share, and keeps a spare one beyond a majority', async () => {
  expect(await take(buildSlidingTasks())).toMatchObject({ range: { from: 10, to: 50 }, replicas: listNodes(4, 9) });
});

test('an unreachable replica is not a spare one', async () => {
  expect((await take(buildSlidingTasks(), { unreachable: [7, 8] })).tasks).toHaveLength(2);
});

test.each([
  ['ranges', { rangesMax: 2 }],
  ['keys', { keysMax: 5 }],
])('a batch has a limit on its %s', async (_, limits) => {
  expect((await take(buildSlidingTasks(), limits)).tasks).toHaveLength(2);
});

const SYSTEM_TASK = { ...buildTask(2), sets: { ...buildTask(2).sets, end: 0 as Position } };

test.each([
  ['is not adjacent', buildTask(3)],
  ['has another majority', buildTask(2, listNodes(1, 14))],
  ['is new to this node', buildTask(2, [...listNodes(1, 8), ...listNodes(10, 4)])],
  ['is not moving', buildTask(2, undefined, { isRangeMoving: false })],
  ['differs in its need for shards', buildTask(2, undefined, { needsShards: false })],
  ['holds the system records', SYSTEM_TASK],
])('a range that %s does not join a batch', async (_, next) => {
  expect((await take([buildTask(1), next])).tasks).toHaveLength(1);
});
