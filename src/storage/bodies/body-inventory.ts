/**
 * Compares the body files with the log after each start, while the node serves. It finds missing files, orphans, hard
 * links and empty directories, and reads no file contents.
 *
 * That can take hours, so it first opens a random sample of the files. Unless it finds damage, the status then presumes
 * that the others exist, as it does between two scrubs. No acknowledgment or deletion relies on that presumption.
 *
 * Directories are listed in *batches* of bounded size, and each batch is compared with one walk of the index. Both
 * change meanwhile, so a difference is only a suspicion. A file is missing only if it then cannot be opened, and an
 * orphan only if the current state does not reference it. The state reports every reference that appears or moves
 * during the inventory, because the walk may already have passed it.
 *
 * After the loss of a log, every file is an orphan. One *round* therefore reports a bounded number of them, and another
 * follows once half of those have been reused or swept.
 *
 * A gap in the index does not keep the other files from being checked. But the lost rows may reference any unexplained
 * file, and may become readable again, so the inventory stays incomplete and reports no orphan until they do.
 *
 * Source: protocol R17.
 */
import { LRUCache } from 'lru-cache';
import type { BodyLimits } from '../../common/domain/bodies/body-limits.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { getLinkPrefix, type BodyId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { Sleeper } from '../../common/pacing/sleeper.ts';
import { TIME_SLICE_MS } from '../../common/pacing/time-slice.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { ALL_POSITIONS, type EntryView } from '../index/key-index.ts';
import { BODY_IN_FILE } from '../log/log-format.ts';
import { setBodiesAside } from './set-aside.ts';
import type { StoreState } from '../index/store-state.ts';
import { readWithRetry } from '../io/unreadable.ts';
import type { BodyFiles } from './body-files.ts';
import { getBodiesDirectory, getBodyPath, getDirectoryPrefix } from './body-format.ts';
import { BodyIdSet } from './body-id-set.ts';
import { listBodyDirectories, type StartupListing } from './body-listing.ts';
import { walkPages, type BodyReference } from './body-references.ts';
import { formatDiskError, isOutOfSpace, isResourceExhausted, withFile } from '../io/disk-errors.ts';
import { MAX_SHARED_LINKS, type SharedFiles } from './shared-files.ts';

export interface BodyInventoryDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly log: Log;
  readonly random: Random;
  readonly state: StoreState;
  readonly files: BodyFiles;
  readonly sharedFiles: SharedFiles;
  /** After either call, the body must no longer count as stored. `key` may be null for a staged body. */
  readonly onMissing: (key: ObjectKey | null, bodyId: BodyId) => void;
  readonly onUnreadable: (key: ObjectKey | null, bodyId: BodyId) => void;
  /** Called once every missing file has been reported. */
  readonly onInventoryComplete?: () => void;
  /** Durably clears `Identity.hasTornWrite`. */
  readonly clearTornWrite: () => Promise<void>;
}

export interface BodyInventoryOptions {
  /** The node's data directory. */
  readonly directory: string;
  readonly bodies: BodyLimits;
  /** See `Identity.hasTornWrite`. */
  readonly hasTornWrite: boolean;
}

export interface InventoryStatus {
  /** The fraction of the directories that have been listed, from 0 to 1. An estimate. */
  readonly progress: number;
  /** True until the sample has been checked, and from the first missing or inaccessible file on. */
  readonly mayLackFiles: boolean;
}

/** For each body, the register that has referenced it, or null if none is known. */
type BodyKeys = Map<BodyId, ObjectKey | null>;

/** Finds the loss of 2% of the files with a probability of 99%, and takes a hard disk seconds. */
export const SAMPLE_FILES = 256;
/** The sample is drawn from at least this many adjacent entries, because one object can have thousands of files. */
const MIN_SAMPLE_ENTRIES = 32_768;
/** If fewer than one entry in a thousand has a file, there is no sample, and the status awaits the inventory. */
const MAX_SAMPLE_ENTRIES = 1024 * SAMPLE_FILES;
/** Entries between two pauses of a walk. */
const PAGE_ENTRIES = 32_768;
/** Forgetting a confirmed file only costs opening it again. */
const MAX_CONFIRMED_FILES = 16_384;
/** Keeps a stalled disk or a suspended process from causing an equally long pause. */
const MAX_PAUSE_MS = 1_000;
const MIN_RETRY_MS = 1_000;
const MAX_RETRY_MS = 3_600_000;
const ROUND_POLL_MS = 10_000;
/** Sorts after every hex digit. */
const END_OF_IDS = 'g';

