/**
 * Entry point of the repair subsystem, which keeps replicas consistent. Builds its components, owns their metrics and
 * routes their RPCs. A "register" is the Paxos state of one key.
 *
 * After a layout change, `catchUp` streams the token ranges that this node gained, and `cleanup` deletes the ranges
 * that it lost. Anti-entropy runs after an outage and every 10 minutes. Key repair handles single keys reported by
 * hints, by reads and by the scan for missing object data. Corruption repair restores corrupt data from other replicas.
 * Tombstone GC purges old tombstones.
 */
import type { Transfers } from '../bodies/repair/transfers.ts';
import { ZERO_BALLOT, type Ballot } from '../../common/domain/registers/ballot.ts';
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { LostItems } from '../../common/domain/status/lost-items.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { ObjectKey, Position } from '../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { acceptsRepairs, isShortOfSpace, type SpaceLevel } from '../../common/domain/drives/space-level.ts';
import { TaskScope } from '../../common/pacing/task-scope.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Meter } from '../../common/ports/meter.ts';
import type { Random } from '../../common/ports/random.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import type { Standby } from '../../common/ports/standby.ts';
import type { PeerReply, RequestOf } from '../../rpc/protocol/message.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import type { RegisterStore, Store } from '../../storage/io/store.ts';
import type { VerifyResult } from '../../storage/maintenance/scrub.ts';
import { AntiEntropy, type AntiEntropyOptions } from './anti-entropy.ts';
import type { RangeSyncOptions } from './range-sync.ts';
import type { ShardCatchUpDeps } from './shard-catch-up.ts';
import type { AcceptedValue } from '../register/read-decision.ts';
import { BodyHandover } from '../bodies/repair/body-handover.ts';
import { RecordHandover } from './record-handover.ts';
import { restoreFromPreviousReplica } from './restore-record.ts';
import { CatchUp, type CatchUpOptions } from './catch-up.ts';
import { CorruptionRepair, type CorruptionRepairOptions } from './corruption-repair.ts';
import { HintStore, type HintStoreOptions, type HintCause } from './hint-store.ts';
import { HintSender, type HintSenderOptions } from './hint-sender.ts';
import { KeyRepair, type KeyRepairOptions, type RepairCause } from './key-repair.ts';
import { LostBodyRecheck } from './lost-body-recheck.ts';
import type { WriteBackKeyFn } from './minority-record.ts';
import { ReplicaCleanup, type ReplicaCleanupDeps } from './replica-cleanup.ts';
import { RepairMetrics } from './repair-metrics.ts';
import { RepairSource, type SourceRequest } from './repair-source.ts';
import { TombstoneGc, type TombstoneGcOptions } from './tombstone-gc.ts';

/** The store, plus the operations needed to handle corruption and full disks. */
export interface RepairStore extends Store {
  readonly space: { view(): { readonly level: SpaceLevel; readonly lastRejection?: string | null } };
  readonly registers: RegisterStore & {
    /** Verifies the register's record and body on disk. */
    verify(key: ObjectKey, pause: () => Promise<void>): Promise<VerifyResult>;
  };
  /** Requests a checkpoint, so that recovery no longer depends on corrupt log records. */
  readonly maintenance: { requestCheckpoint(): void };
}

export interface RepairDeps {
  readonly clock: Clock;
  readonly clusterTime: ClusterTime;
  readonly standby?: Standby | undefined;
  readonly log: Log;
  readonly random: Random;
  readonly meter: Meter;
  readonly rules: Rules;
  readonly caller: PeerCaller;
  readonly store: RepairStore;
  readonly views: ViewSource;
  readonly transfers: Transfers;
  readonly lostItems: LostItems;
  readonly coordinator: Pick<Registers, 'get'> & {
    /** Re-proposes the key's current value with a ballot higher than `above`. Resolves to true on success. */
    writeBack(name: string, above: Ballot): Promise<boolean>;
    writeBackInEpoch: WriteBackKeyFn;
    settle(name: string, above: Ballot): Promise<{ readonly chosen: AcceptedValue | null } | null>;
  };
  /** Reports the end tokens of all ranges that this node has finished streaming in this epoch. */
  readonly onCaughtUp: (epoch: Epoch, rangeEnds: readonly Position[]) => void;
  readonly onCleanupDone: () => void;
  readonly keepLinked?: ReplicaCleanupDeps['keepLinked'];
  /** Whether this node has yet to restore the system records after a recovery. */
  readonly isRestorePending: () => boolean;
  /** Whether a restore from snapshots is unfinished. */
  readonly isRestoring: () => boolean;
}

