/** Smoke test: one virtual user writes, reads and deletes a few objects. */
import exec from 'k6/execution';
import { runSmokeJourney } from '../lib/journeys.ts';
import { limitFailureRate, limitLatency, reportOperations } from '../lib/thresholds.ts';
import { profile, loadScenario } from '../k6/config.ts';
import { recorder } from '../k6/metrics.ts';
import { setUpRun, buildOptions, summarize, type SetupData } from '../k6/run.ts';
import { expectedDigest, GatewayStore } from '../k6/store.ts';

const { settings, keys } = loadScenario('smoke');
const store = new GatewayStore();

export const options = buildOptions(
  {
    main: {
      executor: 'shared-iterations',
      vus: 1,
      iterations: settings.iterations,
      maxDuration: '120s',
      exec: 'journey',
    },
  },
  limitFailureRate('scenario:main', 0),
  limitLatency('scenario:main', `p(95)<${settings.p95Max}`),
  reportOperations('main', 'put', 'get', 'delete'),
);

export const setup = (): SetupData => setUpRun(keys, 0);

export async function journey(): Promise<void> {
  await runSmokeJourney(
    store,
    recorder,
    expectedDigest,
    keys.getExclusiveKey(1, exec.scenario.iterationInTest),
    profile.bodyBytes,
  );
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> => summarize('smoke', data);
