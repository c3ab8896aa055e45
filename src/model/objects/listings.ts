/**
 * Lists objects and versions. A page reads one extra entry so that its truncation is exact. The next page
 * resumes after the last entry by name and sequence number, regardless of concurrent writes.
 */
import pMap from 'p-map';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_OBJECT_KEY_BYTES, SKIP_PAGE_SIZE } from '../../common/domain/limits.ts';
import {
  encodeCursor,
  findCommonPrefix,
  getResumeBound,
  parseCursor,
  type ListLowerBound,
  type ListPosition,
} from '../../common/domain/registers/list-cursor.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import { createNoSuchBucketError } from '../../common/domain/errors/model-error.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import {
  throwIfDisconnected,
  type ListOutcome,
  type ListRequest,
  type IsClientWaiting,
  type Meta,
} from '../../common/domain/registers/object-operation.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import { isReservedName } from '../../common/domain/registers/reserved-name.ts';
import { takeAll } from '../../common/domain/take-all.ts';
import type { Authorization } from '../../iam/access/decision.ts';
import { splitName, type Bucket } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
import { FIRST_CLIENT_NAME } from '../../documents/reserved-names.ts';
import type { Ciphers } from '../encryption/object-cipher.ts';
import type { ObjectVersion, Version } from '../records/object-version.ts';
import { decodeHead } from '../records/record-codec.ts';
import { EMPTY_HEAD, isBuiltIn, isInBucket, type Head } from '../records/records.ts';
import { readPage, stopOnDisconnect } from '../records/scan.ts';
import { isWellFormedVersionId, NULL_VERSION_ID, parseVersionId, type Seq } from '../records/seq.ts';
import { KeyRegisters } from '../transaction/key-registers.ts';
import { checkMissingVersionId } from '../transaction/plans.ts';
import { getBucketPrefix } from './authorizer.ts';
import { VersionRowScanner, type KeySelection } from './noncurrent-versions.ts';
import { revealDigests, toUnverified } from './object-reader.ts';
import { describeLostHead } from '../records/lost-versions.ts';

export interface ListingsDeps {
  readonly registers: Registers;
  readonly buckets: Pick<Buckets, 'find' | 'getIdState' | 'checkNotDeleted'>;
  readonly ciphers: Ciphers;
}

export interface ListPageRequest {
  readonly prefix: string;
  readonly delimiter: string | null;
  /** Maximum entries and common prefixes combined, at most MAX_LIST_PAGE_SIZE. */
  readonly limit: number;
  /** Keeps the user metadata of keys and versions, which can take 100 KiB of heap per entry. */
  readonly includesMetadata?: boolean;
  /** Replaces the user metadata, if there is any, with a short summary. Ignored with `includesMetadata`. */
  readonly summarizeMetadata?: (meta: Meta) => Meta;
  /** The listing fails once this returns false. It may have to skip any number of invisible keys. */
  readonly isClientWaiting?: IsClientWaiting;
}

interface ListedEntry<V extends Version> {
  /** Its ETag is in plaintext. It has user metadata only on request and, if encrypted, an empty checksum value. */
  readonly version: V;
  /** The `x-dht-version` token of the key's current version. */
  readonly revision: string;
}

export interface KeysRequest extends ListPageRequest {
  /** Exclusive start position: a key or a common prefix. */
  readonly after: ListPosition | null;
}

export interface ListedKey extends ListedEntry<ObjectVersion> {
  readonly key: string;
}

export interface KeysPage {
  readonly objects: ListedKey[];
  readonly commonPrefixes: readonly string[];
  /** The last entry, if the page is truncated. */
  readonly next: ListPosition | null;
}

/** A version or, if the ID is null, a common prefix or all versions of a key. */
export interface VersionMarker {
  readonly key: string;
  readonly versionId: string | null;
}

export interface VersionsRequest extends ListPageRequest {
  /** Exclusive start position. It need not exist. */
  readonly after: VersionMarker | null;
}

export interface VersionListEntry extends ListedEntry<Version> {
  readonly key: string;
  readonly isLatest: boolean;
}

export interface VersionsPage {
  readonly versions: readonly VersionListEntry[];
  readonly commonPrefixes: readonly string[];
  /** The last entry, if the page is truncated. */
  readonly next: VersionMarker | null;
}

export interface NamesRequest extends ListPageRequest {
  /** The cursor of the previous page (list-cursor.ts), or null for the first page. */
  readonly cursor: string | null;
  /** For a prefix that spans buckets. Returns the "bucket/" prefixes among the names that the caller may not list. */
  readonly findUnlistable?: (names: readonly string[]) => Promise<ReadonlySet<string>>;
}

