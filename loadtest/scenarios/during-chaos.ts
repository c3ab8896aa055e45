/**
 * Applies constant load while the load test runner or the chaos suite injects faults. Clients retry until they succeed.
 *
 * The k6 metric `refused_ms` is the duration of the outage that a retrying client sees. The metric `unavailable` is the
 * error rate without retries.
 */
import { reportRequests, reportOperations, reportTrends } from '../lib/thresholds.ts';
import { profile, loadScenario } from '../k6/config.ts';
import { MixedLoad } from '../k6/mixed-load.ts';
import {
  afterWarmup,
  buildConstantRateScenario,
  setUpRun,
  buildOptions,
  summarize,
  buildWarmupPhase,
  type SetupData,
} from '../k6/run.ts';

const { settings, keys } = loadScenario('during-chaos');
const load = new MixedLoad(keys);

export const options = buildOptions(
  {
    ...buildWarmupPhase(settings.rate),
    main: { ...buildConstantRateScenario(settings.rate, settings.seconds), ...afterWarmup() },
  },
  reportRequests('scenario:main'),
  reportOperations('main', 'get', 'put'),
  reportTrends('http_req_waiting{scenario:main}'),
  {
    'unavailable{scenario:main}': [`rate<${settings.unavailableShareMax}`],
    refused_ms: [`max<=${settings.outageMax}`],
  },
);

export const setup = (): SetupData => setUpRun(keys, profile.keys);

export async function request(): Promise<void> {
  await load.requestWithRetries();
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> => summarize('during-chaos', data);
