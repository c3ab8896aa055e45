/**
 * Keeps what a *plain copy* needs: a file copy of the running store that is made without `dht backup`, and takes less
 * than `retentionMs`. Such a copy lists the log at one time, and reads the listed files later.
 *
 *   a segment out of which compaction has moved objects   for `retentionMs`, or until those are deleted
 *   the index files of an *anchor*, which is a checkpoint  until the next anchor is `retentionMs` old
 *   the summary of any other segment after an anchor       as long as that anchor
 *   the first name of a body file that has got a link      for `retentionMs`, or until its links are deleted
 *
 * The store comes first: those that take space are released when the volume fills up.
 *
 * Source: protocol#plain-copies.
 */
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Anchor, LogFiles, Retention } from '../directory/retention-file.ts';
import { writeReplacement, writeRetention } from '../directory/retention-file.ts';
import { SegmentScan } from '../directory/salvage/segment-scan.ts';
import { summarizeSegment } from '../directory/salvage/segment-summary.ts';
import type { StoreState } from '../index/store-state.ts';
import { formatDiskError, withFile } from '../io/disk-errors.ts';
import { catchDamaged } from '../io/unreadable.ts';
import { parseSegmentName } from '../log/log-format.ts';
import type { WriteAheadLog } from '../log/write-ahead-log.ts';
import type { RetentionHold } from '../maintenance/log-maintenance.ts';
import type { SpaceGuard } from '../space/space-guard.ts';
import { listFileNumbers } from '../tables/manifest-copies.ts';
import { parseFileNumber } from '../tables/table-directory.ts';
import type { LinkRetainingDisk } from './link-retaining-disk.ts';
import type { RetainingDisk } from './retaining-disk.ts';

export interface CopyRetentionDeps {
  /** The disk through which the store deletes files. */
  readonly retainingDisk: RetainingDisk;
  /** The disk above it, which keeps the names of body files. */
  readonly linkDisk: LinkRetainingDisk;
  /** The disk below both, on which the kept files are visible. */
  readonly disk: Disk;
  readonly clock: Clock;
  readonly operatorLog: Log;
  readonly log: WriteAheadLog;
  readonly state: StoreState;
  readonly space: SpaceGuard;
  readonly backup: { readonly isRunning: boolean };
  readonly getCheckpointPosition: () => number;
}

export interface CopyRetentionOptions extends LogFiles {
  readonly retentionMs: number;
  /** The number of nodes on this file system. */
  readonly directoryCount: number;
}

interface Move {
  atMs: number;
  /** The moved objects that are not known to be deleted. Null after a restart, or if there were too many. */
  keys: ObjectKey[] | null;
}

/** Of the volume. */
const MAX_USED_FRACTION = 0.7;
const MAX_KEPT_FRACTION = 0.1;
/** They take about 16 MiB. */
const MAX_MOVED_KEYS = 250_000;
/** They take about 40 MiB. */
const MAX_TRACKED_LINKS = 50_000;
/** The names that a stop has no time to delete become orphans, as after a crash. */
const MAX_CLOSE_RELEASE_MS = 3_000;

export class CopyRetention implements RetentionHold {
  isStandby = false;
  readonly #deps: CopyRetentionDeps;
  readonly #options: CopyRetentionOptions;
  #anchors: readonly Anchor[] = [];
  #anchorFiles: ReadonlySet<number> = new Set();
  /** By segment number. */
  readonly #moves: Map<number, Move>;
  #movedKeyCount = 0;
  /** Paths. */
  readonly #summaries = new Set<string>();
  #releasedAtMs: number;
  #isUnsaved = false;
  /** The `StoreState.revision` at which the moved keys were last looked up. */
  #checkedRevision = 0;
  #review: Promise<void> | null = null;
  #release: Promise<void> | null = null;
  #nameRelease: Promise<void> | null = null;
  #isClosed = false;

  /** Must precede the deletion of the previous process's leftovers, among which are the files that it has kept. */
  constructor(deps: CopyRetentionDeps, options: CopyRetentionOptions, saved: Retention) {
    this.#deps = deps;
    this.#options = options;
    this.#moves = new Map(saved.moves.map(({ segment, atMs }) => [segment, { atMs, keys: null }]));
    this.#releasedAtMs = saved.releasedAtMs;
    this.#setAnchors(saved.anchors);
    this.#isUnsaved = false;
    deps.retainingDisk.retains = (path) => this.#isNeeded(path);
  }

  /** The size of the kept files, which can be freed at any time. */
  get keptBytes(): number {
    return this.#deps.retainingDisk.retainedBytes;
  }

