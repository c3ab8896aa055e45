import { createHash, type Hash } from 'node:crypto';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { BodyReader, ByteRange } from '../../common/domain/object-operation.ts';
import type { RecordBody } from '../../common/domain/stored-object.ts';
import { selectChunk } from '../../storage/bodies/damaged-chunks.ts';
import type { BodyCopy } from '../../storage/read-only-store.ts';

/** Opens one replica's copy of a body. Resolves to null if the replica does not store it. */
export type OpenCopy = () => Promise<BodyCopy | null>;

/** Reads each chunk of a body from the first replica that has it intact. Verifies the SHA-256 of a whole body. */
export class FailoverReader implements BodyReader {
  readonly #body: RecordBody;
  readonly #sources: readonly OpenCopy[];
  readonly #onDamage: (error: unknown) => void;
  readonly #copies = new Map<OpenCopy, Promise<BodyCopy | null>>();
  readonly #digest: Hash | null;
  readonly #end: number;
  #offset: number;
  /** The source of the previous chunk. */
  #preferred = 0;

  constructor(body: RecordBody, range: ByteRange, sources: readonly OpenCopy[], onDamage: (error: unknown) => void) {
    this.#body = body;
    this.#sources = sources;
    this.#onDamage = onDamage;
    this.#digest = range.length === body.size ? createHash('sha256') : null;
    this.#offset = range.offset;
    this.#end = Math.min(range.offset + range.length, body.size);
  }

  async next(): Promise<Buffer | null> {
    if (this.#offset >= this.#end) return null;
    const chunk = (await this.#readChunk())?.subarray(0, this.#end - this.#offset);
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

  async #readChunk(): Promise<Buffer | null> {
    for (let attempt = 0; attempt < this.#sources.length && this.#offset < this.#end; attempt++) {
      const index = (this.#preferred + attempt) % this.#sources.length;
      const open = this.#sources[index] as OpenCopy;
      const opening = this.#copies.get(open) ?? open();
      this.#copies.set(open, opening);
      const chunk = await opening.then((copy) => copy?.read(this.#offset)).catch(this.#onDamage);
      if (chunk === undefined) continue;
      this.#preferred = index;
      return chunk;
    }
    // Only the SHA-256 can verify a chunk that has lost all its checksums.
    if (this.#digest === null) return null;
    const reads = [...this.#copies.values()].map((opening) =>
      opening.then((copy) => copy?.readDamaged?.(this.#offset)).catch(() => undefined),
    );
    const chunks = (await Promise.all(reads)).filter((chunk) => chunk !== undefined);
    const { index, state } = selectChunk(chunks, chunks[0]?.length ?? 0);
    return state === 'damaged' ? null : (chunks[index]?.bytes ?? null);
  }

  #fail(detail: string): never {
    this.cancel();
    throw new DhtError('DHT_ERR_DATA_DAMAGED', detail);
  }
}
