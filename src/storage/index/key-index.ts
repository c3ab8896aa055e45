/**
 * The index of Paxos registers. It maps each key (the 20-byte hash of an object name) to its promised and accepted
 * ballots and its log positions, and lists the accepted registers by name. Both orders are tables on disk
 * (row-format.ts). Only the totals, the hash tree, the held entries and a cache of pending work are in memory.
 *
 * A change needs the previous entry, for the totals and for pins. So that replay reads no tables, the first change to
 * an existing key after a flush logs its row, the *base entry*. To replay, a key without one did not exist.
 * Compaction logs none, because they would stay in the compacted log. Replay therefore skips such moves, which is safe:
 * their sources are deleted only after a checkpoint.
 *
 * Source: protocol#index.
 */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { ShardId } from '../../common/domain/bodies/erasure-code.ts';
import { MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import { getKeyPosition, KEY_BYTES, MAX_KEY_BITS, type ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { getU16, setHex, setU32 } from '../../common/encoding/bytes.ts';
import type { DamageKind } from '../log/log-record.ts';
import type { BlockingRead, Row, ScanOptions, Table, TableSet } from '../tables/table-set.ts';
import type { InclusiveSpan } from './bucket-table.ts';
import { Discards } from './discards.ts';
import { NOTHING_ACCEPTED, readU48, type AcceptedEntry, type IndexEntry } from './entry-format.ts';
import { computeEntryDigest, DIGEST_WORDS, HashTree } from './hash-tree.ts';
import { HeldEntries, type Lookup } from './held-entries.ts';
import { IndexTotals } from './index-totals.ts';
import { NodeIdTable } from './node-id-table.ts';
import { PartialBuckets } from './partial-buckets.ts';
import {
  EntryView,
  MAX_VALUE_BYTES,
  parseStoredEntry,
  WORK_PREFIX,
  writeValueStart,
  type StoredEntry,
} from './row-format.ts';
import { WorkCache } from './work-cache.ts';

export type { EntryView };
export type EntryVisitor = (entry: EntryView) => 'continue' | 'stop';

export const ALL_POSITIONS: InclusiveSpan = { first: 0, last: 2 ** MAX_KEY_BITS - 1 };
/** For background work that draws no conclusion from a key's absence. */
export const SKIP_GAPS: ScanOptions = { onGap: () => undefined };

/** Scratch space. The tables copy what they keep. */
const KEY = Buffer.alloc(KEY_BYTES);
const NAME = Buffer.alloc(1 + MAX_NAME_BYTES);
const VALUE = Buffer.alloc(MAX_VALUE_BYTES);
const DIGEST = new Uint32Array(DIGEST_WORDS);

export class KeyIndex {
  readonly tables: TableSet;
  /** These two count a discarded entry until its rows are removed. */
  readonly totals: IndexTotals;
  readonly tree = new HashTree();
  readonly partialBuckets = new PartialBuckets();
  readonly discards = new Discards();
  readonly workCache = new WorkCache();
  readonly nodeIds = new NodeIdTable();
  /** Must append a `base-entry` record. `value` is valid only during the call. */
  logBaseEntry: ((key: ObjectKey, value: Buffer) => void) | null = null;
  /** Called with each entry that is written. */
  onWrite: ((entry: IndexEntry) => void) | null = null;
  readonly #byKey: Table;
  readonly #byName: Table;
  readonly #held = new HeldEntries((key) => this.#load(key));
  /** The keys that are in the active memtable without a base entry. */
  readonly #movedKeys = new Set<ObjectKey>();
  /** The first 48 bits of a key at the system position are below this value. */
  readonly #systemKeyEnd: number;

  /** @param codedBytesMin - See `IndexTotals`. */
  constructor(tables: TableSet, keyBits: number, codedBytesMin: number) {
    this.tables = tables;
    this.#byKey = assertDefined(tables.tables[0], 'key table');
    this.#byName = assertDefined(tables.tables[1], 'name table');
    this.totals = new IndexTotals(codedBytesMin);
    this.#systemKeyEnd = 2 ** (MAX_KEY_BITS - keyBits);
  }

  /** See `RegisterStore.hold`. */
  hold<T>(keys: ObjectKey | readonly ObjectKey[], run: () => T | Promise<T>): Promise<T> {
    return this.#held.hold(keys, run);
  }

  isHeld(key: ObjectKey): boolean {
    return this.#held.has(key);
  }

  /** For replay: lets `run` use any key without a hold. A key that is in no memtable counts as absent. */
  runOnMemtables<T>(run: () => T): T {
    return this.#held.runWithLookup(this.#findInMemtables, run);
  }

  /** Test only: lets `run` read any key without a hold. */
  peek<T>(read: BlockingRead, run: () => T): T {
    return this.#held.runWithLookup((key) => this.#parse(this.#byKey.peek(Buffer.from(key, 'hex'), read)), run);
  }

  /** The key must be held, as for every method below that takes one. */
  find(key: ObjectKey): IndexEntry | null {
    const { stored } = this.#held.get(key);
    return stored === null || this.#isHidden(key, stored) ? null : stored.entry;
  }

  /** Like `find`, but also returns a discarded entry, whose body is still stored. */
  findStored(key: ObjectKey): IndexEntry | null {
    return this.#held.get(key).stored?.entry ?? null;
  }

  /** Returns null unless the register has an accepted record. */
  findName(key: ObjectKey): string | null {
    const { stored } = this.#held.get(key);
    return stored === null || stored.name === '' || this.#isHidden(key, stored) ? null : stored.name;
  }

  /** Must precede each log record that reads the key's entry, and each change that has no log record. */
  prepareChange(key: ObjectKey): void {
    const { stored } = this.#held.get(key);
    if (stored === null) return;
    const isOnlyMoved = this.#movedKeys.size > 0 && this.#movedKeys.delete(key);
    if (this.#byKey.isModified(encodeKey(key), KEY_BYTES) && !isOnlyMoved) return;
    const valueBytes = this.#putByKey(stored);
    this.logBaseEntry?.(key, VALUE.subarray(0, valueBytes));
  }

  /** Replaces `prepareChange` for a record that changes nothing but a log position. */
  prepareMove(key: ObjectKey): void {
    // Any record removes a discarded entry.
    if (this.find(key) === null) return this.prepareChange(key);
    const isModified = this.#byKey.isModified(encodeKey(key), KEY_BYTES);
    if (!isModified) this.#movedKeys.add(key);
  }

  /** Starts new memtables for a checkpoint. */
  freeze(): void {
    this.tables.freeze();
    this.#movedKeys.clear();
  }

  /** Rewrites the tables in the background if their obsolete rows exceed this fraction of the live ones. */
  requestMerge(obsoleteFraction: number): void {
    const { registers, emptyRegisters, registersWithWork } = this.totals;
    const liveRows = [registers, registers - emptyRegisters + registersWithWork];
    this.tables.requestFullMerge(liveRows.map((rows) => rows * (1 + obsoleteFraction)));
  }

  /** Replays a `base-entry` record. It is redundant if it follows a flush that did not complete. */
  restoreBaseEntry(key: ObjectKey, value: Buffer): void {
    if (this.#byKey.isModified(encodeKey(key), KEY_BYTES)) return;
    // The name table needs it too, because it may include a move that the replay has skipped.
    const stored = parseStoredEntry(value, this.nodeIds);
    const { accepted } = stored.entry;
    computeEntryDigest(DIGEST, encodeKey(key), accepted, this.nodeIds.getWords(accepted.nodeId));
    this.#putByKey(stored);
    if (stored.name !== '') this.#putByName(stored);
  }

  setPromised(key: ObjectKey, promised: Ballot): void {
    this.put(key, withPromise(this.findStored(key) ?? NOTHING_ACCEPTED, promised));
  }

  /** Also sets `promised` to the entry's ballot. */
  setAccepted(key: ObjectKey, name: string, entry: AcceptedEntry): void {
    this.put(key, withPromise(entry, entry.accepted), name);
  }

  /** Updates the position of the accepted record's body. 0 marks the body as not stored. */
  setBodyPosition(key: ObjectKey, bodyAt: number, shard?: ShardId): void {
    const entry = this.findStored(key);
    const damage = bodyAt === 0 ? undefined : entry?.damage;
    if (entry !== null) this.put(key, { ...entry, bodyAt, shard: shard ?? entry.shard, damage });
  }

  /** Also updates the name table, which salvage also reads. */
  setDamage(key: ObjectKey, damage: DamageKind | undefined): void {
    const { stored } = this.#held.get(key);
    if (stored !== null) this.put(key, { ...stored.entry, damage }, stored.name);
  }

  /** Updates the log position of the accepted record, provided that it is still at `from`. */
  moveRecord(key: ObjectKey, from: number, recordAt: number, recordBytes: number): void {
    const { stored } = this.#held.get(key);
    if (stored?.entry.recordAt === from) this.put(key, { ...stored.entry, recordAt, recordBytes }, stored.name);
  }

  /** @param name - May be omitted if the accepted record and its location are unchanged. */
  put(key: ObjectKey, entry: IndexEntry, name?: string): void {
    const held = this.#held.get(key);
    const previous = held.stored;
    const generation = previous?.generation ?? this.discards.generation;
    const next = { entry, name: name ?? previous?.name ?? '', generation };
    encodeKey(key);
    this.#putByKey(next);
    held.stored = next;
    if (previous !== null) this.#count(previous.entry, -1);
    this.#count(entry, 1);
    if (previous !== null) this.#removeByName(previous, next);
    if (name !== undefined && name !== '') this.#putByName(next);
    this.onWrite?.(entry);
  }

  remove(key: ObjectKey): void {
    const held = this.#held.get(key);
    if (held.stored === null) return;
    this.#byKey.remove(encodeKey(key), KEY_BYTES);
    this.#count(held.stored.entry, -1);
    this.#removeByName(held.stored, null);
    held.stored = null;
  }

  /**
   * Visits the entries of a span in key order, starting after `after`, until `visit` returns 'stop'. It is no snapshot,
   * but misses no key that exists throughout. Includes discarded entries.
   *
   * @throws DhtError if part of the span cannot be read.
   */
  walk(
    span: InclusiveSpan,
    after: ObjectKey | null,
    visit: EntryVisitor,
    options: ScanOptions = { bypassesCache: span === ALL_POSITIONS },
  ): Promise<'end' | 'stopped'> {
    const first = formatPosition(span.first);
    const start = Buffer.from(after !== null && after > first ? `${after}00` : first, 'hex');
    const end = span.last === ALL_POSITIONS.last ? null : Buffer.from(formatPosition(span.last + 1), 'hex');
    const view = new EntryView(this.nodeIds, 'keys');
    return this.#byKey.scan(start, end, (row) => visit(view.moveTo(row)) === 'continue', options);
  }

  /**
   * Like `walk`, for the rows [start, end) of the name table. Skips discarded entries. `visit` may also return a name
   * after which to continue.
   */
  walkByName(
    start: Buffer,
    end: Buffer | null,
    visit: (entry: EntryView) => ReturnType<EntryVisitor> | Buffer,
    options?: ScanOptions,
  ): Promise<'end' | 'stopped'> {
    const view = new EntryView(this.nodeIds, 'names');
    const isHidden = this.discards.createFilter(ALL_POSITIONS);
    const visitRow = (row: Row): boolean | Buffer => {
      const step = isHidden(view.moveTo(row)) ? 'continue' : visit(view);
      return typeof step === 'string' ? step === 'continue' : step;
    };
    return this.#byName.scan(start, end, visitRow, options);
  }

  #load(key: ObjectKey): StoredEntry | null | Promise<StoredEntry | null> {
    const found = this.#byKey.get(encodeKey(key), KEY_BYTES);
    return found !== null && 'then' in found ? found.then((value) => this.#parse(value)) : this.#parse(found);
  }

  readonly #findInMemtables: Lookup = (key) => this.#parse(this.#byKey.getFromMemtables(encodeKey(key), KEY_BYTES));

  #parse(value: Buffer | null): StoredEntry | null {
    return value === null ? null : parseStoredEntry(value, this.nodeIds);
  }

  #isHidden(key: ObjectKey, { generation }: StoredEntry): boolean {
    const { discards } = this;
    return discards.spans.length > 0 && discards.hides({ position: getKeyPosition(key, MAX_KEY_BITS), generation });
  }

  /** Adds (1) or subtracts (-1) the entry of `KEY` in the totals and the hash tree. Sets `DIGEST`. */
  #count(entry: IndexEntry, sign: 1 | -1): void {
    const { kind, accepted, isHidden } = entry;
    this.totals.update(entry, readU48(KEY, 0) < this.#systemKeyEnd, sign);
    if (kind === 'none') return;
    computeEntryDigest(DIGEST, KEY, accepted, this.nodeIds.getWords(accepted.nodeId));
    this.partialBuckets.invalidate(getU16(KEY, 0));
    this.tree.toggle(getU16(KEY, 0), DIGEST, kind === 'object' && !isHidden ? sign : 0);
  }

  /** Writes the row of `KEY`, and returns the length of its `VALUE`. */
  #putByKey(stored: StoredEntry): number {
    const nameAt = writeValueStart(VALUE, stored, this.nodeIds);
    const valueBytes = nameAt + (stored.name === '' ? 0 : VALUE.write(stored.name, nameAt));
    this.#byKey.put(KEY, KEY_BYTES, VALUE, valueBytes);
    return valueBytes;
  }

  /** Uses `KEY` and `DIGEST`. */
  #putByName(stored: StoredEntry): void {
    const { name, entry } = stored;
    let valueBytes = writeValueStart(VALUE, stored, this.nodeIds);
    VALUE.set(KEY, valueBytes);
    valueBytes += KEY_BYTES;
    if (entry.kind === 'tombstone' || entry.isHidden)
      for (let i = 0; i < DIGEST_WORDS; i++, valueBytes += 4) setU32(VALUE, valueBytes, DIGEST[i] ?? 0);
    this.#byName.put(NAME, NAME.write(name), VALUE, valueBytes);
    if (!entry.hasWork) return;
    this.#byName.put(NAME, encodeWorkName(name), VALUE, valueBytes);
    const { accepted, size, isHidden, recordAt, recordBytes } = entry;
    const [key, version] = [KEY.toString('hex') as ObjectKey, entry.version ?? accepted];
    const location = { key, recordAt, recordBytes };
    this.workCache.put({ ...location, name, accepted, version, kind: 'object', size, hasWork: true, isHidden });
  }

  /** Removes the rows that `next` does not replace. */
  #removeByName({ name, entry }: StoredEntry, next: StoredEntry | null): void {
    if (name === '') return;
    const isKept = next?.name === name;
    if (!isKept) this.#byName.remove(NAME, NAME.write(name));
    if (!entry.hasWork || (isKept && next.entry.hasWork)) return;
    this.#byName.remove(NAME, encodeWorkName(name));
    this.workCache.remove(name);
  }
}

function encodeKey(key: ObjectKey): Buffer {
  setHex(KEY, 0, key, KEY_BYTES);
  return KEY;
}

/** Writes `NAME`, and returns its length. */
function encodeWorkName(name: string): number {
  NAME[0] = WORK_PREFIX;
  return 1 + NAME.write(name, 1);
}

function formatPosition(position: number): string {
  return position.toString(16).padStart(MAX_KEY_BITS / 4, '0');
}

function withPromise(entry: AcceptedEntry, promised: Ballot): IndexEntry {
  const { accepted, version, kind, recordAt, recordBytes, bodyAt, bodyId, size, shard, hasWork, isHidden } = entry;
  return {
    promised,
    accepted,
    version,
    kind,
    recordAt,
    recordBytes,
    bodyAt,
    bodyId,
    size,
    shard,
    hasWork,
    isHidden,
    damage: entry.damage,
  };
}
