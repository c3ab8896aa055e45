/** Valid values of the replication factor and of node weights. */
import { getUnusableBytes } from '../drives/space-level.ts';

/** The most full copies. A code may have more replicas; see `MAX_CODE_WIDTH`. */
export const MAX_REPLICATION_FACTOR = 9;
export const MIN_WEIGHT = 0.001;
export const MAX_WEIGHT = 1_000_000;

/** A relative capacity, or `auto` for the usable size of the node's volume in GiB. */
export type WeightSetting = number | 'auto';

/**
 * How to weight a node that has no explicit number. Both defaults follow the cluster that the node joins. They differ
 * in whether a cluster that it bootstraps weights by size.
 */
export const WEIGHT_POLICIES = ['default-equal', 'default-size', 'auto'] as const;
export type WeightPolicy = (typeof WEIGHT_POLICIES)[number];

/** See `MemberDrive` for the volume's fields. */
export interface WeightRequest {
  readonly policy: WeightPolicy;
  readonly totalBytes: number;
  readonly directoryCount: number;
}

export const WEIGHT_VALUES = `a number from ${MIN_WEIGHT} to ${MAX_WEIGHT}, or auto`;

/** Returns null unless the text is one of `WEIGHT_VALUES`. */
export function parseWeight(text: string): WeightSetting | null {
  if (text === 'auto') return text;
  const weight = /^\d+(\.\d+)?$/.test(text) ? Number(text) : NaN;
  return weight >= MIN_WEIGHT && weight <= MAX_WEIGHT ? weight : null;
}

/** Returns the weight that `auto` stands for: the usable GiB of the volume, divided among the nodes on it. */
export function getVolumeWeight(totalBytes: number, directoryCount = 1): number {
  // Ignores the actual reserve, so that a new drive gets the weight that existing ones of its size have.
  return roundWeight((totalBytes - getUnusableBytes({ totalBytes })) / 2 ** 30 / directoryCount);
}

/** Returns the nearest valid weight with three significant digits. */
export function roundWeight(weight: number): number {
  return Math.min(Math.max(Number(weight.toPrecision(3)), MIN_WEIGHT), MAX_WEIGHT);
}
