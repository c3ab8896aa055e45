/**
 * Multipart objects. Each part is stored under its own reserved name, so a large object is spread across nodes and need
 * not fit on any one. The object's record has an empty body and references a manifest, whose parts never change.
 */
import { LRUCache } from 'lru-cache';
import { formatBallot } from '../../common/domain/ballot.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type {
  BodyReader,
  BodySource,
  ByteRange,
  GetOutcome,
  ObjectService,
  WriteCondition,
} from '../../common/domain/object-operation.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { PART_PREFIX, MANIFEST_PREFIX } from '../documents/reserved-names.ts';
import { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { decryptReader, type BodyCipher } from '../objects/encryption.ts';

export interface Part {
  readonly number: number;
  /** Distinguishes uploads of the same part number. */
  readonly unique: string;
  readonly size: number;
  /** MD5 in hex. */
  readonly etag: string;
  /** Base64, in the algorithm of the multipart upload; null if there is none. */
  readonly checksum: string | null;
}

export interface Manifest {
  /** `aborted`: these parts will never form an object. */
  readonly state: 'complete' | 'aborted';
  readonly bucket: string;
  readonly key: string;
  readonly parts: readonly Part[];
  /** When the upload was completed or aborted, in Unix milliseconds. */
  readonly decidedMs: number;
}

const MAX_CACHED_MANIFESTS = 256;
/** Parts of all cached manifests. Each takes about 200 bytes of heap. */
const MAX_CACHED_PARTS = 200_000;
/** Parts that a download looks up in the manifest at a time. */
const WINDOW_PARTS = 64;
/** Stored JSON of all manifests that are being loaded. */
const MAX_LOADING_BYTES = 16 * 2 ** 20;
const JSON_TYPE = 'application/json';
const PART_DIGITS = 5;

export function partName(id: string, { number, unique }: Pick<Part, 'number' | 'unique'>): string {
  return `${partsPrefix(id)}${String(number).padStart(PART_DIGITS, '0')}/${unique}`;
}

/** Returns the name prefix shared by all parts of an upload. */
export function partsPrefix(id: string): string {
  return `${PART_PREFIX}${id}/`;
}

/** @param prefix - The `partsPrefix` of the part's upload. */
export function parsePartName(name: string, prefix: string): Pick<Part, 'number' | 'unique'> {
  const rest = name.slice(prefix.length);
  return { number: Number(rest.slice(0, PART_DIGITS)), unique: rest.slice(PART_DIGITS + 1) };
}

export class ManifestStore {
  readonly #objects: ObjectService;
  readonly #rules: Rules;
  /** Complete manifests, by ID. */
  readonly #cache = new LRUCache<string, Manifest>({
    max: MAX_CACHED_MANIFESTS,
    maxSize: MAX_CACHED_PARTS,
    sizeCalculation: ({ parts }) => parts.length || 1,
  });
  readonly #loading = new Map<string, Promise<Manifest>>();
  readonly #loadingBytes: FairSemaphore;

  constructor(objects: ObjectService, rules: Rules, clock: Clock) {
    this.#loadingBytes = new FairSemaphore(clock, MAX_LOADING_BYTES);
    this.#objects = objects;
    this.#rules = rules;
  }

  /**
   * Returns the manifest, or null if it does not exist.
   *
   * @throws DhtError
   */
  async read(id: string): Promise<Manifest | null> {
    const cached = this.#cache.get(id);
    if (cached !== undefined) return cached;
    const found = await this.#objects.get({ name: MANIFEST_PREFIX + id, consistency: 'linearizable', wantBody: true });
    if (found.kind === 'absent') return null;
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    // Concurrent readers share one download and one parsed copy of each version.
    const version = `${id} ${formatBallot(found.record.version)}`;
    const loading = this.#loading.get(version) ?? this.#load(id, found).finally(() => this.#loading.delete(version));
    this.#loading.set(version, loading);
    return await loading;
  }

  async #load(id: string, found: Extract<GetOutcome, { kind: 'found' }>): Promise<Manifest> {
    const { size } = found.record.body;
    const body =
      found.body ??
      (await this.#loadingBytes.run('', size, () => readAllBytes(found.open({ offset: 0, length: size }))));
    const manifest = JSON.parse(body.toString('utf8')) as Manifest;
    if (manifest.state === 'complete') this.#cache.set(id, manifest);
    return manifest;
  }

  /** Records the outcome of an upload. The first writer wins; later ones get false. */
  decide(id: string, manifest: Manifest): Promise<boolean> {
    return this.#write(id, manifest, { kind: this.#rules.multipartFinalizedOnce ? 'unused' : 'none' });
  }

  /** Marks a complete manifest as aborted. The garbage collector deletes its parts once no object references them. */
  async abandon(id: string): Promise<void> {
    const manifest = await this.read(id);
    if (manifest === null) return;
    this.#cache.delete(id);
    await this.#write(id, { ...manifest, state: 'aborted' }, { kind: 'present' });
  }

  /** Deletes the manifest. Call it after deleting its parts. */
  async remove(id: string): Promise<void> {
    this.#cache.delete(id);
    const outcome = await this.#objects.delete({ name: MANIFEST_PREFIX + id, condition: { kind: 'none' }, opId: null });
    if (outcome.kind !== 'deleted' && outcome.kind !== 'precondition-failed')
      throw new DhtError(outcome.code, outcome.detail);
  }

  async #write(id: string, manifest: Manifest, condition: WriteCondition): Promise<boolean> {
    const outcome = await this.#objects.putStream({
      name: MANIFEST_PREFIX + id,
      source: bufferSource(Buffer.from(JSON.stringify(manifest))),
      expectedSize: null,
      verify: () => null,
      contentType: JSON_TYPE,
      meta: [],
      condition,
      opId: null,
    });
    if (outcome.kind === 'stored') return true;
    if (outcome.kind === 'precondition-failed') return false;
    throw new DhtError(outcome.code, outcome.detail);
  }

  /**
   * Reads a range of a multipart object. The reader does not retain the manifest, which can take 2 MB.
   *
   * @param cipher - Null if the parts are not encrypted.
   */
  open(id: string, range: ByteRange, cipher: BodyCipher | null): BodyReader {
    const locate = async (rest: ByteRange): Promise<PartSlice[]> =>
      sliceParts(id, (await this.read(id))?.parts ?? [], rest);
    return new PartsReader(this.#objects, locate, range, cipher);
  }
}

