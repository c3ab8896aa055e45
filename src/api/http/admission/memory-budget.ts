/**
 * The memory budget that the requests on all ports of a process share. A request reserves an upper bound before it
 * buffers a document, builds a listing or starts a bulk write, and keeps the size of its response until that is sent.
 *
 * A client may hold only a multiple of the memory that remains free, so some always remains for others. A request that
 * holds memory never waits for more, which rules out deadlock. Object data is not counted: it is streamed through
 * buffers of a fixed size, which the request slots bound.
 *
 * Only a stalled request body is evicted. A response keeps its memory until it ends or times out.
 *
 * Estimates can be wrong, so while the measured heap is nearly full, large reservations run one at a time.
 *
 * Source: [DynamicThresholds] "The DT scheme".
 *
 * @see docs/reference/s3-limits.md#memory
 */
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import { SlotMap } from '../../../common/domain/slot-map.ts';
import { FairShares } from '../../../common/pacing/fair-shares.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { Heap } from '../../../common/ports/heap.ts';
import { getGroupKey, type Client } from './client.ts';
import { HeapPressure } from './heap-pressure.ts';
import { SLOW_BYTES_PER_SECOND, type EvictableRequest } from './request-slots.ts';

/** With the request slots, the connections and the node itself, this fits in 1 GiB and a heap of 512 MiB. */
export const BUDGET_BYTES = 256 * 2 ** 20;
/** For new work, one client may hold as much as remains free: half of the budget. */
const QUEUED_SHARE_FACTOR = 1;
/** A request that cannot wait gets more, so that a client's own listings do not make its downloads fail. */
const IMMEDIATE_SHARE_FACTOR = 3;
/** A larger estimate is capped, because it would fit only on an idle node. Only administrators send such requests. */
const MAX_QUEUED_BYTES = BUDGET_BYTES / 4;
/** A waiting client that holds less has priority. Not zero, because a busy client always has a response in transit. */
const STARVED_BYTES = BUDGET_BYTES / 64;
/** Streams can last for hours, so together they leave enough for MAX_QUEUED_BYTES to start, beside some other work. */
const MAX_STREAM_BYTES = (BUDGET_BYTES * 7) / 16;
/** Reservations up to this size are granted even if the heap is nearly full. */
const SMALL_BYTES = 64 * 1024;
const MAX_WAITERS = 1024;
/** Shorter than the read timeout of the AWS SDKs, so that they get an error that they retry. */
export const MAX_WAIT_MS = 30_000;
const CHECK_INTERVAL_MS = 1_000;
/** A request may be evicted once its body has been slow for this long. */
export const MIN_HOLD_MS = 3_000;

/** An eviction must eventually release the memory. */
export interface MemoryHolder extends Omit<EvictableRequest, 'startedAt'> {
  isClientWaiting(): boolean;
}

/** The memory of one request. Only the budget changes it. */
export class Reservation {
  readonly holder: MemoryHolder;
  readonly client: Client;
  bytes = 0;
  /** Set while `bytes` is not 0. */
  id: number | null = null;
  /** The latest resize, or the latest check that found the request above the minimum transfer rate. */
  progress = { at: 0 as MonotonicMs, bytes: 0 };
  isStream = false;

  constructor(holder: MemoryHolder, client: Client) {
    this.holder = holder;
    this.client = client;
  }
}

interface Waiter {
  readonly reservation: Reservation;
  readonly bytes: number;
  readonly since: MonotonicMs;
  readonly resolve: () => void;
}

export class MemoryBudget {
  readonly #clock: Clock;
  readonly #pressure: HeapPressure | null;
  readonly #reservations = new SlotMap<Reservation>();
  readonly #byteShares = new FairShares(BUDGET_BYTES);
  /** One queue per client. The map's order is the round-robin order. */
  readonly #queues = new Map<string, Waiter[]>();
  readonly #waiterShares = new FairShares(MAX_WAITERS);
  #isChecking = false;

  /** @param heap - Null to rely on the estimates alone. */
  constructor(clock: Clock, heap: Heap | null = null) {
    this.#clock = clock;
    this.#pressure = heap === null ? null : new HeapPressure(clock, heap);
  }

