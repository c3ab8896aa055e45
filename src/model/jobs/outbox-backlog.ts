/**
 * Limits the undelivered events of a bucket. Only the replicas of a key see its backlog, so each node publishes the
 * number of events in its own ranges, once that number is significant. Writers read the sum through a cache.
 */
import { LRUCache } from 'lru-cache';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { USAGE_PREFIX } from '../../common/domain/registers/partition.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LocalReplica } from '../../common/ports/local-replica.ts';
import { readValue, updateValue } from '../buckets/usage.ts';
import type { JobMetrics } from './job-metrics.ts';

export interface OutboxBacklogDeps {
  readonly registers: Pick<Registers, 'get' | 'update'>;
  readonly localReplica: Pick<LocalReplica, 'getOwnership'>;
  readonly clock: Clock;
  readonly metrics: JobMetrics;
}

/** The property names are part of the stored format. */
interface BacklogRecord {
  readonly shares: readonly { readonly nodeId: string; readonly events: number; readonly countedMs: number }[];
}

const BACKLOG_PREFIX = `${USAGE_PREFIX}backlog/`;
/** A node publishes its share only from this fraction of the limit on, so this many shares always reach the limit. */
const MAX_SHARES = 64;
const REFRESH_MS = 5_000;
/** The share of a node that has stopped must not block writes forever. */
const SHARE_LIFETIME_MS = 5 * 60_000;
const MAX_CACHED_BUCKETS = 10_000;

export class OutboxBacklog {
  readonly #deps: OutboxBacklogDeps;
  readonly #limit: number;
  readonly #totals = new LRUCache<string, { readonly events: Promise<number>; readonly readAt: MonotonicMs }>({
    maxSize: MAX_CACHED_BUCKETS,
    sizeCalculation: () => 1,
  });
  /** The shares that this node may have in the records, by bucket. */
  readonly #published = new Map<string, { readonly events: number; readonly at: MonotonicMs }>();
  #isPublishing = false;

  /** @param limit - In events per bucket. */
  constructor(deps: OutboxBacklogDeps, limit: number) {
    this.#deps = deps;
    this.#limit = limit;
  }

  /** @throws DhtError DHT_ERR_OVERLOADED if the backlog is over the limit, or another code if it cannot be read. */
  async check(bucket: string): Promise<void> {
    const now = this.#deps.clock.monotonicNow();
    let total = this.#totals.get(bucket);
    if (total === undefined || elapsedMs(total.readAt, now) >= REFRESH_MS) {
      total = { events: this.#readTotal(bucket), readAt: now };
      this.#totals.set(bucket, total);
      total.events.catch(() => this.#totals.delete(bucket));
    }
    if ((await total.events) > this.#limit)
      throw new DhtError('DHT_ERR_OVERLOADED', `The bucket has too many undelivered events (limit ${this.#limit}).`);
  }

  /** Describes a backlog that blocks writes and to which this node contributes, or returns null. @throws DhtError */
  async findOverflow(): Promise<string | null> {
    for (const bucket of [...this.#published.keys()]) {
      const events = await this.#readTotal(bucket);
      if (events > this.#limit) return `A bucket has ${events} undelivered events (limit ${this.#limit}).`;
    }
    return null;
  }

  /** Publishes the events in this node's own ranges, by bucket. Never rejects; the next call retries a failure. */
  async publish(events: ReadonlyMap<string, number>): Promise<void> {
    const { metrics, clock } = this.#deps;
    metrics.setOutboxEvents([...events.values()].reduce((sum, count) => sum + count, 0));
    if (this.#isPublishing) return;
    this.#isPublishing = true;
    const shares = new Map([...events].filter(([, count]) => count >= this.#limit / MAX_SHARES));
    for (const bucket of new Set([...shares.keys(), ...this.#published.keys()])) {
      const share = shares.get(bucket) ?? 0;
      const previous = this.#published.get(bucket);
      const refreshMs = share === previous?.events ? SHARE_LIFETIME_MS / 5 : REFRESH_MS;
      if (previous !== undefined && share > 0 && elapsedMs(previous.at, clock.monotonicNow()) < refreshMs) continue;
      await this.#writeShare(bucket, share).catch((error: unknown) => metrics.recordFailure('outbox', bucket, error));
    }
    this.#isPublishing = false;
  }

  async #writeShare(bucket: string, events: number): Promise<void> {
    const { registers, localReplica, clock } = this.#deps;
    const nodeId = localReplica.getOwnership()?.nodeId ?? '';
    if (events > 0) this.#published.set(bucket, { events, at: clock.monotonicNow() });
    const own = events > 0 ? [{ nodeId, events, countedMs: clock.wallNow() }] : [];
    const setShare = (record: BacklogRecord | null): BacklogRecord => {
      const shares = [...own, ...this.#getLiveShares(record).filter((share) => share.nodeId !== nodeId)];
      return { shares: shares.sort((a, b) => b.events - a.events).slice(0, MAX_SHARES + 1) };
    };
    // A full disk accepts changes of tags and ACLs. Only the limit keeps their events from using up its reserve.
    await updateValue(registers, BACKLOG_PREFIX + bucket, setShare, { freesSpace: true });
    if (events === 0) this.#published.delete(bucket);
    this.#totals.delete(bucket);
  }

  async #readTotal(bucket: string): Promise<number> {
    const record = await readValue<BacklogRecord>(this.#deps.registers, BACKLOG_PREFIX + bucket);
    return this.#getLiveShares(record?.value ?? null).reduce((sum, { events }) => sum + events, 0);
  }

  #getLiveShares(record: BacklogRecord | null): BacklogRecord['shares'] {
    const nowMs = this.#deps.clock.wallNow();
    return record?.shares.filter(({ countedMs }) => Math.abs(nowMs - countedMs) < SHARE_LIFETIME_MS) ?? [];
  }
}
