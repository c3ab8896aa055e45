/**
 * Reads a body from the files of stopped nodes. Each stripe may use different files. A stripe of a full copy is one
 * chunk.
 *
 * Bytes can be wrong although their checksums match, and the digest shows that only at the end, when it is too late to
 * choose another file. The reader therefore first finds files that decode to the digest, and then reads them again.
 */
import { findStripe, type Stripe } from '../../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { BodyReader, ByteRange } from '../../common/domain/registers/object-operation.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import { BodyHasher } from '../../common/encoding/body-digest.ts';
import { decodeStripe } from '../../common/encoding/reed-solomon.ts';
import {
  auditBody,
  createWrongCellTest,
  type HeldCell,
  type WrongCellTest,
} from '../../common/encoding/shard-audit.ts';
import { selectChunk } from '../../storage/bodies/damaged-chunks.ts';
import type { BodyCopy, OpenCopy } from '../../storage/read-only-store.ts';

export interface FailoverReaderDeps {
  /** Called at most once for each copy. */
  readonly onDamage: (error: unknown) => void;
  /** The names of the body's replicas whose directories were not given. */
  readonly missingNodes: readonly string[];
}

/** The places where one node may have the body. Those after the first are listed only if the body is damaged. */
type Source = AsyncIterator<OpenCopy, void> | Iterator<OpenCopy, void>;

const MISMATCH = 'its data does not match its digest';

export class FailoverReader implements BodyReader {
  readonly #deps: FailoverReaderDeps;
  readonly #body: RecordBody;
  readonly #dataShards: number;
  readonly #range: ByteRange;
  readonly #sources: readonly Source[];
  /** The sources whose first place has not been tried. */
  readonly #untried: Source[];
  readonly #copies: BodyCopy[] = [];
  readonly #reported = new Set<BodyCopy>();
  #isWrong: WrongCellTest = () => false;
  #chunks: AsyncGenerator<Buffer, void, void> | undefined;
  #isCanceled = false;

  constructor(deps: FailoverReaderDeps, body: RecordBody, range: ByteRange, sources: readonly Source[]) {
    this.#deps = deps;
    this.#body = body;
    this.#dataShards = body.dataShards ?? 1;
    this.#range = range;
    this.#sources = sources;
    this.#untried = [...sources];
  }

