/**
 * Queues uploads for a slot, with their bodies unread: SDKs start hundreds at once, and give up after a few rejections.
 * Clients take turns. Each waiting upload holds a request slot, which bounds the queue and shares it fairly.
 *
 * Cost: a release is linear in the number of waiting clients.
 */
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { Client } from './client.ts';
import { RequestSlots, type EvictableRequest } from './request-slots.ts';

/** The uploads of a burst share a link, so the first ones may take minutes. */
export const MAX_UPLOAD_WAIT_MS = 600_000;
const CHECK_INTERVAL_MS = 1_000;

type Release = () => void;

export interface QueuedRequest extends EvictableRequest {
  isClientWaiting(): boolean;
}

interface Waiter {
  readonly request: QueuedRequest;
  readonly client: Client;
  readonly since: MonotonicMs;
  readonly resolve: (release: Release | null) => void;
}

export class UploadQueue {
  readonly #clock: Clock;
  readonly #getCapacity: () => number;
  readonly #slots: RequestSlots;
  /** By client and groups. The map's order is the round-robin order. No queue is empty. */
  readonly #queues = new Map<string, Waiter[]>();
  #isChecking = false;

  constructor(clock: Clock, getCapacity: () => number) {
    this.#clock = clock;
    this.#getCapacity = getCapacity;
    // Another of its uploads would be just as slow, so a client evicts its own only if they are stalled.
    this.#slots = new RequestSlots(clock, 0, { evictsOnlyLargerShares: true });
  }

  /**
   * Returns a function that releases the slot. If the request must wait, returns a promise of that function, or of null
   * if the wait times out or the client disconnects. Without `mayWait`, it returns null instead.
   */
  acquire(request: QueuedRequest, client: Client, mayWait = true): Release | Promise<Release | null> | null {
    // One link may have used up its share while another at the same address has not.
    const key = [client.key, ...client.groups].join();
    const release = this.#queues.has(key) ? null : this.#tryAcquire(request, client);
    if (release !== null || !mayWait) return release;
    return new Promise((resolve) => {
      const queue = this.#queues.get(key) ?? [];
      queue.push({ request, client, since: this.#clock.monotonicNow(), resolve });
      this.#queues.set(key, queue);
      if (!this.#isChecking) this.#scheduleCheck();
    });
  }

  #tryAcquire(request: QueuedRequest, client: Client): Release | null {
    this.#slots.setCapacity(this.#getCapacity());
    const release = this.#slots.acquire(request, client);
    if (release === null) return null;
    return () => {
      release();
      this.#startWaiters();
    };
  }

  #startWaiters(): void {
    for (const [key, queue] of this.#queues) {
      const { request, client, resolve } = queue[0] as Waiter;
      const release = this.#tryAcquire(request, client);
      if (release === null) continue;
      queue.shift();
      resolve(release);
      // The loop visits the client again, after the others.
      this.#queues.delete(key);
      if (queue.length > 0) this.#queues.set(key, queue);
    }
  }

  /** An upload that has become slow frees no slot by itself, so the waiters try again periodically. */
  #scheduleCheck(): void {
    this.#isChecking = this.#queues.size > 0;
    if (!this.#isChecking) return;
    this.#clock.after(CHECK_INTERVAL_MS, () => {
      this.#expireWaiters();
      this.#startWaiters();
      this.#scheduleCheck();
    });
  }

  #expireWaiters(): void {
    const now = this.#clock.monotonicNow();
    for (const [key, queue] of this.#queues) {
      const { waiting = [], expired = [] } = Object.groupBy(queue, ({ request, since }) =>
        request.isClientWaiting() && elapsedMs(since, now) < MAX_UPLOAD_WAIT_MS ? 'waiting' : 'expired',
      );
      if (waiting.length > 0) this.#queues.set(key, waiting);
      else this.#queues.delete(key);
      for (const { resolve } of expired) resolve(null);
    }
  }
}
