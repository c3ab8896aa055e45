/**
 * In-memory store for hinted handoff. A hint records the key and Paxos ballot of a write that a replica missed. It
 * holds no data and never counts toward a quorum, so a lost hint only delays repair until the next anti-entropy pass.
 * Hints are dropped when the store is full, after `ageMaxMs`, or when their target node leaves the cluster.
 *
 * Cost: about 250 bytes per key and node; only the newest ballot is kept. Hints omit object data, which would be a
 * second store to keep consistent. They are not persisted, which would cost an fsync per write during an outage and
 * save only seconds of anti-entropy. Source: [Dynamo07] "Hinted handoff"; protocol#hints.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import { compareBallots } from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { WallMs } from '../../common/domain/instant.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { HintsRequest } from '../../rpc/protocol/message.ts';

export type HintCause = HintsRequest['cause'];
export type HintDropReason = 'expired' | 'full' | 'left';
export const HINT_DROP_REASONS: readonly HintDropReason[] = ['expired', 'full', 'left'];

export interface HintStoreOptions {
  /** Maximum hints across all nodes. */
  readonly entriesMax: number;
  /** Age at which a hint expires, leaving the repair to anti-entropy. */
  readonly ageMaxMs: number;
}

export interface Hint {
  readonly key: ObjectKey;
  readonly accepted: Ballot;
}

interface StoredHint {
  readonly accepted: Ballot;
  readonly cause: HintCause;
  readonly createdAt: WallMs;
}

export class HintStore {
  readonly #options: HintStoreOptions;
  readonly #onDrop: (reason: HintDropReason, count: number) => void;
  /** Hints by target node, oldest first. */
  readonly #hints = new Map<NodeId, Map<ObjectKey, StoredHint>>();
  #count = 0;

  constructor(onDrop: (reason: HintDropReason, count: number) => void, options: HintStoreOptions) {
    this.#onDrop = onDrop;
    this.#options = options;
  }

  get count(): number {
    return this.#count;
  }

  nodes(): readonly NodeId[] {
    return [...this.#hints.keys()];
  }

  countForNode(nodeId: NodeId): number {
    return this.#hints.get(nodeId)?.size ?? 0;
  }

  /** Returns the creation time of the oldest hint for this node, or null if there are none. */
  getOldestAt(nodeId: NodeId): WallMs | null {
    const [first] = this.#hints.get(nodeId)?.values() ?? [];
    return first?.createdAt ?? null;
  }

  /** Creation time of the oldest hint, or null if there are none. */
  get oldestAt(): WallMs | null {
    let oldest: WallMs | null = null;
    for (const hints of this.#hints.values()) {
      const [first] = hints.values();
      if (first !== undefined && (oldest === null || first.createdAt < oldest)) oldest = first.createdAt;
    }
    return oldest;
  }

  add(nodeId: NodeId, key: ObjectKey, accepted: Ballot, cause: HintCause, now: WallMs): void {
    const hints = this.#hints.get(nodeId) ?? new Map<ObjectKey, StoredHint>();
    const existing = hints.get(key);
    if (existing !== undefined && compareBallots(existing.accepted, accepted) >= 0) return;
    if (existing === undefined && this.#count >= this.#options.entriesMax) {
      this.#onDrop('full', 1);
      return;
    }
    if (existing === undefined) this.#count++;
    // Keep the original timestamp so that the hints stay ordered by age.
    hints.set(key, { accepted, cause: existing?.cause ?? cause, createdAt: existing?.createdAt ?? now });
    this.#hints.set(nodeId, hints);
  }

  /** Returns the node's oldest hints, stopping at the first one with a different cause. */
  peekOldest(
    nodeId: NodeId,
    maxCount: number,
  ): { readonly cause: HintCause; readonly entries: readonly Hint[] } | null {
    const entries: Hint[] = [];
    let cause: HintCause | null = null;
    for (const [key, hint] of this.#hints.get(nodeId) ?? []) {
      if (entries.length === maxCount || (cause !== null && hint.cause !== cause)) break;
      cause = hint.cause;
      entries.push({ key, accepted: hint.accepted });
    }
    return cause === null ? null : { cause, entries };
  }

  /** Removes delivered hints, except those that have since been updated to a newer ballot. */
  markDelivered(nodeId: NodeId, entries: readonly Hint[]): void {
    const hints = this.#hints.get(nodeId);
    if (hints === undefined) return;
    for (const { key, accepted } of entries) {
      const hint = hints.get(key);
      if (hint !== undefined && compareBallots(hint.accepted, accepted) <= 0 && hints.delete(key)) this.#count--;
    }
    if (hints.size === 0) this.#hints.delete(nodeId);
  }

  prune(isMember: (nodeId: NodeId) => boolean, now: WallMs): void {
    for (const [nodeId, hints] of this.#hints) {
      const hasLeftCluster = !isMember(nodeId);
      let droppedCount = 0;
      for (const [key, { createdAt: at }] of hints) {
        if (!hasLeftCluster && now - at <= this.#options.ageMaxMs) break;
        hints.delete(key);
        droppedCount++;
      }
      this.#count -= droppedCount;
      if (droppedCount > 0) this.#onDrop(hasLeftCluster ? 'left' : 'expired', droppedCount);
      if (hints.size === 0) this.#hints.delete(nodeId);
    }
  }
}
