/**
 * Protects the system records (buckets, users and the keyring) against the loss of their replicas. Every node keeps a
 * non-voting copy of them and refreshes it every few seconds. After a recovery in which they had lost their quorum,
 * their replicas restore them from the survivors' copies. Source: protocol#system-records.
 */
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { Epoch } from '../../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { LostItems } from '../../../common/domain/status/lost-items.ts';
import { SYSTEM_POSITION } from '../../../common/domain/registers/partition.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../../common/domain/rules.ts';
import { SerialQueue } from '../../../common/pacing/serial-queue.ts';
import { Sleeper } from '../../../common/pacing/sleeper.ts';
import { alignDelay, type Clock, type Timer } from '../../../common/ports/clock.ts';
import type { Log } from '../../../common/ports/log.ts';
import type { Meter } from '../../../common/ports/meter.ts';
import type { PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { PeerReply } from '../../../rpc/protocol/message.ts';
import { needsSystemRestore } from '../../../cluster/layout/recovery.ts';
import type { ClusterView, ViewSource } from '../../../cluster/ring/cluster-view.ts';
import { findMember, findReplicaSets } from '../../../cluster/ring/placement.ts';
import type { Store } from '../../../storage/io/store.ts';
import type { ScrubTarget } from '../../../storage/maintenance/scrub.ts';
import type { SystemCopyFile } from '../../../storage/directory/system-copy-file.ts';
import { refreshCopy } from './refresh-copy.ts';
import { repairFromCopy } from './repair-from-copy.ts';
import { SystemCatalog } from './system-catalog.ts';
import { isAnySliceLost, salvageCopy } from './system-loss.ts';
import { restoreSystemRecords } from './system-restore.ts';
import { SystemSource, type SystemRequest } from './system-source.ts';

export interface SystemRecordsDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly meter: Meter;
  readonly rules: Rules;
  readonly caller: PeerCaller;
  readonly store: Pick<Store, 'registers' | 'scanner' | 'bodies' | 'bodyRepair' | 'node'> &
    Pick<ScrubTarget, 'registers'>;
  readonly views: ViewSource;
  readonly file: SystemCopyFile;
  readonly lostItems: LostItems;
  /** Queues a repair from the other replicas, which also establishes a loss. */
  readonly queueRepair: (key: ObjectKey) => void;
  /** Called while the key is held. */
  readonly onRepaired: (key: ObjectKey, name: string) => void;
}

export interface SystemCopyOptions {
  /** Delay between refreshes. A recovery from the copies can lose the changes of this period. */
  readonly intervalMs: number;
  /** A large copy that changes constantly is refreshed less often, so that rewriting it stays below this rate. */
  readonly writeBytesPerSecond: number;
}

export interface SystemRecordsOptions {
  readonly systemCopy: SystemCopyOptions;
  readonly bodies: { readonly inlineBytesMax: number };
  readonly transferTimeoutMs: number;
  /** Delay before a failed restore is retried. */
  readonly repairRetryMs: number;
}

/** What the protocol components of a node need. */
export type SystemRecordService = Pick<SystemRecords, 'handle' | 'isRestorePending'>;

/** Failures are logged once they have lasted this long, because every layout change and restart causes a few. */
const WARN_AFTER_MS = 30_000;
/** How long a single node collects changes before it refreshes its copy, which is their only other one. */
const SOLE_REFRESH_DELAY_MS = 100;
/** A single node, like a replica on a quiet host, sees every change, so it seldom needs to compare its copy. */
const SOLE_INTERVAL_FACTOR = 10;
/** Limits the verification at startup to 1,000 records per second. */
const VERIFY_DELAY_MS = 1;

export class SystemRecords {
  readonly #deps: SystemRecordsDeps;
  readonly #options: SystemRecordsOptions;
  readonly #sleeper: Sleeper;
  readonly #catalog: SystemCatalog;
  readonly #source: SystemSource;
  readonly #repairs = new Map<ObjectKey, Promise<void>>();
  #verification: Promise<void> | null = null;
  #timer: Timer | null = null;
  #runningStep: Promise<void> | null = null;
  /** The operations that may replace the file. */
  readonly #writes = new SerialQueue();
  #hasLayoutChanged = false;
  /** Whether this is a single node whose records have changed since the last step began. */
  #isRefreshDue = false;
  /** The least delay after the last rewrite that keeps to the write rate. */
  #writeDelayMs = 0;
  #restoredEpoch: Epoch | null = null;
  #refreshedAt: MonotonicMs;
  /** The last refresh that succeeded or was not needed. */
  #healthyAt: MonotonicMs;
  #failureCount = 0;
  #lastWarning: string | null = null;