  /** @throws DhtError DHT_ERR_DATA_DAMAGED */
  async next(): Promise<Buffer | null> {
    if (this.#isCanceled) return null;
    return (await (this.#chunks ??= this.#readRange()).next()).value ?? null;
  }

  cancel(): void {
    this.#isCanceled = true;
    this.#chunks?.return().catch(() => undefined);
  }

  async *#readRange(): AsyncGenerator<Buffer, void, void> {
    const { offset, length } = this.#range;
    const end = Math.min(offset + length, this.#body.size);
    if (offset >= end) return;
    let last: Buffer | undefined;
    try {
      await this.#selectFiles();
      // A read error may change the choice of files, so the digest is verified again, before the last bytes leave.
      const hasher = BodyHasher.like(this.#body.digest);
      let start = 0;
      for await (const bytes of this.#decodeStripes()) {
        hasher.update(bytes);
        if (start < end && start + bytes.length > offset) {
          if (last !== undefined) yield last;
          last = bytes.subarray(Math.max(0, offset - start), end - start);
        }
        start += bytes.length;
      }
      if (hasher.digest() !== this.#body.digest) throw createDamageError(MISMATCH);
    } finally {
      for (const copy of this.#copies) await copy.close?.().catch(() => undefined);
    }
    if (last !== undefined) yield last;
  }

  /** Tries the first copies that pass their checksums, then every file, and finally every combination of cells. */
  async #selectFiles(): Promise<void> {
    if (await this.#matchesDigest().catch(() => false)) return;
    this.#untried.length = 0;
    for (const source of this.#sources) while (await this.#openNext(source));
    if (await this.#matchesDigest()) return;
    const body = { ...this.#body, dataShards: this.#dataShards };
    const wrong = await auditBody(body, await this.#findChunkBytes(), (stripe) =>
      Array.fromAsync(this.#listCells(stripe)),
    );
    if (wrong === null) throw createDamageError(MISMATCH);
    const others = this.#dataShards === 1 ? 'digest' : 'other shards';
    for (const copy of wrong.keys())
      this.#report(copy, createDamageError(`${copy.label} does not match the ${others}`));
    this.#isWrong = createWrongCellTest(wrong);
  }

  async #matchesDigest(): Promise<boolean> {
    const hasher = BodyHasher.like(this.#body.digest);
    for await (const bytes of this.#decodeStripes()) hasher.update(bytes);
    return hasher.digest() === this.#body.digest;
  }

  async *#decodeStripes(): AsyncGenerator<Buffer, void, void> {
    const { size } = this.#body;
    const chunkBytes = await this.#findChunkBytes();
    for (let offset = 0; offset < size; offset += this.#dataShards * chunkBytes) {
      const stripe = findStripe(size, this.#dataShards, chunkBytes, offset);
      const cells: HeldCell<BodyCopy>[] = [];
      for await (const cell of this.#listCells(stripe)) {
        if (this.#isWrong(cell, stripe.cellOffset) || cells.some(({ index }) => index === cell.index)) continue;
        if (cells.push(cell) === this.#dataShards) break;
      }
      if (cells.length < this.#dataShards) throw this.#describeShortage(offset, cells.length);
      yield Buffer.concat(decodeStripe(cells, stripe.length));
    }
  }

  async #findChunkBytes(): Promise<number> {
    const { value: first } = await this.#listCopies().next();
    if (first === undefined) throw this.#describeShortage(0, 0);
    return first.chunkBytes;
  }

  /** Yields the cells that match their checksums, and then those that only the digest can verify. */
  async *#listCells({ cellOffset, cellBytes }: Stripe): AsyncGenerator<HeldCell<BodyCopy>, void, void> {
    const damaged: BodyCopy[] = [];
    for await (const holder of this.#listCopies()) {
      const bytes = await holder.read(cellOffset, cellBytes).catch((error: unknown) => this.#report(holder, error));
      if (bytes?.length === cellBytes) yield { holder, index: holder.index, bytes };
      else damaged.push(holder);
    }
    const salvaged: HeldCell<BodyCopy>[] = [];
    for (const copies of Map.groupBy(damaged, ({ index }) => index).values())
      salvaged.push(...(await salvageCells(copies, cellOffset, cellBytes)));
    yield* salvaged;
  }

  async *#listCopies(): AsyncGenerator<BodyCopy, void, void> {
    for (let i = 0; ; i++) {
      while (i === this.#copies.length && this.#untried.length > 0)
        await this.#openNext(this.#untried.shift() as Source);
      if (i === this.#copies.length) return;
      yield this.#copies[i] as BodyCopy;
    }
  }

  /** Returns false if the source has no more places. */
  async #openNext(source: Source): Promise<boolean> {
    try {
      const { done, value: open } = await source.next();
      if (done === true) return false;
      const copy = await open();
      if (copy !== null) this.#copies.push(copy);
    } catch (error) {
      this.#deps.onDamage(error);
    }
    return true;
  }

  #report(copy: BodyCopy, error: unknown): undefined {
    if (!this.#reported.has(copy)) this.#deps.onDamage(error);
    this.#reported.add(copy);
  }

  /** @param cellCount - The usable cells of the stripe at `offset`. */
  #describeShortage(offset: number, cellCount: number): DhtError {
    const dataShards = this.#dataShards;
    if (dataShards === 1) return createDamageError('its data is missing or corrupt in every directory');
    const { missingNodes } = this.#deps;
    const shardCount = new Set(this.#copies.map(({ index }) => index)).size;
    const [subject, count] =
      shardCount < dataShards ? ['its data', shardCount] : [`its data at offset ${offset}`, cellCount];
    const needed = dataShards - count;
    return createDamageError(
      `${subject} needs ${needed} more ${needed === 1 ? 'shard' : 'shards'} (${count} of ${dataShards} found intact)` +
        (missingNodes.length > 0 ? `; add directories from ${missingNodes.join(', ')}` : ''),
    );
  }
}

/** Returns the cells that may be right in damaged files with the same content, the most plausible first. */
async function salvageCells(
  copies: readonly BodyCopy[],
  offset: number,
  length: number,
): Promise<HeldCell<BodyCopy>[]> {
  const reads = copies.map(async (holder) => {
    const chunk = await holder.readDamaged?.(offset, length).catch(() => undefined);
    return chunk === undefined ? [] : [{ ...chunk, holder, index: holder.index, isUnverified: true }];
  });
  const cells = (await Promise.all(reads)).flat();
  const { index, state } = selectChunk(cells, length);
  if (state === 'damaged') return [];
  const best = cells.splice(index, 1);
  return [...best, ...cells.filter(({ checksum, bytes }) => checksum === null && bytes.length === length)];
}

function createDamageError(detail: string): DhtError {
  return new DhtError('DHT_ERR_DATA_DAMAGED', detail);
}
