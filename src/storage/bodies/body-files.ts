/**
 * Manages the files that store large bodies (object data), one file per body. BodyFileWriter writes them and
 * BodyHandles reads them. A body is written at its final path, is moved there from a staging file on commit, or is
 * created there as a hard link to another body's file.
 *
 * The write-ahead log determines which bodies are stored. A file is unlinked only after the log record that removes its
 * last reference is durable. Until the unlink completes, writers of the same body get `busy`, so that a new file is
 * never mistaken for the old one.
 *
 * Orphans are unreferenced files, left for example by an interrupted transfer or by a crash before the log record was
 * written. They do not count as stored. They are kept so that a transfer can resume, until they are swept, the
 * staging TTL expires or space runs low. The files of a missing body are kept for as long as its record is, because an
 * operator may have put back the last copy.
 *
 * Source: protocol#body-files, R6, R7.
 */
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { BodyLimits } from '../../common/domain/bodies/body-limits.ts';
import type { ShardId } from '../../common/domain/bodies/erasure-code.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { type BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { Coalescer } from '../../common/pacing/coalescer.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import {
  toBodyWriteError,
  isLinkUnsupported,
  isOutOfSpace,
  isTransientDiskError,
  removeIfExists,
  withFile,
} from '../io/disk-errors.ts';
import {
  getBodiesDirectory,
  getBodyDirectory,
  getBodyPath,
  getStagedPath,
  getChecksumsPath,
  getDirectoryPrefix,
  getPrefixDirectory,
  getRepairDirectory,
  listLinkIds,
} from './body-format.ts';
import { BodyDirectories } from './body-directories.ts';
import { BodyHandles } from './body-handles.ts';
import { BodyFileWriter } from './body-writer.ts';
import type { BodyCheck, BodyContent, BodyWriter, LinkOutcome, WriteOrigin } from '../io/store.ts';
import type { SpaceGuard } from '../space/space-guard.ts';
import type { StoreState } from '../index/store-state.ts';

export interface BodyFilesDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly log: Log;
  readonly state: Pick<StoreState, 'index' | 'bodies'>;
  /** Called when an fsync fails. The process must exit. */
  readonly onFailure: (error: unknown) => void;
  readonly space: Pick<SpaceGuard, 'ledger' | 'describeShortfall' | 'recordRejection'>;
  /** See `LogMaintenance.paceUpload`. */
  readonly paceUpload: () => Promise<unknown> | null;
  /** Expires staged bodies that were never committed. Returns the IDs of those whose files must be unlinked. */
  readonly dropExpired: () => readonly BodyId[];
  /** If so, the files that the log does not explain never expire, because each may be one of the last k (C8). */
  readonly mayHaveShards: () => boolean;
  /** Whether the body's file may be an orphan that the inventory has yet to report. */
  readonly mayBeUnknownOrphan: (bodyId: BodyId) => boolean;
  /** Awaited before a shard replaces whatever is at a body's final path, by any method (C8). */
  readonly beforeReplace: (key: ObjectKey | null, bodyId: BodyId, incoming: ShardId) => Promise<void>;
}

export interface BodyFilesOptions {
  /** The node's data directory. */
  readonly directory: string;
  readonly bodies: BodyLimits;
}

export interface BodyWriteRequest {
  /** Determines the free space that the write must leave. */
  readonly origin: WriteOrigin;
  readonly key: ObjectKey;
  readonly check: BodyCheck;
  /** Logs that the body is stored. */
  readonly onCommit: (content: BodyContent) => Promise<void>;
  /** Returns whether the state currently references the body. */
  readonly isReferenced: () => boolean;
  /** Called when the writer has finished or aborted. The key must be held until then. */
  readonly onReleased: () => void;
  /** Returns whether a restart or a link in flight could count any file at the body's final path as stored. */
  readonly mayBeLogged: () => boolean;
  /** See `BodyInventory.hasLeftover`. */
  readonly hasLeftover: boolean;
}

interface LinkTarget {
  /** Null if unknown. */
  readonly key: ObjectKey | null;
  /** What the source holds, unless it is a full copy. */
  readonly shard: ShardId | undefined;
}

