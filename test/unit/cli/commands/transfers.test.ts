import { createHash } from 'node:crypto';
import { beforeEach, describe, expect, test } from '@jest/globals';
import { runCommandLine } from '../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../src/cli/commands/exit-code.ts';
import { NoAnswer, type HttpRequest } from '../../../../src/common/ports/http-client.ts';
import { FakeAdapters, jsonResponse, type FakeAnswer } from './fake-adapters.ts';

let adapters: FakeAdapters;

beforeEach(() => {
  adapters = new FakeAdapters();
});

const run = (...args: string[]): Promise<number> =>
  runCommandLine(args, adapters.deps(), { environment: {}, program: ['dht'], version: '1', nodeFlags: [] });
const sha256 = (bytes: Uint8Array, encoding: 'hex' | 'base64'): string =>
  createHash('sha256').update(bytes).digest(encoding);
const nameOf = (request: HttpRequest): string =>
  decodeURIComponent(request.url.slice('http://localhost:8080/v1/objects/'.length));

/** A node that keeps nothing and gives the right receipt. */
function takeAll(request: HttpRequest): FakeAnswer {
  const body = request.body ?? new Uint8Array();
  return jsonResponse(201, {
    name: nameOf(request),
    size: body.length,
    sha256: sha256(body, 'hex'),
    durableCopies: 3,
    replicationFactor: 3,
    owner: 'n:1',
  });
}

/** An object as a node gives it, whole or from an offset on. */
function giving(
  body: Buffer,
  etag: string,
  options: { readonly breaksAfter?: number; readonly digestOf?: Buffer } = {},
): (request: HttpRequest) => FakeAnswer {
  return ({ headers }) => {
    const isRest = headers['range'] !== undefined && headers['if-range'] === etag;
    const from = isRest ? Number(/^bytes=(\d+)-$/.exec(headers['range'] ?? '')?.[1]) : 0;
    if (from >= body.length && isRest)
      return jsonResponse(416, { code: 'DHT_ERR_RANGE_NOT_SATISFIABLE', retryable: false });
    const head = new Map([
      ['etag', etag],
      ['repr-digest', `sha-256=:${sha256(options.digestOf ?? body, 'base64')}:`],
    ]);
    if (isRest) head.set('content-range', `bytes ${from}-${body.length - 1}/${body.length}`);
    return {
      status: isRest ? 206 : 200,
      headers: head,
      body: body.subarray(from),
      ...(options.breaksAfter !== undefined && { breaksAfter: options.breaksAfter }),
    };
  };
}

const LARGE = Buffer.from(Array.from({ length: 3 * 1024 * 1024 }, (_, i) => i % 251));
const ABSENT = jsonResponse(404, { code: 'DHT_ERR_NOT_FOUND', title: 'There is no such object', retryable: false });

