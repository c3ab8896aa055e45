/** Decides when this node delivers a key's events to one webhook. Source: protocol#outbox. */
import { hash } from 'node:crypto';
import { LRUCache } from 'lru-cache';
import { MAX_WEBHOOK_TIMEOUT_SECONDS } from '../../common/domain/targets/webhook.ts';
import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Timer } from '../../common/ports/clock.ts';
import type { DeliveryOptions, DeliveryPacer, PacedDelivery } from '../../model/jobs/outbox.ts';
import { DeliveryLeases, type DeliveryLeasesDeps } from './delivery-leases.ts';
import { DeliveryWindow, MAX_OVERDUE, OVERDUE_MS } from './delivery-window.ts';
import { DeliveryError, type SendOptions } from './notification-client.ts';

/** No request of a delivery starts later than this. Long, because only this node knows how far a batch has come. */
export const WEBHOOK_TIME_SLICE_MS = 10 * 60_000;
/** All nodes together send a slow receiver as many requests as one node would. */
const SLOW_CLUSTER_LIMIT = 1 + MAX_OVERDUE;
/** Lower, so that the retries of events that hang leave room for other keys. */
const HUNG_CLUSTER_LIMIT = 2;
/** Well below the delay after which other replicas take a key over. */
const BACKLOG_AGE_MS = 30_000;
const MAX_HUNG_KEYS_BYTES = 256 * 1024;
/** Bounds how long a busy connection keeps the others waiting at a receiver that serves one at a time. */
const RECONNECT_INTERVAL_MS = 2_000;

export class WebhookPacer implements DeliveryPacer {
  readonly timeoutMs = WEBHOOK_TIME_SLICE_MS + 2_000 * MAX_WEBHOOK_TIMEOUT_SECONDS;
  readonly #scope: TaskScope;
  readonly #window = new DeliveryWindow();
  readonly #leases: DeliveryLeases;
  /** The keys whose deliveries wait or run. */
  readonly #active = new Set<string>();
  /** The keys whose latest request failed after it was overdue. They are retried one at a time, outside the window. */
  readonly #hung = new LRUCache<string, true>({
    maxSize: MAX_HUNG_KEYS_BYTES,
    sizeCalculation: (_, name) => 64 + name.length,
  });
  readonly #hungRetries = new SerialQueue();
  /** Monotonic milliseconds. */
  #reconnectAt = 0;

  constructor(deps: DeliveryLeasesDeps, webhook: string) {
    this.#scope = deps.scope;
    this.#leases = new DeliveryLeases(deps, webhook);
  }

  async run(name: string, options: DeliveryOptions, deliver: PacedDelivery): Promise<boolean> {
    if (this.#active.has(name)) return false;
    this.#active.add(name);
    const key = hash('sha256', name, 'base64url').slice(0, 12);
    try {
      return await (this.#hung.has(name)
        ? this.#retryHung(key, options, deliver)
        : this.#runInWindow(key, options, deliver));
    } finally {
      this.#leases.release(key);
      this.#active.delete(name);
    }
  }

  /** Sends one request of a key's delivery, and learns from its outcome. */
  async measure(name: string, send: (options: SendOptions) => Promise<unknown>): Promise<void> {
    const { clock } = this.#scope;
    const startedAt = clock.monotonicNow();
    const keepsAlive = this.#window.isFast && startedAt < this.#reconnectAt;
    if (!keepsAlive) this.#reconnectAt = startedAt + RECONNECT_INTERVAL_MS;
    try {
      await send({ keepsAlive });
      this.#hung.delete(name);
      this.#window.recordSuccess(clock.monotonicNow() - startedAt);
    } catch (error) {
      const isOverdue = clock.monotonicNow() - startedAt >= OVERDUE_MS;
      if (isOverdue) this.#hung.set(name, true);
      else this.#hung.delete(name);
      // The prompt rejection of one event says nothing about the receiver's capacity.
      if (isOverdue || !(error instanceof DeliveryError && error.isRejection)) this.#window.shrink();
      throw error;
    }
  }

  async #runInWindow(key: string, options: DeliveryOptions, deliver: PacedDelivery): Promise<boolean> {
    const slot = await this.#window.acquire();
    let overdue: Timer | undefined;
    try {
      if (!(await this.#acquireLease(key, options))) return false;
      overdue = this.#scope.after(OVERDUE_MS, 'webhook-overdue', () => {
        this.#leases.hold(key);
        slot.markOverdue();
      });
      await deliver(() => slot.release());
      return true;
    } finally {
      overdue?.cancel();
      slot.release();
    }
  }

  /** Returns false if the key is left to another node. A recent event for a fast receiver needs no lease. */
  async #acquireLease(key: string, { isTakeover, sinceMs }: DeliveryOptions): Promise<boolean> {
    const { isFast, isMinimal } = this.#window;
    const limit = isMinimal && !isFast ? SLOW_CLUSTER_LIMIT : null;
    if (isTakeover || !isFast) return await this.#leases.acquire(key, limit, isTakeover);
    return this.#scope.clock.wallNow() - sinceMs < BACKLOG_AGE_MS || (await this.#leases.coverBacklog(key));
  }

  #retryHung(key: string, { isTakeover }: DeliveryOptions, deliver: PacedDelivery): Promise<boolean> {
    return this.#hungRetries.run(async () => {
      if (!(await this.#leases.acquire(key, HUNG_CLUSTER_LIMIT, isTakeover))) return false;
      await deliver();
      return true;
    });
  }
}
