/** Reads the records in this node's spans from its own store, and tells from the index whether they have changed. */
import { createHash, type Hash } from 'node:crypto';
import { describeUnreadableRecord } from '../../common/domain/registers/lost-record.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { LocalEntry, LocalReplica, Span } from '../../common/ports/local-replica.ts';
import type { ScannedRecord } from '../records/scan.ts';
import type { RecordSource } from './bucket-contents.ts';
import type { JobMetrics } from './job-metrics.ts';
import { NAME_COST, type Throttle } from './throttle.ts';

export interface LocalSourceDeps {
  readonly localReplica: LocalReplica;
  readonly metrics: JobMetrics;
  readonly scope: TaskScope;
}

const PAGE_SIZE = 256;
/** The cost of finding where a prefix starts. */
const SEEK_COST = 1 / 8;

/** Every method ends early once the scope is stopped. */
export class LocalSource {
  readonly #deps: LocalSourceDeps;
  readonly #getSpans: () => readonly Span[];
  readonly #throttle: Throttle;
  /** The fingerprint of the latest listing of each prefix. */
  readonly #fingerprints = new Map<string, string | null>();
  #hasFailed = false;

  constructor(deps: LocalSourceDeps, getSpans: () => readonly Span[], throttle: Throttle) {
    this.#deps = deps;
    this.#getSpans = getSpans;
    this.#throttle = throttle;
  }

  /** A record that cannot be read is yielded as lost. */
  readonly read: RecordSource = (prefix, after) => this.#read(prefix, after);

  /** Returns a hash of the names and versions under the prefix, or null if there are none. Does not read the disk. */
  async computeFingerprint(prefix: string): Promise<string | null> {
    const pages = this.#list(prefix, null);
    while ((await pages.next()).done !== true);
    return this.#fingerprints.get(prefix) ?? null;
  }

  /** Whether `read` has listed exactly the records with this fingerprint, and no record was unreadable. */
  hasRead(prefix: string, fingerprint: string): boolean {
    return !this.#hasFailed && this.#fingerprints.get(prefix) === fingerprint;
  }

  async *#read(prefix: string, after: string | null): AsyncGenerator<ScannedRecord, void> {
    const { localReplica, metrics, scope } = this.#deps;
    const pages = this.#list(prefix, after);
    for (let isLast = false; !isLast;) {
      const batch = localReplica.createBatch();
      const entries: LocalEntry[] = [];
      do {
        const page = await pages.next();
        isLast = page.done === true;
        for (const entry of page.value ?? []) {
          entries.push(entry);
          batch?.add(entry.name);
        }
      } while (!isLast && batch?.isFull() === false);
      await batch?.read(() => scope.isStopped);
      for (const [index, entry] of entries.entries()) {
        if (scope.isStopped) return;
        const record = batch?.get(index) ?? (await this.#load(entry));
        metrics.recordScanned(1);
        if (record !== null) yield { name: entry.name, record };
        await this.#throttle(1);
      }
    }
  }

  #load({ name, version }: LocalEntry): Promise<LiveRecord | null> {
    return this.#deps.localReplica.load(name).catch((error: unknown) => {
      this.#hasFailed = true;
      this.#deps.metrics.recordFailure('usage', null, error);
      return describeUnreadableRecord(version);
    });
  }

  async *#list(prefix: string, first: string | null): AsyncGenerator<readonly LocalEntry[], undefined> {
    this.#fingerprints.delete(prefix);
    let hash: Hash | null = null;
    let after = first;
    do {
      const { entries, next } = this.#deps.localReplica.scanNames(prefix, after, PAGE_SIZE);
      const spans = this.#getSpans();
      const owned = entries.filter(({ position }) => spans.some(([start, end]) => position >= start && position < end));
      if (owned.length > 0) (hash ??= createHash('sha256')).update(owned.map(formatEntry).join(''));
      yield owned;
      if (next === null) await this.#throttle(SEEK_COST + entries.length * NAME_COST);
      else await this.#throttle(PAGE_SIZE * NAME_COST, true);
      after = next;
    } while (after !== null && !this.#deps.scope.isStopped);
    this.#fingerprints.set(prefix, hash?.digest('base64') ?? null);
  }
}

function formatEntry({ name, version }: LocalEntry): string {
  return `${name.length} ${name} ${version.epoch} ${version.hlc} ${version.nodeId} `;
}
