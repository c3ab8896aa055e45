/**
 * The client of one virtual user. Requests rotate over the gateways. If a gateway refuses the connection it is skipped
 * briefly and the unsent request goes to the next one, as behind a Service. Nothing else is retried here, so that the
 * metrics describe first attempts.
 *
 * With S3 the bucket is versioned. Bodies larger than one part, and a share of the small ones, use multipart upload.
 */
import crypto from 'k6/crypto';
import exec from 'k6/execution';
import http, { type Params, type RefinedResponse, type ResponseType } from 'k6/http';
import {
  describe,
  isUnavailable,
  isWithoutRetryAfter,
  readAnswer,
  writeAnswer,
  type HttpAnswer,
  type ReadAnswer,
  type WriteAnswer,
} from '../lib/answers.ts';
import type { StoreClient } from '../lib/journeys.ts';
import { judgeVersion, type ExpectedDigest, type WrittenVersion } from '../lib/key-watch.ts';
import { ackedLine, refusedLine, removedLine } from '../lib/log-lines.ts';
import { payload, textHash } from '../lib/payload.ts';
import { api, baseUrls, isAckedLogged, profile } from './config.ts';
import {
  ackedPuts,
  failuresWithoutRetryAfter,
  findings,
  multipartUploads,
  unavailable,
  unknownWrites,
  versionReads,
} from './measures.ts';
import { buildRequest, generationHeader, routeName, type Fields, type Method } from './requests.ts';

/** The minimum size of every part but the last. */
const PART_BYTES = 5 * 1024 * 1024;
/** One in this many small writes is a single-part multipart upload. */
const MULTIPART_EVERY = 8;
/** Acknowledged versions that a virtual user remembers for reads by version ID. */
const WRITTEN_MAX = 64;
/** Milliseconds for which a gateway that refused a connection isn't asked. */
const LEFT_OUT_MS = 1000;
/** Of a user: what a whole ring says when it is down needs no second thousand lines. */
const REFUSALS_TOLD_MAX = 50;
/** Of a request that k6 itself broke off, at the end of a run. */
const GIVEN_UP = 'context canceled';
/** k6's error codes of requests that never left: names that don't resolve, and connections that were not made. */
const isUnsent = (code: number): boolean => (code >= 1100 && code < 1120) || (code >= 1210 && code < 1220);

export type Operation = 'put' | 'get' | 'delete' | 'head' | 'list' | 'multipart' | 'get-version' | 'delete-version';
type Response = RefinedResponse<ResponseType>;

// What a client asks for on purpose is no failure; whether a 404 was deserved is for KeyWatch to say.
http.setResponseCallback(http.expectedStatuses({ min: 200, max: 399 }, 404, 412, 416));

export const sha256 = (bytes: ArrayBuffer): string => crypto.sha256(bytes, 'hex');

let lastDigest = { key: '', generation: 0, size: 0, sha256: '' };
/** Remembers one: a large body is read right after it was written. */
export const expectedDigest: ExpectedDigest = (key, generation, size) => {
  const known = lastDigest;
  if (known.key !== key || known.generation !== generation || known.size !== size)
    lastDigest = { key, generation, size, sha256: sha256(payload(key, generation, size)) };
  return lastDigest.sha256;
};

export class GatewayStore implements StoreClient {
  /** Time on the wire of the last `put` (all its requests) or `get`. */
  lastMilliseconds = 0;
  /** Further attempts at the same thing don't count as unavailable again. */
  isRetrying = false;
  #turn = 0;
  #refusals = 0;
  readonly #timeoutMs: number;
  readonly #leftOutUntil = new Map<string, number>();
  /** Oldest first. Includes delete markers, which have no generation. Empty with /v1. */
  #written: (WrittenVersion | (Omit<WrittenVersion, 'generation'> & { readonly generation: null }))[] = [];

  constructor(timeoutMs: number = profile.timeout) {
    this.#timeoutMs = timeoutMs;
  }

