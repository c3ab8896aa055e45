/**
 * Reads the records in this node's spans from its own store, and tells from the index whether they have changed. All
 * sections of a scan form one stream, in which version rows follow their head, so that the store reads its log once.
 */
import { createHash, type Hash } from 'node:crypto';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { describeUnreadableRecord } from '../../common/domain/registers/lost-record.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { LocalEntry, LocalPage, LocalRecord, LocalReplica, Span } from '../../common/ports/local-replica.ts';
import { getTablePrefix } from '../records/row-names.ts';
import type { ScannedRecord } from '../records/scan.ts';
import { decodeKey, getKeyPrefixes, getUploadPrefix, getVersionPrefix, type KeyContents } from './bucket-contents.ts';
import type { JobMetrics } from './job-metrics.ts';
import type { ScanPosition } from './scan-state.ts';
import { NAME_COST, type Throttle } from './throttle.ts';

export type RecordStore = Pick<LocalReplica, 'scanNames' | 'readRecords' | 'load'>;

export interface LocalSourceDeps {
  readonly localReplica: RecordStore;
  readonly metrics: JobMetrics;
  readonly scope: TaskScope;
}

/** The keys or the uploads of one bucket, from a position on. */
export type Section = ScanPosition;

const VERSION_PREFIX = getTablePrefix('version');
const PAGE_SIZE = 256;
/** Covers a head and one batch of its versions to expire. */
const MAX_RECENT_RECORDS = 512;
/** The cost of finding where a prefix starts. */
const SEEK_COST = 1 / 8;
/** The cost of fetching a record ahead of its turn. */
const PREFETCH_COST = 1 / 16;

/** Every method ends early once the scope is stopped. Once the store's stream has failed, every read throws. */
export class LocalSource {
  readonly #deps: LocalSourceDeps;
  readonly #getSpans: () => readonly Span[];
  readonly #throttle: Throttle;
  /** Of the latest listing of each section. */
  readonly #fingerprints = new WeakMap<Section, string | null>();
  readonly #damaged = new WeakSet<Section>();
  /** The latest records of the current key or upload. */
  #recent: LocalRecord[] = [];
  #records: AsyncGenerator<LocalRecord, void> | null = null;
  #next: Promise<LocalRecord | null> | null = null;

  constructor(deps: LocalSourceDeps, getSpans: () => readonly Span[], throttle: Throttle) {
    this.#deps = deps;
    this.#getSpans = getSpans;
    this.#throttle = throttle;
  }

  /** Returns a hash of the section's names and versions, or null if there are none. Does not read the log. */
  async computeFingerprint(section: Section): Promise<string | null> {
    const pages = this.#list([section]);
    while ((await pages.next()).done !== true);
    return this.getFingerprint(section);
  }

  /** Returns the fingerprint of a section as it was read, or null if it was empty or a record was unreadable. */
  getFingerprint(section: Section): string | null {
    return this.#damaged.has(section) ? null : (this.#fingerprints.get(section) ?? null);
  }

