import { createHash } from 'node:crypto';
import { setImmediate as nextTick } from 'node:timers/promises';
import { computeBodyDigest, getDigestHex } from '../../../../../src/common/encoding/body-digest.ts';
import { beforeEach, describe, expect, test } from '@jest/globals';
import { runCommandLine } from '../../../../../src/cli/commands/command-line.ts';
import { EXIT } from '../../../../../src/common/domain/errors/exit-codes.ts';
import { NoResponseError, type HttpClientRequest } from '../../../../../src/common/ports/http-client.ts';
import { PROGRAM_OPTIONS, FakeAdapters, jsonResponse, type FakeResponse } from '../fake-adapters.ts';

let adapters: FakeAdapters;

beforeEach(() => {
  adapters = new FakeAdapters();
});

const run = (...args: string[]): Promise<number> => runCommandLine(args, adapters.createDeps(), PROGRAM_OPTIONS);
const sha256 = (bytes: Uint8Array, encoding: 'hex' | 'base64'): string =>
  createHash('sha256').update(bytes).digest(encoding);
const getObjectKey = (request: HttpClientRequest): string =>
  decodeURIComponent(request.url.slice('http://localhost:8080/v1/objects/'.length));

/** Accepts any upload and returns its correct SHA-256. */
function acceptUpload(request: HttpClientRequest): FakeResponse {
  const body = request.body ?? new Uint8Array();
  return jsonResponse(201, {
    name: getObjectKey(request),
    size: body.length,
    sha256: sha256(body, 'hex'),
    durableCopies: 3,
    replicationFactor: 3,
    owner: 'n:1',
  });
}

/** Returns a handler that serves an object, with support for Range and If-Range. */
function serveObject(
  body: Buffer,
  quotedVersion: string,
  options: { readonly failAfterBytes?: number; readonly digestSource?: Buffer } = {},
): (request: HttpClientRequest) => FakeResponse {
  return ({ headers }) => {
    const isRange = headers['range'] !== undefined && headers['if-range'] === quotedVersion;
    const from = isRange ? Number(/^bytes=(\d+)-$/.exec(headers['range'] ?? '')?.[1]) : 0;
    if (from >= body.length && isRange)
      return jsonResponse(416, { code: 'DHT_ERR_RANGE_NOT_SATISFIABLE', retryable: false });
    const responseHeaders = new Map([
      // The same for every version, so that only the version token can tell them apart.
      ['etag', '"content"'],
      ['x-dht-version', quotedVersion.replaceAll('"', '')],
      ['repr-digest', `sha-256=:${sha256(options.digestSource ?? body, 'base64')}:`],
    ]);
    if (isRange) responseHeaders.set('content-range', `bytes ${from}-${body.length - 1}/${body.length}`);
    return {
      status: isRange ? 206 : 200,
      headers: responseHeaders,
      body: body.subarray(from),
      ...(options.failAfterBytes !== undefined && { failAfterBytes: options.failAfterBytes }),
    };
  };
}

const LARGE_BODY = Buffer.from(Array.from({ length: 3 * 1024 * 1024 }, (_, i) => i % 251));
const NOT_FOUND = jsonResponse(404, { code: 'DHT_ERR_NOT_FOUND', title: 'Object not found', retryable: false });

