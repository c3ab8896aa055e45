/**
 * Packed in-memory index of Paxos registers. It maps each key (the 20-byte hash of an object name) to its promised and
 * accepted ballots and its log positions.
 *
 * Keys are partitioned into 65,536 sorted hash buckets by their top 16 bits, so a token range scan is sequential. Each
 * entry has either a compact or a full encoding (entry-format.ts), and each encoding has its own table. A JavaScript
 * Map would use ten times the memory and has no key order.
 *
 * Cost: lookup is O(log n) for n entries in the bucket. Insertion also shifts part of one block (entry-table.ts).
 *
 * Source: protocol#log.
 */
import { getBallotWallMs, type Ballot } from '../../common/domain/registers/ballot.ts';
import { getShardSize, MAX_CODE_WIDTH, type ShardId } from '../../common/domain/bodies/erasure-code.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import { MAX_KEY_BITS, KEY_BYTES, type ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { getU16, getU32, setHex, setU32 } from '../../common/encoding/bytes.ts';
import { BODY_IN_FILE } from '../log/log-format.ts';
import { BUCKET_COUNT, positionToBucket, type InclusiveSpan } from './bucket-table.ts';
import {
  readEntryBodyPosition,
  readEntryBodyId,
  COMPACT_FORMAT,
  selectEntryFormat,
  FULL_FORMAT,
  getBodyTag,
  hasEntryWork,
  isEntryHidden,
  KEY_SUFFIX_BYTES,
  readEntryKey,
  readEntryKind,
  NOTHING_ACCEPTED,
  readEntry,
  readEntryShard,
  readEntrySize,
  readEntryVersionHlc,
  writeEntry,
  type AcceptedEntry,
  type BucketEntries,
  type IndexEntry,
} from './entry-format.ts';
import { EntryTable } from './entry-table.ts';
import { DIGEST_WORDS, computeEntryDigest, HashTree, nodeIdToWords } from './hash-tree.ts';
import {
  DIGEST_OFFSET,
  GENERATION_OFFSET,
  isDeletedState,
  STATE_OFFSET,
  TIME_OFFSET,
  TRAILER_STATE,
  type TrailerState,
} from './name-trailer.ts';
import { NodeIdTable } from './node-id-table.ts';

/** Describes the previous contents of a replaced or removed entry. */
export interface ReplacedEntry {
  readonly wasAccepted: boolean;
  readonly hadWork: boolean;
  /** The previous body, if it had its own file. */
  readonly fileBodyId: BodyId | null;
  /** Set if that file is a shard. `size` is the shard's. */
  readonly shardFile?: { readonly size: number; readonly shard: ShardId };
}

/** `purge` is tombstone GC. The cause affects only the speed of later listings. */
export type RemovalCause = 'purge' | 'drop';

const NOTHING_REPLACED: ReplacedEntry = { wasAccepted: false, hadWork: false, fileBodyId: null };

/** A page holds 2^2 entries. Pages are small because every non-empty bucket needs one (16 MiB for all buckets). */
const PAGE_SHIFT = 2;

/** Reference to an entry, valid until the next mutation. */
interface EntryRef {
  readonly table: EntryTable;
  readonly bytes: Buffer;
  readonly offset: number;
  /** Decoded lazily. */
  entry: IndexEntry | null;
}

/** An entry that a walk is visiting. Fields are decoded on demand, and are valid only during the visit. */
export interface EntryView extends Pick<
  IndexEntry,
  'kind' | 'recordAt' | 'recordBytes' | 'bodyAt' | 'bodyId' | 'size'
> {
  readonly key: ObjectKey;
  /** See `getBodyTag`. Much cheaper than `bodyId`. 0 if there is no body. */
  readonly bodyTag: number;
  decode(): IndexEntry;
}

export const ALL_POSITIONS: InclusiveSpan = { first: 0, last: 2 ** 48 - 1 };

const STRICT_HOLDS = process.env['STRICT_HOLDS'];
const reportedStacks = new Set<string>();

