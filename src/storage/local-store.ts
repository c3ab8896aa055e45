/**
 * A node's storage engine: a write-ahead log, an index on disk, and one file per large object body. Each key has a
 * Paxos register (promised ballot and accepted record). A change is appended to the open log batch and applied to the
 * in-memory state in one synchronous step, and resolves when that batch is durable. A read costs at most one positioned
 * disk read.
 *
 * This file opens, connects and closes the parts, which are in `store/`. See docs/internals/storage.md.
 *
 * Corrupt data is never returned. A corrupt body is marked as not stored, a corrupt record fails the read, and both are
 * reported to `onCorruption`.
 *
 * Rejected alternatives: LevelDB, LMDB and SQLite (their crash behavior cannot be simulated); one file per small object
 * (creating and fsyncing a file is twenty times slower than an append).
 *
 * Source: protocol#registers, protocol#log, R1, R6, R7.
 */
import type { BodyLimits } from '../common/domain/bodies/body-limits.ts';
import type { BodyId } from '../common/domain/ids.ts';
import { type ObjectKey } from '../common/domain/cluster/ring-position.ts';
import type { Rules } from '../common/domain/rules.ts';
import type { Clock } from '../common/ports/clock.ts';
import type { Disk, DiskLock } from '../common/ports/disk.ts';
import type { Log } from '../common/ports/log.ts';
import type { Random } from '../common/ports/random.ts';
import { resolveBackup, type BackupCopyDeps } from './backup/backup-copy.ts';
import { CopyRetention } from './backup/copy-retention.ts';
import { LinkRetainingDisk } from './backup/link-retaining-disk.ts';
import { LocalBackup } from './backup/local-backup.ts';
import { RetainingDisk } from './backup/retaining-disk.ts';
import { listAtStartup, type StartupListing } from './bodies/body-listing.ts';
import { type BodyReference } from './bodies/body-references.ts';
import { LogCache } from './log/log-cache.ts';
import { BULK_READ_TUNING, BulkReader, type BulkReadTuning } from './index/bulk-reader.ts';
import { findInlineBodies, LocalBodies } from './bodies/local-bodies.ts';
import { findSuspectKeys, removeOrigin } from './directory/copy-check.ts';
import { readRetention, type Retention } from './directory/retention-file.ts';
import { isIdentityPresent } from './directory/identity-file.ts';
import { WriteAheadLog, type LogOptions } from './log/write-ahead-log.ts';
import { getMemtableLimit, type IndexTuning } from './index/index-tables.ts';
import { closeRecovered, type OlderIndex } from './directory/store-recovery.ts';
import type { TableSet } from './tables/table-set.ts';
import { LogMaintenance, type LogMaintenanceDeps, type LogMaintenanceTuning } from './maintenance/log-maintenance.ts';
import type { ScrubTarget } from './maintenance/scrub.ts';
import type { Store, StoreTotals } from './io/store.ts';
import { PromiseCeiling } from './index/promise-ceiling.ts';
import { LogEndFile } from './directory/log-end-file.ts';
import { OwnershipMonitor } from './directory/ownership-monitor.ts';
import { SpaceGuard, type SpaceTuning } from './space/space-guard.ts';
import {
  openStoreDirectory,
  type OpenFailure,
  type StoreDirectory,
  type StoreDirectoryDeps,
} from './directory/store-directory.ts';
import type { IndexScanner } from './index/index-scanner.ts';
import { StoreState, type PinRules } from './index/store-state.ts';
import { Admission } from './store/admission.ts';
import { ChangeWriter } from './store/change-writer.ts';
import { DiscardCleaner } from './store/discard-cleaner.ts';
import { LocalBodyRepair } from './store/local-body-repair.ts';
import { LocalBodyStore } from './store/local-body-store.ts';
import { LocalNodeState, listAddresses } from './store/local-node-state.ts';
import { LocalPins } from './store/local-pins.ts';
import { LocalRegisters } from './store/local-registers.ts';
import { UnreferencedBodies } from './store/unreferenced-bodies.ts';
import { IdentityWriter } from './directory/identity-writer.ts';

