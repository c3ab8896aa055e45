/** What a command concludes from an answer, from none, and from several tries. */
import { beforeEach, describe, expect, test } from '@jest/globals';
import { runCommandLine } from '../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../src/cli/commands/exit-code.ts';
import type { WallMs } from '../../../../src/common/domain/instant.ts';
import { NoAnswer } from '../../../../src/common/ports/http-client.ts';
import { FakeAdapters, jsonResponse, type FakeAnswer } from './fake-adapters.ts';

let adapters: FakeAdapters;

beforeEach(() => {
  adapters = new FakeAdapters();
  adapters.stored.set('a', Buffer.from('x'));
});

const run = (...args: string[]): Promise<number> =>
  runCommandLine(args, adapters.deps(), { environment: {}, program: ['dht'], version: '1', nodeFlags: [] });
const page = (status: number): FakeAnswer => ({
  status,
  headers: new Map([['content-type', 'text/html']]),
  body: Buffer.from('<html>'),
});
const json = (status: number, value: unknown): FakeAnswer => jsonResponse(status, value);

const RECEIPT = json(201, {
  name: 'a',
  size: 1,
  sha256: '2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881',
  durableCopies: 3,
  replicationFactor: 3,
  owner: 'n:1',
});
const UNKNOWN = json(503, { code: 'DHT_ERR_OUTCOME_UNKNOWN', outcome: 'unknown', retryable: true });
const NOT_APPLIED = json(503, { code: 'DHT_ERR_NO_QUORUM', outcome: 'not-applied', retryable: true });
const FULL = json(507, { code: 'DHT_ERR_DISK_FULL', outcome: 'not-applied', retryable: false });
const BROKEN = new NoAnswer('no answer from http://x (socket hang up)', true);
const REFUSED = new NoAnswer('no answer from http://x (connect ECONNREFUSED)', false);
const keys = (): readonly (string | undefined)[] => adapters.requests.map(({ headers }) => headers['idempotency-key']);

test.each(['get', 'rm'])(
  'dht %s sends no request for a name that a proxy could resolve to another',
  async (command) => {
    expect(await run(command, 'inbox/../payroll/a')).not.toBe(EXIT.OK);
    expect(adapters.requests).toEqual([]);
  },
);

describe('an answer that comes from no node', () => {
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
  ])('with status %d to dht %s is told as that, and ends with %d', async (status, command, exitCode) => {
    adapters.answers = [page(status)];
    expect(await run(command, 'a')).toBe(exitCode);
    expect(adapters.noted).toContain('check the URL');
    expect([adapters.printed, adapters.saved.size]).toEqual(['', 0]);
  });

  test.each([null, [], 'text', 5, {}, { code: 404 }, { code: 'NOT_FOUND' }, { status: 404, message: 'x' }])(
    'is not mistaken for one when it is the JSON %j',
    async (value) => {
      for (const command of ['get', 'rm', 'put', 'ls']) {
        adapters.answers = [json(404, value)];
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
      ]) {
        adapters.answers = [json(200, value)];
        expect(await run(command ?? '', ...args)).toBe(EXIT.ERROR);
      }
      expect(adapters.printed).toBe('');
    },
  );

  test('is no absent object when it comes from another port of a node', async () => {
    adapters.answers = [json(404, { code: 'DHT_ERR_ROUTE_NOT_FOUND', title: 'There is no such route' })];
    expect(await run('get', 'a')).toBe(EXIT.ERROR);
  });

  test('of another version of the program is told, not a trace of its own', async () => {
    adapters.answers = [json(200, { members: [{}] })];
    expect(await run('status')).toBe(EXIT.ERROR);
    expect(adapters.noted).toContain('not that of a dht node of this version');
  });
});