export class KeyIndex {
  readonly #holds = new Map<ObjectKey, number>();
  #peekDepth = 0;
  /** Digests of the accepted entries, updated on every mutation. */
  readonly tree = new HashTree();
  readonly #compactTable = new EntryTable(COMPACT_FORMAT, PAGE_SHIFT);
  readonly #fullTable = new EntryTable(FULL_FORMAT, PAGE_SHIFT);
  readonly #nodeIds = new NodeIdTable();
  /** Node IDs as 32-bit words for hashing, indexed like `nodeIds()`. */
  readonly #nodeWords: Uint32Array[] = [];
  readonly #digest = new Uint32Array(DIGEST_WORDS);
  /** The current lookup key in binary form. */
  readonly #lookupKey = Buffer.alloc(KEY_BYTES);
  /** Caches the last lookup, because a request typically accesses the same key several times in a row. */
  #lastKey: ObjectKey | null = null;
  #lastRef: EntryRef | null = null;
  /** Reusable result buffer for `readBucket`. */
  #bucketBuffer = Buffer.alloc(0);
  #registerCount = 0;
  #objectCount = 0;
  #tombstoneCount = 0;
  #acceptedCount = 0;
  #workCount = 0;
  #bodyBytes = 0;
  /** The first 48 bits of a key at the system position are below this value. */
  readonly #systemKeyEnd: number;
  readonly #codedBytesMin: number;
  #fileBytes = 0;
  #missingShards = 0;
  #missingBodies = 0;
  readonly #fileBodies = Array.from({ length: MAX_CODE_WIDTH }, () => ({ count: 0, bytes: 0 }));
  /** These two invalidate name trailers; see name-trailer.ts. */
  #generation = 0;
  #newestPurgedSeconds = -1;
  #beforeChange: ((bucket: number) => void) | null = null;

  /** @param codedBytesMin - Inline bodies of at least this size count among `fileBodies`. */
  constructor(keyBits = MAX_KEY_BITS, codedBytesMin = Infinity) {
    this.#codedBytesMin = codedBytesMin;
    this.#systemKeyEnd = 2 ** (MAX_KEY_BITS - keyBits);
  }

  get registers(): number {
    return this.#registerCount;
  }
  /** Excludes hidden records. */
  get objects(): number {
    return this.#objectCount;
  }
  /** Registers that hold only a promise. */
  get emptyRegisters(): number {
    return this.registers - this.#acceptedCount;
  }
  /** Tombstones and hidden records. */
  get deletedRegisters(): number {
    return this.#acceptedCount - this.#objectCount;
  }
  get tombstones(): number {
    return this.#tombstoneCount;
  }
  get registersWithWork(): number {
    return this.#workCount;
  }
  /** Total size of the bodies or shards that accepted records reference. */
  get bodyBytes(): number {
    return this.#bodyBytes;
  }
  /** See `StoreTotals`. */
  get fileBodies(): readonly { readonly count: number; readonly bytes: number }[] {
    return this.#fileBodies.map((totals) => ({ ...totals }));
  }
  /** Non-empty bodies of any kind that are not stored. */
  get missingBodies(): number {
    return this.#missingBodies;
  }
  /** Coded bodies without a shard file. */
  get missingShards(): number {
    return this.#missingShards;
  }
  /** The portion of `bodyBytes` that is in body files. */
  get fileBytes(): number {
    return this.#fileBytes;
  }
  get allocatedBytes(): number {
    return this.#compactTable.allocatedBytes + this.#fullTable.allocatedBytes;
  }

