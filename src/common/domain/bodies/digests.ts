/** The hash functions and CRCs that may be computed over a body, named as in S3. */
export const DIGEST_ALGORITHMS = ['CRC32', 'CRC32C', 'CRC64NVME', 'MD5', 'SHA1', 'SHA256', 'SHA512'] as const;
export type DigestAlgorithm = (typeof DIGEST_ALGORITHMS)[number] | BodyAlgorithm;

/** The algorithms of a stored body's digest (encoding/body-digest.ts). S3 does not offer BLAKE3. */
export type BodyAlgorithm = 'SHA256' | 'BLAKE3';

/** Hex digests of one body. Has an entry for each algorithm that was requested. */
export type Digests = Readonly<Partial<Record<DigestAlgorithm, string>>>;

/** The hex SHA-256 of zero bytes. */
export const EMPTY_SHA256 = 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855';

/** Inputs for verifying the signatures of an aws-chunked body. `signature` is the seed signature. */
export interface ChunkSigningContext {
  readonly key: Uint8Array;
  readonly timestamp: string;
  readonly scope: string;
  readonly signature: string;
}
