/**
 * The S3 client of the consistency and chaos tests. Unlike an SDK, it never retries, and it distinguishes "definitely
 * not applied" from "outcome unknown". That makes it part of the oracle, so it is separate from the production client.
 *
 * @see S3 API Reference; "Authenticating Requests (AWS Signature Version 4)"
 */
import { NoResponseError, type HttpClientResponse } from '../../../src/common/ports/http-client.ts';
import { signWithAccessKey, type AccessKey, type SignableRequest } from '../../../src/common/s3-client/signing.ts';
import { getChildText, parseXmlResponse, type ResponseElement } from '../../../src/common/s3-client/xml-response.ts';

export type { AccessKey, SignableRequest };

/** Minimum size in bytes of every part of a multipart upload except the last. */
export const MIN_PART_BYTES = 5 * 2 ** 20;

export interface S3ClientOptions {
  readonly bucket: string;
  readonly credential: AccessKey;
  /** Returns the gateway for the next request as `http://host:port`. */
  readonly endpoint: () => string;
  /** Throws NoResponseError on network errors and timeouts. */
  readonly send: (request: SignableRequest) => Promise<HttpClientResponse>;
  /** Unix time in milliseconds. */
  readonly wallNow: () => number;
}

export interface S3Failure {
  /**
   * `rejected`: a 3xx or 4xx response. `unsent`: the write was never sent. `unknown`: the write may have been applied,
   * or may be applied later.
   */
  readonly kind: 'rejected' | 'unsent' | 'unknown';
  /** The S3 error code, if the response had one. */
  readonly code: string | null;
  readonly reason: string;
}

export type S3Result<T> = ({ readonly kind: 'ok' } & T) | S3Failure;

export type S3ReadResult =
  | { readonly kind: 'ok'; readonly body: Buffer; readonly etag: string; readonly versionId: string | null }
  /** `versionId` identifies the delete marker, if the request hit one. */
  | { readonly kind: 'absent'; readonly versionId: string | null }
  | S3Failure;

export type S3WriteResult =
  | S3Result<{ readonly etag: string | null; readonly versionId: string | null }>
  | { readonly kind: 'conflict' };

export interface ObjectVersion {
  readonly key: string;
  readonly versionId: string;
  readonly isMarker: boolean;
  readonly isLatest: boolean;
}

/** A multipart upload whose parts are all stored. */
export interface StagedUpload {
  readonly key: string;
  readonly uploadId: string;
  readonly etags: readonly string[];
}

type Fields = Readonly<Record<string, string>>;

export class S3Client {
  readonly #options: S3ClientOptions;
  #clockOffsetMs = 0;

  constructor(options: S3ClientOptions) {
    this.#options = options;
  }

  async ensureVersionedBucket(): Promise<S3Result<object>> {
    const versioning = { versioning: '' };
    const current = await this.#sendForXml('VersioningConfiguration', 'GET', '', versioning);
    if (current.kind === 'ok' && getChildText(current.root, 'Status') === 'Enabled') return current;
    if (current.kind !== 'ok') {
      if (current.code !== 'NoSuchBucket') return current;
      const created = await this.#send('PUT', '');
      if (created.kind !== 'ok' && created.code !== 'BucketAlreadyOwnedByYou') return created;
    }
    const body = Buffer.from('<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>');
    return await this.#send('PUT', '', versioning, {}, body);
  }

  async getObject(key: string, versionId: string | null = null): Promise<S3ReadResult> {
    const result = await this.#send('GET', key, versionId === null ? {} : { versionId });
    const getHeader = (name: string): string | null => result.response?.headers.get(name) ?? null;
    const responseVersionId = getHeader('x-amz-version-id');
    if (result.kind === 'ok') {
      const etag = getHeader('etag');
      return etag === null
        ? toUnexpectedResponse(result.response)
        : { kind: 'ok', body: result.response.body, etag, versionId: responseVersionId };
    }
    if (result.kind !== 'rejected') return result;
    if (getHeader('x-amz-delete-marker') === 'true')
      return { kind: 'absent', versionId: responseVersionId ?? versionId };
    return result.code === 'NoSuchKey' || result.code === 'NoSuchVersion'
      ? { kind: 'absent', versionId: null }
      : result;
  }

