import { expect, test } from '@jest/globals';
import type { Layout } from '../../../../../src/common/domain/cluster/layout.ts';
import { getVolumeWeight } from '../../../../../src/common/domain/cluster/topology.ts';
import { MAX_VOLUME_BYTES } from '../../../../../src/common/domain/drives/space-level.ts';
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

test.each([
  [[0, 0, 0], [1000, 1000, 1000], 920],
  [[1, 2, 3], [1000, 1000, 1000], 920],
  [[1, 1, 2], [1000, 1000, 1000], (920 + 100) / 2],
  [[1, 1, 1], [1000, 1000, 1000], (920 + 200) / 3],
  [[1, 1, 1], [1000, 2000, 4000], 920],
])('three replicas on the file systems %j of %j MiB hold %d MiB', (ids, sizes, mib) => {
  const volumes = [...buildVolumes(sizes, 100)].map(([id, it], i) => [id, { ...it, fileSystemId: ids[i] }] as const);
  const capacity = computeUsableCapacity(bootstrap(buildNodes(0, [1, 1, 1])), new Map(volumes));
  expect(capacity?.totalBytes).toBe(Math.floor(mib * MIB));
});

test('a shared file system has the mean of the free bytes that its nodes estimate', () => {
  const layout = bootstrap(buildNodes(0, [1, 1, 1]));
  const measure = (freeMib: readonly number[]): unknown => {
    const volumes = [...buildVolumes([1000, 1000, 1000], 100)].map(
      ([id, it], i) => [id, { ...it, fileSystemId: 1, freeBytes: (freeMib[i] ?? 0) * MIB }] as const,
    );
    return computeUsableCapacity(layout, new Map(volumes));
  };
  expect(measure([200, 400, 600])).toEqual(measure([400, 400, 400]));
  expect(measure([200, 400, 600])).not.toEqual(measure([200, 200, 200]));
});

test('elastic volumes limit nothing, overflow no sum and need no weight', () => {
  const layout = { ...bootstrap(buildNodes(0, [1, 1, 1, 1])), code: { dataShards: 2, parityShards: 1 } };
  const elastic = Array<number>(3).fill(MAX_VOLUME_BYTES / MIB);
  expect(computeUsableCapacity(layout, buildVolumes([...elastic, MAX_VOLUME_BYTES / MIB]))).toMatchObject({
    totalBytes: MAX_VOLUME_BYTES,
  });
  const mixed = buildVolumes([...elastic, 1000]);
  expect(computeUsableCapacity(layout, mixed)?.limitedBy).toBe('node-3.cluster-0:7400');
  expect(listWeightWarnings(layout, mixed)).toEqual([]);
});
