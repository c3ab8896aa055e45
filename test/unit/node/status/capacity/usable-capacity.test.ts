import { expect, test } from '@jest/globals';
import type { Layout } from '../../../../../src/common/domain/cluster/layout.ts';
import { getVolumeWeight } from '../../../../../src/common/domain/cluster/topology.ts';
import {
  computeUsableCapacity,
  listBalanceWarnings,
  listWeightWarnings,
} from '../../../../../src/node/status/capacity/usable-capacity.ts';
import { bootstrap, buildNodes } from '../../../cluster/ring/weights-fixture.ts';

const MIB = 2 ** 20;
const SIZES = [2000, 2000, 2000, 150, 150];

function buildVolumes(sizes: readonly number[], storedMib = 0) {
  return new Map(
    buildNodes(0, sizes).map(({ nodeId, weight: mib }) => [
      nodeId,
      { totalBytes: mib * MIB, freeBytes: (mib - storedMib) * MIB, storedBytes: storedMib * MIB },
    ]),
  );
}

const getTotal = (layout: Layout): number => computeUsableCapacity(layout, buildVolumes(SIZES))?.totalBytes ?? 0;

test('with a replica on every node, the smallest volume up to its watermark is the limit', () => {
  expect(computeUsableCapacity(bootstrap(buildNodes(0, [1, 1, 1])), buildVolumes([5000, 1000, 5000], 100))).toEqual({
    totalBytes: 920 * MIB,
    freeBytes: 820 * MIB,
    limitedBy: 'node-1.cluster-0:7400',
  });
});

test('weights make unequal volumes usable, and their absence is a warning', () => {
  const [equal, weighted] = [
    bootstrap(buildNodes(0, [1, 1, 1, 1, 1])),
    bootstrap(
      buildNodes(
        0,
        SIZES.map((mib) => getVolumeWeight(mib * MIB)),
      ),
    ),
  ];
  expect(getTotal(equal)).toBeLessThan(150 * MIB);
  expect(getTotal(weighted)).toBeGreaterThan(1600 * MIB);
  expect([equal, weighted].map((layout) => listWeightWarnings(layout, buildVolumes(SIZES)).length)).toEqual([1, 0]);
});

test('the capacity is unknown if no volume is reported', () => {
  const layout = bootstrap(buildNodes(0, [1, 1, 1, 1]));
  expect([computeUsableCapacity(layout, new Map()), listWeightWarnings(layout, new Map())]).toEqual([null, []]);
});

test.each([[[1, 1, 2]], [[1, 1, 1, 8]]])(
  'status suggests no rebalance if the large drive of %j already stores everything',
  (weights) => {
    const drives = buildNodes(0, weights).map((node) => ({ ...node, machine: 'host' }));
    expect(listBalanceWarnings(bootstrap(drives))).toEqual([]);
  },
);

test('status suggests no rebalance if hosts of one size have different drives', () => {
  const drives = buildNodes(0, [1, 1, 10, 4, 4, 4]).map((node, i) => ({ ...node, machine: i < 3 ? 'a' : 'b' }));
  expect(listBalanceWarnings(bootstrap(drives, 4))).toEqual([]);
});

test('status suggests a rebalance among the small drives, although the large one stores everything', () => {
  const layout = bootstrap(buildNodes(0, [1, 1, 1, 8]).map((node) => ({ ...node, machine: 'host' })));
  const members = layout.members.map((it) => (it.name.startsWith('node-0.') ? { ...it, weight: 0.5 } : it));
  expect(listBalanceWarnings({ ...layout, members })).toEqual([expect.stringMatching(/^node-0\..* will fill first/)]);
});
