import { BODY_LIMITS } from '../../src/common/domain/bodies/body-limits.ts';
import type { Rules } from '../../src/common/domain/rules.ts';
import { Replica } from '../../src/kv/replication/replica.ts';
import { StoreOperationMetrics } from '../../src/storage/io/store-operations.ts';
import { MemoryLog, MemoryStore } from '../simulation/harness/memory/memory-store.ts';
import { SIM_METER } from '../simulation/harness/sim-meter.ts';
import { createStreamOptions, type ReplicaCluster, type ReplicaNode } from './replica-cluster.ts';

const SYNC_MS = 5;

/** A replica whose log survives restarts. Supports only records without bodies. */
export class DurableReplica {
  readonly #cluster: ReplicaCluster;
  readonly #node: ReplicaNode;
  readonly #rules: Rules;
  readonly #log: MemoryLog;
  store!: MemoryStore;
  replica!: Replica;

  constructor(cluster: ReplicaCluster, node: ReplicaNode, rules: Rules) {
    this.#cluster = cluster;
    this.#node = node;
    this.#rules = rules;
    this.#log = new MemoryLog(node.id);
    const { layout } = node.views.view;
    this.#log.durableCount = this.#log.records.push({
      record: { kind: 'adopt-layout', layout, discards: [] },
      body: null,
    });
    this.#start();
  }

  /** Crashes and restarts the replica, losing unsynced records. No sync may be in flight. */
  restart(): void {
    this.#log.crash(() => 0);
    this.#start();
  }

  /**
   * Performs an unrelated write. Its fsync also persists an upper bound on promised ballots, so the replica can then
   * make Paxos promises below that bound without another fsync.
   */
  async performUnrelatedWrite(): Promise<void> {
    await this.#cluster.clock.runUntilSettled(
      this.store.saveCaughtUpRanges(this.#node.views.view.layout.epoch, new Set()),
    );
  }

  #start(): void {
    const { clock } = this.#cluster;
    const streamOptions = createStreamOptions(BODY_LIMITS);
    this.store = new MemoryStore(this.#log, clock, {
      keyBits: 48,
      bodies: BODY_LIMITS,
      syncMs: () => SYNC_MS,
    });
    this.replica = new Replica(
      {
        ...this.#node,
        uploadSessions: this.#node.staging,
        store: this.store,
        caller: { call: () => Promise.resolve({ kind: 'not-sent', detail: 'no network' }) },
        rules: this.#rules,
        operations: new StoreOperationMetrics(SIM_METER, clock),
        onMissingBody: () => undefined,
        onSuspectCopy: () => undefined,
      },
      {
        inlineBytesMax: BODY_LIMITS.inlineBytesMax,
        bodyFetchTimeoutMs: streamOptions.callTimeoutMs,
        bodyHedgeDelayMs: 20,
        pendingDownloads: { tasksMax: 4, waitMs: 1_000 },
        hotKeys: { entriesPerKeyMax: 20, totalEntriesMax: 1_000 },
      },
    );
  }
}