export interface RepairOptions {
  /** Maximum number of registers listed in one reply. Each entry takes 92 bytes. */
  readonly pageEntriesMax: number;
  /** Maximum keys per `records` request. */
  readonly recordKeysMax: number;
  /** Number of ranges streamed concurrently. Higher values finish sooner but compete with client requests. */
  readonly rangeConcurrency: number;
  /** Timeout for one repair RPC. */
  readonly transferTimeoutMs: number;
  /** Delay before failed ranges and missing acknowledgments are retried. */
  readonly repairRetryMs: number;
  /** Maximum write-backs per cleanup pass, for records that no majority of the current replicas holds. */
  readonly maxWriteBacksPerPass: number;
  readonly catchUp: Pick<CatchUpOptions, 'batchRangesMax' | 'reportDelayMs'>;
  readonly keyRepair: Omit<KeyRepairOptions, keyof RangeSyncOptions>;
  readonly antiEntropy: Pick<AntiEntropyOptions, 'intervalMs' | 'retryMs' | 'retryMaxMs'>;
  readonly hints: HintStoreOptions & Pick<HintSenderOptions, 'intervalMs'>;
  readonly corruptions: CorruptionRepairOptions;
  readonly tombstoneGc: Omit<TombstoneGcOptions, 'callTimeoutMs'>;
}

export type RepairRequest = RequestOf<'missed'> | SourceRequest;

/** Why a key is unrepaired. `write`, `read`: that operation found this replica stale. `body`: it lacks the body. */
export type UnrepairedCause = RepairCause | 'corrupt' | 'lost-record' | 'lost-body';

/** This node's unrepaired keys. A key can be in several counts, except that no lost record counts as corrupt. */
export interface UnrepairedKeys {
  /** Keys that are stale or lack their body. */
  readonly pendingCount: number;
  readonly missingBodyCount: number;
  /** Age of the oldest pending key in milliseconds, or null if there is none. */
  readonly oldestAgeMs: number | null;
  /** When a stale key was last turned away because the queue was full, or null if none was. */
  readonly overflowedAt: MonotonicMs | null;
  readonly corruptCount: number;
  readonly lostCount: number;
}

/** Bounds the work of a status report. */
const MAX_DAMAGED_KEYS = 1_000;

export class Repair {
  readonly hints: HintStore;
  readonly catchUp: CatchUp;
  readonly antiEntropy: AntiEntropy;
  readonly cleanup: ReplicaCleanup;
  readonly handover: BodyHandover;
  readonly recordHandover: RecordHandover;
  readonly #scope: TaskScope;
  readonly #lostItems: LostItems;
  readonly #hasSpaceForRepair: () => boolean;
  readonly #keys: KeyRepair;
  readonly #corruptions: CorruptionRepair;
  readonly #metrics: RepairMetrics;
  readonly #hintSender: HintSender;
  readonly tombstoneGc: TombstoneGc;
  readonly #source: RepairSource;
  /** When a write was last acknowledged without each member, although a host or zone depends on it. */
  readonly #unprotectedAt = new Map<NodeId, MonotonicMs>();
  #hintLostAt: MonotonicMs | null = null;

