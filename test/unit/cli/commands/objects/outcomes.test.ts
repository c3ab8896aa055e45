/** How responses, network errors and retries map to exit codes. */
import { beforeEach, describe, expect, test } from '@jest/globals';
import { runCommandLine } from '../../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../../src/common/domain/errors/exit-codes.ts';
import type { WallMs } from '../../../../../src/common/domain/instant.ts';
import { NoResponseError } from '../../../../../src/common/ports/http-client.ts';
import { PROGRAM_OPTIONS, FakeAdapters, jsonResponse, type FakeResponse } from '../fake-adapters.ts';

let adapters: FakeAdapters;

beforeEach(() => {
  adapters = new FakeAdapters();
  adapters.inputFiles.set('a', Buffer.from('x'));
});

const run = (...args: string[]): Promise<number> => runCommandLine(args, adapters.createDeps(), PROGRAM_OPTIONS);
const htmlResponse = (status: number): FakeResponse => ({
  status,
  headers: new Map([['content-type', 'text/html']]),
  body: Buffer.from('<html>'),
});
const json = (status: number, value: unknown): FakeResponse => jsonResponse(status, value);

const CREATED = json(201, {
  name: 'a',
  size: 1,
  sha256: '2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881',
  durableCopies: 3,
  replicationFactor: 3,
  owner: 'n:1',
});
const OUTCOME_UNKNOWN = json(503, { code: 'DHT_ERR_OUTCOME_UNKNOWN', outcome: 'unknown', retryable: true });
const NOT_APPLIED = json(503, { code: 'DHT_ERR_NO_QUORUM', outcome: 'not-applied', retryable: true });
const DISK_FULL = json(507, { code: 'DHT_ERR_DISK_FULL', outcome: 'not-applied', retryable: false });
const CONNECTION_RESET = new NoResponseError('no response from http://x (socket hang up)', true);
const CONNECTION_REFUSED = new NoResponseError('no response from http://x (connect ECONNREFUSED)', false);
const getIdempotencyKeys = (): readonly (string | undefined)[] =>
  adapters.requests.map(({ headers }) => headers['idempotency-key']);

test.each(['get', 'rm'])('dht %s sends no request for a key with a dot segment', async (command) => {
  expect(await run(command, 'inbox/../payroll/a')).not.toBe(EXIT.OK);
  expect(adapters.requests).toEqual([]);
});

test('a successful restore says what it does not cover', async () => {
  adapters.responses = [json(200, { missing: [], kept: 1, cursor: null })];
  expect(await run('replication', 'restore', 'photos')).toBe(EXIT.OK);
  expect(adapters.stdout).toMatch(/kept: 1.*does not cover .* since the last verification/s);
});

test('a rewind of a whole name stops with advice if the server can only match prefixes', async () => {
  adapters.responses = [
    json(400, { code: 'DHT_ERR_REQUEST_INVALID', detail: 'Unrecognized key: "isWholeName"', outcome: 'not-applied' }),
    json(200, { info: { title: 'dht', version: '0.8.0' } }),
  ];
  expect(await run('rewind', 'photos/2026', '--to', '1h', '--dry-run')).toBe(EXIT.ERROR);
  expect(adapters.stderr).toMatch(/write photos\/2026\/.*--all.*upgrade/is);
  expect(adapters.requests.filter(({ method }) => method === 'POST')).toHaveLength(1);
});

