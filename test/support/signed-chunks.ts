/** Signs aws-chunked bodies, independently of the server's verifier. */
import { createHmac, hash } from 'node:crypto';
import type { ChunkSigningContext } from '../../src/common/domain/bodies/digests.ts';

/** Returns the signing context of a request that has the headers from `buildSignedHeaders`. */
export function getSigningContext(secret: string, headers: Readonly<Record<string, string>>): ChunkSigningContext {
  const [, scope = '', signature = ''] = /\/(.*?),.*Signature=(.*)/.exec(headers['authorization'] ?? '') ?? [];
  const key = scope.split('/').reduce(computeHmac, Buffer.from(`AWS4${secret}`));
  return { key, timestamp: headers['x-amz-date'] ?? '', scope, signature };
}

/** Returns a function that signs the next chunk or the trailer. */
export function createChunkSigner(
  context: ChunkSigningContext,
): (kind: 'PAYLOAD' | 'TRAILER', content: Buffer | string) => string {
  const sign = createDigestSigner(context);
  return (kind, content) => sign(kind, hash('sha256', content, 'hex'));
}

/** Like `createChunkSigner`, for a caller that already has the SHA-256 of the content, in hex. */
export function createDigestSigner(
  context: ChunkSigningContext,
): (kind: 'PAYLOAD' | 'TRAILER', digest: string) => string {
  let { signature } = context;
  const emptyDigest = hash('sha256', '', 'hex');
  return (kind, digest) => {
    const digests = kind === 'PAYLOAD' ? [emptyDigest, digest] : [digest];
    const text = [`AWS4-HMAC-SHA256-${kind}`, context.timestamp, context.scope, signature, ...digests].join('\n');
    return (signature = computeHmac(context.key, text).toString('hex'));
  };
}

/** @param trailer - "name:value", without a line end. */
export function encodeSignedChunks(
  context: ChunkSigningContext,
  chunks: readonly Buffer[],
  trailer: string | null = null,
): Buffer<ArrayBuffer> {
  const sign = createChunkSigner(context);
  let encoded = '';
  for (const chunk of chunks) {
    encoded += `${chunk.length.toString(16)};chunk-signature=${sign('PAYLOAD', chunk)}\r\n`;
    encoded += `${chunk.toString('latin1')}\r\n`;
  }
  encoded += `0;chunk-signature=${sign('PAYLOAD', '')}\r\n`;
  if (trailer !== null) encoded += `${trailer}\r\nx-amz-trailer-signature:${sign('TRAILER', `${trailer}\n`)}\r\n`;
  return Buffer.from(`${encoded}\r\n`, 'latin1');
}

function computeHmac(key: Uint8Array, text: string): Buffer<ArrayBuffer> {
  return createHmac('sha256', key).update(text).digest();
}
