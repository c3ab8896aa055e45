/** `dht bucket`: requests and output. */
import { expect, jest, test } from '@jest/globals';
import { runCommandLine } from '../../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../../src/common/domain/errors/exit-codes.ts';
import type { WallMs } from '../../../../../src/common/domain/instant.ts';
import { FakeAdapters, PROGRAM_OPTIONS, jsonResponse } from '../fake-adapters.ts';

const QUOTA = {
  bytes: 10 * 2 ** 30,
  objects: 5,
  used: { bytes: 2 ** 29, objects: 3, counted: '2026-12-20T10:00:00Z' },
};

const run = (response: object, ...args: string[]) => runBucket(response, 'quota', 'photos', ...args);

async function runBucket(
  response: object,
  ...args: string[]
): Promise<{ code: number; stdout: string; stderr: string; request: unknown }> {
  const adapters = new FakeAdapters();
  adapters.responses = [jsonResponse(200, response), jsonResponse(200, response)];
  const deps = adapters.createDeps();
  jest.spyOn(deps.clock, 'wallNow').mockReturnValue((Date.parse(QUOTA.used.counted) + 180_000) as WallMs);
  const code = await runCommandLine(['bucket', ...args], deps, PROGRAM_OPTIONS);
  const request = adapters.requests.at(-1);
  const body = request?.body instanceof Uint8Array ? (JSON.parse(request.body.toString()) as unknown) : null;
  const { stdout, stderr } = adapters;
  return { code, stdout, stderr, request: request && [request.method, new URL(request.url).pathname, body] };
}

test.each([
  ['10GiB', 10 * 2 ** 30],
  ['500MB', 500e6],
  ['1.5g', 1.5e9],
  ['2 TiB', 2 * 2 ** 40],
  ['4096', 4096],
])('--size %s is %d bytes', async (size, bytes) => {
  const { code, request } = await run(QUOTA, '--size', size);
  expect([code, request]).toEqual([EXIT.OK, ['PUT', '/v1/buckets/photos/quota', { bytes, objects: 5 }]]);
});

test.each([
  [['--objects', '9'], { bytes: QUOTA.bytes, objects: 9 }],
  [['--objects', '0', '--size', '1'], { bytes: 1, objects: 0 }],
  [['--objects', 'none'], { bytes: QUOTA.bytes, objects: null }],
  [['--size', 'none'], { bytes: null, objects: 5 }],
])('%j changes only the limits that it names', async (flags, limits) => {
  expect((await run(QUOTA, ...flags)).request).toEqual(['PUT', '/v1/buckets/photos/quota', limits]);
});

test('removing the last limit removes the quota', async () => {
  const { request } = await run({ ...QUOTA, objects: null }, '--size', 'none');
  expect(request).toEqual(['DELETE', '/v1/buckets/photos/quota', null]);
});

test.each([
  'bucket quota photos --clear --size 1GiB',
  'bucket sandbox photos --clear --exempt a',
  'bucket add photos --size 1GiB',
  'bucket --objects 5',
  'user enable anna --role admin',
  'key enable AKIA --expires 2027-01-31T00:00:00Z',
])('"dht %s" is rejected, because an option would have no effect', async (line) => {
  const adapters = new FakeAdapters();
  const code = await runCommandLine(line.split(' '), adapters.createDeps(), PROGRAM_OPTIONS);
  expect([code, adapters.requests]).toEqual([EXIT.USAGE, []]);
});

test.each([
  ['--size', '10 apples'],
  ['--size', '-1'],
  ['--objects', '1.5'],
])('rejects %s %s', async (flag, value) => {
  expect(await run(QUOTA, `${flag}=${value}`)).toMatchObject({ code: EXIT.USAGE, request: undefined });
});

test('shows the quota with its usage, and clears it', async () => {
  expect(await run(QUOTA)).toMatchObject({
    stdout: '512.0 MiB of 10.0 GiB, 3 of 5 objects, counted 3 min ago\n',
    request: ['GET', '/v1/buckets/photos/quota', null],
  });
  expect((await run({ ...QUOTA, objects: null, used: null })).stdout).toBe('10.0 GiB, usage not counted yet\n');
  expect((await run({ bytes: null, objects: 1, used: null, isUsageDenied: true })).stdout).toBe(
    '1 object, usage requires permission to list the whole bucket\n',
  );
  expect((await run({ bytes: null, objects: null, used: null })).stdout).toBe('no quota\n');
  expect((await run({ ...QUOTA, bytes: null, objects: null })).stdout).toBe(
    'no quota, 512.0 MiB, 3 objects, counted 3 min ago\n',
  );
  expect((await run({}, '--clear')).request).toEqual(['DELETE', '/v1/buckets/photos/quota', null]);
});

test('lists buckets with their usage, if it is known', async () => {
  const created = '2026-12-01T10:00:00Z';
  const listed = [
    { name: 'logs', created, used: QUOTA.used },
    { name: 'photos', created, used: null },
  ];
  const response = { buckets: listed.map((bucket) => ({ ...bucket, owner: null, may: [], folders: [''] })) };
  expect((await runBucket(response, 'list')).stdout).toBe('logs    512.0 MiB, 3 objects, counted 3 min ago\nphotos\n');
  expect(JSON.parse((await runBucket(response, 'list', '--json')).stdout)).toEqual(listed);
});

test('transfers a bucket', async () => {
  expect(await runBucket({}, 'transfer', 'photos', 'anna')).toMatchObject({
    code: EXIT.OK,
    request: ['PUT', '/v1/buckets/photos/owner', { user: 'anna' }],
  });
});

test.each([
  [['--exempt', 'a:1,b'], ['a:1', 'b'], 'sandboxed, except under a:1, b\n'],
  [['--clear'], [], 'sandboxed under every host\n'],
])('sandbox %j replaces the exempt hosts', async (flags, exemptHosts, stdout) => {
  expect(await runBucket({ exemptHosts }, 'sandbox', 'photos', ...flags)).toMatchObject({
    stdout,
    stderr: exemptHosts.length > 0 ? expect.stringContaining('never serve the console') : '',
    request: ['PUT', '/v1/buckets/photos/sandbox', { exemptHosts }],
  });
});