  /** @param condition - If-Match or If-None-Match, as headers. */
  async putObject(key: string, body: Buffer, condition: Fields = {}): Promise<S3WriteResult> {
    const result = await this.#send('PUT', key, {}, condition, body);
    if (result.kind !== 'ok') return toWriteFailure(result);
    const etag = result.response.headers.get('etag');
    return etag === undefined ? toUnexpectedResponse(result.response) : toWriteSuccess(result.response, etag);
  }

  /** Creates a delete marker. `versionId` in the result is null if none was created. */
  async deleteObject(key: string, condition: Fields = {}): Promise<S3WriteResult> {
    const result = await this.#send('DELETE', key, {}, condition);
    if (result.kind !== 'ok') return toWriteFailure(result);
    return result.response.status === 204
      ? toWriteSuccess(result.response, null)
      : toUnexpectedResponse(result.response);
  }

  /** Permanently deletes a version or delete marker. Deleting a missing version succeeds. */
  async deleteVersion(key: string, versionId: string): Promise<S3Result<object>> {
    const result = await this.#send('DELETE', key, { versionId });
    return result.kind !== 'ok' || result.response.status === 204 ? result : toUnexpectedResponse(result.response);
  }

  /** Starts a multipart upload and uploads `body` in 5 MiB parts. No failure here can change the object. */
  async stageUpload(key: string, body: Buffer): Promise<S3Result<StagedUpload>> {
    const markUnsent = (failure: S3Failure): S3Failure =>
      failure.kind === 'unknown' ? { ...failure, kind: 'unsent' } : failure;
    const created = await this.#sendForXml('InitiateMultipartUploadResult', 'POST', key, { uploads: '' });
    if (created.kind !== 'ok') return markUnsent(created);
    const uploadId = getChildText(created.root, 'UploadId');
    const etags: string[] = [];
    for (let offset = 0; offset < body.length; offset += MIN_PART_BYTES) {
      const query = { uploadId, partNumber: String(etags.length + 1) };
      const part = await this.#send('PUT', key, query, {}, body.subarray(offset, offset + MIN_PART_BYTES));
      if (part.kind !== 'ok') return markUnsent(part);
      etags.push(part.response.headers.get('etag') ?? '');
    }
    return { kind: 'ok', key, uploadId, etags };
  }

  async completeUpload({ key, uploadId, etags }: StagedUpload, condition: Fields = {}): Promise<S3WriteResult> {
    const parts = etags.map((etag, i) => `<Part><PartNumber>${i + 1}</PartNumber><ETag>${etag}</ETag></Part>`);
    const body = Buffer.from(`<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`);
    const result = await this.#sendForXml('CompleteMultipartUploadResult', 'POST', key, { uploadId }, condition, body);
    return result.kind === 'ok'
      ? toWriteSuccess(result.response, getChildText(result.root, 'ETag'))
      : toWriteFailure(result);
  }

  abortUpload(key: string, uploadId: string): Promise<S3Result<object>> {
    return this.#send('DELETE', key, { uploadId });
  }

