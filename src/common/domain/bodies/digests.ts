/** The hash functions and CRCs that may be computed over a body, named as in S3. */
export const DIGEST_ALGORITHMS = ['CRC32', 'CRC32C', 'CRC64NVME', 'MD5', 'SHA1', 'SHA256', 'SHA512'] as const;
export type DigestAlgorithm = (typeof DIGEST_ALGORITHMS)[number] | BodyAlgorithm;

/** The algorithms of a stored body's digest (encoding/body-digest.ts). S3 does not offer BLAKE3. */
export type BodyAlgorithm = 'SHA256' | 'BLAKE3';

/** Hex digests of one body. Has an entry for each algorithm that was requested. */
export type Digests = Readonly<Partial<Record<DigestAlgorithm, string>>>;
