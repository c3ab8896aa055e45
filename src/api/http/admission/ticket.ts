/**
 * Admission control for one request. Once it is authenticated, it takes a pending slot, and is queued if
 * the event loop is overloaded. Once it is authorized, it exchanges that for a request slot. A request that is denied,
 * or whose credentials are in a body that never arrives, therefore takes nothing from authorized ones.
 */
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { assert } from '../../../common/domain/errors/assert.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { Client } from './client.ts';
import { ConcurrencyLimiter } from './concurrency-limiter.ts';
import { PendingSlots, type PendingRequest } from './pending-slots.ts';
import { RequestSlots } from './request-slots.ts';
import type { QueuedRequest, UploadQueue } from './upload-queue.ts';

/**
 * Pending requests may use the request slots that are free, and this fraction of the capacity besides. Some connections
 * thus stay idle (`capConcurrentRequests`), and a request can be authorized although all request slots are taken.
 */
const PENDING_RESERVE = 1 / 8;
/** Waiting uploads leave this fraction of the request slots, so that their client can still read during a burst. */
const READ_RESERVE = 1 / 8;

/** The slots and the queue that one class of requests shares. */
export class SlotPool {
  readonly pending = new PendingSlots();
  readonly requests: RequestSlots;
  readonly limiter: ConcurrencyLimiter;
  readonly onActivity: (() => void) | undefined;
  readonly #totalCapacity: number;

  /**
   * @param capacity - The number of request slots.
   * @param onActivity - Called when a request slot is taken or released.
   */
  constructor(clock: Clock, capacity: number, onActivity?: () => void) {
    this.onActivity = onActivity;
    this.requests = new RequestSlots(clock, capacity);
    this.limiter = new ConcurrencyLimiter(clock);
    this.#totalCapacity = capacity + Math.ceil(capacity * PENDING_RESERVE);
  }

  get pendingCapacity(): number {
    return this.#totalCapacity - this.requests.usedCount;
  }

  get usedCount(): number {
    return this.pending.usedCount + this.requests.usedCount;
  }
}

interface TicketHolder extends QueuedRequest {
  readonly client: Client;
  readonly accessChecks: { recheckIfDue(): Promise<void> };
  readonly metrics: { recordRejection(reason: 'overload'): void } | undefined;
  waitUntilDequeued(ready: Promise<void>): Promise<boolean>;
  rejectHalfClose(): void;
}

export class Ticket implements PendingRequest {
  readonly #pool: SlotPool;
  readonly #request: TicketHolder;
  readonly #uploads: UploadQueue | undefined;
  #isPending = false;
  #isRejected = false;
  /** Only a running request counts toward the concurrency limit, because the others use no CPU. */
  #phase: 'new' | 'running' | 'reading-body' | 'awaiting-upload-slot' | 'released' = 'new';
  #releaseRequestSlot: (() => void) | null = null;
  #releaseUploadSlot: (() => void) | null = null;
  #uploadAdmission: Promise<boolean> | null = null;
  /** The client of the pending slot. The other slots are charged to the identity that has been authorized. */
  readonly client: Client;

  constructor(pool: SlotPool, request: TicketHolder, uploads?: UploadQueue) {
    this.#pool = pool;
    this.#request = request;
    this.#uploads = uploads;
    this.client = request.client;
  }

  /** Whether `admit` has failed or will fail. */
  get isRejected(): boolean {
    return this.#isRejected;
  }

  /**
   * Takes a pending slot.
   *
   * @returns Null if the request may start at once. Otherwise resolves once it may, or to false if its client has gone.
   * @throws DhtError DHT_ERR_OVERLOADED
   */
  enter(): Promise<boolean> | null {
    const { pending, pendingCapacity, limiter } = this.#pool;
    this.#isPending = pending.acquire(this, pendingCapacity);
    if (!this.#isPending) throw this.reject();
    this.#phase = 'running';
    const whenDequeued = limiter.begin(this.client);
    if (whenDequeued === null) return null;
    return this.#request.waitUntilDequeued(whenDequeued).then((isClientWaiting) => {
      if (this.#isRejected) throw this.reject();
      return isClientWaiting;
    });
  }

