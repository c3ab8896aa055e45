/**
 * Supplies a coded body whose data shards may all be read directly. Several stripes are read at once, each cell into
 * its place in the body, so a stream costs as few system calls as one from a single drive. Everything else, including
 * the probes that renew the permission, is left to `StripeSource`.
 *
 * Source: docs/internals/erasure-coding.md#direct-reads.
 */
import { allocateBuffer, freeBody } from '../../common/domain/body-memory.ts';
import type { ChunkSource, FetchMiss } from './body-reader.ts';
import type { DirectReader } from './direct-reads.ts';
import type { StripeSource } from './stripe-source.ts';

/** One chunk is sent while the other waits, and each shard's read is twice as long. */
const CHUNKS_PER_FETCH = 2;

export class DirectSource implements ChunkSource {
  readonly #stripes: StripeSource;
  readonly #reader: DirectReader;
  readonly #dataShards: number;
  readonly #cellBytes: number;
  readonly #stripeBytes: number;

  constructor(stripes: StripeSource, reader: DirectReader, dataShards: number, cellBytes: number) {
    this.#stripes = stripes;
    this.#reader = reader;
    this.#dataShards = dataShards;
    this.#cellBytes = cellBytes;
    this.#stripeBytes = dataShards * cellBytes;
  }

  /** A length of more than one cell means that the plan consists of whole stripes, to be read directly. */
  plan(offset: number, end: number, maxBytes: number): readonly number[] {
    const wantedBytes = Math.min(end - offset, Math.max(this.#stripeBytes, CHUNKS_PER_FETCH * maxBytes));
    const bytes = wantedBytes - (wantedBytes % this.#stripeBytes);
    const hasStripes = offset % this.#stripeBytes === 0 && bytes > 0 && maxBytes > this.#cellBytes;
    if (!hasStripes || !this.#reader.canReadStripes(this.#dataShards)) return this.#stripes.plan(offset, end);
    return Array.from({ length: Math.ceil(bytes / maxBytes) }, (_, i) => Math.min(maxBytes, bytes - i * maxBytes));
  }

  async fetch(offset: number, lengths: readonly number[], isCanceled: () => boolean): Promise<Buffer[] | FetchMiss> {
    if ((lengths[0] ?? 0) <= this.#cellBytes) return await this.#stripes.fetch(offset, lengths, isCanceled);
    const chunks = lengths.map(allocateBuffer);
    const cells = this.#listCells(chunks);
    if (await this.#reader.readStripes(this.#dataShards, offset / this.#dataShards, cells)) return chunks;
    // A hung read may still write to these chunks, so they are neither reused nor freed.
    return await this.#fetchEachStripe(offset, lengths.map(allocateBuffer), isCanceled);
  }

  keepAlive(): Promise<void> {
    return this.#stripes.keepAlive();
  }

  async #fetchEachStripe(offset: number, chunks: Buffer[], isCanceled: () => boolean): Promise<Buffer[] | FetchMiss> {
    const dataShards = this.#dataShards;
    const targets = this.#listCells(chunks);
    const lengths = Array.from({ length: dataShards }, () => this.#cellBytes);
    const fetches = Array.from({ length: targets.length / dataShards }, async (_, stripe) => {
      const cells = await this.#stripes.fetch(offset + stripe * this.#stripeBytes, lengths, isCanceled);
      if (!Array.isArray(cells)) return [cells];
      for (const [i, cell] of cells.entries()) {
        targets[stripe * dataShards + i]?.set(cell);
        freeBody(cell);
      }
      return [];
    });
    const [miss] = (await Promise.all(fetches)).flat();
    if (miss !== undefined) for (const chunk of chunks) freeBody(chunk);
    return miss ?? chunks;
  }

  #listCells(chunks: readonly Buffer[]): Buffer[] {
    const cells: Buffer[] = [];
    for (const chunk of chunks)
      for (let at = 0; at < chunk.length; at += this.#cellBytes) cells.push(chunk.subarray(at, at + this.#cellBytes));
    return cells;
  }
}