export interface BodyRelinkRequest extends LinkTarget {
  /** Checks the new link, at its temporary path, before it replaces anything. */
  readonly isUsable: (path: string) => Promise<boolean>;
  /** Logs that the body is stored. Null if only the file of a stored body changes. */
  readonly onCommit: (() => Promise<void>) | null;
  /** Returns whether the state currently references the body. */
  readonly isReferenced: () => boolean;
}

interface Orphan {
  readonly detectedAt: MonotonicMs;
  /** The orphan is kept while this key's record references the body. */
  readonly key: ObjectKey | null;
}

/** Maximum concurrent writers, each using two file descriptors. Additional writers get `busy`. */
const MAX_WRITERS = 512;
/** Each takes up to a second. */
const MAX_SPACE_WAITS = 3;
/** Lets many deletes share one attempt, and keeps uploads from recreating the current directory each time. */
export const DIRECTORY_REMOVAL_DELAY_MS = 5_000;
/** Large objects add so little to the log that the checkpoint of a stop could have months of directories to sync. */
export const MAX_UNSYNCED_DIRECTORIES = 256;

export class BodyFiles {
  readonly handles: BodyHandles;
  readonly #deps: BodyFilesDeps;
  readonly #options: BodyFilesOptions;
  /** Null while a writer is opening or a link is being created. */
  readonly #writers = new Map<BodyId, BodyFileWriter | null>();
  readonly #unlinksInFlight = new Set<BodyId>();
  readonly #unlinkTasks = new Set<Promise<void>>();
  /** Directories with unlinks that a crash could undo. */
  readonly #unsyncedDirectories = new Set<string>();
  readonly #unlinkSyncs = new Coalescer(() => this.#syncUnlinkedEntries());
  /**
   * Bodies that lost their last reference while a writer was open. Each is kept until the log record that removed the
   * reference is durable, because a crash before then would restore the reference.
   */
  readonly #pendingOrphans = new Map<BodyId, Promise<void>>();
  /** Orphans whose unlink only waits for a writer to close. */
  readonly #deferredUnlinks = new Set<BodyId>();
  readonly #directories: BodyDirectories;
  /** Abandoned staging files and unreferenced body files. */
  readonly #orphans = new Map<BodyId, Orphan>();
  /** Orphans that a lack of space does not remove. */
  readonly #keptUnderPressure = new Set<BodyId>();
  readonly #backgroundTasks = new Set<Promise<unknown>>();
  /** The prefixes of the directories that may have become empty. */
  readonly #vacatedPrefixes = new Set<string>();
  /** Set until the removals that it starts have ended. */
  #removalTimer: Timer | null = null;
  #gcTimer: Timer;
  #isClosed = false;

  constructor(deps: BodyFilesDeps, options: BodyFilesOptions) {
    this.#deps = deps;
    this.#options = options;
    this.handles = new BodyHandles(deps, { ...options.bodies, directory: options.directory });
    this.#directories = new BodyDirectories(deps.disk, getBodiesDirectory(options.directory));
    this.#gcTimer = this.#scheduleGc();
  }

