/** Frames bodies as aws-chunked, without copying them. */
import { hash } from 'node:crypto';
import { createDigestSigner } from '../../../support/signed-chunks.ts';
import type { S3Request } from '../s3-client.ts';
import { KIB, MIB } from './workload.ts';

/** The chunk size of boto3 and the AWS CLI. */
const UNSIGNED_CHUNK_BYTES = MIB;
/** The chunk size of mc and minio-go. */
const SIGNED_CHUNK_BYTES = 64 * KIB;
const CRLF = Buffer.from('\r\n');

export type Payload = Required<Pick<S3Request, 'headers' | 'body'>>;

/** @param hasLength - False selects chunked transfer encoding. */
export function encodeWithTrailer(data: Buffer, name: string, checksum: string, hasLength: boolean): Payload {
  const body = [
    ...split(data, UNSIGNED_CHUNK_BYTES).flatMap((chunk) => frame(chunk, '')),
    Buffer.from(`0\r\n${name}:${checksum}\r\n\r\n`),
  ];
  const headers = {
    'content-encoding': 'aws-chunked',
    ...(hasLength && { 'content-length': sumLengths(body) }),
    'x-amz-content-sha256': 'STREAMING-UNSIGNED-PAYLOAD-TRAILER',
    'x-amz-decoded-content-length': String(data.length),
    'x-amz-trailer': name,
  };
  return { headers, body };
}

/** Hashes the chunks at once. Their signatures depend on that of the request, so they are computed for each. */
export function encodeWithSignatures(data: Buffer): Payload {
  const chunks = [...split(data, SIGNED_CHUNK_BYTES), Buffer.alloc(0)];
  const digests = chunks.map((chunk) => hash('sha256', chunk));
  const encode = (sign: (digest: string) => string): Buffer[] =>
    chunks.flatMap((chunk, i) => frame(chunk, `;chunk-signature=${sign(digests[i] ?? '')}`));
  return {
    headers: {
      // A signature is as long as a digest.
      'content-length': sumLengths(encode((digest) => digest)),
      'x-amz-content-sha256': 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD',
      'x-amz-decoded-content-length': String(data.length),
    },
    body: (context) => {
      const sign = createDigestSigner(context);
      return encode((digest) => sign('PAYLOAD', digest));
    },
  };
}

export function split(data: Buffer, bytes: number): Buffer[] {
  return Array.from({ length: Math.ceil(data.length / bytes) }, (_, i) => data.subarray(i * bytes, (i + 1) * bytes));
}

function frame(chunk: Buffer, extension: string): Buffer[] {
  return [Buffer.from(`${chunk.length.toString(16)}${extension}\r\n`), chunk, CRLF];
}

function sumLengths(buffers: readonly Buffer[]): string {
  return String(buffers.reduce((sum, { length }) => sum + length, 0));
}
