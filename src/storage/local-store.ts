/**
 * A node's storage engine: a write-ahead log, an index on disk, and one file per large object body. Each key has a
 * Paxos register (promised ballot and accepted record). A change is appended to the open log batch and applied to the
 * in-memory state in one synchronous step, and resolves when that batch is durable. A read costs at most one positioned
 * disk read.
 *
 * Corrupt data is never returned. A corrupt body is marked as not stored, a corrupt record fails the read, and both are
 * reported to `onCorruption`.
 *
 * Rejected alternatives: LevelDB, LMDB and SQLite (their crash behavior cannot be simulated); one file per small object
 * (creating and fsyncing a file is twenty times slower than an append).
 *
 * Source: protocol#registers, protocol#log, R1, R6, R7.
 */
import { isDeepStrictEqual } from 'node:util';
import type { BodyLimits } from '../common/domain/bodies/body-limits.ts';
import { compareBallots, equalBallots, type Ballot } from '../common/domain/registers/ballot.ts';
import { getShardSize } from '../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../common/domain/errors/error-catalog.ts';
import type { BodyId, ClusterId, Epoch, NodeId } from '../common/domain/ids.ts';
import type { Layout, LayoutSlot } from '../common/domain/cluster/layout.ts';
import {
  MAX_CONTENT_TYPE_BYTES,
  MAX_EPOCH,
  MAX_META_BYTES,
  MAX_NAME_BYTES,
  MAX_RECORD_CHUNK_CRCS,
  MAX_RECORD_VALUE_BYTES,
} from '../common/domain/limits.ts';
import { isLostRecord } from '../common/domain/registers/lost-record.ts';
import type { RestoreProgress } from '../common/domain/cluster/restore.ts';
import {
  getKeyPosition,
  type ObjectKey,
  type Position,
  type TokenRange,
} from '../common/domain/cluster/ring-position.ts';
import { findPartitionKey, SYSTEM_POSITION } from '../common/domain/registers/partition.ts';
import type { Rules } from '../common/domain/rules.ts';
import { type ListedLocation, type RecordBody, type ObjectRecord } from '../common/domain/registers/stored-object.ts';
import { Sleeper } from '../common/pacing/sleeper.ts';
import type { Clock, Timer } from '../common/ports/clock.ts';
import type { Disk, DiskLock } from '../common/ports/disk.ts';
import type { Log } from '../common/ports/log.ts';
import type { Random } from '../common/ports/random.ts';
import type { InventoryStatus } from './bodies/body-inventory.ts';
import { listAtStartup, type StartupListing } from './bodies/body-listing.ts';
import { isOutOfSpace, isResourceExhausted, toBodyWriteError } from './io/disk-errors.ts';
import { getBodyPath, getStagedPath } from './bodies/body-format.ts';
import { isFullyStored, type BodyReference } from './bodies/body-references.ts';
import { readListedRecords } from './log/listed-reader.ts';
import { LogCache } from './log/log-cache.ts';
import { BODY_IN_FILE } from './log/log-format.ts';
import { BULK_READ_TUNING, BulkReader, type BulkReadTuning } from './index/bulk-reader.ts';
import { findInlineBodies, LocalBodies } from './bodies/local-bodies.ts';
import {
  isIdentityPresent,
  raiseFormat,
  type DirectoryFormat,
  writeIdentity,
  type Identity,
} from './directory/identity-file.ts';
import { WriteAheadLog } from './log/write-ahead-log.ts';
import { getMemtableLimit, type IndexTuning } from './index/index-tables.ts';
import { ALL_POSITIONS, SKIP_GAPS } from './index/key-index.ts';
import { scanSuspectBodies, type RecordLocation } from './index/range-walk.ts';
import { closeRecovered } from './directory/store-recovery.ts';
import type { TableSet } from './tables/table-set.ts';
import { listRecordKeys, type LogRecord } from './log/log-record.ts';
import { LogMaintenance, type LogMaintenanceTuning, type MaintenanceStats } from './maintenance/log-maintenance.ts';
import type {
  BodyBytes,
  BodyCheck,
  BodyIdentity,
  BodyWriter,
  DamagedChunk,
  LinkOutcome,
  LoadedRecord,
  NamedPage,
  NodeStateStore,
  PinRelease,
  WriteOrigin,
  RegisterSummary,
  RegisterStore,
  ShardPin,
  StoreTotals,
  UnreferencedBody,
} from './io/register-store.ts';
import { PromiseCeiling } from './index/promise-ceiling.ts';
import { listSetAsideDirectories, sumFileSizes } from './io/file-sizes.ts';
import { LogEndFile } from './directory/log-end-file.ts';
import { OwnershipMonitor } from './directory/ownership-monitor.ts';
import { SpaceGuard, type SpaceTuning, type SpaceView } from './space/space-guard.ts';
import { setRecordAside } from './directory/salvage/salvage-writer.ts';
import type { ScrubThrottle, VerifyResult } from './maintenance/scrub.ts';
import { openStoreDirectory, type OpenFailure, type StoreDirectory } from './directory/store-directory.ts';
import { StoreState, type PinRules } from './index/store-state.ts';
import { parseAcceptedRecord } from './log/stored-record.ts';
import { isUnreadable, readOrReport, readWithRetry, throwReadError } from './io/unreadable.ts';

export interface LocalStoreDeps {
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

export interface PinnedRecord {
  readonly name: string;
  readonly ballot: Ballot;
  readonly record: ObjectRecord | null;
}

/** How long a change waits for a commit that is expected but late. */
export const MAX_COMMIT_DELAY_MS = 50;
const DISCARD_RETRY_MS = 10_000;
/** Of `stagedBodiesMax`. A displaced shard takes more memory, and two turns of the overflow are as large again. */
const DISPLACED_FRACTION = 1 / 4;

/** Stands in for an unknown key in a `discard-body` record. */
const NO_KEY = '0'.repeat(40) as ObjectKey;

/** The tables and each later checkpoint fail with the same error. */
function reportOnce(onFailure: LocalStoreDeps['onFailure']): LocalStoreDeps['onFailure'] {
  let hasFailed = false;
  return (error) => {
    if (hasFailed) return;
    hasFailed = true;
    onFailure(error);
  };
}

function listAddresses(layout: Layout | null | undefined): readonly string[] | undefined {
  return layout?.members.map(({ advertise }) => advertise);
}

export class LocalStore implements RegisterStore, NodeStateStore {
  readonly #deps: LocalStoreDeps;
  readonly #options: LocalStoreOptions;
  readonly #state: StoreState;
  #identity: Identity;
  readonly #lock: DiskLock;
  readonly #ownership: OwnershipMonitor;
  readonly #log: WriteAheadLog;
  readonly #logEndFile: LogEndFile;
  readonly #maintenance: LogMaintenance;
  readonly #recordCache: LogCache;
  readonly #bodies: LocalBodies;
  readonly #spaceGuard: SpaceGuard;
  readonly #promiseCeiling: PromiseCeiling;
  /** The pins that have deferred a discard (C3). After a restart, the body sweeper deletes their shards instead. */
  readonly #discardedPins = new WeakSet<ShardPin>();
  /** The last update of the identity file. Never rejects. */
  #identityUpdate = Promise.resolve();
  #formatUpdate: { readonly format: DirectoryFormat; readonly done: Promise<void> } | null = null;
  #isHasLogRequested = false;
  #isDroppingDiscarded = false;
  #discardTimer: Timer | null = null;
  readonly #retrySleeper: Sleeper;
  #isClosing = false;
  /** Commits the open batch if no change does so first. */
  #commitTimer: Timer | null = null;
  /** The last layout whose members were passed to the identity file. */
  #persistedLayout: Layout | null = null;
  /** Peers whose last known log position has changed since the previous batch. */
  readonly #dirtyPeers = new Set<NodeId>();
  readonly bulkReader: BulkReader;
  readonly recoveredPosition: number;
  /** The wall clock of the previous process at about its last log write, in Unix milliseconds, or Infinity. */
  readonly recoveredBatchMs: number;
  /** Resolves when the inventory of body files and its cleanup have ended, or have been stopped. */
  readonly whenInventoryEnds: Promise<void>;

