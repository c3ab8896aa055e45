/** Detects that the heap is nearly full, whatever the memory budget's estimates say. */
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { Heap } from '../../../common/ports/heap.ts';

/** Above a full budget plus the node itself in a heap of 512 MiB. The rest is for work that is already admitted. */
const MAX_HEAP_USAGE = 0.7;
const MIN_COLLECTION_INTERVAL_MS = 1_000;
/** Limits forced collections to about a tenth of the time. */
const INTERVAL_PER_PAUSE = 10;

export class HeapPressure {
  readonly #clock: Clock;
  readonly #heap: Heap;
  #lastCollection: { readonly endedAt: MonotonicMs; readonly intervalMs: number } | null = null;

  constructor(clock: Clock, heap: Heap) {
    this.#clock = clock;
    this.#heap = heap;
  }

  /** May force a collection, because V8 can leave garbage in place indefinitely once requests are held back. */
  isHigh(): boolean {
    if (this.#heap.measureUsage() < MAX_HEAP_USAGE) return false;
    const now = this.#clock.monotonicNow();
    const last = this.#lastCollection;
    if (last !== null && elapsedMs(last.endedAt, now) < last.intervalMs) return true;
    this.#heap.collectGarbage();
    const endedAt = this.#clock.monotonicNow();
    const intervalMs = Math.max(MIN_COLLECTION_INTERVAL_MS, INTERVAL_PER_PAUSE * elapsedMs(now, endedAt));
    this.#lastCollection = { endedAt, intervalMs };
    return this.#heap.measureUsage() >= MAX_HEAP_USAGE;
  }
}
