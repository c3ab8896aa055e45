/**
 * The messages between the event loop and one byte thread. A link is an ordered, two-way channel for one subject, such
 * as a connection or a request. One side creates it, and announces its ID on an existing link.
 *
 * The messages of a turn are posted together. Bytes travel as chunks of the thread's pool, so only their addresses are
 * posted. Each receiver owns the chunks that it gets, and must free them with `freeBody`.
 */
import type { Transferable, Worker } from 'node:worker_threads';
import {
  allocateCell,
  exportChunk,
  freeBody,
  importChunk,
  MIN_UNSHARED_BUFFER_BYTES,
  type ExportedChunk,
  type Pool,
} from '../../../common/domain/bodies/body-memory.ts';
import { copyBytes, sumLengths } from '../../../common/encoding/bytes.ts';
import { CHUNK_BYTES } from '../../../common/domain/limits.ts';

/** The link that exists from the start. */
export const ROOT_LINK = 0;
/** With this many, the other side should not have to wait for the end of the turn. */
const MAX_BATCH_CHUNKS = 2;
const NO_CHUNKS: readonly Buffer[] = [];

export type Receiver<Message> = (message: Message, chunks: readonly Buffer[]) => void;

/** A batch is a flat list of these, which is cheaper to clone than a list of objects. */
type Entry = [id: number, message: unknown, chunks: readonly ExportedChunk[] | null];

export class Link<Message> {
  readonly links: Links;
  readonly id: number;

  constructor(links: Links, id: number) {
    this.links = links;
    this.id = id;
  }

  /** @param chunks - Cells of the thread's pool, or buffers with their own memory. The caller gives them up. */
  send(message: Message, chunks = NO_CHUNKS): void {
    this.links.send(this.id, message, chunks);
  }

  /** Posts the message at once, before the event loop can read from the socket in it. */
  transfer(message: Message, socket: object): void {
    this.links.transfer(this.id, message, socket);
  }

  /** Later messages from the other side are dropped, and their chunks are freed. */
  close(): void {
    this.links.close(this.id);
  }
}

export class Links {
  /** The thread's pool. The event loop learns it from the first message. */
  pool: Pool | null = null;
  readonly #port: Pick<Worker, 'postMessage'>;
  readonly #idStep: 1 | -1;
  readonly #receivers = new Map<number, Receiver<never>>();
  #lastId = ROOT_LINK;
  #batch: unknown[] = [];
  #transfers: Transferable[] = [];
  #chunkCount = 0;
  readonly #collectors = new Set<() => void>();
  #isTurnEndScheduled = false;

  constructor(port: Pick<Worker, 'postMessage'>, side: 'loop' | 'thread') {
    this.#port = port;
    this.#idStep = side === 'loop' ? 1 : -1;
  }

  create<Out, In>(receive: Receiver<In>): Link<Out> {
    return this.accept((this.#lastId += this.#idStep), receive);
  }

  /** Opens this side of a link that the other side has announced. */
  accept<Out, In>(id: number, receive: Receiver<In>): Link<Out> {
    this.#receivers.set(id, receive);
    return new Link(this, id);
  }

  close(id: number): void {
    this.#receivers.delete(id);
  }

  /** Copies the concatenated parts into chunks that can be sent. A small one stays out of the pool. */
  copy(parts: readonly Uint8Array[]): Buffer[] {
    const chunks: Buffer[] = [];
    let [index, offset] = [0, 0];
    for (let rest = sumLengths(parts); rest > 0; rest -= CHUNK_BYTES) {
      const chunk = allocateCell(Math.min(rest, CHUNK_BYTES), rest < MIN_UNSHARED_BUFFER_BYTES ? null : this.pool);
      for (let filled = 0; filled < chunk.length;) {
        const part = parts[index] as Uint8Array;
        const copied = copyBytes(part, offset, chunk, filled);
        filled += copied;
        if ((offset += copied) === part.length) [index, offset] = [index + 1, 0];
      }
      chunks.push(chunk);
    }
    return chunks;
  }

  send(id: number, message: unknown, chunks: readonly Buffer[]): void {
    const exported = chunks.length === 0 ? null : chunks.map(exportChunk);
    for (const chunk of exported ?? []) if (!('slot' in chunk)) this.#transfers.push(chunk.buffer as ArrayBuffer);
    this.#batch.push(...([id, message, exported] satisfies Entry));
    if ((this.#chunkCount += chunks.length) >= MAX_BATCH_CHUNKS) this.#post();
    else this.#scheduleTurnEnd();
  }

  transfer(id: number, message: unknown, socket: object): void {
    this.#batch.push(...([id, message, null] satisfies Entry));
    this.#transfers.push(socket as Transferable);
    this.#post();
  }

  /** Calls `collect` once at the end of the turn, so that it can send what has accumulated in one message. */
  collectLater(collect: () => void): void {
    this.#collectors.add(collect);
    this.#scheduleTurnEnd();
  }

  /** Call it for each message of the port. */
  readonly receive = (batch: readonly unknown[]): void => {
    for (let i = 0; i < batch.length; i += 3) {
      const [id, message, exported] = batch.slice(i, i + 3) as Entry;
      const chunks = exported?.map((chunk) => importChunk(this.pool, chunk)) ?? NO_CHUNKS;
      const receive = this.#receivers.get(id);
      if (receive === undefined) chunks.forEach(freeBody);
      else receive(message as never, chunks);
    }
  };

  #scheduleTurnEnd(): void {
    if (!this.#isTurnEndScheduled) setImmediate(this.#endTurn);
    this.#isTurnEndScheduled = true;
  }

  readonly #endTurn = (): void => {
    for (const collect of this.#collectors) {
      this.#collectors.delete(collect);
      collect();
    }
    this.#isTurnEndScheduled = false;
    if (this.#batch.length > 0) this.#post();
  };

  #post(): void {
    this.#port.postMessage(this.#batch, this.#transfers);
    this.#batch = [];
    this.#transfers = [];
    this.#chunkCount = 0;
  }
}
