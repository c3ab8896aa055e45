/**
 * Verifies client-supplied digests before a write is committed: Content-MD5, Content-Digest and Repr-Digest. The last
 * two are equivalent here, because bodies are stored without decoding. Unknown algorithms are ignored, as the RFC
 * requires. A malformed header is rejected, because the client expects its body to be verified. Source: [RFC 9530] "The
 * Content-Digest Field"; [RFC 1864].
 */
import type { IncomingHttpHeaders } from 'node:http';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { BodyInput } from '../../../model/transaction/body-pipeline.ts';

export interface DeclaredDigest {
  readonly header: string;
  readonly algorithm: 'md5' | 'sha256' | 'sha512' | 'blake3';
  readonly base64: string;
}

const ALGORITHMS: ReadonlyMap<string, { readonly algorithm: DeclaredDigest['algorithm']; readonly bytes: number }> =
  new Map([
    ['md5', { algorithm: 'md5', bytes: 16 }],
    ['sha-256', { algorithm: 'sha256', bytes: 32 }],
    ['sha-512', { algorithm: 'sha512', bytes: 64 }],
    // Not registered, but a read returns it, so a client that copies an object may send it back.
    ['blake3', { algorithm: 'blake3', bytes: 32 }],
  ]);

const NO_DIGESTS: readonly DeclaredDigest[] = [];

/** Whether the Trailer header announces a digest. The algorithms must be known before the body is read. */
export function announcesDigestTrailer({ trailer = '' }: IncomingHttpHeaders): boolean {
  return /content-md5|(?:content|repr)-digest|x-amz-(?:checksum-|content-sha256)/i.test(trailer);
}

/** Returns the digests to verify, or an error message if a header is malformed. */
export function parseDigestHeaders(headers: IncomingHttpHeaders): readonly DeclaredDigest[] | string {
  if (announcesDigestTrailer(headers)) return 'A digest in a trailer is not supported. Send it as a header.';
  const md5 = headers['content-md5'];
  const contentDigest = headers['content-digest'];
  const reprDigest = headers['repr-digest'];
  if (md5 === undefined && contentDigest === undefined && reprDigest === undefined) return NO_DIGESTS;
  const digests: DeclaredDigest[] = [];
  if (md5 !== undefined) {
    const base64 = normalizeBase64(String(md5).trim(), 16);
    if (base64 === null) return 'Content-MD5 must be 16 bytes in base64.';
    digests.push({ header: 'Content-MD5', algorithm: 'md5', base64 });
  }
  for (const [header, value] of [
    ['Content-Digest', contentDigest],
    ['Repr-Digest', reprDigest],
  ] as const) {
    if (value === undefined) continue;
    for (const member of String(value).split(',')) {
      const match = /^[ \t]*([a-z*][a-z0-9_.*-]*)=:([A-Za-z0-9+/=]*):[ \t]*(?:;.*)?$/.exec(member);
      if (match === null) return `${header} must be a list of algorithm=:base64: members.`;
      const spec = ALGORITHMS.get(match[1] ?? '');
      if (spec === undefined) continue;
      const base64 = normalizeBase64(match[2] ?? '', spec.bytes);
      if (base64 === null) return `The ${match[1] ?? ''} value of ${header} must be ${spec.bytes} bytes in base64.`;
      digests.push({ header, algorithm: spec.algorithm, base64 });
    }
  }
  return digests;
}

function normalizeBase64(text: string, byteCount: number): string | null {
  const bytes = Buffer.from(text, 'base64');
  const canonical = bytes.toString('base64');
  return bytes.length === byteCount && canonical.replaceAll('=', '') === text.replaceAll('=', '') ? canonical : null;
}

/** Returns a body that fails with DHT_ERR_DIGEST_MISMATCH unless it has these digests. */
export function withDigests(data: BodyInput['data'], declared: readonly DeclaredDigest[]): BodyInput {
  return {
    data,
    checksumAlgorithm: declared.some(({ algorithm }) => algorithm === 'sha512') ? 'SHA512' : null,
    // The response reports it.
    needsSha256: true,
    needsBlake3: declared.some(({ algorithm }) => algorithm === 'blake3'),
    verify: (digests) => {
      for (const { header, algorithm, base64 } of declared) {
        const actual =
          algorithm === 'sha512'
            ? digests.checksum?.value
            : Buffer.from(digests[algorithm] ?? '', 'hex').toString('base64');
        if (actual !== base64)
          throw new DhtError(
            'DHT_ERR_DIGEST_MISMATCH',
            `${header} mismatch: expected ${algorithm} ${base64}, computed ${actual} over ${digests.size} bytes.`,
          );
      }
    },
  };
}
