/** The S3 client for one bucket of a replication target, with the reads that only replication needs. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_OBJECT_KEY_BYTES } from '../../common/domain/limits.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { ByteRange } from '../../common/domain/registers/object-operation.ts';
import type { HttpClientResponse } from '../../common/ports/http-client.ts';
import { listVersionPages, MAX_EMPTY_PAGES } from '../../common/s3-client/listing.ts';
import { S3Client, type S3ClientDeps } from '../../common/s3-client/s3-client.ts';
import { ignoreCode, ignoreStatus, isResponse, isTransient, S3ClientError } from '../../common/s3-client/s3-error.ts';
import type { AccessKey } from '../../common/s3-client/signing.ts';
import { acceptStoredEncoding, headStoredObject } from '../../common/s3-client/stored-object.ts';
import { getChildText } from '../../common/s3-client/xml-response.ts';
import type { Tags } from '../../model/records/object-version.ts';
import { decodeFields, formatTags, mayHaveTags, TAGS, type DecodedCopy } from './copy-fields.ts';

export interface TargetConnection {
  /** An origin, such as `https://s3.example.com`. */
  readonly endpoint: string;
  readonly region: string;
  readonly key: AccessKey;
}

export interface KeyState {
  /** The headers of the current object, or null if there is none. */
  readonly object: HttpClientResponse['headers'] | null;
  readonly hasDeleteMarker: boolean;
}

/** A listing's position. It travels in the cursor, because each page may be requested through another node. */
interface ListingPosition {
  /** Consecutive truncated pages without objects. */
  readonly emptyPages: number;
  readonly lastKey: string;
  readonly token: string;
}

/**
 * The longest range that `getRange` can read. The HTTP client must buffer responses of this size. A restore reads a
 * whole part at once, because replicas abort an upload that pauses for a slow link.
 */
export const MAX_RANGE_BYTES = 8 * 2 ** 20;
/** Errors about the data, the space or the credentials, which other headers would not prevent. */
const OTHER_CAUSES =
  /Quota|cap exceeded|Digest|Checksum|SHA256Mismatch|EntityToo|InvalidPart|AccessKeyId|TimeTooSkewed/i;
const LOOKUP_PAGE_SIZE = 10;
const IDLE_TIMEOUT_MS = 20_000;
/** A target may assemble a large object before it responds. */
const WRITE_IDLE_TIMEOUT_MS = 90_000;

/** Every method throws S3ClientError. */
export class TargetClient extends S3Client {
  readonly bucketUrl: string;

  /** @param bucket - Empty for `checkAccessKey`. */
  constructor(deps: S3ClientDeps, { endpoint, region, key }: TargetConnection, bucket: string) {
    super(deps, {
      pickEndpoint: () => endpoint,
      credential: { key, region },
      bucket,
      idleTimeoutMs: IDLE_TIMEOUT_MS,
      writeIdleTimeoutMs: WRITE_IDLE_TIMEOUT_MS,
    });
    this.bucketUrl = `${endpoint}/${bucket}`;
  }

  /** A key that is limited to one bucket may not list buckets, but AccessDenied shows that its signature is valid. */
  async checkAccessKey(): Promise<void> {
    await this.sendForXml('ListAllMyBucketsResult', 'GET', { path: '' }).catch(ignoreCode('AccessDenied'));
  }

  /** Whether the error concerns only its object: the target is not throttling, and it still serves the bucket. */
  async isObjectError(error: unknown): Promise<boolean> {
    return error instanceof S3ClientError && !isThrottling(error) && (await this.isServing());
  }

  isServing(): Promise<boolean> {
    return this.listObjects(null, 1).then(Boolean, () => false);
  }

  /**
   * Whether the target stores keys as file paths, as MinIO does, so that an object `a` can hide `a/b` from every
   * listing. Such a target rejects a prefix with an empty segment. Unlike a Server header, that survives a proxy.
   */
  async canHideKeys(): Promise<boolean> {
    return (await this.listObjects(null, 1, { prefix: 'dht//' }).catch(ignoreStatus(400))) === null;
  }

  /** Returns the destination ARNs of the bucket's own replication rules, or none if the target discloses none. */
  async listReplicationDestinations(): Promise<string[]> {
    // The setting may be absent, unsupported or forbidden. Any other error says nothing about it.
    const root = await this.sendForXml('ReplicationConfiguration', 'GET', { path: '', query: { replication: '' } })
      .catch(ignoreStatus(404))
      .catch(ignoreCode('AccessDenied'))
      .catch(ignoreUnsupported);
    return (root?.children ?? []).flatMap(({ children }) => children.map((child) => getChildText(child, 'Bucket')));
  }

