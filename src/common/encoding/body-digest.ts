/**
 * The digest that identifies and verifies a stored body. It is the hex SHA-256, or "blake3:" and the hex BLAKE3, so
 * digests of different algorithms are never equal. Bytes are always hashed with the algorithm of the digest that they
 * must match. Source: protocol#body-digests.
 */
import { createHash, hash, type Hash } from 'node:crypto';
import type { BodyAlgorithm } from '../domain/bodies/digests.ts';
import { UNKNOWN_DIGEST } from '../domain/registers/stored-object.ts';
import { PortableBlake3, startBlake3, type Blake3 } from './blake3.ts';
import type { Codec } from './field-codecs.ts';

const BLAKE3_PREFIX = 'blake3:';
/** Precedes an encoded BLAKE3. Finding a SHA-256 that starts with these 16 bytes is as hard as finding a collision. */
const BLAKE3_MARKER = Buffer.from('dht-blake3-hash\n').toString('hex');

export function formatDigest(algorithm: BodyAlgorithm, hex: string): string {
  return algorithm === 'BLAKE3' ? BLAKE3_PREFIX + hex : hex;
}

export function getDigestAlgorithm(digest: string): BodyAlgorithm {
  return digest.startsWith(BLAKE3_PREFIX) ? 'BLAKE3' : 'SHA256';
}

export function getDigestHex(digest: string): string {
  return digest.startsWith(BLAKE3_PREFIX) ? digest.slice(BLAKE3_PREFIX.length) : digest;
}

/** Returns whether a difference between the digests proves that their bodies differ. */
export function areComparable(a: string, b: string): boolean {
  return a !== UNKNOWN_DIGEST && b !== UNKNOWN_DIGEST && getDigestAlgorithm(a) === getDigestAlgorithm(b);
}

export function computeBodyDigest(algorithm: BodyAlgorithm, bytes: Uint8Array): string {
  return algorithm === 'SHA256' ? hash('sha256', bytes, 'hex') : BodyHasher.start(algorithm).update(bytes).digest();
}

export function matchesDigest(bytes: Uint8Array, expected: string): boolean {
  return computeBodyDigest(getDigestAlgorithm(expected), bytes) === expected;
}

export class BodyHasher<State extends Hash | Blake3 = Hash | Blake3> {
  readonly #state: State;

  private constructor(state: State) {
    this.#state = state;
  }

  static start(algorithm: BodyAlgorithm): BodyHasher {
    return new BodyHasher(algorithm === 'SHA256' ? createHash('sha256') : startBlake3());
  }

  /** Starts a hash that can be compared with `expected`. */
  static like(expected: string): BodyHasher {
    return BodyHasher.start(getDigestAlgorithm(expected));
  }

  /** Like `like`, but slower for BLAKE3. */
  static copyableLike(expected: string): CopyableHasher {
    return new BodyHasher(getDigestAlgorithm(expected) === 'SHA256' ? createHash('sha256') : new PortableBlake3());
  }

  update(bytes: Uint8Array): this {
    this.#state.update(bytes);
    return this;
  }

  copy(this: CopyableHasher): CopyableHasher {
    return new BodyHasher(this.#state.copy());
  }

  /** Returns the digest of the bytes so far. More may follow. */
  digest(): string {
    const state: Hash | Blake3 = this.#state;
    return 'digestBuffer' in state ? BLAKE3_PREFIX + state.digestBuffer().toString('hex') : state.copy().digest('hex');
  }
}

export type CopyableHasher = BodyHasher<Hash | PortableBlake3>;

/** Encodes a digest in records, log entries and peer messages: a SHA-256 in 32 bytes, and a BLAKE3 in 48. */
export const bodyDigest: Codec<string> = {
  write(writer, digest) {
    if (getDigestAlgorithm(digest) === 'BLAKE3') writer.hex(BLAKE3_MARKER, 16);
    writer.hex(getDigestHex(digest), 32);
  },
  read(reader) {
    const hex = reader.hex(32);
    return hex.startsWith(BLAKE3_MARKER) ? BLAKE3_PREFIX + hex.slice(BLAKE3_MARKER.length) + reader.hex(16) : hex;
  },
};
