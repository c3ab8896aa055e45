import { createHash, type Hash } from 'node:crypto';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { BodyReader, ByteRange } from '../../common/domain/object-operation.ts';
import type { RecordBody } from '../../common/domain/stored-object.ts';
import { selectChunk } from '../../storage/bodies/damaged-chunks.ts';
import type { BodyCopy, OpenCopy } from '../../storage/read-only-store.ts';
import { ShardDecoder, type ShardCopy, type ShardDecoderDeps } from './shard-decoder.ts';

export interface FailoverReaderDeps extends Pick<ShardDecoderDeps, 'onDamage' | 'missingNodes'> {
  /** Called only for a coded body. */
  readonly listDisplacedShards: () => Promise<readonly OpenCopy[]>;
}

/**
 * Reads each chunk of a body from the first replica that has it intact, or each stripe from the first k. Verifies the
 * SHA-256 of a whole body.
 */
export class FailoverReader implements BodyReader {
  readonly #deps: FailoverReaderDeps;
  readonly #body: RecordBody;
  readonly #sources: readonly OpenCopy[];
  readonly #copies = new Map<OpenCopy, Promise<BodyCopy | null>>();
  readonly #digest: Hash | null;
  readonly #end: number;
  #decoder: ShardDecoder | undefined;
  #offset: number;
  /** The source of the previous chunk. */
  #preferred = 0;

  constructor(deps: FailoverReaderDeps, body: RecordBody, range: ByteRange, sources: readonly OpenCopy[]) {
    this.#deps = deps;
    this.#body = body;
    this.#sources = sources;
    this.#digest = range.length === body.size ? createHash('sha256') : null;
    this.#offset = range.offset;
    this.#end = Math.min(range.offset + range.length, body.size);
  }

  async next(): Promise<Buffer | null> {
    if (this.#offset >= this.#end) return null;
    const { dataShards } = this.#body;
    const bytes = await (dataShards === undefined ? this.#readChunk() : this.#readStripe(dataShards));
    const chunk = bytes?.subarray(0, this.#end - this.#offset);
    if (chunk === undefined) return this.#fail('its data is missing or corrupt in every directory');
    this.#digest?.update(chunk);
    this.#offset += chunk.length;
    if (this.#offset < this.#end) return chunk;
    // A decrypting reader stops at the last byte, so this cannot wait for another call.
    if (this.#digest !== null && this.#digest.digest('hex') !== this.#body.sha256)
      return this.#fail('its data does not match its SHA-256');
    this.cancel();
    return chunk;
  }

  cancel(): void {
    this.#offset = this.#end;
    for (const opening of this.#copies.values()) opening.then((copy) => copy?.close()).catch(() => undefined);
    this.#copies.clear();
  }

  #open(open: OpenCopy): Promise<BodyCopy | null> {
    const opening = this.#copies.get(open) ?? open();
    this.#copies.set(open, opening);
    return opening;
  }

  async #readChunk(): Promise<Buffer | null> {
    for (let attempt = 0; attempt < this.#sources.length && this.#offset < this.#end; attempt++) {
      const index = (this.#preferred + attempt) % this.#sources.length;
      const opening = this.#open(this.#sources[index] as OpenCopy);
      const chunk = await opening.then((copy) => copy?.read(this.#offset)).catch(this.#deps.onDamage);
      if (chunk === undefined) continue;
      this.#preferred = index;
      return chunk;
    }
    // Only the SHA-256 can verify a chunk that has lost all its checksums.
    if (this.#digest === null) return null;
    const copies = await Promise.all([...this.#copies.values()].map((opening) => opening.catch(() => null)));
    return await salvageChunk(copies, this.#offset);
  }

  async #readStripe(dataShards: number): Promise<Buffer> {
    const offset = this.#offset;
    try {
      this.#decoder ??= await this.#openDecoder(dataShards);
      return await this.#decoder.read(offset);
    } catch (error) {
      this.cancel();
      throw error;
    }
  }

  async #openDecoder(dataShards: number): Promise<ShardDecoder> {
    const sources = [...this.#sources, ...(await this.#deps.listDisplacedShards())];
    const copies = await Promise.all(sources.map((open) => this.#open(open).catch(this.#deps.onDamage)));
    return new ShardDecoder(
      { ...this.#deps, isVerified: this.#digest !== null },
      { ...this.#body, dataShards },
      copies.filter((copy): copy is ShardCopy => copy?.shard !== undefined),
    );
  }

  #fail(detail: string): never {
    this.cancel();
    throw new DhtError('DHT_ERR_DATA_DAMAGED', detail);
  }
}

/** Returns the chunk from the best of several damaged files with the same content, unless it is known to be wrong. */
async function salvageChunk(copies: readonly (BodyCopy | null)[], offset: number): Promise<Buffer | null> {
  const reads = copies.map(async (copy) => await copy?.readDamaged?.(offset).catch(() => undefined));
  const chunks = (await Promise.all(reads)).filter((chunk) => chunk !== undefined);
  const { index, state } = selectChunk(chunks, chunks[0]?.length ?? 0);
  return state === 'damaged' ? null : (chunks[index]?.bytes ?? null);
}
