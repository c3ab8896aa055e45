/**
 * The key index: what is promised and accepted for each key and where the log has it, in packed memory.
 *
 * 65,536 buckets by the key's top 16 bits, each sorted by key: a scan of an arc is a walk. An entry is in one of two
 * tables, by the form that it needs (entry-format.ts), and changes over as it changes.
 *
 * A JavaScript Map of objects takes ten times the memory, and its order says nothing about the ring.
 * Cost: O(log entries of the bucket) to find, one move of at most a bucket to insert.
 * Source: protocol#log.
 */
import type { Ballot } from '../../common/domain/ballot.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import { setHex } from '../../common/encoding/bytes.ts';
import { BODY_IN_FILE } from '../log/log-format.ts';
import { BUCKET_COUNT, bucketOfAligned, type Span } from './bucket-table.ts';
import {
  bodyAtOf,
  bodyIdOf,
  COMPACT,
  formOf,
  FULL,
  KEY_REST_BYTES,
  keyOf,
  kindOf,
  NOTHING_ACCEPTED,
  readEntry,
  sizeOf,
  writeEntry,
  type AcceptedEntry,
  type BucketEntries,
  type IndexEntry,
} from './entry-format.ts';
import { EntryTable } from './entry-table.ts';
import { DIGEST_WORDS, entryDigest, HashTree, nodeWords } from './hash-tree.ts';
import { NodeIdTable } from './node-id-table.ts';

/** What stood in an entry before it was changed. */
export interface Replaced {
  readonly wasAccepted: boolean;
  /** The body, when it was held in a file. */
  readonly fileBodyId: BodyId | null;
}

const NOTHING_REPLACED: Replaced = { wasAccepted: false, fileBodyId: null };

const KEY_BYTES = 20;
/** Entries come in pages of 4. A page for each bucket is 16 MiB, and 200,000 names touch nearly all of them. */
const PAGE_SHIFT = 2;

/** An entry in memory; holds until the next change. */
interface Found {
  readonly table: EntryTable;
  readonly bytes: Buffer;
  readonly at: number;
  /** Null: it wasn't read yet. */
  entry: IndexEntry | null;
}

export class KeyIndex {
  /** Digests of what is accepted, always those of the entries. */
  readonly tree = new HashTree();
  readonly #compact = new EntryTable(COMPACT, PAGE_SHIFT);
  readonly #full = new EntryTable(FULL, PAGE_SHIFT);
  readonly #nodeIds = new NodeIdTable();
  /** Node ids by number, as words of a digest. */
  readonly #nodeWords: Uint32Array[] = [];
  readonly #digest = new Uint32Array(DIGEST_WORDS);
  /** The key looked for. */
  readonly #wanted = Buffer.alloc(KEY_BYTES);
  /** The key in `#wanted` and its entry, until either changes: a request asks for one key several times in a row. */
  #lastKey: ObjectKey | null = null;
  #lastFound: Found | null = null;
  /** What `entriesOf` hands out. */
  #copied = Buffer.alloc(0);
  #registers = 0;
  #objects = 0;
  #tombstones = 0;
  #bodyBytes = 0;
  #fileBytes = 0;
  #beforeChange: ((bucket: number) => void) | null = null;

  get registers(): number {
    return this.#registers;
  }
  get objects(): number {
    return this.#objects;
  }
  get tombstones(): number {
    return this.#tombstones;
  }
  /** Bytes of the bodies that accepted records name. */
  get bodyBytes(): number {
    return this.#bodyBytes;
  }
  /** Those of them that are held in files of their own. */
  get fileBytes(): number {
    return this.#fileBytes;
  }
  /** Bytes of the entries' pages. */
  get allocatedBytes(): number {
    return this.#compact.allocatedBytes + this.#full.allocatedBytes;
  }

  find(key: ObjectKey): IndexEntry | null {
    return this.#read(this.#locate(key));
  }

  setPromised(key: ObjectKey, promised: Ballot): void {
    const found = this.#locate(key);
    this.#put(found, withPromise(this.#read(found) ?? NOTHING_ACCEPTED, promised));
  }

  /** Sets promised = accepted and what is accepted; returns what was accepted before. */
  setAccepted(key: ObjectKey, entry: AcceptedEntry): Replaced {
    const found = this.#locate(key);
    const replaced = this.#takeOut(found);
    this.#count(this.#put(found, withPromise(entry, entry.accepted)), 1);
    return replaced;
  }

  /** Where the body of the accepted record is now; 0: it is no longer held. */
  setBodyAt(key: ObjectKey, bodyAt: number): void {
    const found = this.#locate(key);
    const entry = this.#read(found);
    if (found === null || entry === null) return;
    this.#countFile(found, -1);
    this.#countFile(this.#put(found, { ...entry, bodyAt }), 1);
  }

