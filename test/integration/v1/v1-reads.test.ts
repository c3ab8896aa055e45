import * as net from 'node:net';
import { beforeEach, describe, expect, test } from '@jest/globals';
import { DhtError } from '../../../src/common/domain/errors/error-catalog.ts';
import { CHUNK_BYTES, MAX_OBJECT_NAME_BYTES } from '../../../src/common/domain/limits.ts';
import { encodeCursor } from '../../../src/common/domain/registers/list-cursor.ts';
import { readProblem } from '../http-fixture.ts';
import { fixture, useHttpFixture } from '../per-test-fixture.ts';

useHttpFixture();

/** Reads through /v1: range requests, conditional requests, streaming downloads and listings. */
let etag: string;
const LAST_MODIFIED = 'Tue, 14 Nov 2023 22:13:20 GMT';
const EARLIER_DATE = 'Tue, 14 Nov 2023 22:13:19 GMT';
const LATER_DATE = 'Tue, 14 Nov 2023 22:13:21 GMT';
const SMALL_BODY = Buffer.from('0123456789');
/** Slightly more than three chunks. Adjacent bytes differ, so that offset errors are detected. */
const LARGE_BODY = Buffer.from(Array.from({ length: 3 * CHUNK_BYTES + 77 }, (_, i) => (i * 7 + (i >> 8)) & 0xff));

beforeEach(async () => {
  fixture.timestampMs = Date.parse(LAST_MODIFIED);
  etag = (await fixture.fetchObject('small', { method: 'PUT', body: SMALL_BODY })).headers.get('etag') ?? '';
  await fixture.fetchObject('large', { method: 'PUT', body: LARGE_BODY });
});

const get = (headers: Record<string, string>, name = 'small'): Promise<Response> =>
  fixture.fetchObject(name, { headers });

describe('range request', () => {
  test.each([
    ['bytes=0-3', '0123', 'bytes 0-3/10'],
    ['bytes=4-', '456789', 'bytes 4-9/10'],
    ['bytes=-3', '789', 'bytes 7-9/10'],
    ['bytes=9-9', '9', 'bytes 9-9/10'],
    ['bytes=5-9999999999999999999999', '56789', 'bytes 5-9/10'],
    ['bytes=-9999999999999999999999', '0123456789', 'bytes 0-9/10'],
    ['Bytes= 0-0 ', '0', 'bytes 0-0/10'],
  ])('%s returns 206 with %p', async (range, text, contentRange) => {
    const response = await get({ range });
    expect(response.status).toBe(206);
    expect(response.headers.get('content-range')).toBe(contentRange);
    expect(response.headers.get('content-length')).toBe(String(text.length));
    expect(response.headers.get('etag')).toBe(etag);
    expect(response.headers.get('accept-ranges')).toBe('bytes');
    expect(await response.text()).toBe(text);
  });

  test.each([
    'bytes=0-1,4-5',
    'bytes=3-1',
    'lines=0-3',
    'bytes=',
    'bytes=-',
    'bytes=a-b',
    'bytes=1',
    'bytes 0-1',
    'bytes=0x0-1',
  ])('%s is ignored and returns the whole object', async (range) => {
    const response = await get({ range });
    expect(response.status).toBe(200);
    expect(response.headers.get('content-range')).toBeNull();
    expect(await response.text()).toBe('0123456789');
  });

  test.each(['bytes=10-', 'bytes=10-20', 'bytes=-0', 'bytes=99999999999999999999-'])(
    '%s is unsatisfiable and returns 416 with the object size',
    async (range) => {
      const response = await get({ range });
      expect(response.headers.get('content-range')).toBe('bytes */10');
      expect(await readProblem(response)).toMatchObject({ status: 416, code: 'DHT_ERR_RANGE_NOT_SATISFIABLE' });
    },
  );

  test('on an empty object returns 416, or 200 for a suffix range', async () => {
    await fixture.fetchObject('empty', { method: 'PUT', body: '' });
    expect((await get({ range: 'bytes=0-' }, 'empty')).status).toBe(416);
    expect((await get({ range: 'bytes=-5' }, 'empty')).status).toBe(200);
  });

  test('is ignored on HEAD', async () => {
    const headResponse = await fixture.fetchObject('small', { method: 'HEAD', headers: { range: 'bytes=0-3' } });
    expect([headResponse.status, headResponse.headers.get('content-length')]).toEqual([200, '10']);
  });

  test.each([
    [0, 0],
    [CHUNK_BYTES - 1, CHUNK_BYTES],
    [CHUNK_BYTES, 2 * CHUNK_BYTES - 1],
    [5, LARGE_BODY.length - 6],
    [LARGE_BODY.length - 1, LARGE_BODY.length - 1],
  ])('returns exactly bytes %d to %d of a large object', async (first, last) => {
    const response = await get({ range: `bytes=${first}-${last}` }, 'large');
    expect(response.status).toBe(206);
    expect(response.headers.get('content-range')).toBe(`bytes ${first}-${last}/${LARGE_BODY.length}`);
    expect(Buffer.from(await response.arrayBuffer()).equals(LARGE_BODY.subarray(first, last + 1))).toBe(true);
  });

  test('with If-Range is honored for the current version token, but not after an identical overwrite', async () => {
    const headers = { range: 'bytes=0-1', 'if-range': `"${(await get({})).headers.get('x-dht-version') ?? ''}"` };
    expect((await get(headers)).status).toBe(206);
    await fixture.fetchObject('small', { method: 'PUT', body: SMALL_BODY });
    expect((await get(headers)).status).toBe(200);
  });

  test('with If-Range is honored only for a strong match of the current ETag', async () => {
    expect((await get({ range: 'bytes=0-1', 'if-range': etag })).status).toBe(206);
    for (const validator of ['"other"', `W/${etag}`, LAST_MODIFIED, LATER_DATE, 'nonsense'])
      expect((await get({ range: 'bytes=0-1', 'if-range': validator })).status).toBe(200);
    expect((await get({ range: 'bytes=99-', 'if-range': '"other"' })).status).toBe(200);
  });
});

