/**
 * Reads back every write acknowledged in an earlier run. Each object must be intact, at that version or a newer one.
 *
 * KEYS_FILE is a JSON array with the newest acknowledged write of each key, as [key, generation, version]. The
 * generation is the sequence number of the write, and determines the expected payload.
 */
import { sleep } from 'k6';
import { SharedArray } from 'k6/data';
import exec from 'k6/execution';
import { KeyChecker, type CheckResult } from '../lib/key-checker.ts';
import { reportRequests } from '../lib/thresholds.ts';
import type { AcknowledgedWrite } from '../lib/log-lines.ts';
import { loadScenario } from '../k6/config.ts';
import { recorder, unavailableObjects } from '../k6/metrics.ts';
import { setUpRun, buildOptions, summarize, type SetupData } from '../k6/run.ts';
import { expectedDigest, GatewayStore } from '../k6/store.ts';

const { settings, keys } = loadScenario('verify');
const keysFile = __ENV['KEYS_FILE'] ?? '';
const acknowledgedWrites = new SharedArray('acknowledged', () =>
  keysFile === '' ? [] : (JSON.parse(open(keysFile)) as AcknowledgedWrite[]),
);
const store = new GatewayStore();
const MAX_ATTEMPTS = 30;

export const options = buildOptions(
  {
    main: {
      executor: 'shared-iterations',
      vus: Math.max(1, Math.min(settings.users, acknowledgedWrites.length)),
      iterations: Math.max(1, acknowledgedWrites.length),
      maxDuration: `${settings.secondsMax}s`,
      exec: 'verify',
    },
  },
  reportRequests('scenario:main'),
  { unread_objects: ['count==0'], 'iterations{scenario:main}': [`count==${acknowledgedWrites.length}`] },
);

export function setup(): SetupData {
  if (acknowledgedWrites.length === 0) throw new Error('KEYS_FILE contains no acknowledged writes');
  return setUpRun(keys, 0);
}

export async function verify(): Promise<void> {
  const entry = acknowledgedWrites[exec.scenario.iterationInTest];
  if (entry === undefined) return;
  const [key, generation, version] = entry;
  const checker = new KeyChecker(key, expectedDigest, { isExclusive: false, initial: generation });
  checker.expectAtLeast(version);
  let result: CheckResult = { kind: 'unavailable', detail: '' };
  for (let attempt = 0; attempt < MAX_ATTEMPTS && result.kind === 'unavailable'; attempt++) {
    if (attempt > 0) sleep(1);
    result = checker.checkRead(await store.get(key));
  }
  // An unavailable object is not counted as lost, but it still fails verification.
  unavailableObjects.add(result.kind === 'unavailable' ? 1 : 0);
  recorder.recordCheck(result);
}

export { observe } from '../k6/observer.ts';
export const handleSummary = (data: unknown): Record<string, string> =>
  summarize('verify', data, { notes: [`${acknowledgedWrites.length} acknowledged objects`] });