  constructor(deps: SystemRecordsDeps, options: SystemRecordsOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#sleeper = new Sleeper(deps.clock);
    this.#catalog = new SystemCatalog(deps.store, this.#sleeper, options.bodies.inlineBytesMax);
    this.#source = new SystemSource({
      ...deps,
      catalog: this.#catalog,
      isRestorePending: () => this.isRestorePending(),
    });
    this.#refreshedAt = deps.clock.monotonicNow();
    this.#healthyAt = this.#refreshedAt;
    const age = deps.meter.gauge({
      name: 'dht_system_copy_age_seconds',
      help: "Time since this node's copy of the buckets, users and keyring was last confirmed to be up to date.",
    });
    deps.meter.onScrape(() => {
      age.set(this.#getAgeMs() / 1000);
    });
  }

  start(): void {
    this.#schedule(0);
    this.#verification = this.#verifyAll();
  }

  /** Must be called for every register that is found to be corrupt. */
  onCorruption(key: ObjectKey): void {
    if (this.#catalog.has(key)) void this.#verify(key);
  }

  /** Called once a newer layout is durable and in effect. */
  onLayout(): void {
    this.#catalog.onLayout();
    this.#hasLayoutChanged = true;
    if (this.#runningStep === null) this.#schedule(0);
  }

  /** Must be called for every record that the local store accepts. */
  readonly onAccepted = (key: ObjectKey, name: string): void => {
    if (!this.#catalog.onAccepted(key, name) || this.#isRefreshDue) return;
    this.#isRefreshDue = this.#deps.views.current()?.layout.members.length === 1;
    if (this.#isRefreshDue && this.#runningStep === null && !this.#hasLayoutChanged)
      this.#schedule(this.#getDueDelayMs());
  };

  /** Whether the records have very likely not changed since `at`, because this node would have logged that. */
  isQuietSince(at: MonotonicMs): boolean {
    const { views } = this.#deps;
    const view = views.current();
    if (view === null || views.isQuietSince?.(at) !== true) return false;
    return findReplicaSets(view.layout, SYSTEM_POSITION).old.includes(view.self);
  }

  handle(request: SystemRequest): Promise<PeerReply> {
    return this.#source.handle(request);
  }

  /** Whether this node is a replica of the system records and must not serve them until it has restored them. */
  isRestorePending(): boolean {
    const { views, store } = this.#deps;
    const view = views.current();
    if (view?.layout.restoresSystemRecords !== true || this.#restoredEpoch === view.layout.epoch) return false;
    const { all, end } = findReplicaSets(view.layout, SYSTEM_POSITION);
    // Catch-up waits for the restore, so its persisted progress proves that the restore finished before a restart.
    return all.includes(view.self) && !store.node.caughtUpRanges().has(end);
  }

  /** Whether a recovery needs the survivors' copies, and those lack some records. @throws DhtError */
  async isCopyLost(): Promise<boolean> {
    const { caller, file, views } = this.#deps;
    const view = views.current();
    if (view === null || !needsSystemRestore(view.layout, view.unreachable)) return false;
    const context = { caller, callTimeoutMs: this.#options.transferTimeoutMs, layout: view.layout };
    return await isAnySliceLost(context, view, file);
  }

  /** Lets the restore proceed without the records that no survivor has. @throws DhtError if the disk fails. */
  async acceptLoss(): Promise<void> {
    const { file, log, views } = this.#deps;
    const layout = views.current()?.layout;
    if (layout === undefined || this.#sleeper.isStopped)
      throw new DhtError('DHT_ERR_NOT_READY', 'the node has stopped');
    await this.#writes.run(() => salvageCopy(layout, file));
    log.warn('The operator accepted the loss of system records', { epoch: layout.epoch });
  }

  stop(): void {
    this.#sleeper.stop();
    this.#timer?.cancel();
  }

  /** Stops, and waits until the file is no longer being written. */
  async close(): Promise<void> {
    this.stop();
    await Promise.all([this.#runningStep, this.#verification, ...this.#repairs.values()]);
    await this.#writes.drain();
  }

  /** Every request depends on these records, so their damage must not wait for the scrub. */
  async #verifyAll(): Promise<void> {
    // The scrub covers the records that cannot be listed now.
    await this.#catalog.whenLoaded().catch(() => undefined);
    for (const key of this.#catalog.listKeys()) {
      if (this.#sleeper.isStopped) return;
      await this.#verify(key);
      await this.#sleeper.wait(VERIFY_DELAY_MS);
    }
  }

  #verify(key: ObjectKey): Promise<void> {
    const running = this.#repairs.get(key) ?? this.#repairIfCorrupt(key).finally(() => this.#repairs.delete(key));
    this.#repairs.set(key, running);
    return running;
  }

  /** Never rejects. */
  async #repairIfCorrupt(key: ObjectKey): Promise<void> {
    const { store, file, log, queueRepair, onRepaired } = this.#deps;
    const clusterId = store.node.layout()?.clusterId;
    if (clusterId === undefined || this.#sleeper.isStopped) return;
    try {
      // The second round finds a corrupt body behind a corrupt record.
      for (let round = 0; round < 2; round++) {
        if ((await store.registers.verify(key, () => Promise.resolve())).isIntact) return;
        const name = await repairFromCopy(store, file, clusterId, key);
        if (name === null) return queueRepair(key);
        log.info('Repaired a system record from the local copy', { key });
        await store.registers.hold(key, () => onRepaired(key, name));
      }
    } catch (error) {
      log.warn('Failed to repair a system record from the local copy', { key, detail: String(error) });
    }
  }

  #schedule(delayMs: number): void {
    this.#timer?.cancel();
    if (this.#sleeper.isStopped) return;
    this.#timer = this.#deps.clock.after(alignDelay(this.#deps.clock, delayMs), () => {
      this.#hasLayoutChanged = false;
      this.#isRefreshDue = false;
      this.#runningStep = this.#runStep().then((nextDelayMs) => {
        this.#runningStep = null;
        this.#schedule(this.#hasLayoutChanged ? 0 : this.#isRefreshDue ? this.#getDueDelayMs() : nextDelayMs);
      });
    });
  }

  #getDueDelayMs(): number {
    return Math.max(SOLE_REFRESH_DELAY_MS, this.#writeDelayMs - this.#getAgeMs());
  }

  /** Returns the delay until the next step. */
  async #runStep(): Promise<number> {
    const { views } = this.#deps;
    const { systemCopy, repairRetryMs } = this.#options;
    const view = views.current();
    if (view === null || findMember(view.layout, view.self) === undefined) return systemCopy.intervalMs;
    if (this.#getAgeMs() < SOLE_INTERVAL_FACTOR * systemCopy.intervalMs && this.isQuietSince(this.#refreshedAt)) {
      this.#healthyAt = this.#deps.clock.monotonicNow();
      return systemCopy.intervalMs;
    }
    const isRestoring = this.isRestorePending();
    try {
      return isRestoring ? await this.#restore(view) : await this.#refresh(view);
    } catch (error) {
      if (!(error instanceof DhtError)) throw error;
      this.#failureCount++;
      this.#warn(
        isRestoring ? 'Cannot restore the system records' : 'Cannot refresh the copy of the system records',
        error,
      );
      return isRestoring ? repairRetryMs : systemCopy.intervalMs;
    }
  }

  async #restore({ layout }: ClusterView): Promise<number> {
    const { caller, store, views, log } = this.#deps;
    const callTimeoutMs = this.#options.transferTimeoutMs;
    const records = await restoreSystemRecords({ caller, callTimeoutMs, layout, store, views });
    this.#restoredEpoch = layout.epoch;
    log.warn("Restored the system records from the survivors' copies", { epoch: layout.epoch, records });
    return this.#options.repairRetryMs;
  }

  async #refresh(view: ClusterView): Promise<number> {
    const { caller, clock, file } = this.#deps;
    const { systemCopy, transferTimeoutMs: callTimeoutMs } = this.#options;
    const startedAt = clock.monotonicNow();
    const context = { caller, callTimeoutMs, layout: view.layout };
    const isRewritten = await this.#writes.run(() => refreshCopy(context, view, file, this.#failureCount));
    this.#refreshedAt = startedAt;
    this.#healthyAt = startedAt;
    this.#lastWarning = null;
    this.#writeDelayMs = isRewritten ? (1000 * file.byteCount) / systemCopy.writeBytesPerSecond : 0;
    const factor = view.layout.members.length === 1 ? SOLE_INTERVAL_FACTOR : 1;
    return Math.max(factor * systemCopy.intervalMs, this.#writeDelayMs);
  }

  #warn(message: string, { code, message: detail }: DhtError): void {
    const isTransient =
      code !== 'DHT_ERR_DATA_DAMAGED' && elapsedMs(this.#healthyAt, this.#deps.clock.monotonicNow()) < WARN_AFTER_MS;
    if (isTransient || this.#lastWarning === message + code || this.#sleeper.isStopped) return;
    this.#lastWarning = message + code;
    this.#deps.log.warn(message, { code, detail });
  }

  #getAgeMs(): number {
    return elapsedMs(this.#refreshedAt, this.#deps.clock.monotonicNow());
  }
}