export class BodyInventory {
  readonly #deps: BodyInventoryDeps;
  readonly #options: BodyInventoryOptions;
  readonly #sleeper: Sleeper;
  /** Files that this process has opened or written. */
  readonly #confirmed = new LRUCache<BodyId, true>({ maxSize: MAX_CONFIRMED_FILES, sizeCalculation: () => 1 });
  /** The files of the current batch. Those that need no further attention are marked. */
  #listed = new BodyIdSet();
  /** The IDs that the current walk of the index covers. */
  #range: { readonly from: string; readonly to: string } | null = null;
  /** Stored bodies that were not listed. */
  readonly #unlisted: BodyKeys = new Map();
  /** Bodies with a file in `staging/`, or with one in `bodies/` that the walk did not explain. */
  readonly #leftovers: BodyKeys = new Map();
  /** The leftovers with a file in `bodies/`. */
  readonly #unexplained = new Set<BodyId>();
  /** Bodies that share their link prefix with another, in order. */
  readonly #links: BodyKeys = new Map();
  readonly #emptyPrefixes = new Set<string>();
  /** The first error of this attempt that has left a file unchecked. */
  #failure: { readonly error: unknown } | null = null;
  /** Whether this attempt has skipped a gap in the index. */
  #hasSkippedRows = false;
  #wokeAt: MonotonicMs;
  #hasTornWrite: boolean;
  #progress = 0;
  #isSampled = false;
  #hasFoundDamage = false;
  #isComplete = false;
  #isRunning = true;
  /** Whether the last comparison has left orphans to another round. */
  #hasSkippedOrphans = false;
  /** Whether a file has lost its reference since the last comparison began. */
  #isRoundRequested = false;

  constructor(deps: BodyInventoryDeps, options: BodyInventoryOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#sleeper = new Sleeper(deps.clock);
    this.#wokeAt = deps.clock.monotonicNow();
    this.#hasTornWrite = options.hasTornWrite;
  }

  /** Whether every file that counts as stored has been seen since the start. */
  get isComplete(): boolean {
    return this.#isComplete;
  }

