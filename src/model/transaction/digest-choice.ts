/** Chooses the algorithm of a new body's digest. Source: protocol#body-digests. */
import type { BodyAlgorithm } from '../../common/domain/digests.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { MAX_INLINE_BODY_BYTES } from '../../common/domain/limits.ts';
import { BLAKE3_VERSION } from '../../common/domain/protocol-versions.ts';
import { isBlake3Accelerated } from '../../common/encoding/blake3.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { VersionGate } from '../../common/ports/version-gate.ts';

/** Below this size, the call into the native module costs more than BLAKE3 saves. */
export const MIN_BLAKE3_BYTES = 8 * 1024;
/** Each attempt asks every member for its version. */
const ENABLE_INTERVAL_MS = 30_000;

export class DigestChoice {
  readonly #gate: VersionGate;
  readonly #clock: Clock;
  #attemptedAt: MonotonicMs | null = null;

  constructor(gate: VersionGate, clock: Clock) {
    this.#gate = gate;
    this.#clock = clock;
  }

  /**
   * Returns the fastest algorithm that every member can verify. A large body asks for the version without waiting.
   *
   * @param size - In bytes, or null if it is unknown.
   */
  choose(size: number | null): BodyAlgorithm {
    if ((size ?? Infinity) < MIN_BLAKE3_BYTES) return 'SHA256';
    if (this.#gate.isEnabled(BLAKE3_VERSION)) return isBlake3Accelerated() ? 'BLAKE3' : 'SHA256';
    const now = this.#clock.monotonicNow();
    const isDue = this.#attemptedAt === null || elapsedMs(this.#attemptedAt, now) >= ENABLE_INTERVAL_MS;
    if (isDue && (size ?? Infinity) > MAX_INLINE_BODY_BYTES) {
      this.#attemptedAt = now;
      void this.#gate.enable(BLAKE3_VERSION);
    }
    return 'SHA256';
  }
}
