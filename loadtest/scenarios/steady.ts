/** Reads and overwrites at a constant arrival rate. Use this scenario to compare releases. */
import { limitFailureRate, limitLatency, reportRequests } from '../lib/thresholds.ts';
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

const { settings, keys } = loadScenario('steady');
const load = new MixedLoad(keys);

export const options = buildOptions(
  {
    ...buildWarmupPhase(settings.rate),
    main: { ...buildConstantRateScenario(settings.rate, settings.seconds), ...afterWarmup() },
  },
  reportRequests('scenario:main'),
  limitFailureRate('scenario:main', settings.failedShareMax),
  limitLatency('op:get,scenario:main', `p(95)<${settings.getP95Max}`, `p(99)<${settings.getP99Max}`),
  limitLatency('op:put,scenario:main', `p(95)<${settings.putP95Max}`, `p(99)<${settings.putP99Max}`),
  { 'dropped_iterations{scenario:main}': [`count<=${settings.droppedMax}`] },
);

export const setup = (): SetupData => setUpRun(keys, profile.keys);

export async function request(): Promise<void> {
  await load.request();
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> => summarize('steady', data);
