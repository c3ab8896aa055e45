/** Reads a bucket's keys with their versions, and its open uploads, from this node's replicas or from the cluster. */
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import { getBallotWallMs } from '../../common/domain/registers/ballot.ts';
import { isLostRecord } from '../../common/domain/registers/lost-record.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import { describeLostHead } from '../records/lost-versions.ts';
import type { Version } from '../records/object-version.ts';
import { decodeHead, decodeVersionRow } from '../records/record-codec.ts';
import { overlayPending, type Head } from '../records/records.ts';
import { formatRowName, getTablePrefix, toVersionRow } from '../records/row-names.ts';
import { scanRecords, type ScannedRecord } from '../records/scan.ts';
import { getLoggedBodySize } from '../transaction/key-registers.ts';
import { decodeOpenUpload, type Upload } from '../uploads/upload-records.ts';
import type { Throttle } from './throttle.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';

/** Yields the records under a prefix whose names follow `after`, in order, including hidden and lost ones. */
export type RecordSource = (prefix: string, after: string | null) => AsyncGenerator<ScannedRecord, void>;

type RowSource = (prefix: string) => AsyncIterable<ScannedRecord>;

export interface KeyContents {
  /** The key's full name, "bucket/key". */
  readonly name: string;
  readonly head: Head;
  /** Newest first, starting with the current version. Valid until the next key is requested. */
  readonly versions: AsyncIterable<Version>;
  /** Set by reading `versions`: when a row with a copy of the head's small body was written, in Unix milliseconds. */
  readonly duplicate: { writtenMs: number | null };
}

/** Returns the prefixes of the records that `readKeys` reads: the heads, and the version rows. */
export function getKeyPrefixes(bucket: string): [string, string] {
  return [`${bucket}/`, `${getTablePrefix('version')}${bucket}/`];
}

/** Returns the prefix of one key's version rows. */
export function getVersionPrefix(name: string): string {
  return formatRowName(name, { table: 'version', id: '' });
}

export function getUploadPrefix(bucket: string): string {
  return `${getTablePrefix('upload')}${bucket}/`;
}

/** Reads all chosen records. The source throws DhtError if a token range lacks a quorum. */
export function createClusterSource(registers: Pick<Registers, 'list'>, throttle: Throttle): RecordSource {
  return async function* (prefix, after) {
    const from = after === null ? null : { name: after, isInclusive: false };
    for await (const record of scanRecords(
      registers,
      {
        prefix,
        from,
        limit: MAX_LIST_PAGE_SIZE,
        includesHidden: true,
      },
      'include',
    )) {
      yield record;
      await throttle(1);
    }
  };
}

/** Yields the keys under a bucket's name. They may belong to any bucket that has had the name. */
export async function* readKeys(source: RecordSource, bucket: string): AsyncGenerator<KeyContents> {
  const [headPrefix, rowPrefix] = getKeyPrefixes(bucket);
  const rows = new VersionRows(source, rowPrefix);
  for await (const record of source(headPrefix, null)) {
    const key = decodeKey(record, (prefix) => rows.read(prefix));
    if (key !== null) yield key;
  }
}

/** Returns null for a record that was written directly to the registers, and is not an object of the model. */
export function decodeKey({ name, record }: ScannedRecord, readRows: RowSource): KeyContents | null {
  if (record.value === undefined) return null;
  const head = isLostRecord(record) ? describeLostHead({ ...record, isHidden: false }, true) : decodeHead(record);
  const duplicate = { writtenMs: null };
  return { name, head, duplicate, versions: readVersions({ name, head, duplicate }, readRows) };
}

async function* readVersions(
  { name, head, duplicate }: Omit<KeyContents, 'versions'>,
  readRows: RowSource,
): AsyncGenerator<Version> {
  const { current } = head;
  if (current === null) return;
  yield current;
  const mayHaveDuplicate = head.isArchivable && !head.isBodyInRow && getLoggedBodySize(current) > 0;
  if (current.prev === null && !mayHaveDuplicate) return;
  for await (const { record } of readRows(getVersionPrefix(name))) {
    if (isLostRecord(record)) continue;
    const stored = decodeVersionRow(record).version;
    // The current version can also have a row.
    if (mayHaveDuplicate && stored.seq === current.seq) duplicate.writtenMs = getBallotWallMs(record.version);
    if (current.prev === null) return;
    const version = stored.seq < current.seq ? overlayPending(head, toVersionRow(stored.seq), stored) : null;
    if (version !== null) yield version;
  }
}

/** Decodes upload rows. Every row is yielded, with null if its upload is not open. */
export async function* readUploads(
  rows: AsyncIterable<ScannedRecord>,
): AsyncGenerator<{ readonly name: string; readonly upload: Upload | null }> {
  for await (const { name, record } of rows)
    yield { name, upload: isLostRecord(record) ? null : decodeOpenUpload(name, record) };
}

/** One pass over a bucket's version rows. They are ordered like the heads, so this is a merge join. */
class VersionRows {
  readonly #source: RecordSource;
  readonly #prefix: string;
  #rows: AsyncGenerator<ScannedRecord, void> | null = null;
  #next: ScannedRecord | null = null;

  constructor(source: RecordSource, prefix: string) {
    this.#source = source;
    this.#prefix = prefix;
  }

  async *read(prefix: string): AsyncGenerator<ScannedRecord, void> {
    if (this.#rows === null) await this.#advance(prefix);
    while (this.#next !== null && compareNames(this.#next.name, prefix) < 0) await this.#advance(prefix);
    for (; this.#next?.name.startsWith(prefix) === true; await this.#advance(prefix)) yield this.#next;
  }

  async #advance(start: string): Promise<void> {
    this.#rows ??= this.#source(this.#prefix, start);
    this.#next = (await this.#rows.next()).value ?? null;
  }
}
