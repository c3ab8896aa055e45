/**
 * The FIFO queues in which the coordinators of a contended key wait for their turn, kept by the key's owner. The first
 * node in a queue has the turn. The queues exist only in memory and every entry expires. That is enough, because turns
 * only reduce conflicts: Paxos stays safe if two nodes write at once. Source: protocol#hot-keys.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';

/** How long a node may keep a turn. A node that crashes during its turn delays the others by at most this long. */
export const TURN_LEASE_MS = 2_000;
/** Maximum entries across all keys. A waiting entry occupies one of the request slots of its connection. */
const MAX_ENTRIES = 512;

interface Entry {
  readonly nodeId: NodeId;
  expiresAt: MonotonicMs;
  /** Ends the wait of the node's latest request. */
  wake: () => void;
}

export class TurnQueues {
  readonly #sleeper: Sleeper;
  readonly #queues = new Map<string, readonly Entry[]>();
  #entryCount = 0;

  constructor(sleeper: Sleeper) {
    this.#sleeper = sleeper;
  }

  /** Returns whether a node other than `nodeId` has or awaits the turn. */
  isContended(name: string, nodeId: NodeId): boolean {
    return this.#queues.size > 0 && this.#prune(name).some((entry) => entry.nodeId !== nodeId);
  }

  /**
   * Queues the node, unless it is already queued, and waits at most `waitMs` for its turn.
   *
   * @returns Whether the node has the turn.
   * @throws DhtError if the queues are full or the node is shutting down.
   */
  async acquire(name: string, nodeId: NodeId, waitMs: number): Promise<boolean> {
    const { clock, isStopped } = this.#sleeper;
    if (isStopped) throw new DhtError('DHT_ERR_NOT_READY', 'this node is shutting down');
    const entry = this.#prune(name).find((other) => other.nodeId === nodeId) ?? this.#append(name, nodeId);
    const holder = this.#queues.get(name)?.[0] ?? entry;
    if (holder !== entry) {
      const now = clock.monotonicNow();
      const timeoutMs = Math.ceil(Math.min(waitMs, elapsedMs(now, holder.expiresAt)));
      entry.expiresAt = plusMs(now, timeoutMs + TURN_LEASE_MS);
      const { promise: whenWoken, resolve } = Promise.withResolvers<void>();
      entry.wake = resolve;
      await this.#sleeper.withTimeout(whenWoken, timeoutMs);
    }
    entry.expiresAt = plusMs(clock.monotonicNow(), TURN_LEASE_MS);
    return this.#prune(name)[0] === entry;
  }

  release(name: string, nodeId: NodeId): void {
    this.#prune(name, nodeId);
  }

  #append(name: string, nodeId: NodeId): Entry {
    if (this.#entryCount >= MAX_ENTRIES) for (const other of this.#queues.keys()) this.#prune(other);
    if (this.#entryCount >= MAX_ENTRIES) throw new DhtError('DHT_ERR_OVERLOADED', 'too many contended keys');
    const entry = { nodeId, expiresAt: plusMs(this.#sleeper.clock.monotonicNow(), TURN_LEASE_MS), wake: () => {} };
    this.#queues.set(name, [...(this.#queues.get(name) ?? []), entry]);
    this.#entryCount++;
    return entry;
  }

  /** Removes expired entries and the entry of `releasedBy`, passes on the turn, and returns the remaining queue. */
  #prune(name: string, releasedBy: NodeId | null = null): readonly Entry[] {
    const queue = this.#queues.get(name) ?? [];
    const now = this.#sleeper.clock.monotonicNow();
    const remaining = queue.filter(({ nodeId, expiresAt }) => expiresAt > now && nodeId !== releasedBy);
    this.#entryCount -= queue.length - remaining.length;
    if (remaining.length === 0) this.#queues.delete(name);
    else this.#queues.set(name, remaining);
    remaining[0]?.wake();
    return remaining;
  }
}
