/** Sends cache invalidations to the other members, and replies to theirs. Source: protocol#cache-invalidation. */
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { findMember } from '../../cluster/ring/placement.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import {
  MAX_CACHE_AGE_MS,
  type CachePeers,
  type Invalidation,
  type InvalidationHandler,
} from '../../common/ports/cache-invalidation.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { getReply, type PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { ReplyOf } from '../../rpc/protocol/message.ts';

/** The most that a member which has failed, but is not yet suspected, delays a change. */
const TIMEOUT_MS = 2_000;
const RETRY_MS = 50;

export interface CacheInvalidatorDeps {
  readonly clock: Clock;
  readonly sleeper: Sleeper;
  readonly caller: PeerCaller;
  readonly views: Pick<ViewSource, 'current'>;
  /** Without it, this node confirms nothing. */
  readonly invalidateCaches?: InvalidationHandler | undefined;
}

export class CacheInvalidator implements CachePeers {
  readonly #deps: CacheInvalidatorDeps;
  #layout: Layout | null;
  #lastDepartureAt: MonotonicMs | null = null;

  /** @param layout - The stored layout, if any. */
  constructor(deps: CacheInvalidatorDeps, layout: Layout | null) {
    this.#deps = deps;
    this.#layout = layout;
  }

  onLayout(layout: Layout): void {
    const remaining = new Set(layout.members.map(({ nodeId }) => nodeId));
    if (this.#layout?.members.some(({ nodeId }) => !remaining.has(nodeId)) === true)
      this.#lastDepartureAt = this.#deps.clock.monotonicNow();
    this.#layout = layout;
  }

  isOutsideLayout(): boolean {
    const view = this.#deps.views.current();
    return view !== null && findMember(view.layout, view.self) === undefined;
  }

  async broadcast(invalidation: Invalidation): Promise<boolean> {
    const { clock, sleeper } = this.#deps;
    const startedAt = clock.monotonicNow();
    const getRemainingMs = (): number => TIMEOUT_MS - elapsedMs(startedAt, clock.monotonicNow());
    while (!sleeper.isStopped && getRemainingMs() > 0) {
      const result = await this.#send(invalidation, getRemainingMs());
      if (result !== 'epochs-differ') return result === 'confirmed';
      await sleeper.wait(RETRY_MS);
    }
    return false;
  }

  async handle({ name, drainsWrites }: Invalidation): Promise<ReplyOf<'invalidate'>> {
    const { views, invalidateCaches } = this.#deps;
    const isInvalidated = (await invalidateCaches?.({ name, drainsWrites })) ?? false;
    const isConfirmed = isInvalidated && !this.#hasRecentDeparture();
    return { kind: 'invalidate-reply', epoch: views.current()?.layout.epoch ?? 0, isConfirmed };
  }

  async #send(invalidation: Invalidation, timeoutMs: number): Promise<'confirmed' | 'unconfirmed' | 'epochs-differ'> {
    const { views, caller } = this.#deps;
    const view = views.current();
    if (view === null) return 'unconfirmed';
    const { self, layout, unreachable } = view;
    const calls = layout.members
      .filter(({ nodeId }) => nodeId !== self)
      .map(async (member) => {
        const call = caller.call<'invalidate'>(member, { kind: 'invalidate', ...invalidation }, timeoutMs);
        // A suspected member may be alive, so it gets the message, but it must not delay every change.
        return unreachable.has(member.nodeId) ? null : getReply(await call, 'invalidate-reply');
      });
    const replies = await Promise.all(calls);
    // Another layout may have members that were not asked.
    const epochs = [views.current()?.layout.epoch, ...replies.flatMap((reply) => reply?.epoch ?? [])];
    if (epochs.some((epoch) => epoch !== layout.epoch)) return 'epochs-differ';
    const isConfirmed = replies.every((reply) => reply?.isConfirmed === true) && !this.#hasRecentDeparture();
    return isConfirmed ? 'confirmed' : 'unconfirmed';
  }

  /** A removed node may not know of its removal, and still serve what it has read from this node before. */
  #hasRecentDeparture(): boolean {
    const at = this.#lastDepartureAt;
    return at !== null && elapsedMs(at, this.#deps.clock.monotonicNow()) < MAX_CACHE_AGE_MS;
  }
}