export interface ListedName extends ListedEntry<ObjectVersion> {
  /** The full name, including any bucket. */
  readonly name: string;
}

export interface NamesPage {
  readonly objects: readonly ListedName[];
  readonly commonPrefixes: readonly string[];
  /** Null on the last page. */
  readonly cursor: string | null;
}

/** A key with at least one version, or a common prefix if `head` is null. */
interface HeadEntry {
  /** Includes the bucket. */
  readonly name: string;
  readonly head: Head | null;
  /** The head is a stand-in for a lost record. */
  readonly isLost?: boolean;
}

/** Selects heads of one bucket. With `includesHidden`, also those whose current version is a delete marker. */
interface HeadQuery extends KeySelection, Required<Pick<ListRequest, 'from' | 'limit' | 'includesHidden'>> {
  readonly bucket: Bucket;
  readonly lister?: Pick<Registers, 'list'>;
}

const LOOKUP_CONCURRENCY = 16;

/** Every method throws DhtError if a token range has no quorum or the request is invalid. */
export class Listings {
  readonly #deps: ListingsDeps;
  readonly #lister: Pick<Registers, 'list'>;

  constructor(deps: ListingsDeps) {
    this.#deps = deps;
    this.#lister = reduceUserMetadata(deps.registers);
  }

  /** Lists one page of the current objects in the authorized bucket. @throws ModelError NoSuchBucket. */
  async listKeys(authz: Authorization, request: KeysRequest): Promise<KeysPage> {
    const { delimiter, limit } = request;
    const after = request.after && resolvePosition(request.after, request);
    const bucket = await this.#getBucket(authz);
    const root = `${bucket.name}/`;
    const from = after && getResumeBound({ ...after, text: root + after.text });
    const query = {
      bucket,
      prefix: root + request.prefix,
      delimiter,
      from,
      limit: limit + 1,
      includesHidden: false,
      lister: this.#selectLister(request),
    };
    const entries: HeadEntry[] = [];
    if (limit > 0) for await (const page of this.#scanVisible(query)) if (entries.push(...takeAll(page)) > limit) break;
    const last = entries.splice(limit).length > 0 ? entries.at(-1) : undefined;
    const commonPrefixes = entries.filter(({ head }) => head === null).map(({ name }) => name.slice(root.length));
    const objects = takeAll(await this.#toListedNames(takeAll(entries)));
    return {
      objects: objects.map(({ name, version, revision }) => ({ key: name.slice(root.length), version, revision })),
      commonPrefixes,
      next: last ? { kind: last.head === null ? 'prefix' : 'name', text: last.name.slice(root.length) } : null,
    };
  }

  /**
   * Lists one page of the versions and delete markers in the authorized bucket, by key and then newest first.
   *
   * @throws ModelError NoSuchBucket, or InvalidArgument for a malformed version ID in the marker.
   */
  async listVersions(authz: Authorization, request: VersionsRequest): Promise<VersionsPage> {
    const bucket = await this.#getBucket(authz);
    await this.#checkMarker(bucket, request);
    const versions: VersionListEntry[] = [];
    const commonPrefixes: string[] = [];
    const countFree = (): number => request.limit - versions.length - commonPrefixes.length;
    let last: VersionMarker | null = null;
    if (request.limit === 0) return { versions, commonPrefixes, next: null };
    for await (const entry of this.#scanVersions(bucket, request, countFree)) {
      if (countFree() === 0) return { versions, commonPrefixes, next: last };
      if (typeof entry === 'string') {
        commonPrefixes.push(entry);
        last = { key: entry, versionId: null };
      } else {
        versions.push({ ...entry, version: await this.#reveal(`${bucket.name}/${entry.key}`, entry.version) });
        last = { key: entry.key, versionId: entry.version.id };
      }
    }
    return { versions, commonPrefixes, next: null };
  }

  /**
   * Lists one page of current objects by full name. The entries and the cursor depend only on what the caller may list,
   * whatever cursor the request has.
   */
  async listNames(authz: Authorization, request: NamesRequest): Promise<NamesPage> {
    const { prefix, limit, cursor } = request;
    if (isReservedName(prefix)) return { objects: [], commonPrefixes: [], cursor: null };
    const position = cursor === null ? null : parseCursor(cursor);
    if (cursor !== null && position === null) throw new DhtError('DHT_ERR_REQUEST_INVALID', 'The cursor is invalid.');
    const isFromStart = position === null || position.text === '' || isReservedName(position.text);
    const start = isFromStart ? null : encodeCursor(resolvePosition(position, request));
    const entries = await this.#findNames(authz, { ...request, limit: limit + 1, cursor: start });
    if (authz.bucketId !== undefined && entries.some(lacksBucketId))
      await this.#deps.buckets.checkNotDeleted({ name: authz.bucket ?? '', id: authz.bucketId });
    const listed = entries.slice(0, limit);
    const last = entries.length > limit ? listed.at(-1) : undefined;
    return {
      objects: await this.#toListedNames(listed),
      commonPrefixes: listed.flatMap(({ name, head }) => (head === null ? [name] : [])),
      cursor: last ? encodeCursor({ kind: last.head === null ? 'prefix' : 'name', text: last.name }) : null,
    };
  }

  /** Returns at least `limit` entries that the caller may list, unless there are fewer. */
  async #findNames(authz: Authorization, request: NamesRequest): Promise<readonly HeadEntry[]> {
    const { prefix, delimiter, findUnlistable } = request;
    const found: HeadEntry[] = [];
    let { limit, cursor } = request;
    do {
      throwIfDisconnected(request.isClientWaiting);
      const page = await this.#readHeads({ prefix, delimiter, limit, cursor, from: FIRST_CLIENT_NAME });
      const hidden = (await findUnlistable?.(page.entries.map(({ name }) => name))) ?? new Set();
      const listable = page.entries.filter(({ name }) => !hidden.has(getBucketPrefix(name)));
      found.push(...(await this.#filterNames(authz, request, listable)));
      const lastBucket = getBucketPrefix(parseCursor(page.cursor ?? '')?.text ?? '');
      cursor = hidden.has(lastBucket) ? encodeCursor({ kind: 'prefix', text: lastBucket }) : page.cursor;
      limit = Math.max(limit, SKIP_PAGE_SIZE);
    } while (cursor !== null && found.length < request.limit);
    return found;
  }

  /** Removes the keys of deleted buckets, and the common prefixes behind which the caller may list nothing. */
  #filterNames(authz: Authorization, request: NamesRequest, entries: readonly HeadEntry[]): Promise<HeadEntry[]> {
    const verdicts = new Map<string, Promise<boolean>>();
    return filterConcurrently(entries, async ({ name, head }) => {
      // A common prefix can end inside the name of a bucket.
      if (head === null && request.findUnlistable !== undefined && !name.includes('/')) {
        const probe = { ...request, prefix: name, delimiter: '/', limit: 1, cursor: null };
        return (await this.#findNames(authz, probe)).length > 0;
      }
      const bucketName = splitName(name)?.bucket;
      if (bucketName === undefined || (head !== null && isBuiltIn(head.bucket))) return true;
      // The keys of a bucket whose record is lost are hidden.
      if (head === null) return (await this.#isNamePrefixVisible(bucketName, name).catch(ignoreLost)) ?? false;
      const { id } = head.bucket;
      const verdict =
        verdicts.get(bucketName + id) ??
        this.#isBucketIdVisible(authz, bucketName, id).catch((error: unknown) => ignoreLost(error) ?? false);
      verdicts.set(bucketName + id, verdict);
      return await verdict;
    });
  }

  #selectLister({ includesMetadata, summarizeMetadata, isClientWaiting }: ListPageRequest): Pick<Registers, 'list'> {
    const { registers } = this.#deps;
    const lister = includesMetadata === true ? registers : reduceUserMetadata(registers, summarizeMetadata);
    return stopOnDisconnect(lister, isClientWaiting);
  }

  async #getBucket({ bucket: name, bucketId }: Authorization): Promise<Bucket> {
    const bucket = await this.#deps.buckets.find(name ?? '');
    if (bucket === null || bucket.id !== (bucketId ?? bucket.id)) throw createNoSuchBucketError(name ?? '');
    return bucket;
  }

  /** Yields the versions and common prefixes after the marker. @param countFree - Entries that still fit the page. */
  async *#scanVersions(
    bucket: Bucket,
    request: VersionsRequest,
    countFree: () => number,
  ): AsyncGenerator<VersionListEntry | string, void> {
    const { delimiter, after } = request;
    const root = `${bucket.name}/`;
    const selection = { prefix: root + request.prefix, delimiter };
    // One entry proves truncation. Another makes up for the marker's key, or for a row whose deletion is pending.
    const getLimit = (): number => countFree() + 2;
    const from = after && getVersionsBound(root, after, request);
    const lister = this.#selectLister(request);
    const query = { ...selection, bucket, from, limit: getLimit(), includesHidden: true, lister };
    for await (const entries of this.#scanVisible(query)) {
      // Rows that were read before these heads could lack a version that has become noncurrent since.
      const rows = new VersionRowScanner(lister);
      const lastWithRows = entries.findLast(({ head }) => (head?.current?.prev ?? null) !== null);
      for (const entry of entries) {
        const { name, head } = entry;
        const key = name.slice(root.length);
        if (head === null) {
          yield key;
          continue;
        }
        const { current, revision } = head;
        const below = key === after?.key ? await this.#findMarkerSeq({ ...entry, head }, after.versionId) : null;
        if (current !== null && (below === null || current.seq < below))
          yield { key, version: current, revision, isLatest: true };
        const readAhead = entry === lastWithRows ? null : selection;
        for await (const version of rows.scan(name, head, { below, getLimit, readAhead, includesLost: true }))
          yield { key, version: entry.isLost === true ? toUnverified(version) : version, revision, isLatest: false };
      }
    }
  }

  /** Only a key with imported versions can have a version ID of an unknown form. */
  async #checkMarker(bucket: Bucket, { after: marker, prefix, delimiter }: VersionsRequest): Promise<void> {
    if (marker === null || marker.versionId === null || isWellFormedVersionId(marker.versionId)) return;
    // The error must not depend on a key that the listing would not show.
    const isListed = marker.key.startsWith(prefix) && findCommonPrefix(marker.key, prefix, delimiter) === null;
    const key = new KeyRegisters(this.#deps.registers, `${bucket.name}/${marker.key}`);
    const canExist = Buffer.byteLength(marker.key) <= MAX_OBJECT_KEY_BYTES;
    const snapshot = isListed && canExist ? await key.readHead().catch(ignoreLost) : { head: EMPTY_HEAD };
    if (snapshot !== null) checkMissingVersionId(snapshot.head, marker.versionId);
  }

  /**
   * Returns the sequence number of a version that may have been deleted. Returns null if it cannot be determined; the
   * key is then listed from its start, because repeating versions is safer than omitting them.
   */
  async #findMarkerSeq({ name, head, isLost }: HeadEntry & { head: Head }, id: string | null): Promise<Seq | null> {
    if (id === null) return null;
    if (id === head.current?.id) return head.current.seq;
    const key = new KeyRegisters(this.#deps.registers, name);
    if (id === NULL_VERSION_ID) return isLost === true ? await key.findNullSeq() : head.nullSeq;
    const seq = parseVersionId(id);
    if (!head.hasAliases) return seq;
    // An alias is deleted with its version, and an ID imported from another cluster looks like a sequence number.
    const alias = await key.readAlias(id).catch(ignoreLost);
    if (alias !== null || seq === null) return alias;
    // A version whose row is lost is listed under the ID of its sequence number.
    const hasId = await key.readVersion(seq).then((version) => version?.id === id, ignoreLost);
    return hasId === false ? null : seq;
  }

  /** Like `#scanHeads`, but omits the common prefixes that contain no visible key. */
  async *#scanVisible(query: HeadQuery): AsyncGenerator<HeadEntry[], void> {
    const { bucket, includesHidden, lister } = query;
    // A head outlives its last version for as long as its events are undelivered.
    const needsProbes = hasPredecessors(bucket) || (includesHidden && bucket.subscriptions.length > 0);
    const isVisible = ({ name, head }: HeadEntry): Promise<boolean> | boolean =>
      head !== null || this.#hasVisibleKey(bucket, name, includesHidden, lister);
    for await (const entries of this.#scanHeads(query)) {
      const visible = needsProbes ? await filterConcurrently(entries, isVisible) : entries;
      if (entries.some(lacksBucketId)) await this.#deps.buckets.checkNotDeleted(bucket);
      yield visible;
    }
  }

  /** Yields pages of the bucket's keys and common prefixes, without the keys of other buckets that had its name. */
  async *#scanHeads({ bucket, lister, ...request }: HeadQuery): AsyncGenerator<HeadEntry[], void> {
    let cursor: string | null = null;
    do {
      // A further page is needed only behind invisible keys. Skipping those must not take a round per key.
      const limit: number = cursor === null ? request.limit : Math.max(request.limit, SKIP_PAGE_SIZE);
      const page = await this.#readHeads({ ...request, limit, cursor }, bucket.versioning !== 'off', lister);
      yield takeAll(page.entries).filter(({ head }) => head === null || isInBucket(head, bucket.id));
      ({ cursor } = page);
    } while (cursor !== null);
  }

  async #readHeads(
    request: ListRequest,
    isVersioned = false,
    lister = this.#lister,
  ): Promise<{ readonly entries: HeadEntry[]; readonly cursor: string | null }> {
    const { objects, commonPrefixes, cursor } = await readPage(lister, {
      ...request,
      records: 'all',
      includesCorrupt: true,
      includesUnavailable: true,
    });
    const entries: HeadEntry[] = commonPrefixes.map((name) => ({ name, head: null }));
    for (const { name, record, lostRecord } of takeAll(objects)) {
      const head = lostRecord ? describeLostHead(lostRecord, isVersioned) : record ? decodeHead(record) : EMPTY_HEAD;
      if (head.current !== null) entries.push({ name, head, isLost: lostRecord !== undefined });
    }
    if (commonPrefixes.length > 0) entries.sort((a, b) => compareNames(a.name, b.name));
    return { entries, cursor };
  }