describe('an unexpected response', () => {
  test.each([
    [404, 'get', EXIT.ERROR],
    [404, 'rm', EXIT.ERROR],
    [404, 'ls', EXIT.ERROR],
    [404, 'put', EXIT.ERROR],
    [409, 'put', EXIT.ERROR],
    [412, 'put', EXIT.ERROR],
    [416, 'get', EXIT.ERROR],
    [301, 'get', EXIT.ERROR],
    [403, 'put', EXIT.ERROR],
    [502, 'get', EXIT.UNAVAILABLE],
    [503, 'ls', EXIT.UNAVAILABLE],
    [504, 'get', EXIT.UNAVAILABLE],
    [500, 'put', EXIT.UNKNOWN],
    [502, 'put', EXIT.UNKNOWN],
    [503, 'rm', EXIT.UNKNOWN],
    [504, 'put', EXIT.UNKNOWN],
    [200, 'get', EXIT.ERROR],
    [200, 'rm', EXIT.ERROR],
    [200, 'ls', EXIT.ERROR],
    [200, 'put', EXIT.ERROR],
  ])('with status %d makes dht %s exit with %d', async (status, command, exitCode) => {
    adapters.responses = [htmlResponse(status)];
    expect(await run(command, 'a')).toBe(exitCode);
    expect(adapters.stderr).toContain('check the URL');
    expect([adapters.stdout, adapters.outputFiles.size]).toEqual(['', 0]);
  });

  test.each([null, [], 'text', 5, {}, { code: 404 }, { code: 'NOT_FOUND' }, { status: 404, message: 'x' }])(
    'with the JSON body %j is an error',
    async (value) => {
      for (const command of ['get', 'rm', 'put', 'ls']) {
        adapters.responses = [json(404, value)];
        expect(await run(command, 'a')).toBe(EXIT.ERROR);
      }
      for (const [command, ...args] of [
        ['status'],
        ['explain', 'a'],
        ['ls'],
        ['put', 'a'],
        ['join', 'a:1'],
        ['leave'],
        ['recover'],
        ['confirm-time'],
      ]) {
        adapters.responses = [json(200, value)];
        expect(await run(command ?? '', ...args)).toBe(EXIT.ERROR);
      }
      expect(adapters.stdout).toBe('');
    },
  );

  test('for an unknown route is not reported as a missing object', async () => {
    adapters.responses = [json(404, { code: 'DHT_ERR_ROUTE_NOT_FOUND', title: 'Route not found' })];
    expect(await run('get', 'a')).toBe(EXIT.ERROR);
  });

  test('from an incompatible version is reported without a stack trace', async () => {
    adapters.responses = [json(200, { members: [{}] })];
    expect(await run('status')).toBe(EXIT.ERROR);
    expect(adapters.stderr).toContain("check the URL and the node's version");
  });
});

describe('a write', () => {
  test.each<readonly [string, readonly (FakeResponse | Error)[], number]>([
    ['unknown, then not applied', [OUTCOME_UNKNOWN, NOT_APPLIED], EXIT.UNKNOWN],
    ['unknown, then a permanent rejection', [OUTCOME_UNKNOWN, DISK_FULL], EXIT.UNKNOWN],
    ['unknown, then connection refused', [OUTCOME_UNKNOWN, CONNECTION_REFUSED], EXIT.UNKNOWN],
    ['a broken connection, then not applied', [CONNECTION_RESET, NOT_APPLIED], EXIT.UNKNOWN],
    ['a proxy timeout, then not applied', [htmlResponse(504), NOT_APPLIED], EXIT.UNKNOWN],
    ['not applied, then unknown', [NOT_APPLIED, OUTCOME_UNKNOWN], EXIT.UNKNOWN],
    ['never applied', [NOT_APPLIED], EXIT.UNAVAILABLE],
    ['connection refused', [CONNECTION_REFUSED], EXIT.UNAVAILABLE],
    ['unknown, then stored', [OUTCOME_UNKNOWN, CREATED], EXIT.OK],
    ['a broken connection, then stored', [CONNECTION_RESET, CREATED], EXIT.OK],
  ])(
    'reuses its idempotency key and exits with the right code when its attempts end as: %s',
    async (_scenario, responses, exitCode) => {
      adapters.responses = [...responses];
      expect(await run('put', 'a')).toBe(exitCode);
      expect(new Set(getIdempotencyKeys()).size).toBe(1);
      adapters.responses = responses.map((response) => (response === CREATED ? { ...CREATED, status: 204 } : response));
      expect(await run('rm', 'a')).toBe(exitCode);
    },
  );

  test('reports an unknown outcome if the input file is deleted before the retry', async () => {
    adapters.handler = () => {
      adapters.inputFiles.delete('a');
      return OUTCOME_UNKNOWN;
    };
    expect(await run('put', 'a')).toBe(EXIT.UNKNOWN);
    expect(adapters.stderr).toMatch(/no such file.*an earlier attempt may have been applied/);
  });

  test.each<readonly [string, FakeResponse | Error, boolean, number]>([
    ['a broken connection', CONNECTION_RESET, false, EXIT.UNAVAILABLE],
    ['a broken connection', CONNECTION_RESET, true, EXIT.UNKNOWN],
    ["a proxy's 502", htmlResponse(502), false, EXIT.UNAVAILABLE],
    ["a proxy's 502", htmlResponse(502), true, EXIT.UNKNOWN],
  ])(
    'has an unknown outcome only if its whole body was sent (%s)',
    async (_scenario, outcome, isFullySent, exitCode) => {
      adapters.inputFiles.set('large', Buffer.alloc(1_000_000));
      const upload: typeof adapters.http.upload = async ({ source }) => {
        for (let bytes = 0; bytes < (isFullySent ? 1_000_000 : 1);) bytes += (await source.next())?.length ?? 0;
        if (outcome instanceof Error) throw outcome;
        return outcome;
      };
      const deps = adapters.createDeps({ ...adapters.http, upload });
      expect(await runCommandLine(['put', 'large'], deps, PROGRAM_OPTIONS)).toBe(exitCode);
    },
  );
});

