/**
 * Briefly overloads the cluster. Every failure must be a 429 or 503 with Retry-After, and latency must return to normal
 * soon after the spike.
 */
import exec from 'k6/execution';
import { limitLatency, reportRequests, reportTrends } from '../lib/thresholds.ts';
import { profile, loadScenario } from '../k6/config.ts';
import { MixedLoad } from '../k6/mixed-load.ts';
import { afterWarmup, setUpRun, buildOptions, summarize, buildWarmupPhase, type SetupData } from '../k6/run.ts';

const { settings, keys } = loadScenario('spike');
const load = new MixedLoad(keys);
const RAMP_SECONDS = 2;
const PEAK_END_SECONDS = settings.baselineSeconds + settings.peakSeconds + 2 * RAMP_SECONDS;

export const options = buildOptions(
  {
    ...buildWarmupPhase(settings.rate),
    main: {
      executor: 'ramping-arrival-rate',
      startRate: settings.rate,
      timeUnit: '1s',
      preAllocatedVUs: profile.users,
      maxVUs: profile.usersMax,
      exec: 'phasedRequest',
      gracefulStop: '30s',
      stages: [
        { target: settings.rate, duration: `${settings.baselineSeconds}s` },
        { target: settings.peakRate, duration: `${RAMP_SECONDS}s` },
        { target: settings.peakRate, duration: `${settings.peakSeconds}s` },
        { target: settings.rate, duration: `${RAMP_SECONDS}s` },
        { target: settings.rate, duration: `${settings.recoverySeconds + settings.baselineSeconds}s` },
      ],
      ...afterWarmup(),
    },
  },
  reportRequests('scenario:main'),
  reportRequests('part:before'),
  reportRequests('part:spike'),
  reportRequests('part:after'),
  reportTrends('http_req_duration{part:recovery}'),
  { failures_without_retry_after: ['count==0'] },
  limitLatency('part:after', `p(95)<${settings.p95AfterMax}`),
);

export const setup = (): SetupData => setUpRun(keys, profile.keys);

export async function request(): Promise<void> {
  await load.request();
}

export async function phasedRequest(): Promise<void> {
  const seconds = (Date.now() - exec.scenario.startTime) / 1000;
  exec.vu.metrics.tags['part'] =
    seconds < settings.baselineSeconds
      ? 'before'
      : seconds < PEAK_END_SECONDS
        ? 'spike'
        : seconds < PEAK_END_SECONDS + settings.recoverySeconds
          ? 'recovery'
          : 'after';
  await load.request();
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> => summarize('spike', data);
