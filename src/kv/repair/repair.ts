/**
 * Entry point of repair: everything that makes the replicas of an arc hold the same. It builds the parts, owns their
 * metrics, answers their messages and stops them.
 *
 *   a layout changed         catch-up copies what this node lacks, release deletes what it needn't hold any more
 *   it was away, or 10 min   anti-entropy compares with the other replicas
 *   a single key lacks       key repair, asked by hints of other nodes, by reads, and by the scan for missing bodies
 *   stored bytes are corrupt corruption repair replaces them from another replica
 *   a delete is old          the eraser forgets its tombstone once all replicas hold it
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

/** Beside the registers what only corruption and full disks ask for. */
export interface RepairStore extends RegisterStore, NodeStateStore {
  spaceView(): { readonly level: SpaceLevel };
  /** The name of an accepted register, also when its record can't be read. */
  nameOf(key: ObjectKey): Promise<string | null>;
  /** Reads everything of the register from the disk. */
  verify(key: ObjectKey, pause: () => Promise<void>): Promise<Verified>;
  /** What was corrupt in the log is healed. */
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
    /** Chooses the current value of a name again, above this ballot and every promise; true when that succeeded. */
    reaccept(name: string, above: Ballot): Promise<boolean>;
    settle: Settle;
  };
  /** The arcs (by their ends) of the epoch that this node has caught up in all. */
  readonly onCaught: (epoch: Epoch, arcEnds: readonly Position[]) => void;
  /** Nothing is held any more that this node doesn't have to hold. */
  readonly onReleased: () => void;
}

export interface RepairOptions {
  /** Entries of a page of registers: 92 bytes each, so that a page fits a frame's head. */
  readonly pageEntriesMax: number;
  /** Keys of one request for records. */
  readonly recordKeysMax: number;
  /** Arcs copied side by side: more is faster and takes more from clients. */
  readonly arcsAtOnce: number;
  /** Milliseconds until a copy call counts as lost. */
  readonly copyTimeoutMs: number;
  /** Milliseconds before failed arcs or missing confirmations are tried again. */
  readonly repairRetryMs: number;
  /**
   * Records that only a former owner has, settled in one pass of its release. They are rare; a flood must not be one.
   */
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
  readonly #eraser: TombstoneEraser;
  readonly #source: RepairSource;

  constructor(deps: RepairDeps, options: RepairOptions) {
    const { clock, log, random, caller, store, views, transfers } = deps;
    const metrics = new RepairMetrics(deps.meter, clock.wallNow());
    const { copyTimeoutMs: callTimeoutMs, repairRetryMs: retryMs, arcsAtOnce, pageEntriesMax, recordKeysMax } = options;
    const pages = { pageEntriesMax, recordKeysMax, callTimeoutMs };
    const copying = copyingDeps(deps);
    const mayCopy = (): boolean => takesCopies(store.spaceView().level);
    this.#metrics = metrics;
    this.hints = new HintBook(metrics.droppedHints, options.hints);
    this.#hintSender = new HintSender(
      { clock, caller, views, book: this.hints, onDelivered: metrics.deliveredHints },
      { lookMs: options.hints.lookMs, callTimeoutMs },
    );
    this.keys = new KeyRepair(
      { ...copying, mayCopy, random: random.fork('key repair'), onAttempt: metrics.attempted },
      { ...pages, ...options.keyRepair },
    );
    this.catchUp = new CatchUp(
      { ...copying, log, state: store, onTransfer: metrics.transferred, onCaught: deps.onCaught },
      { ...pages, retryMs, arcsAtOnce },
    );
    const onPass = (): void => {
      metrics.passed(clock.wallNow());
      void this.keys.scanBodies();
    };
    const onCompared = { onCopied: metrics.repaired, onRun: metrics.compared, onPass };
    this.antiEntropy = new AntiEntropy(
      { ...copying, ...onCompared, mayCopy, log, random: random.fork('anti-entropy') },
      { ...pages, ...options.antiEntropy, arcsAtOnce },
    );
    this.release = new Release(
      { ...copying, log, settle: (name, epoch) => deps.coordinator.settle(name, epoch), onDone: deps.onReleased },
      { ...pages, retryMs, minorityRecordsMax: options.minorityRecordsMax },
    );
    this.corruptions = corruptionRepair(deps, options.corruptions, metrics.repairedCorrupt);
    this.#eraser = new TombstoneEraser(copying, { ...options.erasure, callTimeoutMs });
    this.#source = new RepairSource(
      { ...copying, pace: transfers.rate.maySend, onSent: transfers.sent, onErased: metrics.erased },
      { ...pages, ...options.erasure },
    );
  }

  start(): void {
    this.#eraser.start();
  }

  /** The node is back with what it had: it may have missed writes, and may still hold what others own now. */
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

  /** The replica lacks this chosen write of the name. */
  readonly missed = (nodeId: NodeId, name: string, accepted: Ballot, cause: HintCause): void => {
    this.#hintSender.missed(nodeId, name, accepted, cause);
  };

  /** A read had to choose the value again, and did, or could not. */
  readonly readRepaired = (isOk: boolean): void => {
    this.#metrics.readRepaired(isOk);
  };

  /** This replica lacks the newest record of the name. */
  readonly lacking = (name: string): void => {
    this.keys.addLacking(name);
  };

  /** Stored bytes of the register aren't what was written. */
  readonly corrupt = (key: ObjectKey): void => {
    this.corruptions.add(key);
  };

  answer(from: NodeId, request: RepairRequest): PeerReply | Promise<PeerReply> {
    return request.kind === 'missed' ? this.keys.missed(request) : this.#source.answer(from, request);
  }

  /** Begins nothing any more. The eraser ends with the pauses of the transfers. */
  stop(): void {
    this.corruptions.stop();
    this.catchUp.stop();
    this.antiEntropy.stop();
    this.keys.stop();
    this.#hintSender.stop();
    this.release.stop();
  }
}

/** What every part needs that copies registers to this node. */
function copyingDeps({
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

function corruptionRepair(
  { clock, log, store, coordinator }: RepairDeps,
  options: CorruptionRepairOptions,
  onRepaired: () => void,
): CorruptionRepair {
  return new CorruptionRepair(
    {
      clock,
      log,
      nameOf: (key) => store.nameOf(key),
      isIntact: async (key) => (await store.verify(key, () => Promise.resolve())).isSound,
      reaccept: (name) => coordinator.reaccept(name, ZERO_BALLOT),
      onRepaired,
      onAllIntact: () => {
        store.checkpointSoon();
      },
    },
    options,
  );
}
