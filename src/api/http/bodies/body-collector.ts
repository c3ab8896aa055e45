/**
 * Buffers small request bodies directly from 'data' events. A stream pipeline would more than halve their throughput.
 *
 * A body is complete only if the HTTP parser reached its declared end.
 */
import type { HttpRequest, HttpResponse } from '../../../common/ports/http-exchange.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { ChunkQueue } from './chunk-queue.ts';

export type BodyOutcome =
  | { readonly kind: 'body'; readonly bytes: Buffer }
  | { readonly kind: 'too-large' }
  /** The client disconnected or aborted, so no response can be sent. */
  | { readonly kind: 'aborted' };

const EMPTY = Buffer.alloc(0);

const bodyGuards = new WeakMap<HttpRequest, () => boolean>();

/** Makes the body count as aborted if `mayContinue` returns false when a part of it, or its end, is read. */
export function guardBody(req: HttpRequest, mayContinue: () => boolean): void {
  if (hasRequestBody(req)) bodyGuards.set(req, mayContinue);
}

/** Returns false, after closing the connection, if the request's guard rejects the body. */
export function checkBodyGuard(req: HttpRequest): boolean {
  if (bodyGuards.get(req)?.() !== false) return true;
  req.socket.destroy();
  return false;
}

/**
 * Whether the client waits for "100 Continue" before sending its body. Matches the parsing of node:http, which accepts
 * repeated or list-valued Expect headers and ignores them in HTTP/1.0.
 */
export function expectsContinue({ headers, httpVersion }: HttpRequest): boolean {
  const { expect } = headers;
  return expect !== undefined && httpVersion === '1.1' && /(?:^|\W)100-continue(?:$|\W)/i.test(expect);
}

export function sendContinue(req: HttpRequest, res: HttpResponse): void {
  if (expectsContinue(req) && !res.closed) res.writeContinue();
}

export function hasRequestBody(req: HttpRequest): boolean {
  const length = req.headers['content-length'];
  return req.headers['transfer-encoding'] !== undefined || (length !== undefined && length !== '0');
}

export function getContentLength(req: HttpRequest): number | null {
  const text = req.headers['content-length'];
  return text === undefined ? null : Number(text);
}

/** The error of a reader that gets the request's "timeout" event (`timeOutRequest`). */
export function createTimeoutError(): DhtError {
  return new DhtError('DHT_ERR_REQUEST_TIMEOUT', 'Timed out waiting for the request body.');
}

/** The error of a reader that gets the request's "revoked" event (revocation.ts). */
export function createRevocationError(): DhtError {
  return new DhtError('DHT_ERR_FORBIDDEN', 'Access was revoked during the request.');
}

/**
 * Buffers a body of up to `maxBytes` bytes, first sending "100 Continue" if needed.
 *
 * @throws DhtError DHT_ERR_REQUEST_TIMEOUT, or DHT_ERR_FORBIDDEN if access is revoked meanwhile.
 */
export function collectBody(req: HttpRequest, res: HttpResponse, maxBytes: number): Promise<BodyOutcome> {
  sendContinue(req, res);
  // The HTTP server emits no stream events for a request that has no body, so do not wait for 'end'.
  if (!hasRequestBody(req)) return Promise.resolve({ kind: 'body', bytes: EMPTY });
  const isFullyBuffered = req.complete && !req.destroyed && req.readableLength <= maxBytes;
  if (!checkBodyGuard(req)) return Promise.resolve({ kind: 'aborted' });
  if (isFullyBuffered)
    return Promise.resolve({ kind: 'body', bytes: (req.read(req.readableLength) as Buffer | null) ?? EMPTY });
  return new Promise((resolve, reject) => {
    const queue = new ChunkQueue();
    let byteCount = 0;
    const onData = (chunk: Buffer): void => {
      byteCount += chunk.length;
      if (byteCount > maxBytes) finish({ kind: 'too-large' });
      else queue.push(chunk);
    };
    const onEnd = (): void => {
      if (!req.complete || !checkBodyGuard(req)) return finish({ kind: 'aborted' });
      const chunks = queue.drain();
      const [first] = chunks;
      finish({
        kind: 'body',
        bytes:
          chunks.length === 1 && first !== undefined
            ? first
            : chunks.length === 0
              ? EMPTY
              : Buffer.concat(chunks, byteCount),
      });
    };
    const onAbort = (): void => finish({ kind: 'aborted' });
    const onTimeout = (): void => finish(createTimeoutError());
    const onRevoked = (): void => finish(createRevocationError());
    const finish = (outcome: BodyOutcome | DhtError): void => {
      req
        .off('data', onData)
        .off('end', onEnd)
        .off('close', onAbort)
        .off('timeout', onTimeout)
        .off('revoked', onRevoked);
      if (outcome instanceof DhtError) reject(outcome);
      else resolve(outcome);
    };
    req.on('data', onData).on('end', onEnd).on('close', onAbort).on('error', onAbort);
    req.on('timeout', onTimeout).on('revoked', onRevoked);
    if (req.destroyed) onAbort();
  });
}
