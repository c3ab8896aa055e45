import { beforeEach, describe, expect, test } from '@jest/globals';
import { runCommandLine } from '../../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../../src/common/domain/errors/exit-codes.ts';
import { FakeAdapters, jsonResponse, PROGRAM_OPTIONS, type FakeResponse } from '../fake-adapters.ts';
import { STATUS } from '../fake-status.ts';

let adapters: FakeAdapters;
beforeEach(() => {
  adapters = new FakeAdapters();
});

const run = (...args: string[]): Promise<number> => runCommandLine(args, adapters.createDeps(), PROGRAM_OPTIONS);
const FINDING = { bucket: 'photos', key: 'a\n', versionId: 'v1', cause: 'part-missing', detail: 'Part 2.' };
const NO_QUORUM = jsonResponse(503, { code: 'DHT_ERR_NO_QUORUM', title: 'No quorum', retryable: true });

function buildPage(statuses: readonly string[], cursor: string | null = null): FakeResponse {
  const findings = statuses.map((status) => ({ ...FINDING, status }));
  return jsonResponse(200, { versions: 30, bytes: 5, findings, lastKey: cursor && 'photos/k', cursor });
}

function buildRing(phase: string): FakeResponse {
  return jsonResponse(200, { ...STATUS, phase, moves: { ...STATUS.moves, keysLeft: 7 } });
}

describe('dht fsck', () => {
  test('follows the cursor, shows progress and names the damaged versions', async () => {
    adapters.responses = [buildPage(['damaged'], 'next'), buildPage(Array<string>(25).fill('under-replicated'))];
    expect(await run('fsck', 'photos', '--deep')).toBe(EXIT.ERROR);
    expect(adapters.requests[1]?.url).toBe('http://localhost:9464/v1/fsck?prefix=photos%2F&deep=true&cursor=next');
    expect(adapters.stdout).toContain('damaged  photos/a\\u{a}  version v1  part-missing: Part 2.\n');
    expect(adapters.stdout).toMatch(/5 more under-replicated.*\nChecked 60 versions \(10 B\): 1 damaged, .* 25 under/);
    expect(adapters.stderr).toContain('Now at photos/k');
  });

  test.each([
    [[], EXIT.OK],
    [['under-replicated'], EXIT.OK],
    [['unverifiable'], EXIT.CONFLICT],
    [['unverifiable', 'unavailable'], EXIT.UNAVAILABLE],
    [['unavailable', 'damaged'], EXIT.ERROR],
  ])('with the findings %j prints one JSON document and exits with %i', async (statuses, exitCode) => {
    adapters.responses = [buildPage(statuses)];
    expect(await run('fsck', '--json')).toBe(exitCode);
    const findings = statuses.map((status) => ({ status }));
    expect(JSON.parse(adapters.stdout)).toMatchObject({ findings, isComplete: true, versions: 30 });
  });

  test.each([
    ['photos', EXIT.OK],
    ['photos/typo', EXIT.ABSENT],
    ['photos/deleted', EXIT.OK],
  ])('without any version in %s, exits with %i', async (target, exitCode) => {
    const foundAt = '2026-01-01T00:00:00.000Z';
    const listed = [{ name: 'photos/deleted', versionId: null, cause: 'part-missing', isDeep: false, foundAt }];
    adapters.handler = ({ url }) =>
      url.endsWith('/results')
        ? jsonResponse(200, { lastRun: null, lastFullRun: null, damaged: 0, listed, overflow: null })
        : jsonResponse(200, { versions: 0, bytes: 0, findings: [], lastKey: null, cursor: null });
    expect(await run('fsck', target)).toBe(exitCode);
  });

  test('reports unreferenced and set-aside bytes', async () => {
    const space = { unreferencedBytes: 7, setAsideBytes: 9, missingNodes: ['b:1'] };
    const page = { versions: 0, bytes: 0, findings: [], lastKey: null, cursor: null, space };
    adapters.responses = [jsonResponse(200, page)];
    expect(await run('fsck')).toBe(EXIT.OK);
    expect(adapters.stdout).toContain('Unreferenced data: 7 B. Set aside: 9 B. Not counted: b:1.\n');
  });

  test('says where it stopped if the keys cannot be listed', async () => {
    adapters.responses = [buildPage([], 'next'), NO_QUORUM];
    expect(await run('fsck', '--json')).toBe(EXIT.UNAVAILABLE);
    expect(JSON.parse(adapters.stdout)).toMatchObject({ isComplete: false, error: { code: 'DHT_ERR_NO_QUORUM' } });
    expect(adapters.stderr).toContain('stopped at "photos/k"');
  });

  test('stores the result of a completed run, and warns if it cannot', async () => {
    adapters.responses = [buildPage(['damaged', 'unavailable', 'unverifiable', 'under-replicated']), NO_QUORUM];
    expect(await run('fsck', 'photos', '--deep')).toBe(EXIT.ERROR);
    expect(adapters.requests[1]).toMatchObject({ method: 'POST', url: 'http://localhost:9464/v1/fsck/results' });
    expect(JSON.parse(String(adapters.requests[1]?.body))).toMatchObject({
      ...{ prefix: 'photos/', isDeep: true, versions: 30, damaged: 1, underReplicated: 1, inconclusive: 2 },
      findings: [{ name: 'photos/a\n', versionId: 'v1', cause: 'part-missing' }],
    });
    expect(adapters.stderr).toContain('could not store the result');
  });

  test('--last shows the stored results, and fails if damage is known', async () => {
    const finishedAt = '2026-01-02T03:04:05.000Z';
    const counts = { versions: 3, bytes: 5, damaged: 0, unavailable: 0, unverifiable: 0, underReplicated: 0 };
    const lastRun = { prefix: 'b/', isDeep: false, finishedAt, ...counts };
    const listed = [{ name: 'a/x\n', versionId: 'v1', cause: 'data-corrupt', isDeep: true, foundAt: finishedAt }];
    adapters.responses = [jsonResponse(200, { lastRun, lastFullRun: null, damaged: 1, listed, overflow: null })];
    expect(await run('fsck', '--last')).toBe(EXIT.ERROR);
    expect(adapters.stdout).toContain('damaged  a/x\\u{a}  version v1  data-corrupt  (found by --deep)\n');
    expect(adapters.stdout).toContain(`Last run: ${finishedAt}, check of "b/". Checked 3 versions`);
    expect(await run('fsck', '--last', '--deep')).toBe(EXIT.USAGE);
  });

  test('continues past token ranges without a quorum, and reports each once', async () => {
    const range = { from: 1, to: 9, share: 0.125, unreachable: ['b:1', 'a:1'] };
    const page = { versions: 1, bytes: 0, findings: [], lastKey: null, skippedRanges: [range] };
    adapters.responses = ['next', null].map((cursor) => jsonResponse(200, { ...page, cursor }));
    expect(await run('fsck', '--json')).toBe(EXIT.UNAVAILABLE);
    expect(JSON.parse(adapters.stdout)).toMatchObject({ isComplete: false, versions: 2, skippedRanges: [range] });
    expect(adapters.stderr).toContain('12.5% of the key space (1 token range without a quorum); restart a:1, b:1');
    expect(adapters.requests.map(({ method }) => method)).toEqual(['GET', 'GET']);
  });

  test('reports the share of the key space that a recovery lost', async () => {
    const page = { versions: 1, bytes: 0, findings: [], lastKey: null, cursor: 'next' };
    adapters.responses = [jsonResponse(200, { ...page, losses: [{ atMs: 0, share: 0.1 }] }), buildPage([])];
    expect(await run('fsck')).toBe(EXIT.OK);
    expect(adapters.stdout).toContain('lost every replica of 10.0% of the key space');
  });

  test('rejects an empty name', async () => {
    expect(await run('fsck', '')).toBe(EXIT.USAGE);
  });
});

