/** The one path by which client data reaches the replicas: quota, digests, encryption and staging. */
import { assert } from '../../common/domain/errors/assert.ts';
import type { BodyAlgorithm, DigestAlgorithm, Digests } from '../../common/domain/bodies/digests.ts';
import type { PlaintextSummary, SealRequest } from '../../common/domain/bodies/seal-plan.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { BodySource } from '../../common/domain/registers/object-operation.ts';
import type { Registers, StagedBody } from '../../common/domain/registers/register-update.ts';
import { isBlake3Accelerated } from '../../common/encoding/blake3.ts';
import { getDigestHex } from '../../common/encoding/body-digest.ts';
import { computeDigests } from '../../common/encoding/digest-set.ts';
import type { Sealers } from '../../common/ports/byte-workers.ts';
import type { Random } from '../../common/ports/random.ts';
import { SealedSource, type SealOptions } from '../../common/seal/sealed-source.ts';
import type { QuotaReservation } from '../buckets/quotas.ts';
import { NO_STORAGE } from '../buckets/usage.ts';
import { CIPHER_SALT_BYTES, type ObjectCipher } from '../encryption/object-cipher.ts';
import type { Checksum, ChecksumAlgorithm } from '../records/checksums.ts';

/** Below this size, the call into the native module costs more than BLAKE3 saves. */
const MIN_BLAKE3_BYTES = 8 * 1024;

export interface BodyPipelineDeps {
  readonly registers: Registers;
  readonly random: Random;
  readonly sealers?: Sealers | undefined;
}

export interface BodyDigests {
  readonly size: number;
  /** Hex. */
  readonly md5: string;
  /** Hex. May be null unless the input set `needsSha256`. */
  readonly sha256: string | null;
  /** Hex. May be absent unless the input set `needsBlake3`. */
  readonly blake3?: string | undefined;
  /** Null if no algorithm was requested. */
  readonly checksum: Checksum | null;
  /** Present for a source. */
  readonly trailers?: ReadonlyMap<string, string> | undefined;
}

export interface BodyInput {
  /** An error thrown by a source ends the write and reaches the caller unchanged. */
  readonly data: Buffer | BodySource;
  /** Set if a source is aws-chunked. Its `size` is then that of the decoded body. */
  readonly awsChunked?: SealRequest['awsChunked'];
  readonly checksumAlgorithm: ChecksumAlgorithm | null;
  /** Whether the caller needs the SHA-256, which costs several times as much as BLAKE3. */
  readonly needsSha256?: boolean;
  readonly needsBlake3?: boolean;
  /** Called after the last byte, with the digests of the plaintext. Throwing ends the write, which stores nothing. */
  readonly verify?: (digests: BodyDigests) => void | Promise<void>;
}

export interface WrittenBody {
  readonly staged: StagedBody;
  readonly digests: BodyDigests;
  /** What the client is told. */
  readonly etag: string;
  /** What may be stored: for encrypted data, it reveals nothing about the plaintext. */
  readonly stored: { readonly etag: string; readonly checksum: Checksum | null; readonly salt: string | null };
}

interface Encryption {
  readonly cipher: ObjectCipher;
  readonly salt: string;
}

interface HashedBody {
  readonly staged: StagedBody;
  readonly plaintext: Plaintext | Promise<Plaintext>;
}

type Plaintext = Pick<PlaintextSummary, 'size' | 'digests'> & Partial<PlaintextSummary>;

/** Returns the length in bytes that the client declared, or null. */
export function getDeclaredSize({ data }: BodyInput): number | null {
  return Buffer.isBuffer(data) ? data.length : (data.size ?? null);
}

/**
 * Stages a body for the register `name`. The caller must commit or discard it.
 *
 * @param reservation - Covers the declared size. A body of unknown length extends it as it arrives.
 * @param saltPrefix - Binds an encrypted body to its role, such as a part number.
 * @throws DhtError, ModelError QuotaExceeded, or any error of the input.
 */
export async function stageBody(
  deps: BodyPipelineDeps,
  name: string,
  input: BodyInput,
  cipher: ObjectCipher | null,
  reservation: QuotaReservation | null,
  saltPrefix = '',
): Promise<WrittenBody> {
  const { data, awsChunked = null } = input;
  const algorithms = listAlgorithms(input);
  const encryption = cipher && { cipher, salt: saltPrefix + deps.random.hex(CIPHER_SALT_BYTES) };
  // A SHA-256 that is needed anyway also serves as the stored digest, unless that is of the ciphertext.
  const hasSha256 = cipher === null && algorithms.includes('SHA256');
  const storedAlgorithm = hasSha256 ? 'SHA256' : chooseAlgorithm(getDeclaredSize(input));
  const { staged, plaintext } = Buffer.isBuffer(data)
    ? await stageBytes(deps, name, data, algorithms, storedAlgorithm, encryption)
    : await stageStream(deps, name, data, { awsChunked, algorithms }, storedAlgorithm, encryption, reservation);
  let digests: BodyDigests;
  try {
    digests = toBodyDigests(await plaintext, input.checksumAlgorithm);
    await input.verify?.(digests);
  } catch (error) {
    deps.registers.discardBody(staged);
    throw error;
  }
  const etag = cipher?.deriveEtag(digests.md5, saltPrefix) ?? digests.md5;
  const stored = { ...protectDigests({ etag, checksum: digests.checksum }, cipher), salt: encryption?.salt ?? null };
  return { staged, digests, etag, stored };
}

