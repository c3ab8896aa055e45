/** Summarizes where on the ring a node lacks data, within the size of a report. Source: protocol#tolerance. */
import { findReplicaSets, getAllReplicaSets, type ReplicaSets } from '../../../cluster/ring/placement.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { getRingSize, type Position, type TokenRange } from '../../../common/domain/cluster/ring-position.ts';
import { MAX_GAPS, type Gap } from '../../../rpc/protocol/health-messages.ts';
import type { MemberReport } from '../../../rpc/protocol/message.ts';

export function getWholeRingGap(keyBits: number): Gap {
  return { first: 0 as Position, last: (getRingSize(keyBits) - 1) as Position };
}

/** Returns two gaps for a range that wraps around. */
export function toGaps({ from, to }: TokenRange, keyBits: number): readonly Gap[] {
  const ring = getWholeRingGap(keyBits);
  const first = (from + 1) as Position;
  if (from < to) return [{ first, last: to }];
  return [{ ...ring, last: to }, ...(first > ring.last ? [] : [{ ...ring, first }])];
}

/** @param gaps - Each lies within one token range. */
export function summarizeGaps(
  layout: Layout,
  self: NodeId,
  gaps: readonly Gap[],
): Pick<MemberReport, 'gaps' | 'gapBitmap'> {
  if (gaps.length <= MAX_GAPS) return { gaps: mergeGaps(gaps) };
  const affected = new Set(gaps.map(({ first }) => findReplicaSets(layout, first).end));
  const bits: number[] = [];
  for (const [i, { end }] of listOwnRanges(layout, self).entries())
    bits[i >> 3] = (bits[i >> 3] ?? 0) | (Number(affected.has(end)) << (i & 7));
  return { gaps: mergeGaps(gaps), gapBitmap: { epoch: layout.epoch, bits } };
}

/** Returns the end tokens of the ranges in which the node lacks nothing, although its merged gaps may cover them. */
export function findGaplessRanges(layout: Layout, { nodeId, gapBitmap }: MemberReport): ReadonlySet<Position> {
  if (gapBitmap?.epoch !== layout.epoch) return new Set();
  const isGapless = (i: number): boolean => ((gapBitmap.bits[i >> 3] ?? 0xff) & (1 << (i & 7))) === 0;
  return new Set(listOwnRanges(layout, nodeId).flatMap(({ end }, i) => (isGapless(i) ? [end] : [])));
}

function listOwnRanges(layout: Layout, nodeId: NodeId): readonly ReplicaSets[] {
  return getAllReplicaSets(layout).filter(({ old }) => old.includes(nodeId));
}

/** Covers the gaps with at most MAX_GAPS, in ring order, by joining those that are closest to each other. */
export function mergeGaps(gaps: readonly Gap[]): Gap[] {
  const disjoint: Gap[] = [];
  for (const gap of gaps.toSorted((a, b) => a.first - b.first)) {
    const previous = disjoint.at(-1);
    if (previous === undefined || gap.first > previous.last + 1) disjoint.push(gap);
    else if (gap.last > previous.last) disjoint.splice(-1, 1, { ...previous, last: gap.last });
  }
  const starts = disjoint
    .map(({ first }, index) => ({ first, index, distance: first - (disjoint[index - 1]?.last ?? -Infinity) }))
    .sort((a, b) => b.distance - a.distance)
    .slice(0, MAX_GAPS)
    .sort((a, b) => a.index - b.index);
  return starts.map(({ first }, i) => ({ first, last: disjoint.at((starts[i + 1]?.index ?? 0) - 1)?.last ?? first }));
}
