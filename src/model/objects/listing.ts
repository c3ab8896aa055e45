/**
 * Lists the objects or versions of one bucket. Each page reads one extra entry so that IsTruncated is exact. The next
 * page resumes after the last entry by name, regardless of concurrent writes.
 */
import { DhtError } from '../../common/domain/error-catalog.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import { getPrefixUpperBound, compareNames } from '../../common/domain/name-order.ts';
import type { ListedObject, ListOutcome, ListRequest, ObjectService } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { KEY_END, VERSION_PREFIX } from '../documents/reserved-names.ts';
import { isAttributeName } from './attributes.ts';
import { getVersionHlc, formatVersionId, isDeleteMarker, NULL_VERSION, getVersionId } from './versions.ts';

export interface ListedKey {
  readonly key: string;
  readonly record: LiveRecord;
}

/** The last entry of a page: a key or a common prefix. */
export type ListPosition =
  { readonly kind: 'key'; readonly text: string } | { readonly kind: 'common-prefix'; readonly text: string };

export interface KeysPage {
  readonly objects: readonly ListedKey[];
  readonly commonPrefixes: readonly string[];
  /** Null on the last page. */
  readonly next: ListPosition | null;
}

export interface KeysRequest {
  readonly bucket: string;
  readonly prefix: string;
  readonly delimiter: string | null;
  readonly limit: number;
  /** Exclusive start position. */
  readonly after: ListPosition | null;
}

type List = (request: ListRequest) => Promise<ListOutcome>;
type From = ListRequest['from'];

/** Lists one page and drops the user metadata, which no listing shows and which can take 100 KiB of heap per record. */
export async function listWithoutUserMeta(
  registers: Pick<ObjectService, 'list'>,
  request: ListRequest,
): Promise<ListOutcome> {
  const page = await registers.list(request);
  if (page.kind === 'failed') return page;
  const objects = page.objects.map((object) => {
    const { record } = object;
    if (record === undefined) return object;
    return { ...object, record: { ...record, meta: record.meta.filter(([name]) => isAttributeName(name)) } };
  });
  return { ...page, objects };
}

/**
 * Lists one page of current objects and common prefixes.
 *
 * @throws DhtError
 */
export async function listKeys(list: List, request: KeysRequest): Promise<KeysPage> {
  const { bucket, prefix, delimiter, limit } = request;
  const start = `${bucket}/`;
  const items: (ListedKey | string)[] = [];
  let from = request.after === null ? null : positionAfter(start, request.after);
  if (limit === 0 || from === undefined) return { objects: [], commonPrefixes: [], next: null };
  let cursor: string | null = null;
  do {
    const pageLimit = Math.min(limit + 1 - items.length, MAX_LIST_PAGE_SIZE);
    const page = await list({ prefix: start + prefix, delimiter, limit: pageLimit, cursor, from, records: 'all' });
    if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
    const found = [
      ...page.objects.flatMap(({ name, record }) =>
        record === undefined ? [] : [{ key: name.slice(start.length), record }],
      ),
      ...page.commonPrefixes.map((name) => name.slice(start.length)),
    ];
    items.push(...found.sort((a, b) => compareNames(getItemKey(a), getItemKey(b))));
    cursor = page.cursor;
    from = null;
  } while (cursor !== null && items.length <= limit);
  const pageItems = items.slice(0, limit);
  const last = pageItems.at(-1);
  return {
    objects: pageItems.filter((item) => typeof item !== 'string'),
    commonPrefixes: pageItems.filter((item) => typeof item === 'string'),
    next: items.length <= limit || last === undefined ? null : toPosition(last),
  };
}

/**
 * Returns the position after which a listing resumes. A marker inside a common prefix skips that whole prefix, which
 * does not sort after the marker. Source: [S3] "ListObjects".
 */
export function resolveMarker(
  marker: string,
  { prefix, delimiter }: Pick<KeysRequest, 'prefix' | 'delimiter'>,
): ListPosition {
  const at = delimiter === null || !marker.startsWith(prefix) ? -1 : marker.indexOf(delimiter, prefix.length);
  return at < 0
    ? { kind: 'key', text: marker }
    : { kind: 'common-prefix', text: marker.slice(0, at + (delimiter?.length ?? 0)) };
}