  async #hasVisibleKey(
    bucket: Bucket,
    prefix: string,
    includesHidden: boolean,
    lister = this.#lister,
  ): Promise<boolean> {
    const query = { bucket, prefix, delimiter: null, from: null, limit: 1, includesHidden, lister };
    for await (const page of this.#scanHeads(query)) if (page.length > 0) return true;
    return false;
  }

  async #isNamePrefixVisible(bucketName: string, prefix: string): Promise<boolean> {
    const bucket = await this.#deps.buckets.find(bucketName);
    return bucket === null || !hasPredecessors(bucket) || (await this.#hasVisibleKey(bucket, prefix, false));
  }

  async #isBucketIdVisible({ bucketId }: Authorization, name: string, id: Seq): Promise<boolean> {
    if (bucketId !== undefined) return id === bucketId;
    const { buckets } = this.#deps;
    // The cache may predate the bucket.
    return (await buckets.find(name))?.id === id || (await buckets.getIdState(name, id)) === 'live';
  }

  async #toListedNames(entries: readonly HeadEntry[]): Promise<ListedName[]> {
    const objects: ListedName[] = [];
    for (const { name, head } of entries) {
      if (head?.current?.kind !== 'object') continue;
      const { current, revision } = head;
      const isEncrypted = current.content.encryption !== null;
      const version = isEncrypted ? await revealDigests(this.#deps.ciphers, name, current, null) : current;
      objects.push({ name, version, revision });
    }
    return objects;
  }

  async #reveal(name: string, version: Version): Promise<Version> {
    return version.kind === 'object' ? await revealDigests(this.#deps.ciphers, name, version, null) : version;
  }
}