  /** Returns all versions and delete markers under `prefix`, by key and then newest first. */
  async listVersions(prefix: string): Promise<S3Result<{ readonly versions: readonly ObjectVersion[] }>> {
    const pages = await this.#list('ListVersionsResult', { versions: '', prefix }, (page) => ({
      'key-marker': getChildText(page, 'NextKeyMarker'),
      'version-id-marker': getChildText(page, 'NextVersionIdMarker'),
    }));
    if (pages.kind !== 'ok') return pages;
    const versions = pages.entries
      .filter(({ name }) => name === 'Version' || name === 'DeleteMarker')
      .map((entry) => ({
        key: getChildText(entry, 'Key'),
        versionId: getChildText(entry, 'VersionId'),
        isMarker: entry.name === 'DeleteMarker',
        isLatest: getChildText(entry, 'IsLatest') === 'true',
      }));
    return { kind: 'ok', versions };
  }

  /** Returns all keys under `prefix` (ListObjectsV2). */
  async listKeys(prefix: string): Promise<S3Result<{ readonly keys: readonly string[] }>> {
    const pages = await this.#list('ListBucketResult', { 'list-type': '2', prefix }, (page) => ({
      'continuation-token': getChildText(page, 'NextContinuationToken'),
    }));
    if (pages.kind !== 'ok') return pages;
    const keys = pages.entries.filter(({ name }) => name === 'Contents').map((entry) => getChildText(entry, 'Key'));
    return { kind: 'ok', keys };
  }

  async #list(
    rootName: string,
    query: Fields,
    nextMarkers: (page: ResponseElement) => Fields,
  ): Promise<S3Result<{ readonly entries: readonly ResponseElement[] }>> {
    const entries: ResponseElement[] = [];
    for (let markers: Fields = {}; ;) {
      const page = await this.#sendForXml(rootName, 'GET', '', { ...query, ...markers });
      if (page.kind !== 'ok') return page;
      entries.push(...page.root.children);
      if (getChildText(page.root, 'IsTruncated') !== 'true') return { kind: 'ok', entries };
      markers = nextMarkers(page.root);
    }
  }

  async #sendForXml(
    rootName: string,
    method: SignableRequest['method'],
    key: string,
    query: Fields,
    headers: Fields = {},
    body: Buffer | null = null,
  ): Promise<S3Result<{ readonly response: HttpClientResponse; readonly root: ResponseElement }>> {
    const result = await this.#send(method, key, query, headers, body);
    if (result.kind !== 'ok') return result;
    // CompleteMultipartUpload can report an error in the body of a 200 response.
    const root = parseXmlResponse(result.response.body);
    return root?.name === rootName ? { ...result, root } : toUnexpectedResponse(result.response);
  }

  async #send(
    method: SignableRequest['method'],
    key: string,
    query: Fields = {},
    headers: Fields = {},
    body: Buffer | null = null,
  ): Promise<
    | { readonly kind: 'ok'; readonly response: HttpClientResponse }
    | (S3Failure & { readonly response?: HttpClientResponse })
  > {
    const { bucket, credential, endpoint, send, wallNow } = this.#options;
    const path = key === '' ? '' : `/${encodeURIComponent(key).replaceAll('%2F', '/')}`;
    const parameters = Object.entries(query).map(([name, value]) => `${name}=${encodeURIComponent(value)}`);
    const url = `${endpoint()}/${bucket}${path}${parameters.length === 0 ? '' : '?'}${parameters.join('&')}`;
    const request = signRequest({ method, url, headers, body }, credential, wallNow() + this.#clockOffsetMs);
    let response: HttpClientResponse;
    try {
      response = await send(request);
    } catch (error) {
      if (!(error instanceof NoResponseError)) throw error;
      return { kind: error.mayHaveArrived ? 'unknown' : 'unsent', code: null, reason: error.message };
    }
    if (response.status < 300) return { kind: 'ok', response };
    const root = parseXmlResponse(response.body);
    const code = root?.name === 'Error' ? getChildText(root, 'Code') : null;
    const serverMs = Date.parse(response.headers.get('date') ?? '');
    if (code === 'RequestTimeTooSkewed' && !Number.isNaN(serverMs)) this.#clockOffsetMs = serverMs - wallNow();
    // S3 errors do not indicate whether a write was applied, so the outcome of every 5xx is unknown. The same holds for
    // OperationAborted, which CompleteMultipartUpload returns if an earlier attempt may have been applied.
    const kind = response.status >= 500 || code === 'OperationAborted' ? 'unknown' : 'rejected';
    const detail = root === null || code === null ? 'without an S3 error' : `${code}: ${getChildText(root, 'Message')}`;
    return { kind, code, reason: `${response.status} ${detail}`, response };
  }
}

/** Adds the authentication headers. The signature covers the body. `nowMs` is Unix time in milliseconds. */
export function signRequest(request: SignableRequest, credential: AccessKey, nowMs: number): SignableRequest {
  const headers = { ...request.headers, ...(request.body !== null && { 'content-type': 'application/octet-stream' }) };
  return signWithAccessKey({ ...request, headers }, credential, 'us-east-1', nowMs);
}

function toWriteSuccess({ headers }: HttpClientResponse, etag: string | null): S3WriteResult {
  return { kind: 'ok', etag, versionId: headers.get('x-amz-version-id') ?? null };
}

/** If-Match on a missing object fails with NoSuchKey instead of PreconditionFailed. */
function toWriteFailure(failure: S3Failure): S3WriteResult {
  return failure.code === 'PreconditionFailed' || failure.code === 'NoSuchKey' ? { kind: 'conflict' } : failure;
}

/** A 2xx response without the expected result, such as a proxy's page, leaves the outcome unknown. */
function toUnexpectedResponse({ status }: HttpClientResponse): S3Failure {
  return { kind: 'unknown', code: null, reason: `${status} without the expected S3 result` };
}
