/**
 * Counts what buckets with a quota hold: the owner of a bucket's register walks its names, slowly, and writes the sum
 * into the bucket's settings, where every node finds it. One bucket at a time.
 */
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { LIST_PAGE_MAX } from '../../common/domain/limits.ts';
import type { ListedObject, ObjectService } from '../../common/domain/object-operation.ts';
import { BUCKET_PREFIX, KEY_END, UPLOAD_PREFIX, VERSION_PREFIX } from '../documents/reserved-names.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { sizeOf } from './attributes.ts';
import type { Amount } from './bucket.ts';
import type { Buckets } from './buckets.ts';
import { partsPrefix } from './parts.ts';
import { isMarker } from './versions.ts';

export interface UsageCounterDeps {
  readonly registers: Pick<ObjectService, 'list'>;
  readonly buckets: Buckets;
  /** Whether this node is the one that looks after the name now. */
  readonly owns: (name: string) => boolean;
  readonly clock: Clock;
  readonly log: Log;
}

export interface UsageCounterOptions {
  /** Milliseconds between two walks. Lower: quotas are kept more closely; higher: less work. */
  readonly walkMs: number;
  /** Milliseconds between two pages of names. */
  readonly pauseMs: number;
}

export const USAGE_OPTIONS: UsageCounterOptions = { walkMs: 300_000, pauseMs: 50 };

export class UsageCounter {
  readonly #deps: UsageCounterDeps;
  readonly #options: UsageCounterOptions;
  #timer: Timer | null = null;
  #isStopped = false;
  /** The count that is under way, or the last one. */
  #counting: Promise<void> = Promise.resolve();
  /** Counts that have not started, by bucket. Requests share them, so that the queue is bounded. */
  readonly #queued = new Map<string, Promise<void>>();

  constructor(deps: UsageCounterDeps, options: UsageCounterOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  start(): void {
    this.#timer = this.#deps.clock.after(this.#options.walkMs, () => {
      void this.walk().then(() => {
        if (!this.#isStopped) this.start();
      });
    });
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
  }

  /** Counts every bucket with a quota that this node looks after. Never rejects. */
  async walk(): Promise<void> {
    const { buckets, owns } = this.#deps;
    const names = await buckets.names().catch(() => []);
    for (const name of names) if (owns(BUCKET_PREFIX + name)) await this.count(name);
  }

  /** Counts this one, when its turn comes. Never rejects: the next walk tries again. */
  count(name: string): Promise<void> {
    const queued = this.#queued.get(name);
    if (queued !== undefined) return queued;
    this.#counting = this.#counting
      .then(() => {
        this.#queued.delete(name);
        return this.#count(name);
      })
      .catch((error: unknown) => {
        this.#deps.log.debug('A bucket could not be counted', { bucket: name, detail: String(error) });
      });
    this.#queued.set(name, this.#counting);
    return this.#counting;
  }

  async #count(name: string): Promise<void> {
    const { buckets, clock } = this.#deps;
    const bucket = await buckets.find(name);
    if (bucket === null || bucket.quota === null) return;
    let bytes = 0;
    let objects = 0;
    for (const prefix of [`${name}/`, `${VERSION_PREFIX}${name}/`])
      for await (const { record, size } of this.#each(prefix)) {
        if (record !== undefined && isMarker(record)) continue;
        bytes += record === undefined ? size : sizeOf(record);
        objects += 1;
      }
    for await (const upload of this.#each(`${UPLOAD_PREFIX}${name}/`)) {
      const id = upload.name.slice(upload.name.lastIndexOf(KEY_END) + KEY_END.length);
      for await (const { size } of this.#each(partsPrefix(id))) bytes += size;
    }
    if (this.#isStopped) return;
    const amount: Amount = { bytes, objects };
    const used = { ...amount, countedMs: clock.wallNow() };
    // Who is deleting the bucket needs it to stay as it is.
    await buckets.update(bucket, ({ quota, state }) =>
      quota === null || state === 'closing' ? null : { quota: { ...quota, used } },
    );
  }

  async *#each(prefix: string): AsyncGenerator<ListedObject> {
    const { registers, clock } = this.#deps;
    let cursor: string | null = null;
    do {
      const request = { prefix, delimiter: null, limit: LIST_PAGE_MAX, cursor, records: 'empty' } as const;
      const page = await registers.list(request);
      if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
      yield* page.objects;
      cursor = page.cursor;
      if (cursor !== null)
        await new Promise<void>((resolve) => {
          clock.after(this.#options.pauseMs, resolve);
        });
    } while (cursor !== null && !this.#isStopped);
  }
}
