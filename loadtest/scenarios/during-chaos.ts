/**
 * Constant load while the runner or the chaos suite injects faults. Clients retry until they succeed. `refused_ms`
 * measures the outage that a retrying client sees, and `unavailable` the error rate without retries.
 */
import { shown, shownOperations, shownTrends } from '../lib/limits.ts';
import { profile, scenarioOf } from '../k6/config.ts';
import { MixedLoad } from '../k6/mixed-load.ts';
import { afterWarmup, arrivals, prepare, buildOptions, summarize, warmup, type Prepared } from '../k6/run.ts';

const { settings, keys } = scenarioOf('during-chaos');
const load = new MixedLoad(keys);

export const options = buildOptions(
  { ...warmup(settings.rate), main: { ...arrivals(settings.rate, settings.seconds), ...afterWarmup() } },
  shown('scenario:main'),
  shownOperations('main', 'get', 'put'),
  shownTrends('http_req_waiting{scenario:main}'),
  {
    'unavailable{scenario:main}': [`rate<${settings.unavailableShareMax}`],
    refused_ms: [`max<=${settings.refusedMax}`],
  },
);

export const setup = (): Prepared => prepare(keys, profile.keys);

export async function request(): Promise<void> {
  await load.persistentRequest();
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> => summarize('during-chaos', data);
