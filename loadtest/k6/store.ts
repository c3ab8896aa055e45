/**
 * The storage client of one k6 virtual user. Requests rotate over the gateways. If a gateway refuses the connection, it
 * is skipped briefly and the unsent request goes to the next gateway, as it would behind a Kubernetes Service. Nothing
 * else is retried here, so that the metrics describe first attempts.
 *
 * With S3 the bucket is versioned. Bodies larger than one part, and a share of the small ones, use multipart upload. A
 * "generation" is a per-key write counter from which the expected body is derived.
 */
import crypto from 'k6/crypto';
import exec from 'k6/execution';
import http, { type Params, type RefinedResponse, type ResponseType } from 'k6/http';
import {
  describeResponse,
  isUnavailable,
  isFailureWithoutRetryAfter,
  toReadResult,
  toWriteResult,
  type HttpResponse,
  type ReadResult,
  type WriteResult,
} from '../lib/responses.ts';
import type { StoreClient } from '../lib/journeys.ts';
import { checkVersionRead, type ExpectedDigest, type WrittenVersion } from '../lib/key-checker.ts';
import { formatAckedLine, formatRejectedLine, formatRemovedLine } from '../lib/log-lines.ts';
import { generatePayload, hashText } from '../lib/payload.ts';
import { api, baseUrls, shouldLogAcks, profile } from './config.ts';
import {
  ackedPuts,
  failuresWithoutRetryAfter,
  recorder,
  multipartUploads,
  unavailable,
  unknownWrites,
  versionReads,
} from './metrics.ts';
import { buildRequest, buildGenerationHeader, getRouteName, type StringMap, type Method } from './requests.ts';

/** The minimum size of every part but the last. */
const PART_BYTES = 5 * 1024 * 1024;
/** One in this many small writes is a single-part multipart upload. */
const MULTIPART_EVERY = 8;
/** Acknowledged versions that a virtual user tracks for reads by version ID. */
const MAX_TRACKED_VERSIONS = 64;
/** How long to skip a gateway after a failed connection attempt. */
const GATEWAY_BACKOFF_MS = 1000;
/** Per virtual user, so that a cluster outage cannot flood the log. */
const MAX_LOGGED_REJECTIONS = 50;
/** The error for requests that k6 cancels at the end of a run. */
const CANCELED_ERROR = 'context canceled';
/** Matches the k6 error codes for DNS and connection failures, where the request was never sent. */
const isUnsent = (code: number): boolean => (code >= 1100 && code < 1120) || (code >= 1210 && code < 1220);

export type Operation = 'put' | 'get' | 'delete' | 'head' | 'list' | 'multipart' | 'get-version' | 'delete-version';
type Response = RefinedResponse<ResponseType>;

// Scenarios provoke these statuses on purpose. `KeyChecker` decides whether a 404 is correct.
http.setResponseCallback(http.expectedStatuses({ min: 200, max: 399 }, 404, 412, 416));

export const sha256 = (bytes: ArrayBuffer): string => crypto.sha256(bytes, 'hex');

let lastDigest = { key: '', generation: 0, size: 0, sha256: '' };
/** Caches the last digest, because a large body is read right after it is written. */
export const expectedDigest: ExpectedDigest = (key, generation, size) => {
  const cached = lastDigest;
  if (cached.key !== key || cached.generation !== generation || cached.size !== size)
    lastDigest = { key, generation, size, sha256: sha256(generatePayload(key, generation, size)) };
  return lastDigest.sha256;
};

export class GatewayStore implements StoreClient {
  /** Time on the wire of the last `put` (all its requests) or `get`. */
  lastDurationMs = 0;
  /** Set during retries, so that only first attempts count toward the `unavailable` metric. */
  isRetrying = false;
  #requestCount = 0;
  #rejectionCount = 0;
  readonly #timeoutMs: number;
  readonly #skipUntil = new Map<string, number>();
  /** Oldest first. Includes delete markers, which have no generation. Empty with /v1. */
  #trackedVersions: (WrittenVersion | (Omit<WrittenVersion, 'generation'> & { readonly generation: null }))[] = [];

  constructor(timeoutMs: number = profile.timeout) {
    this.#timeoutMs = timeoutMs;
  }