  /** For the status. Not empty if a plain copy that is made now, or was made recently, may lack objects. */
  listWarnings(): readonly string[] {
    if (!this.#isVolumeShort && !this.#isRecent(this.#releasedAtMs)) return [];
    const cause = this.#isVolumeShort
      ? 'a drive is low on space, or over 70% full if its reclaimable space counts as used'
      : 'a drive could not keep the files that they need during the last twelve hours';
    return [
      `Plain copies of the running server are unsafe, because ${cause}. Run your copy tool through ` +
        '"dht backup"; see docs/operations/backup.md#plain-copies.',
    ];
  }

  get #isVolumeShort(): boolean {
    const { space } = this.#deps;
    const { totalBytes, freeBytes, level } = space.view();
    return level !== 'ample' || space.hasDemand || totalBytes - freeBytes >= MAX_USED_FRACTION * totalBytes;
  }

  get #isOverBudget(): boolean {
    return this.keptBytes * this.#options.directoryCount >= MAX_KEPT_FRACTION * this.#deps.space.view().totalBytes;
  }

  onMove(segment: number, key: ObjectKey): void {
    const move = this.#moves.get(segment) ?? { atMs: 0, keys: [] };
    this.#moves.set(segment, move);
    move.atMs = this.#deps.clock.wallNow();
    this.#isUnsaved = true;
    if (move.keys === null || move.keys.at(-1) === key) return;
    move.keys.push(key);
    if (++this.#movedKeyCount <= MAX_MOVED_KEYS) return;
    this.#movedKeyCount -= move.keys.length;
    move.keys = null;
  }

  review(): void {
    if (this.#isClosed) return;
    if (this.#isVolumeShort) void this.giveWay();
    if (!this.isStandby) this.#nameRelease ??= this.#releaseNames().finally(() => (this.#nameRelease = null));
    // A backup tool fails on a temporary file that vanishes.
    if (this.isStandby || this.#deps.backup.isRunning) return;
    this.#review ??= this.#runReview()
      .catch((error: unknown) => {
        if (this.#isClosed || this.#anchors.length === 0) return;
        this.#deps.operatorLog.warn('Failed to keep files for plain copies', { detail: formatDiskError(error) });
        return this.giveWay();
      })
      .finally(() => (this.#review = null));
  }

  giveWay(): Promise<void> {
    if (this.#anchors.length > 0) this.#recordEarlyRelease();
    this.#setAnchors([]);
    return (this.#release ??= this.#releaseUnneeded().finally(() => (this.#release = null)));
  }

  /** Leaves the kept files, because a copy may outlast a restart. The names are known only to this process. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([this.#review, this.#release, this.#nameRelease]);
    const { clock, linkDisk } = this.#deps;
    const startedAt = clock.monotonicNow();
    while (linkDisk.linkCount > 0 && elapsedMs(startedAt, clock.monotonicNow()) < MAX_CLOSE_RELEASE_MS)
      await linkDisk.releaseOldest();
    if (this.#anchors.length > 0) await this.#save().catch(() => undefined);
  }

  async #runReview(): Promise<void> {
    this.#renewAnchors();
    await this.#forgetMoves();
    await this.#releaseUnneeded();
    await this.#summarizeSegments();
    while (this.#isOverBudget && this.#anchors.length > 0 && !this.#isInterrupted()) await this.#dropOldestSegment();
    // The file may not fit on a full volume.
    if (this.#deps.space.level === 'ample' && !this.#isInterrupted()) await this.#save();
  }

  async #releaseNames(): Promise<void> {
    const { linkDisk } = this.#deps;
    while (linkDisk.oldestLinkMs !== null && !this.#isClosed) {
      if (this.#isRecent(linkDisk.oldestLinkMs)) {
        if (linkDisk.linkCount <= MAX_TRACKED_LINKS) return;
        this.#recordEarlyRelease();
      }
      await linkDisk.releaseOldest();
    }
  }

  readonly #isInterrupted = (): boolean => this.#isClosed || this.#deps.backup.isRunning;

  #renewAnchors(): void {
    const { clock, log, state, getCheckpointPosition } = this.#deps;
    const [position, newest] = [getCheckpointPosition(), this.#anchors.at(-1)];
    if (this.#isVolumeShort || (newest !== undefined && this.#isRecent(newest.atMs))) return;
    // Every copy that is in progress began after the newest anchor was made.
    const anchors = this.#anchors.slice(-1);
    const segment = log.segments.find(position - 1)?.number ?? 0;
    if (position !== newest?.position)
      anchors.push({ atMs: clock.wallNow(), position, segment, manifest: state.index.tables.manifestBytes });
    this.#setAnchors(anchors);
  }

  #setAnchors(anchors: readonly Anchor[]): void {
    if (anchors.length === this.#anchors.length && anchors.at(-1) === this.#anchors.at(-1)) return;
    this.#anchors = anchors;
    this.#anchorFiles = new Set(anchors.flatMap(({ manifest }) => listFileNumbers(manifest, this.#options.salt)));
    this.#isUnsaved = true;
  }

  /** Costs one lookup for each deleted key, and one for each segment that stays. */
  async #forgetMoves(): Promise<void> {
    const { index, revision } = this.#deps.state;
    const mayBeDeleted = revision !== this.#checkedRevision;
    this.#checkedRevision = revision;
    const isDeleted = async (key: ObjectKey | undefined): Promise<boolean> =>
      key !== undefined && (await catchDamaged(index.hold(key, () => index.find(key)?.kind !== 'object'))) === true;
    for (const [segment, { atMs, keys }] of this.#moves) {
      for (let i = (keys?.length ?? 0) - 1; mayBeDeleted && !this.#isClosed && (await isDeleted(keys?.[i])); i--)
        // Compaction may have appended a key meanwhile, or given up the list.
        if (this.#moves.get(segment)?.keys?.splice(i, 1) !== undefined) this.#movedKeyCount--;
      if (!this.#isRecent(atMs) || this.#moves.get(segment)?.keys?.length === 0) this.#forgetMove(segment);
    }
  }

  #forgetMove(segment: number): void {
    this.#movedKeyCount -= this.#moves.get(segment)?.keys?.length ?? 0;
    this.#moves.delete(segment);
    this.#isUnsaved = true;
  }

  async #dropOldestSegment(): Promise<void> {
    const [oldest] = this.#moves.keys();
    if (oldest === undefined) return await this.giveWay();
    this.#recordEarlyRelease();
    this.#forgetMove(oldest);
    await this.#releaseUnneeded();
    await this.#summarizeSegments();
  }

  #recordEarlyRelease(): void {
    this.#releasedAtMs = this.#deps.clock.wallNow();
    this.#isUnsaved = true;
  }

  /** One twin of an index file suffices. */
  #isNeeded(path: string): boolean {
    const [oldest] = this.#anchors;
    if (oldest === undefined || !path.startsWith(`${this.#options.directory}/`)) return false;
    const segment = parseSegmentName(getName(path));
    if (segment === null) return path.endsWith('.a') && this.#anchorFiles.has(parseFileNumber(getName(path)));
    return segment >= oldest.segment || this.#moves.has(segment);
  }

  /** Never rejects. A file that cannot be deleted is tried again. */
  async #releaseUnneeded(): Promise<void> {
    const { retainingDisk, space } = this.#deps;
    const { keptBytes } = this;
    for (const path of retainingDisk.listRetained()) {
      if (this.#isNeeded(path)) continue;
      await retainingDisk.release(path).catch(() => undefined);
      this.#summaries.delete(path);
    }
    if (this.keptBytes < keptBytes) await space.measure();
  }

  async #summarizeSegments(): Promise<void> {
    for (const path of this.#deps.retainingDisk.listRetained()) {
      const number = parseSegmentName(getName(path));
      if (number !== null && !this.#moves.has(number) && !this.#summaries.has(path))
        await this.#summarize(path, number);
    }
  }

  /** Leaves a damaged segment as it is. */
  async #summarize(path: string, number: number): Promise<void> {
    const { disk, retainingDisk } = this.#deps;
    const isCanceled = (): boolean => this.#isInterrupted() || !this.#isNeeded(path);
    if (isCanceled()) return;
    const summary = await withFile(disk, path, async (file) => {
      const scan = new SegmentScan(
        { ...this.#options, minEnd: 0 },
        { number, path, isLast: false },
        file,
        await file.size(),
      );
      await scan.locate();
      // The previous process may have summarized it.
      return scan.position === null ? null : await summarizeSegment(scan, isCanceled);
    });
    if (isCanceled()) return;
    this.#summaries.add(path);
    if (summary === null) return;
    await disk.rename(await writeReplacement(disk, this.#options, summary), path);
    await retainingDisk.retain(path);
  }

  async #save(): Promise<void> {
    if (!this.#isUnsaved) return;
    this.#isUnsaved = false;
    const moves = Array.from(this.#moves, ([segment, { atMs }]) => ({ segment, atMs }));
    const retention = { anchors: this.#anchors, moves, releasedAtMs: this.#releasedAtMs };
    await writeRetention(this.#deps.disk, this.#options, retention);
  }

  /** A clock that was set back must not keep files for longer. */
  #isRecent(atMs: number): boolean {
    return atMs > 0 && Math.abs(this.#deps.clock.wallNow() - atMs) < this.#options.retentionMs;
  }
}

function getName(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1);
}
