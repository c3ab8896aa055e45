/**
 * Supplies `RemoteBodyReader` with the bytes of a coded body. The cells of a stripe are fetched together, so a
 * degraded read transfers no more than a healthy one. Data cells are passed on without a copy.
 *
 * Calls and writes cost more CPU time than their bytes, so a client's stream gets several stripes at once, as a *batch*
 * of contiguous chunks. Under a supervisor, each cell of a batch is read directly into its place. Otherwise, each
 * shard's cells are fetched with one call.
 *
 * Source: docs/internals/erasure-coding/reads.md#reads.
 */
import { allocateBuffer, allocateChunk, freeBody } from '../../../common/domain/bodies/body-memory.ts';
import { findInShard, findStripe } from '../../../common/domain/bodies/erasure-code.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import { computeCell, type Cell } from '../../../common/encoding/reed-solomon.ts';
import type { ChunkSource, FetchMiss, RemoteBodyReaderOptions } from './body-reader.ts';
import { freeCells, type CellFetcher, type CellRequest } from './cell-fetcher.ts';
import type { DirectReader } from './direct-reads.ts';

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
  readonly usesBatches?: boolean;
  readonly directReader?: DirectReader | undefined;
}

/** One chunk is sent while the other waits, and each shard's read is twice as long. */
const CHUNKS_PER_BATCH = 2;

export class StripeSource implements ChunkSource {
  readonly #fetcher: CellFetcher;
  readonly #options: StripeSourceOptions;
  /** Set after a failed fetch of a batch, since the next would probably fail too. */
  #hasMissedBatch = false;

  constructor(fetcher: CellFetcher, options: StripeSourceOptions) {
    this.#fetcher = fetcher;
    this.#options = options;
  }

  /** Plans a batch, part of one cell, or whole cells of one stripe. Only a batch has lengths above one cell. */
  plan(offset: number, end: number, maxBytes: number): readonly number[] {
    const { body, dataShards } = this.#fetcher;
    const bytes = this.#sizeBatch(offset, end, maxBytes);
    if (bytes > 0)
      return Array.from({ length: Math.ceil(bytes / maxBytes) }, (_, i) => Math.min(maxBytes, bytes - i * maxBytes));
    const { offset: start, cellBytes } = findStripe(body.size, dataShards, this.#options.chunkBytes, offset);
    const skipped = (offset - start) % cellBytes;
    const count = Math.floor((Math.min(end, start + dataShards * cellBytes) - offset) / cellBytes);
    if (skipped > 0 || count === 0) return [Math.min(cellBytes - skipped, end - offset)];
    return Array.from({ length: count }, () => cellBytes);
  }

  async fetch(offset: number, lengths: readonly number[], isCanceled: () => boolean): Promise<Buffer[] | FetchMiss> {
    const { chunkBytes, directReader } = this.#options;
    if ((lengths[0] ?? 0) <= chunkBytes) return await this.#fetchCells(offset, lengths, isCanceled);
    const chunks = await (directReader === undefined
      ? this.#fetchBatch(offset, lengths, isCanceled)
      : this.#readBatch(directReader, offset, lengths));
    return chunks ?? (await this.#fetchEachStripe(offset, lengths.map(allocateBuffer), isCanceled));
  }

  keepAlive(): Promise<void> {
    return this.#fetcher.keepAlive(this.#options.callTimeoutMs);
  }

  /** Returns 0 if no batch should start at `offset`. */
  #sizeBatch(offset: number, end: number, maxBytes: number): number {
    const { dataShards } = this.#fetcher;
    const { chunkBytes, usesBatches, directReader } = this.#options;
    const stripeBytes = dataShards * chunkBytes;
    if (usesBatches !== true || offset % stripeBytes !== 0 || maxBytes <= chunkBytes) return 0;
    const wantedBytes = Math.min(end - offset, Math.max(stripeBytes, CHUNKS_PER_BATCH * maxBytes));
    const bytes = wantedBytes - (wantedBytes % stripeBytes);
    return (directReader?.canReadStripes(dataShards) ?? (bytes > stripeBytes && !this.#hasMissedBatch)) ? bytes : 0;
  }

  async #fetchCells(
    offset: number,
    lengths: readonly number[],
    isCanceled: () => boolean,
  ): Promise<Buffer[] | FetchMiss> {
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

  async #readBatch(reader: DirectReader, offset: number, lengths: readonly number[]): Promise<Buffer[] | null> {
    const { dataShards } = this.#fetcher;
    const chunks = lengths.map(allocateBuffer);
    // A hung read may still write to these chunks, so they are neither reused nor freed.
    return (await reader.readStripes(dataShards, offset / dataShards, this.#listCells(chunks))) ? chunks : null;
  }

  /** Returns null unless k shards supply the entire range. */
  async #fetchBatch(offset: number, lengths: readonly number[], isCanceled: () => boolean): Promise<Buffer[] | null> {
    if (this.#hasMissedBatch) return null;
    const { dataShards } = this.#fetcher;
    const { chunkBytes, callTimeoutMs: timeoutMs, preferredShards } = this.#options;
    const wanted = preferredShards ?? Array.from({ length: dataShards }, (_, index) => index);
    const range = { offset: offset / dataShards, length: lengths.reduce((sum, length) => sum + length) / dataShards };
    const { cells } = await this.#fetcher.fetch({ wanted, ...range, timeoutMs, isCanceled });
    this.#hasMissedBatch ||= cells === null;
    if (cells === null) return null;
    const chunks = lengths.map(allocateBuffer);
    const sources = cells.slice(0, dataShards);
    for (const [i, target] of this.#listCells(chunks).entries()) {
      const start = Math.floor(i / dataShards) * chunkBytes;
      const stripe = sources.map(({ index, bytes }) => ({ index, bytes: bytes.subarray(start, start + chunkBytes) }));
      const cell = stripe.find(({ index }) => index === i % dataShards);
      if (cell === undefined) computeCell(stripe, i % dataShards, target);
      else cell.bytes.copy(target);
    }
    if (sources.some(({ index }) => index >= dataShards) && sources.some(({ index }) => !wanted.includes(index)))
      this.#options.onDecoded?.();
    freeCells(cells);
    return chunks;
  }

  async #fetchEachStripe(offset: number, chunks: Buffer[], isCanceled: () => boolean): Promise<Buffer[] | FetchMiss> {
    const { dataShards } = this.#fetcher;
    const { chunkBytes } = this.#options;
    const targets = this.#listCells(chunks);
    const lengths = Array.from({ length: dataShards }, () => chunkBytes);
    // One at a time: the link may be too slow to carry them all within the timeout, and a miss discards the others.
    for (let first = 0; first < targets.length; first += dataShards) {
      const cells = await this.#fetchCells(offset + first * chunkBytes, lengths, isCanceled);
      if (!Array.isArray(cells)) {
        for (const chunk of chunks) freeBody(chunk);
        return cells;
      }
      for (const [i, cell] of cells.entries()) {
        cell.copy(targets[first + i] as Buffer);
        freeBody(cell);
      }
    }
    return chunks;
  }

  #listCells(chunks: readonly Buffer[]): Buffer[] {
    const { chunkBytes } = this.#options;
    const cells: Buffer[] = [];
    for (const chunk of chunks)
      for (let at = 0; at < chunk.length; at += chunkBytes) cells.push(chunk.subarray(at, at + chunkBytes));
    return cells;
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