  /** Null once the inventory is complete. */
  get status(): InventoryStatus | null {
    if (this.#isComplete) return null;
    return { progress: this.#progress, mayLackFiles: !this.#isSampled || this.#hasFoundDamage };
  }

  get hasFoundDamage(): boolean {
    return this.#hasFoundDamage;
  }

  get isStopped(): boolean {
    return this.#sleeper.isStopped;
  }

  /**
   * Call it once, before the state changes. Resolves after the cleanup, or after `stop`. Never rejects.
   *
   * @param reportKnownDamage - Runs first, so that the status presumes nothing without it. Repeated if it rejects.
   */
  async run({ stagedIds, rootNames }: StartupListing, reportKnownDamage: () => Promise<void>): Promise<void> {
    const { state } = this.#deps;
    // Replay may have evicted a body that a later record references, so these need the walk too.
    const replaced = new Set(state.takeUnreferenced());
    for (const bodyId of stagedIds) this.#leftovers.set(bodyId, null);
    await this.#retry(reportKnownDamage);
    await this.#retry(() => this.#checkSample());
    await this.#retry(() => this.#compareAll(rootNames));
    if (this.#options.hasTornWrite) await this.#retry(() => this.#finishTornWrite());
    await this.#retry(() => this.#cleanUp(replaced));
    await this.#runRemainingRounds();
  }

  /** Makes a later round report a file that has become an orphan, without remembering which. */
  requestRound(): void {
    this.#hasSkippedOrphans = this.#isRoundRequested = true;
    if (!this.#isRunning) void this.#runRemainingRounds();
  }

  async #runRemainingRounds(): Promise<void> {
    this.#isRunning = true;
    while (this.#hasSkippedOrphans && !this.isStopped) await this.#retry(() => this.#runNextRound());
    this.#isRunning = false;
  }

  /** See `StoreState.onBodyReference`. The key must be held unless the body is staged. */
  onReference(key: ObjectKey, bodyId: BodyId): void {
    if (!this.#isRunning) return;
    this.#visit(key, bodyId, this.#hasFile(this.#deps.state.index.isHeld(key) ? key : null, bodyId));
  }

  /** Does not wait for a read in flight. `BodyFiles.close` waits for the changes. */
  stop(): void {
    this.#sleeper.stop();
  }

  /** Whether only the log says that the body has a file. The key must be held. */
  isUnconfirmed(key: ObjectKey | null, bodyId: BodyId): boolean {
    return !this.#isComplete && !this.#confirmed.has(bodyId) && this.#hasFile(key, bodyId);
  }

  /** Opens an unconfirmed file, and reports it if it is missing or unreadable. Other disk errors propagate. */
  async confirm(key: ObjectKey | null, bodyId: BodyId): Promise<void> {
    const path = getBodyPath(this.#options.directory, bodyId);
    // Unlike a listing, a failed open makes the disk monitor check whether the whole volume is gone.
    const exists = await readWithRetry(
      async () => (await withFile(this.#deps.disk, path, () => Promise.resolve(true))) ?? false,
    );
    await this.#hold([key], () => {
      // The body may have been deleted or repaired meanwhile.
      if (!this.isUnconfirmed(key, bodyId)) return;
      if (exists === true) return this.markConfirmed(bodyId);
      this.#throwIfStopped();
      if (exists === null) this.#deps.onUnreadable(key, bodyId);
      else this.#deps.onMissing(key, bodyId);
    });
  }

  markConfirmed(bodyId: BodyId): void {
    if (!this.#isComplete) this.#confirmed.set(bodyId, true);
  }

  /** Files are rarely lost alone, so the unchecked ones are no longer presumed to exist. */
  recordDamage(): void {
    this.#hasFoundDamage = true;
  }

  /** Keeps a file that was listed and then deleted from being taken for an orphan. */
  markDeleted(bodyId: BodyId): void {
    if (this.#isRunning) this.#listed.mark(bodyId);
  }

  /** Whether the body may have a file of an earlier process that is not registered as an orphan yet. */
  hasLeftover(bodyId: BodyId): boolean {
    return this.#leftovers.has(bodyId);
  }

  /** See `BodyFilesDeps`. */
  mayBeUnknownOrphan(bodyId: BodyId): boolean {
    return !this.#isComplete || this.#hasSkippedOrphans || this.hasLeftover(bodyId);
  }

  async #runNextRound(): Promise<void> {
    do {
      await this.#sleeper.wait(ROUND_POLL_MS);
      this.#throwIfStopped();
    } while (this.#deps.files.orphanCount > this.#options.bodies.inventoryOrphansMax / 2);
    await this.#compareAll(await this.#deps.disk.list(getBodiesDirectory(this.#options.directory)));
    await this.#cleanUp(new Set());
  }

  async #retry(step: () => Promise<void>): Promise<void> {
    for (let delayMs = MIN_RETRY_MS; !this.#sleeper.isStopped; delayMs = Math.min(2 * delayMs, MAX_RETRY_MS)) {
      try {
        return await step();
      } catch (error) {
        if (this.#sleeper.isStopped) return;
        this.#deps.log.warn('Failed to check the body files; retrying', { detail: formatDiskError(error), delayMs });
        await this.#sleeper.wait(delayMs);
      }
    }
  }

  async #checkSample(): Promise<void> {
    const sample = await this.#drawSample();
    if (sample === null) return;
    for (const { key, bodyId } of sample) {
      await this.confirm(key, bodyId).catch(() => this.recordDamage());
      if (this.#hasFoundDamage) break;
      await this.#pace();
    }
    this.#isSampled = true;
  }

  /**
   * Uses reservoir sampling on the entries after a random position. A fixed sample would pass once an interrupted
   * repair has restored just those files. Returns null if it finds too few files.
   */
  async #drawSample(): Promise<readonly BodyReference[] | null> {
    const { state, random } = this.#deps;
    const sample: BodyReference[] = [];
    if (state.index.totals.fileBytes === 0) return sample;
    let entries = 0;
    let count = 0;
    const visit = (entry: EntryView): void => {
      entries++;
      if (entry.bodyAt !== BODY_IN_FILE) return;
      count++;
      const slot = count <= SAMPLE_FILES ? sample.length : random.intBelow(count);
      if (slot < SAMPLE_FILES && entry.bodyId !== null) sample[slot] = { key: entry.key, bodyId: entry.bodyId };
    };
    const last = Math.floor(random.float() * ALL_POSITIONS.last);
    for (const span of [
      { ...ALL_POSITIONS, first: last + 1 },
      { first: 0, last },
    ]) {
      // A sample that omits a gap supports no presumption.
      for await (const _ of walkPages(state.index, span, PAGE_ENTRIES, visit, () => this.recordDamage())) {
        await this.#pace();
        if (entries >= MIN_SAMPLE_ENTRIES && count >= SAMPLE_FILES) return sample;
        if (entries >= MAX_SAMPLE_ENTRIES) return null;
      }
    }
    return sample;
  }

  async #compareAll(rootNames: readonly string[]): Promise<void> {
    const { directory, bodies } = this.#options;
    this.#isRoundRequested = this.#hasSkippedRows = false;
    this.#range = null;
    this.#listed = new BodyIdSet();
    let from = '';
    let count = 0;
    const directories = listBodyDirectories((path) => this.#list(path), directory, rootNames);
    for await (const { prefix, bodyIds, progress } of directories) {
      this.#progress = progress;
      count += bodyIds.length;
      this.#listed.addDirectory(bodyIds);
      if (bodyIds.length === 0) this.#emptyPrefixes.add(prefix);
      for (const bodyId of findLinkCandidates(bodyIds))
        if (this.#links.size < MAX_SHARED_LINKS) this.#links.set(bodyId, null);
      if (count < bodies.inventoryFilesMax) continue;
      await this.#compareBatch(from, prefix + END_OF_IDS);
      [from, count] = [prefix + END_OF_IDS, 0];
    }
    await this.#compareBatch(from, END_OF_IDS);
    const failure = this.#failure;
    this.#failure = null;
    if (failure !== null) throw failure.error;
    await this.#rejectIfRowsSkipped();
    this.#throwIfStopped();
    this.#hasSkippedOrphans = this.#isRoundFull() || this.#isRoundRequested;
    if (this.#isComplete) return;
    this.#isComplete = true;
    this.#confirmed.clear();
    this.#deps.onInventoryComplete?.();
  }

  /** Delays the retry for as long as the gap lasts, because it would find nothing new. */
  async #rejectIfRowsSkipped(): Promise<void> {
    if (!this.#hasSkippedRows) return;
    while (this.#deps.state.index.tables.hasLostRows && !this.isStopped) await this.#sleeper.wait(ROUND_POLL_MS);
    throw new Error('part of the index was unreadable');
  }

  /** An unreadable directory counts as empty, so that each of its files is opened instead. */
  async #list(path: string): Promise<string[]> {
    const { disk, log } = this.#deps;
    await this.#pace();
    try {
      return await disk.list(path).catch(() => disk.list(path));
    } catch (error) {
      if (isResourceExhausted(error)) throw error;
      this.recordDamage();
      log.warn('Failed to list a directory of body files', { directory: path, detail: formatDiskError(error) });
      return [];
    }
  }

  async #compareBatch(from: string, to: string): Promise<void> {
    const { state } = this.#deps;
    const { fileBytes, missingBodies } = state.index.totals;
    this.#range = { from, to };
    for (const bodyId of state.staged.listFiles()) this.#visit(null, bodyId, true);
    if (!this.#listed.isEmpty || this.#leftovers.size > 0 || fileBytes > 0 || missingBodies > 0)
      await this.#walkIndex();
    while (this.#unlisted.size > 0) await this.#confirmUnlisted();
    if (!this.#hasSkippedRows) await this.#collectUnmarked();
    this.#range = null;
    this.#listed = new BodyIdSet();
  }

  /** The files of a torn write cannot wait for a later round, which would have them swept. */
  async #collectUnmarked(): Promise<void> {
    const excess: BodyId[] = [];
    for (const bodyId of this.#listed.listUnmarked()) {
      if (this.#addUnexplained(null, bodyId) || !this.#hasTornWrite) continue;
      if (excess.push(bodyId) >= this.#options.bodies.inventoryOrphansMax) await this.#setAside(excess.splice(0));
    }
    if (excess.length > 0) await this.#setAside(excess);
  }

  #isRoundFull(): boolean {
    return this.#unexplained.size >= this.#options.bodies.inventoryOrphansMax;
  }

  async #walkIndex(): Promise<void> {
    const visit = (entry: EntryView): void => {
      const { bodyAt } = entry;
      const bodyId = bodyAt > BODY_IN_FILE || (bodyAt === 0 && entry.size === 0) ? null : entry.bodyId;
      if (bodyId !== null) this.#visit(entry.key, bodyId, bodyAt === BODY_IN_FILE);
    };
    const pageEntries = Math.min(PAGE_ENTRIES, this.#options.bodies.inventoryFilesMax);
    const onGap = (): void => void (this.#hasSkippedRows = true);
    for await (const _ of walkPages(this.#deps.state.index, ALL_POSITIONS, pageEntries, visit, onGap))
      await (this.#unlisted.size > 0 ? this.#confirmUnlisted() : this.#pace());
  }

  /** @param hasFile - Whether the state has said so. A record may also have lost its body, or have it inline. */
  #visit(key: ObjectKey | null, bodyId: BodyId, hasFile: boolean): void {
    if (key !== null && this.#leftovers.has(bodyId)) this.#leftovers.set(bodyId, key);
    if (key !== null && this.#links.has(bodyId)) this.#links.set(bodyId, key);
    if (this.#range === null || bodyId < this.#range.from || bodyId >= this.#range.to) return;
    if (this.#listed.mark(bodyId)) {
      if (!hasFile) this.#addUnexplained(key, bodyId);
      return;
    }
    // An operator may put the file back.
    this.#emptyPrefixes.delete(getDirectoryPrefix(bodyId));
    if (hasFile && !this.#isComplete && !this.#confirmed.has(bodyId)) this.#unlisted.set(bodyId, key);
  }

  /** Returns false if the file is left to a later round. */
  #addUnexplained(key: ObjectKey | null, bodyId: BodyId): boolean {
    if (this.#isRoundFull() && !this.#leftovers.has(bodyId)) return false;
    this.#leftovers.set(bodyId, key ?? this.#leftovers.get(bodyId) ?? null);
    this.#unexplained.add(bodyId);
    return true;
  }

  async #confirmUnlisted(): Promise<void> {
    for (const [bodyId, key] of this.#unlisted) {
      this.#unlisted.delete(bodyId);
      // One inaccessible file must not hide the loss of others.
      await this.confirm(key, bodyId).catch((error: unknown) => {
        this.#failure ??= { error };
        this.recordDamage();
      });
      await this.#pace();
    }
  }

  async #finishTornWrite(): Promise<void> {
    const bodyIds = [...this.#unexplained].filter((bodyId) => this.#leftovers.get(bodyId) === null);
    await this.#setAside(bodyIds, this.#deps.clearTornWrite);
    this.#hasTornWrite = false;
  }

  /**
   * The torn end of a single node's log may have had the only records of these files (see `keepTornWrite`).
   *
   * @param onDone - Runs as part of the change, for which closing the store waits.
   */
  async #setAside(unreferenced: readonly BodyId[], onDone?: () => Promise<void>): Promise<void> {
    this.#throwIfStopped();
    const { disk, files, log } = this.#deps;
    const { directory } = this.#options;
    const bodyIds = unreferenced.filter((bodyId) => !this.#hasFile(null, bodyId) && files.isSettled(bodyId));
    await files.runExclusively(bodyIds, async () => {
      try {
        await setBodiesAside(disk, directory, bodyIds);
        if (bodyIds.length > 0)
          log.warn('Set aside the body files that an incomplete write may refer to', { bodyFiles: bodyIds.length });
      } catch (error) {
        if (!isOutOfSpace(error)) throw error;
        log.warn('No space to set aside the body files that an incomplete write may refer to', { directory });
      }
      await onDone?.();
    });
  }

  async #cleanUp(replaced: ReadonlySet<BodyId>): Promise<void> {
    await this.#resolveLeftovers(replaced);
    await this.#findSharedFiles();
    for (const prefix of this.#emptyPrefixes) {
      await this.#pace();
      await this.#deps.files.removeDirectoryIfEmpty(prefix);
    }
    this.#emptyPrefixes.clear();
    while (this.#leftovers.size > 0) {
      await this.#sleeper.wait(MIN_RETRY_MS);
      this.#throwIfStopped();
      await this.#resolveLeftovers(replaced);
    }
  }

  /** Skips the bodies that are in use, because a writer's file is unreferenced until its commit. */
  async #resolveLeftovers(replaced: ReadonlySet<BodyId>): Promise<void> {
    for (const [bodyId, key] of this.#leftovers) {
      await this.#hold([key], () => {
        this.#throwIfStopped();
        if (this.#deps.files.isInUse(bodyId) || this.#leftovers.get(bodyId) !== key) return;
        if (this.#hasFile(key, bodyId)) this.#deps.files.removeStaged(bodyId);
        else this.#addOrphan(key, bodyId, replaced.has(bodyId));
        this.#leftovers.delete(bodyId);
        this.#unexplained.delete(bodyId);
      });
      await this.#pace();
    }
  }

  #addOrphan(key: ObjectKey | null, bodyId: BodyId, isReplaced: boolean): void {
    const { files, sharedFiles, state } = this.#deps;
    sharedFiles.remove(bodyId);
    if (key !== null && state.bodies.isBodyAt(key, bodyId, 0)) return files.addOrphan(bodyId, key);
    if (isReplaced) files.unlink([bodyId], Promise.resolve());
    // A replaced body may also have a staged file, if a delayed sender restarted the transfer.
    files.addOrphan(bodyId);
    if (this.#unexplained.has(bodyId)) files.keepUnderPressure(bodyId);
  }

  /** Affects only the reported disk usage, which counts every link until then. */
  async #findSharedFiles(): Promise<void> {
    const { files, sharedFiles, state } = this.#deps;
    const getKey = (bodyId: BodyId): ObjectKey | null => this.#links.get(bodyId) ?? null;
    const firstLinks = new Map<string, BodyId>();
    for (const bodyId of this.#links.keys()) {
      await this.#pace();
      const fileId = await files.getFileId(bodyId);
      if (fileId === null) continue;
      const first = firstLinks.get(fileId) ?? bodyId;
      const [key, firstKey] = [getKey(bodyId), getKey(first)];
      await this.#hold([key, firstKey], () => {
        if (!this.#hasFile(key, bodyId)) return;
        if (first === bodyId || !this.#hasFile(firstKey, first)) firstLinks.set(fileId, bodyId);
        else
          sharedFiles.merge(
            first,
            bodyId,
            state.bodies.getBodySize(null, bodyId) || state.bodies.getBodySize(key, bodyId),
          );
      });
    }
    this.#links.clear();
  }

  #hold(keys: readonly (ObjectKey | null)[], run: () => void): Promise<void> {
    return this.#deps.state.index.hold(
      keys.filter((key) => key !== null),
      run,
    );
  }

  #hasFile(key: ObjectKey | null, bodyId: BodyId): boolean {
    return this.#deps.state.bodies.isBodyAt(key, bodyId, BODY_IN_FILE);
  }

  /** Pauses for as long as the inventory has worked, which leaves clients half of the disk and of the event loop. */
  async #pace(): Promise<void> {
    const { clock } = this.#deps;
    const workedMs = elapsedMs(this.#wokeAt, clock.monotonicNow());
    const pauseMs = (workedMs < TIME_SLICE_MS ? 0 : workedMs) + this.#options.bodies.inventoryPauseMs;
    if (pauseMs > 0) {
      await this.#sleeper.wait(Math.min(pauseMs, MAX_PAUSE_MS));
      this.#wokeAt = clock.monotonicNow();
    }
    this.#throwIfStopped();
  }

  #throwIfStopped(): void {
    if (this.#sleeper.isStopped) throw new Error('the store is closed');
  }
}

/** Only bodies with the same link prefix can share a file, and they are adjacent in the sorted `bodyIds`. */
function findLinkCandidates(bodyIds: readonly BodyId[]): BodyId[] {
  return bodyIds.filter((bodyId, i) => {
    const prefix = getLinkPrefix(bodyId);
    return bodyIds[i - 1]?.startsWith(prefix) === true || bodyIds[i + 1]?.startsWith(prefix) === true;
  });
}
