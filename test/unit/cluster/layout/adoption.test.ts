import { describe, expect, test } from '@jest/globals';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/layout.ts';
import { planAdoption, isNewerLayout } from '../../../../src/cluster/layout/adoption.ts';
import { buildStableLayout, buildMember, toSortableNodeId, position } from '../ring/ring-fixture.ts';

const a = toSortableNodeId('a');
const ring = buildStableLayout([buildMember('a', [64]), buildMember('b', [128]), buildMember('c', [192])]);

/** Builds a layout in which each range has a `since` map: the epoch in which each node became its replica. */
function withReplicaStartEpochs(
  epoch: number,
  sinceByRange: readonly (readonly (readonly [NodeId, number])[])[],
): Layout {
  const ends = [64, 128, 192];
  return {
    ...ring,
    epoch,
    ranges: sinceByRange.map((since, i) => ({
      end: position(ends[i] ?? 0),
      old: [a],
      new: [a],
      since: new Map(since),
    })),
  };
}

describe('adoption', () => {
  const next = withReplicaStartEpochs(9, [[[a, 8]], [[a, 5]], [[toSortableNodeId('b'), 9]]]);

  test('discards the ranges of which the node became a replica after its current epoch', () => {
    expect(planAdoption({ ...ring, epoch: 7 }, next, a).discards).toEqual([{ from: 192, to: 64 }]);
    expect(planAdoption({ ...ring, epoch: 8 }, next, a).discards).toEqual([]);
    expect(planAdoption({ ...ring, epoch: 4 }, next, a).discards).toEqual([{ from: 192, to: 128 }]);
  });

  test('a node without a layout discards every range that it gained after the initial layout', () => {
    expect(planAdoption(null, next, a).discards).toEqual([{ from: 192, to: 128 }]);
    expect(planAdoption(null, ring, a).discards).toEqual([]);
  });

  test('merges adjacent discarded ranges, including across position 0', () => {
    const all = withReplicaStartEpochs(9, [[[a, 8]], [[a, 9]], [[a, 8]]]);
    expect(planAdoption({ ...ring, epoch: 7 }, all, a).discards).toEqual([{ from: 192, to: 192 }]);
    const outer = withReplicaStartEpochs(9, [[[a, 8]], [], [[a, 9]]]);
    expect(planAdoption({ ...ring, epoch: 7 }, outer, a).discards).toEqual([{ from: 128, to: 64 }]);
  });

  test('a layout is newer only if it descends from the current one by consensus or recovery', () => {
    const recovery = { epoch: 100, fromEpoch: 1, atMs: 5, by: 'a:1', lost: [] };
    expect(isNewerLayout({ ...ring, epoch: 100, recoveries: [recovery] }, ring)).toBe(true);
    expect(isNewerLayout({ ...ring, epoch: 100, recoveries: [recovery] }, { ...ring, epoch: 2 })).toBe(false);
    expect(isNewerLayout(ring, null)).toBe(true);
    expect(isNewerLayout({ ...ring, epoch: 2 }, ring)).toBe(true);
    expect(isNewerLayout(ring, ring)).toBe(false);
    expect(isNewerLayout({ ...ring, epoch: 2, clusterId: 'f'.repeat(32) as Layout['clusterId'] }, ring)).toBe(false);
  });
});