function getItemKey(item: ListedKey | string): string {
  return typeof item === 'string' ? item : item.key;
}

function toPosition(item: ListedKey | string): ListPosition {
  return typeof item === 'string' ? { kind: 'common-prefix', text: item } : { kind: 'key', text: item.key };
}

/** Returns the start position that follows an entry, or undefined if no name can follow it. */
function positionAfter(start: string, { kind, text }: ListPosition): From | undefined {
  if (kind === 'key') return { name: start + text, isInclusive: false };
  const next = getPrefixUpperBound(start + text);
  return next === null ? undefined : { name: next, isInclusive: true };
}

export interface ListedVersion {
  readonly key: string;
  readonly versionId: string;
  readonly isLatest: boolean;
  readonly isMarker: boolean;
  readonly record: LiveRecord;
}

export interface VersionsPage {
  readonly versions: readonly ListedVersion[];
  readonly commonPrefixes: readonly string[];
  /** The last entry, if the page is truncated. A common prefix has no version ID. */
  readonly next: { readonly key: string; readonly versionId: string | null } | null;
}

export interface VersionsRequest extends Omit<KeysRequest, 'after'> {
  /** Exclusive start position: after that version or, if the ID is null, after all versions of the key. */
  readonly after: { readonly key: string; readonly versionId: string | null } | null;
}

/**
 * Lists one page of current and noncurrent versions, ordered by key and then newest first.
 *
 * @throws DhtError
 */
export async function listVersions(
  registers: Pick<ObjectService, 'list'>,
  { bucket, prefix, delimiter, limit, after }: VersionsRequest,
): Promise<VersionsPage> {
  const versions: ListedVersion[] = [];
  const commonPrefixes: string[] = [];
  const finalPage: VersionsPage = { versions, commonPrefixes, next: null };
  if (limit === 0) return finalPage;
  const pageLimit = Math.min(limit + 1, MAX_LIST_PAGE_SIZE);
  const current = new KeyScanner(registers, { start: `${bucket}/`, prefix, keyEnd: null, pageLimit });
  const noncurrent = new KeyScanner(registers, {
    start: `${VERSION_PREFIX}${bucket}/`,
    prefix,
    keyEnd: KEY_END,
    pageLimit,
  });
  const resumed = after !== null && after.versionId !== null ? after : null;
  if (after !== null) {
    const position = resolveMarker(after.key, { prefix, delimiter });
    const next =
      position.kind === 'common-prefix'
        ? getPrefixUpperBound(position.text)
        : resumed === null
          ? `${after.key}\x01`
          : after.key;
    if (next === null) return finalPage;
    current.skipTo(next);
    noncurrent.skipTo(next);
  }
  let last: VersionsPage['next'] = null;
  let currentKey: string | null = null;
  let seenIds = new Set<string>();
  let newestClock = 0;
  let isResumed = resumed === null;
  for (;;) {
    // A write copies the current version to the noncurrent range and then replaces it. Reading that range after each
    // page of current versions finds the version in at least one of the two.
    const pagesBefore = current.pagesRead;
    const currentHead = await current.head();
    if (current.pagesRead > pagesBefore) noncurrent.discardPage();
    const noncurrentHead = await noncurrent.head();
    const isNoncurrentNext =
      noncurrentHead !== null && (currentHead === null || compareNames(noncurrentHead.key, currentHead.key) < 0);
    const item = isNoncurrentNext ? noncurrentHead : currentHead;
    // A deleted null version has no position to resume from. Like MinIO, list the key again rather than omit its older
    // versions.
    if (!isResumed && resumed?.versionId === NULL_VERSION && item?.key !== resumed.key) {
      const keyStart = { key: resumed.key, versionId: formatVersionId(Number.MAX_SAFE_INTEGER) };
      return await listVersions(registers, { bucket, prefix, delimiter, limit, after: keyStart });
    }
    if (item === null) return finalPage;
    const { key, record } = item;
    const at = delimiter === null ? -1 : key.indexOf(delimiter, prefix.length);
    const commonPrefix = at < 0 || delimiter === null ? null : key.slice(0, at + delimiter.length);
    if (versions.length + commonPrefixes.length === limit) {
      const isDuplicate = commonPrefix === null && currentKey === key && seenIds.has(getVersionId(record));
      if (!isDuplicate) return { versions, commonPrefixes, next: last };
    }
    if (commonPrefix !== null) {
      commonPrefixes.push(commonPrefix);
      last = { key: commonPrefix, versionId: null };
      const next = getPrefixUpperBound(commonPrefix);
      if (next === null) return finalPage;
      current.skipTo(next);
      noncurrent.skipTo(next);
      continue;
    }
    (isNoncurrentNext ? noncurrent : current).take();
    const isFirst = currentKey !== key;
    if (isFirst) {
      seenIds = new Set();
      newestClock = getVersionHlc(record);
    }
    currentKey = key;
    const versionId = getVersionId(record);
    // The version is stored as both current and noncurrent, for example after a crash.
    if (seenIds.has(versionId)) continue;
    // Written after the current version was read; it would be listed out of order.
    if (getVersionHlc(record) > newestClock) continue;
    seenIds.add(versionId);
    if (!isResumed && resumed?.key === key) {
      const { versionId: markerId } = resumed;
      isResumed = versionId === markerId;
      // The marker's version may have been deleted, but IDs are timestamps and can still be compared.
      if (isResumed || markerId === NULL_VERSION || formatVersionId(getVersionHlc(record)) > (markerId ?? '')) continue;
    }
    versions.push({ key, versionId, isLatest: isFirst, isMarker: isDeleteMarker(record), record });
    last = { key, versionId };
  }
}