  /** Fetches the sections. Each must then be read to its end or skipped, in this order. */
  async open(sections: readonly Section[]): Promise<void> {
    if (sections.length === 0) return;
    this.#records = this.#deps.localReplica.readRecords(this.#list(sections), async (records) => {
      this.#deps.metrics.recordPrefetched('record', records);
      await this.#throttle(records * PREFETCH_COST);
      if (this.#deps.scope.isStopped) throw new DhtError('DHT_ERR_NOT_READY', 'the node is stopping');
    });
    await this.#peek();
  }

  async close(): Promise<void> {
    await this.#records?.return();
  }

  async *readKeys(section: Section): AsyncGenerator<KeyContents, void> {
    const [headPrefix, rowPrefix] = getKeyPrefixes(section.bucket);
    for await (const record of this.#read(section, [headPrefix, rowPrefix])) {
      // The caller need not read all versions of a key.
      if (!record.name.startsWith(headPrefix)) continue;
      const key = decodeKey(record, (prefix) => this.#read(section, [prefix]));
      if (key !== null) yield key;
    }
  }

  /** Yields what is left of the section. A record that cannot be read is yielded as lost. */
  read(section: Section): AsyncGenerator<ScannedRecord, void> {
    return this.#read(section, getPrefixes(section));
  }

  /** Call before acting on the current key or upload, because the action reads its records again. */
  cacheCurrent(): void {
    for (const { cache } of this.#recent.splice(0)) cache?.();
  }

  async skip(section: Section): Promise<void> {
    const records = this.read(section);
    while ((await records.next()).done !== true);
  }

  async *#read(section: Section, prefixes: readonly string[]): AsyncGenerator<ScannedRecord, void> {
    while (!this.#deps.scope.isStopped) {
      const next = await this.#peek();
      if (next === null || !prefixes.some((prefix) => next.name.startsWith(prefix))) return;
      this.#next = null;
      if (!next.name.startsWith(VERSION_PREFIX)) this.#recent = [];
      if (this.#recent.push(next) > MAX_RECENT_RECORDS) this.#recent.shift();
      const record = next.record ?? (await this.#load(section, next));
      this.#deps.metrics.recordScanned(1);
      if (record !== null) yield { name: next.name, record };
      await this.#throttle(1);
    }
  }

  #peek(): Promise<LocalRecord | null> {
    return (this.#next ??= this.#fetchNext());
  }

  async #fetchNext(): Promise<LocalRecord | null> {
    try {
      return (await this.#records?.next())?.value ?? null;
    } catch (error) {
      if (this.#deps.scope.isStopped) return null;
      throw error;
    }
  }

  #load(section: Section, { name, version }: LocalRecord): Promise<LiveRecord | null> {
    return this.#deps.localReplica.load(name).catch((error: unknown) => {
      this.#damaged.add(section);
      this.#deps.metrics.recordFailure('usage', null, error);
      return describeUnreadableRecord(version);
    });
  }

  async *#list(sections: readonly Section[]): AsyncGenerator<readonly LocalEntry[], void> {
    for (const section of sections) {
      let hash: Hash | null = null;
      for await (const entries of this.#listSection(section)) {
        (hash ??= createHash('sha256')).update(entries.map(formatEntry).join(''));
        yield entries;
      }
      this.#fingerprints.set(section, hash?.digest('base64') ?? null);
    }
  }

  async *#listSection(section: Section): AsyncGenerator<readonly LocalEntry[], void> {
    const [prefix, rowPrefix] = getPrefixes(section);
    let { after } = section;
    do {
      const { entries, next } = await this.#listPage(prefix, after);
      const spans = this.#getSpans();
      const owned = entries.filter(({ position }) => spans.some(([start, end]) => position >= start && position < end));
      if (owned.length > 0) yield* rowPrefix === undefined ? [owned] : this.#joinRows(owned, rowPrefix);
      after = next;
    } while (after !== null);
  }

  /** Follows each head with its version rows. Rows that are listed after their head have every older version. */
  async *#joinRows(heads: readonly LocalEntry[], rowPrefix: string): AsyncGenerator<readonly LocalEntry[], void> {
    let joined: LocalEntry[] = [];
    let page: LocalPage = { entries: [], next: '' };
    let index = 0;
    for (const head of heads) {
      const prefix = getVersionPrefix(head.name);
      joined.push(head);
      for (;;) {
        const row = page.entries[index];
        const name = row?.name ?? page.next;
        if (name === null) break;
        const isOfHead = name.startsWith(prefix);
        if (!isOfHead && compareNames(name, prefix) > 0) break;
        index++;
        if (row !== undefined) {
          if (isOfHead) joined.push(row);
          continue;
        }
        yield joined;
        [joined, page, index] = [[], await this.#listPage(rowPrefix, isOfHead ? name : prefix), 0];
      }
    }
    yield joined;
  }

  async #listPage(prefix: string, after: string | null): Promise<LocalPage> {
    if (this.#deps.scope.isStopped) return { entries: [], next: null };
    const page = await this.#deps.localReplica.scanNames(prefix, after, PAGE_SIZE);
    this.#deps.metrics.recordPrefetched('name', page.entries.length);
    if (page.next === null) await this.#throttle(SEEK_COST + page.entries.length * NAME_COST);
    else await this.#throttle(PAGE_SIZE * NAME_COST, true);
    return page;
  }
}

function getPrefixes({ bucket, phase }: Section): readonly [string, ...string[]] {
  return phase === 'keys' ? getKeyPrefixes(bucket) : [getUploadPrefix(bucket)];
}

function formatEntry({ name, version }: LocalEntry): string {
  return `${name.length} ${name} ${version.epoch} ${version.hlc} ${version.nodeId} `;
}
