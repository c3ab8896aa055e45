/** Constant load while the cluster scales out. The runner adds two nodes after the baseline phase. */
import { failedShare, shown, shownOperations } from '../lib/limits.ts';
import { comparison, type Measured } from '../lib/report.ts';
import { profile, scenarioOf } from '../k6/config.ts';
import { MixedLoad } from '../k6/mixed-load.ts';
import { afterWarmup, arrivals, prepare, buildOptions, summarize, warmup, type Prepared } from '../k6/run.ts';

const { settings, keys } = scenarioOf('scale-out');
const load = new MixedLoad(keys);

export const options = buildOptions(
  {
    ...warmup(settings.rate),
    baseline: { ...arrivals(settings.rate, settings.baselineSeconds), ...afterWarmup() },
    growing: { ...arrivals(settings.rate, settings.seconds), ...afterWarmup(settings.baselineSeconds) },
  },
  shown('scenario:baseline'),
  shown('scenario:growing'),
  shownOperations('baseline', 'get', 'put'),
  shownOperations('growing', 'get', 'put'),
  failedShare('scenario:growing', settings.failedShareMax),
);

export const setup = (): Prepared => prepare(keys, profile.keys);

export async function request(): Promise<void> {
  await load.request();
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> =>
  summarize('scale-out', data, {
    comparisons: [
      comparison(data as Measured, {
        base: 'scenario:baseline',
        other: 'scenario:growing',
        ratio: settings.p99RatioMax,
        floor: settings.p99Floor,
      }),
    ],
  });