describe('dht put', () => {
  beforeEach(() => {
    adapters.handler = acceptUpload;
  });

  test.each([
    [['a.JPG'], 'image/jpeg'],
    [['a.JPG', '--name', 'b.txt'], 'image/jpeg'],
    [['-', '--name', 'b.json'], 'application/json'],
    [['json'], 'application/octet-stream'],
  ])('%j sets Content-Type to %s', async (args, contentType) => {
    for (const path of ['a.JPG', 'json']) adapters.inputFiles.set(path, Buffer.from('x'));
    expect(await run('put', ...args)).toBe(EXIT.OK);
    expect(adapters.requests[0]?.headers['content-type']).toBe(contentType);
  });

  test.each([
    ['a', 'http://localhost:8080', sha256(Buffer.from('x'), 'hex')],
    ['a', 'https://example.test', 'UNSIGNED-PAYLOAD'],
    ['-', 'http://localhost:8080', 'UNSIGNED-PAYLOAD'],
  ])('signs the upload of %s to %s with the payload hash %s', async (path, url, hash) => {
    adapters.inputFiles.set('a', Buffer.from('x'));
    expect(await run('put', path, '--name', 'b', '--url', url, '--token', 'ann:secret-key')).toBe(EXIT.OK);
    expect(adapters.requests[0]?.headers['x-amz-content-sha256']).toBe(hash);
  });

  test('-r uploads a directory and uses the directory name as the key prefix', async () => {
    for (const path of ['x/dir/a', 'x/dir/sub/b', 'x/dir/sub/ü']) adapters.inputFiles.set(path, Buffer.from(path));
    expect(await run('put', '-r', 'x/dir')).toBe(EXIT.OK);
    expect(adapters.requests.map(getObjectKey).sort()).toEqual(['dir/a', 'dir/sub/b', 'dir/sub/ü']);
    expect(adapters.requests.find((request) => getObjectKey(request) === 'dir/sub/b')?.body?.toString()).toBe(
      'x/dir/sub/b',
    );
  });

  test('-r uses --name as the prefix, and no prefix for "."', async () => {
    adapters.inputFiles.set('dir/a', Buffer.from('1'));
    adapters.inputFiles.set('./b', Buffer.from('2'));
    await run('put', '-r', 'dir', '--name', 'other');
    await run('put', '-r', '.');
    expect(adapters.requests.map(getObjectKey)).toEqual(['other/a', 'b']);
  });

  test('uploads the remaining files but exits with an error if a file is skipped', async () => {
    adapters.inputFiles.set('dir/a', Buffer.from('1'));
    adapters.inputFiles.set('dir/p', Buffer.from('pipe'));
    expect(await run('put', '-r', 'dir')).toBe(EXIT.ERROR);
    expect(adapters.stderr).toBe('dht: skipped dir/p: not a regular file\ndht: 1 skipped, 1 uploaded\n');
    expect(adapters.requests).toHaveLength(1);
  });

  test('skips node data directories without failing', async () => {
    adapters.inputFiles.set('dir/a', Buffer.from('1'));
    adapters.inputFiles.set('dir/data', Buffer.from('node data'));
    expect(await run('put', '-r', 'dir')).toBe(EXIT.OK);
    expect(adapters.stderr).toBe('dht: skipped dir/data: node data\n');
    expect(adapters.requests.map(getObjectKey)).toEqual(['dir/a']);
  });

  test.each([
    [['a/x', 'b/x'], 'a/x and b/x both map to key "x"'],
    [['-r', 'a/dir', 'b/dir'], 'a/dir and b/dir both map to key "dir"'],
    [['-r', 'a/dir', 'b/dir/'], 'a/dir and b/dir/ both map to key "dir"'],
    [['-r', 'a/.', 'b/.'], 'a/. and b/. both map to key "."'],
    [['-r', '.', 'a/dir'], '"." cannot be combined with other paths'],
  ])('rejects the key collision in %j before uploading', async (args, message) => {
    for (const path of ['a/x', 'b/x', 'a/dir/x', 'b/dir/x', './dir/x'])
      adapters.inputFiles.set(path, Buffer.from(path));
    expect(await run('put', ...args)).toBe(EXIT.USAGE);
    expect(adapters.stderr).toContain(message);
    expect(adapters.requests).toEqual([]);
  });

  test('uploads a repeated path once', async () => {
    adapters.inputFiles.set('a/x', Buffer.from('1'));
    expect(await run('put', 'a/x', 'a//x', 'a/x')).toBe(EXIT.OK);
    expect(adapters.requests).toHaveLength(1);
  });

  test('-r uploads nothing if one path is missing', async () => {
    for (const path of ['a/x', 'c/x']) adapters.inputFiles.set(path, Buffer.from(path));
    expect(await run('put', '-r', 'a', 'b', 'c')).toBe(EXIT.ERROR);
    expect(adapters.requests).toEqual([]);
  });

  test('continues after a failed file and reports every failure', async () => {
    for (const name of ['a', 'b', 'c']) adapters.inputFiles.set(name, Buffer.from(name));
    adapters.handler = (request) =>
      getObjectKey(request) !== 'a'
        ? jsonResponse(507, { code: 'DHT_ERR_DISK_FULL', title: 'Full', retryable: false })
        : acceptUpload(request);
    expect(await run('put', 'a', 'b', 'c', '--json')).toBe(EXIT.ERROR);
    expect(adapters.stdout).toMatch(/^\[\{"name":"a".*\}\]\n\{"error":\{"message":"2 of 3 failed".*\}\n$/);
    expect(adapters.stderr).toContain('dht: b: Full');
    expect(adapters.stderr).toContain('dht: c: Full');
    const { error } = JSON.parse(adapters.stdout.split('\n')[1] ?? '') as { error: { failures: { name: string }[] } };
    expect(error.failures.map(({ name }) => name).sort()).toEqual(['b', 'c']);
  });

  test('prints the results for several files as one JSON array', async () => {
    for (let i = 0; i < 20; i++) adapters.inputFiles.set(`d/${i}`, Buffer.from(`${i}`));
    expect(await run('put', '-r', 'd', '--json')).toBe(EXIT.OK);
    expect((JSON.parse(adapters.stdout) as { name: string }[]).map(({ name }) => name).sort()).toEqual(
      [...Array(20).keys()].map((i) => `d/${i}`).sort(),
    );
  });

  test('runs at most eight uploads concurrently', async () => {
    for (let i = 0; i < 50; i++) adapters.inputFiles.set(`d/${i}`, Buffer.from(`${i}`));
    let inFlight = 0;
    let maxInFlight = 0;
    const http = {
      ...adapters.http,
      upload: async (request: Parameters<typeof adapters.http.upload>[0]) => {
        maxInFlight = Math.max(maxInFlight, ++inFlight);
        await nextTick();
        inFlight -= 1;
        return await adapters.http.upload(request);
      },
    };
    expect(await runCommandLine(['put', '-r', 'd'], adapters.createDeps(http), PROGRAM_OPTIONS)).toBe(EXIT.OK);
    expect([maxInFlight, adapters.requests.length]).toEqual([8, 50]);
  });

  test('rereads the file on retry', async () => {
    adapters.inputFiles.set('a', LARGE_BODY);
    let count = 0;
    adapters.handler = (request) =>
      count++ === 0
        ? jsonResponse(503, { code: 'DHT_ERR_OVERLOADED', retryable: true, outcome: 'not-applied' })
        : acceptUpload(request);
    expect(await run('put', 'a')).toBe(EXIT.OK);
    expect(adapters.requests.map(({ body }) => body?.length)).toEqual([LARGE_BODY.length, LARGE_BODY.length]);
  });

  test('reports a checksum mismatch', async () => {
    adapters.inputFiles.set('a', Buffer.from('x'));
    adapters.handler = (request) => acceptUpload({ ...request, body: Buffer.from('y') });
    expect(await run('put', 'a')).toBe(EXIT.ERROR);
    expect(adapters.stderr).toContain('checksum mismatch');
  });

  test('-r reports an empty directory', async () => {
    const deps = adapters.createDeps();
    const files = { ...deps.files, isDirectory: () => Promise.resolve(true) };
    expect(await runCommandLine(['put', '-r', 'empty'], { ...deps, files }, PROGRAM_OPTIONS)).toBe(EXIT.OK);
    expect(adapters.stderr).toBe('dht: no files found in empty\n');
  });

  test('uploads stdin and replays it on retry', async () => {
    adapters.input = (async function* () {
      yield Buffer.from('one ');
      yield Buffer.from('two');
    })();
    adapters.handler = (request) =>
      adapters.requests.length === 1
        ? jsonResponse(503, { code: 'DHT_ERR_OVERLOADED', retryable: true, outcome: 'not-applied' })
        : acceptUpload(request);
    expect(await run('put', '-', '--name', 'n')).toBe(EXIT.OK);
    expect(adapters.requests.map((request) => [getObjectKey(request), String(request.body)])).toEqual([
      ['n', 'one two'],
      ['n', 'one two'],
    ]);
  });

  test('warns once about a slow response and keeps waiting', async () => {
    for (const name of ['a', 'b']) adapters.inputFiles.set(name, Buffer.from(name));
    const { upload } = adapters.http;
    const slowUpload: typeof upload = async (request) => {
      for (let ticks = 0; ticks < 3; ticks++) await nextTick();
      return await upload(request);
    };
    const deps = adapters.createDeps({ ...adapters.http, upload: slowUpload });
    expect(await runCommandLine(['put', 'a', 'b'], deps, PROGRAM_OPTIONS)).toBe(EXIT.OK);
    expect(adapters.stderr.match(/^dht: still waiting for http:\/\/localhost:8080 after 5 s; /gm)).toHaveLength(1);
  });
});

describe('dht rm', () => {
  const DELETED = jsonResponse(204, null);
  const PRECONDITION_FAILED = jsonResponse(412, { code: 'DHT_ERR_PRECONDITION_FAILED', outcome: 'not-applied' });
  const INTERNAL_ERROR = jsonResponse(500, { code: 'DHT_ERR_INTERNAL', title: 'Broken', outcome: 'not-applied' });

  test('reports a missing object without failing', async () => {
    adapters.handler = (request) => {
      if (request.method === 'GET') return jsonResponse(200, { objects: [], commonPrefixes: [] });
      return getObjectKey(request) === 'a' ? DELETED : PRECONDITION_FAILED;
    };
    expect(await run('rm', 'a', 'b')).toBe(EXIT.OK);
    expect(adapters.stdout).toBe('a  removed\nb  not found\n');
    expect(adapters.requests.map(({ headers }) => headers['if-match'])).toEqual(['*', '*', undefined]);
    adapters.stdout = '';
    await run('rm', 'b', '--json');
    expect(adapters.stdout).toBe('{"name":"b","removed":false}\n');
  });

  test('continues after a failed delete and reports the failed key', async () => {
    adapters.handler = (request) => (getObjectKey(request) === 'b' ? INTERNAL_ERROR : DELETED);
    expect(await run('rm', 'a', 'b', 'c')).toBe(EXIT.ERROR);
    expect(adapters.stdout).toBe('a  removed\nc  removed\n');
    expect(adapters.stderr).toMatch(/^dht: b: Broken.*\ndht: 1 of 3 failed\n$/);
  });

  test('reports an object as removed if an earlier attempt may have deleted it', async () => {
    adapters.responses = [
      jsonResponse(503, { code: 'DHT_ERR_OUTCOME_UNKNOWN', outcome: 'unknown', retryable: true }),
      PRECONDITION_FAILED,
    ];
    expect(await run('rm', 'a')).toBe(EXIT.OK);
    expect(adapters.stdout).toBe('a  removed\n');
  });

  test.each([
    [['p/'], 'http://localhost:8080/v1/objects?prefix=p%2F'],
    [['--all', 'p/a'], 'http://localhost:8080/v1/objects?prefix=p%2Fa'],
  ])('-r %j deletes and counts the listed objects', async (args, url) => {
    const objects = ['p/a', 'p/b', 'p/c'].map((name) => ({
      name,
      size: 1,
      etag: '"1"',
      version: '1',
      modified: '2024-01-01T00:00:00Z',
    }));
    adapters.handler = (request) =>
      request.method === 'GET'
        ? jsonResponse(200, { objects, commonPrefixes: [] })
        : getObjectKey(request) === 'p/b'
          ? PRECONDITION_FAILED
          : DELETED;
    expect(await run('rm', '-r', ...args)).toBe(EXIT.OK);
    expect(adapters.requests[0]?.url).toBe(url);
    expect(adapters.stdout).toBe('p/a  removed\np/b  not found\np/c  removed\n2 objects removed\n');
  });
});

describe('dht get', () => {
  test('resumes an interrupted download with a range request', async () => {
    let count = 0;
    adapters.handler = (request) =>
      serveObject(LARGE_BODY, '"1-a"', count++ < 2 ? { failAfterBytes: 1_000_000 } : {})(request);
    expect(await run('get', 'a')).toBe(EXIT.OK);
    expect(adapters.outputFiles.get('a')?.equals(LARGE_BODY)).toBe(true);
    expect(adapters.requests.map(({ headers }) => headers['range'])).toEqual([
      undefined,
      'bytes=1000000-',
      'bytes=2000000-',
    ]);
    expect(adapters.requests[1]?.headers['if-range']).toBe('"1-a"');
  });

  test('fails after three attempts without progress and keeps a large partial file', async () => {
    let count = 0;
    adapters.handler = (request) =>
      serveObject(LARGE_BODY, '"1-a"', { failAfterBytes: count++ === 0 ? 2_000_000 : 0 })(request);
    expect(await run('get', 'a')).toBe(EXIT.UNAVAILABLE);
    expect(adapters.requests).toHaveLength(4);
    expect(adapters.outputFiles.size).toBe(0);
    expect(adapters.partialFiles.get('a 1-a')?.length).toBe(2_000_000);
  });

  test('resumes a partial file left by an earlier command', async () => {
    adapters.partialFiles.set('a 1-a', LARGE_BODY.subarray(0, 2_000_000));
    adapters.handler = serveObject(LARGE_BODY, '"1-a"');
    expect(await run('get', 'a')).toBe(EXIT.OK);
    expect(adapters.requests.map(({ headers }) => headers['range'])).toEqual(['bytes=2000000-']);
    expect(adapters.outputFiles.get('a')?.equals(LARGE_BODY)).toBe(true);
    expect(adapters.partialFiles.size).toBe(0);
  });

  test('restarts if the object was overwritten', async () => {
    adapters.partialFiles.set('a 1-a', LARGE_BODY.subarray(0, 2_000_000));
    const other = Buffer.from(LARGE_BODY).reverse();
    adapters.handler = serveObject(other, '"2-b"');
    expect(await run('get', 'a')).toBe(EXIT.OK);
    expect(adapters.outputFiles.get('a')?.equals(other)).toBe(true);
    expect(adapters.partialFiles.size).toBe(0);
  });

  test.each([
    ['is corrupt', Buffer.alloc(2_000_000)],
    ['is longer than the object', Buffer.concat([LARGE_BODY, LARGE_BODY])],
  ])('restarts if the partial file %s', async (_scenario, partial) => {
    adapters.partialFiles.set('a 1-a', partial);
    adapters.handler = serveObject(LARGE_BODY, '"1-a"');
    expect(await run('get', 'a')).toBe(EXIT.OK);
    expect(adapters.outputFiles.get('a')?.equals(LARGE_BODY)).toBe(true);
    expect(adapters.requests).toHaveLength(2);
  });

  test('discards the partial file on a checksum mismatch', async () => {
    adapters.handler = serveObject(LARGE_BODY, '"1-a"', { digestSource: Buffer.from('other') });
    expect(await run('get', 'a')).toBe(EXIT.ERROR);
    expect([adapters.outputFiles.size, adapters.partialFiles.size, adapters.requests.length]).toEqual([0, 0, 1]);
  });

  test.each([
    [LARGE_BODY, EXIT.OK],
    [Buffer.from('other'), EXIT.ERROR],
  ])('verifies a BLAKE3, also across a resume (%#)', async (source, exitCode) => {
    const hex = getDigestHex(computeBodyDigest('BLAKE3', source));
    const digest = `blake3=:${Buffer.from(hex, 'hex').toString('base64')}:`;
    let count = 0;
    adapters.handler = (request) => {
      const response = serveObject(LARGE_BODY, '"1-a"', count++ === 0 ? { failAfterBytes: 2 ** 21 } : {})(request);
      return { ...response, headers: new Map([...(response.headers ?? []), ['repr-digest', digest]]) };
    };
    expect(await run('get', 'a')).toBe(exitCode);
  });

  test('discards a small partial file', async () => {
    let count = 0;
    adapters.handler = (request) =>
      serveObject(LARGE_BODY, '"1-a"', { failAfterBytes: count++ === 0 ? 1000 : 0 })(request);
    expect(await run('get', 'a')).toBe(EXIT.UNAVAILABLE);
    expect(adapters.partialFiles.size).toBe(0);
  });

  test('does not retry or create a file after a 404 or a refused connection', async () => {
    adapters.responses = [NOT_FOUND];
    expect(await run('get', 'a')).toBe(EXIT.ABSENT);
    adapters.responses = [new NoResponseError('no response from http://localhost:8080 (connect ECONNREFUSED)', false)];
    expect(await run('get', 'a')).toBe(EXIT.UNAVAILABLE);
    expect([adapters.requests.length, adapters.outputFiles.size, adapters.partialFiles.size]).toEqual([2, 0, 0]);
  });

  test('retries a retryable error', async () => {
    let count = 0;
    adapters.handler = (request) =>
      count++ === 0
        ? jsonResponse(503, { code: 'DHT_ERR_NO_QUORUM', retryable: true })
        : serveObject(Buffer.from('x'), '"1"')(request);
    expect(await run('get', 'a')).toBe(EXIT.OK);
    expect(adapters.outputFiles.get('a')?.toString()).toBe('x');
  });

  test('-o - resumes a download to stdout only if the object is unchanged', async () => {
    let count = 0;
    const text = Buffer.from('0123456789');
    adapters.handler = (request) => serveObject(text, '"1-a"', count++ === 0 ? { failAfterBytes: 4 } : {})(request);
    expect(await run('get', 'a', '-o', '-')).toBe(EXIT.OK);
    expect(adapters.stdout).toBe('0123456789');
    adapters.stdout = '';
    count = 0;
    adapters.handler = (request) => serveObject(text, `"${count++}-a"`, { failAfterBytes: 4 })(request);
    expect(await run('get', 'a', '-o', '-')).toBe(EXIT.CONFLICT);
    expect(adapters.stdout).toBe('0123');
  });

  test('-o PIPE writes the object to the pipe and the summary to stdout', async () => {
    adapters.streams.set('pipe', Buffer.alloc(0));
    adapters.handler = serveObject(LARGE_BODY, '"1"');
    expect(await run('get', 'a', '-o', 'pipe')).toBe(EXIT.OK);
    expect([adapters.streams.get('pipe')?.equals(LARGE_BODY), adapters.stdout]).toEqual([true, 'pipe  3.0 MiB\n']);
  });

  test('rejects an unrequested 206 response', async () => {
    adapters.handler = (request) => ({ ...serveObject(Buffer.from('x'), '"1"')(request), status: 206 });
    expect(await run('get', 'a')).toBe(EXIT.ERROR);
    expect(adapters.outputFiles.size).toBe(0);
  });

  test('-r downloads all pages into subdirectories', async () => {
    const page = (names: readonly string[], cursor?: string): FakeResponse =>
      jsonResponse(200, {
        objects: names.map((name) => ({
          name,
          size: 1,
          etag: '"1"',
          version: '1',
          modified: '2024-01-01T00:00:00.000Z',
        })),
        commonPrefixes: [],
        cursor,
      });
    adapters.handler = (request) => {
      if (!request.url.includes('/v1/objects?')) return serveObject(Buffer.from(getObjectKey(request)), '"1"')(request);
      return request.url.endsWith('cursor=C') ? page(['p/b/c', 'p//d']) : page(['p/a', 'p/b/../e'], 'C');
    };
    expect(await run('get', '-r', 'p/')).toBe(EXIT.ERROR);
    expect(adapters.requests[0]?.url).toBe('http://localhost:8080/v1/objects?prefix=p%2F');
    expect([...adapters.outputFiles].map(([path, bytes]) => [path, bytes.toString()])).toEqual([
      ['p/a', 'p/a'],
      ['p/b/c', 'p/b/c'],
    ]);
    expect(adapters.stderr).toContain('2 of 4 failed');
  });

  test('-r exits with 4 if no key matches', async () => {
    adapters.responses = [jsonResponse(200, { objects: [], commonPrefixes: [] })];
    expect(await run('get', '-r', 'p/')).toBe(EXIT.ABSENT);
  });

  test('shows a progress bar on a terminal', async () => {
    adapters.isInteractive = true;
    adapters.handler = serveObject(LARGE_BODY, '"1"');
    await run('get', 'a');
    expect(adapters.stderr).toMatch(/\[===-+\] 8%/);
  });
});

describe('dht ls', () => {
  const firstPage = {
    objects: [
      { name: 'a\x1b', size: 1536, etag: '"1"', version: '1', modified: '2024-05-06T07:08:09.123Z' },
      { name: 'c', size: 5, etag: '"2"', version: '1', modified: '2024-05-06T07:08:09.000Z' },
    ],
    commonPrefixes: ['b/'],
    cursor: 'C=',
  };
  const secondPage = { objects: [], commonPrefixes: ['d/'] };

  test('prints objects and prefixes of all pages in order', async () => {
    adapters.responses = [jsonResponse(200, firstPage), jsonResponse(200, secondPage)];
    expect(await run('ls', 'ä', '--delimiter', '/')).toBe(EXIT.OK);
    expect(adapters.stdout).toBe(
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

  test('--json prints one array, even if it is empty', async () => {
    adapters.responses = [jsonResponse(200, firstPage), jsonResponse(200, secondPage)];
    await run('ls', '-r', '--json');
    expect(JSON.parse(adapters.stdout)).toEqual([
      firstPage.objects[0],
      { prefix: 'b/' },
      firstPage.objects[1],
      { prefix: 'd/' },
    ]);
    adapters.stdout = '';
    adapters.responses = [jsonResponse(200, { objects: [], commonPrefixes: [] })];
    expect(await run('ls', '-r', '--json')).toBe(EXIT.OK);
    expect(adapters.stdout).toBe('[]\n');
  });

  test('--json prints a complete array even if a later page fails', async () => {
    adapters.responses = [jsonResponse(200, firstPage), NOT_FOUND];
    expect(await run('ls', '-r', '--json')).toBe(EXIT.ABSENT);
    expect(adapters.stdout).toMatch(/^\[[^]*\]\n\{"error":/);
  });
});
