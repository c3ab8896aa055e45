/** Streaming PUT and GET requests that never buffer a body. Both reject if the connection breaks. */
import { createHash } from 'node:crypto';
import { Agent, request, type IncomingMessage } from 'node:http';
import { text } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import type { Source } from './sources.ts';

const IDLE_TIMEOUT_MS = 35_000;
const agent = new Agent({ keepAlive: true, maxSockets: 256 });

export interface PutResponse {
  readonly status: number;
  readonly text: string;
}

export interface DigestResponse {
  readonly status: number;
  readonly bytes: number;
  readonly sha256: string;
}

/** Uploads the content of `source`, with a Content-Length header if `isLengthKnown` and chunked encoding otherwise. */
export async function putSource(
  url: string,
  source: Source,
  isLengthKnown: boolean,
  idleTimeoutMs = IDLE_TIMEOUT_MS,
): Promise<PutResponse> {
  const clientRequest = request(url, {
    method: 'PUT',
    agent,
    headers: isLengthKnown ? { 'content-length': source.size } : {},
  });
  clientRequest.setTimeout(idleTimeoutMs, () => {
    clientRequest.destroy(new Error('idle timeout'));
  });
  const pendingResponse = new Promise<PutResponse>((resolve, reject) => {
    clientRequest.once('error', reject);
    clientRequest.once('response', (response) => {
      text(response).then((body) => {
        resolve({ status: response.statusCode ?? 0, text: body });
      }, reject);
    });
  });
  // An early response, such as a 503, aborts the upload. Report that response instead of the write error.
  const upload = pipeline(source.open(), clientRequest);
  upload.catch(() => undefined);
  return await pendingResponse;
}

export async function getDigest(url: string): Promise<DigestResponse> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const clientRequest = request(url, { agent }, resolve);
    clientRequest.setTimeout(IDLE_TIMEOUT_MS, () => {
      clientRequest.destroy(new Error('idle timeout'));
    });
    clientRequest.once('error', reject);
    clientRequest.end();
  });
  const digest = createHash('sha256');
  let bytes = 0;
  for await (const chunk of response) {
    digest.update(chunk as Buffer);
    bytes += (chunk as Buffer).length;
  }
  return { status: response.statusCode ?? 0, bytes, sha256: digest.digest('hex') };
}
