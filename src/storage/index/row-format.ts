/**
 * The rows of the two index tables. Each has the whole entry (entry-format.ts), so a listing needs no lookups, and the
 * other's key, so a removal needs no scan. Sizes are in bytes:
 *
 *   key table    key 20     -> header | entry | name
 *   name table   name       -> header | entry | key 20 | hash tree digest 8, if the record is deleted
 *                0xff name  -> the same, if the record has work. UTF-8 has no byte 0xff.
 *   header       entry length 1 | generation 4 (see discards.ts)
 *
 * Only an accepted register has a name. Its row in the name table is not updated for a promise or a moved body.
 */
import type { ShardId } from '../../common/domain/bodies/erasure-code.ts';
import { KEY_BYTES, type ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import { MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import { getU32, setU32 } from '../../common/encoding/bytes.ts';
import type { Row } from '../tables/table-set.ts';
import {
  COMPACT_FORMAT,
  FULL_FORMAT,
  hasEntryWork,
  isEntryHidden,
  readEntry,
  readEntryAccepted,
  readEntryBodyId,
  readEntryBodyPosition,
  readEntryBodyTag,
  readEntryKind,
  readEntryShard,
  readEntrySize,
  readEntryVersion,
  readRecordBytes,
  readU48,
  selectEntryFormat,
  writeEntry,
  type EntryFormat,
  type IndexEntry,
  type RegisterKind,
} from './entry-format.ts';
import type { NodeIdTable } from './node-id-table.ts';

export const WORK_PREFIX = 0xff;
const HEADER_BYTES = 5;
export const MAX_VALUE_BYTES = HEADER_BYTES + FULL_FORMAT.bytes + MAX_NAME_BYTES;

/** A decoded row of the key table. */
export interface StoredEntry {
  readonly entry: IndexEntry;
  /** Empty if nothing is accepted. */
  readonly name: string;
  readonly generation: number;
}

/** Writes the header and the entry, and returns their length. */
export function writeValueStart(target: Buffer, { entry, generation }: StoredEntry, nodeIds: NodeIdTable): number {
  const format = selectEntryFormat(entry);
  target[0] = format.bytes;
  setU32(target, 1, generation);
  writeEntry(format, target, HEADER_BYTES, entry, nodeIds);
  return HEADER_BYTES + format.bytes;
}

export function parseStoredEntry(value: Buffer, nodeIds: NodeIdTable): StoredEntry {
  const format = getFormat(value, 0);
  return {
    entry: readEntry(format, value, HEADER_BYTES, nodeIds),
    name: value.toString('utf8', HEADER_BYTES + format.bytes),
    generation: getU32(value, 1),
  };
}

/** Whether the row has the header and the length of an entry. */
export function hasEntryValue({ bytes, valueAt, valueBytes }: Row): boolean {
  const entryBytes = getFormat(bytes, valueAt).bytes;
  return bytes[valueAt] === entryBytes && valueBytes >= HEADER_BYTES + entryBytes;
}

function getFormat(bytes: Buffer, valueAt: number): EntryFormat {
  return bytes[valueAt] === COMPACT_FORMAT.bytes ? COMPACT_FORMAT : FULL_FORMAT;
}

const NO_BYTES: Buffer = Buffer.alloc(0);

/** The row that a walk is visiting. Fields are decoded on demand, and are valid only during the visit. */
export class EntryView {
  readonly #nodeIds: NodeIdTable;
  readonly #isByKey: boolean;
  #row: Row = { key: NO_BYTES, keyBytes: 0, bytes: NO_BYTES, valueAt: 0, valueBytes: 0 };
  #format = COMPACT_FORMAT;
  #entryAt = 0;

  constructor(nodeIds: NodeIdTable, table: 'keys' | 'names') {
    this.#nodeIds = nodeIds;
    this.#isByKey = table === 'keys';
  }

  moveTo(row: Row): this {
    this.#row = row;
    this.#format = getFormat(row.bytes, row.valueAt);
    this.#entryAt = row.valueAt + HEADER_BYTES;
    return this;
  }

  get #entryEnd(): number {
    return this.#entryAt + this.#format.bytes;
  }

  get rowBytes(): number {
    return this.#row.keyBytes + this.#row.valueBytes;
  }

  get key(): ObjectKey {
    const at = this.#isByKey ? 0 : this.#entryEnd;
    return (this.#isByKey ? this.#row.key : this.#row.bytes).toString('hex', at, at + KEY_BYTES) as ObjectKey;
  }
  get name(): string {
    const { key, keyBytes, bytes, valueAt, valueBytes } = this.#row;
    if (this.#isByKey) return bytes.toString('utf8', this.#entryEnd, valueAt + valueBytes);
    return key.toString('utf8', key[0] === WORK_PREFIX ? 1 : 0, keyBytes);
  }
  /** The ring position, scaled to 48 bits. */
  get position(): number {
    return this.#isByKey ? readU48(this.#row.key, 0) : readU48(this.#row.bytes, this.#entryEnd);
  }
  get generation(): number {
    return getU32(this.#row.bytes, this.#row.valueAt + 1);
  }
  get kind(): RegisterKind {
    return readEntryKind(this.#format, this.#row.bytes, this.#entryAt);
  }
  get accepted(): Ballot {
    return readEntryAccepted(this.#format, this.#row.bytes, this.#entryAt, this.#nodeIds);
  }
  /** May be null if it equals `accepted`. */
  get version(): Ballot | null {
    return readEntryVersion(this.#format, this.#row.bytes, this.#entryAt, this.#nodeIds);
  }
  get hasWork(): boolean {
    return hasEntryWork(this.#format, this.#row.bytes, this.#entryAt);
  }
  get isHidden(): boolean {
    return isEntryHidden(this.#format, this.#row.bytes, this.#entryAt);
  }
  get recordAt(): number {
    return readU48(this.#row.bytes, this.#entryAt + this.#format.recordAt);
  }
  get recordBytes(): number {
    return readRecordBytes(this.#format, this.#row.bytes, this.#entryAt);
  }
  get bodyAt(): number {
    return readEntryBodyPosition(this.#format, this.#row.bytes, this.#entryAt);
  }
  get size(): number {
    return readEntrySize(this.#format, this.#row.bytes, this.#entryAt);
  }
  get shard(): ShardId | undefined {
    return readEntryShard(this.#format, this.#row.bytes, this.#entryAt);
  }
  get bodyId(): BodyId | null {
    return readEntryBodyId(this.#format, this.#row.bytes, this.#entryAt);
  }
  /** See `getBodyTag`. Much cheaper than `bodyId`. 0 if there is no body. */
  get bodyTag(): number {
    return readEntryBodyTag(this.#format, this.#row.bytes, this.#entryAt);
  }

  /** Only for a deleted record in the name table. */
  getDigestWord(index: 0 | 1): number {
    return getU32(this.#row.bytes, this.#entryEnd + KEY_BYTES + 4 * index) | 0;
  }

  decode(): IndexEntry {
    return readEntry(this.#format, this.#row.bytes, this.#entryAt, this.#nodeIds);
  }
}