  put(name: string, generation: number, body: ArrayBuffer, extraHeaders: Fields = {}): Promise<WriteAnswer> {
    const headers = { ...extraHeaders, ...generationHeader(generation) };
    const isMultipart =
      api === 's3' && (body.byteLength > PART_BYTES || (textHash(name) + generation) % MULTIPART_EVERY === 0);
    this.lastMilliseconds = 0;
    const answer = isMultipart
      ? this.#putMultipart(name, body, headers)
      : writeAnswer(this.#note('put', this.send('put', 'PUT', name, body, headers)));
    if (answer.kind === 'acknowledged') {
      ackedPuts.add(1);
      logAcked(name, generation, answer.version);
      this.#remember(name, generation, answer.version);
    } else if (answer.kind === 'unknown') unknownWrites.add(1);
    return Promise.resolve(answer);
  }

  get(name: string): Promise<ReadAnswer> {
    this.lastMilliseconds = 0;
    return Promise.resolve(this.#read('get', name, {}));
  }

  remove(name: string): Promise<WriteAnswer> {
    const answer = writeAnswer(this.#note('delete', this.send('delete', 'DELETE', name, null)));
    if (isAckedLogged && answer.kind !== 'not-applied') console.log(removedLine(name));
    if (answer.kind === 'acknowledged') this.#remember(name, null, answer.version);
    else if (answer.kind === 'unknown') unknownWrites.add(1);
    return Promise.resolve(answer);
  }

  /** Verifies the oldest remembered write by its version ID, and forgets it once it has been read. */
  verifyOldestVersion(): void {
    const [oldest] = this.#written;
    if (oldest !== undefined && (oldest.generation === null || this.#verifyVersion(oldest))) this.#written.shift();
  }

  retireNoncurrent(name: string): void {
    const noncurrent = this.#written.filter(({ key }) => key === name).slice(0, -1);
    this.#written = this.#written.filter((written) => !noncurrent.includes(written));
    for (const written of noncurrent) {
      if (written.generation !== null) this.#verifyVersion(written);
      this.#deleteVersion(name, written.version);
    }
  }

  /** Deletes the noncurrent versions of a shared key. No other user may then read that key by version ID. */
  pruneNoncurrent(name: string): void {
    if (api !== 's3') return;
    const query = { versions: '', prefix: name, 'max-keys': '20' };
    const listing = this.#note('list', this.send('list', 'GET', '', null, {}, { query }));
    for (const version of xmlValues(listing.text(), 'Version')) {
      if (xmlValues(version, 'Key')[0] === name && xmlValues(version, 'IsLatest')[0] === 'false')
        this.#deleteVersion(name, xmlValues(version, 'VersionId')[0] ?? '');
    }
  }

  /** Sends one request to the next gateway. The empty name addresses the bucket. */
  send(
    operation: Operation,
    method: Method,
    name: string,
    body: ArrayBuffer | string | null,
    headers: Fields = {},
    { query = {}, responseType = 'text' }: { readonly query?: Fields; readonly responseType?: ResponseType } = {},
  ): Response {
    const params: Params = {
      tags: { op: operation, name: routeName(name) },
      timeout: this.#timeoutMs,
      redirects: 0,
      responseType,
    };
    for (let attempt = 1; ; attempt++) {
      const url = this.#nextUrl();
      const request = buildRequest(url, { method, key: name, query, headers, body });
      const response = http.request(method, request.url, body, { ...params, headers: request.headers });
      if (!isUnsent(response.error_code)) return response;
      this.#leftOutUntil.set(url, Date.now() + LEFT_OUT_MS);
      if (attempt >= baseUrls.length) return response;
    }
  }

  #putMultipart(name: string, body: ArrayBuffer, headers: Fields): WriteAnswer {
    const call = (method: Method, query: Fields, content: ArrayBuffer | string | null, own: Fields = {}): HttpAnswer =>
      this.#note('multipart', this.send('multipart', method, name, content, own, { query }));
    const created = call('POST', { uploads: '' }, null, headers);
    const [uploadId] = xmlValues(created.text(), 'UploadId');
    if (created.status !== 200 || uploadId === undefined) return { kind: 'not-applied', detail: describe(created) };
    let manifest = '';
    for (let number = 1, start = 0; start < body.byteLength; number++, start += PART_BYTES) {
      const part = call('PUT', { uploadId, partNumber: String(number) }, body.slice(start, start + PART_BYTES));
      if (part.status !== 200) {
        call('DELETE', { uploadId }, null);
        return { kind: 'not-applied', detail: describe(part) };
      }
      manifest += `<Part><PartNumber>${number}</PartNumber><ETag>${part.header('etag') ?? ''}</ETag></Part>`;
    }
    const completed = call('POST', { uploadId }, `<CompleteMultipartUpload>${manifest}</CompleteMultipartUpload>`);
    // CompleteMultipartUpload can report an error in the body of a 200 response.
    if (completed.status === 200 && !completed.text().includes('<ETag>'))
      return { kind: 'unknown', detail: completed.text() };
    if (completed.status === 200) multipartUploads.add(1);
    return writeAnswer(completed);
  }

  #read(operation: Operation, name: string, query: Fields): ReadAnswer {
    const response = this.send(operation, 'GET', name, null, {}, { query, responseType: 'binary' });
    return readAnswer(this.#note(operation, response), () => {
      const bytes = response.body as ArrayBuffer;
      return { size: bytes.byteLength, sha256: sha256(bytes) };
    });
  }

  /** Returns false if the store was unavailable. */
  #verifyVersion(written: WrittenVersion): boolean {
    const answer = this.#read('get-version', written.key, { versionId: written.version });
    if (answer.kind === 'unavailable') return false;
    versionReads.add(1);
    findings.verdict(judgeVersion(written, answer, expectedDigest));
    return true;
  }

  #deleteVersion(name: string, versionId: string): void {
    this.#note('delete-version', this.send('delete-version', 'DELETE', name, null, {}, { query: { versionId } }));
  }

