/**
 * Builds the SWIM gossip that is piggybacked on pings, and applies received gossip.
 *
 * Besides queued updates, each ping repeats the current suspicions, starting with any suspicion of its receiver. A
 * dropped message therefore cannot lose a suspicion, and the receiver can refute a false one in its reply.
 *
 * A node never accepts gossip about itself. Unless it is shutting down, it refutes with a higher incarnation.
 *
 * Cost: each node sends an update about 4 log10(n) times, and a ping carries at most about 50 entries.
 *
 * Source: [SWIM] "Infection-Style Dissemination Component"; protocol#liveness.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import { createInitialIncarnation } from '../liveness/incarnation.ts';
import type { RumorState } from '../liveness/suspicion.ts';
import type { Random } from '../../common/ports/random.ts';
import type { GossipEntry, NodeRef } from '../../rpc/protocol/message.ts';
import type { EffectTracker } from './effect-tracker.ts';
import { GossipQueue } from './gossip-queue.ts';
import type { MemberTable } from './member-table.ts';

/**
 * Maximum entries of each kind (corrections, queued updates, unhealthy members) in one ping. An entry is about 130
 * bytes.
 */
const MAX_GOSSIP_ENTRIES = 16;

export interface GossipDeps {
  readonly self: NodeRef;
  readonly bootCount: number;
  readonly effectTracker: EffectTracker;
  readonly table: MemberTable;
  readonly random: Random;
  readonly retransmitMultiplier: number;
}

export interface GossipEvents {
  onRestarted(nodeId: NodeId): void;
  /** The member announced that it is alive. */
  onRefuted(nodeId: NodeId): void;
  /** A peer falsely suspected this node. */
  onFalselySuspected(): void;
}

export class Gossip {
  readonly #deps: GossipDeps;
  readonly #events: GossipEvents;
  readonly #queue: GossipQueue;
  #incarnation: number;
  #selfState: RumorState = 'alive';
  #unhealthyOffset = 0;

  constructor(deps: GossipDeps, events: GossipEvents) {
    this.#deps = deps;
    this.#events = events;
    this.#queue = new GossipQueue(deps.retransmitMultiplier);
    this.#incarnation = createInitialIncarnation(deps.bootCount, deps.random.float());
  }

  get incarnation(): number {
    return this.#incarnation;
  }

  /** The state that this node advertises for itself. */
  get selfState(): RumorState {
    return this.#selfState;
  }

  get queueLength(): number {
    return this.#queue.size;
  }

  enqueueSelfUpdate(): void {
    this.#queue.push(this.#deps.self.nodeId);
  }

  /** Starts advertising that this node is shutting down. */
  markDeparting(state: 'restarting' | 'left'): void {
    this.#selfState = state;
  }

  /** Advertises `alive` again. Overriding the announced shutdown requires a higher incarnation. */
  markAlive(): void {
    this.#selfState = 'alive';
    this.#incarnation += 1;
    this.enqueueSelfUpdate();
  }

  /** Queues and logs a locally detected state change. */
  reportFailure(nodeId: NodeId, message: string): void {
    this.#queue.push(nodeId);
    this.#log('warn', message, nodeId);
  }

  /**
   * Applies received gossip. Returns the nodes whose state the sender has wrong, so that the reply can correct them.
   */
  apply(entries: readonly GossipEntry[], now: MonotonicMs): readonly NodeId[] {
    const { self, table } = this.#deps;
    const corrections: NodeId[] = [];
    for (const entry of entries) {
      if (entry.nodeId === self.nodeId) {
        this.#applyEntryAboutSelf(entry);
        continue;
      }
      const previousState = table.getState(entry.nodeId);
      const previousBootCount = table.getBootCount(entry.nodeId);
      const outcome = table.merge(entry, now);
      if (outcome === 'correction') corrections.push(entry.nodeId);
      if (outcome !== 'updated') continue;
      this.#queue.push(entry.nodeId);
      if (previousBootCount !== 0 && table.getBootCount(entry.nodeId) !== previousBootCount)
        this.#events.onRestarted(entry.nodeId);
      const newState = table.getState(entry.nodeId);
      if (newState === 'alive') this.#events.onRefuted(entry.nodeId);
      if (newState !== previousState)
        this.#log(
          newState === 'alive' ? 'info' : 'warn',
          newState === 'alive' ? 'Member is up again' : 'Member reported unavailable',
          entry.nodeId,
        );
    }
    return corrections.slice(0, MAX_GOSSIP_ENTRIES);
  }

  /**
   * Selects the entries for a ping: this node, any suspicion of the receiver, corrections, queued updates, and a
   * rotating sample of other unhealthy members.
   */
  selectEntries(receiverId: NodeId | null, corrections: readonly NodeId[]): readonly GossipEntry[] {
    const { self, table } = this.#deps;
    const selected = new Set<NodeId>();
    if (receiverId !== null && table.getState(receiverId) !== 'alive') selected.add(receiverId);
    for (const nodeId of corrections) selected.add(nodeId);
    for (const nodeId of this.#queue.take(MAX_GOSSIP_ENTRIES, table.otherMemberIds.length + 1)) selected.add(nodeId);
    const { unhealthyIds } = table;
    for (let i = 0; i < Math.min(MAX_GOSSIP_ENTRIES, unhealthyIds.length); i++) {
      const nodeId = unhealthyIds[(this.#unhealthyOffset + i) % unhealthyIds.length];
      if (nodeId !== undefined) selected.add(nodeId);
    }
    this.#unhealthyOffset += 1;
    selected.delete(self.nodeId);
    const entries: GossipEntry[] = [
      { ...self, incarnation: this.#incarnation, state: this.#selfState, accusers: [], downForMs: 0 },
    ];
    for (const nodeId of selected) {
      const entry = table.toGossipEntry(nodeId);
      if (entry !== null) entries.push(entry);
    }
    return entries;
  }

  #applyEntryAboutSelf(entry: GossipEntry): void {
    if (entry.incarnation > this.#incarnation) {
      this.#deps.effectTracker.emit({
        kind: 'duplicate-identity',
        detail:
          `another process has this node's identity (incarnation ${entry.incarnation}, local incarnation ` +
          `${this.#incarnation}); the data directory was probably cloned`,
      });
      return;
    }
    if (this.#selfState !== 'alive' || entry.state === 'alive' || entry.incarnation < this.#incarnation) return;
    this.#incarnation = entry.incarnation + 1;
    this.#events.onFalselySuspected();
    this.enqueueSelfUpdate();
  }

  #log(level: 'info' | 'warn', message: string, nodeId: NodeId): void {
    const entry = this.#deps.table.toGossipEntry(nodeId);
    this.#deps.effectTracker.emit({
      kind: 'log',
      level,
      message,
      fields: { member: entry?.name, nodeId, state: entry?.state, incarnation: entry?.incarnation },
    });
  }
}