export interface LocalStoreDeps extends Pick<BackupCopyDeps, 'selectRestorePoint'> {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly log: Log;
  readonly random: Random;
  /** Called once, when a write or fsync fails. The process must exit. */
  readonly onFailure: (error: unknown) => void;
  /**
   * Called when stored data is corrupt or missing. `key` is the register to repair, if any. The cause is `body` for a
   * file that was already missing at the start, which may be true of very many.
   */
  readonly onCorruption: (detail: string, key: ObjectKey | null, cause?: 'body') => void;
  /** Called once all of those have been reported. */
  readonly onInventoryComplete?: () => void;
  /** `open` begins to build the index of existing data, which can take minutes. Not called for a new directory. */
  readonly onIndexBuild?: () => void;
  /** Required to open a directory whose index has yet to be converted. */
  readonly olderIndex?: OlderIndex;
  /** A read has found damage in a body that counted as intact until now. */
  readonly onBodyDamaged?: (bodyId: BodyId) => void;
}

export interface LocalStoreOptions extends IndexTuning {
  /** Absolute path of the node's exclusive data directory. */
  readonly directory: string;
  /** The node name, `host:port`. */
  readonly name: string;
  readonly keyBits: number;
  /** Size at which a new log segment starts. A higher value means fewer files but coarser space reclamation. */
  readonly segmentBytes: number;
  /** Cache sizes for records and for inline bodies. */
  readonly recordCacheBytes: number;
  readonly bodyCacheBytes: number;
  /** Limit on staged (stored but not yet accepted) bodies, at about 200 bytes of memory each, and on pins. */
  readonly stagedBodiesMax: number;
  /** Chunk size and retention times for object bodies. */
  readonly bodies: BodyLimits;
  readonly maintenance: LogMaintenanceTuning;
  /** Settings for free space monitoring and for the ballast file, which reserves disk space for emergencies. */
  readonly space: SpaceTuning;
  /** The longest plain copy for which deleted files are kept. If absent, plain copies are not recognized either. */
  readonly retentionMs?: number;
  /** See `StoreDirectoryOptions`. */
  readonly mayRename?: boolean;
  /** Test only: makes a small store use temporary files. */
  readonly bulkRead?: BulkReadTuning;
  /** Test only: acknowledges changes before the fsync, violating R1. */
  readonly resolveBeforeSync: boolean;
  /** Test only: unlinks a body file before its replacement is durable, violating R7. */
  readonly unlinkBeforeSync: boolean;
  /** Test only: reuses the node ID after a disk wipe, violating R16. */
  readonly reuseIdAfterWipe: boolean;
  /** Test only: disables parts of C3, C8 or R17. */
  readonly rules?: PinRules & Partial<Pick<Rules, 'keepDisplaced' | 'keepLinked' | 'confirmBodies'>>;
}

/** The index's cache and memtables. */
export interface IndexMemory {
  readonly usedBytes: number;
  readonly budgetBytes: number;
}

export type OpenOutcome =
  | { readonly kind: 'opened'; readonly store: LocalStore }
  | Exclude<OpenFailure, { kind: 'corrupt' }>
  /** `addresses` lists the member addresses that could still be read from the corrupt directory. */
  | (Extract<OpenFailure, { kind: 'corrupt' }> & { readonly addresses: readonly string[] });

interface OpenStoreDeps extends LocalStoreDeps {
  /** Retains files for plain copies, and passes other deletions on to `backupDisk`. */
  readonly disk: RetainingDisk;
  readonly backupDisk: RetainingDisk;
  /** The disk of the body files, above `disk`. Only `CopyRetention` releases what it keeps. */
  readonly linkDisk: LinkRetainingDisk;
  readonly space: SpaceGuard;
  readonly savedRetention: Retention | null;
}

