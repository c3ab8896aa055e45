/**
 * The large bodies that this coordinator has staged and may still propose. No replica sweeps a held body.
 * Source: protocol#sweeping.
 */
import type { BodyId } from '../../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { Clock } from '../../../common/ports/clock.ts';

/** Ends the hold of a caller that neither commits nor discards its body. Far above any wait between two updates. */
const IDLE_TIMEOUT_MS = 600_000;

export class BodyHolds {
  readonly #clock: Clock;
  /** `idleSince` is null while an upload, a link or an update is using the body. */
  readonly #holds = new Map<BodyId, { readonly name: string; readonly idleSince: MonotonicMs | null }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Holds the body while `work` runs, and afterward unless `isFinal` returns true for its result.
   *
   * @param body - `work` may change its ID, and must then call `transfer`.
   */
  async holdDuring<T>(
    name: string,
    body: { readonly bodyId: BodyId },
    work: () => Promise<T>,
    isFinal: (result: T) => boolean,
  ): Promise<T> {
    this.#holds.set(body.bodyId, { name, idleSince: null });
    const result = await work().finally(() => this.release(body.bodyId));
    if (!isFinal(result)) this.#holds.set(body.bodyId, { name, idleSince: this.#clock.monotonicNow() });
    return result;
  }

  /** Moves a hold to the body that replaces the held one. */
  transfer(from: BodyId, to: BodyId): void {
    const hold = this.#holds.get(from);
    if (hold !== undefined) this.#holds.set(to, hold);
    this.release(from);
  }

  release(bodyId: BodyId): void {
    this.#holds.delete(bodyId);
  }

  /** Returns the register for which the body is held, or null if it is not held. */
  findName(bodyId: BodyId): string | null {
    return this.#holds.get(bodyId)?.name ?? null;
  }

  releaseIdle(): void {
    const now = this.#clock.monotonicNow();
    for (const [bodyId, { idleSince }] of this.#holds)
      if (idleSince !== null && elapsedMs(idleSince, now) >= IDLE_TIMEOUT_MS) this.release(bodyId);
  }
}
