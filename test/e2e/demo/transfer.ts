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

/** @param isLengthKnown - Send Content-Length instead of using chunked encoding. */
export async function putSource(url: string, source: Source, isLengthKnown: boolean): Promise<PutResponse> {
  const call = request(url, {
    method: 'PUT',
    agent,
    headers: isLengthKnown ? { 'content-length': source.size } : {},
  });
  call.setTimeout(IDLE_TIMEOUT_MS, () => {
    call.destroy(new Error('idle timeout'));
  });
  const pendingResponse = new Promise<PutResponse>((resolve, reject) => {
    call.once('error', reject);
    call.once('response', (response) => {
      text(response).then((body) => {
        resolve({ status: response.statusCode ?? 0, text: body });
      }, reject);
    });
  });
  // An early response, such as a 503, aborts the upload. Report that response instead of the write error.
  const upload = pipeline(source.open(), call);
  upload.catch(() => undefined);
  return await pendingResponse;
}

export async function getDigest(url: string): Promise<DigestResponse> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const call = request(url, { agent }, resolve);
    call.setTimeout(IDLE_TIMEOUT_MS, () => {
      call.destroy(new Error('idle timeout'));
    });
    call.once('error', reject);
    call.end();
  });
  const digest = createHash('sha256');
  let bytes = 0;
  for await (const chunk of response) {
    digest.update(chunk as Buffer);
    bytes += (chunk as Buffer).length;
  }
  return { status: response.statusCode ?? 0, bytes, sha256: digest.digest('hex') };
}