  /**
   * Opens a writer, or returns `busy` if the body is in use or the writer limit is reached.
   *
   * @throws DHT_ERR_DISK_FULL if the volume is out of space.
   */
  async openWriter(bodyId: BodyId, request: BodyWriteRequest): Promise<BodyWriter | 'busy'> {
    if (this.#isClosed) throw new DhtError('DHT_ERR_NOT_READY', 'the store is closed');
    if (this.#writers.has(bodyId) || this.#unlinksInFlight.has(bodyId) || this.#writers.size >= MAX_WRITERS)
      return 'busy';
    this.#writers.set(bodyId, null);
    const writerPromise = this.#openWriter(bodyId, request);
    this.#runInBackground(writerPromise);
    return writerPromise;
  }

  async #openWriter(
    bodyId: BodyId,
    { key, check, onCommit, onReleased, isReferenced, mayBeLogged, hasLeftover, origin }: BodyWriteRequest,
  ): Promise<BodyWriter> {
    let writer: BodyFileWriter | null = null;
    // An orphan may exist at the final path as well as at the staging path. Both files must be garbage collected.
    let wasOrphan = false;
    try {
      const isUpload = check === 'size' || check === 'upload' || check === 'single-chunk';
      await this.#ensureSpace(origin, 0, isUpload);
      // An orphan may have a staged file to resume.
      const isOrphan = hasLeftover || this.#orphans.has(bodyId);
      const mayWriteInPlace = (isUpload || check === 'shard') && !isOrphan && !mayBeLogged();
      const { directory, bodies } = this.#options;
      writer = await BodyFileWriter.open(
        {
          disk: this.#deps.disk,
          directories: this.#directories,
          onFailure: this.#deps.onFailure,
          ensureSpace: (bytes) => this.#ensureSpace(origin, bytes),
          onWrite: (bytes) => (this.#deps.space.ledger.recordFileWrite(bytes) ? null : this.#deps.paceUpload()),
          onOutOfSpace: (detail) => this.#deps.space.recordRejection(detail),
          beforeReplace: (shard) => this.#deps.beforeReplace(key, bodyId, shard),
          onCommit: async (content) => {
            this.#markCommitted(bodyId);
            await onCommit(content);
          },
          onReleased: (hasLeftoverFile) => {
            this.#writers.delete(bodyId);
            if (isReferenced()) {
              if (hasLeftoverFile) this.removeStaged(bodyId);
            } else {
              if (hasLeftoverFile || wasOrphan) this.#addAttemptOrphan(bodyId, key);
              if (this.#deps.state.bodies.isReplaced(key, bodyId))
                this.#scheduleDirectoryRemoval(getDirectoryPrefix(bodyId));
            }
            this.#resumeUnlink(bodyId);
            onReleased();
          },
        },
        { directory, bodyId, chunkBytes: bodies.chunkBytes, check, mayWriteInPlace },
      );
      this.#writers.set(bodyId, writer);
      wasOrphan = this.#orphans.delete(bodyId);
      if (!this.#isClosed) return writer;
      await writer.abort('keep');
      throw new DhtError('DHT_ERR_NOT_READY', 'the store is closed');
    } catch (error) {
      const failure = toBodyWriteError(error);
      if (isOutOfSpace(failure)) this.#deps.space.recordRejection(failure.message);
      throw failure;
    } finally {
      if (writer === null) this.#release(bodyId);
    }
  }

  /**
   * Creates a body's file as a durable hard link to the file of `sourceId`. Returns `unsupported` if the file system
   * refuses the link. Disk errors propagate.
   *
   * @param onCommit - Logs that the body is stored.
   */
  async link(
    sourceId: BodyId,
    bodyId: BodyId,
    target: LinkTarget,
    onCommit: () => Promise<void>,
  ): Promise<LinkOutcome | 'unsupported'> {
    if (this.#isClosed) throw new DhtError('DHT_ERR_NOT_READY', 'the store is closed');
    if (this.isInUse(bodyId)) return 'busy';
    this.#writers.set(bodyId, null);
    const linking = this.#link(sourceId, bodyId, target, onCommit);
    this.#runInBackground(linking);
    return linking;
  }

  async #link(
    sourceId: BodyId,
    bodyId: BodyId,
    { key, shard }: LinkTarget,
    onCommit: () => Promise<void>,
  ): Promise<LinkOutcome | 'unsupported'> {
    const { disk } = this.#deps;
    const { directory } = this.#options;
    // Until the log record is written, a file at the new path is an orphan.
    this.#addAttemptOrphan(bodyId);
    try {
      if (shard !== undefined) await this.#deps.beforeReplace(key, bodyId, shard);
      // An earlier attempt or an interrupted download may have left files.
      await this.#removeFiles(bodyId);
      try {
        await disk.link(getBodyPath(directory, sourceId), getBodyPath(directory, bodyId));
      } catch (error) {
        this.#orphans.delete(bodyId);
        this.#keptUnderPressure.delete(bodyId);
        if (getErrnoCode(error) === 'ENOENT') return 'missing';
        if (isLinkUnsupported(error)) return 'unsupported';
        throw error;
      }
      await this.syncDirectory(getBodyDirectory(directory, bodyId));
      this.#markCommitted(bodyId);
      await onCommit();
      return 'stored';
    } finally {
      this.#release(bodyId);
    }
  }

  /** Returns the committed bodies that have the same link prefix, and so probably the same data. */
  async listSiblings(bodyId: BodyId): Promise<readonly BodyId[]> {
    const linkIds = await listLinkIds(this.#deps.disk, this.#options.directory, bodyId);
    return linkIds.filter((linkId) => this.isSettled(linkId));
  }

  /** Returns an ID that hard links share, or null if the file is missing or unreadable. */
  getFileId(bodyId: BodyId): Promise<string | null> {
    return this.#deps.disk.getFileId(getBodyPath(this.#options.directory, bodyId)).catch(() => null);
  }

  /**
   * Atomically replaces a body's file, if it has one, with a durable hard link to the file of `sourceId`. Returns false
   * if the body is in use or the link is not usable. Disk errors propagate.
   */
  async relink(sourceId: BodyId, bodyId: BodyId, request: BodyRelinkRequest): Promise<boolean> {
    if (this.#isClosed || this.isInUse(bodyId)) return false;
    this.#writers.set(bodyId, null);
    const linking = this.#relink(sourceId, bodyId, request).finally(() => this.#release(bodyId));
    this.#runInBackground(linking);
    return linking;
  }

  async #relink(sourceId: BodyId, bodyId: BodyId, request: BodyRelinkRequest): Promise<boolean> {
    const { disk } = this.#deps;
    const { directory } = this.#options;
    // Not in `staging/`, where a resumed transfer would truncate the shared file.
    const path = `${getRepairDirectory(directory)}/${bodyId}.link`;
    const mayBeOrphan = this.#deps.mayBeUnknownOrphan(sourceId);
    await removeIfExists(disk, path);
    try {
      await this.#directories.createIn(getRepairDirectory(directory), () =>
        disk.link(getBodyPath(directory, sourceId), path),
      );
      if (!(await request.isUsable(path))) return false;
      // A killed process may have left the file complete, but not durable.
      if (mayBeOrphan) await withFile(disk, path, (file) => this.#awaitSync(file.sync()));
      if (request.shard !== undefined) await this.#deps.beforeReplace(request.key, bodyId, request.shard);
      // Until the log record is written, the file of a body that is not stored is an orphan.
      if (!request.isReferenced()) this.#addAttemptOrphan(bodyId);
      await disk.rename(path, getBodyPath(directory, bodyId));
    } finally {
      await removeIfExists(disk, path);
    }
    this.handles.invalidate(bodyId);
    await this.syncDirectory(getBodyDirectory(directory, bodyId));
    await this.syncDirectory(getRepairDirectory(directory));
    if (request.onCommit === null) return true;
    // An interrupted download may have left files.
    for (const getPath of [getStagedPath, getChecksumsPath]) await removeIfExists(disk, getPath(directory, bodyId));
    this.#markCommitted(bodyId);
    await request.onCommit();
    return true;
  }

  /** Returns whether a file at the body's final path is complete and durable, unless `mayBeUnknownOrphan`. */
  isSettled(bodyId: BodyId): boolean {
    return !this.isInUse(bodyId) && !this.#orphans.has(bodyId);
  }

  /** Makes the entries of a directory durable. A failure is fatal unless it is transient. */
  syncDirectory(directory: string): Promise<void> {
    return this.#awaitSync(this.#directories.getNextSync(directory)());
  }

  async #awaitSync(sync: Promise<void>): Promise<void> {
    await sync.catch((error: unknown) => {
      if (!isTransientDiskError(error)) this.#deps.onFailure(error);
      throw error;
    });
  }

  #markCommitted(bodyId: BodyId): void {
    this.#orphans.delete(bodyId);
    this.#keptUnderPressure.delete(bodyId);
    this.#pendingOrphans.delete(bodyId);
    this.#deferredUnlinks.delete(bodyId);
    this.handles.invalidate(bodyId);
  }

  /** Unlinks the files of unreferenced bodies once `whenDurable` resolves. */
  unlink(bodyIds: readonly BodyId[], whenDurable: Promise<void>): void {
    for (const bodyId of bodyIds) {
      if (this.#unlinksInFlight.has(bodyId)) continue;
      if (this.#writers.has(bodyId)) {
        this.#orphanWhenDurable(bodyId, whenDurable);
        continue;
      }
      this.#unlinksInFlight.add(bodyId);
      const task: Promise<void> = Promise.all([whenDurable, this.handles.markUnlinked(bodyId)])
        .then(() => this.#unlink(bodyId))
        .catch(() => undefined)
        .finally(() => {
          this.#unlinksInFlight.delete(bodyId);
          this.#unlinkTasks.delete(task);
        });
      this.#unlinkTasks.add(task);
      this.#runInBackground(task);
    }
  }

  /** Waits for the unlinks started so far and makes them durable. Disk errors propagate. */
  async syncUnlinks(): Promise<void> {
    await Promise.all(this.#unlinkTasks);
    await this.#unlinkSyncs.run();
  }

  async #syncUnlinkedEntries(): Promise<void> {
    for (const directory of [...this.#unsyncedDirectories]) {
      this.#unsyncedDirectories.delete(directory);
      try {
        await this.#deps.disk.syncDirectory(directory);
      } catch (error) {
        if (getErrnoCode(error) === 'ENOENT') continue;
        this.#unsyncedDirectories.add(directory);
        throw error;
      }
    }
  }

  /** Marks the body as an orphan once `whenDurable` resolves, unless an open writer commits the body first. */
  #orphanWhenDurable(bodyId: BodyId, whenDurable: Promise<void>): void {
    this.#pendingOrphans.set(bodyId, whenDurable);
    this.#runInBackground(
      whenDurable.then(() => {
        if (this.#pendingOrphans.get(bodyId) !== whenDurable) return;
        this.#pendingOrphans.delete(bodyId);
        this.addOrphan(bodyId);
        this.#deferredUnlinks.add(bodyId);
        this.#resumeUnlink(bodyId);
      }),
    );
  }

  #release(bodyId: BodyId): void {
    this.#writers.delete(bodyId);
    this.#resumeUnlink(bodyId);
  }

  /** Otherwise the file would wait for the sweeper, which may keep it until the staging TTL expires. */
  #resumeUnlink(bodyId: BodyId): void {
    if (this.#writers.has(bodyId) || !this.#deferredUnlinks.delete(bodyId)) return;
    this.#runInBackground(this.#removeOrphans(0, [bodyId]));
  }

  /** @param key - See `Orphan`. */
  addOrphan(bodyId: BodyId, key?: ObjectKey): void {
    const previous = this.#orphans.get(bodyId);
    const detectedAt = previous?.detectedAt ?? this.#deps.clock.monotonicNow();
    this.#orphans.set(bodyId, { detectedAt, key: key ?? previous?.key ?? null });
  }

  /** For a write or link. Removing its orphan would also remove an older shard that the inventory has yet to report. */
  #addAttemptOrphan(bodyId: BodyId, key?: ObjectKey): void {
    this.addOrphan(bodyId, key);
    if (this.#deps.mayHaveShards() && this.#deps.mayBeUnknownOrphan(bodyId)) this.#keptUnderPressure.add(bodyId);
  }

  /**
   * Leaves this orphan to the sweeper and the staging TTL, unless a record decides how long it is needed. If the
   * log was rebuilt, the files that it does not explain may have the last intact chunks.
   */
  keepUnderPressure(bodyId: BodyId): void {
    if (this.#orphans.get(bodyId)?.key === null) this.#keptUnderPressure.add(bodyId);
  }

  /** Runs `change` while writers of these bodies, which must not be in use, get `busy`. */
  runExclusively(bodyIds: readonly BodyId[], change: () => Promise<void>): Promise<void> {
    for (const bodyId of bodyIds) this.#unlinksInFlight.add(bodyId);
    const task = change().finally(() => bodyIds.forEach((bodyId) => this.#unlinksInFlight.delete(bodyId)));
    this.#runInBackground(task);
    return task;
  }

  /** Also removes an empty parent. A directory that is in use is tried again later. Never rejects. */
  async removeDirectoryIfEmpty(prefix: string): Promise<void> {
    if (this.#isClosed) return;
    // A writer needs its directory before its file is there, and syncs it after moving the file away.
    if (this.#writers.keys().some((bodyId) => bodyId.startsWith(prefix))) return this.#scheduleDirectoryRemoval(prefix);
    const path = getPrefixDirectory(this.#options.directory, prefix);
    const removal = this.#directories.removeIfEmpty(path);
    this.#runInBackground(removal);
    const outcome = await removal;
    if (outcome === 'busy') this.#scheduleDirectoryRemoval(prefix);
    if (outcome !== 'removed') return;
    if (this.#unsyncedDirectories.has(path)) this.#unsyncedDirectories.add(path.slice(0, path.lastIndexOf('/')));
    if (prefix.length > 2) await this.removeDirectoryIfEmpty(prefix.slice(0, 2));
  }

  #scheduleDirectoryRemoval(prefix: string): void {
    if (this.#isClosed) return;
    this.#vacatedPrefixes.add(prefix);
    this.#removalTimer ??= this.#deps.clock.after(DIRECTORY_REMOVAL_DELAY_MS, () => void this.#removeVacated());
  }

  async #removeVacated(): Promise<void> {
    for (const prefix of [...this.#vacatedPrefixes]) {
      this.#vacatedPrefixes.delete(prefix);
      await this.removeDirectoryIfEmpty(prefix);
    }
    // The next checkpoint repeats a failed fsync, and reports its error.
    if (!this.#isClosed && this.#unsyncedDirectories.size > MAX_UNSYNCED_DIRECTORIES)
      await this.#unlinkSyncs.run().catch(() => undefined);
    this.#removalTimer = null;
    const [next] = this.#vacatedPrefixes;
    if (next !== undefined) this.#scheduleDirectoryRemoval(next);
  }

  /** Removes the leftover staged files of a committed body, which must not be in use. */
  removeStaged(bodyId: BodyId): void {
    const { directory } = this.#options;
    // As a writer, so that a delete meanwhile is deferred instead of skipped.
    this.#writers.set(bodyId, null);
    const remove = async (): Promise<void> => {
      for (const path of [getStagedPath(directory, bodyId), getChecksumsPath(directory, bodyId)])
        await removeIfExists(this.#deps.disk, path);
    };
    this.#runInBackground(remove().finally(() => this.#release(bodyId)));
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#gcTimer.cancel();
    this.#removalTimer?.cancel();
    for (const writer of [...this.#writers.values()]) await writer?.abort('keep');
    while (this.#backgroundTasks.size > 0) await Promise.all(this.#backgroundTasks);
    await this.handles.close();
  }

  /** Has the body's directory synced, and removed if it is empty. */
  recordUnlink(bodyId: BodyId): void {
    this.#unsyncedDirectories.add(getBodyDirectory(this.#options.directory, bodyId));
    this.#scheduleDirectoryRemoval(getDirectoryPrefix(bodyId));
  }

  async #unlink(bodyId: BodyId): Promise<void> {
    try {
      await removeIfExists(this.#deps.disk, getBodyPath(this.#options.directory, bodyId));
      this.recordUnlink(bodyId);
    } catch (error) {
      this.#deps.log.warn('Failed to remove a body file', { bodyId, error: String(error) });
      this.addOrphan(bodyId);
    }
  }

  /** Collects expired staged bodies and orphans once per staging TTL. */
  #scheduleGc(): Timer {
    const { stagingTtlMs } = this.#options.bodies;
    return this.#deps.clock.after(stagingTtlMs, () => {
      this.#gcTimer = this.#scheduleGc();
      this.unlink(this.#deps.dropExpired(), Promise.resolve());
      const isExempt = (bodyId: BodyId): boolean => this.#keptUnderPressure.has(bodyId) && this.#deps.mayHaveShards();
      const expiring = [...this.#orphans.keys()].filter((bodyId) => !isExempt(bodyId));
      this.#runInBackground(this.#removeOrphans(stagingTtlMs, expiring));
    });
  }

  get orphanCount(): number {
    return this.#orphans.size;
  }

  /** Returns the orphans that are at least `minAgeMs` old and not in use. */
  listOrphans(minAgeMs: number): readonly BodyId[] {
    return [...this.#orphans.keys()].filter((bodyId) => this.#isIdleOrphan(bodyId, minAgeMs));
  }

  /** Removes those of the bodies that are orphans, at least `minAgeMs` old and not in use. Never rejects. */
  removeOrphans(bodyIds: readonly BodyId[], minAgeMs: number): Promise<void> {
    const removal = this.#removeOrphans(minAgeMs, bodyIds);
    this.#runInBackground(removal);
    return removal;
  }

  #isIdleOrphan(bodyId: BodyId, minAgeMs: number): boolean {
    const orphanedAt = this.#orphans.get(bodyId)?.detectedAt;
    if (orphanedAt === undefined || this.isInUse(bodyId)) return false;
    return elapsedMs(orphanedAt, this.#deps.clock.monotonicNow()) >= minAgeMs;
  }

  async #removeOrphans(minAgeMs: number, bodyIds: readonly BodyId[]): Promise<void> {
    for (const bodyId of bodyIds) {
      if (this.#isClosed) return;
      const key = this.#orphans.get(bodyId)?.key ?? null;
      // An entry that cannot be read may reference the body.
      await this.#deps.state.index
        .hold(key ?? [], () => this.#removeOrphan(key, bodyId, minAgeMs))
        .catch(() => undefined);
    }
  }

  async #removeOrphan(key: ObjectKey | null, bodyId: BodyId, minAgeMs: number): Promise<void> {
    const { log, state } = this.#deps;
    // A link or a resumed transfer may have committed the body while earlier orphans were being removed.
    if (!this.#isIdleOrphan(bodyId, minAgeMs) || this.#orphans.get(bodyId)?.key !== key) return;
    if (key !== null && !state.bodies.isReplaced(key, bodyId)) return;
    this.#orphans.delete(bodyId);
    this.#keptUnderPressure.delete(bodyId);
    this.#unlinksInFlight.add(bodyId);
    try {
      await this.#removeFiles(bodyId);
      this.#scheduleDirectoryRemoval(getDirectoryPrefix(bodyId));
    } catch (error) {
      log.warn('Failed to remove a body file', { bodyId, error: String(error) });
      this.addOrphan(bodyId);
    } finally {
      this.#unlinksInFlight.delete(bodyId);
    }
  }

  async #removeFiles(bodyId: BodyId): Promise<void> {
    // A cached handle would keep the file's space allocated.
    await this.handles.markUnlinked(bodyId);
    for (const getPath of [getStagedPath, getChecksumsPath, getBodyPath])
      await removeIfExists(this.#deps.disk, getPath(this.#options.directory, bodyId));
  }

  /** Returns whether the body's file is being written, linked or removed. */
  isInUse(bodyId: BodyId): boolean {
    return this.#writers.has(bodyId) || this.#unlinksInFlight.has(bodyId) || this.#pendingOrphans.has(bodyId);
  }

  /**
   * Checks that a file may grow by `bytes`, removing orphans and waiting for compaction if necessary.
   *
   * @throws DHT_ERR_DISK_FULL otherwise.
   */
  async #ensureSpace(origin: WriteOrigin, bytes: number, isUpload = false): Promise<void> {
    if ((await this.#deps.space.describeShortfall(origin, bytes, isUpload)) === null) return;
    const removable = [...this.#orphans.keys()].filter((bodyId) => !this.#keptUnderPressure.has(bodyId));
    await this.#removeOrphans(0, removable);
    for (let waits = 0; ; waits++) {
      const shortfall = await this.#deps.space.describeShortfall(origin, bytes);
      if (shortfall === null) return;
      const compaction = waits < MAX_SPACE_WAITS ? this.#deps.paceUpload() : null;
      if (compaction === null) throw new DhtError('DHT_ERR_DISK_FULL', shortfall);
      await compaction;
    }
  }

  #runInBackground(work: Promise<unknown>): void {
    const trackedTask: Promise<unknown> = work
      .catch(() => undefined)
      .finally(() => {
        this.#backgroundTasks.delete(trackedTask);
      });
    this.#backgroundTasks.add(trackedTask);
  }
}