/**
 * Returns the position after which a listing resumes. A marker inside a common prefix skips that whole prefix, which
 * does not sort after the marker. Otherwise, forged cursors could search the keys behind a common prefix, which a
 * policy on s3:delimiter may hide. Source: [S3] "ListObjects".
 */
function resolvePosition(position: ListPosition, { prefix, delimiter }: ListPageRequest): ListPosition {
  const commonPrefix = position.text.startsWith(prefix) ? findCommonPrefix(position.text, prefix, delimiter) : null;
  return commonPrefix === null ? position : { kind: 'prefix', text: commonPrefix };
}

/** Returns the lower bound of the heads after a marker. It includes the marker's key if older versions can follow. */
function getVersionsBound(root: string, { key, versionId }: VersionMarker, request: ListPageRequest): ListLowerBound {
  const { kind, text } = resolvePosition({ kind: 'name', text: key }, request);
  if (kind === 'name' && versionId !== null) return { name: root + key, isInclusive: true };
  return getResumeBound({ kind, text: root + text });
}

/** True for a common prefix, and for an object that was written to the built-in bucket. */
function lacksBucketId({ head }: HeadEntry): boolean {
  return head === null || isBuiltIn(head.bucket);
}

/** Whether the name had an earlier bucket. A write that lost to its deletion can have left a head behind. */
function hasPredecessors({ id, firstId }: Bucket): boolean {
  return firstId !== id;
}

/** Most listings do not show user metadata, and it can take 100 KiB of heap per record. */
function reduceUserMetadata(registers: Registers, summarize: (meta: Meta) => Meta = () => []): Pick<Registers, 'list'> {
  const reduce = (page: ListOutcome): ListOutcome => {
    if (page.kind === 'failed') return page;
    const objects = takeAll(page.objects).map((object) => {
      const { record } = object;
      if (record === undefined || record.meta.length === 0) return object;
      return { ...object, record: { ...record, meta: summarize(record.meta) } };
    });
    return { ...page, objects };
  };
  return { list: async (request) => reduce(await registers.list(request)) };
}

async function filterConcurrently<T>(
  items: readonly T[],
  predicate: (item: T) => Promise<boolean> | boolean,
): Promise<T[]> {
  const isKept = await pMap(items, predicate, { concurrency: LOOKUP_CONCURRENCY });
  return items.filter((_, i) => isKept[i]);
}