  /** Call it before reading a body that precedes authorization. Preemption then closes the connection. */
  expectBody(): void {
    if (this.#isRejected) throw this.reject();
    this.#phase = 'reading-body';
    this.#pool.limiter.end();
  }

  /**
   * Takes a request slot, unless the request has one. Call it once the request is authorized, and before it has an
   * effect or waits for its client.
   *
   * @throws DhtError DHT_ERR_OVERLOADED
   */
  admit(): void {
    if (this.#isRejected) throw this.reject();
    if (this.#releaseRequestSlot !== null) return;
    this.#releaseRequestSlot = this.#pool.requests.acquire(this.#request, this.#request.client);
    if (this.#releaseRequestSlot === null) throw this.reject();
    this.#pool.onActivity?.();
    this.#releasePendingSlot();
    if (this.#phase === 'reading-body') this.#pool.limiter.resume();
    this.#phase = 'running';
  }

  /**
   * Like `admit`, for a request that may write more than MAX_INLINE_BODY_BYTES. It also waits for an upload slot.
   *
   * @returns Whether it has waited.
   * @throws DhtError DHT_ERR_OVERLOADED, or DHT_ERR_FORBIDDEN if its access was revoked meanwhile.
   */
  async admitUpload(): Promise<boolean> {
    this.admit();
    return await (this.#uploadAdmission ??= this.#acquireUploadSlot());
  }

  async #acquireUploadSlot(): Promise<boolean> {
    assert(this.#uploads !== undefined, 'the pool has no upload slots');
    const { client } = this.#request;
    const slot = this.#uploads.acquire(this.#request, client, this.#pool.requests.hasRoom(client, READ_RESERVE));
    if (slot === null) throw this.reject();
    if (typeof slot === 'function') {
      this.#releaseUploadSlot = slot;
      return false;
    }
    // The unread body hides a disconnect. A client that has given up may since have written the key again.
    this.#request.rejectHalfClose();
    this.#phase = 'awaiting-upload-slot';
    this.#pool.limiter.end();
    const isClientWaiting = await this.#request.waitUntilDequeued(slot.then((release) => this.#resume(release)));
    if (this.#releaseUploadSlot === null || !isClientWaiting) throw this.reject();
    await this.#request.accessChecks.recheckIfDue();
    return true;
  }

  /** The handler of a form can return while one of its files still waits. */
  #resume(releaseUploadSlot: (() => void) | null): void {
    if (this.#phase === 'released') return releaseUploadSlot?.();
    this.#releaseUploadSlot = releaseUploadSlot;
    this.#phase = 'running';
    this.#pool.limiter.resume();
  }

  /** Call it once, when the handler has returned. */
  release(): void {
    // A task that outlives the handler must not take a slot.
    this.#isRejected ||= this.#releaseRequestSlot === null;
    this.#releasePendingSlot();
    this.#releaseRequestSlot?.();
    this.#releaseUploadSlot?.();
    if (this.#releaseRequestSlot !== null) this.#pool.onActivity?.();
    if (this.#phase === 'running') this.#pool.limiter.end();
    this.#phase = 'released';
  }

  isWaitingForBody(): boolean {
    return this.#phase === 'reading-body' && this.#request.isBlockedOnClient();
  }

  preempt(): void {
    this.#isPending = false;
    this.#isRejected = true;
    if (this.#phase === 'reading-body') this.#request.evict();
    else this.#request.metrics?.recordRejection('overload');
  }

  /** Returns the error to send. Every later call of `admit` fails too, so that a batch has no partial effect. */
  reject(): DhtError {
    if (!this.#isRejected) this.#request.metrics?.recordRejection('overload');
    this.#isRejected = true;
    return new DhtError('DHT_ERR_OVERLOADED', 'Too many concurrent requests from this client.');
  }

  #releasePendingSlot(): void {
    if (this.#isPending) this.#pool.pending.release(this);
    this.#isPending = false;
  }
}
