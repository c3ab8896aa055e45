import { createHash } from 'node:crypto';
import { setImmediate } from 'node:timers/promises';
import { beforeEach, describe, expect, test } from '@jest/globals';
import { runCommandLine } from '../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../src/common/domain/errors/exit-codes.ts';
import type { HttpClientResponse, HttpUpload } from '../../../../src/common/ports/http-client.ts';
import { FakeAdapters, PROGRAM_OPTIONS, jsonResponse, type FakeResponse } from './fake-adapters.ts';

const OPTIONS = { ...PROGRAM_OPTIONS, version: '1.2.3' };
let adapters: FakeAdapters;

beforeEach(() => {
  adapters = new FakeAdapters();
});

describe('argument forms', () => {
  const run = (line: string): Promise<number> => runCommandLine(line.split(' '), adapters.createDeps(), OPTIONS);

  test.each([
    [
      'user --role viewer --create-buckets add bob --role=operator',
      { roles: ['viewer', 'operator'], mayCreateBuckets: true },
    ],
    ['key --expires 2030-01-01 add bob', { expires: '2030-01-01' }],
    ['bucket --size 1MB quota photos --objects 2', { bytes: 1_000_000, objects: 2 }],
  ])('accepts options before the subcommand: %s', async (line, body) => {
    const response = { user: 'bob', accessKey: 'id', secretKey: 'secret', bytes: 1, objects: 2, used: null };
    adapters.handler = () => jsonResponse(200, response);
    expect(await run(line)).toBe(EXIT.OK);
    expect(JSON.parse(String(adapters.requests[0]?.body))).toMatchObject(body);
  });

  test.each([
    ['--url http://a --version', /^dht 1\.2\.3/],
    ['--url=http://a --json --version', /^\{"version"/],
    ['--help put', /^Usage: dht put/],
  ])('accepts %s', async (line, output) => {
    expect(await run(line)).toBe(EXIT.OK);
    expect(adapters.stdout).toMatch(output);
  });

  test('omits the value of an unknown option from the error', async () => {
    expect(await run("ls --json --tokn=it's-hunter2")).toBe(EXIT.USAGE);
    expect(adapters.stderr).toContain("'--tokn'");
    expect(adapters.stderr + adapters.stdout).not.toContain('hunter2');
  });
});

describe('a server that does not understand a command', () => {
  const problem = { code: 'DHT_ERR_ROUTE_NOT_FOUND', title: 'No route', detail: '', retryable: false, requestId: 'r' };

  async function runAgainst(version: string, line: string, response: FakeResponse): Promise<string> {
    const document = jsonResponse(200, { info: { title: 'dht admin API', version } });
    adapters.handler = ({ url }) => (url.endsWith('/v1/openapi.json') ? document : response);
    expect(await runCommandLine(line.split(' '), adapters.createDeps(), OPTIONS)).toBe(EXIT.ERROR);
    return adapters.stderr;
  }

  test.each([
    ['status', jsonResponse(200, {}), /runs dht 0\.6\.0, but this command needs 0\.7\.0.* of 0\.6\.0\n$/],
    ['status', jsonResponse(404, problem), /runs dht 0\.6\.0/],
    [
      'join a:1 --url http://a --admin-url http://b',
      jsonResponse(200, {}),
      /runs dht 0\.6\.0.*has accepted the request/,
    ],
  ])('is refused if it runs a release before 0.7.0: %s', async (line, response, message) => {
    expect(await runAgainst('0.6.0', line, response)).toMatch(message);
  });

  test('keeps its own error otherwise', async () => {
    expect(await runAgainst('0.7.0', 'status', jsonResponse(404, problem))).toContain('DHT_ERR_ROUTE_NOT_FOUND');
  });
});

describe('retrying an upload from stdin', () => {
  const problem = {
    code: 'DHT_ERR_NOT_READY',
    title: 'Not ready',
    detail: 'Starting.',
    retryable: true,
    requestId: 'r',
  };
  const rejection = { status: 503, headers: new Map(), body: Buffer.from(JSON.stringify(problem)) };

  function putStdin(upload: (request: HttpUpload) => Promise<HttpClientResponse>): Promise<number> {
    const deps = adapters.createDeps();
    const http = Object.assign(deps.http, { upload });
    return runCommandLine(['put', '-', '--name', 'a'], { ...deps, http }, OPTIONS);
  }

  test('does not lose a chunk whose read was pending when the first attempt was rejected', async () => {
    const retryStarted = Promise.withResolvers<undefined>();
    adapters.input = (async function* () {
      yield Buffer.from('a');
      await retryStarted.promise;
      yield* [Buffer.from('b'), Buffer.from('c')];
    })();
    let attempts = 0;
    let stored = '';
    const exitCode = await putStdin(async ({ source }) => {
      if (++attempts === 1) {
        await source.next();
        void source.next();
        return rejection;
      }
      void setImmediate().then(() => retryStarted.resolve(undefined));
      for (let chunk = await source.next(); chunk !== null; chunk = await source.next()) stored += chunk.toString();
      const sha256 = createHash('sha256').update(stored).digest('hex');
      const result = { name: 'a', size: 3, sha256, owner: 'a:1', replicationFactor: 3, durableCopies: 3 };
      return { status: 200, headers: new Map(), body: Buffer.from(JSON.stringify(result)) };
    });
    expect(stored).toBe('abc');
    expect(exitCode).toBe(EXIT.OK);
  });

  test('reports the original error if stdin cannot be rewound', async () => {
    adapters.input = (async function* () {
      yield await Promise.resolve(Buffer.alloc(9 * 1024 * 1024));
    })();
    const exitCode = await putStdin(async ({ source }) => {
      await source.next();
      return rejection;
    });
    expect(adapters.stderr).toMatch(/DHT_ERR_NOT_READY.*cannot rewind stdin/);
    expect(exitCode).toBe(EXIT.UNAVAILABLE);
  });
});
