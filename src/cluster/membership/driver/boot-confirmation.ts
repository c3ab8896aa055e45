/**
 * Detects data loss after a restart. Each node reports its durable log position to its peers. Before a restarted node
 * serves replica requests, a majority of the members must confirm that its recovered log reaches the position they last
 * recorded. A single rejection proves that data was lost, and the node must rejoin under a new identity. A new node
 * skips this check.
 *
 * The node counts toward its own majority. Otherwise, in a three-node cluster with one node down, no other node could
 * be restarted. Source: protocol R16.
 */
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { majoritySize } from '../../../common/domain/cluster/quorum.ts';
import type { PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { Clock, Timer } from '../../../common/ports/clock.ts';
import type { BootPosition } from '../../../rpc/protocol/message.ts';

export interface BootConfirmationDeps {
  readonly caller: PeerCaller;
  readonly clock: Clock;
  readonly self: NodeId;
  readonly recoveredPosition: BootPosition;
  readonly layout: () => Layout | null;
  readonly onConfirmed: () => void;
  readonly onStateLost: (lastSeen: BootPosition, reportedBy: NodeId) => void;
}

export interface BootConfirmationOptions {
  readonly retryMs: number;
  readonly callTimeoutMs: number;
}

export class BootConfirmation {
  readonly #deps: BootConfirmationDeps;
  readonly #options: BootConfirmationOptions;
  readonly #confirmedBy = new Set<NodeId>();
  #state: 'pending' | 'confirmed' | 'lost' | 'stopped' = 'pending';
  #retryTimer: Timer | null = null;

  constructor(deps: BootConfirmationDeps, options: BootConfirmationOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#confirmedBy.add(deps.self);
  }

  get isConfirmed(): boolean {
    return this.#state === 'confirmed';
  }

  /** Progress text for the readiness check. */
  get waitReason(): string {
    const { confirmed, needed } = this.#countConfirmations();
    return `${confirmed} of ${needed} members confirmed that this node's log is complete`;
  }

  start(): void {
    this.#requestConfirmations();
  }

  stop(): void {
    if (this.#state === 'pending') this.#state = 'stopped';
    this.#retryTimer?.cancel();
    this.#retryTimer = null;
  }

  #countConfirmations(): { confirmed: number; needed: number } {
    // Members in state `lost` are down and being removed, so they are excluded from the majority.
    const members = (this.#deps.layout()?.members ?? []).filter((m) => m.state !== 'lost');
    const confirmed = members.filter((m) => this.#confirmedBy.has(m.nodeId)).length;
    return { confirmed, needed: majoritySize(members.length) };
  }

  #requestConfirmations(): void {
    if (this.#state !== 'pending') return;
    const { confirmed, needed } = this.#countConfirmations();
    const layout = this.#deps.layout();
    if (layout === null || confirmed >= needed || !layout.members.some((m) => m.nodeId === this.#deps.self)) {
      this.#state = 'confirmed';
      this.#deps.onConfirmed();
      return;
    }
    for (const { nodeId, advertise } of layout.members) {
      if (!this.#confirmedBy.has(nodeId)) void this.#requestConfirmation(nodeId, advertise);
    }
    this.#retryTimer = this.#deps.clock.after(this.#options.retryMs, () => {
      this.#requestConfirmations();
    });
  }

  async #requestConfirmation(nodeId: NodeId, advertise: string): Promise<void> {
    const { self, recoveredPosition: recovered, caller } = this.#deps;
    const outcome = await caller.call<'position-check'>(
      { nodeId, advertise },
      { kind: 'position-check', nodeId: self, bootPosition: recovered },
      this.#options.callTimeoutMs,
    );
    if (this.#state !== 'pending' || outcome.kind !== 'reply' || outcome.reply.kind !== 'position-check-reply') return;
    if (!outcome.reply.isConfirmed) {
      this.#state = 'lost';
      this.#retryTimer?.cancel();
      this.#deps.onStateLost(outcome.reply.lastReportedPosition, nodeId);
      return;
    }
    this.#confirmedBy.add(nodeId);
    const { confirmed, needed } = this.#countConfirmations();
    if (confirmed < needed) return;
    this.#retryTimer?.cancel();
    this.#requestConfirmations();
  }
}
