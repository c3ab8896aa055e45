import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { APIS, type Api } from '../histories/target.ts';
import { LyingRing, type Lie } from './lying-ring.ts';
import { runScenario, type Verdict } from './oracle.ts';
import { report } from './report.ts';
import { PROMISED, type Scenario } from './scenario.ts';

const QUIET: Scenario = {
  number: 0,
  name: 'quiet',
  about: 'nothing happens',
  replicas: 3,
  needs: [],
  steps: async (_ring, stage) => {
    await stage.observe('nothing', () => stage.pause(100), PROMISED);
  },
};
const TEST_MS_MAX = 60_000;

let directory = '';
beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), 'dht-oracle-'));
});
afterEach(() => {
  rmSync(directory, { recursive: true });
});

async function judge(api: Api, lie: Lie | null): Promise<Verdict> {
  const ring = await LyingRing.start(lie);
  try {
    return await runScenario(ring, QUIET, {
      api,
      token: ring.token,
      seed: 3,
      clients: 12,
      directory,
      print: () => undefined,
      wholeMsMax: 5_000,
      auditMsMax: 500,
    });
  } finally {
    await ring.stop();
  }
}

test.each(APIS)(
  'a correct ring passes over %s, and the report lists the actions',
  async (api) => {
    const verdict = await judge(api, null);
    expect(verdict.wrong).toEqual([]);
    const text = report({ startedAt: 'now', command: 'chaos', driver: 'memory' }, [
      { kind: 'ran', verdict, keptAt: null },
    ]);
    expect(text).toContain('| quiet | 3 |');
    expect(text).toContain('every fault is over');
  },
  TEST_MS_MAX,
);

test.each<[Api, Lie, RegExp]>([
  ['s3', 'lost-write', /is not linearizable/],
  ['s3', 'lost-noncurrent-version', /listing omits version/],
  ['s3', 'stale-read', /is not linearizable/],
  ['s3', 'resurrected-delete', /listing includes deleted version/],
  ['s3', 'corrupt-byte', /that nobody wrote/],
  ['s3', 'two-rings', /two rings/],
  ['s3', 'missing-replica', /lack a copy on a replica/],
  ['s3', 'unavailable', /requests not answered/],
  ['s3', 'crashed-node', /ended with code 70/],
  ['s3', 'unhandled-rejection', /unhandledRejection/],
  ['s3', 'hoarded-files', /open files/],
  ['v1', 'lost-write', /is not linearizable|does not list/],
  ['v1', 'stale-read', /is not linearizable/],
  ['v1', 'resurrected-delete', /is not linearizable|is read at rest/],
  ['v1', 'corrupt-byte', /that nobody wrote/],
])(
  'over %s the oracle reports the planted bug %s',
  async (api, lie, what) => {
    const { wrong } = await judge(api, lie);
    expect(wrong.join('\n')).toMatch(what);
  },
  TEST_MS_MAX,
);
