/**
 * Hinted handoff: delivers hints, oldest first, once their target node is reachable. A hint only identifies a missed
 * write; the target fetches the record itself. Hints that do not fit in the target's repair queue are sent again later.
 *
 * Each node has at most one RPC in flight, of up to 52 KiB. Source: protocol#hints.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import { getReply, type PeerCaller } from '../../rpc/peer/peer-caller.ts';
import { MAX_HINTS_PER_MESSAGE } from '../../rpc/protocol/repair-messages.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { objectKey } from '../../common/domain/cluster/hasher.ts';
import { findMember, toTarget, type MemberTarget } from '../../cluster/ring/placement.ts';
import type { HintStore, HintCause } from './hint-store.ts';

export interface HintSenderDeps {
  readonly clock: Clock;
  readonly caller: PeerCaller;
  readonly views: ViewSource;
  readonly hintStore: HintStore;
  readonly onDelivered: (count: number) => void;
}

export interface HintSenderOptions {
  /** Interval between delivery attempts. Higher values send fewer RPCs but delay repair. */
  readonly intervalMs: number;
  readonly callTimeoutMs: number;
}

export class HintSender {
  readonly #deps: HintSenderDeps;
  readonly #options: HintSenderOptions;
  readonly #nodesInFlight = new Set<NodeId>();
  #timer: Timer | null = null;
  #isStopped = false;

  constructor(deps: HintSenderDeps, options: HintSenderOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Stores a hint that the node missed the write with this Paxos ballot. */
  addHint(nodeId: NodeId, name: string, ballot: Ballot, cause: HintCause): void {
    const { views, hintStore, clock } = this.#deps;
    const layout = views.current()?.layout;
    if (this.#isStopped || layout === undefined) return;
    hintStore.add(nodeId, objectKey(name, layout.keyBits), ballot, cause, clock.wallNow());
    this.#scheduleDelivery();
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#timer = null;
  }

  #scheduleDelivery(): void {
    if (this.#isStopped) return;
    this.#timer ??= this.#deps.clock.after(this.#options.intervalMs, () => {
      this.#timer = null;
      this.#deliverAll();
      if (this.#deps.hintStore.count > 0) this.#scheduleDelivery();
    });
  }

  #deliverAll(): void {
    const { views, hintStore, clock } = this.#deps;
    const view = views.current();
    if (view === null) return;
    hintStore.prune((nodeId) => findMember(view.layout, nodeId) !== undefined, clock.wallNow());
    for (const nodeId of hintStore.nodes()) {
      if (!view.unreachable.has(nodeId) && !this.#nodesInFlight.has(nodeId))
        void this.#deliver(toTarget(view.layout, nodeId));
    }
  }

  async #deliver({ nodeId, advertise }: MemberTarget): Promise<void> {
    const { caller, hintStore, onDelivered } = this.#deps;
    this.#nodesInFlight.add(nodeId);
    for (
      let batch = hintStore.peekOldest(nodeId, MAX_HINTS_PER_MESSAGE);
      batch !== null && !this.#isStopped;
      batch = hintStore.peekOldest(nodeId, MAX_HINTS_PER_MESSAGE)
    ) {
      const { cause, entries } = batch;
      const outcome = await caller.call<'missed'>(
        { nodeId, advertise },
        { kind: 'missed', cause, entries },
        this.#options.callTimeoutMs,
      );
      const acceptedCount = Math.min(getReply(outcome, 'missed-reply')?.queued ?? 0, entries.length);
      hintStore.markDelivered(nodeId, entries.slice(0, acceptedCount));
      onDelivered(acceptedCount);
      if (acceptedCount < entries.length) break;
    }
    this.#nodesInFlight.delete(nodeId);
  }
}
