import { describe, expect, test } from '@jest/globals';
import {
  compareP99,
  findHighestPassingStep,
  buildReport,
  computeRampSteps,
  type Environment,
  type K6Summary,
  type K6Metric,
} from '../../../loadtest/lib/report.ts';
import { formatReport } from '../../../loadtest/lib/report-text.ts';

const environment: Environment = {
  target: 'here',
  version: '1',
  nodeVersion: '26',
  replicas: 3,
  replicationFactor: 3,
  chartVersion: null,
  machine: null,
};
const createTrend = (p99: number, thresholds: K6Metric['thresholds'] = {}): K6Metric => ({
  type: 'trend',
  contains: 'time',
  values: { avg: 1, med: 1, 'p(95)': 1, 'p(99)': p99, max: p99, count: 10 },
  thresholds,
});
const createCounter = (count: number, thresholds: K6Metric['thresholds'] = {}): K6Metric => ({
  type: 'counter',
  contains: 'default',
  values: { count, rate: 1 },
  thresholds,
});
const createSummary = (metrics: K6Summary['metrics']): K6Summary => ({ metrics, state: { testRunDurationMs: 4000 } });
// `beganAt`, `limits`, `what` (description) and `isKept` (threshold met) are field names in the JSON report.
const options = { scenario: 'steady', profile: 'ci', seed: 1, beganAt: '2026-01-01T00:00:00Z', environment };

test('a run passes only if every threshold is met', () => {
  const passingRun = createSummary({ lost_objects: createCounter(0, { 'count==0': { ok: true } }) });
  const failingRun = createSummary({ lost_objects: createCounter(1, { 'count==0': { ok: false } }) });
  expect(buildReport(passingRun, options).isPassed).toBe(true);
  expect(buildReport(failingRun, options).isPassed).toBe(false);
  expect(formatReport(buildReport(failingRun, options))).toContain('FAILED  lost_objects count==0');
  expect(buildReport(passingRun, { ...options, comparisons: [{ what: 'x', isKept: false }] }).isPassed).toBe(false);
});

test('thresholds that only stop the run or only add a metric to the report do not affect the result', () => {
  const abortedRun = createSummary({
    'http_req_duration{step:1}': createTrend(3000, { 'p(99)<=2000': { ok: false } }),
    stale_reads: createCounter(0, { 'count==0': { ok: true } }),
    'http_reqs{a:b}': createCounter(1, { 'count>=0': { ok: true } }),
  });
  const report = buildReport(abortedRun, { ...options, isAbortOnly: (metric) => metric.includes('{step:') });
  expect(report.isPassed).toBe(true);
  expect(report.limits).toEqual([{ what: 'stale_reads count==0', isKept: true }]);
});

describe('the saturation point (knee)', () => {
  const createStepMetrics = (rate: number, count: number, p99: number, failed: number): K6Summary['metrics'] => ({
    [`http_reqs{step:${rate}}`]: createCounter(count),
    [`http_req_duration{step:${rate}}`]: createTrend(p99),
    [`http_req_failed{step:${rate}}`]: { type: 'rate', contains: 'default', values: { rate: failed } },
  });
  const computeSteps = (metrics: K6Summary['metrics']): ReturnType<typeof computeRampSteps> =>
    computeRampSteps(createSummary(metrics), {
      rates: [10, 20, 40, 80],
      tag: String,
      seconds: 10,
      p99Max: 2000,
      failedShareMax: 0.05,
    });

  test('is the last ramp step that sustained its request rate within the latency threshold', () => {
    const steps = computeSteps({
      ...createStepMetrics(10, 100, 5, 0),
      ...createStepMetrics(20, 199, 9, 0),
      ...createStepMetrics(40, 300, 900, 0),
      ...createStepMetrics(80, 0, 0, 0),
    });
    expect(steps.map(({ rate, isPassed }) => [rate, isPassed])).toEqual([
      [10, true],
      [20, true],
      [40, false],
    ]);
    expect(findHighestPassingStep(steps)?.rate).toBe(20);
  });

  test('precedes the first slow or failed step, even if a later step passed', () => {
    expect(
      findHighestPassingStep(
        computeSteps({
          ...createStepMetrics(10, 100, 5, 0),
          ...createStepMetrics(20, 200, 2500, 0),
          ...createStepMetrics(40, 400, 9, 0),
        }),
      )?.rate,
    ).toBe(10);
    expect(
      findHighestPassingStep(
        computeSteps({ ...createStepMetrics(10, 100, 5, 0), ...createStepMetrics(20, 200, 5, 0.06) }),
      )?.rate,
    ).toBe(10);
    expect(findHighestPassingStep(computeSteps(createStepMetrics(10, 50, 5, 0)))).toBeNull();
  });
});

test('a comparison passes if the p99 is within the allowed ratio of the baseline or below a fixed floor', () => {
  const compare = (base: number, other: number): boolean =>
    compareP99(
      createSummary({ 'http_req_duration{a:1}': createTrend(base), 'http_req_duration{a:2}': createTrend(other) }),
      {
        base: 'a:1',
        other: 'a:2',
        ratio: 2,
        floor: 50,
      },
    ).isKept;
  expect(compare(100, 199)).toBe(true);
  expect(compare(100, 201)).toBe(false);
  expect(compare(1, 49)).toBe(true);
  expect(compareP99(createSummary({}), { base: 'a:1', other: 'a:2', ratio: 2, floor: 50 }).isKept).toBe(false);
});