  isHeapNearlyFull(): boolean {
    return this.#pressure?.isHigh() ?? false;
  }

  /** Whether the heap has room for new work. A lone request always has, so a large idle heap blocks nobody. */
  hasHeapFor(reservation: Reservation, bytes: number): boolean {
    return bytes <= SMALL_BYTES || this.usedBytes - reservation.bytes <= SMALL_BYTES || !this.isHeapNearlyFull();
  }

  get usedBytes(): number {
    return this.#byteShares.used;
  }

  /**
   * Fills an empty reservation. It stays empty if the queue is full, the wait times out or the client disconnects.
   *
   * @returns Null if that was decided immediately, and otherwise a promise that resolves once it is.
   */
  acquire(reservation: Reservation, estimatedBytes: number): Promise<void> | null {
    const { key: client, groups } = reservation.client;
    const bytes = Math.min(estimatedBytes, MAX_QUEUED_BYTES);
    const isNext = this.#queues.size === 0 || (bytes <= SMALL_BYTES && this.isHeapNearlyFull());
    if (isNext && this.#canStart(reservation, bytes)) {
      this.resize(reservation, bytes);
      return null;
    }
    // A client's first request may always wait, or it would be rejected even though its own share is free.
    if (this.#queues.has(client) && !this.#waiterShares.canAcquire(client, groups)) return null;
    this.#waiterShares.acquire(client, groups);
    return new Promise((resolve) => {
      const queue = this.#queues.get(client) ?? [];
      queue.push({ reservation, bytes, since: this.#clock.monotonicNow(), resolve });
      this.#queues.set(client, queue);
      this.#startWaiters();
      if (!this.#isChecking) this.#scheduleCheck();
    });
  }

  /** Whether the reservation may be resized to `bytes` without waiting. */
  canResize(reservation: Reservation, bytes: number): boolean {
    return bytes <= reservation.bytes || this.#fits(reservation, bytes - reservation.bytes, IMMEDIATE_SHARE_FACTOR);
  }

  /** Sets the size of a reservation without checking the client's share. 0 releases it. */
  resize(reservation: Reservation, bytes: number): void {
    const { client, holder, id } = reservation;
    const addedBytes = bytes - reservation.bytes;
    this.#byteShares.add(client.key, client.groups, addedBytes);
    reservation.bytes = bytes;
    if (id !== null) this.#reservations.delete(id);
    reservation.id = bytes > 0 ? this.#reservations.add(reservation) : null;
    if (bytes > 0) reservation.progress = { at: this.#clock.monotonicNow(), bytes: holder.transferredBytes() };
    if (addedBytes < 0) this.#startWaiters();
  }

  /**
   * Lets a reservation last for a whole download. Returns false if the other streams leave no room for it. A lone
   * stream always has room, and so has a client that holds little.
   */
  startStream(reservation: Reservation): boolean {
    const otherBytes = [...this.#reservations.values()].reduce((sum, it) => sum + (it.isStream ? it.bytes : 0), 0);
    const fits = otherBytes === 0 || otherBytes + reservation.bytes <= MAX_STREAM_BYTES;
    return (reservation.isStream = fits || this.#isStarved(getGroupKey(reservation.client)));
  }

  #fits({ client }: Reservation, addedBytes: number, shareFactor: number, freedBytes = 0): boolean {
    // A client without priority evicts only within its group, whose charge then falls too.
    const freedInGroup = this.#hasPriority(client) ? 0 : freedBytes;
    const heldBytes = this.#byteShares.getCharge(client.key, client.groups) - freedInGroup;
    return heldBytes + addedBytes <= shareFactor * (BUDGET_BYTES - this.usedBytes + freedBytes - addedBytes);
  }

  #canStart(reservation: Reservation, bytes: number): boolean {
    return this.#fits(reservation, bytes, QUEUED_SHARE_FACTOR) && this.hasHeapFor(reservation, bytes);
  }

  #isStarved(client: string): boolean {
    return this.#byteShares.getUsedBy(client) < STARVED_BYTES;
  }

  /** A visitor at a new address always holds little, so its group decides. */
  #hasPriority(client: Client): boolean {
    return !client.isAnonymous && this.#isStarved(getGroupKey(client));
  }

  #startWaiters(): void {
    for (const [client, queue] of this.#queues) {
      const { reservation, bytes, resolve } = queue[0] as Waiter;
      if (!this.#canStart(reservation, bytes)) {
        // Let memory drain for a starved user. Otherwise smaller requests could overtake this one forever.
        if (this.#hasPriority(reservation.client)) return;
        continue;
      }
      queue.shift();
      this.#waiterShares.release(client, reservation.client.groups);
      this.resize(reservation, bytes);
      // Start on a timer, so that a queue of CPU-bound requests still yields to the event loop.
      this.#clock.after(0, resolve);
      this.#queues.delete(client);
      if (queue.length > 0) this.#queues.set(client, queue);
    }
  }

  /** Checks the queues periodically for as long as a request waits. */
  #scheduleCheck(): void {
    this.#isChecking = this.#queues.size > 0;
    if (!this.#isChecking) return;
    this.#clock.after(CHECK_INTERVAL_MS, () => {
      this.#expireWaiters();
      this.#startWaiters();
      const starved = [...this.#queues].flatMap(([client, [first]]) =>
        first !== undefined && this.#isStarved(client) ? [first] : [],
      );
      const waiter = starved.find(({ reservation }) => this.#hasPriority(reservation.client)) ?? starved[0];
      if (waiter !== undefined) this.#evictFor(waiter);
      this.#scheduleCheck();
    });
  }

  #expireWaiters(): void {
    const now = this.#clock.monotonicNow();
    for (const [client, queue] of this.#queues) {
      const { waiting = [], expired = [] } = Object.groupBy(queue, ({ reservation, since }) =>
        reservation.holder.isClientWaiting() && elapsedMs(since, now) < MAX_WAIT_MS ? 'waiting' : 'expired',
      );
      if (waiting.length > 0) this.#queues.set(client, waiting);
      else this.#queues.delete(client);
      for (const { reservation, resolve } of expired) {
        this.#waiterShares.release(client, reservation.client.groups);
        resolve();
      }
    }
  }

  /**
   * Makes room for a starved client, by disconnecting stalled requests of the clients that hold the most.
   * Shares alone would let a few clients keep the whole budget by withholding their bodies.
   */
  #evictFor({ reservation, bytes }: Waiter): void {
    const getClientBytes = ({ client }: Reservation): number => this.#byteShares.getUsedBy(client.key);
    const hasPriority = this.#hasPriority(reservation.client);
    const candidates = [...this.#reservations.values()]
      .filter(({ client }) => hasPriority || getGroupKey(client) === getGroupKey(reservation.client))
      .filter((candidate) => this.#checkStalled(candidate))
      .sort((a, b) => getClientBytes(b) - getClientBytes(a) || b.bytes - a.bytes);
    if (!this.hasHeapFor(reservation, bytes)) {
      // The estimates have proved wrong, so they cannot tell how many evictions are enough.
      for (const { holder } of candidates) holder.evict();
      return;
    }
    let freedBytes = 0;
    const fits = (): boolean => this.#fits(reservation, bytes, QUEUED_SHARE_FACTOR, freedBytes);
    const victims: MemoryHolder[] = [];
    for (const candidate of candidates) {
      if (fits()) break;
      freedBytes += candidate.bytes;
      victims.push(candidate.holder);
    }
    // If running work holds too much, evictions would not help.
    if (fits()) for (const victim of victims) victim.evict();
  }

  /** Updates the reservation's progress, and returns whether its request may be evicted. */
  #checkStalled(reservation: Reservation): boolean {
    const { holder, progress } = reservation;
    if (holder.isResponding()) return false;
    const sample = { at: this.#clock.monotonicNow(), bytes: holder.transferredBytes() };
    const ms = elapsedMs(progress.at, sample.at);
    if (sample.bytes - progress.bytes < (SLOW_BYTES_PER_SECOND * ms) / 1000)
      return ms >= MIN_HOLD_MS && holder.isBlockedOnClient();
    reservation.progress = sample;
    return false;
  }
}