  #remember(key: string, generation: number | null, version: string | null): void {
    if (api !== 's3' || version === null) return;
    this.#written.push({ key, generation, version });
    if (this.#written.length > WRITTEN_MAX) this.#written.shift();
  }

  #nextUrl(): string {
    const now = Date.now();
    for (let i = 0; i < baseUrls.length; i++) {
      const url = baseUrls[(exec.vu.idInTest + this.#turn++) % baseUrls.length] ?? '';
      if ((this.#leftOutUntil.get(url) ?? 0) <= now) return url;
    }
    return baseUrls[(exec.vu.idInTest + this.#turn) % baseUrls.length] ?? '';
  }

  #note(operation: Operation, response: Response): HttpAnswer {
    const answer = httpAnswer(response);
    this.lastMilliseconds += response.timings.duration;
    if (!this.isRetrying) unavailable.add(isUnavailable(answer));
    if (isWithoutRetryAfter(answer)) failuresWithoutRetryAfter.add(1);
    if (isUnavailable(answer) && isAckedLogged && answer.error !== GIVEN_UP && this.#refusals++ < REFUSALS_TOLD_MAX)
      console.log(refusedLine(operation, describe(answer)));
    return answer;
  }
}

export function httpAnswer(response: Response): HttpAnswer {
  // A body that broke off has the status of its head, and an error.
  const isBroken = response.status < 400 && response.error_code !== 0;
  return {
    status: isBroken ? 0 : response.status,
    mayHaveArrived: !isUnsent(response.error_code),
    header: (name) => response.headers[canonical(name)] ?? null,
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

/** Returns the raw content of every element with this name. Sufficient for the keys and IDs that the load uses. */
export function xmlValues(xml: string, element: string): readonly string[] {
  return xml
    .split(`<${element}>`)
    .slice(1)
    .map((rest) => rest.slice(0, rest.indexOf(`</${element}>`)));
}

/** For the starter, which makes of it what `verify` reads. */
export function logAcked(key: string, generation: number, version: string | null): void {
  if (isAckedLogged && version !== null) console.log(ackedLine(key, generation, version));
}

/** As Go writes header names. */
function canonical(name: string): string {
  return name.toLowerCase().replace(/(^|-)([a-z])/g, (_, dash: string, letter: string) => dash + letter.toUpperCase());
}
