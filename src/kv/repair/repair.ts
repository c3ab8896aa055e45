/**
 * Entry point of the repair subsystem, which keeps replicas consistent. Builds its components, owns their metrics and
 * routes their RPCs.
 *
 * After a layout change, catch-up streams new token ranges and cleanup deletes old ones. Anti-entropy runs after an
 * outage and every 10 minutes. Key repair handles single keys reported by hints, reads and the missing-body scan.
 * Corruption repair restores corrupt data from other replicas. Tombstone GC purges old tombstones.
 */
import type { Transfers } from '../bodies/transfers.ts';
import { ZERO_BALLOT, type Ballot } from '../../common/domain/ballot.ts';
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';
import type { ObjectKey, Position } from '../../common/domain/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { takesCopies, type SpaceLevel } from '../../common/domain/space-level.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Meter } from '../../common/ports/meter.ts';
import type { Random } from '../../common/ports/random.ts';
import type { PeerReply, RequestOf } from '../../rpc/protocol/message.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import type { NodeStateStore, RegisterStore } from '../../storage/register-store.ts';
import type { Verified } from '../../storage/scrub.ts';
import { AntiEntropy, type AntiEntropyOptions } from './anti-entropy.ts';
import type { ArcCopyDeps, ArcCopyOptions } from './arc-copy.ts';
import { CatchUp } from './catch-up.ts';
import { CorruptionRepair, type CorruptionRepairOptions } from './corruption-repair.ts';
import { HintBook, type HintBookOptions, type HintCause } from './hint-book.ts';
import { HintSender, type HintSenderOptions } from './hint-sender.ts';
import { KeyRepair, type KeyRepairOptions } from './key-repair.ts';
import type { Settle } from './minority-record.ts';
import { Release } from './release.ts';
import { RepairMetrics } from './repair-metrics.ts';
import { RepairSource, type SourceRequest } from './repair-source.ts';
import { TombstoneEraser, type TombstoneEraserOptions } from './tombstone-eraser.ts';

/** The register store, plus the operations needed to handle corruption and full disks. */
export interface RepairStore extends RegisterStore, NodeStateStore {
  spaceView(): { readonly level: SpaceLevel };
  /** Returns the object name of an accepted register, even if its record is unreadable. */
  nameOf(key: ObjectKey): Promise<string | null>;
  /** Verifies the register's record and body on disk. */
  verify(key: ObjectKey, pause: () => Promise<void>): Promise<Verified>;
  /** Requests a checkpoint, so that recovery no longer depends on corrupt log records. */
  checkpointSoon(): void;
}

export interface RepairDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly random: Random;
  readonly meter: Meter;
  readonly rules: Rules;
  readonly caller: PeerCaller;
  readonly store: RepairStore;
  readonly views: ViewSource;
  readonly transfers: Transfers;
  readonly coordinator: {
    /**
     * Writes back the key's current value with a ballot above `above` and all promises. Resolves to true on success.
     */
    reaccept(name: string, above: Ballot): Promise<boolean>;
    settle: Settle;
  };
  /** Reports all ranges, identified by end token, that this node has caught up on in the epoch. */
  readonly onCaught: (epoch: Epoch, arcEnds: readonly Position[]) => void;
  /** Called when nothing is left to clean up. */
  readonly onReleased: () => void;
}

export interface RepairOptions {
  /** Maximum entries per register page. At 92 bytes each, a page must fit in a frame head. */
  readonly pageEntriesMax: number;
  /** Maximum keys per `records` request. */
  readonly recordKeysMax: number;
  /** Number of ranges streamed concurrently. Higher values finish sooner but compete with client requests. */
  readonly arcsAtOnce: number;
  /** Timeout for one repair RPC. */
  readonly copyTimeoutMs: number;
  /** Delay before failed ranges and missing acknowledgments are retried. */
  readonly repairRetryMs: number;
  /** Maximum minority records resolved per cleanup pass. They are rare; the limit prevents a burst of write-backs. */
  readonly minorityRecordsMax: number;
  readonly keyRepair: Omit<KeyRepairOptions, keyof ArcCopyOptions>;
  readonly antiEntropy: Pick<AntiEntropyOptions, 'intervalMs' | 'retryMs' | 'retryMaxMs'>;
  readonly hints: HintBookOptions & Pick<HintSenderOptions, 'lookMs'>;
  readonly corruptions: CorruptionRepairOptions;
  readonly erasure: Omit<TombstoneEraserOptions, 'callTimeoutMs'>;
}

export type RepairRequest = RequestOf<'missed'> | SourceRequest;

export class Repair {
  readonly hints: HintBook;
  readonly keys: KeyRepair;
  readonly catchUp: CatchUp;
  readonly antiEntropy: AntiEntropy;
  readonly release: Release;
  readonly corruptions: CorruptionRepair;
  readonly #metrics: RepairMetrics;
  readonly #hintSender: HintSender;
  readonly #tombstoneGc: TombstoneEraser;
  readonly #source: RepairSource;

