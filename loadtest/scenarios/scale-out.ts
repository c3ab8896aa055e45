/** Constant load while the cluster scales out. The runner adds two nodes at the start of the `growing` phase. */
import { limitFailureRate, reportRequests, reportOperations } from '../lib/thresholds.ts';
import { compareP99, type K6Summary } from '../lib/report.ts';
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

const { settings, keys } = loadScenario('scale-out');
const load = new MixedLoad(keys);

export const options = buildOptions(
  {
    ...buildWarmupPhase(settings.rate),
    baseline: { ...buildConstantRateScenario(settings.rate, settings.baselineSeconds), ...afterWarmup() },
    growing: {
      ...buildConstantRateScenario(settings.rate, settings.seconds),
      ...afterWarmup(settings.baselineSeconds),
    },
  },
  reportRequests('scenario:baseline'),
  reportRequests('scenario:growing'),
  reportOperations('baseline', 'get', 'put'),
  reportOperations('growing', 'get', 'put'),
  limitFailureRate('scenario:growing', settings.failedShareMax),
);

export const setup = (): SetupData => setUpRun(keys, profile.keys);

export async function request(): Promise<void> {
  await load.request();
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> =>
  summarize('scale-out', data, {
    comparisons: [
      compareP99(data as K6Summary, {
        base: 'scenario:baseline',
        other: 'scenario:growing',
        ratio: settings.p99RatioMax,
        floor: settings.p99Floor,
      }),
    ],
  });