  /** Returns the object's headers, or null if it does not exist or if the target rejects its key as invalid. */
  async headObject(key: string): Promise<HttpClientResponse['headers'] | null> {
    return (await this.inspectKey(key)).object;
  }

  /** Like `headObject`, but also tells whether the key's current version is a delete marker. */
  async inspectKey(key: string): Promise<KeyState> {
    try {
      const object = await headStoredObject(this, { path: key });
      return { object: isDirectory(key, object) ? null : object, hasDeleteMarker: false };
    } catch (error) {
      if (isResponse(error, 404, 400)) return { object: null, hasDeleteMarker: error.isDeleteMarker };
      throw error;
    }
  }

  /**
   * Describes the delete marker that is the key's current version.
   *
   * @returns Its time in Unix milliseconds, and the headers of the newest object below it, if any. Null if the target
   *   does not disclose them.
   */
  async describeDeletion(
    key: string,
  ): Promise<{ readonly deletedMs: number; readonly object: KeyState['object'] } | null> {
    const filter = { prefix: key, 'max-keys': String(LOOKUP_PAGE_SIZE) };
    try {
      const page = await listVersionPages({ client: this, bucket: '', filter }).next();
      const versions = page.done === true ? [] : page.value.filter((version) => version.key === key);
      const marker = versions.find(({ isLatest }) => isLatest);
      if (marker === undefined) return null;
      const versionId = versions.find(({ isMarker }) => !isMarker)?.versionId;
      const response = versionId === undefined ? null : await this.send('HEAD', { path: key, query: { versionId } });
      return { deletedMs: marker.modifiedMs, object: response?.headers ?? null };
    } catch (error) {
      return ignoreStatus(403, 501)(error);
    }
  }

  /** Whether the key has an object or a delete marker. A key that the target rejects or forbids has neither. */
  async hasVersions(key: string): Promise<boolean> {
    try {
      return !isDirectory(key, (await this.send('HEAD', { path: key })).headers);
    } catch (error) {
      if (isResponse(error, 400, 403, 404, 405)) return error.isDeleteMarker;
      throw error;
    }
  }

  /** Whether a listing of the whole bucket shows the key. A prefix could reveal a key that such a listing omits. */
  async isListed(key: string): Promise<boolean> {
    const filter = { 'start-after': getPrecedingKey(key) };
    let cursor: string | null = null;
    do {
      const { objects, next } = await this.listObjects(cursor, LOOKUP_PAGE_SIZE, filter);
      if (objects.some((object) => object.key === key)) return true;
      cursor = compareNames(objects.at(-1)?.key ?? '', key) < 0 ? next : null;
    } while (cursor !== null);
    return false;
  }

  /** Reads a nonempty range of the object that has these headers. Fails with status 412 if its ETag has changed. */
  async getRange(key: string, copy: HttpClientResponse['headers'], { offset, length }: ByteRange): Promise<Buffer> {
    const etag = copy.get('etag') ?? '';
    const headers = {
      range: `bytes=${offset}-${offset + length - 1}`,
      'if-match': etag,
      ...acceptStoredEncoding(copy),
    };
    const response = await this.getObject({ path: key, headers });
    // Some targets ignore If-Match.
    if (response.headers.get('etag') !== etag)
      throw new S3ClientError('the copy changed while it was read', { status: 412 });
    const start = /^bytes (\d+)-/.exec(response.headers.get('content-range') ?? '')?.[1] ?? '0';
    if (Number(start) !== offset || response.body.length !== length)
      throw new S3ClientError('the response does not contain the requested range');
    return response.body;
  }

  /**
   * Returns what a restore would find for the object that has these headers. Uploads and comparisons check the same.
   *
   * @param requiresPermission - Fails if the key may not read tags, instead of taking them for lost.
   */
  async readFields(key: string, copy: HttpClientResponse['headers'], requiresPermission = false): Promise<DecodedCopy> {
    const decoded = decodeFields(copy);
    if (!mayHaveTags(copy) || decoded.carried.includes(TAGS)) return decoded;
    const request = this.getTags(key).catch(ignoreUnsupported);
    const tags = formatTags((await (requiresPermission ? request : request.catch(ignoreStatus(403)))) ?? []);
    return tags === '' ? decoded : { ...decoded, fields: new Map(decoded.fields).set(TAGS, tags) };
  }

  async getTags(key: string): Promise<Tags> {
    const root = await this.sendForXml('Tagging', 'GET', { path: key, query: { tagging: '' } });
    const tags = root.children.flatMap(({ children }) => children);
    return tags.map((tag) => [getChildText(tag, 'Key'), getChildText(tag, 'Value')]);
  }

