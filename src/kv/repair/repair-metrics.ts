/** Numbers about repair for Prometheus: copies, hints, comparisons, single keys, corrupt objects, erased tombstones. */
import type { Counter, Histogram, Meter } from '../../common/ports/meter.ts';
import { HINT_DROPS, type HintDrop } from './hint-book.ts';
import { REPAIR_CAUSES, type RepairCause } from './key-repair.ts';

const RESULTS = ['ok', 'failed'] as const;
type Result = (typeof RESULTS)[number];
const RUN_BUCKETS_SECONDS = [0.01, 0.05, 0.1, 0.5, 1, 5, 10, 60, 300, 1800];

export class RepairMetrics {
  readonly #delivered: Counter;
  readonly #dropped: Counter;
  readonly #readRepairs: Counter;
  readonly #attempts: Counter;
  readonly #runs: Counter;
  readonly #repaired: Counter;
  readonly #runSeconds: Histogram;
  readonly #transfers: Counter;
  readonly #repairedCorrupt: Counter;
  readonly #erased: Counter;
  #passedAtSeconds: number;

  constructor(meter: Meter, nowMs: number) {
    this.#passedAtSeconds = nowMs / 1000;
    this.#delivered = meter.counter({
      name: 'dht_hints_replayed_total',
      help: 'Keys of missed writes that absent members were told.',
    });
    this.#dropped = meter.counter({
      name: 'dht_hints_dropped_total',
      help: 'Keys of missed writes that were given up; comparisons find them.',
      labelNames: ['reason'],
      initial: HINT_DROPS.map((reason) => ({ reason })),
    });
    this.#readRepairs = meter.counter({
      name: 'dht_read_repairs_total',
      help: 'Values chosen or copied again after a read found replicas different.',
      labelNames: ['result'],
      initial: RESULTS.map((result) => ({ result })),
    });
    this.#attempts = meter.counter({
      name: 'dht_resync_attempts_total',
      help: 'Attempts to copy single registers and bodies to this node.',
      labelNames: ['cause', 'result'],
      initial: REPAIR_CAUSES.flatMap((cause) => RESULTS.map((result) => ({ cause, result }))),
    });
    this.#runs = meter.counter({
      name: 'dht_anti_entropy_runs_total',
      help: 'Comparisons with one other replica.',
      labelNames: ['result'],
      initial: RESULTS.map((result) => ({ result })),
    });
    this.#repaired = meter.counter({
      name: 'dht_anti_entropy_repaired_objects_total',
      help: 'Registers copied because a comparison found them different.',
    });
    this.#runSeconds = meter.histogram({
      name: 'dht_anti_entropy_run_duration_seconds',
      help: 'Duration of a comparison with one other replica.',
      buckets: RUN_BUCKETS_SECONDS,
    });
    this.#transfers = meter.counter({
      name: 'dht_rebalance_transfers_total',
      help: 'Attempts to copy an arc of the ring that have ended here; failed ones are repeated.',
      labelNames: ['result'],
      initial: RESULTS.map((result) => ({ result })),
    });
    this.#repairedCorrupt = meter.counter({
      name: 'dht_storage_healed_objects_total',
      help: 'Objects with corrupt bytes that were repaired.',
    });
    this.#erased = meter.counter({
      name: 'dht_storage_tombstones_erased_total',
      help: 'Delete markers that this node has forgotten, because every replica had the same one.',
    });
    const passed = meter.gauge({
      name: 'dht_anti_entropy_last_success_timestamp_seconds',
      help: 'When all replicas were last compared with; process start until then.',
    });
    meter.onScrape(() => {
      passed.set(this.#passedAtSeconds);
    });
  }

  readonly deliveredHints = (count: number): void => {
    this.#delivered.add(count);
  };

  readonly droppedHints = (reason: HintDrop, count: number): void => {
    this.#dropped.add(count, { reason });
  };

  readonly readRepaired = (isOk: boolean): void => {
    this.#readRepairs.add(1, { result: isOk ? 'ok' : 'failed' });
  };

  readonly attempted = (cause: RepairCause, result: Result): void => {
    this.#attempts.add(1, { cause, result });
    if (cause === 'read') this.readRepaired(result === 'ok');
  };

  readonly compared = (result: Result, seconds: number): void => {
    this.#runs.add(1, { result });
    this.#runSeconds.observe(seconds);
  };

  readonly repaired = (count: number): void => {
    this.#repaired.add(count);
  };

  readonly passed = (nowMs: number): void => {
    this.#passedAtSeconds = nowMs / 1000;
  };

  readonly transferred = (result: Result): void => {
    this.#transfers.add(1, { result });
  };

  readonly repairedCorrupt = (): void => {
    this.#repairedCorrupt.add(1);
  };

  readonly erased = (count: number): void => {
    this.#erased.add(count);
  };
}
