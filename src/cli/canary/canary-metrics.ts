/** The canary's metrics. All label sets are initialized to 0, so that `increase()` detects the first event. */
import { declareLabels, type Counter, type Histogram, type Meter } from '../../common/ports/meter.ts';
import type { Findings } from './canary-state.ts';

export const CANARY_OPERATIONS = ['put', 'get', 'delete', 'list'] as const;
export type CanaryOperation = (typeof CANARY_OPERATIONS)[number];
/** `ok` includes 404. `conflict` is a failed precondition. `unknown` is a write that may have been applied. */
export const CANARY_RESULTS = ['ok', 'conflict', 'unavailable', 'unknown', 'error'] as const;
export type CanaryResult = (typeof CANARY_RESULTS)[number];

/** In seconds; the same buckets as the gateway's. */
const DURATION_BUCKETS = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30];

const FINDING_METRICS: Readonly<Record<keyof Findings, readonly [name: string, help: string]>> = {
  lost: [
    'dht_canary_lost_objects_total',
    'Objects whose acknowledged version was persistently missing or replaced by an older one.',
  ],
  stale: [
    'dht_canary_stale_reads_total',
    'Reads that returned data older than the last acknowledged write, followed by a correct read.',
  ],
  corrupt: ['dht_canary_corrupt_objects_total', 'Objects whose content differed from what was written.'],
  resurrected: [
    'dht_canary_resurrected_objects_total',
    'Objects that persistently reappeared after an acknowledged delete.',
  ],
  unexpected: [
    'dht_canary_unexpected_objects_total',
    "Objects newer than the canary's state, because the state was rolled back or another client wrote them.",
  ],
};

/** Values sampled at each scrape. */
export interface CanaryGauges {
  /** Objects that should exist. */
  readonly objects: number;
  readonly anomalies: number;
  readonly unknownWrites: number;
  /** Last verification time of the least recently verified object, in Unix seconds. */
  readonly oldestVerifiedAtSeconds: number;
}

const GAUGE_METRICS: readonly (readonly [field: keyof CanaryGauges, name: string, help: string])[] = [
  ['objects', 'dht_canary_objects', 'Canary objects that should currently exist.'],
  [
    'anomalies',
    'dht_canary_suspect_objects',
    'Objects that returned an anomalous read and are being reread for confirmation.',
  ],
  ['unknownWrites', 'dht_canary_unknown_writes', 'Writes whose outcome is still unknown.'],
  [
    'oldestVerifiedAtSeconds',
    'dht_canary_oldest_verified_timestamp_seconds',
    "Last verification time of the least recently verified object, or the canary's start time if there " +
      'are no objects.',
  ],
];

export class CanaryMetrics {
  readonly #operations: Counter;
  readonly #durations: Histogram;
  readonly #acknowledgedWrites: Counter;
  readonly #skippedOperations: Counter;
  readonly #saves: Counter;
  readonly #findings: ReadonlyMap<keyof Findings, Counter>;

  constructor(meter: Meter, readGauges: () => CanaryGauges) {
    this.#operations = meter.counter({
      name: 'dht_canary_operations_total',
      help: 'Canary requests by operation and result.',
      ...declareLabels({ op: CANARY_OPERATIONS, result: CANARY_RESULTS }),
    });
    this.#durations = meter.histogram({
      name: 'dht_canary_operation_duration_seconds',
      help: 'Duration of canary requests, including failed ones.',
      ...declareLabels({ op: CANARY_OPERATIONS }),
      buckets: DURATION_BUCKETS,
    });
    this.#acknowledgedWrites = meter.counter({
      name: 'dht_canary_acknowledged_writes_total',
      help: 'Writes and deletes that the cluster acknowledged.',
    });
    this.#skippedOperations = meter.counter({
      name: 'dht_canary_skipped_operations_total',
      help: 'Operations skipped because the in-flight limit was reached.',
    });
    this.#saves = meter.counter({
      name: 'dht_canary_state_saves_total',
      help: "Saves of the canary's state. Each write requires a successful save first.",
      labelNames: ['result'],
      initial: [{ result: 'ok' }, { result: 'failed' }],
    });
    this.#findings = new Map(
      (Object.keys(FINDING_METRICS) as (keyof Findings)[]).map((finding) => [
        finding,
        meter.counter({ name: FINDING_METRICS[finding][0], help: FINDING_METRICS[finding][1] }),
      ]),
    );
    const gauges = GAUGE_METRICS.map(([field, name, help]) => [field, meter.gauge({ name, help })] as const);
    meter.onScrape(() => {
      const values = readGauges();
      for (const [field, gauge] of gauges) gauge.set(values[field]);
    });
  }

  recordOperation(op: CanaryOperation, result: CanaryResult, durationMs: number): void {
    this.#operations.add(1, { op, result });
    this.#durations.observe(durationMs / 1000, { op });
    if ((op === 'put' || op === 'delete') && result === 'ok') this.#acknowledgedWrites.add(1);
  }

  recordSkip(): void {
    this.#skippedOperations.add(1);
  }

  recordSave(isSaved: boolean): void {
    this.#saves.add(1, { result: isSaved ? 'ok' : 'failed' });
  }

  recordFinding(finding: keyof Findings, count: number): void {
    this.#findings.get(finding)?.add(count);
  }
}
