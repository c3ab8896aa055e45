/**
 * Builds a run's report from the k6 summary and the environment. A run passes if every threshold and every comparison
 * between its phases passes.
 */
import { isReportOnly } from './thresholds.ts';

/** The fields that we use from the argument of k6's `handleSummary`. */
export interface K6Summary {
  readonly metrics: Readonly<Record<string, K6Metric>>;
  readonly state: { readonly testRunDurationMs: number };
  readonly setup_data?: unknown;
}

export interface K6Metric {
  readonly type: string;
  readonly contains: string;
  readonly values: Readonly<Record<string, number>>;
  readonly thresholds?: Readonly<Record<string, { readonly ok: boolean }>>;
}

/** Runs are comparable only if these match. A field is null if the load generator could not determine it. */
export interface Environment {
  readonly target: string;
  readonly version: string | null;
  readonly nodeVersion: string | null;
  readonly replicas: number | null;
  readonly replicationFactor: number | null;
  readonly chartVersion: string | null;
  readonly machine: string | null;
}

/** The result of one threshold or comparison. The field names are part of the JSON report. */
export interface Check {
  /** Description of the check. */
  readonly what: string;
  /** Whether the check passed. */
  readonly isKept: boolean;
}

/** One step of the `ramp` scenario. */
export interface Step {
  readonly rate: number;
  /** Achieved requests per second. */
  readonly reached: number;
  readonly p99: number;
  readonly failedShare: number;
  readonly isPassed: boolean;
}

export interface Report {
  readonly scenario: string;
  readonly profile: string;
  readonly seed: number;
  readonly beganAt: string;
  readonly seconds: number;
  readonly environment: Environment;
  readonly isPassed: boolean;
  readonly limits: readonly Check[];
  readonly notes: readonly string[];
  readonly steps: readonly Step[];
  readonly metrics: Readonly<Record<string, Readonly<Record<string, number>>>>;
}

export interface ReportOptions {
  readonly scenario: string;
  readonly profile: string;
  readonly seed: number;
  readonly beganAt: string;
  readonly environment: Environment;
  /** Matches metrics whose thresholds abort the run without failing it. `ramp` is expected to cross them. */
  readonly isAbortOnly?: (metric: string) => boolean;
  readonly comparisons?: readonly Check[];
  readonly notes?: readonly string[];
  readonly steps?: readonly Step[];
}

export function buildReport(summary: K6Summary, options: ReportOptions): Report {
  const limits: Check[] = [];
  for (const [metric, { thresholds }] of Object.entries(summary.metrics)) {
    if (options.isAbortOnly?.(metric) === true) continue;
    for (const [expression, { ok }] of Object.entries(thresholds ?? {}))
      if (!isReportOnly(expression)) limits.push({ what: `${metric} ${expression}`, isKept: ok });
  }
  limits.push(...(options.comparisons ?? []));
  const { scenario, profile, seed, beganAt, environment, notes = [], steps = [] } = options;
  return {
    scenario,
    profile,
    seed,
    beganAt,
    environment,
    notes,
    steps,
    seconds: summary.state.testRunDurationMs / 1000,
    isPassed: limits.every(({ isKept }) => isKept),
    limits: limits.sort((a, b) => (a.what < b.what ? -1 : 1)),
    metrics: Object.fromEntries(Object.entries(summary.metrics).map(([name, { values }]) => [name, values])),
  };
}

/** Returns one statistic of a metric, or null if the metric has no samples. */
export function getMetricValue(summary: K6Summary, metric: string, value: string): number | null {
  return summary.metrics[metric]?.values[value] ?? null;
}

/**
 * Checks that the p99 latency of the requests tagged `other` is at most `ratio` times that of the requests tagged
 * `base`. A latency of up to `floor` milliseconds always passes.
 */
export function compareP99(
  summary: K6Summary,
  options: { readonly base: string; readonly other: string; readonly ratio: number; readonly floor: number },
): Check {
  const p99 = (tags: string): number => getMetricValue(summary, `http_req_duration{${tags}}`, 'p(99)') ?? NaN;
  const base = p99(options.base);
  const other = p99(options.other);
  const limit = Math.max(options.ratio * base, options.floor);
  return {
    what:
      `p99 of ${options.other} (${other.toFixed(1)} ms) at most ${options.ratio} times that of ${options.base} ` +
      `(${base.toFixed(1)} ms), or ${options.floor} ms`,
    isKept: other <= limit,
  };
}

/** A step passes only if this share of the offered rate was served. Anything less means that a queue was growing. */
const MIN_SERVED_SHARE = 0.95;

/** Returns the ramp steps that ran, in order. */
export function computeRampSteps(
  summary: K6Summary,
  options: {
    readonly rates: readonly number[];
    readonly tag: (rate: number) => string;
    readonly seconds: number;
    readonly p99Max: number;
    readonly failedShareMax: number;
  },
): readonly Step[] {
  const steps: Step[] = [];
  for (const rate of options.rates) {
    const tags = `step:${options.tag(rate)}`;
    const achievedRate = (getMetricValue(summary, `http_reqs{${tags}}`, 'count') ?? 0) / options.seconds;
    if (achievedRate === 0) break;
    const p99 = getMetricValue(summary, `http_req_duration{${tags}}`, 'p(99)') ?? NaN;
    const failedShare = getMetricValue(summary, `http_req_failed{${tags}}`, 'rate') ?? NaN;
    steps.push({
      rate,
      reached: achievedRate,
      p99,
      failedShare,
      isPassed:
        achievedRate >= MIN_SERVED_SHARE * rate && p99 <= options.p99Max && failedShare <= options.failedShareMax,
    });
  }
  return steps;
}

/** Returns the knee of the latency curve: the last step before the first failure. */
export function findHighestPassingStep(steps: readonly Step[]): Step | null {
  const firstFailure = steps.findIndex(({ isPassed }) => !isPassed);
  return (firstFailure === -1 ? steps.at(-1) : steps[firstFailure - 1]) ?? null;
}
