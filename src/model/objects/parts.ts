/**
 * Objects in parts. Each part is an object of its own under a reserved name, so a large object lies on many nodes and
 * needs none that has room for all of it. The object itself has an empty body, and names the list of its parts; a list
 * never changes once it is complete.
 */
import { ballotText } from '../../common/domain/ballot.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import type {
  BodyReader,
  BodySource,
  ByteRange,
  GetOutcome,
  ObjectService,
  WriteCondition,
} from '../../common/domain/object-operation.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { PART_PREFIX, PARTS_PREFIX } from '../documents/reserved-names.ts';
import { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { decrypted, type BodyCipher } from './encryption.ts';

export interface Part {
  readonly number: number;
  /** Tells uploads of the same part apart. */
  readonly unique: string;
  readonly size: number;
  /** MD5 in hex. */
  readonly etag: string;
  /** Base64, of the algorithm that the upload began with; null: none. */
  readonly checksum: string | null;
}

export interface PartsList {
  /** aborted: there will never be an object of these parts. */
  readonly state: 'complete' | 'aborted';
  readonly bucket: string;
  readonly key: string;
  readonly parts: readonly Part[];
  /** Milliseconds since 1970. */
  readonly decidedMs: number;
}

const LISTS_KEPT_MAX = 256;
/** Parts of all cached manifests. Each takes about 200 bytes of heap. */
const CACHED_PARTS_MAX = 200_000;
/** Parts that a download looks up in the manifest at a time. */
const WINDOW_PARTS = 64;
/** Stored JSON of all manifests that are being loaded. */
const LOADING_BYTES_MAX = 16 * 2 ** 20;
const JSON_TYPE = 'application/json';
const PART_DIGITS = 5;

export function partName(id: string, { number, unique }: Pick<Part, 'number' | 'unique'>): string {
  return `${partsPrefix(id)}${String(number).padStart(PART_DIGITS, '0')}/${unique}`;
}

/** What the names of all parts of an upload begin with. */
export function partsPrefix(id: string): string {
  return `${PART_PREFIX}${id}/`;
}

/** `prefix`: that of its upload. */
export function parsePartName(name: string, prefix: string): Pick<Part, 'number' | 'unique'> {
  const rest = name.slice(prefix.length);
  return { number: Number(rest.slice(0, PART_DIGITS)), unique: rest.slice(PART_DIGITS + 1) };
}

export class PartsLists {
  readonly #objects: ObjectService;
  readonly #rules: Rules;
  /** Complete ones, the latest used last. */
  readonly #kept = new Map<string, PartsList>();
  readonly #loading = new Map<string, Promise<PartsList>>();
  readonly #loadingBytes: FairSemaphore;

  constructor(objects: ObjectService, rules: Rules, clock: Clock) {
    this.#loadingBytes = new FairSemaphore(clock, LOADING_BYTES_MAX);
    this.#objects = objects;
    this.#rules = rules;
  }

  /** Null: there is none. Rejects with a DhtError. */
  async read(id: string): Promise<PartsList | null> {
    const kept = this.#kept.get(id);
    if (kept !== undefined) {
      this.#keep(id, kept);
      return kept;
    }
    const found = await this.#objects.get({ name: PARTS_PREFIX + id, consistency: 'linearizable', wantBody: true });
    if (found.kind === 'absent') return null;
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    // Concurrent readers share one download and one parsed copy of each version.
    const version = `${id} ${ballotText(found.record.version)}`;
    const loading = this.#loading.get(version) ?? this.#load(id, found).finally(() => this.#loading.delete(version));
    this.#loading.set(version, loading);
    return await loading;
  }

  async #load(id: string, found: Extract<GetOutcome, { kind: 'found' }>): Promise<PartsList> {
    const { size } = found.record.body;
    const body =
      found.body ?? (await this.#loadingBytes.run('', size, () => collect(found.open({ offset: 0, length: size }))));
    const list = JSON.parse(body.toString('utf8')) as PartsList;
    if (list.state === 'complete') this.#keep(id, list);
    return list;
  }

  /** Decides what becomes of the upload: whoever comes first. False: somebody decided before. */
  decide(id: string, list: PartsList): Promise<boolean> {
    return this.#write(id, list, { kind: this.#rules.partsDecidedOnce ? 'unused' : 'none' });
  }

  /** There is no object of these parts, though there was to be one. They are deleted once that is certain. */
  async abandon(id: string): Promise<void> {
    const list = await this.read(id);
    if (list === null) return;
    this.#kept.delete(id);
    await this.#write(id, { ...list, state: 'aborted' }, { kind: 'present' });
  }

  /** Its parts are gone. */
  async remove(id: string): Promise<void> {
    this.#kept.delete(id);
    const outcome = await this.#objects.delete({ name: PARTS_PREFIX + id, condition: { kind: 'none' }, opId: null });
    if (outcome.kind !== 'deleted' && outcome.kind !== 'precondition-failed')
      throw new DhtError(outcome.code, outcome.detail);
  }

  async #write(id: string, list: PartsList, condition: WriteCondition): Promise<boolean> {
    const outcome = await this.#objects.putStream({
      name: PARTS_PREFIX + id,
      source: sourceOf(Buffer.from(JSON.stringify(list))),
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
    const locate = async (rest: ByteRange): Promise<Stretch[]> =>
      stretchesOf(id, (await this.read(id))?.parts ?? [], rest);
    return new PartsReader(this.#objects, locate, range, cipher);
  }

  #keep(id: string, list: PartsList): void {
    this.#kept.delete(id);
    this.#kept.set(id, list);
    let partCount = [...this.#kept.values()].reduce((sum, { parts }) => sum + parts.length, 0);
    for (const [oldest, { parts }] of this.#kept) {
      if (this.#kept.size <= LISTS_KEPT_MAX && partCount <= CACHED_PARTS_MAX) return;
      this.#kept.delete(oldest);
      partCount -= parts.length;
    }
  }
}

interface Stretch {
  readonly name: string;
  readonly unique: string;
  readonly range: ByteRange;
}

/** Reads a range of the object out of one part after the other; looks up the next one while the present one is read. */
class PartsReader implements BodyReader {
  readonly #objects: ObjectService;
  readonly #locate: (range: ByteRange) => Promise<Stretch[]>;
  #unopened: ByteRange;
  /** The first parts of `#unopened`. */
  #window: Stretch[] = [];
  readonly #cipher: BodyCipher | null;
  readonly #readers = new Map<Buffer, BodyReader>();
  #present: BodyReader | null = null;
  #next: Promise<BodyReader> | null = null;
  #isCancelled = false;

  constructor(
    objects: ObjectService,
    locate: (range: ByteRange) => Promise<Stretch[]>,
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
      if (this.#present === null) {
        const next = this.#next ?? this.#openNext();
        if (next === null) return null;
        this.#present = await next;
        this.#next = this.#openNext();
        // It is waited for when its turn comes.
        this.#next?.catch(() => undefined);
      }
      if (this.#isCancelled) {
        this.cancel();
        return null;
      }
      const piece = await this.#present.next();
      if (piece !== null) {
        this.#readers.set(piece, this.#present);
        return piece;
      }
      this.#present = null;
    }
  }

  free(piece: Buffer): void {
    this.#readers.get(piece)?.free?.(piece);
    this.#readers.delete(piece);
  }

  cancel(): void {
    this.#isCancelled = true;
    this.#present?.cancel();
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
    const stretch = this.#window.shift();
    if (stretch === undefined)
      throw new DhtError('DHT_ERR_NOT_FOUND', 'the object was replaced or deleted while it was read');
    const { name, unique, range } = stretch;
    this.#unopened = { offset: this.#unopened.offset + range.length, length: this.#unopened.length - range.length };
    const found = await this.#objects.get({ name, consistency: 'linearizable', wantBody: true });
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    if (found.kind === 'absent')
      throw new DhtError('DHT_ERR_NOT_FOUND', 'the object was replaced or deleted while it was read');
    const reader = found.open(range);
    return this.#cipher === null ? reader : decrypted(reader, range, this.#cipher, unique);
  }
}

/** Returns the first WINDOW_PARTS parts of a range. */
function stretchesOf(id: string, parts: readonly Part[], { offset, length }: ByteRange): Stretch[] {
  const stretches: Stretch[] = [];
  let beginAt = 0;
  for (const part of parts) {
    const from = Math.max(offset, beginAt);
    const to = Math.min(offset + length, beginAt + part.size);
    const { unique } = part;
    const inPart = { offset: from - beginAt, length: to - from };
    if (from < to) stretches.push({ name: partName(id, part), unique, range: inPart });
    if (stretches.length === WINDOW_PARTS) break;
    beginAt += part.size;
  }
  return stretches;
}

/** All bytes of a body that is known to be small. */
export async function collect(reader: Pick<BodyReader, 'next' | 'free'>): Promise<Buffer> {
  const pieces: Buffer[] = [];
  for (let piece = await reader.next(); piece !== null; piece = await reader.next()) {
    pieces.push(Buffer.from(piece));
    reader.free?.(piece);
  }
  return Buffer.concat(pieces);
}

export function sourceOf(bytes: Buffer): BodySource {
  let rest: Buffer | null = bytes;
  return {
    next: () => {
      const piece = rest;
      rest = null;
      return Promise.resolve(piece === null || piece.length === 0 ? null : piece);
    },
  };
}
