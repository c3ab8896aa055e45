/**
 * Decides whether a head may leave its body in a row (`Head.isBodyInRow`). Release 0.5.0 would read such an object as
 * empty. Source: protocol#version-gate.
 */
import { BODY_IN_ROW_VERSION } from '../../common/domain/cluster/protocol-versions.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { VersionGate } from '../../common/ports/version-gate.ts';

/** An attempt asks every member, and can delay its caller by seconds. */
const RETRY_MS = 60_000;

export class BodyInRowGate {
  readonly #gate: VersionGate;
  readonly #clock: Clock;
  #failedAt: MonotonicMs | null = null;

  constructor(gate: VersionGate, clock: Clock) {
    this.#gate = gate;
    this.#clock = clock;
  }

  /** Returns whether the format is enabled, after trying to enable it. Never rejects. */
  async admit(): Promise<boolean> {
    if (this.#gate.isEnabled(BODY_IN_ROW_VERSION)) return true;
    if (this.#failedAt !== null && elapsedMs(this.#failedAt, this.#clock.monotonicNow()) < RETRY_MS) return false;
    if (await this.#gate.enable(BODY_IN_ROW_VERSION)) return true;
    this.#failedAt = this.#clock.monotonicNow();
    return false;
  }
}