describe('an idempotency key with a future timestamp', () => {
  const FUTURE_KEY_RESPONSE: FakeResponse = jsonResponse(
    400,
    { code: 'DHT_ERR_KEY_TIME_AHEAD', outcome: 'not-applied', retryable: false },
    { date: 'Thu, 01 Jan 1970 00:01:00 GMT' },
  );
  const getKeySeconds = (key: string | undefined): number =>
    Math.floor(Number.parseInt(key?.replace('-', '').slice(0, 12) ?? '', 16) / 1000);

  test("is regenerated from the node's clock, which is also used for later keys", async () => {
    for (const name of ['b', 'c']) adapters.inputFiles.set(name, Buffer.from('x'));
    const deps = {
      ...adapters.createDeps(),
      clock: { ...adapters.createDeps().clock, wallNow: () => Date.UTC(2100, 0, 1) as WallMs },
    };
    adapters.handler = ({ headers }) =>
      getKeySeconds(headers['idempotency-key']) > 65 ? FUTURE_KEY_RESPONSE : { ...CREATED, status: 204 };
    expect(await runCommandLine(['rm', 'a', 'b', 'c'], deps, PROGRAM_OPTIONS)).toBe(EXIT.OK);
    expect(getIdempotencyKeys().map(getKeySeconds)).toEqual([Date.UTC(2100, 0, 1) / 1000, 60, 60, 60]);
  });

  test('is kept after an attempt with an unknown outcome', async () => {
    adapters.responses = [OUTCOME_UNKNOWN, FUTURE_KEY_RESPONSE];
    expect(await run('put', 'a')).toBe(EXIT.UNKNOWN);
    expect(new Set(getIdempotencyKeys()).size).toBe(1);
  });

  test('causes the write to fail if the response has no Date header or the new key is also rejected', async () => {
    for (const response of [FUTURE_KEY_RESPONSE, { ...FUTURE_KEY_RESPONSE, headers: new Map<string, string>() }]) {
      adapters.responses = [response];
      expect(await run('put', 'a')).toBe(EXIT.ERROR);
    }
    expect(adapters.requests).toHaveLength(4);
  });
});

describe('an idempotency key that the node rejects as too old', () => {
  const EXPIRED_KEY_RESPONSE = jsonResponse(409, {
    code: 'DHT_ERR_EARLIER_TRY_UNKNOWN',
    outcome: 'unknown',
    retryable: false,
  });

  test('is omitted on retry if there was no earlier attempt', async () => {
    adapters.handler = ({ headers }) => (headers['idempotency-key'] === undefined ? CREATED : EXPIRED_KEY_RESPONSE);
    expect(await run('put', 'a')).toBe(EXIT.OK);
    expect(adapters.requests).toHaveLength(2);
  });

  test('is kept after an attempt with an unknown outcome', async () => {
    adapters.responses = [OUTCOME_UNKNOWN, EXPIRED_KEY_RESPONSE];
    expect(await run('put', 'a')).toBe(EXIT.UNKNOWN);
    expect(new Set(getIdempotencyKeys()).size).toBe(1);
  });

  test('is omitted on retry, and the write is not retried again after an unknown outcome', async () => {
    adapters.responses = [EXPIRED_KEY_RESPONSE, OUTCOME_UNKNOWN];
    expect(await run('put', 'a')).toBe(EXIT.UNKNOWN);
    expect(adapters.requests).toHaveLength(2);
  });
});
