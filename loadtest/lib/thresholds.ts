/**
 * Builders for k6 thresholds.
 *
 * Correctness thresholds are the same in every profile and cover the whole run, including the warm-up. Performance
 * thresholds come from the profile and cover only the measured phase, selected by the `scenario` tag.
 */
export interface Threshold {
  readonly threshold: string;
  readonly abortOnFail: boolean;
  readonly delayAbortEval: string;
}
export type Thresholds = Readonly<Record<string, (string | Threshold)[]>>;

export const CORRECTNESS_THRESHOLDS: Thresholds = {
  lost_objects: ['count==0'],
  corrupt_objects: ['count==0'],
  stale_reads: ['count==0'],
};

/** k6 reports a tagged submetric only if a threshold references it. These thresholds always pass. */
const REPORT_ONLY_TREND = 'max>=0';
const REPORT_ONLY_COUNTER = 'count>=0';
const REPORT_ONLY_RATE = 'rate>=0';

export function isReportOnly(expression: string): boolean {
  return expression === REPORT_ONLY_TREND || expression === REPORT_ONLY_COUNTER || expression === REPORT_ONLY_RATE;
}

export function limitFailureRate(tags: string, share: number): Thresholds {
  return { [`http_req_failed{${tags}}`]: [share === 0 ? 'rate==0' : `rate<=${share}`] };
}

export function limitLatency(tags: string, ...expressions: readonly string[]): Thresholds {
  return { [`http_req_duration{${tags}}`]: [...expressions] };
}

/** Adds request count, failure rate and latency for `tags` to the report, without constraining them. */
export function reportRequests(tags: string): Thresholds {
  return {
    [`http_reqs{${tags}}`]: [REPORT_ONLY_COUNTER],
    [`http_req_failed{${tags}}`]: [REPORT_ONLY_RATE],
    [`http_req_duration{${tags}}`]: [REPORT_ONLY_TREND],
  };
}

export function reportTrends(...metrics: readonly string[]): Thresholds {
  return Object.fromEntries(metrics.map((metric) => [metric, [REPORT_ONLY_TREND]]));
}

export function reportOperations(scenario: string, ...operations: readonly string[]): Thresholds {
  return reportTrends(...operations.map((operation) => `http_req_duration{op:${operation},scenario:${scenario}}`));
}

/** Merges thresholds, always including those for correctness. */
export function mergeThresholds(...parts: readonly Thresholds[]): Record<string, (string | Threshold)[]> {
  const merged: Record<string, (string | Threshold)[]> = { checks: ['rate>0.999'] };
  for (const part of [CORRECTNESS_THRESHOLDS, ...parts]) {
    for (const [metric, expressions] of Object.entries(part))
      merged[metric] = [...(merged[metric] ?? []), ...expressions];
  }
  return merged;
}
