/**
 * Finds the saturation point by raising the request rate in steps until requests fail or slow down. Poor performance
 * does not fail the run; the report gives the highest step that met its thresholds. The start of each step is not
 * measured, so that queues from the previous step can drain.
 */
import exec from 'k6/execution';
import { reportRequests, type Threshold, type Thresholds } from '../lib/thresholds.ts';
import { computeRampSteps, type K6Summary } from '../lib/report.ts';
import { profile, loadScenario } from '../k6/config.ts';
import { MixedLoad } from '../k6/mixed-load.ts';
import { afterWarmup, setUpRun, buildOptions, summarize, buildWarmupPhase, type SetupData } from '../k6/run.ts';

const { settings, keys } = loadScenario('ramp');
const load = new MixedLoad(keys);
const UNMEASURED_STEP_FRACTION = 0.2;
const ABORT_DELAY = '10s';
const formatStepTag = (rate: number): string => String(rate).padStart(6, '0');

const abortThresholds: Thresholds = Object.fromEntries<(string | Threshold)[]>(
  settings.rates.flatMap((rate): [string, (string | Threshold)[]][] => [
    [
      `http_req_failed{step:${formatStepTag(rate)}}`,
      [{ threshold: `rate<=${settings.failedShareMax}`, abortOnFail: true, delayAbortEval: ABORT_DELAY }],
    ],
    [
      `http_req_duration{step:${formatStepTag(rate)}}`,
      [{ threshold: `p(99)<=${settings.p99Max}`, abortOnFail: true, delayAbortEval: ABORT_DELAY }],
    ],
    [`http_reqs{step:${formatStepTag(rate)}}`, ['count>=0']],
  ]),
);

export const options = buildOptions(
  {
    ...buildWarmupPhase(settings.rates[0] ?? 1),
    main: {
      executor: 'ramping-arrival-rate',
      startRate: settings.rates[0] ?? 1,
      timeUnit: '1s',
      preAllocatedVUs: profile.users,
      maxVUs: profile.usersMax,
      exec: 'stepRequest',
      gracefulStop: '5s',
      stages: settings.rates.flatMap((rate) => [
        { target: rate, duration: '0s' },
        { target: rate, duration: `${settings.stepSeconds}s` },
      ]),
      ...afterWarmup(),
    },
  },
  reportRequests('scenario:main'),
  abortThresholds,
);

export const setup = (): SetupData => setUpRun(keys, profile.keys);

export async function request(): Promise<void> {
  await load.request();
}

export async function stepRequest(): Promise<void> {
  const seconds = (Date.now() - exec.scenario.startTime) / 1000;
  const rate = settings.rates[Math.min(settings.rates.length - 1, Math.floor(seconds / settings.stepSeconds))] ?? 0;
  const isUnmeasured = seconds % settings.stepSeconds < UNMEASURED_STEP_FRACTION * settings.stepSeconds;
  exec.vu.metrics.tags['step'] = isUnmeasured ? 'settling' : formatStepTag(rate);
  await load.request();
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> =>
  summarize('ramp', data, {
    isAbortOnly: (metric) => metric.includes('{step:'),
    steps: computeRampSteps(data as K6Summary, {
      rates: settings.rates,
      tag: formatStepTag,
      seconds: (1 - UNMEASURED_STEP_FRACTION) * settings.stepSeconds,
      p99Max: settings.p99Max,
      failedShareMax: settings.failedShareMax,
    }),
  });
