/**
 * Deletes what no object needs any more: parts of replaced and deleted objects, of uploads that were given up, and of
 * buckets that are gone. A list of parts is in use while the object or one of its filed versions names it. Parts go
 * when they were found unused twice, `graceMs` apart: readers that are in the middle of them get that long, and so does
 * a version that is just being filed.
 *
 * What this node replaces it looks at after that time. Everything else, after a crash say, is found by walking all
 * lists that the node owns, slowly.
 */
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { LIST_PAGE_MAX } from '../../common/domain/limits.ts';
import type { ObjectService } from '../../common/domain/object-operation.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { BUCKET_PREFIX, PART_PREFIX, PARTS_PREFIX, UPLOAD_PREFIX } from '../documents/reserved-names.ts';
import { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { attributeOf } from './attributes.ts';
import { findFirst } from './find-first.ts';
import type { PartsList, PartsLists } from './parts.ts';
import { partsPrefix } from './parts.ts';
import { uploadName, type Uploads } from './uploads.ts';
import { findFiled } from './versions.ts';

export interface SweeperDeps {
  readonly registers: ObjectService;
  readonly parts: PartsLists;
  readonly uploads: Uploads;
  /** Whether this node is the one that looks after the name now. */
  readonly owns: (name: string) => boolean;
  readonly clock: Clock;
  readonly log: Log;
  readonly rules: Rules;
}

export interface SweeperOptions {
  /** Milliseconds between the two looks. Higher: slow readers get longer; lower: the space is free earlier. */
  readonly graceMs: number;
  /** Milliseconds between two walks over all lists. */
  readonly walkMs: number;
  /** Lists waiting for their second look; the walk finds the others. */
  readonly waitingMax: number;
}

export const SWEEPER_OPTIONS: SweeperOptions = { graceMs: 600_000, walkMs: 3600_000, waitingMax: 10_000 };

/** Milliseconds after which a part that belongs to no upload was left by a crash. */
const FORGOTTEN_MS = 24 * 3600_000;

/**
 * A scan skips younger manifests. Between writing the manifest and the object, a PutObject may have to copy a large
 * current version to make it noncurrent, which can take longer than the grace period.
 */
const MANIFEST_AGE_MS_MIN = 3600_000;

/** The grace periods of a batch delete end together, and each deletion holds a manifest and a page of parts. */
const DELETION_CONCURRENCY = 32;

export class Sweeper {
  readonly #deps: SweeperDeps;
  readonly #options: SweeperOptions;
  /** By id, what ends the wait for the second look. */
  readonly #waiting = new Map<string, Timer>();
  readonly #deletions: FairSemaphore;
  #walk: Timer | null = null;
  #isStopped = false;

  constructor(deps: SweeperDeps, options: SweeperOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#deletions = new FairSemaphore(deps.clock, DELETION_CONCURRENCY);
  }

  start(): void {
    this.#walkLater();
  }

  stop(): void {
    this.#isStopped = true;
    this.#walk?.cancel();
    for (const timer of this.#waiting.values()) timer.cancel();
    this.#waiting.clear();
  }

  /** These parts were found unused for the first time. */
  unused(id: string): void {
    if (this.#isStopped || this.#waiting.has(id) || this.#waiting.size >= this.#options.waitingMax) return;
    const graceMs = this.#deps.rules.partsLookedAtTwice ? this.#options.graceMs : 0;
    const timer = this.#deps.clock.after(graceMs, () => {
      void this.#deletions.run('', 1, () => {
        this.#waiting.delete(id);
        return this.#tried(() => this.#deleteUnused(id));
      });
    });
    this.#waiting.set(id, timer);
  }

  /** Looks at everything that this node owns. */
  async walk(): Promise<void> {
    for await (const rest of this.#ids(UPLOAD_PREFIX, null)) {
      if (this.#isStopped) return;
      if (this.#deps.owns(UPLOAD_PREFIX + rest)) await this.#tried(() => this.#lookAtUpload(UPLOAD_PREFIX + rest));
    }
    for await (const id of this.#ids(PARTS_PREFIX, null)) {
      if (this.#isStopped) return;
      if (this.#deps.owns(PARTS_PREFIX + id)) await this.#tried(() => this.#scheduleIfUnused(id));
    }
    for await (const id of this.#ids(PART_PREFIX, '/')) {
      if (this.#isStopped) return;
      if (this.#deps.owns(PARTS_PREFIX + id)) await this.#tried(() => this.#collectOrphanedParts(id));
    }
  }

  #walkLater(): void {
    this.#walk = this.#deps.clock.after(this.#options.walkMs, () => {
      void this.#tried(() => this.walk()).then(() => {
        if (!this.#isStopped) this.#walkLater();
      });
    });
  }

  /** What fails is tried again with the next walk. */
  async #tried(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      this.#deps.log.debug('Unused parts could not be looked at', { detail: String(error) });
    }
  }

  async #scheduleIfUnused(id: string): Promise<void> {
    const { parts, clock, rules } = this.#deps;
    const manifest = await parts.read(id);
    if (manifest === null) return;
    if (rules.partsLookedAtTwice && clock.wallNow() - manifest.decidedMs < MANIFEST_AGE_MS_MIN) return;
    if (await this.#isUnused(id)) this.unused(id);
  }

  async #deleteUnused(id: string): Promise<void> {
    const { uploads, parts, rules } = this.#deps;
    if (this.#isStopped || (rules.partsLookedAtTwice && !(await this.#isUnused(id)))) return;
    await uploads.deleteParts(id, () => true);
    await parts.remove(id);
  }

  async #isUnused(id: string): Promise<boolean> {
    const { parts, uploads, clock } = this.#deps;
    const list = await parts.read(id);
    if (list === null) return false;
    // As long as it is there, a part that comes late is known to be of no use.
    if (list.state === 'aborted' && clock.wallNow() - list.decidedMs < FORGOTTEN_MS) return false;
    // It can still be completed. The object comes before the upload goes, so this is asked first.
    if ((await uploads.read(uploadName({ ...list, id }))) !== null) return false;
    return !(await this.#isNamed(id, list));
  }

  async #isNamed(id: string, { bucket, key }: PartsList): Promise<boolean> {
    const { registers } = this.#deps;
    const names = (record: LiveRecord): boolean => attributeOf(record, 'parts') === id;
    const found = await registers.get({ name: `${bucket}/${key}`, consistency: 'linearizable', wantBody: false });
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    if (found.kind === 'found' && names(found.record)) return true;
    return (await findFiled(registers, bucket, key, names)) !== null;
  }

  /** Uploads end with their bucket. */
  async #lookAtUpload(name: string): Promise<void> {
    const { registers, uploads } = this.#deps;
    const upload = await uploads.read(name);
    if (upload === null) return;
    const bucket = BUCKET_PREFIX + upload.bucket;
    const found = await registers.get({ name: bucket, consistency: 'linearizable', wantBody: false });
    const { bucketMs } = upload;
    const isAnother = found.kind === 'found' && bucketMs !== undefined && found.record.createdMs !== bucketMs;
    if (found.kind === 'absent' || isAnother) await uploads.discard(upload);
  }

  /** Deletes parts that have neither a manifest nor a multipart upload. A crash leaves those behind. */
  async #collectOrphanedParts(id: string): Promise<void> {
    const { registers, parts, uploads, clock } = this.#deps;
    if ((await parts.read(id)) !== null) return;
    const part = await findFirst(registers, partsPrefix(id));
    if (part === null || clock.wallNow() - part.record.createdMs < FORGOTTEN_MS) return;
    const upload = attributeOf(part.record, 'upload');
    if (upload !== null && (await uploads.read(upload)) !== null) return;
    // The upload may be gone because it has just been completed. Its manifest is written first, so read that again.
    if ((await parts.read(id)) === null) await uploads.deleteParts(id, () => true);
  }

  /** Yields the names between the prefix and the delimiter, page by page: all of a cluster's may not fit in memory. */
  async *#ids(prefix: string, delimiter: string | null): AsyncGenerator<string> {
    const { registers } = this.#deps;
    let cursor: string | null = null;
    do {
      const page = await registers.list({ prefix, delimiter, limit: LIST_PAGE_MAX, cursor });
      if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
      const names = delimiter === null ? page.objects.map(({ name }) => name) : page.commonPrefixes;
      yield* names.map((name) => name.slice(prefix.length, delimiter === null ? undefined : -delimiter.length));
      cursor = page.cursor;
    } while (cursor !== null);
  }
}