  /** The accepted record, if it is the one at `from`, is in another place of the log now. */
  moveRecord(key: ObjectKey, from: number, recordAt: number, recordBytes: number): void {
    const found = this.#locate(key);
    const entry = this.#read(found);
    if (entry?.recordAt === from) this.#put(found, { ...entry, recordAt, recordBytes });
  }

  /** Whether something is accepted for the key. */
  isAccepted(key: ObjectKey): boolean {
    const found = this.#locate(key);
    return found !== null && kindOf(found.table.form, found.bytes, found.at) !== 'none';
  }

  remove(key: ObjectKey): Replaced {
    const found = this.#locate(key);
    if (found === null) return NOTHING_REPLACED;
    this.#beforeChange?.(this.#wanted.readUInt16BE(0));
    const replaced = this.#takeOut(found);
    this.#lastKey = null;
    found.table.remove(this.#wanted);
    this.#registers--;
    return replaced;
  }

  /** Calls `visit` for the keys of the span in order, those after `after` only, until it returns 'stop'. */
  walk(
    span: Span,
    after: ObjectKey | null,
    visit: (key: ObjectKey, entry: IndexEntry) => 'go-on' | 'stop',
  ): 'end' | 'stopped' {
    const start = after === null ? span.first : Math.max(span.first, parseInt(after.slice(0, 12), 16));
    const firstBucket = bucketOfAligned(start);
    const lastBucket = bucketOfAligned(span.last);
    const lastKeyPrefix = span.last.toString(16).padStart(12, '0');
    this.#lastKey = null;
    this.#wanted.writeUIntBE(start, 0, 6);
    this.#wanted.fill(0, 6);
    let compactSlot = this.#compact.countBelow(this.#wanted);
    let fullSlot = this.#full.countBelow(this.#wanted);
    for (let number = this.nextBucket(firstBucket); number <= lastBucket; number = this.nextBucket(number + 1)) {
      if (number !== firstBucket) compactSlot = fullSlot = 0;
      for (;;) {
        const compact = this.#at(this.#compact, this.#compact.placeIn(number, compactSlot));
        const full = this.#at(this.#full, this.#full.placeIn(number, fullSlot));
        const found = firstOf(compact, full);
        if (found === null) break;
        if (found === compact) compactSlot++;
        else fullSlot++;
        const key = keyOf(number, found.bytes, found.at);
        if (key.slice(0, 12) > lastKeyPrefix) return 'end';
        if (after !== null && key <= after) continue;
        if (visit(key, readEntry(found.table.form, found.bytes, found.at, this.#nodeIds)) === 'stop') return 'stopped';
      }
    }
    return 'end';
  }

  /** Who is called with a bucket's number before the bucket changes: to copy it first; null: nobody. */
  watch(beforeChange: ((bucket: number) => void) | null): void {
    this.#beforeChange = beforeChange;
  }

  /** The first bucket from `bucket` on that has entries; BUCKET_COUNT when there is none. */
  nextBucket(bucket: number): number {
    return this.#full.nextBucket(bucket, this.#compact.nextBucket(bucket, BUCKET_COUNT));
  }

  /** The entries of a bucket; valid until the next call. */
  entriesOf(number: number): BucketEntries {
    const bytes = this.#compact.countOf(number) * COMPACT.bytes + this.#full.countOf(number) * FULL.bytes;
    if (bytes > this.#copied.length) this.#copied = Buffer.allocUnsafeSlow(2 * bytes);
    const fullAt = this.#compact.copyBucket(number, this.#copied, 0);
    this.#full.copyBucket(number, this.#copied, fullAt);
    return { bytes: this.#copied.subarray(0, bytes), fullAt };
  }

  /** Node ids by their number in the entries. */
  nodeIds(): readonly NodeId[] {
    return this.#nodeIds.all();
  }

  /** Takes over node ids of a stored index, before its entries. The index has to be empty. */
  loadNodeIds(ids: readonly NodeId[]): void {
    for (const id of ids) this.#nodeIds.numberOf(id);
  }

  /** Takes over the entries of a bucket that has none yet; copies them. */
  loadBucket(number: number, { bytes, fullAt }: BucketEntries): void {
    const compact = bytes.subarray(0, fullAt);
    this.#compact.load(number, compact);
    this.#registers += compact.length / COMPACT.bytes;
    this.#lastKey = null;
    this.#wanted.writeUInt16BE(number, 0);
    for (let at = 0; at < fullAt; at += COMPACT.bytes) this.#count({ table: this.#compact, bytes, at, entry: null }, 1);
    for (let at = fullAt; at < bytes.length; at += FULL.bytes) {
      // Checkpoints of version 1 have only full entries.
      bytes.copy(this.#wanted, KEY_BYTES - KEY_REST_BYTES, at, at + KEY_REST_BYTES);
      this.#count(this.#put(null, readEntry(FULL, bytes, at, this.#nodeIds)), 1);
    }
  }

  /** Writes the key to `#wanted`; null: it has no entry. */
  #locate(key: ObjectKey): Found | null {
    if (key === this.#lastKey) return this.#lastFound;
    this.#lastKey = null;
    setHex(this.#wanted, 0, key, KEY_BYTES);
    this.#lastFound =
      this.#at(this.#full, this.#full.find(this.#wanted)) ?? this.#at(this.#compact, this.#compact.find(this.#wanted));
    this.#lastKey = key;
    return this.#lastFound;
  }

  #at(table: EntryTable, place: number): Found | null {
    return place < 0 ? null : { table, bytes: table.bytesOf(place), at: table.offsetOf(place), entry: null };
  }

  #read(found: Found | null): IndexEntry | null {
    return found === null ? null : (found.entry ??= readEntry(found.table.form, found.bytes, found.at, this.#nodeIds));
  }

  /** Writes the entry of the wanted key, in the place of the one found, or in the other table. */
  #put(before: Found | null, entry: IndexEntry): Found {
    this.#beforeChange?.(this.#wanted.readUInt16BE(0));
    this.#lastKey = null;
    const table = formOf(entry) === COMPACT ? this.#compact : this.#full;
    let found = before;
    if (found?.table !== table) {
      if (found === null) this.#registers++;
      else found.table.remove(this.#wanted);
      const place = table.add(this.#wanted);
      found = { table, bytes: table.bytesOf(place), at: table.offsetOf(place), entry: null };
    }
    writeEntry(table.form, found.bytes, found.at, entry, this.#nodeIds);
    return found;
  }

  /** Counts the entry out; returns what it had accepted. */
  #takeOut(found: Found | null): Replaced {
    if (found === null || kindOf(found.table.form, found.bytes, found.at) === 'none') return NOTHING_REPLACED;
    const { table, bytes, at } = found;
    this.#count(found, -1);
    const isInFile = bodyAtOf(table.form, bytes, at) === BODY_IN_FILE;
    return { wasAccepted: true, fileBodyId: isInFile ? bodyIdOf(table.form, bytes, at) : null };
  }

  /** Counts the entry, whose bucket is that of the wanted key, in or out. */
  #count(found: Found, sign: 1 | -1): void {
    const { table, bytes, at } = found;
    const kind = kindOf(table.form, bytes, at);
    if (kind === 'none') return;
    const ballotAt = at + table.form.accepted;
    const number = bytes.readUInt16BE(ballotAt + 11);
    const words = (this.#nodeWords[number] ??= nodeWords(this.#nodeIds.idOf(number)));
    const bucket = this.#wanted.readUInt16BE(0);
    entryDigest(
      this.#digest,
      bucket,
      bytes,
      at,
      bytes.readUInt32BE(ballotAt),
      bytes.readUIntBE(ballotAt + 4, 3),
      bytes.readUInt32BE(ballotAt + 7),
      words,
    );
    this.tree.toggle(bucket, this.#digest, kind === 'object' ? sign : 0);
    if (kind === 'tombstone') {
      this.#tombstones += sign;
      return;
    }
    this.#objects += sign;
    this.#bodyBytes += sign * sizeOf(table.form, bytes, at);
    this.#countFile(found, sign);
  }

  #countFile({ table, bytes, at }: Found, sign: 1 | -1): void {
    if (kindOf(table.form, bytes, at) === 'object' && bodyAtOf(table.form, bytes, at) === BODY_IN_FILE)
      this.#fileBytes += sign * sizeOf(table.form, bytes, at);
  }
}

function withPromise(entry: AcceptedEntry, promised: Ballot): IndexEntry {
  const { accepted, version, kind, recordAt, recordBytes, bodyAt, bodyId, size } = entry;
  return { promised, accepted, version, kind, recordAt, recordBytes, bodyAt, bodyId, size };
}

/** The one with the lower key. */
function firstOf(a: Found | null, b: Found | null): Found | null {
  if (a === null || b === null) return a ?? b;
  return a.bytes.compare(b.bytes, b.at, b.at + KEY_REST_BYTES, a.at, a.at + KEY_REST_BYTES) < 0 ? a : b;
}
