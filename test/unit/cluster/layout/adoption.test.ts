import { describe, expect, test } from '@jest/globals';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { planAdoption, isNewerLayout } from '../../../../src/cluster/layout/adoption.ts';
import { buildStableLayout, buildMember, toSortableNodeId, position } from '../ring/ring-fixture.ts';

const nodeA = toSortableNodeId('a');
const baseLayout = buildStableLayout([buildMember('a', [64]), buildMember('b', [128]), buildMember('c', [192])]);

/** Builds a layout in which each token range maps its replicas to the epoch in which they gained the range. */
function withReplicaStartEpochs(
  epoch: number,
  startEpochsByRange: readonly (readonly (readonly [NodeId, number])[])[],
): Layout {
  const ends = [64, 128, 192];
  return {
    ...baseLayout,
    epoch,
    ranges: startEpochsByRange.map((startEpochs, i) => ({
      end: position(ends[i] ?? 0),
      old: [nodeA],
      new: [nodeA],
      replicaStartEpochs: new Map(startEpochs),
    })),
  };
}

describe('adoption', () => {
  const nextLayout = withReplicaStartEpochs(9, [[[nodeA, 8]], [[nodeA, 5]], [[toSortableNodeId('b'), 9]]]);

  test('discards local data for ranges that the node gained in an epoch newer than its current layout', () => {
    expect(planAdoption({ ...baseLayout, epoch: 7 }, nextLayout, nodeA).rangesToDiscard).toEqual([
      { from: 192, to: 64 },
    ]);
    expect(planAdoption({ ...baseLayout, epoch: 8 }, nextLayout, nodeA).rangesToDiscard).toEqual([]);
    expect(planAdoption({ ...baseLayout, epoch: 4 }, nextLayout, nodeA).rangesToDiscard).toEqual([
      { from: 192, to: 128 },
    ]);
  });

  test('a node without a layout discards every range that it gained after the initial layout', () => {
    expect(planAdoption(null, nextLayout, nodeA).rangesToDiscard).toEqual([{ from: 192, to: 128 }]);
    expect(planAdoption(null, baseLayout, nodeA).rangesToDiscard).toEqual([]);
  });

  test('merges adjacent discarded ranges, including across position 0', () => {
    const allRangesGained = withReplicaStartEpochs(9, [[[nodeA, 8]], [[nodeA, 9]], [[nodeA, 8]]]);
    expect(planAdoption({ ...baseLayout, epoch: 7 }, allRangesGained, nodeA).rangesToDiscard).toEqual([
      { from: 192, to: 192 },
    ]);
    const firstAndLastGained = withReplicaStartEpochs(9, [[[nodeA, 8]], [], [[nodeA, 9]]]);
    expect(planAdoption({ ...baseLayout, epoch: 7 }, firstAndLastGained, nodeA).rangesToDiscard).toEqual([
      { from: 128, to: 64 },
    ]);
  });

  test('a layout is newer only if it descends from the current layout through consensus or forced recovery', () => {
    const recovery = { epoch: 100, fromEpoch: 1, atMs: 5, by: 'a:1', lost: [] };
    expect(isNewerLayout({ ...baseLayout, epoch: 100, recoveries: [recovery] }, baseLayout)).toBe(true);
    expect(isNewerLayout({ ...baseLayout, epoch: 100, recoveries: [recovery] }, { ...baseLayout, epoch: 2 })).toBe(
      false,
    );
    expect(isNewerLayout(baseLayout, null)).toBe(true);
    expect(isNewerLayout({ ...baseLayout, epoch: 2 }, baseLayout)).toBe(true);
    expect(isNewerLayout(baseLayout, baseLayout)).toBe(false);
    expect(
      isNewerLayout({ ...baseLayout, epoch: 2, clusterId: 'f'.repeat(32) as Layout['clusterId'] }, baseLayout),
    ).toBe(false);
  });
});
