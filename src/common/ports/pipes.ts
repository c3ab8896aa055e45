/**
 * Streams between the nodes of one process. They order, pause and close like sockets, and can also pass a message by
 * reference. Each end is served on a later turn of its own node's clock, so one node never runs inside another's call.
 */
import type { ByteStream, ByteStreamHandlers } from './byte-network.ts';
import type { Clock } from './clock.ts';

/** `write` and `pass` return false above this many undelivered bytes. */
const HIGH_WATER_BYTES = 2 * 2 ** 20;

type Delivery = { readonly size: number } & ({ readonly bytes: Buffer } | { readonly message: unknown });

export class Pipes {
  readonly #listeners = new Map<string, () => PipeEnd>();

  /** Returns one node's access to the pipes. */
  connect(clock: Pick<Clock, 'after'>): PipeEndpoint {
    const ends = new Set<PipeEnd>();
    const stops = new Set<() => void>();
    const createEnd = (): PipeEnd => {
      const end: PipeEnd = new PipeEnd(clock, () => ends.delete(end));
      ends.add(end);
      return end;
    };
    return {
      dial: (name) => this.#listeners.get(name)?.().join(createEnd()) ?? null,
      listen: (name, onStream) => {
        this.#listeners.set(name, () => {
          const end = createEnd();
          clock.after(0, () => onStream(end));
          return end;
        });
        const stop = (): void => void (stops.delete(stop) && this.#listeners.delete(name));
        stops.add(stop);
        return stop;
      },
      close: () => {
        for (const stop of stops) stop();
        for (const end of ends) end.destroy();
      },
    };
  }
}

export interface PipeEndpoint {
  /** Returns null if no node of the process listens under that name. */
  dial(name: string): ByteStream | null;
  /** Returns a function that stops listening. */
  listen(name: string, onStream: (stream: ByteStream) => void): () => void;
  /** Stops listening, and destroys the node's streams. */
  close(): void;
}

class PipeEnd implements ByteStream {
  readonly remote = 'local';
  readonly #clock: Pick<Clock, 'after'>;
  readonly #onClosed: () => void;
  #peer: PipeEnd = this;
  #handlers: ByteStreamHandlers | null = null;
  #inbox: Delivery[] = [];
  #inboxBytes = 0;
  #isScheduled = false;
  #isPaused = false;
  #isBlocked = false;
  /** A `closing` end takes nothing more, and closes once it has delivered its inbox. */
  #state: 'open' | 'closing' | 'closed' = 'open';

  constructor(clock: Pick<Clock, 'after'>, onClosed: () => void) {
    this.#clock = clock;
    this.#onClosed = onClosed;
  }

  /** Returns `peer`. */
  join(peer: PipeEnd): PipeEnd {
    peer.#peer = this;
    return (this.#peer = peer);
  }

  start(handlers: ByteStreamHandlers): void {
    this.#handlers = handlers;
    this.#schedule();
  }

  write(chunks: readonly Uint8Array[]): boolean {
    const bytes = Buffer.concat(chunks);
    return this.#send({ size: bytes.length, bytes });
  }

  pass(message: unknown, size: number): boolean {
    return this.#send({ size, message });
  }

  queuedBytes(): number {
    return this.#peer.#inboxBytes;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    this.#schedule();
  }

  end(): void {
    this.#close(true);
    this.#peer.#close(false);
  }

  destroy(): void {
    this.#close(true);
    this.#peer.#close(true);
  }

  #send(delivery: Delivery): boolean {
    if (this.#state !== 'open') return true;
    const peer = this.#peer;
    peer.#inbox.push(delivery);
    peer.#inboxBytes += delivery.size;
    peer.#schedule();
    this.#isBlocked ||= peer.#inboxBytes > HIGH_WATER_BYTES;
    return !this.#isBlocked;
  }

  #close(discardsInbox: boolean): void {
    if (this.#state === 'closed') return;
    this.#state = 'closing';
    if (discardsInbox) [this.#inbox, this.#inboxBytes] = [[], 0];
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#clock.after(0, this.#serve);
  }

  readonly #serve = (): void => {
    this.#isScheduled = false;
    const handlers = this.#handlers;
    if (handlers === null || this.#state === 'closed') return;
    for (let delivery; !this.#isPaused && (delivery = this.#inbox.shift()) !== undefined;) {
      this.#inboxBytes -= delivery.size;
      if ('bytes' in delivery) handlers.onBytes(delivery.bytes);
      else handlers.onPassed?.(delivery.message);
    }
    if (this.#peer.#isBlocked && this.#inbox.length === 0) this.#peer.#schedule();
    if (this.#state === 'closing' && this.#inbox.length === 0) {
      this.#state = 'closed';
      this.#onClosed();
      handlers.onClose(null);
    } else if (this.#isBlocked && this.#peer.#inbox.length === 0) {
      this.#isBlocked = false;
      handlers.onDrain();
    }
  };
}
