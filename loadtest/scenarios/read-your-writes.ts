/** Runs PUT, GET, PUT, GET, DELETE, GET across rotating gateways. Each read must reflect the preceding write. */
import exec from 'k6/execution';
import { runReadYourWritesJourney } from '../lib/journeys.ts';
import { KeyChecker } from '../lib/key-checker.ts';
import { limitFailureRate, reportRequests, reportOperations } from '../lib/thresholds.ts';
import { profile, loadScenario } from '../k6/config.ts';
import { recorder } from '../k6/metrics.ts';
import { setUpRun, buildOptions, summarize, type SetupData } from '../k6/run.ts';
import { expectedDigest, GatewayStore } from '../k6/store.ts';

const { settings, keys } = loadScenario('read-your-writes');
const store = new GatewayStore();
let checker: KeyChecker | null = null;

export const options = buildOptions(
  {
    main: {
      executor: 'per-vu-iterations',
      vus: settings.users,
      iterations: settings.iterations,
      maxDuration: '600s',
      exec: 'journey',
    },
  },
  reportRequests('scenario:main'),
  limitFailureRate('scenario:main', 0),
  reportOperations('main', 'put', 'get', 'delete'),
  { read_your_write_ms: [`p(95)<${settings.p95Max}`] },
);

export const setup = (): SetupData => setUpRun(keys, 0);

/** Each virtual user reuses one key, so every iteration recreates the object that the previous iteration deleted. */
export async function journey(): Promise<void> {
  checker ??= new KeyChecker(keys.getExclusiveKey(exec.vu.idInTest, 0), expectedDigest, {
    isExclusive: true,
    initial: 'absent',
  });
  await runReadYourWritesJourney(store, recorder, checker, exec.vu.iterationInScenario, profile.bodyBytes);
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> => summarize('read-your-writes', data);
