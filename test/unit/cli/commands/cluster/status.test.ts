import { beforeEach, expect, test } from '@jest/globals';
import { NO_TOLERANCE } from '../../../../../src/node/status/health/tolerance.ts';
import { runCommandLine } from '../../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../../src/common/domain/errors/exit-codes.ts';
import { FakeAdapters, jsonResponse, PROGRAM_OPTIONS, type FakeResponse } from '../fake-adapters.ts';
import { STATUS } from '../fake-status.ts';

let adapters: FakeAdapters;
beforeEach(() => {
  adapters = new FakeAdapters();
});

const run = (...args: string[]): Promise<number> => runCommandLine(args, adapters.createDeps(), PROGRAM_OPTIONS);

function buildRing(...summaries: string[]): FakeResponse {
  return jsonResponse(200, describeRing(summaries));
}

function describeRing(summaries: readonly string[]): object {
  return {
    ...STATUS,
    isSafe: summaries.length === 0,
    safety: summaries.length === 0 ? 'Healthy.' : `Degraded: ${summaries[0]}`,
    causes: summaries.map((summary) => ({ code: 'node-down', summary, nextStep: `Fix ${summary}` })),
  };
}

test('dht status prints every cause with its next step', async () => {
  adapters.responses = [buildRing('A.', 'B.')];
  expect(await run('status')).toBe(EXIT.OK);
  expect(adapters.stdout).toMatch(/^Degraded: A\.\n {2}Next step: Fix A\.\nAlso: B\.\n {2}Next step: Fix B\.\n/);
});

test('dht status --wait polls until the cluster is healthy, and shows each new reason once', async () => {
  adapters.responses = [buildRing('A.'), buildRing('A.'), buildRing()];
  expect(await run('status', '--wait', '60', '--json')).toBe(EXIT.OK);
  expect(JSON.parse(adapters.stdout)).toMatchObject({ isSafe: true });
  expect(adapters.stderr.match(/waiting: Degraded: A\./g)).toHaveLength(1);
});

test('dht status --wait also waits for the pending steps of a healthy cluster', async () => {
  const pending = jsonResponse(200, { ...STATUS, pending: ['Still joining: a:1.'] });
  adapters.responses = [pending, pending, buildRing()];
  expect(await run('status', '--wait', '0', '--json')).toBe(EXIT.UNAVAILABLE);
  expect(await run('status', '--wait', '60', '--json')).toBe(EXIT.OK);
  expect([adapters.requests.length, adapters.stderr]).toEqual([3, expect.stringContaining('waiting: Still joining')]);
});

test('dht status --wait confirms a first ready status, which may come from a poll before the command', async () => {
  const ready = jsonResponse(200, { ...STATUS, pending: [] });
  adapters.responses = [ready, jsonResponse(200, { ...STATUS, pending: ['Declaring.'] }), ready];
  expect(await run('status', '--wait', '60', '--json')).toBe(EXIT.OK);
  expect(adapters.requests).toHaveLength(3);
});

test('dht status --wait allows for the delay with which a replaced drive is reported', async () => {
  const unknown = { member: null, totalBytes: null, usedBytes: null, rebuild: null, scrubSeconds: null };
  const drive = { name: 'a:/d1', path: '/d1', state: 'offline', isOnline: false, reason: null, ...unknown };
  const removed = jsonResponse(200, { ...STATUS, hosts: [{ name: 'a', zone: '', isOnline: true, drives: [drive] }] });
  adapters.responses = [removed, jsonResponse(200, { ...STATUS, pending: ['Starting.'] }), removed];
  expect(await run('status', '--wait', '60', '--json')).toBe(EXIT.OK);
  expect(adapters.requests).toHaveLength(3);
});

test('dht status --wait prints the last status and fails on timeout', async () => {
  adapters.responses = [buildRing('A.')];
  expect(await run('status', '--wait', '0', '--json')).toBe(EXIT.UNAVAILABLE);
  expect(JSON.parse(adapters.stdout)).toMatchObject({ isSafe: false });
});

test('dht status shows the code, the tolerance and the pending shard work', async () => {
  const coding = {
    ...{ code: '4+2', dataShards: 4, parityShards: 2, toleratedLosses: 1, toleratedOutages: 0, degradedObjects: 7 },
    rebuild: { shardsLeft: 5, bytesLeft: 500, estimatedSeconds: 9 },
    recoding: { objectsLeft: 3, bytesLeft: 300, progress: 0.25 },
    unsweptBytes: 100,
  };
  const tolerance = { ...NO_TOLERANCE, isAvailable: true, drives: { losses: 1, outages: 0 } };
  adapters.responses = [jsonResponse(200, { ...describeRing([]), coding, tolerance })];
  expect(await run('status')).toBe(EXIT.OK);
  expect(adapters.stdout).toContain('erasure code 4+2.');
  expect(adapters.stdout).toContain(
    'Further losses survived: 1 drive or 0 hosts, after "dht recover".\n' +
      'Further outages tolerated: 0 drives or 0 hosts.\n' +
      'Missing shards: about 7 objects affected.\n' +
      'Rebuilding: 5 shards and 500 B remaining, about 9 s.\n' +
      'Recoding to 4+2: 25.0% done, 3 objects and 300 B remaining.\n' +
      'Unreferenced shards: 100 B awaiting garbage collection.\n',
  );
});

test('dht status groups the drives by host, and shows ring positions only with --ring', async () => {
  const ok = {
    state: 'ok',
    isOnline: true,
    reason: null,
    totalBytes: 1024,
    usedBytes: 256,
    rebuild: null,
    scrubSeconds: null,
  };
  const rebuild = { progress: 0.4, bytesLeft: 512, estimatedSeconds: 600 };
  const drives = [
    { ...ok, name: 'a:/d1', path: '/d1', member: 'a:1', state: 'rebuilding', rebuild, scrubSeconds: 20 * 86_400 },
    {
      ...ok,
      name: 'a:/d2',
      path: '/d2',
      member: 'a:2',
      state: 'down',
      isOnline: false,
      reason: 'gone',
      usedBytes: null,
    },
  ];
  const ring = { ...describeRing([]), hosts: [{ name: 'a', zone: '', isOnline: true, drives }] };
  adapters.responses = [jsonResponse(200, ring)];
  await run('status');
  expect(adapters.stdout).toContain(`
  DRIVE  STATE       USED         SIZE     NODE
Host a: 1 of 2 drives online
  a:/d1  rebuilding  256 B (25%)  1.0 KiB  a:1
    40% rebuilt, 512 B remaining, about 10 min
  a:/d2  down        -            1.0 KiB  a:2
    gone
`);
  expect(adapters.stdout).toContain('Scrub: about 20 days per pass');
  expect(adapters.stdout).not.toMatch(/KEY|M = /);
  adapters.responses = [jsonResponse(200, ring)];
  await run('status', '--ring');
  expect(adapters.stdout).toMatch(/KEY +OWNS[^]*M = 32/);
});

test('shows the rebalance of the whole cluster instead of the work of the responding node', async () => {
  const moves = { ranges: 2, keysLeft: 0, bytesLeft: 1300, estimatedSeconds: null };
  const rebalance = { progress: 0.25, bytesLeft: 30 * 2 ** 20 };
  adapters.responses = [jsonResponse(200, { ...describeRing([]), moves, rebalance })];
  await run('status');
  expect(adapters.stdout).toContain('Rebalancing: 25% done, about 30.0 MiB remaining.');
});
