/**
 * Supplies `RemoteBodyReader` with the bytes of a coded body. The cells of a stripe are fetched together, so a
 * degraded read transfers no more than a healthy one. Data cells are passed on without a copy.
 *
 * Source: docs/internals/erasure-coding/reads.md#reads.
 */
import { allocateChunk } from '../../common/domain/bodies/body-memory.ts';
import { findInShard, findStripe } from '../../common/domain/bodies/erasure-code.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { computeCell, type Cell } from '../../common/encoding/reed-solomon.ts';
import type { ChunkSource, FetchMiss, RemoteBodyReaderOptions } from './body-reader.ts';
import { freeCells, type CellFetcher, type CellRequest } from './cell-fetcher.ts';

/** The shard number of each cell that was supplied in place of a missing data cell. */
export type Substitutes = WeakMap<Buffer, number>;

export interface StripeSourceOptions extends Pick<RemoteBodyReaderOptions, 'chunkBytes' | 'callTimeoutMs'> {
  /** As a last resort, uses cells whose checksum is lost. The caller must verify the whole body. */
  readonly acceptsUnverified?: boolean;
  /** Whether to wait for a node that has not replied. The default is to wait for all of them. */
  readonly shouldWaitFor?: ((nodeId: NodeId) => boolean) | undefined;
  /** Wanted in place of the data shards of a whole stripe. */
  readonly preferredShards?: readonly number[];
  /** If set, the caller decodes whole stripes itself. */
  readonly substitutes?: Substitutes | undefined;
  /** Called for each fetch that needed parity that was not preferred. */
  readonly onDecoded?: () => void;
}

export class StripeSource implements ChunkSource {
  readonly #fetcher: CellFetcher;
  readonly #options: StripeSourceOptions;

  constructor(fetcher: CellFetcher, options: StripeSourceOptions) {
    this.#fetcher = fetcher;
    this.#options = options;
  }

  /** Plans either part of one cell or whole cells of one stripe, so that all have the same range in their shards. */
  plan(offset: number, end: number): readonly number[] {
    const { body, dataShards } = this.#fetcher;
    const { offset: start, cellBytes } = findStripe(body.size, dataShards, this.#options.chunkBytes, offset);
    const skipped = (offset - start) % cellBytes;
    const count = Math.floor((Math.min(end, start + dataShards * cellBytes) - offset) / cellBytes);
    if (skipped > 0 || count === 0) return [Math.min(cellBytes - skipped, end - offset)];
    return Array.from({ length: count }, () => cellBytes);
  }

  async fetch(offset: number, lengths: readonly number[], isCanceled: () => boolean): Promise<Buffer[] | FetchMiss> {
    const { body, dataShards } = this.#fetcher;
    const { chunkBytes, callTimeoutMs, acceptsUnverified, shouldWaitFor, preferredShards } = this.#options;
    const first = findInShard(body.size, dataShards, chunkBytes, offset);
    const indexes = lengths.map((_, i) => first.index + i);
    const request: CellRequest = {
      wanted: preferredShards?.length === indexes.length ? preferredShards : indexes,
      offset: first.offset,
      length: lengths[0] ?? 0,
      timeoutMs: callTimeoutMs,
      isCanceled,
    };
    let result = await this.#fetcher.fetch(request);
    if (result.cells === null && acceptsUnverified === true && !isCanceled())
      result = await this.#fetcher.fetch({ ...request, acceptsUnverified });
    const { cells, foundCount, silent } = result;
    if (cells !== null) return this.#decode(cells, indexes, request.wanted);
    const awaited = silent.filter((nodeId) => shouldWaitFor?.(nodeId) ?? true);
    return {
      isMissingEverywhere: silent.length === 0,
      shouldWait: awaited.length > 0 && foundCount + silent.length >= dataShards,
      isOverloaded: this.#fetcher.hasSeenOverload,
    };
  }

  /**
   * Fetches consecutive whole stripes with one call per shard. Returns false unless k shards supply the entire range.
   *
   * @param createTargets - Returns the places of the data cells, in body order. Called only once the cells are here.
   */
  async fetchStripes(
    offset: number,
    count: number,
    isCanceled: () => boolean,
    createTargets: () => readonly Buffer[],
  ): Promise<boolean> {
    const { dataShards } = this.#fetcher;
    const { chunkBytes, callTimeoutMs: timeoutMs, preferredShards } = this.#options;
    const wanted = preferredShards ?? Array.from({ length: dataShards }, (_, index) => index);
    const range = { offset: offset / dataShards, length: count * chunkBytes };
    const { cells } = await this.#fetcher.fetch({ wanted, ...range, timeoutMs, isCanceled });
    if (cells === null) return false;
    const sources = cells.slice(0, dataShards);
    for (const [i, target] of createTargets().entries()) {
      const start = Math.floor(i / dataShards) * chunkBytes;
      const stripe = sources.map(({ index, bytes }) => ({ index, bytes: bytes.subarray(start, start + chunkBytes) }));
      const cell = stripe.find(({ index }) => index === i % dataShards);
      if (cell === undefined) computeCell(stripe, i % dataShards, target);
      else target.set(cell.bytes);
    }
    if (sources.some(({ index }) => index >= dataShards) && sources.some(({ index }) => !wanted.includes(index)))
      this.#options.onDecoded?.();
    freeCells(cells);
    return true;
  }

  keepAlive(): Promise<void> {
    return this.#fetcher.keepAlive(this.#options.callTimeoutMs);
  }

  #decode(cells: readonly Cell[], indexes: readonly number[], wanted: readonly number[]): Buffer[] {
    const { dataShards } = this.#fetcher;
    const sources = cells.slice(0, dataShards);
    const found = indexes.map((index) => cells.find((cell) => cell.index === index));
    const spare = cells.filter((cell) => !found.includes(cell));
    const substitutes = indexes.length === dataShards ? this.#options.substitutes : undefined;
    const replace = (index: number): Buffer => {
      const cell = substitutes && spare.shift();
      if (cell === undefined) return deriveCell(sources, index);
      substitutes?.set(cell.bytes, cell.index);
      return cell.bytes;
    };
    const chunks = indexes.map((index, i) => found[i]?.bytes ?? replace(index));
    if (found.includes(undefined) && sources.some(({ index }) => !wanted.includes(index))) this.#options.onDecoded?.();
    freeCells(spare);
    return chunks;
  }
}

/** Like `computeCell`, into a new chunk that the caller must free. */
function deriveCell(sources: readonly Cell[], index: number): Buffer {
  return computeCell(sources, index, allocateChunk(sources[0]?.bytes.length ?? 0));
}
