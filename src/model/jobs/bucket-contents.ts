/** Reads a bucket's keys with their versions, and its open uploads, from this node's replicas or from the cluster. */
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import { isLostRecord } from '../../common/domain/registers/lost-record.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import { describeLostHead } from '../records/lost-versions.ts';
import type { Version } from '../records/object-version.ts';
import { decodeHead, decodeVersionRow } from '../records/record-codec.ts';
import { overlayPending, type Head } from '../records/records.ts';
import { formatRowName, getTablePrefix, toVersionRow } from '../records/row-names.ts';
import { scanRecords, type ScannedRecord } from '../records/scan.ts';
import { decodeOpenUpload, type Upload } from '../uploads/upload-records.ts';
import type { Throttle } from './throttle.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';

/** Yields the records under a prefix whose names follow `after`, in order, including hidden and lost ones. */
export type RecordSource = (prefix: string, after: string | null) => AsyncGenerator<ScannedRecord, void>;

export interface KeyContents {
  /** The key's full name, "bucket/key". */
  readonly name: string;
  readonly head: Head;
  /** Newest first, starting with the current version. Valid until the next key is requested. */
  readonly versions: AsyncIterable<Version>;
}

/** Returns the prefixes of the records that `readKeys` reads: the heads, and the version rows. */
export function getKeyPrefixes(bucket: string): [string, string] {
  return [`${bucket}/`, `${getTablePrefix('version')}${bucket}/`];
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

/** Yields the keys under a bucket's name that follow `after`. They may belong to any bucket that has had the name. */
export async function* readKeys(
  source: RecordSource,
  bucket: string,
  after: string | null,
): AsyncGenerator<KeyContents> {
  const [headPrefix, rowPrefix] = getKeyPrefixes(bucket);
  const rows = new VersionRows(source, rowPrefix);
  for await (const { name, record } of source(headPrefix, after)) {
    // A record without a value was written directly to the registers, and is not an object of the model.
    if (record.value === undefined) continue;
    const head = isLostRecord(record) ? describeLostHead({ ...record, isHidden: false }, true) : decodeHead(record);
    yield { name, head, versions: rows.readVersions(name, head) };
  }
}

/** Yields the open uploads under a bucket's name. Every upload row is yielded, with null if it is not open. */
export async function* readUploads(
  source: RecordSource,
  bucket: string,
  after: string | null,
): AsyncGenerator<{ readonly name: string; readonly upload: Upload | null }> {
  for await (const { name, record } of source(getUploadPrefix(bucket), after))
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

  async *readVersions(name: string, head: Head): AsyncGenerator<Version> {
    const { current } = head;
    if (current === null) return;
    yield current;
    if (current.prev === null) return;
    const prefix = formatRowName(name, { table: 'version', id: '' });
    if (this.#rows === null) await this.#advance(prefix);
    while (this.#next !== null && compareNames(this.#next.name, prefix) < 0) await this.#advance(prefix);
    for (; this.#next?.name.startsWith(prefix) === true; await this.#advance(prefix)) {
      if (isLostRecord(this.#next.record)) continue;
      const stored = decodeVersionRow(this.#next.record).version;
      // The current version can also have a row.
      const version = stored.seq < current.seq ? overlayPending(head, toVersionRow(stored.seq), stored) : null;
      if (version !== null) yield version;
    }
  }

  async #advance(start: string): Promise<void> {
    this.#rows ??= this.#source(this.#prefix, start);
    this.#next = (await this.#rows.next()).value ?? null;
  }
}