  /** Returns one page of objects. `cursor` is null for the first page, and `next` is null on the last. */
  async listObjects(
    cursor: string | null,
    limit: number,
    filter: { readonly prefix?: string; readonly 'start-after'?: string } = {},
  ): Promise<{ objects: { key: string; size: number }[]; next: string | null }> {
    const position = cursor === null ? null : parseCursor(cursor);
    const query = {
      'list-type': '2',
      'encoding-type': 'url',
      'max-keys': String(limit),
      ...filter,
      ...(position !== null && { 'continuation-token': position.token }),
    };
    const root = await this.sendForXml('ListBucketResult', 'GET', { path: '', query });
    // Unlike in an import, a malformed entry must not fail the listing, or it would block the restore of all others.
    const isEncoded = getChildText(root, 'EncodingType') === 'url';
    const decode = (key: string): string => (isEncoded ? decodeListedKey(key) : key);
    const objects = root.children
      .filter(({ name }) => name === 'Contents')
      .map((entry) => ({ key: decode(getChildText(entry, 'Key')), size: Number(getChildText(entry, 'Size')) || 0 }));
    if (getChildText(root, 'IsTruncated') !== 'true') return { objects, next: null };
    const token = getChildText(root, 'NextContinuationToken');
    return { objects, next: advanceCursor(position, objects.at(-1)?.key, token) };
  }
}

export function isThrottling(error: unknown): boolean {
  return isResponse(error, 429, 503);
}

/** Whether the target may have rejected a write for its headers. Some report an odd value as a wrong signature. */
export function isRejection(error: unknown): error is S3ClientError {
  return isResponse(error, 400, 403, 413, 431, 501) && !isTransient(error) && !OTHER_CAUSES.test(error.message);
}

/** In a versioned bucket, SeaweedFS describes the directory "a/" in response to a request for "a". */
function isDirectory(key: string, headers: HttpClientResponse['headers']): boolean {
  return !key.endsWith('/') && headers.get('etag') === '""' && headers.get('content-length') === '0';
}

/** A target that does not know a query parameter may ignore it, and return the listing or the object. */
function ignoreUnsupported(error: unknown): null {
  if (isTransient(error)) throw error;
  return ignoreStatus(200, 400, 405, 501)(error);
}

/** SeaweedFS leaves "&" unencoded in the name of a directory. */
function decodeListedKey(key: string): string {
  return new URLSearchParams(`key=${key.replaceAll('&', '%26')}`).get('key') ?? '';
}

/** Returns a valid key that sorts shortly before this one, or "". */
function getPrecedingKey(key: string): string {
  const characters = Array.from(key);
  const last = characters.pop()?.codePointAt(0) ?? 0;
  // These have no predecessor that XML can carry.
  if (last <= 0x20 || last === 0xe000 || last === 0x10000) return characters.join('');
  // "/" precedes "0", but would name a directory.
  const previous = characters.join('') + (last === 0x30 ? '.' : String.fromCodePoint(last - 1));
  return Buffer.byteLength(previous) + 4 > MAX_OBJECT_KEY_BYTES ? previous : `${previous}\u{10fffd}`;
}

/** Returns `EMPTY_PAGES:KEY_LENGTH:KEYTOKEN`. @throws S3ClientError if the listing could go on forever. */
function advanceCursor(previous: ListingPosition | null, lastKey: string | undefined, token: string): string {
  if (token === '' || token === previous?.token)
    throw new S3ClientError('the listing has no usable continuation token');
  const previousKey = previous?.lastKey ?? '';
  const emptyPages = lastKey === undefined ? (previous?.emptyPages ?? 0) + 1 : 0;
  if (lastKey === undefined ? emptyPages > MAX_EMPTY_PAGES : !mayFollow(lastKey, previousKey))
    throw new S3ClientError('the listing does not advance');
  const key = lastKey ?? previousKey;
  return `${emptyPages}:${key.length}:${key}${token}`;
}

/** A target with directories lists "a/b" before "a-b", unlike S3. */
function mayFollow(key: string, previous: string): boolean {
  return compareNames(key, previous) > 0 || compareNames(key.replaceAll('/', '\0'), previous.replaceAll('/', '\0')) > 0;
}

function parseCursor(cursor: string): ListingPosition {
  const [, emptyPages, keyLength, rest] = /^(\d+):(\d+):(.+)$/s.exec(cursor) ?? [];
  if (rest === undefined) throw new DhtError('DHT_ERR_REQUEST_INVALID', 'Expected the cursor of a previous page.');
  const length = Number(keyLength);
  return { emptyPages: Number(emptyPages), lastKey: rest.slice(0, length), token: rest.slice(length) };
}
