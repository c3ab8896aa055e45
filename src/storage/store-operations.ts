/**
 * Operations of the local store, counted and timed: reads, writes and deletes of single registers and pages of names
 * for whoever coordinates them, and syncs of the disk. The time runs from the moment the store is asked until what it
 * answers is durable; waiting for a layout, for peers or for a missing body isn't in it. Copies between replicas count
 * as syncs alone. Cost: about 0.6 microseconds an operation, no promise of its own.
 */
import { elapsedMs, type MonotonicMs } from '../common/domain/instant.ts';
import type { Clock } from '../common/ports/clock.ts';
import type { Counter, Histogram, Labels, Meter } from '../common/ports/meter.ts';

const OPERATIONS = ['read', 'write', 'delete', 'list', 'fsync'] as const;
export type StoreOperation = (typeof OPERATIONS)[number];
const RESULTS = ['ok', 'error'] as const;
const labelsOf = (op: StoreOperation): Readonly<Record<'op' | 'ok' | 'error', Labels>> => ({
  op: { op },
  ok: { op, result: 'ok' },
  error: { op, result: 'error' },
});
/** Made once: they are on the path of every operation. */
const LABELS = new Map(OPERATIONS.map((op) => [op, labelsOf(op)]));
const BUCKETS_SECONDS = [0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5];

export class StoreOperations {
  readonly #clock: Clock;
  readonly #operations: Counter;
  readonly #seconds: Histogram;

  constructor(meter: Meter, clock: Clock) {
    this.#clock = clock;
    this.#operations = meter.counter({
      name: 'dht_storage_operations_total',
      help: 'Operations on the local store; error: the disk failed, was full, or gave back other bytes.',
      labelNames: ['op', 'result'],
      initial: OPERATIONS.flatMap((op) => RESULTS.map((result) => ({ op, result }))),
    });
    this.#seconds = meter.histogram({
      name: 'dht_storage_operation_duration_seconds',
      help: 'Duration of operations on the local store.',
      labelNames: ['op'],
      initial: OPERATIONS.map((op) => ({ op })),
      buckets: BUCKETS_SECONDS,
    });
  }

  begin(): MonotonicMs {
    return this.#clock.monotonicNow();
  }

  end(op: StoreOperation, beginAt: MonotonicMs, isOk: boolean): void {
    this.took(op, elapsedMs(beginAt, this.#clock.monotonicNow()), isOk);
  }

  took(op: StoreOperation, durationMs: number, isOk: boolean): void {
    const labels = LABELS.get(op);
    this.#operations.add(1, isOk ? labels?.ok : labels?.error);
    this.#seconds.observe(durationMs / 1000, labels?.op);
  }
}
