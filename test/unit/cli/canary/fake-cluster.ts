/**
 * A fake linearizable S3 server in virtual time. It injects faults that a correct cluster may exhibit: rejections,
 * timeouts and delayed writes. Tests inject consistency bugs through the hooks. Every version has the ID "null", which
 * the canary does not audit; canary-s3.slow.test.ts covers the audits.
 */
import { hash } from 'node:crypto';
import {
  NoResponseError,
  type HttpClient,
  type HttpRequest,
  type HttpResponse,
} from '../../../../src/common/ports/http-client.ts';
import type { Random } from '../../../../src/common/ports/random.ts';
import type { SimClock } from '../../../simulation/harness/sim-clock.ts';
import { chance } from '../../../simulation/harness/sim-random.ts';

export interface FakeStoredObject {
  readonly body: Buffer;
  readonly etag: string;
}

export class FakeCanaryCluster implements HttpClient {
  /** By key; the keys of the canary's two buckets do not overlap. */
  readonly objects = new Map<string, FakeStoredObject>();
  readonly requests: HttpRequest[] = [];
  /** Probability that a request is rejected or times out. */
  faultRate = 0;
  /** Hook called before each write. If it returns false, the write is acknowledged but dropped. */
  shouldPersist: (name: string, request: HttpRequest) => boolean = () => true;
  /** Hook that replaces the result of a read. */
  interceptRead: (name: string, stored: FakeStoredObject | null) => FakeStoredObject | null = (_name, stored) => stored;
  readonly #clock: SimClock;
  readonly #random: Random;
  /** The parts of each open upload, by ID. */
  readonly #uploads = new Map<string, Buffer[]>();
  #uploadCount = 0;

  constructor(clock: SimClock, random: Random) {
    this.#clock = clock;
    this.#random = random;
  }

  async send(request: HttpRequest): Promise<HttpResponse> {
    this.requests.push(request);
    await this.#clock.sleep(1 + this.#random.intBelow(40));
    if (!chance(this.#random, this.faultRate)) return this.#handle(request);
    const isLate = chance(this.#random, 0.5);
    switch (this.#random.intBelow(4)) {
      case 0:
        throw new NoResponseError('no response from http://x (connect ECONNREFUSED)', false);
      case 1:
        return buildErrorResponse(503, 'ServiceUnavailable');
      case 2:
        await this.#clock.sleep(request.idleTimeoutMs);
        throw new NoResponseError('no response from http://x (Headers Timeout Error)', true);
      default:
        // Apply the request, either immediately or long after the client has timed out.
        this.#clock.after(isLate ? this.#random.intBelow(120_000) : 0, () => void this.#handle(request));
        await this.#clock.sleep(request.idleTimeoutMs);
        throw new NoResponseError('no response from http://x (Headers Timeout Error)', true);
    }
  }

  upload(): Promise<HttpResponse> {
    return Promise.reject(new Error('not used'));
  }

  download(): Promise<never> {
    return Promise.reject(new Error('not used'));
  }

  #handle(request: HttpRequest): HttpResponse {
    const { pathname, searchParams: query } = new URL(request.url);
    const [, bucket = '', name = ''] = /^\/([^/]+)\/?(.*)$/.exec(pathname) ?? [];
    if (name === '') return this.#handleBucket(bucket, query);
    const body = Buffer.from(request.body ?? []);
    if (query.has('uploads')) {
      const id = String(++this.#uploadCount);
      this.#uploads.set(id, []);
      return buildXmlResponse('InitiateMultipartUploadResult', `<UploadId>${id}</UploadId>`);
    }
    const parts = this.#uploads.get(query.get('uploadId') ?? '');
    if (query.has('uploadId') && parts === undefined) return buildErrorResponse(404, 'NoSuchUpload');
    if (parts === undefined) return this.#handleObject(request, name, body);
    if (request.method === 'PUT') {
      parts[Number(query.get('partNumber')) - 1] = body;
      return buildResponse(200, { etag: '"part"' });
    }
    this.#uploads.delete(query.get('uploadId') ?? '');
    const { status, headers } = this.#handleObject(request, name, Buffer.concat(parts));
    return status === 200
      ? buildXmlResponse('CompleteMultipartUploadResult', `<ETag>${headers.get('etag')}</ETag>`)
      : buildErrorResponse(412, 'PreconditionFailed');
  }

  #handleBucket(bucket: string, query: URLSearchParams): HttpResponse {
    if (query.has('versioning')) return buildXmlResponse('VersioningConfiguration', '<Status>Enabled</Status>');
    if (query.has('uploads')) return buildXmlResponse('ListMultipartUploadsResult', '');
    const versions = [...this.objects.keys()]
      .filter((key) => key.startsWith(query.get('prefix') ?? '') && key.endsWith('state') === bucket.endsWith('state'))
      .map((key) => `<Version><Key>${key}</Key><LastModified>2026-01-01T00:00:00Z</LastModified></Version>`);
    return buildXmlResponse('ListVersionsResult', versions.join(''));
  }

  #handleObject(request: HttpRequest, name: string, body: Buffer): HttpResponse {
    const { method, headers } = request;
    const stored = this.objects.get(name) ?? null;
    if (method === 'GET') {
      const returnedObject = this.interceptRead(name, stored);
      return returnedObject === null
        ? buildErrorResponse(404, 'NoSuchKey')
        : buildResponse(200, { etag: returnedObject.etag }, returnedObject.body);
    }
    const isPreconditionMet =
      (headers['if-match'] === undefined || headers['if-match'] === stored?.etag) &&
      (headers['if-none-match'] === undefined || stored === null);
    if (!isPreconditionMet) return buildErrorResponse(412, 'PreconditionFailed');
    const etag = `"${hash('md5', body)}"`;
    if (this.shouldPersist(name, request)) {
      if (method === 'DELETE') this.objects.delete(name);
      else this.objects.set(name, { body, etag });
    }
    return method === 'DELETE' ? buildResponse(204, { 'x-amz-version-id': 'null' }) : buildResponse(200, { etag });
  }
}

function buildResponse(status: number, headers: Record<string, string>, body: Buffer = Buffer.alloc(0)): HttpResponse {
  return { status, headers: new Map(Object.entries(headers)), body };
}

function buildXmlResponse(root: string, content: string, status = 200): HttpResponse {
  return buildResponse(status, {}, Buffer.from(`<${root}>${content}</${root}>`));
}

function buildErrorResponse(status: number, code: string): HttpResponse {
  return buildXmlResponse('Error', `<Code>${code}</Code>`, status);
}
