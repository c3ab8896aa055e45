/** A failing target with multipart uploads, behind one uplink that all requests in flight share equally. */
import { hash } from 'node:crypto';
import {
  NoResponseError,
  type HttpClientRequest,
  type HttpClientResponse,
} from '../../../../src/common/ports/http-client.ts';
import type { SimClock } from '../sim-clock.ts';
import { chance, pick, type SimRandom } from '../sim-random.ts';
import { OffsiteTarget } from './offsite-target.ts';

export type LinkFault = 500 | 503 | 'reset';

const TICK_MS = 100;
const HEADER_BYTES = 700;

export class SlowLink {
  readonly target = new OffsiteTarget();
  bytesPerSecond = Infinity;
  failureRate = 0;
  isDown = false;
  /** Includes the headers. */
  sentBytes = 0;
  /** Returns when the request fails, if it does. */
  selectFault: (request: HttpClientRequest) => 'before' | 'after' | null = () =>
    chance(this.#random, this.failureRate) ? pick(this.#random, ['before', 'after'] as const) : null;
  /** The open multipart uploads, by ID. */
  readonly uploads = new Map<
    string,
    { readonly headers: HttpClientRequest['headers']; readonly parts: Uint8Array[] }
  >();
  readonly #clock: SimClock;
  readonly #random: SimRandom;
  #inFlight = 0;

  constructor(clock: SimClock, random: SimRandom) {
    this.#clock = clock;
    this.#random = random;
  }

  /** A request that fails has used the link for its whole body. */
  async send(request: HttpClientRequest): Promise<HttpClientResponse> {
    await this.#transmit(HEADER_BYTES + (request.body?.length ?? 0));
    const fault = this.selectFault(request);
    if (fault === null) return this.#handle(request);
    if (fault === 'after') this.#handle(request);
    const status = pick<LinkFault>(this.#random, [500, 503, 'reset']);
    if (status === 'reset') throw new NoResponseError('connection reset', true);
    return respond(status);
  }

  async #transmit(size: number): Promise<void> {
    this.#inFlight++;
    try {
      for (let left = size; left > 0;) {
        if (this.isDown) throw new NoResponseError('connection refused', left < size);
        const bytesPerMs = this.bytesPerSecond / 1000 / this.#inFlight;
        const durationMs = Math.min(Math.max(1, Math.ceil(left / bytesPerMs)), TICK_MS * this.#inFlight);
        await this.#clock.sleep(durationMs);
        const bytes = Math.min(left, bytesPerMs * durationMs);
        left -= bytes;
        this.sentBytes += bytes;
      }
    } finally {
      this.#inFlight--;
    }
  }

  #handle(request: HttpClientRequest): HttpClientResponse {
    const { method, url, headers, body } = request;
    const { origin, pathname, searchParams: query } = new URL(url);
    if (query.has('uploads')) {
      const id = this.#random.hex(8);
      this.uploads.set(id, { headers, parts: [] });
      return respond(200, `<InitiateMultipartUploadResult><UploadId>${id}</UploadId></InitiateMultipartUploadResult>`);
    }
    const id = query.get('uploadId');
    if (id === null) return this.target.handle(request);
    const upload = this.uploads.get(id);
    if (upload === undefined) return respond(404, '<Error><Code>NoSuchUpload</Code></Error>');
    if (method === 'PUT') {
      upload.parts[Number(query.get('partNumber')) - 1] = body ?? Buffer.alloc(0);
      return { ...respond(200), headers: new Map([['etag', hash('md5', url)]]) };
    }
    this.uploads.delete(id);
    if (method === 'DELETE') return respond(204);
    const object = { url: origin + pathname, headers: upload.headers, body: Buffer.concat(upload.parts) };
    this.target.handle({ ...request, ...object, method: 'PUT' });
    return respond(200, '<CompleteMultipartUploadResult/>');
  }
}

function respond(status: number, text = ''): HttpClientResponse {
  return { status, headers: new Map(), body: Buffer.from(text) };
}
