/**
 * Lists, in one system record per webhook, the keys that each node is delivering. A lease only prevents duplicates, so
 * a delivery proceeds if the record is unavailable. Source: protocol#outbox.
 */
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Timer } from '../../common/ports/clock.ts';
import type { Documents } from '../../documents/documents.ts';
import { WEBHOOK_LEASES_PREFIX } from '../../documents/reserved-names.ts';

export interface DeliveryLeasesDeps {
  readonly documents: Documents;
  readonly scope: TaskScope;
  /** Null if there is no other node. */
  readonly getClusterNodeId: () => string | null;
}

/** One node's leases. The property names are part of the stored format. */
interface Share {
  readonly nodeId: string;
  readonly keys: readonly string[];
  /** How many of them were acquired with a limit. */
  readonly limited: number;
  readonly renewedMs: number;
}

const LEASE_MS = 30_000;
const RENEWAL_MS = 5_000;
const POLL_MS = 500;
/** The key of the lease on a node's whole backlog. */
const BACKLOG = '*';
/** Longer than a delivery runs before it takes its own lease. */
const BACKLOG_LINGER_MS = 10_000;

export class DeliveryLeases {
  readonly #deps: DeliveryLeasesDeps;
  readonly #name: string;
  /** Whether each of this node's leases counts toward the limits, by key. */
  readonly #held = new Map<string, boolean>();
  #renewal: Timer | null = null;
  /** The other nodes' leases, as last read. */
  #foreignKeys: ReadonlySet<string> = new Set();
  #isContended = false;
  #backlogWrite = Promise.resolve();
  #backlogExpiry: Timer | null = null;

  constructor(deps: DeliveryLeasesDeps, webhook: string) {
    this.#deps = deps;
    this.#name = WEBHOOK_LEASES_PREFIX + webhook;
  }

  /**
   * Returns false if another node holds the key's lease. Call `release` in either case.
   *
   * @param limit - Waits until the cluster has fewer leases than this that were acquired with a limit.
   * @param isTakeover - Also yields to every backlog lease.
   */
  async acquire(key: string, limit: number | null, isTakeover: boolean): Promise<boolean> {
    const { scope } = this.#deps;
    if (isTakeover && this.#held.has(BACKLOG)) return false;
    for (;;) {
      // Also before the first attempt, so that the nodes that already wait get their turn.
      if (limit !== null && this.#isContended) await scope.wait(POLL_MS);
      let [isTaken, isFull] = [false, false] as boolean[];
      await this.#publish((others) => {
        this.#held.delete(key);
        const count = others.reduce((sum, { limited }) => sum + limited, this.#countLimited());
        if (limit !== null) this.#isContended = count + 1 >= limit;
        isTaken = this.#foreignKeys.has(key) || (isTakeover && this.#foreignKeys.has(BACKLOG));
        isFull = limit !== null && count >= limit;
        if (!isTaken && !isFull) this.#held.set(key, limit !== null);
        return this.#held.has(key);
      });
      if (isTaken || scope.isStopped) return false;
      if (!isFull) return true;
    }
  }

  /**
   * Prevents takeovers for the next seconds, with one lease for all keys that this node owns. Returns false if another
   * node took this key over before.
   */
  async coverBacklog(key: string): Promise<boolean> {
    const { scope } = this.#deps;
    this.#backlogExpiry?.cancel();
    this.#backlogExpiry = scope.after(BACKLOG_LINGER_MS, 'webhook-leases', () => this.release(BACKLOG));
    if (!this.#held.has(BACKLOG)) {
      this.#held.set(BACKLOG, false);
      this.#backlogWrite = this.#publish();
    }
    await this.#backlogWrite;
    return !this.#foreignKeys.has(key);
  }

  /** Takes the lease of a delivery that is already running. It counts toward the limits. */
  hold(key: string): void {
    if (this.#held.get(key) === true) return;
    this.#held.set(key, true);
    void this.#publish();
  }

  release(key: string): void {
    if (this.#held.delete(key)) void this.#publish();
  }

  #countLimited(): number {
    return [...this.#held.values()].filter(Boolean).length;
  }

  /** Replaces this node's share, also one from before a restart, unless `decide` returns false. Never rejects. */
  async #publish(decide: (others: readonly Share[]) => boolean = () => true): Promise<void> {
    const { documents, scope, getClusterNodeId } = this.#deps;
    const nodeId = getClusterNodeId();
    if (nodeId === null) return;
    const replaceShare = ({ value }: { value: unknown }): Share[] | null => {
      const renewedMs = scope.clock.wallNow();
      const others = (value as Share[]).filter(
        (share) => share.nodeId !== nodeId && Math.abs(renewedMs - share.renewedMs) < LEASE_MS,
      );
      this.#foreignKeys = new Set(others.flatMap(({ keys }) => keys));
      if (!decide(others)) return null;
      this.#renewal?.cancel();
      if (this.#held.size === 0) return others;
      this.#scheduleRenewal();
      return [...others, { nodeId, keys: [...this.#held.keys()], limited: this.#countLimited(), renewedMs }];
    };
    try {
      if ((await documents.update(this.#name, replaceShare)) !== null) return;
      await documents.write(this.#name, [], { kind: 'absent' }, { freesSpace: true });
      await documents.update(this.#name, replaceShare);
    } catch {
      this.#foreignKeys = new Set();
      if (this.#held.size > 0) this.#scheduleRenewal();
    }
  }

  #scheduleRenewal(): void {
    this.#renewal?.cancel();
    this.#renewal = this.#deps.scope.after(RENEWAL_MS, 'webhook-leases', () => this.#publish());
  }
}