/** Of `stagedBodiesMax`. A displaced shard takes more memory, and two turns of the overflow are as large again. */
const DISPLACED_FRACTION = 1 / 4;

/** The tables and each later checkpoint fail with the same error. */
function reportOnce(onFailure: LocalStoreDeps['onFailure']): LocalStoreDeps['onFailure'] {
  let hasFailed = false;
  return (error) => {
    if (hasFailed) return;
    hasFailed = true;
    onFailure(error);
  };
}

function describeLog({ identity, logDirectory }: StoreDirectory): Omit<LogOptions, 'segmentBytes'> {
  const { nodeId, keyBits, logSalt } = identity;
  return { directory: logDirectory, nodeId, keyBits, salt: Buffer.from(logSalt, 'hex') };
}

export class LocalStore implements Store {
  readonly registers: LocalRegisters;
  readonly scanner: IndexScanner;
  readonly bodies: LocalBodyStore;
  readonly bodyRepair: LocalBodyRepair;
  readonly pins: LocalPins;
  readonly unreferenced: UnreferencedBodies;
  readonly node: LocalNodeState;
  readonly identity: IdentityWriter;
  readonly admission: Admission;
  readonly space: SpaceGuard;
  readonly maintenance: LogMaintenance;
  readonly backup: LocalBackup;
  readonly retention: CopyRetention | null;
  /** Whether the directory is a copy of a running node. */
  readonly isCopy: boolean;
  readonly #originId: string | undefined;
  readonly #deps: OpenStoreDeps;
  readonly #options: LocalStoreOptions;
  readonly #state: StoreState;
  readonly #lock: DiskLock;
  readonly #ownership: OwnershipMonitor;
  readonly #log: WriteAheadLog;
  readonly #logEndFile: LogEndFile;
  readonly #bodies: LocalBodies;
  readonly #changes: ChangeWriter;
  readonly #discardCleaner: DiscardCleaner;
  readonly #promiseCeiling: PromiseCeiling;
  readonly bulkReader: BulkReader;
  /** Resolves when the inventory of body files and its cleanup have ended, or have been stopped. */
  readonly whenInventoryEnds: Promise<void>;
  readonly findSuspectKeys: ScrubTarget['findSuspectKeys'];

  /** Opens and recovers the store. An unusable directory is reported in the outcome; only disk errors reject. */
  static async open(deps: LocalStoreDeps, options: LocalStoreOptions): Promise<OpenOutcome> {
    const states: StoreState['node'][] = [];
    const newState = (tables: TableSet): StoreState => {
      const state = new StoreState(options, tables);
      states.push(state.node);
      return state;
    };
    // The index tables keep the disk with which the recovery opens them.
    const backupDisk = new RetainingDisk(deps.disk);
    const disk = new RetainingDisk(backupDisk);
    const directoryDeps: StoreDirectoryDeps = {
      ...deps,
      disk,
      newState,
      resolveBackup: (identity, recovery) =>
        resolveBackup({ ...deps, newState }, options.directory, identity, recovery),
    };
    const outcome = await openStoreDirectory(directoryDeps, options);
    if (outcome.kind === 'corrupt') {
      // In a copy of a cluster, earlier addresses lead to the original.
      const [latest] = states.flatMap((node) => node.layout ?? []).sort((a, b) => b.epoch - a.epoch);
      const addresses = outcome.members ?? listAddresses(latest) ?? outcome.rejoinSeeds;
      return { ...outcome, addresses };
    }
    if (outcome.kind !== 'opened') return outcome;
    const { recovered, lock } = outcome.opened;
    try {
      const listing = await listAtStartup(deps.disk, options.directory);
      const corruptInline = await findInlineBodies(recovered.state, recovered.corruptBodies);
      const savedRetention =
        options.retentionMs === undefined ? null : await readRetention(deps.disk, describeLog(outcome.opened));
      const space = await SpaceGuard.open(
        {
          ...deps,
          random: deps.random.fork('ballast'),
          isPresent: () => isIdentityPresent(deps.disk, options.directory),
        },
        { ...options.space, directory: options.directory },
      );
      const disks = { disk, backupDisk, linkDisk: new LinkRetainingDisk(disk, deps.clock, options.directory) };
      const storeDeps = { ...deps, ...disks, space, savedRetention, onFailure: reportOnce(deps.onFailure) };
      return { kind: 'opened', store: new LocalStore(storeDeps, options, outcome.opened, listing, corruptInline) };
    } catch (error) {
      await closeRecovered(recovered);
      await lock.release();
      throw error;
    }
  }

