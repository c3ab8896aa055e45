/**
 * Reads the noncurrent versions of keys from their rows, newest first.
 *
 * The head must be read before the rows. A writer copies the current version to its row before replacing it, and a
 * promoted version keeps its row, so every version below the head's current one is then in a row unless it was deleted.
 * Each version's `prev` bounds the next read, which skips the rows of newer versions. Source: protocol#objects.
 */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import { getResumeBound, parseCursor, type ListLowerBound } from '../../common/domain/registers/list-cursor.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { ListedObject } from '../../common/domain/registers/object-operation.ts';
import { PARTITION_KEY_END } from '../../common/domain/registers/partition.ts';
import type { Version } from '../records/object-version.ts';
import { decodeVersionRow } from '../records/record-codec.ts';
import { overlayPending, type Head } from '../records/records.ts';
import { parseRowName, formatRowName, getTablePrefix, toVersionRow } from '../records/row-names.ts';
import { readPage } from '../records/scan.ts';
import { invertSeq, type Seq } from '../records/seq.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import { describeLostVersion } from '../records/lost-versions.ts';

type Bound = NonNullable<ListLowerBound>;

/** The keys whose rows one listing may read together. */
export interface KeySelection {
  /** A prefix of their full names. */
  readonly prefix: string;
  /** Keys that contain it after the prefix are not needed. */
  readonly delimiter: string | null;
}

export interface ScanOptions {
  /** Yields only the versions that are older than this one, which need not exist. */
  readonly below: Seq | null;
  /** Returns how many rows to read at once. */
  readonly getLimit: () => number;
  /** Also reads the rows of later keys, by a cluster-wide listing. Null reads only the key's own replica set. */
  readonly readAhead: KeySelection | null;
  /** Yields a stand-in for a version whose row is lost, or corrupt on every replica that is up, instead of failing. */
  readonly includesLost?: boolean;
}

/** A delimiter that could match in a row's ID would group the rows of a key that it does not group. */
const ROW_ID_TEXT = /^[0-9a-f]+$/;

/** Buffers one page of rows. Keys must be scanned in name order, and all their heads read before the first scan. */
export class VersionRowScanner {
  readonly #registers: Pick<Registers, 'list'>;
  /** The unconsumed rows, last first. */
  #rows: ListedObject[] = [];
  /** The prefix of the buffered page, or null before the first read. */
  #prefix: string | null = null;
  /** Where the page after the buffered one starts, or null if there is none. */
  #nextPage: ListLowerBound = null;

  constructor(registers: Pick<Registers, 'list'>) {
    this.#registers = registers;
  }

  /** Yields the key's noncurrent versions, with the head's pending changes applied. @throws DhtError */
  async *scan(name: string, head: Head, options: ScanOptions): AsyncGenerator<Version, void> {
    const { below } = options;
    for (let seq = head.current?.prev ?? null; seq !== null;) {
      const isInclusive = below === null || seq < below;
      const from = { name: formatRowName(name, toVersionRow(isInclusive ? seq : below)), isInclusive };
      const row = await this.#findFirst(formatRowName(name, { table: 'version', id: '' }), from, options);
      if (row === null) return;
      const stored = decodeListedRow(row, head);
      const version = overlayPending(head, toVersionRow(stored.seq), stored);
      if (version !== null) yield version;
      seq = stored.prev;
    }
  }

  /** Returns the key's first row within the bound, or null. */
  async #findFirst(keyPrefix: string, from: Bound, options: ScanOptions): Promise<ListedObject | null> {
    if (this.#prefix === null || !keyPrefix.startsWith(this.#prefix)) await this.#read(keyPrefix, from, options);
    for (;;) {
      const row = this.#seek(from);
      if (row !== undefined) return row.name.startsWith(keyPrefix) ? (this.#rows.pop() ?? null) : null;
      const next = this.#nextPage;
      if (next === null) return null;
      const start = isBefore(next.name, from) ? from : next;
      if (!start.name.startsWith(keyPrefix)) return null;
      await this.#read(keyPrefix, start, options);
    }
  }

  /** Discards the buffered rows before the bound, and returns the next one. */
  #seek(from: Bound): ListedObject | undefined {
    for (let row = this.#rows.at(-1); row !== undefined && isBefore(row.name, from); row = this.#rows.at(-1))
      this.#rows.pop();
    return this.#rows.at(-1);
  }

  async #read(
    keyPrefix: string,
    from: Bound,
    { getLimit, readAhead, includesLost = false }: ScanOptions,
  ): Promise<void> {
    const prefix = readAhead === null ? keyPrefix : getTablePrefix('version') + readAhead.prefix;
    const delimiter = toRowDelimiter(readAhead?.delimiter ?? null);
    const request = { prefix, delimiter, limit: getLimit(), cursor: null, from, records: 'all' } as const;
    const { objects, cursor } = await readPage(this.#registers, {
      ...request,
      includesCorrupt: includesLost,
      includesUnavailable: includesLost,
    });
    const position = cursor === null ? null : parseCursor(cursor);
    this.#rows = objects.toReversed();
    this.#prefix = prefix;
    this.#nextPage = position && getResumeBound(position);
  }
}

function decodeListedRow({ name, record, lostRecord }: ListedObject, { nullSeq }: Head): Version {
  if (lostRecord === undefined) return decodeVersionRow(assertDefined(record, 'record of a listed row')).version;
  const seq = invertSeq(assertDefined(parseRowName(name), 'name of a row').id);
  return describeLostVersion(lostRecord, seq, seq === nullSeq);
}

function toRowDelimiter(delimiter: string | null): string | null {
  return delimiter === null || delimiter.includes(PARTITION_KEY_END) || ROW_ID_TEXT.test(delimiter) ? null : delimiter;
}

function isBefore(name: string, bound: Bound): boolean {
  const order = compareNames(name, bound.name);
  return order < 0 || (order === 0 && !bound.isInclusive);
}
