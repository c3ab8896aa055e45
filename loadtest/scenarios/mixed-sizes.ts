/**
 * Writes and reads back objects with log-normally distributed sizes from 1 KiB to 8 MiB. Each size class has its own
 * latency threshold.
 */
import exec from 'k6/execution';
import { sampleLogNormalSize, SeededRandom, SIZE_CLASSES, getSizeClass } from '../lib/keys.ts';
import { KeyChecker } from '../lib/key-checker.ts';
import { limitFailureRate, limitLatency, reportRequests } from '../lib/thresholds.ts';
import { generatePayload } from '../lib/payload.ts';
import { profile, loadScenario, seed } from '../k6/config.ts';
import { recorder } from '../k6/metrics.ts';
import { afterWarmup, setUpRun, buildOptions, summarize, type SetupData } from '../k6/run.ts';
import { expectedDigest, GatewayStore } from '../k6/store.ts';

const { settings, keys } = loadScenario('mixed-sizes');
const store = new GatewayStore();
const KEYS_PER_USER = 20;
const checkers = new Map<string, KeyChecker>();
let random: SeededRandom | null = null;

export const options = buildOptions(
  {
    warmup: {
      executor: 'constant-vus',
      vus: 1,
      duration: `${profile.warmupSeconds}s`,
      exec: 'writeAndVerify',
      gracefulStop: '0s',
    },
    main: {
      executor: 'ramping-vus',
      startVUs: 1,
      exec: 'writeAndVerify',
      gracefulStop: '30s',
      gracefulRampDown: '30s',
      ...afterWarmup(),
      stages: [
        { target: settings.users, duration: `${Math.ceil(settings.seconds / 4)}s` },
        { target: settings.users, duration: `${settings.seconds - Math.ceil(settings.seconds / 4)}s` },
      ],
    },
  },
  reportRequests('scenario:main'),
  limitFailureRate('scenario:main', settings.failedShareMax),
  ...SIZE_CLASSES.map((size) =>
    limitLatency(`scenario:main,size:${size}`, `p(95)<${settings.p95Max[size] ?? Infinity}`),
  ),
);

export const setup = (): SetupData => setUpRun(keys, 0);

export async function writeAndVerify(): Promise<void> {
  random ??= new SeededRandom(seed * 1_000_003 + exec.vu.idInTest);
  const size = sampleLogNormalSize(random);
  const generation = exec.vu.iterationInInstance + 1;
  const key = keys.getExclusiveKey(exec.vu.idInTest, random.nextInt(KEYS_PER_USER));
  const checker = checkers.get(key) ?? new KeyChecker(key, expectedDigest, { isExclusive: true, initial: null });
  checkers.set(key, checker);
  exec.vu.metrics.tags['size'] = getSizeClass(size);
  checker.recordWrite(generation, await store.put(key, generation, generatePayload(key, generation, size)));
  recorder.recordCheck(checker.checkRead(await store.get(key)));
  store.verifyAndPruneNoncurrent(key);
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> => summarize('mixed-sizes', data);