  put(key: string, generation: number, body: ArrayBuffer, extraHeaders: StringMap = {}): Promise<WriteResult> {
    const headers = { ...extraHeaders, ...buildGenerationHeader(generation) };
    const isMultipart =
      api === 's3' && (body.byteLength > PART_BYTES || (hashText(key) + generation) % MULTIPART_EVERY === 0);
    this.lastDurationMs = 0;
    const result = isMultipart
      ? this.#putMultipart(key, body, headers)
      : toWriteResult(this.#recordResponse('put', this.send('put', 'PUT', key, body, headers)));
    if (result.kind === 'acknowledged') {
      ackedPuts.add(1);
      logAcked(key, generation, result.version);
      this.#trackVersion(key, generation, result.version);
    } else if (result.kind === 'unknown') unknownWrites.add(1);
    return Promise.resolve(result);
  }

  get(key: string): Promise<ReadResult> {
    this.lastDurationMs = 0;
    return Promise.resolve(this.#read('get', key, {}));
  }

  remove(key: string): Promise<WriteResult> {
    const result = toWriteResult(this.#recordResponse('delete', this.send('delete', 'DELETE', key, null)));
    if (shouldLogAcks && result.kind !== 'not-applied') console.log(formatRemovedLine(key));
    if (result.kind === 'acknowledged') this.#trackVersion(key, null, result.version);
    else if (result.kind === 'unknown') unknownWrites.add(1);
    return Promise.resolve(result);
  }

  /** Verifies the oldest tracked write by version ID, and stops tracking it once it has been read. */
  verifyOldestVersion(): void {
    const [oldest] = this.#trackedVersions;
    if (oldest !== undefined && (oldest.generation === null || this.#verifyVersion(oldest)))
      this.#trackedVersions.shift();
  }

  verifyAndPruneNoncurrent(key: string): void {
    const noncurrent = this.#trackedVersions.filter((written) => written.key === key).slice(0, -1);
    this.#trackedVersions = this.#trackedVersions.filter((written) => !noncurrent.includes(written));
    for (const written of noncurrent) {
      if (written.generation !== null) this.#verifyVersion(written);
      this.#deleteVersion(key, written.version);
    }
  }

  /**
   * Deletes the noncurrent versions of a key that all virtual users share. Such keys must not be read by version ID.
   */
  pruneNoncurrent(key: string): void {
    if (api !== 's3') return;
    const query = { versions: '', prefix: key, 'max-keys': '20' };
    const listing = this.#recordResponse('list', this.send('list', 'GET', '', null, {}, { query }));
    for (const version of extractXmlValues(listing.text(), 'Version')) {
      if (extractXmlValues(version, 'Key')[0] === key && extractXmlValues(version, 'IsLatest')[0] === 'false')
        this.#deleteVersion(key, extractXmlValues(version, 'VersionId')[0] ?? '');
    }
  }

  /** Sends one request to the next gateway. The empty key addresses the bucket. */
  send(
    operation: Operation,
    method: Method,
    key: string,
    body: ArrayBuffer | string | null,
    headers: StringMap = {},
    { query = {}, responseType = 'text' }: { readonly query?: StringMap; readonly responseType?: ResponseType } = {},
  ): Response {
    const params: Params = {
      tags: { op: operation, name: getRouteName(key) },
      timeout: this.#timeoutMs,
      redirects: 0,
      responseType,
    };
    for (let attempt = 1; ; attempt++) {
      const url = this.#nextUrl();
      const request = buildRequest(url, { method, key, query, headers, body });
      const response = http.request(method, request.url, body, { ...params, headers: request.headers });
      if (!isUnsent(response.error_code)) return response;
      this.#skipUntil.set(url, Date.now() + GATEWAY_BACKOFF_MS);
      if (attempt >= baseUrls.length) return response;
    }
  }

  #putMultipart(key: string, body: ArrayBuffer, headers: StringMap): WriteResult {
    const call = (
      method: Method,
      query: StringMap,
      content: ArrayBuffer | string | null,
      requestHeaders: StringMap = {},
    ): HttpResponse =>
      this.#recordResponse('multipart', this.send('multipart', method, key, content, requestHeaders, { query }));
    const created = call('POST', { uploads: '' }, null, headers);
    const [uploadId] = extractXmlValues(created.text(), 'UploadId');
    if (created.status !== 200 || uploadId === undefined)
      return { kind: 'not-applied', detail: describeResponse(created) };
    let manifest = '';
    for (let number = 1, start = 0; start < body.byteLength; number++, start += PART_BYTES) {
      const part = call('PUT', { uploadId, partNumber: String(number) }, body.slice(start, start + PART_BYTES));
      if (part.status !== 200) {
        call('DELETE', { uploadId }, null);
        return { kind: 'not-applied', detail: describeResponse(part) };
      }
      manifest += `<Part><PartNumber>${number}</PartNumber><ETag>${part.header('etag') ?? ''}</ETag></Part>`;
    }
    const completed = call('POST', { uploadId }, `<CompleteMultipartUpload>${manifest}</CompleteMultipartUpload>`);
    // CompleteMultipartUpload can report an error in the body of a 200 response.
    if (completed.status === 200 && !completed.text().includes('<ETag>'))
      return { kind: 'unknown', detail: completed.text() };
    if (completed.status === 200) multipartUploads.add(1);
    return toWriteResult(completed);
  }

  #read(operation: Operation, key: string, query: StringMap): ReadResult {
    const response = this.send(operation, 'GET', key, null, {}, { query, responseType: 'binary' });
    return toReadResult(this.#recordResponse(operation, response), () => {
      const bytes = response.body as ArrayBuffer;
      return { size: bytes.byteLength, sha256: sha256(bytes) };
    });
  }

  /** Returns false if the store was unavailable. */
  #verifyVersion(written: WrittenVersion): boolean {
    const result = this.#read('get-version', written.key, { versionId: written.version });
    if (result.kind === 'unavailable') return false;
    versionReads.add(1);
    recorder.recordCheck(checkVersionRead(written, result, expectedDigest));
    return true;
  }

  #deleteVersion(key: string, versionId: string): void {
    this.#recordResponse(
      'delete-version',
      this.send('delete-version', 'DELETE', key, null, {}, { query: { versionId } }),
    );
  }

  #trackVersion(key: string, generation: number | null, version: string | null): void {
    if (api !== 's3' || version === null) return;
    this.#trackedVersions.push({ key, generation, version });
    if (this.#trackedVersions.length > MAX_TRACKED_VERSIONS) this.#trackedVersions.shift();
  }

  #nextUrl(): string {
    const now = Date.now();
    for (let i = 0; i < baseUrls.length; i++) {
      const url = baseUrls[(exec.vu.idInTest + this.#requestCount++) % baseUrls.length] ?? '';
      if ((this.#skipUntil.get(url) ?? 0) <= now) return url;
    }
    return baseUrls[(exec.vu.idInTest + this.#requestCount) % baseUrls.length] ?? '';
  }

  #recordResponse(operation: Operation, response: Response): HttpResponse {
    const result = toHttpResponse(response);
    this.lastDurationMs += response.timings.duration;
    if (!this.isRetrying) unavailable.add(isUnavailable(result));
    if (isFailureWithoutRetryAfter(result)) failuresWithoutRetryAfter.add(1);
    if (
      isUnavailable(result) &&
      shouldLogAcks &&
      result.error !== CANCELED_ERROR &&
      this.#rejectionCount++ < MAX_LOGGED_REJECTIONS
    )
      console.log(formatRejectedLine(operation, describeResponse(result)));
    return result;
  }
}

export function toHttpResponse(response: Response): HttpResponse {
  // A truncated response has a success status and an error code.
  const isTruncated = response.status < 400 && response.error_code !== 0;
  return {
    status: isTruncated ? 0 : response.status,
    mayHaveArrived: !isUnsent(response.error_code),
    header: (name) => response.headers[toCanonicalHeader(name)] ?? null,
    text: () => {
      const { body } = response;
      return body === null
        ? ''
        : typeof body === 'string'
          ? body
          : String.fromCharCode(...new Uint8Array(body.slice(0, 2000)));
    },
    error: response.error,
  };
}

/** Returns the raw content of every element with this name. Does not decode XML entities. */
export function extractXmlValues(xml: string, element: string): readonly string[] {
  return xml
    .split(`<${element}>`)
    .slice(1)
    .map((rest) => rest.slice(0, rest.indexOf(`</${element}>`)));
}

/** Logs an acknowledged write. The runner collects these lines as input for `verify`. */
export function logAcked(key: string, generation: number, version: string | null): void {
  if (shouldLogAcks && version !== null) console.log(formatAckedLine(key, generation, version));
}

/** Converts to Go's canonical header form, which k6 uses for response headers. */
function toCanonicalHeader(name: string): string {
  return name.toLowerCase().replace(/(^|-)([a-z])/g, (_, dash: string, letter: string) => dash + letter.toUpperCase());
}
