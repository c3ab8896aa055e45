/**
 * A few concurrent users write large objects, read them back and verify every byte. k6 holds each body in memory twice.
 */
import exec from 'k6/execution';
import { KeyChecker } from '../lib/key-checker.ts';
import { limitFailureRate, reportRequests, reportTrends, type Thresholds } from '../lib/thresholds.ts';
import { generatePayload } from '../lib/payload.ts';
import { adminUrls, loadScenario } from '../k6/config.ts';
import { recorder, mibPerSecond } from '../k6/metrics.ts';
import { setUpRun, buildOptions, summarize, type SetupData } from '../k6/run.ts';
import { expectedDigest, GatewayStore } from '../k6/store.ts';

const { settings, keys } = loadScenario('large');
/** Generous, because transfer time grows with size. The server detects stalled transfers itself. */
const TIMEOUT_MS = 600_000;
const store = new GatewayStore(TIMEOUT_MS);
/** Users overwrite a few keys, so the nodes must reclaim disk space. */
const KEYS_PER_USER = 2;
const checkers = new Map<string, KeyChecker>();
const nodeThresholds: Thresholds = adminUrls.length === 0 ? {} : { node_rss_mib: [`max<${settings.residentMibMax}`] };

export const options = buildOptions(
  {
    main: {
      executor: 'constant-vus',
      vus: settings.users,
      duration: `${settings.seconds}s`,
      exec: 'transfer',
      gracefulStop: '600s',
    },
  },
  reportRequests('scenario:main'),
  limitFailureRate('scenario:main', 0),
  { 'http_req_waiting{scenario:main}': [`p(95)<${settings.waitingP95Max}`] },
  reportTrends('mib_per_second{op:put}', 'mib_per_second{op:get}'),
  nodeThresholds,
);

export const setup = (): SetupData => setUpRun(keys, 0);

export async function transfer(): Promise<void> {
  const generation = exec.vu.iterationInScenario + 1;
  const key = keys.getExclusiveKey(exec.vu.idInTest, generation % KEYS_PER_USER);
  const checker = checkers.get(key) ?? new KeyChecker(key, expectedDigest, { isExclusive: true, initial: null });
  checkers.set(key, checker);
  const body = generatePayload(key, generation, settings.mib * 1024 * 1024);
  await recordThroughput('put', async () => {
    const result = await store.put(key, generation, body);
    checker.recordWrite(generation, result);
    return result.kind === 'acknowledged';
  });
  await recordThroughput('get', async () => {
    const result = await store.get(key);
    recorder.recordCheck(checker.checkRead(result));
    return result.kind === 'found';
  });
  store.verifyAndPruneNoncurrent(key);
}

/** Records throughput from request time only, excluding payload generation and hashing. */
async function recordThroughput(operation: string, run: () => Promise<boolean>): Promise<void> {
  if (await run()) mibPerSecond.add((1000 * settings.mib) / store.lastDurationMs, { op: operation });
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> => summarize('large', data);
