/**
 * Listings of one bucket: objects, and versions. A page says exactly whether more follows, so one entry more than
 * wanted is looked for. The next page begins behind the last entry by name, whatever was written in between.
 */
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { LIST_PAGE_MAX } from '../../common/domain/limits.ts';
import { behindPrefix, compareNames } from '../../common/domain/name-order.ts';
import type { ListedObject, ListOutcome, ListRequest, ObjectService } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { KEY_END, VERSION_PREFIX } from '../documents/reserved-names.ts';
import { isAttributeName } from './attributes.ts';
import { clockOf, idOf, isMarker, NULL_VERSION, versionIdOf } from './versions.ts';

export interface ListedKey {
  readonly key: string;
  readonly record: LiveRecord;
}

/** The last of a page: a key, or all keys of a group. */
export type ListPlace =
  { readonly kind: 'key'; readonly text: string } | { readonly kind: 'group'; readonly text: string };

export interface KeysPage {
  /** Objects and common prefixes together, in order. */
  readonly objects: readonly ListedKey[];
  readonly commonPrefixes: readonly string[];
  /** Null: nothing follows. */
  readonly next: ListPlace | null;
}

export interface KeysRequest {
  readonly bucket: string;
  readonly prefix: string;
  readonly delimiter: string | null;
  readonly limit: number;
  /** Only what is behind it. */
  readonly after: ListPlace | null;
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

/** Rejects with a DhtError. */
export async function listKeys(list: List, request: KeysRequest): Promise<KeysPage> {
  const { bucket, prefix, delimiter, limit } = request;
  const start = `${bucket}/`;
  const items: (ListedKey | string)[] = [];
  let from = request.after === null ? null : behindPlace(start, request.after);
  if (limit === 0 || from === undefined) return { objects: [], commonPrefixes: [], next: null };
  let cursor: string | null = null;
  do {
    const wanted = Math.min(limit + 1 - items.length, LIST_PAGE_MAX);
    const page = await list({ prefix: start + prefix, delimiter, limit: wanted, cursor, from, records: 'all' });
    if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
    const found = [
      ...page.objects.flatMap(({ name, record }) =>
        record === undefined ? [] : [{ key: name.slice(start.length), record }],
      ),
      ...page.commonPrefixes.map((name) => name.slice(start.length)),
    ];
    items.push(...found.sort((a, b) => compareNames(textOf(a), textOf(b))));
    cursor = page.cursor;
    from = null;
  } while (cursor !== null && items.length <= limit);
  const shown = items.slice(0, limit);
  const last = shown.at(-1);
  return {
    objects: shown.filter((item) => typeof item !== 'string'),
    commonPrefixes: shown.filter((item) => typeof item === 'string'),
    next: items.length <= limit || last === undefined ? null : placeOf(last),
  };
}

/**
 * Returns the position after which a listing resumes. A marker inside a common prefix skips that whole prefix, which
 * does not sort after the marker. Source: [S3] "ListObjects".
 */
export function resolveMarker(
  marker: string,
  { prefix, delimiter }: Pick<KeysRequest, 'prefix' | 'delimiter'>,
): ListPlace {
  const at = delimiter === null || !marker.startsWith(prefix) ? -1 : marker.indexOf(delimiter, prefix.length);
  return at < 0
    ? { kind: 'key', text: marker }
    : { kind: 'group', text: marker.slice(0, at + (delimiter?.length ?? 0)) };
}

function textOf(item: ListedKey | string): string {
  return typeof item === 'string' ? item : item.key;
}

function placeOf(item: ListedKey | string): ListPlace {
  return typeof item === 'string' ? { kind: 'group', text: item } : { kind: 'key', text: item.key };
}

/** Undefined: nothing can be behind it. */
function behindPlace(start: string, { kind, text }: ListPlace): From | undefined {
  if (kind === 'key') return { name: start + text, isInclusive: false };
  const next = behindPrefix(start + text);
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
  /** The last of the page, when more follows. A group has no version. */
  readonly next: { readonly key: string; readonly versionId: string | null } | null;
}

export interface VersionsRequest extends Omit<KeysRequest, 'after'> {
  /** Only what is behind it: behind that version, or behind all of the key's. */
  readonly after: { readonly key: string; readonly versionId: string | null } | null;
}

/** Latest versions and filed ones, merged by key, newest first. Rejects with a DhtError. */
export async function listVersions(
  registers: Pick<ObjectService, 'list'>,
  { bucket, prefix, delimiter, limit, after }: VersionsRequest,
): Promise<VersionsPage> {
  const versions: ListedVersion[] = [];
  const commonPrefixes: string[] = [];
  const none: VersionsPage = { versions, commonPrefixes, next: null };
  if (limit === 0) return none;
  const pageLimit = Math.min(limit + 1, LIST_PAGE_MAX);
  const latest = new Walk(registers, { start: `${bucket}/`, prefix, keyEnd: null, pageLimit });
  const filed = new Walk(registers, { start: `${VERSION_PREFIX}${bucket}/`, prefix, keyEnd: KEY_END, pageLimit });
  const resumed = after !== null && after.versionId !== null ? after : null;
  if (after !== null) {
    const place = resolveMarker(after.key, { prefix, delimiter });
    const next = place.kind === 'group' ? behindPrefix(place.text) : resumed === null ? `${after.key}\x01` : after.key;
    if (next === null) return none;
    latest.skipTo(next);
    filed.skipTo(next);
  }
  let last: VersionsPage['next'] = null;
  let presentKey: string | null = null;
  let presentIds = new Set<string>();
  let newestClock = 0;
  let isResumed = resumed === null;
  for (;;) {
    // A write copies the current version to the noncurrent range and then replaces it. Reading that range after each
    // page of current versions finds the version in at least one of the two.
    const pagesBefore = latest.pagesRead;
    const ofLatest = await latest.head();
    if (latest.pagesRead > pagesBefore) filed.discardPage();
    const ofFiled = await filed.head();
    const isFiledNext = ofFiled !== null && (ofLatest === null || compareNames(ofFiled.key, ofLatest.key) < 0);
    const item = isFiledNext ? ofFiled : ofLatest;
    // A deleted null version has left no position. Like MinIO, list the key again rather than omit its older versions.
    if (!isResumed && resumed?.versionId === NULL_VERSION && item?.key !== resumed.key) {
      const keyStart = { key: resumed.key, versionId: idOf(Number.MAX_SAFE_INTEGER) };
      return await listVersions(registers, { bucket, prefix, delimiter, limit, after: keyStart });
    }
    if (item === null) return none;
    const { key, record } = item;
    const at = delimiter === null ? -1 : key.indexOf(delimiter, prefix.length);
    const group = at < 0 || delimiter === null ? null : key.slice(0, at + delimiter.length);
    if (versions.length + commonPrefixes.length === limit) {
      const isShown = group === null && presentKey === key && presentIds.has(versionIdOf(record));
      if (!isShown) return { versions, commonPrefixes, next: last };
    }
    if (group !== null) {
      commonPrefixes.push(group);
      last = { key: group, versionId: null };
      const next = behindPrefix(group);
      if (next === null) return none;
      latest.skipTo(next);
      filed.skipTo(next);
      continue;
    }
    (isFiledNext ? filed : latest).take();
    const isFirst = presentKey !== key;
    if (isFirst) {
      presentIds = new Set();
      newestClock = clockOf(record);
    }
    presentKey = key;
    const versionId = versionIdOf(record);
    // A crash left it twice.
    if (presentIds.has(versionId)) continue;
    // Written after the current version was read; it would be listed out of order.
    if (clockOf(record) > newestClock) continue;
    presentIds.add(versionId);
    if (!isResumed && resumed?.key === key) {
      const { versionId: lastShown } = resumed;
      isResumed = versionId === lastShown;
      // The marker's version may have been deleted, but its ID is its clock.
      if (isResumed || lastShown === NULL_VERSION || idOf(clockOf(record)) > (lastShown ?? '')) continue;
    }
    versions.push({ key, versionId, isLatest: isFirst, isMarker: isMarker(record), record });
    last = { key, versionId };
  }
}

interface WalkOptions {
  /** What comes before the keys. */
  readonly start: string;
  readonly prefix: string;
  /** What ends a key in the name; null: nothing follows it. */
  readonly keyEnd: string | null;
  readonly pageLimit: number;
}

/** Registers below a start in the order of their keys, read page by page. */
class Walk {
  readonly #registers: Pick<ObjectService, 'list'>;
  readonly #options: WalkOptions;
  #objects: readonly ListedObject[] = [];
  #at = 0;
  #cursor: string | null = null;
  #from: NonNullable<From> | null = null;
  #isRead = false;
  /** Where the entries that were neither taken nor skipped begin. */
  #position: NonNullable<From> | null = null;
  pagesRead = 0;

  constructor(registers: Pick<ObjectService, 'list'>, options: WalkOptions) {
    this.#registers = registers;
    this.#options = options;
  }

  /** Null at the end. */
  async head(): Promise<ListedKey | null> {
    for (;;) {
      const object = this.#objects[this.#at];
      if (object?.record !== undefined) return { key: this.#keyOf(object.name), record: object.record };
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

  /** Goes on with the first key that isn't before this one. */
  skipTo(key: string): void {
    this.#position = { name: this.#options.start + key, isInclusive: true };
    const isBefore = ({ name }: ListedObject): boolean => compareNames(this.#keyOf(name), key) < 0;
    const left = this.#objects.slice(this.#at).findIndex((object) => !isBefore(object));
    this.#at = left < 0 ? this.#objects.length : this.#at + left;
    if (left >= 0 || (this.#isRead && this.#cursor === null)) return;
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

  #keyOf(name: string): string {
    const { start, keyEnd } = this.#options;
    const key = name.slice(start.length);
    return keyEnd === null ? key : key.slice(0, key.lastIndexOf(keyEnd));
  }
}
