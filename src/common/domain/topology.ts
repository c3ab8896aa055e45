/** Valid values of the replication factor and of node weights. */
import { getUnusableBytes } from './space-level.ts';

/** The most full copies. A code may have more replicas; see `MAX_CODE_WIDTH`. */
export const MAX_REPLICATION_FACTOR = 9;
export const MIN_WEIGHT = 0.001;
export const MAX_WEIGHT = 1_000_000;

/** A relative capacity, or `auto` for the usable size of the node's volume in GiB. */
export type WeightSetting = number | 'auto';

export const WEIGHT_VALUES = `a number from ${MIN_WEIGHT} to ${MAX_WEIGHT}, or auto`;

/** Returns null unless the text is one of `WEIGHT_VALUES`. */
export function parseWeight(text: string): WeightSetting | null {
  if (text === 'auto') return text;
  const weight = /^\d+(\.\d+)?$/.test(text) ? Number(text) : NaN;
  return weight >= MIN_WEIGHT && weight <= MAX_WEIGHT ? weight : null;
}

/** Returns the weight that `auto` stands for. It is rounded, so that volumes of one nominal size get one weight. */
export function getVolumeWeight(totalBytes: number): number {
  const usableGib = (totalBytes - getUnusableBytes(totalBytes)) / 2 ** 30;
  return Math.min(Math.max(Number(usableGib.toPrecision(3)), MIN_WEIGHT), MAX_WEIGHT);
}
