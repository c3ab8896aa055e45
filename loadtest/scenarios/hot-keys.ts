/** Measures write contention by comparing a Zipf key distribution with a uniform one at the same rate. */
import { ZipfRanks } from '../lib/keys.ts';
import { reportRequests, reportOperations } from '../lib/thresholds.ts';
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

const { settings, keys } = loadScenario('hot-keys');
const workload = new MixedLoad(keys);
let zipfSampler: ZipfRanks | null = null;
/** Lets queues drain between the two phases. */
const DRAIN_SECONDS = 5;

export const options = buildOptions(
  {
    ...buildWarmupPhase(settings.rate, 'uniformRequest'),
    uniform: { ...buildConstantRateScenario(settings.rate, settings.seconds, 'uniformRequest'), ...afterWarmup() },
    zipf: {
      ...buildConstantRateScenario(settings.rate, settings.seconds, 'zipfRequest'),
      startTime: `${profile.warmupSeconds + settings.seconds + DRAIN_SECONDS}s`,
    },
  },
  reportRequests('scenario:uniform'),
  reportRequests('scenario:zipf'),
  reportOperations('uniform', 'get', 'put'),
  reportOperations('zipf', 'get', 'put'),
);

export const setup = (): SetupData => setUpRun(keys, settings.keys);

export async function uniformRequest(): Promise<void> {
  await workload.request(workload.random.nextInt(settings.keys));
}

export async function zipfRequest(): Promise<void> {
  zipfSampler ??= new ZipfRanks(settings.keys, settings.exponent);
  await workload.request(zipfSampler.draw(workload.random));
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> =>
  summarize('hot-keys', data, {
    comparisons: [
      compareP99(data as K6Summary, {
        base: 'scenario:uniform',
        other: 'scenario:zipf',
        ratio: settings.p99RatioMax,
        floor: settings.p99Floor,
      }),
    ],
  });
