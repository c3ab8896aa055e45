/** Measures write contention by comparing a Zipf key distribution with a uniform one at the same rate. */
import { ZipfRanks } from '../lib/keys.ts';
import { shown, shownOperations } from '../lib/limits.ts';
import { comparison, type Measured } from '../lib/report.ts';
import { profile, scenarioOf } from '../k6/config.ts';
import { MixedLoad } from '../k6/mixed-load.ts';
import { afterWarmup, arrivals, prepare, buildOptions, summarize, warmup, type Prepared } from '../k6/run.ts';

const { settings, keys } = scenarioOf('hot-keys');
const load = new MixedLoad(keys);
let ranks: ZipfRanks | null = null;
/** Lets queues drain between the two phases. */
const DRAIN_SECONDS = 5;

export const options = buildOptions(
  {
    ...warmup(settings.rate, 'uniformRequest'),
    uniform: { ...arrivals(settings.rate, settings.seconds, 'uniformRequest'), ...afterWarmup() },
    zipf: {
      ...arrivals(settings.rate, settings.seconds, 'zipfRequest'),
      startTime: `${profile.warmupSeconds + settings.seconds + DRAIN_SECONDS}s`,
    },
  },
  shown('scenario:uniform'),
  shown('scenario:zipf'),
  shownOperations('uniform', 'get', 'put'),
  shownOperations('zipf', 'get', 'put'),
);

export const setup = (): Prepared => prepare(keys, settings.keys);

export async function uniformRequest(): Promise<void> {
  await load.request(load.random.below(settings.keys));
}

export async function zipfRequest(): Promise<void> {
  ranks ??= new ZipfRanks(settings.keys, settings.exponent);
  await load.request(ranks.draw(load.random));
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> =>
  summarize('hot-keys', data, {
    comparisons: [
      comparison(data as Measured, {
        base: 'scenario:uniform',
        other: 'scenario:zipf',
        ratio: settings.p99RatioMax,
        floor: settings.p99Floor,
      }),
    ],
  });
