/** The one path by which client data reaches the replicas: quota, digests, encryption and staging. */
import { createHash, type Hash } from 'node:crypto';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { BodySource } from '../../common/domain/object-operation.ts';
import type { Registers, StagedBody } from '../../common/domain/register-update.ts';
import type { Random } from '../../common/ports/random.ts';
import type { QuotaReservation } from '../buckets/quotas.ts';
import { SALT_BYTES, type ObjectCipher } from '../encryption/object-cipher.ts';
import { startChecksum, type Checksum, type ChecksumAlgorithm } from '../records/checksums.ts';

export interface BodyDigests {
  readonly size: number;
  /** Hex. */
  readonly md5: string;
  /** Hex. */
  readonly sha256: string;
  /** Null if no algorithm was requested. */
  readonly checksum: Checksum | null;
}

export interface BodyInput {
  /** An error thrown by a source ends the write and reaches the caller unchanged. */
  readonly data: Buffer | BodySource;
  readonly checksumAlgorithm: ChecksumAlgorithm | null;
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
  { registers, random }: { readonly registers: Registers; readonly random: Random },
  name: string,
  input: BodyInput,
  cipher: ObjectCipher | null,
  reservation: QuotaReservation | null,
  saltPrefix = '',
): Promise<WrittenBody> {
  const { data } = input;
  // The coordinator computes the SHA-256 of what it stores, which is the plaintext unless it is encrypted.
  const digester = new Digester(input.checksumAlgorithm, cipher !== null);
  const salt = cipher === null ? '' : saltPrefix + random.hex(SALT_BYTES);
  let payload: Buffer | BodySource;
  if (Buffer.isBuffer(data)) {
    digester.update(data);
    payload = cipher?.encryptBytes(data, salt) ?? data;
  } else {
    const source = digester.observe(data, getDeclaredSize(input) === null ? reservation : null);
    payload = cipher?.encryptSource(source, salt) ?? source;
  }
  const outcome = await registers.stage(name, payload);
  if (outcome.kind !== 'staged') throw digester.sourceError ?? new DhtError(outcome.code, outcome.detail);
  const digests = digester.finish(outcome.body.descriptor.sha256);
  try {
    const declaredSize = getDeclaredSize(input) ?? digests.size;
    await input.verify?.(digests);
    if (declaredSize !== digests.size)
      throw new DhtError('DHT_ERR_REQUEST_INVALID', `expected ${declaredSize} bytes but received ${digests.size}`);
  } catch (error) {
    registers.discardBody(outcome.body);
    throw error;
  }
  const etag = cipher?.deriveEtag(digests.md5, saltPrefix) ?? digests.md5;
  const stored = { ...protectDigests({ etag, checksum: digests.checksum }, cipher), salt: cipher && salt };
  return { staged: outcome.body, digests, etag, stored };
}

/** Computes the digests of a body that is not stored, such as an XML document. */
export function digestBytes(bytes: Buffer, algorithm: ChecksumAlgorithm | null): BodyDigests {
  const digester = new Digester(algorithm, true);
  digester.update(bytes);
  return digester.finish('');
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

class Digester {
  sourceError: Error | null = null;
  readonly #md5 = createHash('md5');
  readonly #sha256: Hash | null;
  readonly #algorithm: ChecksumAlgorithm | null;
  readonly #checksum: ReturnType<typeof startChecksum> | null;
  #size = 0;

  constructor(algorithm: ChecksumAlgorithm | null, needsSha256: boolean) {
    this.#algorithm = algorithm;
    this.#checksum = algorithm === null ? null : startChecksum(algorithm);
    this.#sha256 = needsSha256 ? createHash('sha256') : null;
  }

  update(bytes: Buffer): void {
    this.#size += bytes.length;
    this.#md5.update(bytes);
    this.#sha256?.update(bytes);
    this.#checksum?.update(bytes);
  }

  observe(source: BodySource, reservation: QuotaReservation | null): BodySource {
    const next = async (): Promise<Buffer | null> => {
      try {
        const chunk = await source.next();
        if (chunk === null) return null;
        reservation?.add({ bytes: chunk.length, objects: 0, metadataBytes: 0 });
        this.update(chunk);
        return chunk;
      } catch (error) {
        this.sourceError = error as Error;
        throw error;
      }
    };
    return { next, size: source.size ?? null, ...(source.free && { free: (chunk: Buffer) => source.free?.(chunk) }) };
  }

  finish(storedSha256: string): BodyDigests {
    const algorithm = this.#algorithm;
    const value = this.#checksum?.digest().toString('base64') ?? '';
    return {
      size: this.#size,
      md5: this.#md5.digest('hex'),
      sha256: this.#sha256?.digest('hex') ?? storedSha256,
      checksum: algorithm === null ? null : { algorithm, type: 'FULL_OBJECT', value },
    };
  }
}
