/** Computes digests on the calling thread. */
import { createHash, hash } from 'node:crypto';
import type { DigestAlgorithm, Digests } from '../domain/digests.ts';
import { createCrc, type CrcAlgorithm } from './crc.ts';

export interface RunningChecksum {
  update(bytes: Uint8Array): void;
  digest(): Buffer;
}

export function isCrc(algorithm: DigestAlgorithm): algorithm is CrcAlgorithm {
  return algorithm.startsWith('CRC');
}

export function startChecksum(algorithm: DigestAlgorithm): RunningChecksum {
  return isCrc(algorithm) ? createCrc(algorithm) : createHash(algorithm.toLowerCase());
}

/** Digests a complete body. A one-shot hash leaves no native context for the garbage collector to finalize. */
export function computeDigests(bytes: Uint8Array, algorithms: readonly DigestAlgorithm[]): Digests {
  const digests: Partial<Record<DigestAlgorithm, string>> = {};
  for (const algorithm of algorithms)
    digests[algorithm] ??= isCrc(algorithm) ? computeCrc(algorithm, bytes) : hash(algorithm, bytes, 'hex');
  return digests;
}

function computeCrc(algorithm: CrcAlgorithm, bytes: Uint8Array): string {
  const crc = createCrc(algorithm);
  crc.update(bytes);
  return crc.digest().toString('hex');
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