describe('dht put', () => {
  test('-r stores all files below a directory under its name', async () => {
    for (const path of ['x/dir/a', 'x/dir/sub/b', 'x/dir/sub/ü']) adapters.stored.set(path, Buffer.from(path));
    adapters.answer = takeAll;
    expect(await run('put', '-r', 'x/dir')).toBe(EXIT.OK);
    expect(adapters.requests.map(nameOf).sort()).toEqual(['dir/a', 'dir/sub/b', 'dir/sub/ü']);
    expect(adapters.requests.find((request) => nameOf(request) === 'dir/sub/b')?.body?.toString()).toBe('x/dir/sub/b');
  });

  test('-r stores under --name, and what is below "." under no name', async () => {
    adapters.stored.set('dir/a', Buffer.from('1'));
    adapters.stored.set('./b', Buffer.from('2'));
    adapters.answer = takeAll;
    await run('put', '-r', 'dir', '--name', 'other');
    await run('put', '-r', '.');
    expect(adapters.requests.map(nameOf)).toEqual(['other/a', 'b']);
  });

  test('stores everything else when a part can not be stored, and fails', async () => {
    adapters.stored.set('dir/a', Buffer.from('1'));
    adapters.stored.set('dir/p', Buffer.from('pipe'));
    adapters.answer = takeAll;
    expect(await run('put', '-r', 'dir')).toBe(EXIT.ERROR);
    expect(adapters.noted).toBe(
      'dht: dir/p is left out: it is no regular file\ndht: 1 left out, everything else is stored\n',
    );
    expect(adapters.requests).toHaveLength(1);
  });

  test('leaves out the files of nodes, which nobody wants stored', async () => {
    adapters.stored.set('dir/a', Buffer.from('1'));
    adapters.stored.set('dir/data', Buffer.from('of a node'));
    adapters.answer = takeAll;
    expect(await run('put', '-r', 'dir')).toBe(EXIT.OK);
    expect(adapters.noted).toBe('dht: dir/data is left out: it belongs to a node\n');
    expect(adapters.requests.map(nameOf)).toEqual(['dir/a']);
  });

  test.each([
    [['a/x', 'b/x'], 'a/x and b/x would both be stored as "x": store each by itself, with --name'],
    [['-r', 'a/dir', 'b/dir'], 'a/dir and b/dir would both be stored as "dir"'],
    [['-r', 'a/dir', 'b/dir/'], 'a/dir and b/dir/ would both be stored as "dir"'],
    [['-r', 'a/.', 'b/.'], 'a/. and b/. would both be stored as "."'],
    [['-r', '.', 'a/dir'], 'store "." by itself'],
  ])('%j would lose a file, and stores nothing', async (args, message) => {
    for (const path of ['a/x', 'b/x', 'a/dir/x', 'b/dir/x', './dir/x']) adapters.stored.set(path, Buffer.from(path));
    expect(await run('put', ...args)).toBe(EXIT.USAGE);
    expect(adapters.noted).toContain(message);
    expect(adapters.requests).toEqual([]);
  });

  test('stores a file once that is named twice', async () => {
    adapters.stored.set('a/x', Buffer.from('1'));
    adapters.answer = takeAll;
    expect(await run('put', 'a/x', 'a//x', 'a/x')).toBe(EXIT.OK);
    expect(adapters.requests).toHaveLength(1);
  });

  test('-r stores what it can when one of its paths is missing', async () => {
    for (const path of ['a/x', 'c/x']) adapters.stored.set(path, Buffer.from(path));
    adapters.answer = takeAll;
    expect(await run('put', '-r', 'a', 'b', 'c')).toBe(EXIT.ERROR);
    expect(adapters.requests.map(nameOf).sort()).toEqual(['a/x', 'c/x']);
  });

  test('of several files goes on when one fails, and ends as that one did', async () => {
    for (const name of ['a', 'c']) adapters.stored.set(name, Buffer.from(name));
    adapters.answer = (request) =>
      nameOf(request) === 'c'
        ? jsonResponse(507, { code: 'DHT_ERR_DISK_FULL', title: 'Full', retryable: false })
        : takeAll(request);
    expect(await run('put', 'a', 'b', 'c', '--json')).toBe(EXIT.ERROR);
    expect(adapters.printed).toMatch(/^\[\{"name":"a".*\}\]\n\{"error":\{"message":"2 of 3 failed".*\}\n$/);
    expect(adapters.noted).toContain('dht: b: there is no such file or directory\n');
    expect(adapters.noted).toContain('dht: c: Full');
    const { error } = JSON.parse(adapters.printed.split('\n')[1] ?? '') as { error: { failures: { name: string }[] } };
    expect(error.failures.map(({ name }) => name).sort()).toEqual(['b', 'c']);
  });

  test('prints every receipt of several files as one array', async () => {
    for (let i = 0; i < 20; i++) adapters.stored.set(`d/${i}`, Buffer.from(`${i}`));
    adapters.answer = takeAll;
    expect(await run('put', '-r', 'd', '--json')).toBe(EXIT.OK);
    expect((JSON.parse(adapters.printed) as { name: string }[]).map(({ name }) => name).sort()).toEqual(
      [...Array(20).keys()].map((i) => `d/${i}`).sort(),
    );
  });

  test('never has more than eight under way', async () => {
    for (let i = 0; i < 50; i++) adapters.stored.set(`d/${i}`, Buffer.from(`${i}`));
    let underWay = 0;
    let most = 0;
    const http = {
      ...adapters.http,
      upload: async (request: Parameters<typeof adapters.http.upload>[0]) => {
        most = Math.max(most, ++underWay);
        await new Promise((resolve) => {
          setImmediate(resolve);
        });
        underWay -= 1;
        return await adapters.http.upload(request);
      },
    };
    adapters.answer = takeAll;
    expect(
      await runCommandLine(['put', '-r', 'd'], adapters.deps(http), {
        environment: {},
        program: [],
        version: '',
        nodeFlags: [],
      }),
    ).toBe(EXIT.OK);
    expect([most, adapters.requests.length]).toEqual([8, 50]);
  });

  test('reads the file again for a second attempt', async () => {
    adapters.stored.set('a', LARGE);
    let count = 0;
    adapters.answer = (request) =>
      count++ === 0
        ? jsonResponse(503, { code: 'DHT_ERR_OVERLOADED', retryable: true, outcome: 'not-applied' })
        : takeAll(request);
    expect(await run('put', 'a')).toBe(EXIT.OK);
    expect(adapters.requests.map(({ body }) => body?.length)).toEqual([LARGE.length, LARGE.length]);
  });

  test('says so when other bytes arrived than were sent', async () => {
    adapters.stored.set('a', Buffer.from('x'));
    adapters.answer = () => jsonResponse(201, { name: 'a', size: 1, sha256: sha256(Buffer.from('y'), 'hex') });
    expect(await run('put', 'a')).toBe(EXIT.ERROR);
    expect(adapters.noted).toContain('arrived damaged');
  });
});

describe('dht put', () => {
  test('-r of a directory without files says that nothing is stored', async () => {
    const deps = adapters.deps();
    const files = { ...deps.files, isDirectory: () => Promise.resolve(true) };
    expect(
      await runCommandLine(
        ['put', '-r', 'empty'],
        { ...deps, files },
        { environment: {}, program: [], version: '', nodeFlags: [] },
      ),
    ).toBe(EXIT.OK);
    expect(adapters.noted).toBe('dht: nothing is stored: there is no file below empty\n');
  });

  test('- stores what comes on the standard input, also at the second try', async () => {
    adapters.input = (async function* () {
      yield Buffer.from('one ');
      yield Buffer.from('two');
    })();
    adapters.answer = (request) =>
      adapters.requests.length === 1
        ? jsonResponse(503, { code: 'DHT_ERR_OVERLOADED', retryable: true, outcome: 'not-applied' })
        : takeAll(request);
    expect(await run('put', '-', '--name', 'n')).toBe(EXIT.OK);
    expect(adapters.requests.map((request) => [nameOf(request), String(request.body)])).toEqual([
      ['n', 'one two'],
      ['n', 'one two'],
    ]);
  });

  test('says once that no answer comes, and goes on waiting', async () => {
    for (const name of ['a', 'b']) adapters.stored.set(name, Buffer.from(name));
    const { upload } = adapters.http;
    const slow: typeof upload = async (request) => {
      for (let turns = 0; turns < 3; turns++)
        await new Promise((resolve) => {
          setImmediate(resolve);
        });
      return await upload(request);
    };
    adapters.answer = takeAll;
    const deps = adapters.deps({ ...adapters.http, upload: slow });
    expect(
      await runCommandLine(['put', 'a', 'b'], deps, { environment: {}, program: [], version: '', nodeFlags: [] }),
    ).toBe(EXIT.OK);
    expect(adapters.noted).toMatch(/^dht: http:\/\/localhost:8080 has not answered for 5 s\. [^\n]+\n$/);
  });
});

describe('dht rm', () => {
  const GONE = jsonResponse(204, null);
  const NOT_THERE = jsonResponse(412, { code: 'DHT_ERR_PRECONDITION_FAILED', outcome: 'not-applied' });
  const FULL = jsonResponse(500, { code: 'DHT_ERR_INTERNAL', title: 'Broken', outcome: 'not-applied' });

  test('tells what was not there, which is no error', async () => {
    adapters.answer = (request) => (nameOf(request) === 'a' ? GONE : NOT_THERE);
    expect(await run('rm', 'a', 'b')).toBe(EXIT.OK);
    expect(adapters.printed).toBe('a  removed\nb  was not there\n');
    expect(adapters.requests.map(({ headers }) => headers['if-match'])).toEqual(['*', '*']);
    adapters.printed = '';
    await run('rm', 'b', '--json');
    expect(adapters.printed).toBe('{"name":"b","removed":false}\n');
  });

  test('names what failed, and goes on with the others', async () => {
    adapters.answer = (request) => (nameOf(request) === 'b' ? FULL : GONE);
    expect(await run('rm', 'a', 'b', 'c')).toBe(EXIT.ERROR);
    expect(adapters.printed).toBe('a  removed\nc  removed\n');
    expect(adapters.noted).toMatch(/^dht: b: Broken.*\ndht: 1 of 3 failed\n$/);
  });

  test('counts as removed what an earlier try may have removed', async () => {
    adapters.answers = [
      jsonResponse(503, { code: 'DHT_ERR_OUTCOME_UNKNOWN', outcome: 'unknown', retryable: true }),
      NOT_THERE,
    ];
    expect(await run('rm', 'a')).toBe(EXIT.OK);
    expect(adapters.printed).toBe('a  removed\n');
  });

  test.each([
    [['p/'], 'http://localhost:8080/v1/objects?prefix=p%2F'],
    [['--all', 'p'], 'http://localhost:8080/v1/objects?prefix=p'],
    [['--all'], 'http://localhost:8080/v1/objects'],
  ])('-r %j removes what the listing has, and counts it', async (args, url) => {
    const objects = ['p/a', 'p/b', 'p/c'].map((name) => ({ name, size: 1, etag: '"1"', modified: '' }));
    adapters.answer = (request) =>
      request.method === 'GET'
        ? jsonResponse(200, { objects, commonPrefixes: [] })
        : nameOf(request) === 'p/b'
          ? NOT_THERE
          : GONE;
    expect(await run('rm', '-r', ...args)).toBe(EXIT.OK);
    expect(adapters.requests[0]?.url).toBe(url);
    expect(adapters.printed).toBe('p/a  removed\np/b  was not there\np/c  removed\n2 objects removed\n');
  });
});

describe('dht get', () => {
  test('asks for the rest when the answer breaks off', async () => {
    let count = 0;
    adapters.answer = (request) => giving(LARGE, '"1-a"', count++ < 2 ? { breaksAfter: 1_000_000 } : {})(request);
    expect(await run('get', 'a')).toBe(EXIT.OK);
    expect(adapters.saved.get('a')?.equals(LARGE)).toBe(true);
    expect(adapters.requests.map(({ headers }) => headers['range'])).toEqual([
      undefined,
      'bytes=1000000-',
      'bytes=2000000-',
    ]);
    expect(adapters.requests[1]?.headers['if-range']).toBe('"1-a"');
  });

  test('gives up after some answers without progress, and keeps a large part', async () => {
    let count = 0;
    adapters.answer = (request) => giving(LARGE, '"1-a"', { breaksAfter: count++ === 0 ? 2_000_000 : 0 })(request);
    expect(await run('get', 'a')).toBe(EXIT.UNAVAILABLE);
    expect(adapters.requests).toHaveLength(4);
    expect(adapters.saved.size).toBe(0);
    expect(adapters.parts.get('a 1-a')?.length).toBe(2_000_000);
  });

  test('goes on with what an earlier command left of the same version', async () => {
    adapters.parts.set('a 1-a', LARGE.subarray(0, 2_000_000));
    adapters.answer = giving(LARGE, '"1-a"');
    expect(await run('get', 'a')).toBe(EXIT.OK);
    expect(adapters.requests.map(({ headers }) => headers['range'])).toEqual(['bytes=2000000-']);
    expect(adapters.saved.get('a')?.equals(LARGE)).toBe(true);
    expect(adapters.parts.size).toBe(0);
  });

  test('begins again when the object was replaced since', async () => {
    adapters.parts.set('a 1-a', LARGE.subarray(0, 2_000_000));
    const other = Buffer.from(LARGE).reverse();
    adapters.answer = giving(other, '"2-b"');
    expect(await run('get', 'a')).toBe(EXIT.OK);
    expect(adapters.saved.get('a')?.equals(other)).toBe(true);
    expect(adapters.parts.size).toBe(0);
  });

  test.each([
    ['has rotted', Buffer.alloc(2_000_000)],
    ['is longer than the object', Buffer.concat([LARGE, LARGE])],
  ])('begins again when what an earlier command left %s', async (_what, left) => {
    adapters.parts.set('a 1-a', left);
    adapters.answer = giving(LARGE, '"1-a"');
    expect(await run('get', 'a')).toBe(EXIT.OK);
    expect(adapters.saved.get('a')?.equals(LARGE)).toBe(true);
    expect(adapters.requests).toHaveLength(2);
  });

  test('keeps nothing of a body that has another digest than announced', async () => {
    adapters.answer = giving(LARGE, '"1-a"', { digestOf: Buffer.from('other') });
    expect(await run('get', 'a')).toBe(EXIT.ERROR);
    expect([adapters.saved.size, adapters.parts.size, adapters.requests.length]).toEqual([0, 0, 1]);
  });

  test('keeps no small part', async () => {
    let count = 0;
    adapters.answer = (request) => giving(LARGE, '"1-a"', { breaksAfter: count++ === 0 ? 1000 : 0 })(request);
    expect(await run('get', 'a')).toBe(EXIT.UNAVAILABLE);
    expect(adapters.parts.size).toBe(0);
  });

  test('of an absent object, or where no node is, tries once and makes nothing', async () => {
    adapters.answers = [ABSENT];
    expect(await run('get', 'a')).toBe(EXIT.ABSENT);
    adapters.answers = [new NoAnswer('no answer from http://localhost:8080 (connect ECONNREFUSED)', false)];
    expect(await run('get', 'a')).toBe(EXIT.UNAVAILABLE);
    expect([adapters.requests.length, adapters.saved.size, adapters.parts.size]).toEqual([2, 0, 0]);
  });

  test('tries again what a node refuses for the moment', async () => {
    let count = 0;
    adapters.answer = (request) =>
      count++ === 0
        ? jsonResponse(503, { code: 'DHT_ERR_NO_QUORUM', retryable: true })
        : giving(Buffer.from('x'), '"1"')(request);
    expect(await run('get', 'a')).toBe(EXIT.OK);
    expect(adapters.saved.get('a')?.toString()).toBe('x');
  });

  test('-o - goes on with the same version, but never prints two', async () => {
    let count = 0;
    const text = Buffer.from('0123456789');
    adapters.answer = (request) => giving(text, '"1-a"', count++ === 0 ? { breaksAfter: 4 } : {})(request);
    expect(await run('get', 'a', '-o', '-')).toBe(EXIT.OK);
    expect(adapters.printed).toBe('0123456789');
    adapters.printed = '';
    count = 0;
    adapters.answer = (request) => giving(text, `"${count++}-a"`, { breaksAfter: 4 })(request);
    expect(await run('get', 'a', '-o', '-')).toBe(EXIT.CONFLICT);
    expect(adapters.printed).toBe('0123');
  });

  test('-o PIPE writes to it, and says so elsewhere', async () => {
    adapters.streams.set('pipe', Buffer.alloc(0));
    adapters.answer = giving(LARGE, '"1"');
    expect(await run('get', 'a', '-o', 'pipe')).toBe(EXIT.OK);
    expect([adapters.streams.get('pipe')?.equals(LARGE), adapters.printed]).toEqual([true, 'pipe  3.0 MiB\n']);
  });

  test('refuses a part that it did not ask for', async () => {
    adapters.answer = (request) => ({ ...giving(Buffer.from('x'), '"1"')(request), status: 206 });
    expect(await run('get', 'a')).toBe(EXIT.ERROR);
    expect(adapters.saved.size).toBe(0);
  });

  test('-r saves every object of every page into sub-directories', async () => {
    const page = (names: readonly string[], cursor?: string): FakeAnswer =>
      jsonResponse(200, {
        objects: names.map((name) => ({ name, size: 1, etag: '"1"', modified: '2024-01-01T00:00:00.000Z' })),
        commonPrefixes: [],
        cursor,
      });
    adapters.answer = (request) => {
      if (!request.url.includes('/v1/objects?')) return giving(Buffer.from(nameOf(request)), '"1"')(request);
      return request.url.endsWith('cursor=C') ? page(['p/b/c', 'p//d']) : page(['p/a', 'p/b/../e'], 'C');
    };
    expect(await run('get', '-r', 'p/')).toBe(EXIT.ERROR);
    expect(adapters.requests[0]?.url).toBe('http://localhost:8080/v1/objects?prefix=p%2F');
    expect([...adapters.saved].map(([path, bytes]) => [path, bytes.toString()])).toEqual([
      ['p/a', 'p/a'],
      ['p/b/c', 'p/b/c'],
    ]);
    expect(adapters.noted).toContain('2 of 4 failed');
  });

  test('-r of a prefix that no name has ends with 4', async () => {
    adapters.answers = [jsonResponse(200, { objects: [], commonPrefixes: [] })];
    expect(await run('get', '-r', 'p/')).toBe(EXIT.ABSENT);
  });

  test('draws how much is left for a person', async () => {
    adapters.isInteractive = true;
    adapters.answer = giving(LARGE, '"1"');
    await run('get', 'a');
    expect(adapters.noted).toMatch(/\[=== +\] {3}8 %/);
  });
});

describe('dht ls', () => {
  const first = {
    objects: [
      { name: 'a\x1b', size: 1536, etag: '"1"', modified: '2024-05-06T07:08:09.123Z' },
      { name: 'c', size: 5, etag: '"2"', modified: '2024-05-06T07:08:09.000Z' },
    ],
    commonPrefixes: ['b/'],
    cursor: 'C=',
  };
  const second = { objects: [], commonPrefixes: ['d/'] };

  test('prints objects and prefixes of all pages in order', async () => {
    adapters.answers = [jsonResponse(200, first), jsonResponse(200, second)];
    expect(await run('ls', 'ä', '--delimiter', '/')).toBe(EXIT.OK);
    expect(adapters.printed).toBe(
      '   1.5 KiB  2024-05-06T07:08:09Z  a\\u{1b}\n' +
        '                                  b/\n' +
        '       5 B  2024-05-06T07:08:09Z  c\n' +
        '                                  d/\n',
    );
    expect(adapters.requests.map(({ url }) => url)).toEqual([
      'http://localhost:8080/v1/objects?prefix=%C3%A4&delimiter=%2F',
      'http://localhost:8080/v1/objects?prefix=%C3%A4&delimiter=%2F&cursor=C%3D',
    ]);
  });

  test('prints one array with --json, of nothing too', async () => {
    adapters.answers = [jsonResponse(200, first), jsonResponse(200, second)];
    await run('ls', '--json');
    expect(JSON.parse(adapters.printed)).toEqual([
      first.objects[0],
      { prefix: 'b/' },
      first.objects[1],
      { prefix: 'd/' },
    ]);
    adapters.printed = '';
    adapters.answers = [jsonResponse(200, { objects: [], commonPrefixes: [] })];
    expect(await run('ls', '--json')).toBe(EXIT.OK);
    expect(adapters.printed).toBe('[]\n');
  });

  test('closes the array when a later page fails', async () => {
    adapters.answers = [jsonResponse(200, first), ABSENT];
    expect(await run('ls', '--json')).toBe(EXIT.ABSENT);
    expect(adapters.printed).toMatch(/^\[[^]*\]\n\{"error":/);
  });
});
