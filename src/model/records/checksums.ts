/** Object checksums. Source: [S3] "Checking object integrity". */
import { hash } from 'node:crypto';
import { DIGEST_ALGORITHMS } from '../../common/domain/bodies/digests.ts';
import { combineCrcs } from '../../common/encoding/crc.ts';
import { isCrc, startChecksum } from '../../common/encoding/digest-set.ts';

export { isCrc, startChecksum };

export const CHECKSUM_ALGORITHMS = DIGEST_ALGORITHMS;
export type ChecksumAlgorithm = (typeof CHECKSUM_ALGORITHMS)[number];
/** FULL_OBJECT covers the object's bytes. COMPOSITE is a checksum of the part checksums. */
export type ChecksumType = 'FULL_OBJECT' | 'COMPOSITE';

export interface ChecksumValue {
  readonly algorithm: ChecksumAlgorithm;
  /** Base64. A composite checksum of N parts has the suffix "-N". */
  readonly value: string;
}

export interface Checksum extends ChecksumValue {
  readonly type: ChecksumType;
}

const DIGEST_BYTES: Readonly<Record<ChecksumAlgorithm, number>> = {
  CRC32: 4,
  CRC32C: 4,
  CRC64NVME: 8,
  MD5: 16,
  SHA1: 20,
  SHA256: 32,
  SHA512: 64,
};

/** Whether the text is a well-formed base64 checksum for the algorithm. */
export function isChecksum(algorithm: ChecksumAlgorithm, text: string): boolean {
  const bytes = Buffer.from(text, 'base64');
  return bytes.length === DIGEST_BYTES[algorithm] && bytes.toString('base64') === text;
}

/** Computes the checksum of a multipart object from its part checksums. */
export function combineChecksums(
  algorithm: ChecksumAlgorithm,
  type: ChecksumType,
  parts: readonly { readonly checksum: string; readonly size: number }[],
): Checksum {
  if (type === 'FULL_OBJECT' && isCrc(algorithm)) {
    const sums = parts.map(({ checksum, size }) => ({ sum: Buffer.from(checksum, 'base64'), length: size }));
    return { algorithm, type, value: combineCrcs(algorithm, sums).toString('base64') };
  }
  const hasher = startChecksum(algorithm);
  for (const { checksum } of parts) hasher.update(Buffer.from(checksum, 'base64'));
  return { algorithm, type: 'COMPOSITE', value: `${hasher.digest().toString('base64')}-${parts.length}` };
}

/** Computes the ETag of a multipart object: the MD5 of the parts' MD5s, with the suffix "-N". */
export function combineEtags(etags: readonly string[]): string {
  return `${hash('md5', Buffer.from(etags.join(''), 'hex'), 'hex')}-${etags.length}`;
}