describe('conditional read', () => {
  const ETAG_PLACEHOLDER = 'ours';
  const cases: readonly (readonly [Record<string, string>, number])[] = [
    [{ 'if-none-match': ETAG_PLACEHOLDER }, 304],
    [{ 'if-none-match': `W/${ETAG_PLACEHOLDER}` }, 304],
    [{ 'if-none-match': `"x", ${ETAG_PLACEHOLDER}` }, 304],
    [{ 'if-none-match': `"x",W/"y" , W/${ETAG_PLACEHOLDER},` }, 304],
    [{ 'if-none-match': 'W/"x", "y"' }, 200],
    [{ 'if-none-match': '*' }, 304],
    [{ 'if-none-match': '"x"' }, 200],
    [{ 'if-none-match': 'unquoted' }, 200],
    [{ 'if-match': ETAG_PLACEHOLDER }, 200],
    [{ 'if-match': '*' }, 200],
    [{ 'if-match': `W/${ETAG_PLACEHOLDER}` }, 412],
    [{ 'if-match': '"x"' }, 412],
    [{ 'if-match': 'unquoted' }, 400],
    [{ 'if-modified-since': LAST_MODIFIED }, 304],
    [{ 'if-modified-since': LATER_DATE }, 304],
    [{ 'if-modified-since': EARLIER_DATE }, 200],
    [{ 'if-modified-since': 'Tuesday, 14-Nov-23 22:13:20 GMT' }, 304],
    [{ 'if-modified-since': 'Tue Nov 14 22:13:20 2023' }, 304],
    [{ 'if-modified-since': 'Sun Nov  6 08:49:37 1994' }, 200],
    [{ 'if-modified-since': '2023-11-15' }, 200],
    [{ 'if-unmodified-since': LAST_MODIFIED }, 200],
    [{ 'if-unmodified-since': EARLIER_DATE }, 412],
    [{ 'if-unmodified-since': 'soon' }, 200],
    // ETags take precedence over dates, and If-Match over If-None-Match.
    [{ 'if-none-match': '"x"', 'if-modified-since': LATER_DATE }, 200],
    [{ 'if-none-match': ETAG_PLACEHOLDER, 'if-modified-since': EARLIER_DATE }, 304],
    [{ 'if-match': ETAG_PLACEHOLDER, 'if-unmodified-since': EARLIER_DATE }, 200],
    [{ 'if-match': '"x"', 'if-none-match': ETAG_PLACEHOLDER }, 412],
    [{ 'if-match': ETAG_PLACEHOLDER, 'if-none-match': ETAG_PLACEHOLDER }, 304],
    // Preconditions are evaluated before Range.
    [{ 'if-none-match': ETAG_PLACEHOLDER, range: 'bytes=0-1' }, 304],
    [{ 'if-match': '"x"', range: 'bytes=99-' }, 412],
  ];

  test.each(cases)('%j returns %d for GET and HEAD', async (headers, status) => {
    const requestHeaders = Object.fromEntries(
      Object.entries(headers).map(([name, value]) => [name, value.replace(ETAG_PLACEHOLDER, etag)]),
    );
    for (const method of ['GET', 'HEAD']) {
      const response = await fixture.fetchObject('small', { method, headers: requestHeaders });
      expect(response.status).toBe(status);
      const body = await response.text();
      if (status === 304)
        expect([body, response.headers.get('etag'), response.headers.get('last-modified')]).toEqual([
          '',
          etag,
          LAST_MODIFIED,
        ]);
      if (status === 200 && method === 'GET') expect(body).toBe('0123456789');
    }
  });

  test('returns 404 for a missing object', async () => {
    expect((await get({ 'if-match': '*' }, 'none')).status).toBe(404);
    expect((await get({ 'if-none-match': '*' }, 'none')).status).toBe(404);
  });
});