interface ScannerOptions {
  /** The name prefix that precedes the key. */
  readonly start: string;
  readonly prefix: string;
  /** The separator that follows the key in a name, or null if the name ends with the key. */
  readonly keyEnd: string | null;
  readonly pageLimit: number;
}

/** Iterates over the registers under a prefix in key order, one page at a time. */
class KeyScanner {
  readonly #registers: Pick<ObjectService, 'list'>;
  readonly #options: ScannerOptions;
  #objects: readonly ListedObject[] = [];
  #at = 0;
  #cursor: string | null = null;
  #from: NonNullable<From> | null = null;
  #isRead = false;
  /** The start of the entries that have been neither consumed nor skipped. */
  #position: NonNullable<From> | null = null;
  pagesRead = 0;

  constructor(registers: Pick<ObjectService, 'list'>, options: ScannerOptions) {
    this.#registers = registers;
    this.#options = options;
  }

  /** Returns the next entry without consuming it, or null at the end. */
  async head(): Promise<ListedKey | null> {
    for (;;) {
      const object = this.#objects[this.#at];
      if (object?.record !== undefined) return { key: this.#extractKey(object.name), record: object.record };
      if (object !== undefined) this.#at++;
      else if (this.#isRead && this.#cursor === null) return null;
      else await this.#read();
    }
  }

  take(): void {
    const taken = this.#objects[this.#at++];
    if (taken !== undefined) this.#position = { name: taken.name, isInclusive: false };
  }

  /** Makes the next `head` read the remaining entries again. */
  discardPage(): void {
    this.#objects = [];
    this.#from = this.#position;
    this.#cursor = null;
    this.#isRead = false;
  }

  /** Advances to the first key that is not less than `key`. */
  skipTo(key: string): void {
    this.#position = { name: this.#options.start + key, isInclusive: true };
    const isBefore = ({ name }: ListedObject): boolean => compareNames(this.#extractKey(name), key) < 0;
    const offset = this.#objects.slice(this.#at).findIndex((object) => !isBefore(object));
    this.#at = offset < 0 ? this.#objects.length : this.#at + offset;
    if (offset >= 0 || (this.#isRead && this.#cursor === null)) return;
    this.discardPage();
  }

  async #read(): Promise<void> {
    const { start, prefix, pageLimit } = this.#options;
    const page = await this.#registers.list({
      prefix: start + prefix,
      delimiter: null,
      limit: pageLimit,
      cursor: this.#cursor,
      from: this.#from,
      records: 'all',
    });
    if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
    this.#objects = page.objects;
    this.#at = 0;
    this.#cursor = page.cursor;
    this.#isRead = true;
    this.pagesRead++;
  }

  #extractKey(name: string): string {
    const { start, keyEnd } = this.#options;
    const key = name.slice(start.length);
    return keyEnd === null ? key : key.slice(0, key.lastIndexOf(keyEnd));
  }
}
