/**
 * Garbage collection of parts that belong to replaced or deleted objects, aborted uploads and deleted buckets. A
 * manifest is live while a current or noncurrent version references it. Parts are deleted after two checks, `graceMs`
 * apart, both find them unreferenced. The delay protects reads in flight and versions that are being archived.
 *
 * Objects replaced through this node are checked after the grace period. A slow periodic scan of the manifests that the
 * node owns finds everything else, such as garbage left by a crash.
 */
import { DhtError } from '../../common/domain/error-catalog.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import type { ObjectService } from '../../common/domain/object-operation.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { BUCKET_PREFIX, PART_PREFIX, MANIFEST_PREFIX, UPLOAD_PREFIX } from '../documents/reserved-names.ts';
import { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { getAttribute } from './attributes.ts';
import { findFirst } from './find-first.ts';
import type { Manifest, ManifestStore } from './manifests.ts';
import { partsPrefix } from './manifests.ts';
import { uploadName, type Uploads } from './multipart-uploads.ts';
import { findNoncurrent } from './versions.ts';

export interface PartGcDeps {
  readonly registers: ObjectService;
  readonly parts: ManifestStore;
  readonly uploads: Uploads;
  /** Whether this node is currently responsible for background work on the name. */
  readonly owns: (name: string) => boolean;
  readonly clock: Clock;
  readonly log: Log;
  readonly rules: Rules;
}

export interface PartGcOptions {
  /** Delay between the two checks. A higher value gives slow readers more time; a lower one frees space sooner. */
  readonly graceMs: number;
  /** Interval between full scans. */
  readonly scanIntervalMs: number;
  /** Limit on manifests that await their second check. The scan finds any that are dropped. */
  readonly waitingMax: number;
}

export const PART_GC_OPTIONS: PartGcOptions = { graceMs: 600_000, scanIntervalMs: 3600_000, waitingMax: 10_000 };

/** Age after which a part without an upload is considered orphaned. */
const ORPHAN_AGE_MS = 24 * 3600_000;

/**
 * A scan skips younger manifests. Between writing the manifest and the object, a PutObject may have to copy a large
 * current version to make it noncurrent, which can take longer than the grace period.
 */
const MIN_MANIFEST_AGE_MS = 3600_000;

/** The grace periods of a batch delete end together, and each deletion holds a manifest and a page of parts. */
const DELETION_CONCURRENCY = 32;

export class PartGarbageCollector {
  readonly #deps: PartGcDeps;
  readonly #options: PartGcOptions;
  /** Timers for the second check, by manifest ID. */
  readonly #waiting = new Map<string, Timer>();
  readonly #deletions: FairSemaphore;
  #scanTimer: Timer | null = null;
  #isStopped = false;

  constructor(deps: PartGcDeps, options: PartGcOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#deletions = new FairSemaphore(deps.clock, DELETION_CONCURRENCY);
  }

  start(): void {
    this.#scheduleScan();
  }

  stop(): void {
    this.#isStopped = true;
    this.#scanTimer?.cancel();
    for (const timer of this.#waiting.values()) timer.cancel();
    this.#waiting.clear();
  }

  /** Schedules the second check for a manifest that was found unreferenced. */
  scheduleCheck(id: string): void {
    if (this.#isStopped || this.#waiting.has(id) || this.#waiting.size >= this.#options.waitingMax) return;
    const graceMs = this.#deps.rules.partGcChecksTwice ? this.#options.graceMs : 0;
    const timer = this.#deps.clock.after(graceMs, () => {
      void this.#deletions.run('', 1, () => {
        this.#waiting.delete(id);
        return this.#logErrors(() => this.#deleteUnused(id));
      });
    });
    this.#waiting.set(id, timer);
  }

  /** Scans the uploads, manifests and parts that this node owns. */
  async scan(): Promise<void> {
    for await (const rest of this.#listIds(UPLOAD_PREFIX, null)) {
      if (this.#isStopped) return;
      if (this.#deps.owns(UPLOAD_PREFIX + rest))
        await this.#logErrors(() => this.#abortIfBucketDeleted(UPLOAD_PREFIX + rest));
    }
    for await (const id of this.#listIds(MANIFEST_PREFIX, null)) {
      if (this.#isStopped) return;
      if (this.#deps.owns(MANIFEST_PREFIX + id)) await this.#logErrors(() => this.#scheduleIfUnused(id));
    }
    for await (const id of this.#listIds(PART_PREFIX, '/')) {
      if (this.#isStopped) return;
      if (this.#deps.owns(MANIFEST_PREFIX + id)) await this.#logErrors(() => this.#collectOrphanedParts(id));
    }
  }

  #scheduleScan(): void {
    this.#scanTimer = this.#deps.clock.after(this.#options.scanIntervalMs, () => {
      void this.#logErrors(() => this.scan()).then(() => {
        if (!this.#isStopped) this.#scheduleScan();
      });
    });
  }

  /** The next scan retries anything that fails. */
  async #logErrors(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      this.#deps.log.debug('Garbage collection of parts failed', { detail: String(error) });
    }
  }

  async #scheduleIfUnused(id: string): Promise<void> {
    const { parts, clock, rules } = this.#deps;
    const manifest = await parts.read(id);
    if (manifest === null) return;
    if (rules.partGcChecksTwice && clock.wallNow() - manifest.decidedMs < MIN_MANIFEST_AGE_MS) return;
    if (await this.#isUnused(id)) this.scheduleCheck(id);
  }

  async #deleteUnused(id: string): Promise<void> {
    const { uploads, parts, rules } = this.#deps;
    if (this.#isStopped || (rules.partGcChecksTwice && !(await this.#isUnused(id)))) return;
    await uploads.deleteParts(id, () => true);
    await parts.remove(id);
  }

  async #isUnused(id: string): Promise<boolean> {
    const { parts, uploads, clock } = this.#deps;
    const manifest = await parts.read(id);
    if (manifest === null) return false;
    // Keep an aborted manifest for a while, so that a part that arrives late is recognized as garbage.
    if (manifest.state === 'aborted' && clock.wallNow() - manifest.decidedMs < ORPHAN_AGE_MS) return false;
    // The upload can still be completed. Completion writes the object before it deletes the upload, so check the upload
    // first.
    if ((await uploads.read(uploadName({ ...manifest, id }))) !== null) return false;
    return !(await this.#isReferenced(id, manifest));
  }

  async #isReferenced(id: string, { bucket, key }: Manifest): Promise<boolean> {
    const { registers } = this.#deps;
    const referencesParts = (record: LiveRecord): boolean => getAttribute(record, 'parts') === id;
    const found = await registers.get({ name: `${bucket}/${key}`, consistency: 'linearizable', wantBody: false });
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    if (found.kind === 'found' && referencesParts(found.record)) return true;
    return (await findNoncurrent(registers, bucket, key, referencesParts)) !== null;
  }

  /** Aborts an upload whose bucket was deleted or re-created. */
  async #abortIfBucketDeleted(name: string): Promise<void> {
    const { registers, uploads } = this.#deps;
    const upload = await uploads.read(name);
    if (upload === null) return;
    const bucket = BUCKET_PREFIX + upload.bucket;
    const found = await registers.get({ name: bucket, consistency: 'linearizable', wantBody: false });
    const { bucketMs } = upload;
    const isRecreated = found.kind === 'found' && bucketMs !== undefined && found.record.createdMs !== bucketMs;
    if (found.kind === 'absent' || isRecreated) await uploads.discard(upload);
  }

  /** Deletes parts that have neither a manifest nor a multipart upload. A crash leaves those behind. */
  async #collectOrphanedParts(id: string): Promise<void> {
    const { registers, parts, uploads, clock } = this.#deps;
    if ((await parts.read(id)) !== null) return;
    const part = await findFirst(registers, partsPrefix(id));
    if (part === null || clock.wallNow() - part.record.createdMs < ORPHAN_AGE_MS) return;
    const upload = getAttribute(part.record, 'upload');
    if (upload !== null && (await uploads.read(upload)) !== null) return;
    // The upload may be gone because it has just been completed. Its manifest is written first, so read that again.
    if ((await parts.read(id)) === null) await uploads.deleteParts(id, () => true);
  }

  /** Yields the names between the prefix and the delimiter, page by page, because they may not all fit in memory. */
  async *#listIds(prefix: string, delimiter: string | null): AsyncGenerator<string> {
    const { registers } = this.#deps;
    let cursor: string | null = null;
    do {
      const page = await registers.list({ prefix, delimiter, limit: MAX_LIST_PAGE_SIZE, cursor });
      if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
      const names = delimiter === null ? page.objects.map(({ name }) => name) : page.commonPrefixes;
      yield* names.map((name) => name.slice(prefix.length, delimiter === null ? undefined : -delimiter.length));
      cursor = page.cursor;
    } while (cursor !== null);
  }
}
