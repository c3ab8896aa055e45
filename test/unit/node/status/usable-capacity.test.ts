import { expect, test } from '@jest/globals';
import type { Layout } from '../../../../src/common/domain/layout.ts';
import { computeUsableCapacity, listWeightWarnings } from '../../../../src/node/status/usable-capacity.ts';
import { bootstrap, buildNodes } from '../../cluster/ring/weights-fixture.ts';

const SIZES = [2000, 2000, 2000, 150, 150];

function buildVolumes(sizes: readonly number[], storedBytes = 0) {
  return new Map(
    buildNodes(0, sizes).map(({ nodeId, weight: totalBytes }) => [
      nodeId,
      { totalBytes, freeBytes: totalBytes - storedBytes, storedBytes },
    ]),
  );
}

const getTotal = (layout: Layout): number => computeUsableCapacity(layout, buildVolumes(SIZES))?.totalBytes ?? 0;

test('with a replica on every node, the smallest volume up to its watermark is the limit', () => {
  expect(computeUsableCapacity(bootstrap(buildNodes(0, [1, 1, 1])), buildVolumes([5000, 1000, 5000], 100))).toEqual({
    totalBytes: 920,
    freeBytes: 820,
    limitedBy: 'node-1.cluster-0:7400',
  });
});

test('weights make unequal volumes usable, and their absence is a warning', () => {
  const [equal, weighted] = [bootstrap(buildNodes(0, [1, 1, 1, 1, 1])), bootstrap(buildNodes(0, SIZES))];
  expect(getTotal(equal)).toBeLessThan(250);
  expect(getTotal(weighted)).toBeGreaterThan(1700);
  expect([equal, weighted].map((layout) => listWeightWarnings(layout, buildVolumes(SIZES)).length)).toEqual([1, 0]);
});

test('the capacity is unknown if no volume is reported', () => {
  const layout = bootstrap(buildNodes(0, [1, 1, 1, 1]));
  expect([computeUsableCapacity(layout, new Map()), listWeightWarnings(layout, new Map())]).toEqual([null, []]);
});