/** Computes the digests of a body that is not stored, such as an XML document. */
export function digestBytes(bytes: Buffer, algorithm: ChecksumAlgorithm | null): BodyDigests {
  const algorithms = listAlgorithms({ data: bytes, checksumAlgorithm: algorithm, needsSha256: true });
  return toBodyDigests({ size: bytes.length, digests: computeDigests(bytes, algorithms) }, algorithm);
}

/** Returns an ETag and a checksum in their stored form. */
export function protectDigests(
  digests: { readonly etag: string; readonly checksum: Checksum | null },
  cipher: ObjectCipher | null,
): typeof digests {
  if (cipher === null) return digests;
  const { etag, checksum } = digests;
  return {
    etag: cipher.protectEtag(etag),
    checksum: checksum && { ...checksum, value: cipher.protectChecksum(checksum.value) },
  };
}

async function stageBytes(
  { registers }: BodyPipelineDeps,
  name: string,
  bytes: Buffer,
  algorithms: readonly DigestAlgorithm[],
  storedAlgorithm: BodyAlgorithm,
  encryption: Encryption | null,
): Promise<HashedBody> {
  // The coordinator computes the digest of what it stores, which is the plaintext unless it is encrypted.
  const sums = computeDigests(bytes, encryption === null ? algorithms.filter((name) => name !== 'SHA256') : algorithms);
  const outcome = await registers.stage(
    name,
    encryption?.cipher.encryptBytes(bytes, encryption.salt) ?? bytes,
    storedAlgorithm,
  );
  if (outcome.kind !== 'staged') throw new DhtError(outcome.code, outcome.detail);
  const staged = outcome.body;
  const digests = encryption ? sums : { ...sums, [storedAlgorithm]: getDigestHex(staged.descriptor.digest) };
  return { staged, plaintext: { size: bytes.length, digests } };
}

async function stageStream(
  { registers, sealers }: BodyPipelineDeps,
  name: string,
  source: BodySource,
  options: SealOptions,
  storedAlgorithm: BodyAlgorithm,
  encryption: Encryption | null,
  reservation: QuotaReservation | null,
): Promise<HashedBody> {
  const reserve = async (bytes: number): Promise<void> => {
    if ((source.size ?? null) === null) await reservation?.extend({ ...NO_STORAGE, bytes });
    // Even adding nothing fails once the part's upload is aborted.
    else reservation?.add(NO_STORAGE);
  };
  const key = encryption && encryption.cipher.deriveNewBodyKey(encryption.salt);
  const onPlaintext = reservation === null ? undefined : reserve;
  const sealed = new SealedSource(source, { ...options, storedAlgorithm, key, sealers, onPlaintext });
  try {
    const outcome = await registers.stage(name, sealed, storedAlgorithm);
    if (outcome.kind !== 'staged') throw sealed.error ?? new DhtError(outcome.code, outcome.detail);
    return { staged: outcome.body, plaintext: sealed.plaintext };
  } finally {
    sealed.close();
  }
}

function listAlgorithms({ checksumAlgorithm, needsSha256, needsBlake3 }: BodyInput): DigestAlgorithm[] {
  const algorithms: DigestAlgorithm[] = ['MD5'];
  if (needsSha256 === true) algorithms.push('SHA256');
  if (needsBlake3 === true) algorithms.push('BLAKE3');
  if (checksumAlgorithm !== null) algorithms.push(checksumAlgorithm);
  return algorithms;
}

function getDigest(sums: Digests, algorithm: DigestAlgorithm): string {
  const digest = sums[algorithm];
  assert(digest !== undefined, 'a requested digest was not computed');
  return digest;
}

function toBodyDigests({ size, digests: sums, trailers }: Plaintext, algorithm: ChecksumAlgorithm | null): BodyDigests {
  const checksum: Checksum | null = algorithm && {
    algorithm,
    type: 'FULL_OBJECT',
    value: Buffer.from(getDigest(sums, algorithm), 'hex').toString('base64'),
  };
  return { size, md5: getDigest(sums, 'MD5'), sha256: sums.SHA256 ?? null, blake3: sums.BLAKE3, checksum, trailers };
}

/** Returns the fastest algorithm for `size` bytes (null if unknown). Source: protocol#body-digests. */
function chooseAlgorithm(size: number | null): BodyAlgorithm {
  return (size ?? Infinity) >= MIN_BLAKE3_BYTES && isBlake3Accelerated() ? 'BLAKE3' : 'SHA256';
}
