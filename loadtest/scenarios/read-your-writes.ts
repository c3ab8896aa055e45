/** Runs PUT, GET, PUT, GET, DELETE, GET across rotating gateways. Each read must reflect the preceding write. */
import exec from 'k6/execution';
import { readYourWritesJourney } from '../lib/journeys.ts';
import { KeyWatch } from '../lib/key-watch.ts';
import { failedShare, shown, shownOperations } from '../lib/limits.ts';
import { profile, scenarioOf } from '../k6/config.ts';
import { findings } from '../k6/measures.ts';
import { prepare, buildOptions, summarize, type Prepared } from '../k6/run.ts';
import { expectedDigest, GatewayStore } from '../k6/store.ts';

const { settings, keys } = scenarioOf('read-your-writes');
const store = new GatewayStore();
let checker: KeyWatch | null = null;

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
  shown('scenario:main'),
  failedShare('scenario:main', 0),
  shownOperations('main', 'put', 'get', 'delete'),
  { read_your_write_ms: [`p(95)<${settings.p95Max}`] },
);

export const setup = (): Prepared => prepare(keys, 0);

/** Each user reuses one key, so every iteration writes over the previous iteration's delete. */
export async function journey(): Promise<void> {
  checker ??= new KeyWatch(keys.own(exec.vu.idInTest, 0), expectedDigest, { isOwn: true, initial: 'absent' });
  await readYourWritesJourney(store, findings, checker, exec.vu.iterationInScenario, profile.bodyBytes);
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> => summarize('read-your-writes', data);
