/**
 * Bounded buffer of recent cluster events, with subscriptions. An event ID combines the node's boot count
 * with a sequence number. A client can resume from its last ID. If the node has restarted since, the client
 * receives all buffered events.
 *
 * Listeners are called synchronously and must not throw. The caller must limit the number of listeners.
 */
import type { RingEvent, RingEventSource } from '../node-service.ts';
import type { ClusterChange } from './ring-events.ts';

/** Typically several hours of events. */
const MAX_EVENTS = 256;

export class EventLog implements RingEventSource {
  readonly #bootCount: number;
  readonly #events: RingEvent[] = [];
  readonly #listeners = new Set<(event: RingEvent) => void>();
  #count = 0;

  constructor(bootCount: number) {
    this.#bootCount = bootCount;
  }

  add(change: ClusterChange, atMs: number): void {
    this.#count += 1;
    const event: RingEvent = { id: `${this.#bootCount}-${this.#count}`, at: new Date(atMs).toISOString(), ...change };
    this.#events.push(event);
    if (this.#events.length > MAX_EVENTS) this.#events.shift();
    for (const listener of [...this.#listeners]) listener(event);
  }

  listEventsAfter(lastId: string | null): readonly RingEvent[] {
    return this.#events.slice(this.#events.findIndex(({ id }) => id === lastId) + 1);
  }

  subscribe(listener: (event: RingEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => {
      this.#listeners.delete(listener);
    };
  }
}
