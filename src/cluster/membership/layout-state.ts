/**
 * Holds the newest locally persisted cluster layout, and the Paxos acceptor state (`slot`) for choosing the next
 * layout.
 *
 * Adopting a newer layout persists it and then clears the acceptor state. That state must not be read during an
 * adoption (rule L1), so dependent work waits in a bounded queue. If more layouts arrive in the meantime, only the
 * newest is kept.
 *
 * Invariant I1: the epoch never decreases, unless the node abandons its single-node cluster to join another cluster.
 */
import { assertNever } from '../../common/domain/errors/assert.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import { EMPTY_SLOT, type Layout, type LayoutSlot } from '../../common/domain/cluster/layout.ts';
import { planAdoption, isNewerLayout } from '../layout/adoption.ts';
import { compareLineage } from '../layout/lineage.ts';
import { findMember } from '../ring/placement.ts';
import type { EffectTracker } from './effect-tracker.ts';

/** Maximum requests queued behind an adoption. */
const MAX_QUEUED_WORK = 1000;

export interface LayoutStateDeps {
  readonly self: NodeId;
  readonly effectTracker: EffectTracker;
  /**
   * Whether a node without a layout may adopt this one (protocol#bootstrap). `from` is null if the sender is unknown.
   */
  readonly canAdoptFirst: (layout: Layout, from: NodeId | null) => boolean;
  /** Whether to adopt a layout produced by a forced recovery from quorum loss. */
  readonly canAdoptRecovered: (incoming: Layout, current: Layout) => boolean;
  /** Called when a received layout has diverged from the current layout (split brain). */
  readonly onForked: (incoming: Layout) => void;
  /** Called once a newer layout is durable. `layout` is null if this node has abandoned its single-node cluster. */
  readonly onChanged: (layout: Layout | null, now: MonotonicMs) => void;
}

export class LayoutState {
  readonly #deps: LayoutStateDeps;
  #layout: Layout | null;
  #slot: LayoutSlot;
  #layoutBeingAdopted: Layout | 'no-layout' | null = null;
  #queuedLayout: Layout | null = null;
  #queuedWork: ((now: MonotonicMs) => void)[] = [];
  #adoptedAt: MonotonicMs;

  constructor(deps: LayoutStateDeps, layout: Layout | null, slot: LayoutSlot, now: MonotonicMs) {
    this.#deps = deps;
    this.#adoptedAt = now;
    this.#layout = layout;
    this.#slot = slot;
  }

  get layout(): Layout | null {
    return this.#layout;
  }

  get slot(): LayoutSlot {
    return this.#slot;
  }

  /** When this process adopted or loaded the current layout. */
  get adoptedAt(): MonotonicMs {
    return this.#adoptedAt;
  }

  /** Whether this node is a member and no layout change is in progress. */
  get isIdle(): boolean {
    return this.isMember && !this.isChanging && this.#layout?.phase === 'stable' && this.slot.accepted === null;
  }

  get isChanging(): boolean {
    return this.#layoutBeingAdopted !== null;
  }

  get isMember(): boolean {
    return this.#layout !== null && findMember(this.#layout, this.#deps.self) !== undefined;
  }

  /** Adopts the layout if it is newer. Returns false if this node has no layout yet and may not adopt this one. */
  adoptIfNewer(layout: Layout, from: NodeId | null): boolean {
    if (this.#layout === null && this.#layoutBeingAdopted === null && !this.#deps.canAdoptFirst(layout, from))
      return false;
    if (this.#layoutBeingAdopted === null) {
      if (this.#shouldAdopt(layout, this.#layout)) this.#adopt(layout);
      return true;
    }
    if (
      this.#layoutBeingAdopted !== 'no-layout' &&
      this.#shouldAdopt(layout, this.#queuedLayout ?? this.#layoutBeingAdopted)
    )
      this.#queuedLayout = layout;
    return true;
  }

  #shouldAdopt(incoming: Layout, current: Layout | null): boolean {
    const lineage = current === null ? 'descendant' : compareLineage(incoming, current);
    switch (lineage) {
      case 'descendant':
        return true;
      case 'recovered':
        return current !== null && this.#deps.canAdoptRecovered(incoming, current);
      case 'forked':
        this.#deps.onForked(incoming);
        return false;
      case 'ancestor':
      case 'foreign':
        return false;
      default:
        return assertNever(lineage);
    }
  }

  /** Updates the acceptor state in memory. The caller must persist the state before replying. */
  setAcceptorState(slot: LayoutSlot): void {
    this.#slot = slot;
  }

  /** Abandons a single-node cluster. Calls `onRejected` if the store is not empty. */
  abandon(layout: Layout, onRejected: (now: MonotonicMs) => void): void {
    this.#layoutBeingAdopted = 'no-layout';
    this.#deps.effectTracker.write(
      (effectId) => ({ kind: 'abandon', effectId, clusterId: layout.clusterId }),
      (now) => {
        this.#completeChange(null, now);
      },
      (now) => {
        this.#layoutBeingAdopted = null;
        this.#runQueuedWork(now);
        onRejected(now);
      },
    );
  }

  /** Runs `work` as soon as no adoption is in progress. Returns false if the queue is full. */
  runAfterAdoption(work: (now: MonotonicMs) => void, now: MonotonicMs): boolean {
    if (this.#layoutBeingAdopted === null) {
      work(now);
      return true;
    }
    if (this.#queuedWork.length >= MAX_QUEUED_WORK) return false;
    this.#queuedWork.push(work);
    return true;
  }

  #adopt(layout: Layout): void {
    this.#layoutBeingAdopted = layout;
    const { rangesToDiscard: discards } = planAdoption(this.#layout, layout, this.#deps.self);
    this.#deps.effectTracker.write(
      (effectId) => ({ kind: 'adopt', effectId, layout, discards }),
      (now) => {
        this.#completeChange(layout, now);
      },
    );
  }

  #completeChange(layout: Layout | null, now: MonotonicMs): void {
    this.#layout = layout;
    this.#slot = EMPTY_SLOT;
    this.#adoptedAt = now;
    this.#layoutBeingAdopted = null;
    const next = this.#queuedLayout;
    this.#queuedLayout = null;
    this.#deps.onChanged(layout, now);
    if (next !== null && isNewerLayout(next, layout) && this.#layoutBeingAdopted === null) this.#adopt(next);
    if (this.#layoutBeingAdopted === null) this.#runQueuedWork(now);
  }

  #runQueuedWork(now: MonotonicMs): void {
    const queuedWork = this.#queuedWork;
    this.#queuedWork = [];
    for (const work of queuedWork) this.runAfterAdoption(work, now);
  }
}
