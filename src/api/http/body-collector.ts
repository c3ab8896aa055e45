/**
 * The body of a request in memory, up to a limit: 'data' events into an array. No pipeline and no stream objects; for
 * small bodies those cost more than half of the throughput.
 *
 * A body counts only when the parser saw its announced end. What is refused unread is taken off the socket for a while,
 * so that a client which sends first and listens later still gets the answer, and then cut.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { ChunkQueue } from './chunk-queue.ts';

export type BodyOutcome =
  | { readonly kind: 'body'; readonly bytes: Buffer }
  | { readonly kind: 'too-large' }
  /** The client went away or broke off: there is nobody to answer. */
  | { readonly kind: 'broken' };

const EMPTY = Buffer.alloc(0);
/** Bytes taken off the socket after a refusal before the connection is cut. */
const DISCARD_BYTES_MAX = 4 * 1024 * 1024;

/**
 * Whether the client sends its body only after "100 Continue". The header may come twice or have more in it; this is
 * how Node's server reads it, which answers 417 to any other. HTTP/1.0 has no such answer.
 */
export function expectsContinue({ headers, httpVersion }: IncomingMessage): boolean {
  const { expect } = headers;
  return expect !== undefined && httpVersion === '1.1' && /(?:^|\W)100-continue(?:$|\W)/i.test(expect);
}

/** Sends "100 Continue" where the client waits for it. */
export function askForBody(req: IncomingMessage, res: ServerResponse): void {
  if (expectsContinue(req) && !res.closed) res.writeContinue();
}

export function announcesBody(req: IncomingMessage): boolean {
  const length = req.headers['content-length'];
  return req.headers['transfer-encoding'] !== undefined || (length !== undefined && length !== '0');
}

/** The announced length in bytes; null when chunked or not announced. */
export function announcedLength(req: IncomingMessage): number | null {
  const text = req.headers['content-length'];
  return text === undefined ? null : Number(text);
}

/** Collects the body; asks for it first where the client waits for "100 Continue". Resolves, never rejects. */
export function collectBody(req: IncomingMessage, res: ServerResponse, bytesMax: number): Promise<BodyOutcome> {
  askForBody(req, res);
  // The server makes no stream of a request without a body: it has no events.
  if (!announcesBody(req)) return Promise.resolve({ kind: 'body', bytes: EMPTY });
  const hasArrived = req.complete && !req.destroyed && req.readableLength <= bytesMax;
  if (hasArrived)
    return Promise.resolve({ kind: 'body', bytes: (req.read(req.readableLength) as Buffer | null) ?? EMPTY });
  return new Promise((resolve) => {
    const queue = new ChunkQueue();
    let byteCount = 0;
    const onData = (chunk: Buffer): void => {
      byteCount += chunk.length;
      if (byteCount > bytesMax) settle({ kind: 'too-large' });
      else queue.push(chunk);
    };
    const onEnd = (): void => {
      if (!req.complete) return settle({ kind: 'broken' });
      const chunks = queue.drain();
      const [first] = chunks;
      settle({
        kind: 'body',
        bytes:
          chunks.length === 1 && first !== undefined
            ? first
            : chunks.length === 0
              ? EMPTY
              : Buffer.concat(chunks, byteCount),
      });
    };
    const onBroken = (): void => settle({ kind: 'broken' });
    const settle = (outcome: BodyOutcome): void => {
      req.off('data', onData).off('end', onEnd).off('close', onBroken);
      resolve(outcome);
    };
    req.on('data', onData).on('end', onEnd).on('close', onBroken).on('error', onBroken);
    if (req.destroyed) onBroken();
  });
}

/** Takes what is left of a refused request's body off the socket, up to a bound. */
export function discardBody(req: IncomingMessage): void {
  if (req.complete) return;
  let byteCount = 0;
  req.on('error', () => undefined);
  req.on('data', (chunk: Buffer) => {
    byteCount += chunk.length;
    if (byteCount > DISCARD_BYTES_MAX) req.destroy();
  });
  req.resume();
}
