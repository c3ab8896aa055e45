/**
 * Members that an operator told this node to remove. The voters forget a wish that isn't repeated, so it is said again
 * until the layout has the member as leaving, or until it is clear that nothing comes of it.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { MembershipDriver } from '../../cluster/membership/driver/membership-driver.ts';
import { memberById } from '../../cluster/ring/placement.ts';

/** Milliseconds: a few rounds of votes, also with a voter that is away. */
const GIVE_UP_MS = 60_000;

export class Removals {
  readonly #driver: Pick<MembershipDriver, 'current' | 'dispatch'>;
  readonly #wantedAt = new Map<NodeId, MonotonicMs>();

  constructor(driver: Pick<MembershipDriver, 'current' | 'dispatch'>) {
    this.#driver = driver;
  }

  /** False: another one is about to leave, and what was known of the ring doesn't count any more. */
  begin(nodeId: NodeId, now: MonotonicMs): boolean {
    if ([...this.#wantedAt.keys()].some((other) => other !== nodeId)) return false;
    this.#wantedAt.set(nodeId, now);
    this.repeat(now);
    return true;
  }

  /** To be called about once a second. */
  repeat(now: MonotonicMs): void {
    const layout = this.#driver.current()?.layout ?? null;
    for (const [nodeId, since] of this.#wantedAt) {
      const isMember = layout !== null && memberById(layout, nodeId)?.state === 'member';
      if (isMember && elapsedMs(since, now) < GIVE_UP_MS) this.#driver.dispatch({ kind: 'remove', nodeId });
      else this.#wantedAt.delete(nodeId);
    }
  }
}
