/** Computes digests on the calling thread. */
import { createHash, hash } from 'node:crypto';
import type { DigestAlgorithm, Digests } from '../domain/bodies/digests.ts';
import { startBlake3 } from './blake3.ts';
import { createCrc, type CrcAlgorithm } from './crc.ts';

export interface RunningChecksum {
  update(bytes: Uint8Array): void;
  digest(): Buffer;
}

export function isCrc(algorithm: DigestAlgorithm): algorithm is CrcAlgorithm {
  return algorithm.startsWith('CRC');
}

export function startChecksum(algorithm: DigestAlgorithm): RunningChecksum {
  if (algorithm !== 'BLAKE3') return isCrc(algorithm) ? createCrc(algorithm) : createHash(algorithm.toLowerCase());
  const state = startBlake3();
  return { update: (bytes) => state.update(bytes), digest: () => state.digestBuffer() };
}

/** Digests a complete body. A one-shot hash leaves no native context for the garbage collector to finalize. */
export function computeDigests(bytes: Uint8Array, algorithms: readonly DigestAlgorithm[]): Digests {
  const digests: Partial<Record<DigestAlgorithm, string>> = {};
  for (const algorithm of algorithms)
    digests[algorithm] ??=
      isCrc(algorithm) || algorithm === 'BLAKE3' ? computeChecksum(algorithm, bytes) : hash(algorithm, bytes, 'hex');
  return digests;
}

function computeChecksum(algorithm: DigestAlgorithm, bytes: Uint8Array): string {
  const running = startChecksum(algorithm);
  running.update(bytes);
  return running.digest().toString('hex');
}

/** Several running digests of the same bytes. An algorithm that is listed twice runs once. */
export class DigestSet {
  readonly #running = new Map<DigestAlgorithm, RunningChecksum>();

  constructor(algorithms: readonly DigestAlgorithm[]) {
    for (const algorithm of algorithms)
      if (!this.#running.has(algorithm)) this.#running.set(algorithm, startChecksum(algorithm));
  }

  update(bytes: Uint8Array): void {
    for (const running of this.#running.values()) running.update(bytes);
  }

  /** May be called only once. */
  finish(): Digests {
    const digests: Partial<Record<DigestAlgorithm, string>> = {};
    for (const [algorithm, running] of this.#running) digests[algorithm] = running.digest().toString('hex');
    return digests;
  }
}