  constructor(deps: RepairDeps, options: RepairOptions) {
    const { clock, log, random, caller, store, views, transfers } = deps;
    const metrics = new RepairMetrics(deps.meter, clock.wallNow());
    const { copyTimeoutMs: callTimeoutMs, repairRetryMs: retryMs, arcsAtOnce, pageEntriesMax, recordKeysMax } = options;
    const pageOptions = { pageEntriesMax, recordKeysMax, callTimeoutMs };
    const syncDeps = buildSyncDeps(deps);
    const mayCopy = (): boolean => takesCopies(store.spaceView().level);
    this.#metrics = metrics;
    this.hints = new HintBook(metrics.droppedHints, options.hints);
    this.#hintSender = new HintSender(
      { clock, caller, views, book: this.hints, onDelivered: metrics.deliveredHints },
      { lookMs: options.hints.lookMs, callTimeoutMs },
    );
    this.keys = new KeyRepair(
      { ...syncDeps, mayCopy, random: random.fork('key repair'), onAttempt: metrics.attempted },
      { ...pageOptions, ...options.keyRepair },
    );
    this.catchUp = new CatchUp(
      { ...syncDeps, log, state: store, onTransfer: metrics.transferred, onCaught: deps.onCaught },
      { ...pageOptions, retryMs, arcsAtOnce },
    );
    const onPass = (): void => {
      metrics.passed(clock.wallNow());
      void this.keys.scanBodies();
    };
    const antiEntropyCallbacks = { onCopied: metrics.repaired, onRun: metrics.compared, onPass };
    this.antiEntropy = new AntiEntropy(
      { ...syncDeps, ...antiEntropyCallbacks, mayCopy, log, random: random.fork('anti-entropy') },
      { ...pageOptions, ...options.antiEntropy, arcsAtOnce },
    );
    this.release = new Release(
      { ...syncDeps, log, settle: (name, epoch) => deps.coordinator.settle(name, epoch), onDone: deps.onReleased },
      { ...pageOptions, retryMs, minorityRecordsMax: options.minorityRecordsMax },
    );
    this.corruptions = createCorruptionRepair(deps, options.corruptions, metrics.repairedCorrupt);
    this.#tombstoneGc = new TombstoneEraser(syncDeps, { ...options.erasure, callTimeoutMs });
    this.#source = new RepairSource(
      { ...syncDeps, pace: transfers.rate.maySend, onSent: transfers.sent, onErased: metrics.erased },
      { ...pageOptions, ...options.erasure },
    );
  }

  start(): void {
    this.#tombstoneGc.start();
  }

  /** Resumes after a restart. The node may have missed writes and may hold ranges that it no longer replicates. */
  resume(layout: Layout): void {
    this.catchUp.onLayout(layout);
    this.antiEntropy.onLayout(layout);
    this.antiEntropy.returned();
    this.release.onLayout(layout);
    void this.keys.scanBodies();
  }

  onLayout(layout: Layout): void {
    this.catchUp.onLayout(layout);
    this.antiEntropy.onLayout(layout);
    this.release.onLayout(layout);
  }

  /** Stores a hint for a replica that missed a chosen write. */
  readonly missed = (nodeId: NodeId, name: string, accepted: Ballot, cause: HintCause): void => {
    this.#hintSender.missed(nodeId, name, accepted, cause);
  };

  /** Records the result of a write-back triggered by a read. */
  readonly readRepaired = (isOk: boolean): void => {
    this.#metrics.readRepaired(isOk);
  };

  /** Queues a key whose newest record this replica could not accept for lack of its body. */
  readonly lacking = (name: string): void => {
    this.keys.addLacking(name);
  };

  /** Queues a corrupt register for repair. */
  readonly corrupt = (key: ObjectKey): void => {
    this.corruptions.add(key);
  };

  answer(from: NodeId, request: RepairRequest): PeerReply | Promise<PeerReply> {
    return request.kind === 'missed' ? this.keys.missed(request) : this.#source.answer(from, request);
  }

  /** Stops scheduling work. Tombstone GC stops separately, when `transfers.pauses` is stopped. */
  stop(): void {
    this.corruptions.stop();
    this.catchUp.stop();
    this.antiEntropy.stop();
    this.keys.stop();
    this.#hintSender.stop();
    this.release.stop();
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
}: RepairDeps): ArcCopyDeps & Pick<RepairDeps, 'clock'> & { readonly pauses: Transfers['pauses'] } {
  return {
    caller,
    clock,
    store,
    views,
    rules,
    downloads: transfers.downloads,
    pauses: transfers.pauses,
    pace: transfers.rate.mayReceive,
    onBytes: transfers.received,
    onCopied: () => undefined,
    reaccept: (name, above) => coordinator.reaccept(name, rules.antiEntropyRaisesBallot ? above : ZERO_BALLOT),
  };
}

function createCorruptionRepair(
  { clock, log, store, coordinator }: RepairDeps,
  options: CorruptionRepairOptions,
  onRepaired: () => void,
): CorruptionRepair {
  return new CorruptionRepair(
    {
      clock,
      log,
      nameOf: (key) => store.nameOf(key),
      isIntact: async (key) => (await store.verify(key, () => Promise.resolve())).isIntact,
      reaccept: (name) => coordinator.reaccept(name, ZERO_BALLOT),
      onRepaired,
      onAllIntact: () => {
        store.checkpointSoon();
      },
    },
    options,
  );
}