describe('a write', () => {
  test.each<readonly [string, readonly (FakeAnswer | Error)[], number]>([
    ['unknown, then certainly not applied', [UNKNOWN, NOT_APPLIED], EXIT.UNKNOWN],
    ['unknown, then refused for good', [UNKNOWN, FULL], EXIT.UNKNOWN],
    ['unknown, then nobody listens', [UNKNOWN, REFUSED], EXIT.UNKNOWN],
    ['a broken connection, then not applied', [BROKEN, NOT_APPLIED], EXIT.UNKNOWN],
    ['a proxy without an answer, then not applied', [page(504), NOT_APPLIED], EXIT.UNKNOWN],
    ['not applied, then unknown', [NOT_APPLIED, UNKNOWN], EXIT.UNKNOWN],
    ['not applied, each time', [NOT_APPLIED], EXIT.UNAVAILABLE],
    ['nobody listens', [REFUSED], EXIT.UNAVAILABLE],
    ['unknown, then stored', [UNKNOWN, RECEIPT], EXIT.OK],
    ['a broken connection, then stored', [BROKEN, RECEIPT], EXIT.OK],
  ])('whose tries end so: %s, has one key and one true outcome', async (_what, answers, exitCode) => {
    adapters.answers = [...answers];
    expect(await run('put', 'a')).toBe(exitCode);
    expect(new Set(keys()).size).toBe(1);
    adapters.answers = answers.map((answer) => (answer === RECEIPT ? { ...RECEIPT, status: 204 } : answer));
    expect(await run('rm', 'a')).toBe(exitCode);
  });

  test('that may have been applied stays so when its file is gone before the next try', async () => {
    adapters.answer = () => {
      adapters.stored.delete('a');
      return UNKNOWN;
    };
    expect(await run('put', 'a')).toBe(EXIT.UNKNOWN);
    expect(adapters.noted).toMatch(/there is no such file.*an earlier try may have been applied/);
  });

  test.each<readonly [string, FakeAnswer | Error, boolean, number]>([
    ['a broken connection', BROKEN, false, EXIT.UNAVAILABLE],
    ['a broken connection', BROKEN, true, EXIT.UNKNOWN],
    ["a proxy's 502", page(502), false, EXIT.UNAVAILABLE],
    ["a proxy's 502", page(502), true, EXIT.UNKNOWN],
  ])('of which not all had left was not applied: %s, whole: %j', async (_what, end, isIntact, exitCode) => {
    adapters.stored.set('large', Buffer.alloc(1_000_000));
    const upload: typeof adapters.http.upload = async ({ source }) => {
      for (let bytes = 0; bytes < (isIntact ? 1_000_000 : 1);) bytes += (await source.next())?.length ?? 0;
      if (end instanceof Error) throw end;
      return end;
    };
    const deps = adapters.deps({ ...adapters.http, upload });
    expect(
      await runCommandLine(['put', 'large'], deps, { environment: {}, program: [], version: '', nodeFlags: [] }),
    ).toBe(exitCode);
  });
});

describe('a key that is ahead of the clock of a node', () => {
  const AHEAD: FakeAnswer = jsonResponse(
    400,
    { code: 'DHT_ERR_KEY_TIME_AHEAD', outcome: 'not-applied', retryable: false },
    { date: 'Thu, 01 Jan 1970 00:01:00 GMT' },
  );
  const secondsOf = (key: string | undefined): number =>
    Math.floor(Number.parseInt(key?.replace('-', '').slice(0, 12) ?? '', 16) / 1000);

  test('is replaced by one of that time, also for the files that follow', async () => {
    for (const name of ['b', 'c']) adapters.stored.set(name, Buffer.from('x'));
    const deps = {
      ...adapters.deps(),
      clock: { ...adapters.deps().clock, wallNow: () => Date.UTC(2100, 0, 1) as WallMs },
    };
    adapters.answer = ({ headers }) =>
      secondsOf(headers['idempotency-key']) > 65 ? AHEAD : { ...RECEIPT, status: 204 };
    expect(
      await runCommandLine(['rm', 'a', 'b', 'c'], deps, { environment: {}, program: [], version: '', nodeFlags: [] }),
    ).toBe(EXIT.OK);
    expect(keys().map(secondsOf)).toEqual([Date.UTC(2100, 0, 1) / 1000, 60, 60, 60]);
  });

  test('stays after a try that may have been applied, and the write ends as unknown', async () => {
    adapters.answers = [UNKNOWN, AHEAD];
    expect(await run('put', 'a')).toBe(EXIT.UNKNOWN);
    expect(new Set(keys()).size).toBe(1);
  });

  test('is told when no time comes with the refusal, or none helps', async () => {
    for (const answer of [AHEAD, { ...AHEAD, headers: new Map<string, string>() }]) {
      adapters.answers = [answer];
      expect(await run('put', 'a')).toBe(EXIT.ERROR);
    }
    expect(adapters.requests).toHaveLength(4);
  });
});

describe('a key of a time for which earlier tries may be forgotten', () => {
  const REFUSED = jsonResponse(409, { code: 'DHT_ERR_EARLIER_TRY_UNKNOWN', outcome: 'unknown', retryable: false });

  test('is left out when there was no earlier try', async () => {
    adapters.answer = ({ headers }) => (headers['idempotency-key'] === undefined ? RECEIPT : REFUSED);
    expect(await run('put', 'a')).toBe(EXIT.OK);
    expect(adapters.requests).toHaveLength(2);
  });

  test('stays after a try that may have been applied, and the write ends as unknown', async () => {
    adapters.answers = [UNKNOWN, REFUSED];
    expect(await run('put', 'a')).toBe(EXIT.UNKNOWN);
    expect(new Set(keys()).size).toBe(1);
  });

  test('is followed by one try at most that may have been applied', async () => {
    adapters.answers = [REFUSED, UNKNOWN];
    expect(await run('put', 'a')).toBe(EXIT.UNKNOWN);
    expect(adapters.requests).toHaveLength(2);
  });
});