  /** See `RegisterStore.hold`. */
  async hold<T>(keys: ObjectKey | readonly ObjectKey[], run: () => T | Promise<T>): Promise<T> {
    const list = typeof keys === 'string' ? [keys] : keys;
    for (const key of list) this.#holds.set(key, (this.#holds.get(key) ?? 0) + 1);
    try {
      const result = run();
      return result instanceof Promise ? await result : result;
    } finally {
      for (const key of list) {
        const count = (this.#holds.get(key) ?? 0) - 1;
        if (count === 0) this.#holds.delete(key);
        else this.#holds.set(key, count);
      }
    }
  }

  isHeld(key: ObjectKey): boolean {
    return this.#holds.has(key);
  }

  assertHeld(key: ObjectKey): void {
    if (STRICT_HOLDS === undefined || this.#peekDepth > 0 || this.#holds.has(key)) return;
    const error = new Error('the key must be held');
    if (STRICT_HOLDS === '1') throw error;
    const stack = (error.stack ?? '').split('\n').slice(3, 10).join('\n');
    if (!reportedStacks.has(stack)) process.getBuiltinModule('fs').appendFileSync(STRICT_HOLDS, `${stack}\n\n`);
    reportedStacks.add(stack);
  }

  /** Test only: lets `run` read keys that are not held. */
  peek<T>(run: () => T): T {
    this.#peekDepth++;
    try {
      return run();
    } finally {
      this.#peekDepth--;
    }
  }

  /**
   * Visits the entries of a span in key order, starting after `after`, until `visit` returns 'stop'. It is no snapshot,
   * but misses no key that exists throughout. `visit` must not change the index.
   */
  walk(
    span: InclusiveSpan,
    after: ObjectKey | null,
    visit: (entry: EntryView) => 'continue' | 'stop',
  ): Promise<'end' | 'stopped'> {
    return Promise.resolve(
      this.scan(span, after, (key, entry) =>
        visit({ ...entry, key, bodyTag: entry.bodyId === null ? 0 : getBodyTag(entry.bodyId), decode: () => entry }),
      ),
    );
  }

  /** The key must be held. */
  find(key: ObjectKey): IndexEntry | null {
    this.assertHeld(key);
    return this.#read(this.#locate(key));
  }

  setPromised(key: ObjectKey, promised: Ballot): void {
    const ref = this.#locate(key);
    this.#put(ref, withPromise(this.#read(ref) ?? NOTHING_ACCEPTED, promised));
  }

  /** Stores the accepted entry and sets `promised` to the entry's ballot. Returns a description of the old entry. */
  setAccepted(key: ObjectKey, entry: AcceptedEntry): ReplacedEntry {
    const ref = this.#locate(key);
    const replaced = this.#subtractFromTotals(ref);
    this.#updateTotals(this.#put(ref, withPromise(entry, entry.accepted)), 1);
    return replaced;
  }

  /** Updates the position of the accepted record's body. 0 marks the body as not stored. */
  setBodyPosition(key: ObjectKey, bodyAt: number, shard?: ShardId): void {
    const ref = this.#locate(key);
    const entry = this.#read(ref);
    if (ref === null || entry === null) return;
    this.#updateBodyTotals(ref, -1);
    this.#updateBodyTotals(this.#put(ref, { ...entry, bodyAt, shard: shard ?? entry.shard }), 1);
  }

  /** Updates the log position of the accepted record, provided that it is still at `from`. */
  moveRecord(key: ObjectKey, from: number, recordAt: number, recordBytes: number): void {
    const ref = this.#locate(key);
    const entry = this.#read(ref);
    if (entry?.recordAt === from) this.#put(ref, { ...entry, recordAt, recordBytes });
  }

  isAccepted(key: ObjectKey): boolean {
    const ref = this.#locate(key);
    return ref !== null && readEntryKind(ref.table.format, ref.bytes, ref.offset) !== 'none';
  }

  /** Returns the state in the name trailer at `at`, or `unknown` if its register may have been removed since. */
  readTrailerState(bytes: Buffer, at: number): TrailerState {
    const state = bytes[at + STATE_OFFSET] as TrailerState;
    const mayBePurged =
      state === TRAILER_STATE.tombstone && getU32(bytes, at + TIME_OFFSET) <= this.#newestPurgedSeconds;
    return mayBePurged || getU32(bytes, at + GENERATION_OFFSET) < this.#generation ? TRAILER_STATE.unknown : state;
  }

  /** Looks up the key of the name trailer at `at`, and writes the trailer's other fields. */
  fillTrailer(bytes: Buffer, at: number): TrailerState {
    this.#lastKey = null;
    for (let i = 0; i < KEY_BYTES; i++) this.#lookupKey[i] = bytes[at + i] as number;
    const ref = this.#findLookupKey();
    const state = ref === null ? TRAILER_STATE.absent : getTrailerState(ref);
    bytes[at + STATE_OFFSET] = state;
    setU32(bytes, at + GENERATION_OFFSET, this.#generation);
    if (ref === null || !isDeletedState(state)) return state;
    this.#computeDigest(ref);
    setU32(bytes, at + TIME_OFFSET, getVersionSeconds(ref));
    setU32(bytes, at + DIGEST_OFFSET, this.#digest[0] as number);
    setU32(bytes, at + DIGEST_OFFSET + 4, this.#digest[1] as number);
    return state;
  }

  #invalidateTrailer(ref: EntryRef, cause: RemovalCause): void {
    const state = getTrailerState(ref);
    if (cause === 'purge' && state === TRAILER_STATE.tombstone)
      this.#newestPurgedSeconds = Math.max(this.#newestPurgedSeconds, getVersionSeconds(ref));
    else if (isDeletedState(state)) this.#generation++;
  }

  hasWork(key: ObjectKey): boolean {
    const ref = this.#locate(key);
    return ref !== null && hasEntryWork(ref.table.format, ref.bytes, ref.offset);
  }

  remove(key: ObjectKey, cause: RemovalCause = 'drop'): ReplacedEntry {
    const ref = this.#locate(key);
    if (ref === null) return NOTHING_REPLACED;
    this.#beforeChange?.(getU16(this.#lookupKey, 0));
    const replaced = this.#subtractFromTotals(ref);
    this.#invalidateTrailer(ref, cause);
    this.#lastKey = null;
    ref.table.remove(this.#lookupKey);
    this.#registerCount--;
    return replaced;
  }

  /** Visits the keys in a range of ring positions in order, starting after `after`, until `visit` returns 'stop'. */
  scan(
    span: InclusiveSpan,
    after: ObjectKey | null,
    visit: (key: ObjectKey, entry: IndexEntry) => 'continue' | 'stop',
  ): 'end' | 'stopped' {
    const firstKey = span.first
      .toString(16)
      .padStart(12, '0')
      .padEnd(2 * KEY_BYTES, '0');
    const lastBucket = positionToBucket(span.last);
    const lastKeyPrefix = span.last.toString(16).padStart(12, '0');
    this.#lastKey = null;
    setHex(this.#lookupKey, 0, after !== null && after > firstKey ? after : firstKey, KEY_BYTES);
    const firstBucket = getU16(this.#lookupKey, 0);
    let compactCursor = this.#compactTable.seek(this.#lookupKey);
    let fullCursor = this.#fullTable.seek(this.#lookupKey);
    for (let bucket = this.nextBucket(firstBucket); bucket <= lastBucket; bucket = this.nextBucket(bucket + 1)) {
      if (bucket !== firstBucket) {
        compactCursor = { bucket, blockIndex: 0, slot: 0 };
        fullCursor = { bucket, blockIndex: 0, slot: 0 };
      }
      for (;;) {
        const compact = this.#toRef(this.#compactTable, this.#compactTable.resolve(compactCursor));
        const full = this.#toRef(this.#fullTable, this.#fullTable.resolve(fullCursor));
        const ref = minByKey(compact, full);
        if (ref === null) break;
        (ref === compact ? compactCursor : fullCursor).slot++;
        const key = readEntryKey(bucket, ref.bytes, ref.offset);
        if (key.slice(0, 12) > lastKeyPrefix) return 'end';
        if (key === after) continue;
        if (visit(key, readEntry(ref.table.format, ref.bytes, ref.offset, this.#nodeIds)) === 'stop') return 'stopped';
      }
    }
    return 'end';
  }

  /** Sets the copy-on-write hook, called before a bucket is modified. Null removes it. */
  setBeforeChangeHook(beforeChange: ((bucket: number) => void) | null): void {
    this.#beforeChange = beforeChange;
  }

  /** Returns the first non-empty bucket at or after `bucket`, or BUCKET_COUNT if there is none. */
  nextBucket(bucket: number): number {
    return this.#fullTable.nextBucket(bucket, this.#compactTable.nextBucket(bucket, BUCKET_COUNT));
  }

  /** Returns a copy of the bucket's entries, valid until the next call. */
  readBucket(bucket: number): BucketEntries {
    const bytes =
      this.#compactTable.getCount(bucket) * COMPACT_FORMAT.bytes + this.#fullTable.getCount(bucket) * FULL_FORMAT.bytes;
    if (bytes > this.#bucketBuffer.length) this.#bucketBuffer = Buffer.allocUnsafeSlow(2 * bytes);
    const fullAt = this.#compactTable.copyBucket(bucket, this.#bucketBuffer, 0);
    this.#fullTable.copyBucket(bucket, this.#bucketBuffer, fullAt);
    return { bytes: this.#bucketBuffer.subarray(0, bytes), fullAt };
  }

  /** Returns the node IDs. Entries refer to a node ID by its index in this array. */
  nodeIds(): readonly NodeId[] {
    return this.#nodeIds.getAll();
  }

  /** Loads node IDs from a checkpoint. The index must be empty. */
  loadNodeIds(ids: readonly NodeId[]): void {
    for (const id of ids) this.#nodeIds.intern(id);
  }

  /** Copies entries from a checkpoint. Compact entries must sort after those that the bucket already has. */
  loadBucket(bucket: number, { bytes, fullAt }: BucketEntries): void {
    const compact = bytes.subarray(0, fullAt);
    this.#compactTable.load(bucket, compact);
    this.#registerCount += compact.length / COMPACT_FORMAT.bytes;
    this.#lastKey = null;
    this.#lookupKey.writeUInt16BE(bucket, 0);
    for (let at = 0; at < fullAt; at += COMPACT_FORMAT.bytes)
      this.#updateTotals({ table: this.#compactTable, bytes, offset: at, entry: null }, 1);
    for (let at = fullAt; at < bytes.length; at += FULL_FORMAT.bytes) {
      // Re-encode, because version 1 checkpoints store every entry in the full format.
      bytes.copy(this.#lookupKey, KEY_BYTES - KEY_SUFFIX_BYTES, at, at + KEY_SUFFIX_BYTES);
      this.#updateTotals(this.#put(null, readEntry(FULL_FORMAT, bytes, at, this.#nodeIds)), 1);
    }
  }

  /** Sets `#lookupKey` and returns its entry, or null if absent. */
  #locate(key: ObjectKey): EntryRef | null {
    if (key === this.#lastKey) return this.#lastRef;
    this.#lastKey = null;
    setHex(this.#lookupKey, 0, key, KEY_BYTES);
    this.#lastRef = this.#findLookupKey();
    this.#lastKey = key;
    return this.#lastRef;
  }

  #findLookupKey(): EntryRef | null {
    return (
      this.#toRef(this.#fullTable, this.#fullTable.find(this.#lookupKey)) ??
      this.#toRef(this.#compactTable, this.#compactTable.find(this.#lookupKey))
    );
  }

  #toRef(table: EntryTable, address: number): EntryRef | null {
    return address < 0 ? null : { table, bytes: table.getSlab(address), offset: table.getOffset(address), entry: null };
  }

  #read(ref: EntryRef | null): IndexEntry | null {
    return ref === null ? null : (ref.entry ??= readEntry(ref.table.format, ref.bytes, ref.offset, this.#nodeIds));
  }

  /** Writes the entry for `#lookupKey`, in place if its format is unchanged and otherwise in the other table. */
  #put(existing: EntryRef | null, entry: IndexEntry): EntryRef {
    this.#beforeChange?.(getU16(this.#lookupKey, 0));
    this.#lastKey = null;
    const table = selectEntryFormat(entry) === COMPACT_FORMAT ? this.#compactTable : this.#fullTable;
    let ref = existing;
    if (ref?.table !== table) {
      if (ref === null) this.#registerCount++;
      else ref.table.remove(this.#lookupKey);
      const address = table.add(this.#lookupKey);
      ref = { table, bytes: table.getSlab(address), offset: table.getOffset(address), entry: null };
    }
    writeEntry(table.format, ref.bytes, ref.offset, entry, this.#nodeIds);
    return ref;
  }

  /** Subtracts the entry from the totals and the hash tree, and returns a description of its accepted value. */
  #subtractFromTotals(ref: EntryRef | null): ReplacedEntry {
    if (ref === null || readEntryKind(ref.table.format, ref.bytes, ref.offset) === 'none') return NOTHING_REPLACED;
    const { table, bytes, offset: at } = ref;
    this.#updateTotals(ref, -1);
    const isInFile = readEntryBodyPosition(table.format, bytes, at) === BODY_IN_FILE;
    const replaced = {
      wasAccepted: true,
      hadWork: hasEntryWork(table.format, bytes, at),
      fileBodyId: isInFile ? readEntryBodyId(table.format, bytes, at) : null,
    };
    const shard = isInFile ? readEntryShard(table.format, bytes, at) : undefined;
    if (shard === undefined) return replaced;
    const size = getShardSize(readEntrySize(table.format, bytes, at), shard.dataShards);
    return { ...replaced, shardFile: { size, shard } };
  }

  /** Adds (1) or subtracts (-1) the entry in the totals and hash tree. The entry must be in `#lookupKey`'s bucket. */
  #updateTotals(ref: EntryRef, sign: 1 | -1): void {
    const { table, bytes, offset: at } = ref;
    const kind = readEntryKind(table.format, bytes, at);
    if (kind === 'none') return;
    this.#acceptedCount += sign;
    this.#computeDigest(ref);
    const objectDelta = kind === 'object' && !isEntryHidden(table.format, bytes, at) ? sign : 0;
    this.tree.toggle(getU16(this.#lookupKey, 0), this.#digest, objectDelta);
    if (kind === 'tombstone') {
      this.#tombstoneCount += sign;
      return;
    }
    this.#objectCount += objectDelta;
    if (hasEntryWork(table.format, bytes, at)) this.#workCount += sign;
    this.#updateBodyTotals(ref, sign);
  }

  /** Sets `#digest`. */
  #computeDigest({ table, bytes, offset: at }: EntryRef): void {
    const ballotOffset = at + table.format.accepted;
    const nodeIndex = getU16(bytes, ballotOffset + 11);
    const words = (this.#nodeWords[nodeIndex] ??= nodeIdToWords(this.#nodeIds.resolve(nodeIndex)));
    const bucket = getU16(this.#lookupKey, 0);
    computeEntryDigest(
      this.#digest,
      bucket,
      bytes,
      at,
      getU32(bytes, ballotOffset),
      getU32(bytes, ballotOffset + 4) >>> 8,
      getU32(bytes, ballotOffset + 7),
      words,
    );
  }

  #updateBodyTotals({ table: { format }, bytes, offset: at }: EntryRef, sign: 1 | -1): void {
    if (readEntryKind(format, bytes, at) !== 'object') return;
    const size = readEntrySize(format, bytes, at);
    const dataShards = readEntryShard(format, bytes, at)?.dataShards ?? 1;
    const storedBytes = getShardSize(size, dataShards);
    const bodyAt = readEntryBodyPosition(format, bytes, at);
    this.#bodyBytes += sign * storedBytes;
    if (bodyAt === 0 && size > 0) this.#missingBodies += sign;
    if (bodyAt === BODY_IN_FILE) this.#fileBytes += sign * storedBytes;
    else if (dataShards > 1) this.#missingShards += sign;
    else if (bodyAt === 0 || size < this.#codedBytesMin) return;
    if (getU16(this.#lookupKey, 0) * 2 ** 32 + getU32(bytes, at) < this.#systemKeyEnd) return;
    const totals = (this.#fileBodies[dataShards] ??= { count: 0, bytes: 0 });
    totals.count += sign;
    totals.bytes += sign * size;
  }
}

function getTrailerState({ table: { format }, bytes, offset }: EntryRef): TrailerState {
  const kind = readEntryKind(format, bytes, offset);
  if (kind === 'object') return isEntryHidden(format, bytes, offset) ? TRAILER_STATE.hidden : TRAILER_STATE.visible;
  return kind === 'none' ? TRAILER_STATE.absent : TRAILER_STATE.tombstone;
}

function getVersionSeconds({ table, bytes, offset }: EntryRef): number {
  return Math.floor(getBallotWallMs({ hlc: readEntryVersionHlc(table.format, bytes, offset) }) / 1000);
}

function withPromise(entry: AcceptedEntry, promised: Ballot): IndexEntry {
  const { accepted, version, kind, recordAt, recordBytes, bodyAt, bodyId, size, shard, hasWork, isHidden } = entry;
  return { promised, accepted, version, kind, recordAt, recordBytes, bodyAt, bodyId, size, shard, hasWork, isHidden };
}

function minByKey(a: EntryRef | null, b: EntryRef | null): EntryRef | null {
  if (a === null || b === null) return a ?? b;
  return a.bytes.compare(b.bytes, b.offset, b.offset + KEY_SUFFIX_BYTES, a.offset, a.offset + KEY_SUFFIX_BYTES) < 0
    ? a
    : b;
}
