/**
 * Erasure codes, and how a coded body is divided into shards.
 *
 * A stripe is k consecutive chunks of a body. Each shard holds one *cell* of every stripe: shards 0 to k - 1 hold the
 * chunks themselves, and the others hold parity. The last stripe is split into k equal cells, padded with zeros. Cell
 * s of a shard is therefore chunk s of its file.
 *
 * Source: docs/internals/erasure-coding.md#format.
 */

/** The most shards of a code, which is also the size of MinIO's largest erasure set. */
export const MAX_CODE_WIDTH = 16;

/** The code k+m. With one data shard, every shard is a full copy. */
export interface ErasureCode {
  readonly dataShards: number;
  readonly parityShards: number;
}

/** Identifies what a shard file holds. */
export interface ShardId {
  /** The k of the body, at least 2. */
  readonly dataShards: number;
  /** The shard number, which equals the slot of the replica that stores it. */
  readonly index: number;
}

/** `size` and `digest` are those of the whole body. */
export interface ShardSpec {
  readonly size: number;
  readonly digest: string;
  readonly shard: ShardId;
}

export const CODE_SYNTAX = `K+M, with K at least 2, M from 1 to K, and K + M at most ${MAX_CODE_WIDTH}`;

/** Parses text such as `4+2`. Returns null unless it matches `CODE_SYNTAX`. */
export function parseCode(text: string): ErasureCode | null {
  const match = /^([1-9]\d?)\+(\d)$/.exec(text);
  if (match === null) return null;
  const code = { dataShards: Number(match[1]), parityShards: Number(match[2]) };
  const hasValidParity = code.parityShards >= 1 && code.parityShards <= code.dataShards;
  return code.dataShards >= 2 && hasValidParity && getCodeWidth(code) <= MAX_CODE_WIDTH ? code : null;
}

/** Whether k shards remain without any one host, if need be after `dht recover`. */
export function survivesHostLoss(code: ErasureCode, driveCounts: readonly number[]): boolean {
  if (code.dataShards === 1) return code.parityShards > 0;
  return canSpread(getCodeWidth(code), code.parityShards, driveCounts);
}

/** A request needs k shards, and a majority. */
export function toleratesHostOutage(code: ErasureCode, driveCounts: readonly number[]): boolean {
  const width = getCodeWidth(code);
  return canSpread(width, Math.min(code.parityShards, Math.floor((width - 1) / 2)), driveCounts);
}

/** Placement spreads the shards as evenly as possible, so it stays within any limit that can be met. */
function canSpread(shards: number, maxPerHost: number, driveCounts: readonly number[]): boolean {
  return driveCounts.reduce((sum, count) => sum + Math.min(count, maxPerHost), 0) >= shards;
}

export function formatCode({ dataShards, parityShards }: ErasureCode): string {
  return `${dataShards}+${parityShards}`;
}

/** Losing more nodes than may be down costs the quorum, although the data survives. */
export function formatRecoveryNote(
  tolerance: Readonly<Record<'toleratedLosses' | 'toleratedOutages', number>>,
): string {
  return tolerance.toleratedLosses > tolerance.toleratedOutages ? ', after "dht recover"' : '';
}

/** Returns n, the number of replicas that the code needs. */
export function getCodeWidth({ dataShards, parityShards }: ErasureCode): number {
  return dataShards + parityShards;
}

/** Returns a layout's code. Plain replication is the code with one data shard. */
export function getLayoutCode(layout: { readonly code?: ErasureCode; readonly replicas: number }): ErasureCode {
  return layout.code ?? { dataShards: 1, parityShards: layout.replicas - 1 };
}

/** Returns the bytes that one replica stores of a body of `size` bytes. */
export function getShardSize(size: number, dataShards = 1): number {
  return Math.ceil(size / dataShards);
}

export interface Stripe {
  /** Offset in the body. */
  readonly offset: number;
  /** Bytes of the body in the stripe, without padding. */
  readonly length: number;
  /** Offset of the stripe's cell in every shard. */
  readonly cellOffset: number;
  readonly cellBytes: number;
}

/** Returns the stripe that contains byte `offset` of a body of `size` bytes. */
export function findStripe(size: number, dataShards: number, chunkBytes: number, offset: number): Stripe {
  const stripeBytes = dataShards * chunkBytes;
  const index = Math.floor(offset / stripeBytes);
  const length = Math.min(stripeBytes, size - index * stripeBytes);
  return {
    offset: index * stripeBytes,
    length,
    cellOffset: index * chunkBytes,
    cellBytes: getShardSize(length, dataShards),
  };
}

/** Returns the data shard with byte `offset` of a body, its offset in that shard, and the bytes left in its cell. */
export function findInShard(
  size: number,
  dataShards: number,
  chunkBytes: number,
  offset: number,
): { readonly index: number; readonly offset: number; readonly restBytes: number } {
  const { offset: start, cellOffset, cellBytes } = findStripe(size, dataShards, chunkBytes, Math.min(offset, size - 1));
  const skipped = (offset - start) % cellBytes;
  return {
    index: Math.floor((offset - start) / cellBytes),
    offset: cellOffset + skipped,
    restBytes: cellBytes - skipped,
  };
}

/** Undefined stands for a full copy. */
export function isSameShard(a: ShardId | undefined, b: ShardId | undefined): boolean {
  return a?.dataShards === b?.dataShards && a?.index === b?.index;
}
