/** The S3 requests that replication sends to a target, in path style. Nothing is retried here. */
import { hash } from 'node:crypto';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { compareNames } from '../../common/domain/name-order.ts';
import type { ByteRange } from '../../common/domain/object-operation.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { NoResponseError, type HttpClient, type HttpResponse } from '../../common/ports/http-client.ts';
import { encodeComponent, signWithAccessKey, type AccessKey, type S3Request } from '../../common/s3-client/signing.ts';
import { getChildText, parseXml, type XmlElement } from '../../common/s3-client/xml-response.ts';
import type { Tags } from '../records/object-version.ts';

export type Fields = Readonly<Record<string, string>>;

export interface TargetConnection {
  /** An origin, such as `https://s3.example.com`. */
  readonly endpoint: string;
  readonly region: string;
  readonly key: AccessKey;
}

export interface TargetClientDeps {
  readonly http: Pick<HttpClient, 'send'>;
  readonly clock: Clock;
}

/** The target rejected a request or did not respond. The message contains no secret. */
export class TargetError extends Error {
  override readonly name = 'TargetError';
  /** Null if there was no response. */
  readonly status: number | null;
  /** The S3 error code, or "". */
  readonly code: string;

  constructor(message: string, status: number | null = null, code = '') {
    super(message);
    this.status = status;
    this.code = code;
  }
}

interface Message {
  readonly query?: Fields;
  readonly headers?: Fields;
  readonly body?: Buffer;
}

/** A listing's position. It travels in the cursor, because each page may be requested through another node. */
interface ListingPosition {
  /** Consecutive truncated pages without objects. */
  readonly emptyPages: number;
  readonly lastKey: string;
  readonly token: string;
}

/** A target may return empty pages while it skips delete markers. */
const MAX_EMPTY_PAGES = 10_000;
/** The longest range that `getRange` can read. The HTTP client must buffer responses of this size. */
export const MAX_RANGE_BYTES = 4 * 2 ** 20;
const IDLE_TIMEOUT_MS = 20_000;
/** A target may assemble a large object before it responds. */
const WRITE_IDLE_TIMEOUT_MS = 90_000;
const MAX_ERROR_LENGTH = 300;

/** Every method throws TargetError. */
export class TargetClient {
  readonly #deps: TargetClientDeps;
  readonly #connection: TargetConnection;
  readonly #bucket: string;

  /** @param bucket - Empty for `checkAccessKey`. */
  constructor(deps: TargetClientDeps, connection: TargetConnection, bucket: string) {
    this.#deps = deps;
    this.#connection = connection;
    this.#bucket = bucket;
  }

  get bucketUrl(): string {
    return `${this.#connection.endpoint}/${this.#bucket}`;
  }