  /** Opens and recovers the store. An unusable directory is reported in the outcome; only disk errors reject. */
  static async open(deps: LocalStoreDeps, options: LocalStoreOptions): Promise<OpenOutcome> {
    const states: StoreState['node'][] = [];
    const newState = (tables: TableSet): StoreState => {
      const state = new StoreState(options, tables);
      states.push(state.node);
      return state;
    };
    const outcome = await openStoreDirectory({ ...deps, newState }, options);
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
      const space = await SpaceGuard.open(
        {
          ...deps,
          random: deps.random.fork('ballast'),
          isPresent: () => isIdentityPresent(deps.disk, options.directory),
        },
        { ...options.space, directory: options.directory },
      );
      const storeDeps = { ...deps, onFailure: reportOnce(deps.onFailure) };
      return {
        kind: 'opened',
        store: new LocalStore(storeDeps, options, outcome.opened, listing, corruptInline, space),
      };
    } catch (error) {
      await closeRecovered(recovered);
      await lock.release();
      throw error;
    }
  }
  #onAccept: ((key: ObjectKey, name: string) => void) | null = null;

  private constructor(
    deps: LocalStoreDeps,
    options: LocalStoreOptions,
    storeDirectory: StoreDirectory,
    listing: StartupListing,
    corruptInline: readonly BodyReference[],
    space: SpaceGuard,
  ) {
    const { identity, lock, logDirectory, recovered } = storeDirectory;
    const { state, segments, end } = recovered;
    const salt = Buffer.from(identity.logSalt, 'hex');
    this.#deps = deps;
    this.#options = options;
    this.#state = state;
    this.#identity = identity;
    this.#lock = lock;
    this.#retrySleeper = new Sleeper(deps.clock);
    this.#logEndFile = new LogEndFile(deps.disk, options.directory, identity);
    this.#ownership = new OwnershipMonitor(deps, options.directory, identity);
    const verifyOwnership = (): Promise<void> => this.#ownership.verifyOwnership();
    this.#spaceGuard = space;
    this.#recordCache = new LogCache(options.recordCacheBytes);
    this.recoveredPosition = end.position;
    this.recoveredBatchMs = state.node.lastBatchMs;
    this.#promiseCeiling = new PromiseCeiling(state.node, identity.nodeId);
    this.#log = new WriteAheadLog(
      {
        disk: deps.disk,
        onFailure: deps.onFailure,
        onSeal: () => {
          this.#commitTimer?.cancel();
          this.#commitTimer = null;
          this.#appendPeerPositions();
          this.#appendPromiseCeiling(this.#promiseCeiling.getNextCeiling(deps.clock.wallNow()));
        },
        onDurable: () => {
          this.#onDurable();
        },
        retryUntilSpace: (write) => space.retryUntilSpace(write),
        verifyOwnership,
      },
      {
        directory: logDirectory,
        nodeId: identity.nodeId,
        keyBits: identity.keyBits,
        salt,
        segmentBytes: space.fitSize('segment', options.segmentBytes),
      },
      segments,
      end,
    );
    this.bulkReader = new BulkReader(
      { ...deps, index: state.index, log: this.#log, cache: this.#recordCache, space },
      { ...(options.bulkRead ?? BULK_READ_TUNING), directory: logDirectory, bootCount: identity.bootCount },
    );
    this.#maintenance = new LogMaintenance(
      {
        ...deps,
        operatorLog: deps.log,
        log: this.#log,
        state,
        syncUnlinks: () => this.#bodies.syncUnlinks(),
        waitUnlessStalled: (work) => space.waitUnlessStalled(work),
        space,
        onCorruption: deps.onCorruption,
      },
      {
        ...options.maintenance,
        directory: logDirectory,
        nodeId: identity.nodeId,
        keyBits: identity.keyBits,
        salt,
        memtableBytesMax: space.fitSize('memtable', getMemtableLimit(options)),
        memtableBudgetBytes: getMemtableLimit(options),
      },
      recovered.checkpoint,
    );
    this.#bodies = new LocalBodies(
      {
        disk: deps.disk,
        clock: deps.clock,
        log: deps.log,
        random: deps.random.fork('inventory'),
        state,
        self: identity.nodeId,
        onFailure: deps.onFailure,
        onOutOfSpace: (detail) => {
          space.recordRejection(detail);
        },
        onCorruption: deps.onCorruption,
        onBodyDamaged: (bodyId) => deps.onBodyDamaged?.(bodyId),
        onInventoryComplete: () => deps.onInventoryComplete?.(),
        checkBacklog: () => this.#maintenance.checkpointer.checkBacklog('replica'),
        clearTornWrite: () => this.#updateIdentity({ hasTornWrite: undefined }),
        mayHaveShards: () => this.#identity.isCoded === true && (options.rules?.keepPrevious ?? true),
        readLog: (position, length) => this.#log.read(position, length),
        logMark: async (record) => {
          this.#apply(record, null, 'none');
          await this.#log.commit();
        },
        logBodyFile: (record, isDeferred) =>
          isDeferred ? this.#deferChange(record) : this.#commitChange(record, null, record.key),
      },
      {
        directory: options.directory,
        bodies: options.bodies,
        cacheBytes: options.bodyCacheBytes,
        hasTornWrite: identity.hasTornWrite === true,
        displacedBodiesMax: options.stagedBodiesMax * DISPLACED_FRACTION,
        keepsDisplaced: options.rules?.keepDisplaced ?? true,
      },
    );
    this.#startIndex();
    this.#maintenance.checkpointer.deleteLeftovers();
    this.whenInventoryEnds = this.#bodies.start(listing, corruptInline);
    space.setReclaimer(this.#maintenance);
    this.#dropDiscarded();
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
      getFreeBytes: () => Math.max(0, this.#spaceGuard.freeBytes - this.#maintenance.claimedBytes),
      onFailure: this.#deps.onFailure,
      onDamage: (detail, isLost) =>
        this.#deps.onCorruption(isLost ? `${detail}; see docs/operations/salvage.md` : detail, null),
    });
  }

  /** Removes the rows of discarded registers in the background, unless that is in progress. */
  #dropDiscarded(): void {
    const { clock, log } = this.#deps;
    if (this.#isDroppingDiscarded || this.#isClosing || this.#state.index.discards.spans.length === 0) return;
    this.#isDroppingDiscarded = true;
    const repeat = (): void => {
      this.#isDroppingDiscarded = false;
      this.#dropDiscarded();
    };
    const commit = (record: LogRecord): Promise<void> =>
      this.hold(listRecordKeys(record), () => this.#commitChange(record, null, 'none'));
    const retryLater = (): void => {
      if (!this.#isClosing) this.#discardTimer = clock.after(DISCARD_RETRY_MS, repeat);
    };
    // The sweeper cannot delete the shard of a hidden row, and catch-up may need its space.
    const mayDefer = this.spaceView().level === 'ample';
    this.#state.dropDiscarded(commit, mayDefer).then(
      (isComplete) => (isComplete ? repeat() : retryLater()),
      (error: unknown) => {
        if (this.#isClosing || this.#log.failure !== null) return;
        log.warn('Failed to remove discarded registers from the index; retrying', { detail: String(error) });
        retryLater();
      },
    );
  }

  /** The member addresses to contact if this node has discarded its data and taken a new ID. Otherwise empty. */
  get rejoinSeeds(): readonly string[] {
    return this.#identity.rejoinSeeds;
  }

  /** The members' addresses, which are newer than the layout if a salvage has lost layouts. */
  get memberAddresses(): readonly string[] {
    return this.#identity.members ?? listAddresses(this.layout()) ?? [];
  }

  /** Whether the node's cluster has, or has ever had, other members. */
  get hasHadPeers(): boolean {
    return this.#identity.hasShrunk === true || this.memberAddresses.length > 1;
  }

  #onDurable(): void {
    this.#promiseCeiling.onDurable();
    if (this.#state.node.layout?.members.length === 1) this.#logEndFile.update(this.#log.durablePosition);
    this.#maintenance.onBatchDurable();
    if (!this.#identity.hasLog && !this.#isHasLogRequested) this.#persistHasLog();
    if (this.layout() !== this.#persistedLayout && this.rolledBackAfter === null) this.#persistMembers();
  }

  /** Sets `hasLog` in the identity file, after which a missing log is treated as corruption. */
  #persistHasLog(): void {
    this.#isHasLogRequested = true;
    this.#updateIdentityInBackground({ hasLog: true });
  }

  #persistMembers(): void {
    const previous = listAddresses(this.#persistedLayout) ?? this.#identity.members;
    this.#persistedLayout = this.layout();
    const members = listAddresses(this.#persistedLayout);
    if (members?.join() === previous?.join()) return;
    const hasShrunk = members?.length === 1 && ((previous?.length ?? 0) > 1 || this.hasHadPeers);
    this.#updateIdentityInBackground({ members, ...(hasShrunk && { hasShrunk }) });
  }

  #updateIdentityInBackground(changes: Partial<Identity>): void {
    this.#updateIdentity(changes).catch((error: unknown) => {
      this.#deps.log.warn('Failed to update the identity file; will retry at the next startup', {
        detail: String(error),
      });
    });
  }

  /** Rewrites the identity file after any earlier update. */
  #updateIdentity(changes: Partial<Identity>): Promise<void> {
    const update = this.#identityUpdate.then(async () => {
      const identity = { ...this.#identity, ...changes };
      await this.retryWhileExhausted(async () => {
        await this.#ownership.verifyOwnership();
        await writeIdentity(this.#deps.disk, this.#options.directory, identity);
      });
      this.#identity = identity;
    });
    this.#identityUpdate = update.catch(() => undefined);
    return update;
  }

  /** Repeats an idempotent write of a state file while file descriptors or memory are exhausted, as the log does. */
  async retryWhileExhausted(write: () => Promise<void>): Promise<void> {
    for (let isFirst = true; ; isFirst = false) {
      try {
        return await write();
      } catch (error) {
        if (!isResourceExhausted(error) || this.#retrySleeper.isStopped) throw error;
        if (isFirst) this.#deps.log.warn('Failed to write a state file; retrying', { detail: String(error) });
      }
      await this.#retrySleeper.wait(this.#options.space.retryMs);
    }
  }

  /**
   * Stops waiting for disk space and file descriptors. Changes that are blocked on them, now or later, fail with an
   * unknown outcome.
   */
  abortSpaceWaits(): Promise<void> {
    this.#retrySleeper.stop();
    return this.#spaceGuard.close();
  }

  setStandby(isStandby: boolean): void {
    this.#ownership.setStandby(isStandby);
  }

  async close(): Promise<void> {
    this.#isClosing = true;
    this.#discardTimer?.cancel();
    // Must come first: background body work may be waiting on a change that is blocked on disk space.
    await this.abortSpaceWaits();
    await this.#bodies.close();
    await this.#maintenance.close();
    if (this.#log.failure === null) this.#appendPromiseCeiling(this.#promiseCeiling.close());
    await this.#log.close();
    await this.#state.index.tables.close();
    await this.#logEndFile.close();
    // Without it, the loss of the log's end would only look like a crash, so a failure is tolerable.
    const logEnd = this.#log.durablePosition;
    if (logEnd > (this.#identity.logEnd ?? 0)) await this.#updateIdentity({ logEnd }).catch(() => undefined);
    await this.#identityUpdate;
    await this.#ownership.stop();
    await this.#lock.release();
  }

  /** Test only. */
  get state(): StoreState {
    return this.#state;
  }

  hold<T>(keys: ObjectKey | readonly ObjectKey[], run: () => T | Promise<T>): Promise<T> {
    return this.#state.index.hold(keys, run);
  }

  /** A method that reads the index only in its first step can rely on its caller's hold, which saves a promise. */
  #isHeld(key: ObjectKey): boolean {
    return this.#state.index.isHeld(key);
  }

  readSummary(key: ObjectKey): Promise<RegisterSummary | null> {
    return this.hold(key, () => this.getSummary(key));
  }

  getSummary(key: ObjectKey): RegisterSummary | null {
    return this.#state.getSummary(key);
  }

  watermark(key: ObjectKey): Ballot {
    return this.#state.getWatermark(key);
  }

  get recoveredPromiseCeiling(): Ballot {
    return this.#state.node.recoveredPromiseCeiling;
  }

  async load(key: ObjectKey, summary: RegisterSummary): Promise<LoadedRecord | null> {
    if (summary.kind === 'none') return null;
    if (!this.#isHeld(key)) return this.hold(key, () => this.load(key, summary));
    return await this.#loadAt(key, this.#locateRecord(key, summary));
  }

  loadListed(entries: readonly (ListedLocation | null)[]): Promise<(ObjectRecord | null)[]> {
    return readListedRecords(this.#log, this.#recordCache, entries, (entry) => this.#loadListedAlone(entry));
  }

  async #loadListedAlone({ key, recordAt, recordBytes }: ListedLocation): Promise<LoadedRecord | null> {
    const loaded = await this.#loadAt(key, { position: recordAt, bytes: recordBytes });
    if (loaded !== null) return loaded;
    return await this.hold(key, () => {
      const summary = this.getSummary(key);
      return summary && this.load(key, summary);
    });
  }

  async #loadAt(key: ObjectKey, { position, bytes }: RecordLocation): Promise<LoadedRecord | null> {
    const cached = this.#recordCache.view(position);
    const cachedRecord = cached === null ? null : parseAcceptedRecord(cached, bytes);
    if (cachedRecord !== null) return cachedRecord;
    if (!this.#log.contains(position)) return null;
    const stored = await readOrReport(
      () => this.#log.read(position, bytes),
      () => this.#deps.onCorruption(`the record at log position ${position} is unreadable`, key),
    ).catch(throwReadError);
    const loaded = parseAcceptedRecord(stored, bytes);
    if (loaded === null) {
      this.#deps.onCorruption(`checksum mismatch in the record at log position ${position}`, key);
      throw new DhtError('DHT_ERR_DATA_DAMAGED', `checksum mismatch in the record at log position ${position}`);
    }
    this.#recordCache.put(position, stored);
    return loaded;
  }

  /** Returns the next key after `after` (the first key if null), or null if there is none. */
  async findNextKey(after: ObjectKey | null): Promise<ObjectKey | null> {
    let next: ObjectKey | null = null;
    const visit = ({ key }: { readonly key: ObjectKey }): 'stop' => {
      next = key;
      return 'stop';
    };
    await this.#state.index.walk(ALL_POSITIONS, after, visit, SKIP_GAPS);
    return next;
  }

  /** Verifies the register's record and body on disk, bypassing the caches. Reports any corruption. */
  verify(key: ObjectKey, throttle: ScrubThrottle): Promise<VerifyResult> {
    return this.hold(key, () => this.#verify(key, throttle));
  }

  async #verify(key: ObjectKey, throttle: ScrubThrottle): Promise<VerifyResult> {
    const entry = this.#state.index.find(key);
    if (entry === null || entry.kind === 'none') return { bytes: 0, isIntact: true };
    const { recordAt, recordBytes, bodyId } = entry;
    const isUnchanged = (): boolean => {
      const current = this.#state.index.find(key);
      return current !== null && current.recordAt === recordAt && equalBallots(current.accepted, entry.accepted);
    };
    const stored = this.#log.contains(recordAt)
      ? await readWithRetry(() => this.#log.read(recordAt, recordBytes), throttle)
      : null;
    const loaded = stored === null ? null : parseAcceptedRecord(stored, recordBytes);
    if (loaded === null) {
      if (!isUnchanged()) return { bytes: recordBytes, isIntact: true };
      this.#recordCache.delete(recordAt);
      this.#deps.onCorruption(`checksum mismatch in the record at log position ${recordAt}`, null);
      return { bytes: recordBytes, isIntact: false };
    }
    if (isLostRecord(loaded.record)) return { bytes: recordBytes, isIntact: !isUnchanged() };
    if (loaded.record.kind !== 'object' || bodyId === null) return { bytes: recordBytes, isIntact: true };
    const isIntact = await this.#bodies.verify(key, loaded.record.body, throttle);
    const bodyBytes = getShardSize(entry.size, entry.shard?.dataShards);
    return { bytes: recordBytes + bodyBytes, isIntact: isIntact || !isUnchanged() };
  }

  async setAsideIfCorrupt(key: ObjectKey): Promise<boolean> {
    if (!this.#isHeld(key)) return this.hold(key, () => this.setAsideIfCorrupt(key)).catch(() => false);
    const entry = this.#state.index.find(key);
    if (entry?.kind !== 'object') return true;
    const { recordAt, recordBytes } = entry;
    if (!this.#log.contains(recordAt)) return true;
    try {
      const read = (): Promise<Buffer> => this.#log.read(recordAt, recordBytes);
      const bytes = await readWithRetry(read, () => Promise.resolve());
      if (bytes === null || parseAcceptedRecord(bytes, recordBytes) !== null) return true;
      await setRecordAside(this.#deps.disk, this.#options.directory, `${key}-${recordAt}`, bytes);
      this.#deps.log.warn('Set aside a corrupt record that this node no longer replicates', { key });
      return true;
    } catch {
      return false;
    }
  }

  /** Returns the object name of an accepted register, even if its record is unreadable. */
  findName(key: ObjectKey): Promise<string | null> {
    return this.hold(key, () => this.#state.index.findName(key));
  }

  describeBody(key: ObjectKey, bodyId: BodyId): Promise<RecordBody | null> {
    return this.hold(key, () => this.#bodies.describe(key, bodyId)).catch(throwReadError);
  }

  whenDurable(key: ObjectKey): Promise<void> {
    return this.#options.resolveBeforeSync ? Promise.resolve() : this.#log.whenDurable(key);
  }

  isKeyDurable(key: ObjectKey): boolean {
    return this.#options.resolveBeforeSync || this.#log.isKeyDurable(key);
  }

  waitForFlush(): Promise<void> {
    return this.#options.resolveBeforeSync ? Promise.resolve() : this.#log.commit();
  }

  hasBody(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#bodies.has(key, bodyId) || this.#state.hasEmptyBody(key, bodyId);
  }

  confirmBody(key: ObjectKey, bodyId: BodyId): Promise<void> | null {
    if (!this.#isUnconfirmed({ key, bodyId })) return null;
    return this.#bodies.inventory.confirm(key, bodyId).catch(throwReadError);
  }

  #isUnconfirmed({ key, bodyId }: BodyReference): boolean {
    return this.isTakingInventory && this.#bodies.inventory.isUnconfirmed(key, bodyId);
  }

  /** Whether files may be missing without this store knowing (R17). */
  get isTakingInventory(): boolean {
    return !this.#bodies.inventory.isComplete && this.#options.rules?.confirmBodies !== false;
  }

  get inventoryStatus(): InventoryStatus | null {
    return this.isTakingInventory ? this.#bodies.inventory.status : null;
  }

  readBody(key: ObjectKey, bodyId: BodyId, offset: number, length: number, size?: number): Promise<BodyBytes | null> {
    return this.hold(key, () => this.#bodies.readAnyLink(key, bodyId, offset, length, size)).catch(throwReadError);
  }

  isBodyCached(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#bodies.isCached(key, bodyId);
  }

  hasPartialBody(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#bodies.hasPartial(key, bodyId);
  }

  async hasDamagedVersion(key: ObjectKey): Promise<boolean> {
    const isDamaged = (body: BodyReference): boolean =>
      this.#isUnconfirmed(body) || (this.#mayNeedRemains() && this.#needsRemains(body));
    return (this.isTakingInventory || this.#mayNeedRemains()) && this.#bodies.references.hasVersion(key, isDamaged);
  }

  mayLackBodies(areSlotsChecked = false): boolean {
    if (areSlotsChecked) return this.#bodies.hasDamage();
    // Whether a shard counts as stored depends on the layout, so no counter covers it.
    return this.#bodies.hasDamage() || this.#state.index.totals.fileBodies.some(({ count }, k) => count > 0 && k > 1);
  }

  scanSuspectBodies(after: ObjectKey | null, maxScanned: number): ReturnType<RegisterStore['scanSuspectBodies']> {
    return scanSuspectBodies(this.#state.index, after, maxScanned, (key, entry) => this.#bodies.isSuspect(key, entry));
  }

  /** Spares a healthy node the scan of an object's versions. */
  #mayNeedRemains(): boolean {
    if (this.#options.rules?.keepLinked === false) return false;
    const memberCount = this.layout()?.members.length ?? Infinity;
    return (
      this.#bodies.hasDamage() ||
      this.#state.index.totals.fileBodies.some(({ count }, k) => count > 0 && k > memberCount)
    );
  }

  #needsRemains(body: BodyReference): boolean {
    return !isFullyStored(this, this.layout(), body);
  }

  /**
   * Offers what this node has of `source` under the ID of `link`, which has the same data and is damaged on some
   * replica. Disk errors propagate.
   *
   * @returns False if `source` is only another name of the link's file, so that deleting it loses nothing.
   */
  shareRemains(source: UnreferencedBody, link: BodyReference): Promise<boolean> {
    const key = source.key ?? link.key;
    return this.hold([key, link.key], () => this.#bodies.shareRemains({ key, bodyId: source.bodyId }, link));
  }

  listDisplacedShards(bodyId: BodyId): Promise<readonly number[]> {
    return this.#bodies.displaced.listIndexes(bodyId).catch(throwReadError);
  }

  readDisplacedShard(...args: Parameters<RegisterStore['readDisplacedShard']>): Promise<BodyBytes | null> {
    return this.#bodies.readDisplaced(...args).catch(throwReadError);
  }

  readDamagedDisplacedChunk(...args: Parameters<RegisterStore['readDisplacedShard']>): Promise<DamagedChunk | null> {
    return this.#bodies.readDamagedDisplaced(...args).catch(throwReadError);
  }

  /**
   * Returns the bodies that have displaced shards, if an accepted record references them. If there are many, each call
   * moves on to others, and so does `listUnreferenced`.
   */
  async findDisplacedBodies(): Promise<readonly BodyReference[]> {
    const { displaced } = this.#bodies;
    await displaced.advanceOverflow();
    const references = await this.#bodies.references.find(displaced.listBodies());
    for (const { bodyId, key } of references) displaced.setKey(bodyId, key);
    return references;
  }

  /** The caller must have shown that they are spare (C8). Disk errors propagate. */
  dropDisplacedShards(bodyId: BodyId, indexes: readonly number[]): Promise<void> {
    return this.#bodies.displaced.drop(bodyId, indexes);
  }

  expectBodyRead(bodyId: BodyId): void {
    this.#bodies.expectRead(bodyId);
  }

  invalidateBodyHandle(key: ObjectKey, bodyId: BodyId): void {
    this.#bodies.invalidateHandle(key, bodyId);
  }

  markWrongShard(key: ObjectKey, bodyId: BodyId): void {
    this.#bodies.markWrongShard(key, bodyId);
  }

  readDamagedChunk(key: ObjectKey, bodyId: BodyId, offset: number, length: number): Promise<DamagedChunk | null> {
    return this.hold(key, () => this.#bodies.readDamaged(key, bodyId, offset, length)).catch(throwReadError);
  }

  scan(...args: Parameters<RegisterStore['scan']>): ReturnType<RegisterStore['scan']> {
    return this.#state.scan(...args);
  }

  get revision(): number {
    return this.#state.revision;
  }

  walkNames(...args: Parameters<RegisterStore['walkNames']>): ReturnType<RegisterStore['walkNames']> {
    return this.#state.walkNames(...args);
  }

  scanNames(...args: Parameters<RegisterStore['scanNames']>): ReturnType<RegisterStore['scanNames']> {
    return this.#state.scanNames(...args);
  }

  scanWork(afterName: string | null, limit: number): Promise<NamedPage> {
    return this.#state.scanWork(afterName, limit);
  }

  subscribeToWork(listener: () => void): () => void {
    return this.#state.subscribeToWork(listener);
  }

  getRangeWatermark(range: TokenRange): Ballot {
    return this.#state.getRangeWatermark(range);
  }

  digests(ranges: readonly TokenRange[], page: number | null): Promise<Uint32Array> {
    return this.#state.digests(ranges, page);
  }

  countObjects(ranges: readonly TokenRange[]): Promise<number> {
    return this.#state.countObjects(ranges);
  }

  checkCapacity(origin: WriteOrigin): DhtError | null {
    return this.#spaceGuard.checkCapacity(origin) ?? this.#maintenance.checkpointer.checkBacklog(origin);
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

  /** @see SpaceGuard.releaseBallast */
  releaseBallast(): Promise<boolean> {
    return this.#spaceGuard.releaseBallast();
  }

  spaceView(): SpaceView {
    return this.#spaceGuard.view();
  }

  /** The log's garbage, which is the most that compaction could free. */
  get reclaimableBytes(): number {
    return Math.max(0, this.#maintenance.garbageBytes);
  }

  get isReserveExhausted(): boolean {
    return this.#spaceGuard.isReserveExhausted;
  }

  scanTombstones(
    range: TokenRange,
    after: ObjectKey | null,
    maxScanned: number,
  ): ReturnType<RegisterStore['scanTombstones']> {
    return this.#state.scanTombstones(range, after, maxScanned);
  }

  /** Returns the disk usage of the store, excluding bodies that are still being received. */
  diskBytes(): number {
    return (
      this.#log.bytes +
      this.#maintenance.report().checkpointBytes +
      this.#bodies.sumFileBytes() +
      this.#spaceGuard.view().ballastBytes
    );
  }

  totals(): StoreTotals {
    const totals = this.#state.getTotals();
    const missingShards = totals.missingShards + this.#bodies.countCorruptShards();
    return { ...totals, missingShards, logBytes: this.#log.bytes };
  }

  /** Requests a checkpoint, for example after a repair so that recovery will not replay the corrupt data. */
  requestCheckpoint(): void {
    this.#maintenance.requestCheckpoint();
  }

  /** Verifies the checkpoint files and replaces corrupt ones. Returns false if any was corrupt. */
  verifyCheckpoints(throttle: () => Promise<void>): Promise<boolean> {
    return this.#maintenance.verify(throttle);
  }

  maintenanceStats(): MaintenanceStats {
    return this.#maintenance.report();
  }

  promise(
    key: ObjectKey,
    name: string,
    ballot: Ballot,
    body: { readonly bodyId: BodyId; readonly bytes: Buffer } | null,
    origin: WriteOrigin = 'replica',
  ): Promise<void> {
    if (!this.#isHeld(key)) return this.hold(key, () => this.promise(key, name, ballot, body, origin));
    const staged = body !== null && this.#state.hasAcceptedBody(key, body.bodyId) ? null : body;
    const record = { kind: 'promise', key, name, ballot, staged: staged?.bodyId ?? null } as const;
    if (!this.#promiseCeiling.covers(ballot)) return this.#commitChange(record, staged?.bytes ?? null, key, origin);
    // This promise needs no fsync: after a crash, every ballot up to the durable ceiling counts as promised (R1).
    try {
      this.#apply(record, staged?.bytes ?? null, 'none', origin);
    } catch (error) {
      return Promise.reject(error as Error);
    }
    this.#log.deferCommit();
    return this.whenDurable(key);
  }

  accept(
    key: ObjectKey,
    name: string,
    ballot: Ballot,
    record: ObjectRecord,
    origin: WriteOrigin = 'replica',
    joinsNextCommit = false,
  ): Promise<void> {
    if (!this.#isHeld(key))
      return this.hold(key, () => this.accept(key, name, ballot, record, origin, joinsNextCommit));
    const location = record.kind === 'object' ? this.#bodies.locate(key, record.body.bodyId) : null;
    const bodyAt = location?.at ?? 0;
    if (record.kind === 'object' && record.body.dataShards !== undefined)
      this.#bodies.displaced.setKey(record.body.bodyId, key);
    const commit = this.#commitChange(
      { kind: 'accept', key, name, ballot, bodyAt, shard: location?.shard, record },
      null,
      key,
      origin,
      joinsNextCommit,
    );
    this.#onAccept?.(key, name);
    if (isLostRecord(record)) this.#deps.onCorruption('a rebalance moved a lost record here', key);
    return commit;
  }

  /** Sets the function that is called after each `accept` has been applied to the index, or has been rejected. */
  setAcceptListener(listener: (key: ObjectKey, name: string) => void): void {
    this.#onAccept = listener;
  }

  stage(key: ObjectKey, bodyId: BodyId, bytes: Buffer, origin: WriteOrigin = 'replica'): Promise<void> {
    if (!this.#isHeld(key)) return this.hold(key, () => this.stage(key, bodyId, bytes, origin));
    // A PREPARE can arrive after repair has copied its record. The sweeper could not remove a second copy.
    if (this.#state.hasAcceptedBody(key, bodyId) && this.hasBody(key, bodyId)) return this.whenDurable(key);
    return this.#commitChange({ kind: 'stage', key, bodyId }, bytes, key, origin);
  }

  linkBody(...args: Parameters<RegisterStore['linkBody']>): Promise<LinkOutcome> {
    const [key, sourceKey, , newBodyId] = args;
    return this.#bodies.links.share(newBodyId, () => this.hold([key, sourceKey], () => this.#linkBody(...args)));
  }

  async #linkBody(
    key: ObjectKey,
    sourceKey: ObjectKey,
    sourceBodyId: BodyId,
    newBodyId: BodyId,
    origin: WriteOrigin = 'replica',
  ): Promise<LinkOutcome> {
    const confirming = this.confirmBody(key, newBodyId);
    if (confirming !== null) await confirming;
    if (this.#bodies.locate(key, newBodyId) === null) {
      const rejection = this.#log.failure ?? this.#checkAdmission(true, origin);
      if (rejection !== null) throw rejection;
      const link = (): Promise<LinkOutcome> => this.#bodies.links.link(key, sourceKey, sourceBodyId, newBodyId);
      const outcome = await this.#runWithReserve(origin, link).catch((error: unknown) => {
        throw toBodyWriteError(error);
      });
      if (outcome !== 'stored') return outcome;
    }
    // An earlier call or a download may have staged the body, in a batch that is still in flight.
    await this.whenDurable(key);
    return 'stored';
  }

  async linkIdenticalBody(
    key: ObjectKey,
    body: BodyIdentity,
    origin: WriteOrigin = 'replica',
  ): Promise<boolean | 'busy'> {
    const failure = body.dataShards === undefined ? false : 'busy';
    if ((this.#log.failure ?? this.#checkAdmission(true, origin)) !== null) return failure;
    // A retry cannot get past a bad sector.
    return this.hold(key, () => this.#bodies.links.linkIdentical(key, body)).catch((error: unknown) =>
      isUnreadable(error) ? false : failure,
    );
  }

  async linkPartialBody(key: ObjectKey, body: BodyIdentity, origin: WriteOrigin = 'replica'): Promise<void> {
    if ((this.#log.failure ?? this.#checkAdmission(true, origin)) === null)
      await this.hold(key, () => this.#bodies.links.linkPartial(key, body)).catch(() => undefined);
  }

  /** Runs a file operation. If it is out of space but helps to free some, releases ballast and runs it again. */
  async #runWithReserve<T>(origin: WriteOrigin, operation: () => Promise<T>): Promise<T> {
    try {
      return await operation();
    } catch (error) {
      if (origin !== 'frees-space' || !isOutOfSpace(error) || !(await this.#spaceGuard.releaseBallast())) throw error;
      return this.#runWithReserve(origin, operation);
    }
  }

  async discardBody(key: ObjectKey, bodyId: BodyId): Promise<void> {
    // The coordinator needs only a quorum of links, so its discard can overtake the link on a slow replica.
    await this.#bodies.links.waitForLink(bodyId);
    await this.hold(key, async () => {
      const pin = this.getPin(bodyId);
      if (pin?.key === key) this.#discardedPins.add(pin);
      if (this.#state.isDiscardable(key, bodyId))
        await this.#commitChange({ kind: 'discard-body', key, bodyId }, null, key);
    });
  }

  pinShard(key: ObjectKey, name: string, bodyId: BodyId): Promise<void> | null {
    if (!this.#bodies.has(key, bodyId)) return null;
    const pin = this.#state.buildPin(this.nodeId, key, name, bodyId, this.#deps.clock.monotonicNow());
    return pin && this.#commitChange(pin, null, key);
  }

  releasePin(key: ObjectKey, bodyId: BodyId, release: PinRelease): Promise<void> {
    const pin = this.getPin(bodyId);
    if (pin?.key !== key) return Promise.resolve();
    if (!this.#isHeld(key)) return this.hold(key, () => this.releasePin(key, bodyId, release));
    // Only a shard can outlive its pin.
    if (pin.shard === undefined) return this.#commitChange({ kind: 'discard-body', key, bodyId }, null, 'none');
    const isDiscarded = release === 'unpin' && this.#discardedPins.has(pin);
    const record = { kind: 'release-pin', key, bodyId, release: isDiscarded ? 'delete' : release } as const;
    return this.#commitChange(record, null, 'none');
  }

  listPins(): Iterable<ShardPin> {
    return this.#state.listPins();
  }

  getPin(bodyId: BodyId): ShardPin | null {
    return this.#state.getPin(bodyId);
  }

  /**
   * Returns the newest pinned record of the key whose ballot is below the given one (C9), or null if there is none.
   * `record` is null if it is corrupt. Its body can be read like a staged one.
   *
   * @throws DhtError if a read fails but the record may be intact.
   */
  async loadPinnedRecord(key: ObjectKey, below: Ballot, bound?: 'inclusive'): Promise<PinnedRecord | null> {
    const limit = bound === 'inclusive' ? 1 : 0;
    const pin = this.#state.listPinnedRecords(key).find(({ ballot }) => compareBallots(ballot, below) < limit);
    if (pin === undefined) return null;
    const { name, ballot, recordAt, recordBytes } = pin;
    const stored = this.#log.contains(recordAt)
      ? await readWithRetry(() => this.#log.read(recordAt, recordBytes)).catch(throwReadError)
      : null;
    return { name, ballot, record: (stored && parseAcceptedRecord(stored, recordBytes))?.record ?? null };
  }

  getPinnedName(key: ObjectKey): string | null {
    return this.#state.getPinnedName(key);
  }

  get pinsMax(): number {
    return this.#state.pinsMax;
  }

  setPinListener(listener: () => void): void {
    this.#state.onPin = listener;
  }

  /**
   * Returns the staged bodies and the orphaned files that have been unreferenced for at least `minAgeMs`, and the
   * bodies with displaced shards.
   */
  listUnreferenced(minAgeMs: number): readonly UnreferencedBody[] {
    const orphans = this.#bodies.listOrphans(minAgeMs).map((bodyId) => ({ bodyId, key: null }));
    const bodies = [...this.#state.listStaged(minAgeMs, this.#deps.clock.monotonicNow()), ...orphans];
    const listed = new Set(bodies.map(({ bodyId }) => bodyId));
    return [...bodies, ...this.#bodies.displaced.listBodies().filter(({ bodyId }) => !listed.has(bodyId))];
  }

  /** Deletes those of the bodies that `listUnreferenced` would still return. */
  async dropUnreferenced(bodies: readonly UnreferencedBody[], minAgeMs: number): Promise<void> {
    if (bodies.length === 0) return;
    const bodyIds = new Set(bodies.map(({ bodyId }) => bodyId));
    const discards = this.#state
      .listStaged(minAgeMs, this.#deps.clock.monotonicNow())
      .filter(({ bodyId }) => bodyIds.has(bodyId))
      .map(({ bodyId, key }) => this.#discardStaged(key ?? NO_KEY, bodyId));
    const { displaced } = this.#bodies;
    const drops = [...bodyIds].filter((id) => displaced.mayHave(id)).map((id) => displaced.drop(id));
    await Promise.all([...discards, ...drops, this.#bodies.removeOrphans([...bodyIds], minAgeMs)]);
  }

  /** Keeps the body if it is staged again, pinned or accepted while the key's entry loads. */
  #discardStaged(key: ObjectKey, bodyId: BodyId): Promise<void> {
    const staged = this.#state.findStaged(bodyId);
    return this.hold(key, async () => {
      if (this.#state.findStaged(bodyId) === staged)
        await this.#commitChange({ kind: 'discard-body', key, bodyId }, null, 'none');
    });
  }

  /** Returns the size of the staged bodies, orphans and displaced shards, and of the files kept for the operator. */
  async measureUnusedSpace(): Promise<{ readonly unreferencedBytes: number; readonly setAsideBytes: number }> {
    const { disk } = this.#deps;
    const { directory } = this.#options;
    const paths = this.#bodies
      .listOrphans(0)
      .flatMap((id) => [getBodyPath(directory, id), getStagedPath(directory, id)])
      .concat(this.#bodies.displaced.listPaths());
    return {
      unreferencedBytes: this.#state.sumStagedBytes() + (await sumFileSizes(disk, paths)),
      setAsideBytes: await sumFileSizes(disk, await listSetAsideDirectories(disk, directory, this.#identity.logName)),
    };
  }

  /** Returns the accepted records, readable or not, that reference these bodies or a link to one. Confirms them. */
  async findReferences(
    bodies: readonly UnreferencedBody[],
    links: 'damaged' | 'any' = 'damaged',
  ): Promise<readonly BodyReference[]> {
    if (links === 'any' || this.isTakingInventory) {
      const references = await this.#bodies.references.find(bodies, 'all');
      for (const { key, bodyId } of references) await this.hold(key, async () => this.confirmBody(key, bodyId));
      if (links === 'any') return references;
    }
    const isWanted = this.#mayNeedRemains() ? (link: BodyReference): boolean => this.#needsRemains(link) : undefined;
    return this.#bodies.references.find(bodies, isWanted);
  }

  openBody(
    key: ObjectKey,
    bodyId: BodyId,
    check: BodyCheck,
    origin: WriteOrigin = 'replica',
  ): Promise<BodyWriter | 'busy'> {
    const rejection = this.checkCapacity(origin);
    if (rejection !== null) return Promise.reject(rejection);
    const minFreeBytes = this.#spaceGuard.getMinFreeBytes(origin);
    return this.#runWithReserve(origin, () => this.#bodies.openWriter(key, bodyId, check, minFreeBytes));
  }

  raiseWatermark(range: TokenRange, watermark: Ballot): Promise<void> {
    return this.#commitChange({ kind: 'watermark', range, watermark }, null, 'all');
  }

  dropRegisters(entries: readonly { readonly key: ObjectKey; readonly accepted: Ballot }[]): Promise<void> {
    return this.hold(
      entries.map(({ key }) => key),
      async () => {
        const keys = entries
          .filter(({ key, accepted }) => this.#state.isAcceptedAt(key, accepted))
          .map(({ key }) => key);
        if (keys.length > 0) await this.#commitChange({ kind: 'drop-registers', keys }, null, 'all');
      },
    );
  }

  purgeTombstones(entries: readonly { readonly key: ObjectKey; readonly ballot: Ballot }[]): Promise<number> {
    return this.hold(
      entries.map(({ key }) => key),
      async () => {
        const purgeable = entries.filter(({ key, ballot }) => this.#state.isPurgeableAt(key, ballot));
        if (purgeable.length > 0) await this.#commitChange({ kind: 'purge', entries: purgeable }, null, 'all');
        return purgeable.length;
      },
    );
  }

  get nodeId(): NodeId {
    return this.#identity.nodeId;
  }
  get bootCount(): number {
    return this.#identity.bootCount;
  }
  get restoreProgress(): RestoreProgress | null {
    return this.#identity.restore ?? null;
  }
  /** Null finishes the restore. A restore supersedes a detected rollback. */
  saveRestoreProgress(progress: RestoreProgress | null): Promise<void> {
    return this.#updateIdentity({ restore: progress ?? undefined, rolledBackAfter: undefined });
  }
  /** @see Identity.rolledBackAfter */
  get rolledBackAfter(): string | null {
    return this.#identity.rolledBackAfter ?? null;
  }
  /** The node exits next, and must not wait for descriptors that only its exit may free. */
  markRolledBack(restoreId: string): Promise<void> {
    this.#retrySleeper.stop();
    return this.#updateIdentity({ rolledBackAfter: restoreId });
  }
  layout(): Layout | null {
    return this.#state.node.layout;
  }
  getLayoutSlot(): LayoutSlot {
    return this.#state.node.slot;
  }
  caughtUpRanges(): ReadonlySet<Position> {
    return this.#state.node.caughtUpRanges;
  }
  promisedBootstrapNode(): NodeId | null {
    return this.#state.node.promisedBootstrapNode;
  }
  getPeerPosition(peer: NodeId): { readonly bootCount: number; readonly position: number } | null {
    return this.#state.node.getPeerPosition(peer);
  }
  durablePosition(): number {
    return this.#log.durablePosition;
  }
  appendedPosition(): number {
    return this.#log.appendedPosition;
  }

  adoptLayout(layout: Layout, discards: readonly TokenRange[]): Promise<void> {
    return this.#commitLayoutChange({ kind: 'adopt-layout', layout, discards }, layout);
  }
  saveLayoutPaxosState(slot: LayoutSlot): Promise<void> {
    return this.#commitLayoutChange({ kind: 'layout-paxos-state', slot }, slot.accepted?.value);
  }
  saveCaughtUpRanges(epoch: Epoch, rangeEnds: ReadonlySet<Position>): Promise<void> {
    return this.#commitChange({ kind: 'caught-up', epoch, rangeEnds: [...rangeEnds] }, null, 'none');
  }
  savePromisedBootstrapNode(bootstrapNode: NodeId): Promise<void> {
    return this.#commitChange({ kind: 'promised-bootstrap', bootstrapNode }, null, 'none');
  }
  abandonLayout(clusterId: ClusterId): Promise<void> {
    return this.#commitChange({ kind: 'abandon-layout', clusterId }, null, 'none');
  }
  recordPeerPosition(peer: NodeId, bootCount: number, position: number): void {
    if (this.#state.node.recordPeerPosition(peer, bootCount, position)) this.#dirtyPeers.add(peer);
  }

  /** Raises the data format before a layout that needs it. Later layout changes queue behind it, in order. */
  #commitLayoutChange(record: LogRecord, layout: Layout | undefined): Promise<void> {
    const commit = (): Promise<void> =>
      this.#commitChange(record, null, record.kind === 'adopt-layout' ? 'all' : 'none');
    const current = this.#formatUpdate?.format ?? raiseFormat(this.#identity);
    const format = raiseFormat(current, layout);
    if (!isDeepStrictEqual(format, current)) this.#formatUpdate = { format, done: this.#updateIdentity(format) };
    return this.#formatUpdate === null ? commit() : this.#formatUpdate.done.then(commit);
  }

  /**
   * Appends, applies and commits a record. If it cannot be stored, rejects without side effects. The caller must hold
   * the record's keys, so that the change applies in the step that has decided on it.
   */
  #commitChange(
    record: LogRecord,
    body: Buffer | null,
    affectedKeys: ObjectKey | 'all' | 'none',
    origin: WriteOrigin = 'replica',
    joinsNextCommit = false,
  ): Promise<void> {
    try {
      this.#apply(record, body, affectedKeys, origin);
    } catch (error) {
      return Promise.reject(error as Error);
    }
    const commitPromise = joinsNextCommit ? this.#joinNextCommit() : this.#log.commit();
    this.#bodies.updateMarks(record);
    this.#bodies.unlinkUnreferenced(this.#options.unlinkBeforeSync ? Promise.resolve() : commitPromise);
    if (record.kind === 'adopt-layout') this.#dropDiscarded();
    if (this.#options.resolveBeforeSync) return Promise.resolve();
    const backpressure = listRecordKeys(record).length > 0 ? this.#maintenance.getBackpressure() : null;
    return backpressure === null ? commitPromise : commitPromise.then(() => backpressure);
  }

  /** Resolves when the open batch, which must not be empty, is durable. Starts its commit only after a delay. */
  #joinNextCommit(): Promise<void> {
    this.#commitTimer ??= this.#deps.clock.after(MAX_COMMIT_DELAY_MS, () => void this.#log.commit().catch(() => null));
    return this.#log.whenOpenBatchDurable();
  }

  /** Like `commitChange`, but leaves the fsync to a later change. `whenDurable` does not cover the record. */
  #deferChange(record: LogRecord): Promise<void> {
    try {
      this.#apply(record, null, 'none');
    } catch (error) {
      return Promise.reject(error as Error);
    }
    this.#log.deferCommit();
    return Promise.resolve();
  }

  /** Appends a record to the open batch and applies it. If it throws, it has logged at most base entries. */
  #apply(
    record: LogRecord,
    body: Buffer | null,
    affectedKeys: ObjectKey | 'all' | 'none',
    origin: WriteOrigin = 'replica',
  ): void {
    const rejection = this.#log.failure ?? this.#admitRecord(record, body?.length ?? 0, origin);
    if (rejection !== null) throw rejection;
    checkBounds(record);
    this.#state.prepare(record);
    const location = this.#log.append(record, body, affectedKeys);
    this.#state.apply(record, location, body?.length ?? 0, this.#deps.clock.monotonicNow());
    if (record.kind === 'accept') this.#recordCache.put(location.recordAt, this.#log.viewLastRecord(location));
    if (body !== null) this.#bodies.cacheBody(location.bodyAt, body);
  }

  /**
   * Returns the current log location of the summarized record, or its old location if a newer record has replaced it.
   */
  #locateRecord(key: ObjectKey, summary: RegisterSummary): RecordLocation {
    const entry = this.#state.index.find(key);
    if (entry === null || !equalBallots(entry.accepted, summary.accepted))
      return summary.recordLocation as RecordLocation;
    return { position: entry.recordAt, bytes: entry.recordBytes };
  }

  /**
   * Admission control. A nearly full volume rejects bodies. While the log is blocked on disk space, or the
   * memtables on a flush, promises, accepts and staged bodies are all rejected.
   */
  #checkAdmission(hasData: boolean, origin: WriteOrigin): DhtError | null {
    if (this.#spaceGuard.isStalled) return new DhtError('DHT_ERR_DISK_FULL', 'the volume has no space for the log');
    return hasData ? this.checkCapacity(origin) : this.#maintenance.checkpointer.checkBacklog('frees-space');
  }

  /** System records are few, and revoking access must work on any volume. */
  #admitRecord(record: LogRecord, bodyBytes: number, origin: WriteOrigin): DhtError | null {
    if (record.kind === 'drop-registers' || record.kind === 'drop-discarded' || record.kind === 'purge')
      return this.#maintenance.checkpointer.checkBacklog('frees-space');
    if (record.kind === 'mark-body' && record.damage !== null) return this.#checkAdmission(false, origin);
    if (record.kind !== 'promise' && record.kind !== 'accept' && record.kind !== 'stage') return null;
    const rejection = this.#checkAdmission(bodyBytes > 0, origin);
    const isCopy = origin === 'frees-space' && bodyBytes > 0;
    if (rejection !== null || (!isCopy && !this.#spaceGuard.isUnderPressure)) return rejection;
    if (getKeyPosition(record.key, this.#options.keyBits) === SYSTEM_POSITION) return null;
    const shortage = record.kind === 'stage' ? null : this.#checkDeletionBudget(record, origin);
    return shortage ?? (isCopy ? this.#spaceGuard.admitCopy(bodyBytes) : null);
  }

  /**
   * A deletion is stopped at its first step, the PREPARE of an object's head, so that nothing stays half done. The
   * coordinator sends that with the origin `replica` if the deletion has a high yield (`UpdateRequest`).
   */
  #checkDeletionBudget(record: LogRecord & { kind: 'promise' | 'accept' }, origin: WriteOrigin): DhtError | null {
    if (!this.#spaceGuard.isUnderPressure) return null;
    const entry = this.#state.index.find(record.key);
    if (entry?.bodyAt === BODY_IN_FILE) return null;
    if (record.kind === 'accept') {
      const isPromised = entry !== null && equalBallots(entry.promised, record.ballot);
      return isPromised ? null : this.#maintenance.checkDeletionBudget(false);
    }
    const isIdleHead = entry?.kind === 'object' && !entry.hasWork && findPartitionKey(record.name) === null;
    return this.#maintenance.checkDeletionBudget(!isIdleHead || origin !== 'frees-space');
  }

  #appendPeerPositions(): void {
    for (const peer of this.#dirtyPeers) {
      const stored = this.#state.node.getPeerPosition(peer);
      if (stored !== null)
        this.#log.append(
          { kind: 'peer-position', peer, bootCount: stored.bootCount, position: stored.position },
          null,
          'none',
        );
    }
    this.#dirtyPeers.clear();
  }

  #appendPromiseCeiling(ballot: Ballot | null): void {
    if (ballot !== null) this.#apply({ kind: 'ceiling', ballot }, null, 'none');
  }
}

/** Rejects records that the log could encode but that recovery or the index could not load. */
function checkBounds(record: LogRecord): void {
  if (record.kind !== 'promise' && record.kind !== 'accept') return;
  if (Buffer.byteLength(record.name) > MAX_NAME_BYTES) throw new RangeError('the name is too long');
  if (record.ballot.epoch > MAX_EPOCH) throw new RangeError(`epoch ${record.ballot.epoch} is out of range`);
  if (record.kind !== 'accept' || record.record.kind !== 'object') return;
  const { contentType, meta, value = '', body } = record.record;
  if (body.chunkCrcs.length > MAX_RECORD_CHUNK_CRCS) throw new RangeError('the record has too many chunk CRCs');
  if (Buffer.byteLength(value) > MAX_RECORD_VALUE_BYTES)
    throw new DhtError('DHT_ERR_REQUEST_INVALID', `the record's value exceeds ${MAX_RECORD_VALUE_BYTES} bytes`);
  // Use the decoder's looser limit, because peers may replicate records written by earlier releases.
  const isReadable =
    Buffer.byteLength(contentType) <= 2 * MAX_CONTENT_TYPE_BYTES &&
    meta.every((pair) => pair.every((text) => Buffer.byteLength(text) <= MAX_META_BYTES));
  if (!isReadable) throw new DhtError('DHT_ERR_REQUEST_INVALID', "the object's Content-Type or metadata is too long");
}
