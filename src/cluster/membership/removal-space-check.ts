/**
 * Holds back an automatic removal whose data would fill the other members. It would turn a cluster that merely lacks a
 * replica into one that rejects writes, and might never finish. Source: protocol L11.
 *
 * Cost: one request per member and interval, and only while a removal is otherwise due. Every node checks, for its
 * status.
 */
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import { isAtOrAfter, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { runSlice, type Steps } from '../../common/domain/steps.ts';
import type { RemovalDecision } from '../layout/automatic-removal.ts';
import { previewRemoval } from '../layout/next-layout.ts';
import { findOverfilledMembers, type MemberVolume } from '../layout/rebalance-space.ts';
import { getPollIntervalMs, pollCapacity } from './capacity-poll.ts';
import type { EffectTracker } from './effect-tracker.ts';

export interface RemovalSpaceCheckDeps {
  readonly effectTracker: EffectTracker;
  readonly isUp: (nodeId: NodeId) => boolean;
}

export class RemovalSpaceCheck {
  readonly #deps: RemovalSpaceCheckDeps;
  #decisions = new Map<NodeId, RemovalDecision>();
  #poll: { readonly epoch: Epoch; readonly due: string; readonly expiresAt: MonotonicMs } | null = null;
  /** Set while the replies of the latest poll are being evaluated. */
  #deciding: Steps<Map<NodeId, RemovalDecision>> | null = null;

  constructor(deps: RemovalSpaceCheckDeps) {
    this.#deps = deps;
  }

  /** Returns the decision for a member whose removal is otherwise due. */
  decide(nodeId: NodeId): RemovalDecision {
    return this.#decisions.get(nodeId) ?? { kind: 'scheduled', remainingMs: 0 };
  }

  /** @param due - The members whose removal passes all other guards. */
  tick(layout: Layout, due: readonly NodeId[], now: MonotonicMs): void {
    const { effectTracker, isUp } = this.#deps;
    const previous = this.#poll;
    // A decision outlives its epoch, so that a removal that has aborted a rebalance is part of the next one (L6).
    if (previous?.due !== due.join()) this.#decisions.clear();
    else if (previous.epoch === layout.epoch && (this.#deciding !== null || !isAtOrAfter(now, previous.expiresAt)))
      return this.#continueDeciding();
    this.#deciding = null;
    const poll = { epoch: layout.epoch, due: due.join(), expiresAt: plusMs(now, getPollIntervalMs(layout)) };
    this.#poll = poll;
    if (due.length === 0) return;
    const members = layout.members.filter(({ nodeId, state }) => state !== 'joining' && isUp(nodeId));
    pollCapacity(effectTracker, members, (volumes) => {
      if (this.#poll !== poll) return;
      this.#deciding = decideBySpace(layout, due, volumes);
      this.#continueDeciding();
    });
  }

  #continueDeciding(): void {
    const result = this.#deciding && runSlice(this.#deciding);
    if (result === null) return;
    this.#deciding = null;
    this.#decisions = result.value;
  }
}

/** Each removal must fit together with the earlier ones, because one rebalance may include them all. */
function* decideBySpace(
  layout: Layout,
  due: readonly NodeId[],
  volumes: ReadonlyMap<NodeId, MemberVolume>,
): Steps<Map<NodeId, RemovalDecision>> {
  const decisions = new Map<NodeId, RemovalDecision>();
  const admitted: NodeId[] = [];
  for (const nodeId of due) {
    const next = yield* previewRemoval(layout, [...admitted, nodeId]);
    const names = next === null ? [] : findOverfilledMembers(next, volumes).sort();
    if (names.length === 0) admitted.push(nodeId);
    decisions.set(
      nodeId,
      names.length === 0 ? { kind: 'due' } : { kind: 'blocked', reason: { kind: 'no-space', names } },
    );
  }
  return decisions;
}
