/**
 * Binary heap of events ordered by (time, sequence number), so simultaneous events run in scheduling order.
 *
 * A canceled event stays in the heap until it is due. This makes cancellation O(1), which matters because most timers
 * are timeouts that never fire. Push and pop are O(log n). Source: [VOPR] "one seed replays the whole cluster".
 */
import type { Timer } from '../../../src/common/ports/clock.ts';

export class QueuedEvent implements Timer {
  readonly atMs: number;
  readonly sequence: number;
  /** Null once the event has run or been canceled. */
  run: (() => void) | null;

  constructor(atMs: number, sequence: number, run: () => void) {
    this.atMs = atMs;
    this.sequence = sequence;
    this.run = run;
  }

  cancel(): void {
    this.run = null;
  }
}

const isBefore = (a: QueuedEvent, b: QueuedEvent): boolean =>
  a.atMs < b.atMs || (a.atMs === b.atMs && a.sequence < b.sequence);

export class EventQueue {
  readonly #heap: QueuedEvent[] = [];
  #nextSequence = 0;

  push(atMs: number, run: () => void): QueuedEvent {
    const event = new QueuedEvent(atMs, this.#nextSequence++, run);
    const heap = this.#heap;
    let index = heap.length;
    heap.push(event);
    while (index > 0) {
      const parentIndex = (index - 1) >> 1;
      const parent = heap[parentIndex] as QueuedEvent;
      if (!isBefore(event, parent)) break;
      heap[index] = parent;
      index = parentIndex;
    }
    heap[index] = event;
    return event;
  }

  /** Removes and returns the next event that has not been canceled, or null if there is none. */
  pop(): QueuedEvent | null {
    for (;;) {
      const next = this.#popIncludingCanceled();
      if (next === null || next.run !== null) return next;
    }
  }

  #popIncludingCanceled(): QueuedEvent | null {
    const heap = this.#heap;
    const first = heap[0];
    if (first === undefined) return null;
    const last = heap.pop() as QueuedEvent;
    const length = heap.length;
    if (length === 0) return first;
    let index = 0;
    for (;;) {
      let childIndex = 2 * index + 1;
      if (childIndex >= length) break;
      let child = heap[childIndex] as QueuedEvent;
      const right = heap[childIndex + 1];
      if (right !== undefined && isBefore(right, child)) {
        child = right;
        childIndex++;
      }
      if (!isBefore(child, last)) break;
      heap[index] = child;
      index = childIndex;
    }
    heap[index] = last;
    return first;
  }
}
