/**
 * Documents that are asked for with every request, kept for a few seconds. One that gets old is read again in the
 * background while it still counts, so that requests don't wait; one that is too old is waited for. What this node
 * changes itself it forgets at once; a change elsewhere counts here after `oldMs` at the latest.
 */
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Document, Documents } from './documents.ts';

export interface DocumentCacheOptions {
  /** Milliseconds for which a document is used as it is. */
  readonly freshMs: number;
  /** Milliseconds after which it isn't used any more. */
  readonly oldMs: number;
  readonly countMax: number;
  /**
   * Documents read at a time that this node hasn't got; others wait for their turn. Left out: any number. Whoever may
   * make up names can't keep the ring busy with them, and those that are known don't wait.
   */
  readonly strangersMax?: number;
}

/** A change counts everywhere within five seconds. */
export const SETTINGS_CACHE: DocumentCacheOptions = { freshMs: 2_000, oldMs: 5_000, countMax: 10_000 };

/** A client that disconnects leaves its lookup queued, so the connection limit does not bound the queue. */
const WAITING_READS_MAX = 1024;

/** Stored JSON of all cached documents. Parsed, it takes up to six times as much. */
const CACHED_BYTES_MAX = 8 * 2 ** 20;

interface Entry<T> {
  readonly byteCount: number;
  readonly value: T;
  readonly readAt: MonotonicMs;
}

export class DocumentCache<T> {
  readonly #documents: Documents;
  readonly #clock: Clock;
  readonly #parse: (document: Document) => T;
  readonly #options: DocumentCacheOptions;
  readonly #entries = new Map<string, Entry<T>>();
  readonly #reading = new Map<string, Promise<T | null>>();
  /** What those get who came while it was being read. */
  readonly #joined = new Map<string, Promise<T | null>>();
  readonly #waiting: (() => void)[] = [];
  #strangers = 0;
  #byteCount = 0;

  constructor(
    documents: Documents,
    clock: Clock,
    parse: (document: Document) => T,
    options: DocumentCacheOptions = SETTINGS_CACHE,
  ) {
    this.#documents = documents;
    this.#clock = clock;
    this.#parse = parse;
    this.#options = options;
  }

  /** Null: there is none; that isn't remembered. A promise only where it has to be read; rejects with a DhtError. */
  get(name: string): T | Promise<T | null> {
    const entry = this.#entries.get(name);
    const ageMs = entry === undefined ? Infinity : elapsedMs(entry.readAt, this.#clock.monotonicNow());
    if (entry === undefined || ageMs >= this.#options.oldMs) return this.#read(name);
    if (ageMs >= this.#options.freshMs) void this.#read(name).catch(() => undefined);
    return entry.value;
  }

  forget(name: string): void {
    this.#evict(name);
    this.#reading.delete(name);
    this.#joined.delete(name);
  }

  #insert(name: string, entry: Entry<T>): void {
    this.#entries.set(name, entry);
    this.#byteCount += entry.byteCount;
    for (const oldest of this.#entries.keys()) {
      if (this.#entries.size <= this.#options.countMax && this.#byteCount <= CACHED_BYTES_MAX) return;
      this.#evict(oldest);
    }
  }

  #evict(name: string): void {
    this.#byteCount -= this.#entries.get(name)?.byteCount ?? 0;
    this.#entries.delete(name);
  }

  #read(name: string): Promise<T | null> {
    const present = this.#reading.get(name);
    if (present !== undefined) return this.#join(name, present);
    const readAt = this.#clock.monotonicNow();
    const isStrange = this.#options.strangersMax !== undefined && !this.#entries.has(name);
    const reading = (isStrange ? this.#readInTurn(name) : this.#documents.read(name)).then(
      (document) => {
        const value = document === null ? null : this.#parse(document);
        // Forgotten meanwhile: what was read may be from before the change.
        if (this.#reading.get(name) !== reading) return value;
        this.#reading.delete(name);
        this.#evict(name);
        if (value !== null) this.#insert(name, { value, readAt, byteCount: document?.byteCount ?? 0 });
        return value;
      },
      (error: unknown) => {
        if (this.#reading.get(name) === reading) this.#reading.delete(name);
        throw error;
      },
    );
    this.#reading.set(name, reading);
    return reading;
  }

  /** A document may have been made since that read began, so whoever joined it doesn't take a "no" from it. */
  #join(name: string, present: Promise<T | null>): Promise<T | null> {
    const others = this.#joined.get(name);
    if (others !== undefined) return others;
    const end = (): void => {
      if (this.#joined.get(name) === joined) this.#joined.delete(name);
    };
    const joined = present.finally(end).then((value) => value ?? this.#read(name));
    this.#joined.set(name, joined);
    return joined;
  }

  async #readInTurn(name: string): Promise<Document | null> {
    const { strangersMax = Infinity } = this.#options;
    if (this.#strangers < strangersMax) this.#strangers++;
    else if (this.#waiting.length >= WAITING_READS_MAX)
      throw new DhtError('DHT_ERR_OVERLOADED', 'Too many lookups are queued.');
    else
      await new Promise<void>((resolve) => {
        this.#waiting.push(resolve);
      });
    try {
      return await this.#documents.read(name);
    } finally {
      const next = this.#waiting.shift();
      if (next === undefined) this.#strangers--;
      else next();
    }
  }
}
