/**
 * Supplies several stripes of a coded body at once, in contiguous chunks, because calls and writes cost more CPU time
 * than their bytes. Under a supervisor, each cell is read directly into its place. Otherwise, each shard's cells are
 * fetched with one call. Everything else is left to `StripeSource`: parts of a stripe, ranges that no k shards can
 * supply whole, and the probes that permit direct reads.
 *
 * Source: docs/internals/erasure-coding/reads.md#reads, docs/internals/erasure-coding/reads.md#direct-reads.
 */
import { allocateBuffer, freeBody } from '../../common/domain/bodies/body-memory.ts';
import type { ChunkSource, FetchMiss } from './body-reader.ts';
import type { DirectReader } from './direct-reads.ts';
import type { StripeSource } from './stripe-source.ts';

/** One chunk is sent while the other waits, and each shard's read is twice as long. */
const CHUNKS_PER_FETCH = 2;

export class MultiStripeSource implements ChunkSource {
  readonly #stripes: StripeSource;
  readonly #reader: DirectReader | undefined;
  readonly #dataShards: number;
  readonly #cellBytes: number;
  readonly #stripeBytes: number;
  /** Set after a failed fetch of several stripes, since the next would probably fail too. */
  #hasMissed = false;

  constructor(stripes: StripeSource, reader: DirectReader | undefined, dataShards: number, cellBytes: number) {
    this.#stripes = stripes;
    this.#reader = reader;
    this.#dataShards = dataShards;
    this.#cellBytes = cellBytes;
    this.#stripeBytes = dataShards * cellBytes;
  }

  /** A length of more than one cell means that the plan consists of whole stripes. */
  plan(offset: number, end: number, maxBytes: number): readonly number[] {
    const wantedBytes = Math.min(end - offset, Math.max(this.#stripeBytes, CHUNKS_PER_FETCH * maxBytes));
    const bytes = wantedBytes - (wantedBytes % this.#stripeBytes);
    const hasStripes = offset % this.#stripeBytes === 0 && bytes > 0 && maxBytes > this.#cellBytes;
    const isBatched = this.#reader?.canReadStripes(this.#dataShards) ?? (bytes > this.#stripeBytes && !this.#hasMissed);
    if (!hasStripes || !isBatched) return this.#stripes.plan(offset, end);
    return Array.from({ length: Math.ceil(bytes / maxBytes) }, (_, i) => Math.min(maxBytes, bytes - i * maxBytes));
  }

  async fetch(offset: number, lengths: readonly number[], isCanceled: () => boolean): Promise<Buffer[] | FetchMiss> {
    if ((lengths[0] ?? 0) <= this.#cellBytes) return await this.#stripes.fetch(offset, lengths, isCanceled);
    const chunks = await (this.#reader === undefined
      ? this.#fetchTogether(offset, lengths, isCanceled)
      : this.#readDirectly(this.#reader, offset, lengths));
    return chunks ?? (await this.#fetchEachStripe(offset, lengths.map(allocateBuffer), isCanceled));
  }

  keepAlive(): Promise<void> {
    return this.#stripes.keepAlive();
  }

  async #readDirectly(reader: DirectReader, offset: number, lengths: readonly number[]): Promise<Buffer[] | null> {
    const chunks = lengths.map(allocateBuffer);
    const isRead = await reader.readStripes(this.#dataShards, offset / this.#dataShards, this.#listCells(chunks));
    // A hung read may still write to these chunks, so they are neither reused nor freed.
    return isRead ? chunks : null;
  }

  async #fetchTogether(
    offset: number,
    lengths: readonly number[],
    isCanceled: () => boolean,
  ): Promise<Buffer[] | null> {
    if (this.#hasMissed) return null;
    const count = lengths.reduce((sum, length) => sum + length) / this.#stripeBytes;
    let chunks: Buffer[] = [];
    const createTargets = (): Buffer[] => this.#listCells((chunks = lengths.map(allocateBuffer)));
    if (await this.#stripes.fetchStripes(offset, count, isCanceled, createTargets)) return chunks;
    this.#hasMissed = true;
    return null;
  }

  async #fetchEachStripe(offset: number, chunks: Buffer[], isCanceled: () => boolean): Promise<Buffer[] | FetchMiss> {
    const dataShards = this.#dataShards;
    const targets = this.#listCells(chunks);
    const lengths = Array.from({ length: dataShards }, () => this.#cellBytes);
    // One at a time: the link may be too slow to carry them all within the timeout, and a miss discards the others.
    for (let first = 0; first < targets.length; first += dataShards) {
      const cells = await this.#stripes.fetch(offset + first * this.#cellBytes, lengths, isCanceled);
      if (!Array.isArray(cells)) {
        for (const chunk of chunks) freeBody(chunk);
        return cells;
      }
      for (const [i, cell] of cells.entries()) {
        targets[first + i]?.set(cell);
        freeBody(cell);
      }
    }
    return chunks;
  }

  #listCells(chunks: readonly Buffer[]): Buffer[] {
    const cells: Buffer[] = [];
    for (const chunk of chunks)
      for (let at = 0; at < chunk.length; at += this.#cellBytes) cells.push(chunk.subarray(at, at + this.#cellBytes));
    return cells;
  }
}
