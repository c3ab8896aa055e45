/**
 * Prometheus metrics for rebalancing, hinted handoff, anti-entropy, read repair, corruption repair and tombstone GC.
 */
import { declareLabels, type Counter, type Histogram, type Meter } from '../../common/ports/meter.ts';
import { HINT_DROP_REASONS, type HintDropReason } from './hint-store.ts';
import { REPAIR_CAUSES, type RepairCause } from './key-repair.ts';

const RESULTS = ['ok', 'failed'] as const;
type Result = (typeof RESULTS)[number];
const RUN_BUCKETS_SECONDS = [0.01, 0.05, 0.1, 0.5, 1, 5, 10, 60, 300, 1800];

export class RepairMetrics {
  readonly #hintsDelivered: Counter;
  readonly #hintsDropped: Counter;
  readonly #readRepairs: Counter;
  readonly #keyRepairAttempts: Counter;
  readonly #antiEntropyRuns: Counter;
  readonly #objectsRepaired: Counter;
  readonly #antiEntropyDuration: Histogram;
  readonly #rangeTransfers: Counter;
  readonly #corruptionsRepaired: Counter;
  readonly #tombstonesPurged: Counter;
  #lastPassUnixSeconds: number;

  constructor(meter: Meter, nowMs: number) {
    this.#lastPassUnixSeconds = nowMs / 1000;
    this.#hintsDelivered = meter.counter({
      name: 'dht_hints_replayed_total',
      help: 'Hints delivered to replicas that missed writes.',
    });
    this.#hintsDropped = meter.counter({
      name: 'dht_hints_dropped_total',
      help: 'Hints dropped before delivery. Anti-entropy repairs the affected keys.',
      ...declareLabels({ reason: HINT_DROP_REASONS }),
    });
    this.#readRepairs = meter.counter({
      name: 'dht_read_repairs_total',
      help: 'Repairs that were started because a read found an outdated replica.',
      ...declareLabels({ result: RESULTS }),
    });
    this.#keyRepairAttempts = meter.counter({
      name: 'dht_resync_attempts_total',
      help: 'Attempts to repair individual keys on this node.',
      ...declareLabels({ cause: REPAIR_CAUSES, result: RESULTS }),
    });
    this.#antiEntropyRuns = meter.counter({
      name: 'dht_anti_entropy_runs_total',
      help: 'Anti-entropy comparisons with a peer.',
      ...declareLabels({ result: RESULTS }),
    });
    this.#objectsRepaired = meter.counter({
      name: 'dht_anti_entropy_repaired_objects_total',
      help: 'Keys repaired by anti-entropy.',
    });
    this.#antiEntropyDuration = meter.histogram({
      name: 'dht_anti_entropy_run_duration_seconds',
      help: 'Duration of an anti-entropy comparison with a peer.',
      buckets: RUN_BUCKETS_SECONDS,
    });
    this.#rangeTransfers = meter.counter({
      name: 'dht_rebalance_transfers_total',
      help: 'Finished attempts to stream a token range to this node. Failed attempts are retried.',
      ...declareLabels({ result: RESULTS }),
    });
    this.#corruptionsRepaired = meter.counter({
      name: 'dht_storage_healed_objects_total',
      help: 'Corrupt objects repaired.',
    });
    this.#tombstonesPurged = meter.counter({
      name: 'dht_storage_tombstones_purged_total',
      help: 'Tombstones purged on this node.',
    });
    const lastPassGauge = meter.gauge({
      name: 'dht_anti_entropy_last_success_timestamp_seconds',
      help: 'Time of the last complete anti-entropy pass, or the process start time if there has been none.',
    });
    meter.onScrape(() => {
      lastPassGauge.set(this.#lastPassUnixSeconds);
    });
  }

  readonly recordHintsDelivered = (count: number): void => {
    this.#hintsDelivered.add(count);
  };

  readonly recordHintsDropped = (reason: HintDropReason, count: number): void => {
    this.#hintsDropped.add(count, { reason });
  };

  readonly recordReadRepair = (isOk: boolean): void => {
    this.#readRepairs.add(1, { result: isOk ? 'ok' : 'failed' });
  };

  readonly recordKeyRepair = (cause: RepairCause, result: Result): void => {
    this.#keyRepairAttempts.add(1, { cause, result });
    if (cause === 'read') this.recordReadRepair(result === 'ok');
  };

  readonly recordComparison = (result: Result, seconds: number): void => {
    this.#antiEntropyRuns.add(1, { result });
    this.#antiEntropyDuration.observe(seconds);
  };

  readonly recordObjectsRepaired = (count: number): void => {
    this.#objectsRepaired.add(count);
  };

  readonly recordPass = (nowMs: number): void => {
    this.#lastPassUnixSeconds = nowMs / 1000;
  };

  readonly recordTransfer = (result: Result): void => {
    this.#rangeTransfers.add(1, { result });
  };

  readonly recordCorruptionRepaired = (): void => {
    this.#corruptionsRepaired.add(1);
  };

  readonly recordTombstonesPurged = (count: number): void => {
    this.#tombstonesPurged.add(count);
  };
}