  constructor(deps: RepairDeps, options: RepairOptions) {
    const { clock, log, random, caller, store, views, transfers, onCaughtUp, isRestorePending, isRestoring } = deps;
    const metrics = new RepairMetrics(deps.meter, clock.wallNow());
    const {
      transferTimeoutMs: callTimeoutMs,
      repairRetryMs: retryMs,
      rangeConcurrency,
      pageEntriesMax,
      recordKeysMax,
    } = options;
    const pageOptions = { pageEntriesMax, recordKeysMax, callTimeoutMs };
    const syncDeps = buildSyncDeps(deps);
    this.#hasSpaceForRepair = () => acceptsRepairs(store.space.view().level);
    const scope = new TaskScope(clock, log);
    const { lostItems } = deps;
    this.#scope = scope;
    this.#lostItems = lostItems;
    this.#metrics = metrics;
    this.hints = new HintStore((reason, count) => {
      if (reason !== 'left') this.#hintLostAt = clock.monotonicNow();
      metrics.recordHintsDropped(reason, count);
    }, options.hints);
    this.#hintSender = new HintSender(
      { clock, caller, views, hintStore: this.hints, onDelivered: metrics.recordHintsDelivered },
      { intervalMs: options.hints.intervalMs, callTimeoutMs },
    );
    this.#keys = new KeyRepair(
      {
        ...syncDeps,
        scope,
        lostItems,
        hasSpaceForRepair: this.#hasSpaceForRepair,
        standby: deps.standby,
        random: random.fork('key repair'),
        onAttempt: metrics.recordKeyRepair,
      },
      { ...pageOptions, ...options.keyRepair },
    );
    const onRecoverable = (key: ObjectKey): void => this.add(key, 'body');
    new LostBodyRecheck({ ...syncDeps, scope, store, log, lostItems, onRecoverable }).start();
    this.catchUp = new CatchUp(
      { ...syncDeps, log, state: store.node, onTransfer: metrics.recordTransfer, onCaughtUp, isRestorePending },
      { ...pageOptions, ...options.catchUp, retryMs, rangeConcurrency },
    );
    const onPass = (): void => {
      metrics.recordPass(clock.wallNow());
      void this.#keys.scanBodiesIfDue();
    };
    const antiEntropyCallbacks = {
      onRecordsStreamed: metrics.recordObjectsRepaired,
      onRun: metrics.recordComparison,
      onPass,
    };
    this.antiEntropy = new AntiEntropy(
      { ...syncDeps, ...antiEntropyCallbacks, log, standby: deps.standby, random: random.fork('anti-entropy') },
      { ...pageOptions, ...options.antiEntropy, rangeConcurrency },
    );
    this.cleanup = new ReplicaCleanup(
      {
        ...syncDeps,
        log,
        writeBackKey: (name, epoch) => deps.coordinator.writeBackInEpoch(name, epoch),
        offerLostRecords: (replicas) => this.recordHandover.offer(replicas),
        keepLinked: deps.keepLinked,
        onDone: deps.onCleanupDone,
      },
      { ...pageOptions, retryMs, maxWriteBacksPerPass: options.maxWriteBacksPerPass },
    );
    this.handover = new BodyHandover({ store, sleeper: transfers.sleeper, partialCopies: transfers.partialCopies });
    this.#corruptions = createCorruptionRepair(deps, scope, options.corruptions, metrics.recordCorruptionRepaired);
    this.recordHandover = new RecordHandover({ ...deps, corruptions: this.#corruptions });
    this.tombstoneGc = new TombstoneGc(
      { ...syncDeps, isRestoring, clusterTime: deps.clusterTime, standby: deps.standby },
      { ...options.tombstoneGc, callTimeoutMs },
    );
    this.#source = new RepairSource(
      {
        ...syncDeps,
        clusterTime: deps.clusterTime,
        throttle: transfers.rate.throttleSend,
        onSent: transfers.recordSent,
        onPurged: metrics.recordTombstonesPurged,
      },
      { ...pageOptions, ...options.tombstoneGc },
    );
  }

  /** When a hint for a current member was last dropped, or null if none was. */
  get hintLostAt(): MonotonicMs | null {
    return this.#hintLostAt;
  }

  start(): void {
    this.tombstoneGc.start();
  }

  /** Resumes after a restart. The node may have missed writes and may hold ranges that it no longer replicates. */
  resume(layout: Layout): void {
    this.catchUp.onLayout(layout);
    this.antiEntropy.onLayout(layout);
    this.antiEntropy.startAfterOutage();
    this.cleanup.onLayout(layout);
    void this.#keys.scanBodies();
  }

  /** The inventory may have found more missing files than the queue could take, or before repair had started. */
  onInventoryComplete(): void {
    void this.#keys.scanBodies();
  }

  onLayout(layout: Layout): void {
    this.catchUp.onLayout(layout);
    this.antiEntropy.onLayout(layout);
    this.cleanup.onLayout(layout);
    // A recovery may have left too few members for a coded body.
    if (layout.members.length < layout.replicas && layout.code !== undefined && layout.recoveries.length > 0)
      void this.#keys.scanBodies();
  }

  /** Stores a hint for a replica that missed a chosen write. */
  readonly onMissedWrite = (nodeId: NodeId, name: string, accepted: Ballot, cause: HintCause): void => {
    this.#hintSender.addHint(nodeId, name, accepted, cause);
  };

  /** Stores a hint even if the replica may yet accept the write, so that it stays counted until it has. */
  readonly onUnprotectedWrite = (nodeId: NodeId, name: string, accepted: Ballot): void => {
    this.#unprotectedAt.set(nodeId, this.#scope.clock.monotonicNow());
    this.#hintSender.addHint(nodeId, name, accepted, 'write');
  };

  /** Lists the members for which `onUnprotectedWrite` was called within `maxAgeMs`, and forgets the others. */
  listUnprotectedTargets(maxAgeMs: number): readonly NodeId[] {
    const now = this.#scope.clock.monotonicNow();
    for (const [nodeId, at] of this.#unprotectedAt)
      if (elapsedMs(at, now) > maxAgeMs) this.#unprotectedAt.delete(nodeId);
    return [...this.#unprotectedAt.keys()];
  }

  readonly onReadRepair = (isOk: boolean): void => {
    this.#metrics.recordReadRepair(isOk);
  };

  /**
   * Queues a repair after a short delay. Only repair itself concludes that a key is lost. If a queue is full,
   * anti-entropy or the scrub finds the key again.
   */
  add(key: ObjectKey, cause: RepairCause | 'corrupt'): void {
    if (cause === 'corrupt') this.#corruptions.add(key);
    else this.#keys.add(key, cause);
  }

  /** Returns the most severe reason why the key is unrepaired, or null if none is known. */
  findCause(key: ObjectKey): UnrepairedCause | null {
    const lost = this.#lostItems.get(key);
    if (lost !== null) return `lost-${lost.part}`;
    return this.#corruptions.queue.has(key) ? 'corrupt' : this.#keys.queue.getCause(key);
  }

  getUnrepaired(): UnrepairedKeys {
    const { queue, overflowedAt } = this.#keys;
    return {
      pendingCount: queue.size,
      missingBodyCount: queue.count('body'),
      oldestAgeMs: queue.oldestAgeMs,
      overflowedAt,
      corruptCount: this.#corruptions.pendingCount,
      lostCount: this.#lostItems.count,
    };
  }

  /** Lists the keys that are corrupt or lack their body, apart from the lost ones. Null if there are too many. */
  listDamagedKeys(): readonly ObjectKey[] | null {
    const { bodiless } = this.#keys;
    if (bodiless.size + this.#corruptions.pendingCount > MAX_DAMAGED_KEYS) return null;
    const corrupt = this.#corruptions.pendingCount === 0 ? [] : this.#corruptions.queue.keys();
    return [...corrupt, ...bodiless].filter((key) => this.#lostItems.get(key) === null);
  }

  /** Whether this replica has yet to accept a write because the download of its body has failed. */
  get hasFailedDownloads(): boolean {
    const { queue, bodiless } = this.#keys;
    const count = queue.count('body');
    return count > 0 && count > [...bodiless].filter((key) => queue.getCause(key) === 'body').length;
  }

  onAccepted(key: ObjectKey): void {
    this.#corruptions.onAccepted(key);
  }

  /** Retries the repairs that a full volume has delayed. */
  onSpaceAvailable(): void {
    this.#keys.retryNow();
  }

  handle(from: NodeId, request: RepairRequest): PeerReply | Promise<PeerReply> {
    if (request.kind !== 'missed') return this.#source.handle(from, request);
    // Key repair waits for space, whereas anti-entropy has the missed records marked as chosen (R19).
    if (!this.#hasSpaceForRepair()) this.antiEntropy.startEarly();
    return this.#keys.handleHints(request);
  }

  /** Stops scheduling work. Tombstone GC stops separately, when `transfers.sleeper` is stopped. */
  stop(): void {
    this.#scope.stop();
    this.catchUp.stop();
    this.antiEntropy.stop();
    this.#hintSender.stop();
    this.cleanup.stop();
  }
}

/** Builds the dependencies shared by all components that copy registers to this node. */
function buildSyncDeps({
  caller,
  clock,
  store,
  views,
  rules,
  transfers,
  coordinator,
}: RepairDeps): ShardCatchUpDeps & Pick<RepairDeps, 'clock'> & { readonly sleeper: Transfers['sleeper'] } {
  return {
    caller,
    clock,
    store,
    views,
    rules,
    lostBodies: transfers.lostBodies,
    isShortOfSpace: () => isShortOfSpace(store.space.view()),
    sleeper: transfers.sleeper,
    throttle: transfers.rate.throttleReceive,
    onBytes: transfers.recordReceived,
    onRecordsStreamed: () => undefined,
    writeBack: (name, above) => coordinator.writeBack(name, rules.antiEntropyRaisesBallot ? above : ZERO_BALLOT),
    settle: async (name, above) => (await coordinator.settle(name, above))?.chosen ?? null,
  };
}

function createCorruptionRepair(
  { log, store, caller, views, coordinator, lostItems }: RepairDeps,
  scope: TaskScope,
  options: CorruptionRepairOptions,
  onRepaired: () => void,
): CorruptionRepair {
  return new CorruptionRepair(
    {
      scope,
      log,
      findName: (key) => store.registers.findName(key),
      isIntact: async (key) => (await store.registers.verify(key, () => Promise.resolve())).isIntact,
      isRecordLost: async (name) => {
        const outcome = await coordinator.get({ name, wantBody: false });
        return outcome.kind === 'unavailable' && (outcome.lostRecord !== undefined || 'unknown');
      },
      restoreRecord: (key) => restoreFromPreviousReplica({ caller, store, views }, key),
      lostItems,
      writeBack: (name) => coordinator.writeBack(name, ZERO_BALLOT),
      onRepaired,
      onAllIntact: () => {
        store.maintenance.requestCheckpoint();
      },
    },
    options,
  );
}