  private constructor(
    deps: OpenStoreDeps,
    options: LocalStoreOptions,
    opened: StoreDirectory,
    listing: StartupListing,
    corruptInline: readonly BodyReference[],
  ) {
    const { identity, logDirectory, recovered } = opened;
    const { state } = recovered;
    this.#deps = deps;
    this.#options = options;
    this.#state = state;
    this.#lock = opened.lock;
    this.isCopy = opened.isCopy;
    this.#originId = opened.originId;
    this.scanner = state.scanner;
    this.space = deps.space;
    this.#logEndFile = new LogEndFile(deps.disk, options.directory, identity);
    this.#ownership = new OwnershipMonitor(deps, options.directory, identity);
    this.#promiseCeiling = new PromiseCeiling(state.node, identity.nodeId);
    this.#log = this.#createLog(opened);
    const logDeps = { ...deps, operatorLog: deps.log, log: this.#log, state, directory: options.directory };
    const recordCache = new LogCache(options.recordCacheBytes);
    this.bulkReader = new BulkReader(
      { ...logDeps, index: state.index, cache: recordCache },
      { ...(options.bulkRead ?? BULK_READ_TUNING), directory: logDirectory, bootCount: identity.bootCount },
    );
    const { retryMs } = options.space;
    this.identity = new IdentityWriter({ ...logDeps, ownership: this.#ownership, retryMs }, identity);
    const onBodyUnlinked = (bodyId: BodyId): void => this.#bodies.files.recordUnlink(bodyId);
    this.backup = new LocalBackup({ ...logDeps, disk: deps.backupDisk, identity: this.identity, onBodyUnlinked });
    this.retention = this.#createRetention(opened);
    this.maintenance = this.#createMaintenance({ ...logDeps, backup: this.backup, retention: this.retention }, opened);
    this.#bodies = this.#createBodies(opened);
    this.admission = new Admission({ ...logDeps, maintenance: this.maintenance, keyBits: options.keyBits });

    const engine = { bodies: this.#bodies, admission: this.admission, promiseCeiling: this.#promiseCeiling };
    const shared = { ...logDeps, ...engine, recordCache, options, self: identity.nodeId, rules: options.rules };
    const onLayoutAdopted = (): void => this.#onLayoutAdopted();
    this.#changes = new ChangeWriter({ ...shared, maintenance: this.maintenance, onLayoutAdopted });
    const partDeps = { ...shared, changes: this.#changes };
    this.#discardCleaner = new DiscardCleaner(partDeps);
    this.node = new LocalNodeState({ ...partDeps, identity: this.identity, originId: opened.originId });
    this.registers = new LocalRegisters(partDeps);
    this.pins = new LocalPins(partDeps);
    this.bodies = new LocalBodyStore({ ...partDeps, registers: this.registers, pins: this.pins });
    this.bodyRepair = new LocalBodyRepair({ ...partDeps, store: this });
    const bodyParts = { bodyStore: this.bodies, bodyRepair: this.bodyRepair };
    this.unreferenced = new UnreferencedBodies({ ...partDeps, ...bodyParts, logName: identity.logName });
    const replayedFrom = recovered.checkpoint?.position ?? 0;
    const copyDeps = { ...shared, index: state.index, directory: logDirectory, replayedFrom };
    const wasClosed = recovered.end.position === (identity.logEnd ?? 0);
    this.findSuspectKeys = wasClosed ? undefined : (throttle) => findSuspectKeys({ ...copyDeps, throttle });

    this.retention?.review();
    this.#startIndex();
    this.maintenance.checkpointer.deleteLeftovers();
    this.whenInventoryEnds = this.#bodies.start(listing, corruptInline);
    this.#discardCleaner.start();
  }

  #createLog(opened: StoreDirectory): WriteAheadLog {
    const { disk, onFailure, space } = this.#deps;
    return new WriteAheadLog(
      {
        disk,
        onFailure,
        onSeal: () => {
          this.node.appendPeerPositions();
          this.#changes.onSeal();
        },
        onDurable: () => this.#onDurable(),
        retryUntilSpace: (write) => space.retryUntilSpace(write),
        verifyOwnership: () => this.#ownership.verifyOwnership(),
      },
      { ...describeLog(opened), segmentBytes: space.fitSize('segment', this.#options.segmentBytes) },
      opened.recovered.segments,
      opened.recovered.end,
    );
  }

  #createRetention(opened: StoreDirectory): CopyRetention | null {
    const { disk: retainingDisk, backupDisk: disk, log: operatorLog, clock, space, savedRetention } = this.#deps;
    const {
      retentionMs = 0,
      space: { directoryCount = 1 },
    } = this.#options;
    const getCheckpointPosition = (): number => this.#log.durablePosition - this.maintenance.checkpointer.growthBytes;
    const parts = { log: this.#log, state: this.#state, backup: this.backup, getCheckpointPosition };
    const deps = { ...parts, retainingDisk, linkDisk: this.#deps.linkDisk, disk, operatorLog, clock, space };
    const options = { ...describeLog(opened), retentionMs, directoryCount };
    return savedRetention && new CopyRetention(deps, options, savedRetention);
  }

  #createMaintenance(deps: Omit<LogMaintenanceDeps, 'syncUnlinks'>, opened: StoreDirectory): LogMaintenance {
    const memtableBudgetBytes = getMemtableLimit(this.#options);
    const memtableBytesMax = this.space.fitSize('memtable', memtableBudgetBytes);
    return new LogMaintenance(
      { ...deps, syncUnlinks: () => this.#bodies.files.syncUnlinks() },
      { ...this.#options.maintenance, ...describeLog(opened), memtableBytesMax, memtableBudgetBytes },
      opened.recovered.checkpoint,
    );
  }

  #createBodies({ identity }: StoreDirectory): LocalBodies {
    const { directory, bodies, bodyCacheBytes, stagedBodiesMax, rules } = this.#options;
    return new LocalBodies(
      {
        ...this.#deps,
        disk: this.retention === null ? this.#deps.disk : this.#deps.linkDisk,
        random: this.#deps.random.fork('inventory'),
        state: this.#state,
        self: identity.nodeId,
        paceUpload: () => this.maintenance.paceUpload('file'),
        checkBacklog: () => this.maintenance.checkpointer.checkBacklog('replica'),
        clearTornWrite: () => this.identity.update({ hasTornWrite: undefined }),
        mayHaveShards: () => this.identity.current.isCoded === true && (rules?.keepPrevious ?? true),
        readLog: (position, length) => this.#log.read(position, length),
        logMark: async (record) => {
          this.#changes.apply(record, null, 'none');
          await this.#log.commit();
        },
        logBody: (record, bytes, isDeferred, origin) =>
          isDeferred
            ? this.#changes.defer(record, bytes, origin)
            : this.#changes.commit(record, bytes, record.key, origin),
      },
      {
        directory,
        bodies,
        cacheBytes: bodyCacheBytes,
        hasTornWrite: identity.hasTornWrite === true,
        displacedBodiesMax: stagedBodiesMax * DISPLACED_FRACTION,
        keepsDisplaced: rules?.keepDisplaced ?? true,
      },
    );
  }

  #startIndex(): void {
    const { index } = this.#state;
    index.logBaseEntry = (key, value) => {
      this.#log.append({ kind: 'base-entry', key, value }, null, 'none');
      // No commit follows the loss of a body, and only a commit leads to a flush.
      this.#log.deferCommit();
    };
    index.tables.start({
      verifyOwnership: () => this.#ownership.verifyOwnership(),
      getFreeBytes: () => Math.max(0, this.space.ledger.getSpareBytes('reclaim')),
      onFailure: this.#deps.onFailure,
      onDamage: (detail, isLost) =>
        this.#deps.onCorruption(isLost ? `${detail}; see docs/operations/salvage.md` : detail, null),
    });
  }

  #onLayoutAdopted(): void {
    this.backup.onLayoutAdopted();
    this.#discardCleaner.start();
  }

  #onDurable(): void {
    this.#promiseCeiling.onDurable();
    if (this.#state.node.layout?.members.length === 1) this.#logEndFile.update(this.#log.durablePosition);
    this.maintenance.onBatchDurable();
    this.node.onBatchDurable();
  }

  /**
   * Stops waiting for disk space and file descriptors. Changes that are blocked on them, now or later, fail with an
   * unknown outcome.
   */
  abortSpaceWaits(): Promise<void> {
    this.identity.stopRetrying();
    return this.space.close();
  }

  setStandby(isStandby: boolean): void {
    this.#ownership.setStandby(isStandby);
    if (this.retention !== null) this.retention.isStandby = isStandby;
  }

  async close(): Promise<void> {
    this.#discardCleaner.stop();
    // Must come first: background body work may be waiting on a change that is blocked on disk space.
    await this.abortSpaceWaits();
    await this.backup.close();
    await this.#bodies.close();
    await this.maintenance.close();
    await this.retention?.close();
    if (this.#log.failure === null) this.#changes.appendPromiseCeiling(this.#promiseCeiling.close());
    await this.#log.close();
    await this.#state.index.tables.close();
    await this.#logEndFile.close();
    // Without it, the loss of the log's end would only look like a crash, so a failure is tolerable.
    await this.#recordCleanStop().catch(() => undefined);
    await this.identity.flush();
    await this.#ownership.stop();
    await this.#lock.release();
  }

  async #recordCleanStop(): Promise<void> {
    const logEnd = this.#log.durablePosition;
    const { logEnd: previousEnd = 0, originId, rolledBackAfter, restoreId } = this.identity.current;
    // A copy that its peers have rejected, or whose restore has yet to begin, must still be recognized.
    const isUnresolved = rolledBackAfter !== undefined || (restoreId !== undefined && originId !== this.#originId);
    if (originId !== undefined && !isUnresolved) {
      await this.identity.update({ logEnd, originId: undefined });
      await removeOrigin(this.#deps.disk, this.#options.directory);
    } else if (logEnd > previousEnd) await this.identity.update({ logEnd });
  }

  /** Test only. */
  get state(): StoreState {
    return this.#state;
  }

  /** Whether part of the index is known to be lost in both copies. Requests that need it fail. */
  get hasIndexGap(): boolean {
    return this.#state.index.tables.hasLostRows;
  }

  /** Updates `hasIndexGap`, because media errors can be temporary. */
  recheckIndexGaps(): Promise<void> {
    return this.#state.index.tables.recheckLosses();
  }

  indexMemory(): IndexMemory {
    return { usedBytes: this.#state.index.tables.memoryBytes, budgetBytes: this.#options.indexBytesMax };
  }

  /** Returns the disk usage of the store, excluding bodies that are still being received. */
  diskBytes(): number {
    return (
      this.#log.bytes +
      this.maintenance.report().checkpointBytes +
      this.#bodies.sumFileBytes() +
      this.backup.retainedBytes +
      (this.retention?.keptBytes ?? 0) +
      this.space.view().ballastBytes
    );
  }

  totals(): StoreTotals {
    const totals = this.#state.getTotals();
    const missingShards = totals.missingShards + this.#bodies.marks.countCorruptShards();
    return { ...totals, missingShards, logBytes: this.#log.bytes };
  }
}
