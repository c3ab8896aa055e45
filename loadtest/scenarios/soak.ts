/** Runs the `steady` workload for hours to detect memory growth, event loop slowdown and rare failures. */
import { limitFailureRate, reportRequests, reportOperations, type Thresholds } from '../lib/thresholds.ts';
import { adminUrls, profile, loadScenario } from '../k6/config.ts';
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

const { settings, keys } = loadScenario('soak');
// Delete noncurrent versions, because their growing index would be mistaken for a memory leak.
const workload = new MixedLoad(keys, 'prune');

const nodeThresholds: Thresholds =
  adminUrls.length === 0
    ? {}
    : {
        node_rss_mib: [`max<${settings.residentMibMax}`],
        node_rss_growth_mib_per_hour: [`value<${settings.residentMibPerHourMax}`],
        node_event_loop_p99_ms: [`p(99)<${settings.eventLoopP99Max}`],
      };

export const options = buildOptions(
  {
    ...buildWarmupPhase(settings.rate),
    main: { ...buildConstantRateScenario(settings.rate, settings.seconds), ...afterWarmup() },
  },
  reportRequests('scenario:main'),
  reportOperations('main', 'get', 'put'),
  limitFailureRate('scenario:main', settings.failedShareMax),
  nodeThresholds,
);

export const setup = (): SetupData => setUpRun(keys, profile.keys);

export async function request(): Promise<void> {
  await workload.request();
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> =>
  summarize('soak', data, {
    notes:
      adminUrls.length === 0 ? ['Memory and event loop delay were not measured because ADMIN_URL is not set.'] : [],
  });