interface PartSlice {
  readonly name: string;
  readonly unique: string;
  readonly range: ByteRange;
}

/** Reads a byte range part by part, opening the next part while the current one is read. */
class PartsReader implements BodyReader {
  readonly #objects: ObjectService;
  readonly #locate: (range: ByteRange) => Promise<PartSlice[]>;
  #unopened: ByteRange;
  /** The first parts of `#unopened`. */
  #window: PartSlice[] = [];
  readonly #cipher: BodyCipher | null;
  readonly #readers = new Map<Buffer, BodyReader>();
  #current: BodyReader | null = null;
  #next: Promise<BodyReader> | null = null;
  #isCancelled = false;

  constructor(
    objects: ObjectService,
    locate: (range: ByteRange) => Promise<PartSlice[]>,
    range: ByteRange,
    cipher: BodyCipher | null,
  ) {
    this.#objects = objects;
    this.#locate = locate;
    this.#unopened = range;
    this.#cipher = cipher;
  }

  async next(): Promise<Buffer | null> {
    for (;;) {
      if (this.#current === null) {
        const next = this.#next ?? this.#openNext();
        if (next === null) return null;
        this.#current = await next;
        this.#next = this.#openNext();
        // A rejection is handled when this part is awaited.
        this.#next?.catch(() => undefined);
      }
      if (this.#isCancelled) {
        this.cancel();
        return null;
      }
      const chunk = await this.#current.next();
      if (chunk !== null) {
        this.#readers.set(chunk, this.#current);
        return chunk;
      }
      this.#current = null;
    }
  }

  free(chunk: Buffer): void {
    this.#readers.get(chunk)?.free?.(chunk);
    this.#readers.delete(chunk);
  }

  cancel(): void {
    this.#isCancelled = true;
    this.#current?.cancel();
    void this.#next?.then(
      (reader) => reader.cancel(),
      () => undefined,
    );
  }

  #openNext(): Promise<BodyReader> | null {
    return this.#isCancelled || this.#unopened.length === 0 ? null : this.#open();
  }

  async #open(): Promise<BodyReader> {
    if (this.#window.length === 0) this.#window = await this.#locate(this.#unopened);
    const slice = this.#window.shift();
    if (slice === undefined)
      throw new DhtError('DHT_ERR_NOT_FOUND', 'The object was replaced or deleted during the read.');
    const { name, unique, range } = slice;
    this.#unopened = { offset: this.#unopened.offset + range.length, length: this.#unopened.length - range.length };
    const found = await this.#objects.get({ name, consistency: 'linearizable', wantBody: true });
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    if (found.kind === 'absent')
      throw new DhtError('DHT_ERR_NOT_FOUND', 'The object was replaced or deleted during the read.');
    const reader = found.open(range);
    return this.#cipher === null ? reader : decryptReader(reader, range, this.#cipher, unique);
  }
}

/** Returns the first WINDOW_PARTS parts of a range. */
function sliceParts(id: string, parts: readonly Part[], { offset, length }: ByteRange): PartSlice[] {
  const slices: PartSlice[] = [];
  let partOffset = 0;
  for (const part of parts) {
    const from = Math.max(offset, partOffset);
    const to = Math.min(offset + length, partOffset + part.size);
    const { unique } = part;
    const inPart = { offset: from - partOffset, length: to - from };
    if (from < to) slices.push({ name: partName(id, part), unique, range: inPart });
    if (slices.length === WINDOW_PARTS) break;
    partOffset += part.size;
  }
  return slices;
}

/** Reads a whole body into memory. Use it only for bodies that are known to be small. */
export async function readAllBytes(reader: Pick<BodyReader, 'next' | 'free'>): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) {
    chunks.push(Buffer.from(chunk));
    reader.free?.(chunk);
  }
  return Buffer.concat(chunks);
}

export function bufferSource(bytes: Buffer): BodySource {
  let rest: Buffer | null = bytes;
  return {
    next: () => {
      const chunk = rest;
      rest = null;
      return Promise.resolve(chunk === null || chunk.length === 0 ? null : chunk);
    },
  };
}