describe('dht recover', () => {
  test('waits for the rebalance and ends with the report', async () => {
    adapters.responses = [...['moving', 'moving', 'stable'].map(buildRing), buildPage(['damaged'])];
    expect(await run('recover', '--accept-data-loss', '--json')).toBe(EXIT.ERROR);
    expect(String(adapters.requests[0]?.body)).toBe('{"acceptDataLoss":true}');
    expect(JSON.parse(adapters.stdout)).toMatchObject({ epoch: 2, fsck: { damaged: 1, findings: [FINDING] } });
    expect(adapters.stderr).toMatch(/7 keys[^]*the recovery succeeded/);
  });

  test('stops waiting at the deadline', async () => {
    adapters.responses = [buildRing('moving')];
    expect(await run('recover', '--accept-data-loss', '--wait', '3')).toBe(EXIT.ERROR);
    expect(adapters.stdout).toContain('Recovery complete.');
    expect(adapters.stderr).toContain('did not finish within 3 s');
  });

  test('with --no-fsck only recovers', async () => {
    adapters.responses = [buildRing('moving')];
    expect(await run('recover', '--accept-data-loss', '--no-fsck', '--json')).toBe(EXIT.OK);
    expect(adapters.stderr).toMatch(/held.*dht replication resume/);
    expect([adapters.requests.length, JSON.parse(adapters.stdout)]).toMatchObject([1, { epoch: 2 }]);
  });
});