  /** A key that is limited to one bucket may not list buckets, but AccessDenied shows that its signature is valid. */
  async checkAccessKey(): Promise<void> {
    await this.#sendForXml('ListAllMyBucketsResult', 'GET', '', {}).catch((error: unknown) => {
      if (!(error instanceof TargetError) || error.code !== 'AccessDenied') throw error;
    });
  }

  /** Returns the destination ARNs of the bucket's own replication rules, or none if the target discloses none. */
  async listReplicationDestinations(): Promise<string[]> {
    const query = { replication: '' };
    const root = await this.#sendForXml('ReplicationConfiguration', 'GET', '', { query }).catch((error: unknown) => {
      if (error instanceof TargetError && isUndisclosed(error)) return null;
      throw error;
    });
    return (root?.children ?? []).flatMap(({ children }) => children.map((child) => getChildText(child, 'Bucket')));
  }

  /** Returns the object's headers, or null if it does not exist or if the target rejects its key as invalid. */
  async headObject(key: string): Promise<HttpResponse['headers'] | null> {
    try {
      return (await this.#send('HEAD', key, {})).headers;
    } catch (error) {
      if (error instanceof TargetError && (error.status === 404 || error.status === 400)) return null;
      throw error;
    }
  }

  /** Reads a nonempty range. Fails with status 412 if the object no longer has this ETag. */
  async getRange(key: string, etag: string, { offset, length }: ByteRange): Promise<Buffer> {
    const headers = { range: `bytes=${offset}-${offset + length - 1}`, 'if-match': etag };
    const response = await this.#send('GET', key, { headers });
    // Some targets ignore If-Match.
    if (response.headers.get('etag') !== etag) throw new TargetError('the copy changed while it was read', 412);
    const start = /^bytes (\d+)-/.exec(response.headers.get('content-range') ?? '')?.[1] ?? '0';
    if (Number(start) !== offset || response.body.length !== length)
      throw new TargetError('the response does not contain the requested range');
    return response.body;
  }

  async getTags(key: string): Promise<Tags> {
    const root = await this.#sendForXml('Tagging', 'GET', key, { query: { tagging: '' } });
    const tags = root.children.flatMap(({ children }) => children);
    return tags.map((tag) => [getChildText(tag, 'Key'), getChildText(tag, 'Value')]);
  }

  /** Returns the response headers. */
  async putObject(key: string, headers: Fields, body: Buffer): Promise<HttpResponse['headers']> {
    return (await this.#upload(key, { headers, body })).headers;
  }

  async deleteObject(key: string, versionId?: string): Promise<void> {
    await this.#send('DELETE', key, { query: versionId === undefined ? {} : { versionId } });
  }

  /** Returns the upload ID. */
  async createUpload(key: string, headers: Fields): Promise<string> {
    const message = { query: { uploads: '' }, headers };
    return getChildText(await this.#sendForXml('InitiateMultipartUploadResult', 'POST', key, message), 'UploadId');
  }

  /** Returns the response headers. */
  async uploadPart(key: string, uploadId: string, partNumber: number, body: Buffer): Promise<HttpResponse['headers']> {
    const { headers } = await this.#upload(key, { query: { uploadId, partNumber: String(partNumber) }, body });
    return headers;
  }

  async completeUpload(key: string, uploadId: string, etags: readonly string[]): Promise<void> {
    const parts = etags.map((etag, i) => `<Part><PartNumber>${i + 1}</PartNumber><ETag>${etag}</ETag></Part>`);
    const body = Buffer.from(`<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`);
    const message = { query: { uploadId }, headers: { 'content-type': 'application/xml' }, body };
    await this.#sendForXml('CompleteMultipartUploadResult', 'POST', key, message);
  }

  async abortUpload(key: string, uploadId: string): Promise<void> {
    await this.#send('DELETE', key, { query: { uploadId } });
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
    const root = await this.#sendForXml('ListBucketResult', 'GET', '', { query });
    const isEncoded = getChildText(root, 'EncodingType') === 'url';
    const decode = (key: string): string => (isEncoded ? (new URLSearchParams(`key=${key}`).get('key') ?? '') : key);
    const objects = root.children
      .filter(({ name }) => name === 'Contents')
      .map((entry) => ({ key: decode(getChildText(entry, 'Key')), size: Number(getChildText(entry, 'Size')) || 0 }));
    if (getChildText(root, 'IsTruncated') !== 'true') return { objects, next: null };
    const token = getChildText(root, 'NextContinuationToken');
    return { objects, next: advanceCursor(position, objects.at(-1)?.key, token) };
  }

  /** Buckets with Object Lock require Content-MD5. */
  async #upload(key: string, message: Message & { readonly body: Buffer }): Promise<HttpResponse> {
    const md5 = hash('md5', message.body, 'base64');
    const headers = { 'content-type': 'application/octet-stream', ...message.headers, 'content-md5': md5 };
    const response = await this.#send('PUT', key, { ...message, headers });
    // A proxy's page must not pass for a stored object.
    if (!response.headers.has('etag')) throw toTargetError(response);
    return response;
  }

  async #sendForXml(rootName: string, method: S3Request['method'], key: string, message: Message): Promise<XmlElement> {
    return parseResult(await this.#send(method, key, message), rootName);
  }

  async #send(method: S3Request['method'], key: string, message: Message): Promise<HttpResponse> {
    const { http, clock } = this.#deps;
    const { endpoint, region, key: accessKey } = this.#connection;
    const { query = {}, headers = {}, body = null } = message;
    const path = key === '' ? this.#bucket : `${this.#bucket}/${key.split('/').map(encodeComponent).join('/')}`;
    const parameters = Object.entries(query).map(([name, value]) => `${name}=${encodeComponent(value)}`);
    const url = `${endpoint}/${path}${parameters.length === 0 ? '' : '?'}${parameters.join('&')}`;
    const request = signWithAccessKey({ method, url, headers, body }, accessKey, region, clock.wallNow());
    const idleTimeoutMs = body === null ? IDLE_TIMEOUT_MS : WRITE_IDLE_TIMEOUT_MS;
    const response = await http.send({ ...request, idleTimeoutMs }).catch((error: unknown) => {
      throw error instanceof NoResponseError ? new TargetError(error.message) : error;
    });
    if (response.status >= 300) throw toTargetError(response);
    return response;
  }
}

/** Whether a setting is absent, unsupported or forbidden. Any other error says nothing about it. */
function isUndisclosed({ status, code }: TargetError): boolean {
  return status === 404 || code === 'NotImplemented' || code === 'AccessDenied';
}

/** CompleteMultipartUpload can report an error in the body of a 200 response. */
function parseResult(response: HttpResponse, rootName: string): XmlElement {
  const root = parseXml(response.body);
  if (root?.name !== rootName) throw toTargetError(response);
  return root;
}

function toTargetError({ status, body }: HttpResponse): TargetError {
  const root = parseXml(body);
  if (root?.name !== 'Error') return new TargetError(`status ${status} without an S3 result`, status);
  const code = getChildText(root, 'Code');
  const message = `status ${status} ${code}: ${getChildText(root, 'Message')}`;
  return new TargetError(message.slice(0, MAX_ERROR_LENGTH), status, code);
}

/** Returns `EMPTY_PAGES:KEY_LENGTH:KEYTOKEN`. @throws TargetError if the listing could go on forever. */
function advanceCursor(previous: ListingPosition | null, lastKey: string | undefined, token: string): string {
  if (token === '' || token === previous?.token) throw new TargetError('the listing has no usable continuation token');
  const previousKey = previous?.lastKey ?? '';
  const emptyPages = lastKey === undefined ? (previous?.emptyPages ?? 0) + 1 : 0;
  if (lastKey === undefined ? emptyPages > MAX_EMPTY_PAGES : compareNames(lastKey, previousKey) <= 0)
    throw new TargetError('the listing does not advance');
  const key = lastKey ?? previousKey;
  return `${emptyPages}:${key.length}:${key}${token}`;
}

function parseCursor(cursor: string): ListingPosition {
  const [, emptyPages, keyLength, rest] = /^(\d+):(\d+):(.+)$/s.exec(cursor) ?? [];
  if (rest === undefined) throw new DhtError('DHT_ERR_REQUEST_INVALID', 'Expected the cursor of a previous page.');
  const length = Number(keyLength);
  return { emptyPages: Number(emptyPages), lastKey: rest.slice(0, length), token: rest.slice(length) };
}