describe('large download', () => {
  test('returns the whole body, and HEAD returns its length without reading it', async () => {
    const response = await get({}, 'large');
    expect(response.headers.get('content-length')).toBe(String(LARGE_BODY.length));
    expect(Buffer.from(await response.arrayBuffer()).equals(LARGE_BODY)).toBe(true);
    fixture.node.onRead = () => Promise.reject(new Error('HEAD must not read the body'));
    const headResponse = await fixture.fetchObject('large', { method: 'HEAD' });
    expect([headResponse.status, headResponse.headers.get('content-length')]).toEqual([200, String(LARGE_BODY.length)]);
  });

  test('returns an error response if the first read fails', async () => {
    fixture.node.onRead = () => Promise.reject(new DhtError('DHT_ERR_NO_QUORUM', 'no replica available'));
    expect(await readProblem(await get({}, 'large'))).toMatchObject({
      status: 503,
      code: 'DHT_ERR_NO_QUORUM',
      detail: 'no replica available',
    });
  });

  test('aborts the connection and logs the error if a later read fails', async () => {
    fixture.node.onRead = (offset) =>
      offset < 2 * CHUNK_BYTES ? null : Promise.reject(new DhtError('DHT_ERR_NO_QUORUM', 'last replica failed'));
    const response = await get({}, 'large');
    expect(response.status).toBe(200);
    await expect(response.arrayBuffer()).rejects.toThrow();
    expect(fixture.logLines.join('')).toContain('last replica failed');
    expect(await fixture.readMetric('dht_gateway_aborted_transfers_total{transfer="download"}')).toBe(1);
  });

  test.each(['short', 'long'])('aborts the response if the stored body is too %s', async (mismatch) => {
    const outcome = await fixture.node.objects.get({ name: 'large', wantBody: true });
    if (outcome.kind !== 'found') throw new Error('Object not found');
    const missingBytes = mismatch === 'short' ? 1 : 0;
    fixture.node.stubDownload('large', LARGE_BODY.length - 1 + missingBytes, () =>
      outcome.open({ offset: 0, length: LARGE_BODY.length - missingBytes }),
    );
    await expect(get({}, 'large').then((response) => response.arrayBuffer())).rejects.toThrow();
  });

  test('applies backpressure, and stops reading when the client disconnects', async () => {
    const CHUNK_COUNT = 400;
    let chunksRead = 0;
    let cancelCount = 0;
    const chunk = Buffer.alloc(CHUNK_BYTES);
    fixture.node.stubDownload('large', CHUNK_COUNT * CHUNK_BYTES, () => ({
      next: () => Promise.resolve(chunksRead < CHUNK_COUNT ? (chunksRead++, chunk) : null),
      cancel: () => void cancelCount++,
    }));
    const socket = net.connect(fixture.port, '127.0.0.1');
    socket.on('error', () => undefined);
    socket.write('GET /v1/objects/large HTTP/1.1\r\nHost: x\r\n\r\n');
    await new Promise<void>((resolve) => socket.once('readable', resolve));
    // Wait until reads stop because the kernel's socket buffers are full.
    for (let before = -1; before !== chunksRead;) {
      before = chunksRead;
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    expect(chunksRead).toBeLessThan(CHUNK_COUNT / 2);
    socket.destroy();
    while (cancelCount === 0) await new Promise((resolve) => setImmediate(resolve));
    expect(chunksRead).toBeLessThan(CHUNK_COUNT / 2);
    expect(fixture.logLines).toEqual([]);
  });

  test('cancels a stalled read when the client disconnects', async () => {
    fixture.node.onRead = (offset) => (offset === 0 ? null : new Promise(() => undefined));
    const socket = net.connect(fixture.port, '127.0.0.1');
    socket.write('GET /v1/objects/large HTTP/1.1\r\nHost: x\r\n\r\n');
    await new Promise<void>((resolve) => socket.once('data', () => resolve()));
    socket.destroy();
    while (fixture.node.canceledReaderCount === 0) await new Promise((resolve) => setImmediate(resolve));
    expect(await fixture.readMetric('dht_gateway_aborted_transfers_total{transfer="download"}')).toBe(1);
    expect(await fixture.readMetric('dht_gateway_inflight_requests')).toBe(0);
  });

  test('is recorded in the byte and size metrics', async () => {
    await (await get({ range: 'bytes=0-9' }, 'large')).arrayBuffer();
    await (await get({})).text();
    expect(await fixture.readMetric('dht_gateway_sent_bytes_total')).toBe(20);
    expect(await fixture.readMetric('dht_gateway_received_bytes_total')).toBe(SMALL_BODY.length + LARGE_BODY.length);
    expect(await fixture.readMetric('dht_gateway_response_size_bytes_count{method="GET"}')).toBe(2);
    expect(await fixture.readMetric('dht_gateway_response_size_bytes_sum{method="GET"}')).toBe(20);
    expect(await fixture.readMetric('dht_gateway_request_size_bytes_count{method="PUT"}')).toBe(2);
    expect(await fixture.readMetric('dht_gateway_request_size_bytes_sum{method="PUT"}')).toBe(
      SMALL_BODY.length + LARGE_BODY.length,
    );
    expect(
      await fixture.readMetric('dht_gateway_requests_total{method="GET",route="/v1/objects/{name}",code="206"}'),
    ).toBe(1);
  });
});

describe('listing', () => {
  const list = (query: string): Promise<Response> => fetch(`http://127.0.0.1:${fixture.port}/v1/objects${query}`);

  test('returns keys with size, ETag, version and modification time, and a cursor if truncated', async () => {
    const describeObject = async (name: string, size: number): Promise<unknown> => {
      const { headers } = await fixture.fetchObject(name, { method: 'HEAD' });
      const version = headers.get('x-dht-version');
      return { name, size, etag: headers.get('etag'), version, modified: '2023-11-14T22:13:20.000Z' };
    };
    expect(await (await list('')).json()).toEqual({
      objects: [await describeObject('large', LARGE_BODY.length), await describeObject('small', 10)],
      commonPrefixes: [],
    });
    const page = (await (await list('?limit=1')).json()) as { readonly cursor: string };
    expect(page).toMatchObject({ objects: [{ name: 'large' }] });
    expect(await (await list(`?limit=1&cursor=${page.cursor}`)).json()).toMatchObject({ objects: [{ name: 'small' }] });
    // The extra entry shows whether the page is truncated.
    expect(fixture.node.lists[0]).toMatchObject({ prefix: '', delimiter: null, limit: 1001, cursor: null });
  });

  test('decodes its parameters exactly once and passes them to the node', async () => {
    fixture.node.nextList = { kind: 'page', objects: [], commonPrefixes: ['ä b/'], cursor: null };
    const cursor = encodeCursor({ kind: 'name', text: 'ä b/%41' });
    expect(await (await list(`?prefix=%C3%A4+b%2F%2541&delimiter=%2F&limit=7&cursor=${cursor}&_=17`)).json()).toEqual({
      objects: [],
      commonPrefixes: ['ä b/'],
    });
    expect(fixture.node.lists).toMatchObject([{ prefix: 'ä b/%41', delimiter: '/', limit: 8, cursor }]);
  });

  test.each([
    '?limit=0',
    '?limit=1001',
    '?limit=x',
    '?limit=-1',
    '?prefix=%ff',
    '?prefix=a%00',
    '?delimiter=%00',
    '?cursor=%00',
    '?prefix=%',
    `?prefix=${'a'.repeat(MAX_OBJECT_NAME_BYTES + 1)}`,
    '?delimiter=%zz',
    `?cursor=${'a'.repeat(5000)}`,
    '?prefx=a',
    '?prefix=R&D/',
  ])('rejects %s', async (query) => {
    expect(await readProblem(await list(query))).toMatchObject({ code: 'DHT_ERR_REQUEST_INVALID' });
    expect(fixture.node.lists).toEqual([]);
  });

  test('reports the cause of a listing failure, and rejects unsupported methods with 405', async () => {
    fixture.node.nextList = { kind: 'failed', code: 'DHT_ERR_NO_QUORUM', detail: 'token range unavailable' };
    expect(await readProblem(await list(''))).toMatchObject({ status: 503, detail: 'token range unavailable' });
    const response = await fetch(`http://127.0.0.1:${fixture.port}/v1/objects`, { method: 'DELETE' });
    expect(response.headers.get('allow')).toBe('GET, HEAD, POST');
    expect((await readProblem(response)).status).toBe(405);
  });
});
