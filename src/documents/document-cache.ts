/**
 * A stale-while-revalidate cache for JSON metadata documents that every request needs, such as bucket settings. A
 * change through any node invalidates the entry. If the invalidation is lost, the change is visible within `maxAgeMs`.
 */
import { LRUCache } from 'lru-cache';
import { DhtError } from '../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../common/domain/instant.ts';
import { MAX_CACHE_AGE_MS } from '../common/ports/cache-invalidation.ts';
import type { Clock } from '../common/ports/clock.ts';
import type { Document, Documents } from './documents.ts';

export interface DocumentCacheOptions {
  /** Age at which a hit triggers a background refresh. */
  readonly freshMs: number;
  /** Age at which an entry is no longer served and the caller waits for a read. */
  readonly maxAgeMs: number;
  readonly maxEntries: number;
  /**
   * Limit on concurrent reads of uncached documents; unlimited if omitted. Stops clients from overloading the cluster
   * with nonexistent names. Refreshes of cached documents are exempt.
   */
  readonly maxConcurrentMisses?: number;
}

export const SETTINGS_CACHE: DocumentCacheOptions = { freshMs: 2_000, maxAgeMs: MAX_CACHE_AGE_MS, maxEntries: 10_000 };

/** For documents whose names come from clients, which can send arbitrary ones. */
export const THROTTLED_SETTINGS_CACHE: DocumentCacheOptions = { ...SETTINGS_CACHE, maxConcurrentMisses: 16 };

/**
 * Lets every client wait at the default connection limit. That limit alone does not bound the queue, because a client
 * that disconnects leaves its lookup queued.
 */
const MAX_QUEUED_READS = 4096;

/** Limit on the stored JSON of all cached documents. Parsed, it takes up to six times as much memory. */
const MAX_CACHED_BYTES = 8 * 2 ** 20;

interface Entry<T> {
  readonly value: T;
  /** Null once the entry has been invalidated. */
  readAt: MonotonicMs | null;
}

interface PendingRead<T> {
  readonly result: Promise<T | null>;
  readonly readAt: MonotonicMs;
}

export class DocumentCache<T> {
  readonly #documents: Documents;
  readonly #clock: Clock;
  readonly #parse: (document: Document) => T | null;
  readonly #options: DocumentCacheOptions & { readonly absentValue?: T };
  /** Entry ages use the injected clock, because the library's TTL option would start a real timer. */
  readonly #entries: LRUCache<string, Entry<T>>;
  readonly #pendingReads = new Map<string, PendingRead<T>>();
  /** The result shared by all callers that arrived while a read was in flight. */
  readonly #sharedReads = new Map<string, Promise<T | null>>();
  readonly #queue: (() => void)[] = [];
  #activeMisses = 0;

  constructor(
    documents: Documents,
    clock: Clock,
    parse: (document: Document) => T | null,
    options: DocumentCacheOptions & { readonly absentValue?: T } = SETTINGS_CACHE,
  ) {
    this.#documents = documents;
    this.#clock = clock;
    this.#parse = parse;
    this.#options = options;
    this.#entries = new LRUCache({ max: options.maxEntries, maxSize: MAX_CACHED_BYTES });
    documents.subscribe(({ name }) => this.invalidate(name));
  }

  /**
   * Returns the parsed document, synchronously on a cache hit. Resolves to null if it does not exist; that result is
   * not cached. If the options have an `absentValue`, that is returned and cached instead.
   *
   * @throws DhtError, as a rejection, if the read fails.
   */
  get(name: string): T | Promise<T | null> {
    if (!this.#documents.mayCache()) return this.#readThrottled(name).then((document) => this.#toValue(document));
    const entry = this.#entries.get(name);
    const readAt = entry?.readAt ?? null;
    const ageMs = readAt === null ? Infinity : elapsedMs(readAt, this.#clock.monotonicNow());
    if (entry === undefined || ageMs >= this.#options.maxAgeMs) return this.#read(name);
    if (ageMs >= this.#options.freshMs) void this.#read(name).catch(() => undefined);
    return entry.value;
  }

  /** Returns the value of the last read without reading again. It may be of any age, or invalidated. */
  getLastKnown(name: string): T | undefined {
    return this.#entries.peek(name)?.value;
  }

  /** Whether `value` is what the last read returned, and has not been invalidated. It may be of any age. */
  isCurrent(name: string, value: T): boolean {
    const entry = this.#entries.peek(name);
    return entry?.value === value && entry.readAt !== null;
  }

  invalidate(name: string): void {
    const entry = this.#entries.peek(name);
    if (entry !== undefined) entry.readAt = null;
    this.#pendingReads.delete(name);
    this.#sharedReads.delete(name);
  }

  #read(name: string): Promise<T | null> {
    const pending = this.#pendingReads.get(name);
    const readAt = this.#clock.monotonicNow();
    // The result of a read is as old as its start, however late it arrives, for example after a process pause.
    if (pending !== undefined && elapsedMs(pending.readAt, readAt) < this.#options.maxAgeMs)
      return this.#awaitPendingRead(name, pending.result);
    this.#sharedReads.delete(name);
    const isThrottled = this.#options.maxConcurrentMisses !== undefined && !this.#entries.has(name);
    const read = (isThrottled ? this.#readThrottled(name) : this.#documents.read(name)).then(
      (document) => {
        const value = this.#toValue(document);
        // Invalidated or superseded during the read, so the result may predate the change.
        if (this.#pendingReads.get(name)?.result !== read) return value;
        this.#pendingReads.delete(name);
        this.#entries.delete(name);
        if (value !== null) this.#entries.set(name, { value, readAt }, { size: document?.byteCount || 1 });
        return value;
      },
      (error: unknown) => {
        if (this.#pendingReads.get(name)?.result === read) this.#pendingReads.delete(name);
        throw error;
      },
    );
    this.#pendingReads.set(name, { result: read, readAt });
    return read;
  }

  #toValue(document: Document | null): T | null {
    return document === null ? (this.#options.absentValue ?? null) : this.#parse(document);
  }

  /**
   * Waits for a read in flight. If that read finds no document, reads again, because the document may have been created
   * in the meantime.
   */
  #awaitPendingRead(name: string, pending: Promise<T | null>): Promise<T | null> {
    const existing = this.#sharedReads.get(name);
    if (existing !== undefined) return existing;
    const cleanUp = (): void => {
      if (this.#sharedReads.get(name) === sharedRead) this.#sharedReads.delete(name);
    };
    const sharedRead = pending.finally(cleanUp).then((value) => value ?? this.#read(name));
    this.#sharedReads.set(name, sharedRead);
    return sharedRead;
  }

  async #readThrottled(name: string): Promise<Document | null> {
    if (this.#activeMisses < (this.#options.maxConcurrentMisses ?? Infinity)) this.#activeMisses++;
    else if (this.#queue.length >= MAX_QUEUED_READS)
      throw new DhtError('DHT_ERR_OVERLOADED', 'Too many lookups are queued.');
    else
      await new Promise<void>((resolve) => {
        this.#queue.push(resolve);
      });
    try {
      return await this.#documents.read(name);
    } finally {
      const next = this.#queue.shift();
      if (next === undefined) this.#activeMisses--;
      else next();
    }
  }
}
