import { describe, expect, test } from '@jest/globals';
import { MAX_INLINE_BODY_BYTES, MAX_OBJECT_NAME_BYTES } from '../../../src/common/domain/limits.ts';
import { MAX_FORM_OVERHEAD_BYTES, MAX_FORM_PARTS } from '../../../src/api/http/bodies/form-reader.ts';
import { SimRandom } from '../../simulation/harness/sim-random.ts';
import { scaled } from '../../support/long-run.ts';
import { readProblem, type ProblemJson } from '../http-fixture.ts';
import { fixture, restartFixture, useHttpFixture } from '../per-test-fixture.ts';

useHttpFixture();

/** POST /v1/objects with valid and malformed multipart/form-data bodies. */
const MIB = 1024 * 1024;
const BOUNDARY = '----geckoformboundary7f3a';

const url = (query = ''): string => `http://127.0.0.1:${fixture.port}/v1/objects${query}`;
const part = (headerBlock: string, content: string | Buffer): Buffer =>
  Buffer.concat([Buffer.from(`--${BOUNDARY}\r\n${headerBlock}\r\n\r\n`), Buffer.from(content), Buffer.from('\r\n')]);
const file = (name: string, content: string | Buffer, contentType = 'text/plain'): Buffer =>
  part(`Content-Disposition: form-data; name="files"; filename="${name}"\r\nContent-Type: ${contentType}`, content);
const CLOSING_BOUNDARY = Buffer.from(`--${BOUNDARY}--\r\n`);
const post = (
  parts: readonly Buffer[],
  { query = '', headers = {} }: { query?: string; headers?: Record<string, string> } = {},
): Promise<Response> =>
  fetch(url(query), {
    method: 'POST',
    body: Buffer.concat(parts),
    headers: { 'content-type': `multipart/form-data; boundary=${BOUNDARY}`, ...headers },
  });
const getStoredBody = (name: string): string | undefined => fixture.node.storedObjects.get(name)?.body.toString();
type Result = Partial<ProblemJson> & {
  readonly name: string | null;
  readonly size?: number;
  readonly parts?: readonly Result[];
};
const readResults = async (response: Response): Promise<readonly Result[]> => {
  const json = (await response.json()) as readonly Result[] | Result;
  const parts = 'parts' in json ? (json.parts ?? []) : (json as readonly Result[]);
  const problems = parts.filter(({ code }) => code !== undefined);
  // A failed file must fail the whole request, so that scripts detect it.
  const fileError = problems.find(({ name }) => name !== null);
  expect(response.status).toBe(fileError?.status ?? (problems.length > 0 ? 207 : 200));
  return parts;
};

/** Posts a complete form and returns the result of each part. */
const uploadForm = async (...parts: Buffer[]): Promise<readonly Result[]> =>
  readResults(await post([...parts, CLOSING_BOUNDARY]));

describe('form upload', () => {
  test('stores each file of a browser form with its name and type, and returns results in order', async () => {
    await fixture.createBucket('files');
    // The form has an empty text field, two files from one input, an empty file input, and the submit button.
    const results = await uploadForm(
      part('Content-Disposition: form-data; name="comment"', ''),
      file('files/häuser/dach %22rot%22.jpg', 'JPEG', 'image/jpeg; q="1"'),
      file('empty.txt', ''),
      part('Content-Disposition: form-data; name="other"; filename=""\r\nContent-Type: application/octet-stream', ''),
      part('Content-Disposition: form-data; name="send"', ''),
    );
    expect(results).toMatchObject([
      { name: 'files/häuser/dach "rot".jpg', size: 4, durableCopies: 1 },
      { name: 'empty.txt', size: 0 },
    ]);
    expect(getStoredBody('files/häuser/dach "rot".jpg')).toBe('JPEG');
    expect([...fixture.node.storedObjects.values()][0]?.record.contentType).toBe('image/jpeg; q="1"');
  });

  test.each([
    ['a percent-encoded quote', 'filename="5%22 disk.txt"', '5" disk.txt'],
    ['a backslash-escaped quote', 'filename="5\\" disk.txt"', '5" disk.txt'],
    ['line breaks', 'filename="a%0D%0Ab%0Ac"', 'a\r\nb\nc'],
    ['a percent sign', 'filename="100% %41 %2F %0a.txt"', '100% %41 %2F %0a.txt'],
    ['backslashes', 'filename="C:\\dir\\\\a"', 'C:\\dir\\\\a'],
    ['a trailing backslash', 'filename="a\\"', 'a\\'],
    ['a trailing backslash before another parameter', 'filename="a\\"; size=3', 'a\\'],
    ['semicolons and equals signs', 'filename="a; filename=b; c"', 'a; filename=b; c'],
    ['control characters', 'filename="\t\x01\x7f"', '\t\x01\x7f'],
    ['directories', 'filename="files/sub//a"', 'files/sub//a'],
    ['leading and trailing spaces', 'filename=" a "', ' a '],
    ['non-ASCII characters', 'filename="\u{1f600} \u00e9"', '\u{1f600} \u00e9'],
    ['no surrounding quotes', 'filename=a.txt', 'a.txt'],
    ['RFC 8187 encoding', 'filename="x"; filename*=utf-8\'en\'%e2%82%ac%2522', '\u20ac%22'],
  ])('stores a file whose name has %s', async (_label, parameter, name) => {
    await fixture.createBucket('files');
    const results = await uploadForm(
      part(`Content-Disposition: form-data; name="f"; ${parameter}`, 'x'),
      file('other', 'y'),
    );
    expect(results).toMatchObject([{ name, size: 1 }, { name: 'other' }]);
    expect([...fixture.node.storedObjects.keys()]).toEqual([name, 'other']);
  });

  test('accepts an empty file without a trailing CRLF', async () => {
    const empty = file('empty', '').subarray(0, -2);
    expect(await uploadForm(empty, file('a', '1'), file('empty too', '').subarray(0, -2))).toMatchObject([
      { name: 'empty', size: 0 },
      { name: 'a', size: 1 },
      { name: 'empty too', size: 0 },
    ]);
  });

  test('reports each non-file field as not stored', async () => {
    const results = await uploadForm(
      part('Content-Disposition: form-data; name="comment"', 'holiday'),
      file('a', '1'),
      part(
        'Content-Disposition: form-data; name="text"; filename=""\r\nContent-Type: text/plain',
        'of a file without a name',
      ),
    );
    expect(results).toMatchObject([
      { name: null, code: 'DHT_ERR_NAME_EMPTY', detail: expect.stringContaining('"comment"') as unknown },
      { name: 'a' },
      { name: null, code: 'DHT_ERR_NAME_EMPTY', outcome: 'not-applied' },
    ]);
    expect([...fixture.node.storedObjects.keys()]).toEqual(['a']);
  });

  test('stores small and large files from fetch byte for byte', async () => {
    await fixture.createBucket('files');
    const sizes = [0, 1, MAX_INLINE_BODY_BYTES, MAX_INLINE_BODY_BYTES + 1, 5 * MIB + 3, 2];
    const form = new FormData();
    for (const size of sizes)
      form.append('f', new Blob([Buffer.alloc(size, `${size} \r\n--${BOUNDARY}`)]), `of-${size}`);
    const results = await readResults(await fetch(url('?prefix=files%2Fload+ed/'), { method: 'POST', body: form }));
    expect(results.map(({ name, size }) => [name, size])).toEqual(
      sizes.map((size) => [`files/load ed/of-${size}`, size]),
    );
    for (const size of sizes)
      expect(
        fixture.node.storedObjects
          .get(`files/load ed/of-${size}`)
          ?.body.equals(Buffer.alloc(size, `${size} \r\n--${BOUNDARY}`)),
      ).toBe(true);
  });

  test('reports an error for each invalid file and stores the others', async () => {
    const results = await uploadForm(
      file('good', '1'),
      file('a/../b', '2'),
      file('.', '2'),
      file('a\0b', '2'),
      file('good', 'of another directory'),
      file('type', '2', 'text/\x01'),
      file('n'.repeat(MAX_OBJECT_NAME_BYTES + 1), '3'.repeat(300_000)),
      part('Content-Disposition: form-data; name="f"; filename="x"\r\nContent-Transfer-Encoding: base64', 'NA=='),
      part('Content-Disposition: form-data; name="f"\r\nContent-Type: application/octet-stream', 'nameless'),
      Buffer.from(file('latin\xe4', '5').toString('latin1').replace('\xc3', ''), 'latin1'),
      file('last', '6'),
    );
    expect(results.map(({ name, code }) => code ?? name)).toEqual([
      'good',
      'DHT_ERR_NAME_DOT_SEGMENT',
      'DHT_ERR_NAME_DOT_SEGMENT',
      'DHT_ERR_NAME_INVALID',
      'DHT_ERR_REQUEST_INVALID',
      'DHT_ERR_REQUEST_INVALID',
      'DHT_ERR_NAME_TOO_LONG',
      'DHT_ERR_REQUEST_INVALID',
      'DHT_ERR_NAME_EMPTY',
      'DHT_ERR_NAME_INVALID',
      'last',
    ]);
    expect(results[1]).toMatchObject({ name: 'a/../b', status: 400, outcome: 'not-applied', retryable: false });
    expect(results[4]).toMatchObject({ name: 'good', detail: expect.stringContaining('Rename') as unknown });
    expect([...fixture.node.storedObjects.keys()]).toEqual(['good', 'last']);
    expect(getStoredBody('good')).toBe('1');
  });

  test('continues after a file that the cluster rejected without reading it', async () => {
    const { stage } = fixture.node.objects;
    fixture.node.objects.stage = (name, data) =>
      name.startsWith('rejected')
        ? Promise.resolve({ kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM', detail: 'alone' })
        : stage(name, data);
    const results = await uploadForm(
      file('rejected', Buffer.alloc(MIB)),
      file('rejected-2', Buffer.alloc(MIB)),
      file('accepted', 'x'),
    );
    expect(results).toMatchObject([
      { code: 'DHT_ERR_NO_QUORUM', outcome: 'not-applied', retryable: true },
      { code: 'DHT_ERR_NO_QUORUM' },
      { name: 'accepted' },
    ]);
  });

  test('returns the status of the first failed file if no file is stored', async () => {
    fixture.node.objects.stage = (name) =>
      Promise.resolve({
        kind: 'not-applied',
        code: name === 'first' ? 'DHT_ERR_DISK_FULL' : 'DHT_ERR_NO_QUORUM',
        detail: name,
      });
    const comment = part('Content-Disposition: form-data; name="comment"', 'holiday');
    const response = await post([comment, file('first', '1'), file('second', '2'), CLOSING_BOUNDARY]);
    expect(response.status).toBe(507);
    expect(await readProblem(response)).toMatchObject({
      code: 'DHT_ERR_DISK_FULL',
      detail: 'first',
      parts: [{ code: 'DHT_ERR_NAME_EMPTY' }, { name: 'first' }, { name: 'second', code: 'DHT_ERR_NO_QUORUM' }],
    });
    expect((await post([file('..', '1'), CLOSING_BOUNDARY])).status).toBe(400);
  });

  test('fails with the stored count and the first error if only some files are stored', async () => {
    const response = await post([file('a', '1'), file('..', '2'), file('b', '3'), CLOSING_BOUNDARY]);
    expect(response.status).toBe(400);
    expect(await response.json()).toMatchObject({
      code: 'DHT_ERR_NAME_DOT_SEGMENT',
      detail:
        'Only 2 of 3 files were stored (see "parts"). First error: The object name contains a "." or ".." segment.',
      parts: [{ name: 'a', size: 1 }, { name: '..', outcome: 'not-applied' }, { name: 'b' }],
    });
  });

  test('enforces the maximum object size per file', async () => {
    await restartFixture({ objectBytesMax: MIB });
    expect(await uploadForm(file('big', Buffer.alloc(MIB + 1)), file('fits', Buffer.alloc(MIB)))).toMatchObject([
      { name: 'big', code: 'DHT_ERR_TOO_LARGE' },
      { name: 'fits', size: MIB },
    ]);
    expect([...fixture.node.storedObjects.keys()]).toEqual(['fits']);
  });

  test('accepts at most 10,000 files', async () => {
    const files = Array.from({ length: MAX_FORM_PARTS }, (_, i) => file(`f${i}`, `${i}`));
    expect(await uploadForm(...files)).toHaveLength(MAX_FORM_PARTS);
    expect(fixture.node.storedObjects.size).toBe(MAX_FORM_PARTS);
    const response = await post([...files, file('one more', ''), CLOSING_BOUNDARY]);
    const problem = (await response.json()) as Result;
    expect([response.status, problem.code, problem.parts?.length]).toEqual([413, 'DHT_ERR_TOO_LARGE', MAX_FORM_PARTS]);
    expect(getStoredBody('one more')).toBeUndefined();
  });

  test('limits the number of fields and the size of non-file data', async () => {
    const field = part('Content-Disposition: form-data; name="a"', 'x');
    expect(
      (await readProblem(await post([...Array.from({ length: MAX_FORM_PARTS + 1 }, () => field), CLOSING_BOUNDARY])))
        .code,
    ).toBe('DHT_ERR_TOO_LARGE');
    const oversizedField = part('Content-Disposition: form-data; name="a"', Buffer.alloc(MAX_FORM_OVERHEAD_BYTES + 1));
    expect((await readProblem(await post([oversizedField, CLOSING_BOUNDARY]))).code).toBe('DHT_ERR_TOO_LARGE');
    expect((await readProblem(await post([Buffer.alloc(MAX_FORM_OVERHEAD_BYTES + 1), CLOSING_BOUNDARY]))).code).toBe(
      'DHT_ERR_TOO_LARGE',
    );
    expect(
      (await readProblem(await post([file('x', '1'), CLOSING_BOUNDARY, Buffer.alloc(MAX_FORM_OVERHEAD_BYTES + 1)])))
        .code,
    ).toBe('DHT_ERR_TOO_LARGE');
  });

  test('streams a large file with bounded memory', async () => {
    fixture.node.discardsBodies = true;
    const size = 256 * MIB;
    const chunk = Buffer.alloc(256 * 1024, 'x');
    const initialRss = process.memoryUsage.rss();
    let peak = 0;
    async function* chunks(): AsyncGenerator<Buffer> {
      yield file('big', '').subarray(0, -2);
      for (let sent = 0; sent < size; sent += chunk.length) {
        await new Promise((resolve) => setImmediate(resolve));
        peak = Math.max(peak, process.memoryUsage.rss());
        yield chunk;
      }
      yield Buffer.from('\r\n');
      yield CLOSING_BOUNDARY;
    }
    const response = await fetch(url(), {
      method: 'POST',
      body: chunks(),
      duplex: 'half',
      headers: { 'content-type': `multipart/form-data; boundary=${BOUNDARY}` },
    } as unknown as RequestInit);
    expect(await readResults(response)).toHaveLength(1);
    // The bound is loose because the client allocates in the same process.
    expect(peak - initialRss).toBeLessThan(0.75 * size);
  });
});

describe('malformed or truncated form', () => {
  test.each([
    ['a JSON content type', { 'content-type': 'application/json' }],
    ['a URL-encoded form', { 'content-type': 'application/x-www-form-urlencoded' }],
    ['a missing boundary', { 'content-type': 'multipart/form-data' }],
    ['an empty boundary', { 'content-type': 'multipart/form-data; boundary=' }],
    ['multipart/mixed', { 'content-type': `multipart/mixed; boundary=${BOUNDARY}` }],
    ['a precondition header', { 'if-none-match': '*' }],
    ['a digest header', { 'content-md5': 'AAAA' }],
  ])('rejects %s with 400', async (_label, headers) => {
    expect(
      (
        await readProblem(
          await post([file('x', '1'), CLOSING_BOUNDARY], { headers: headers as Record<string, string> }),
        )
      ).status,
    ).toBe(400);
    expect(fixture.node.streams).toEqual([]);
  });

  test('rejects a form without files, an invalid prefix, a mismatched boundary and a missing body', async () => {
    expect(await readProblem(await post([CLOSING_BOUNDARY]))).toMatchObject({ status: 400 });
    expect(
      await readProblem(await post([part('Content-Disposition: form-data; name="a"', 'x'), CLOSING_BOUNDARY])),
    ).toMatchObject({
      status: 400,
      detail: 'The form contains no files.',
    });
    expect(await readProblem(await post([file('x', '1'), CLOSING_BOUNDARY], { query: '?prefix=%ff' }))).toMatchObject({
      status: 400,
    });
    expect(await readProblem(await post([file('x', '1'), CLOSING_BOUNDARY], { query: '?prefix=R&D/' }))).toMatchObject({
      status: 400,
      detail: expect.stringContaining('%26') as unknown,
    });
    expect(
      await readProblem(
        await post([file('x', '1'), CLOSING_BOUNDARY], {
          headers: { 'content-type': 'multipart/form-data; boundary=other' },
        }),
      ),
    ).toMatchObject({ status: 400 });
    expect((await readProblem(await fetch(url(), { method: 'POST' }))).status).toBe(411);
    expect(fixture.node.storedObjects.size).toBe(0);
  });

  test.each([
    ['a truncated file', [file('b', 'half of it').subarray(0, -6)]],
    ['a truncated part header', [Buffer.from(`--${BOUNDARY}\r\nContent-Dispo`)]],
    ['a malformed part header', [part('Content-Disposition form-data', 'x'), CLOSING_BOUNDARY]],
    ['a part without Content-Disposition', [part('Content-Type: text/plain', 'x'), CLOSING_BOUNDARY]],
    [
      'a disposition other than form-data',
      [part('Content-Disposition: attachment; filename="b"', 'x'), CLOSING_BOUNDARY],
    ],
    ['an unterminated filename', [part('Content-Disposition: form-data; filename="b', 'x'), CLOSING_BOUNDARY]],
    [
      'duplicate filename parameters',
      [part('Content-Disposition: form-data; filename="b"; filename="c"', 'x'), CLOSING_BOUNDARY],
    ],
    [
      'duplicate Content-Disposition headers',
      [
        part('Content-Disposition: form-data; filename="b"\r\ncontent-disposition: form-data; filename="c"', 'x'),
        CLOSING_BOUNDARY,
      ],
    ],
    [
      'an unsupported filename charset',
      [part("Content-Disposition: form-data; filename*=utf-16''b", 'x'), CLOSING_BOUNDARY],
    ],
    [
      'an oversized part header',
      [part(`Content-Disposition: form-data; filename="b"\r\nX: ${'x'.repeat(20_000)}`, 'x'), CLOSING_BOUNDARY],
    ],
    [
      'a boundary with trailing characters',
      [Buffer.from(`--${BOUNDARY}x\r\nContent-Disposition: form-data; filename="b"\r\n\r\nx\r\n`), CLOSING_BOUNDARY],
    ],
  ])('on %s, fails the request and stores only the preceding files', async (_label, rest) => {
    const response = await post([file('a', 'whole'), ...rest]);
    expect(response.status).toBe(400);
    const problem = (await response.json()) as Result;
    expect(problem.code).toBe('DHT_ERR_REQUEST_INVALID');
    expect(problem.parts?.[0]).toMatchObject({ name: 'a', size: 5 });
    expect([...fixture.node.storedObjects.keys()]).toEqual(['a']);
  });

  test('does not store a file that is not followed by a boundary', async () => {
    const response = await post([file('a', 'whole?')]);
    expect((await response.json()) as Result).toMatchObject({
      status: 400,
      parts: [{ name: 'a', code: 'DHT_ERR_REQUEST_INVALID', outcome: 'not-applied' }],
    });
    expect(fixture.node.storedObjects.size).toBe(0);
  });

  test('does not store a file if the client aborts while sending it', async () => {
    const headerBlock =
      'POST /v1/objects HTTP/1.1\r\nHost: x\r\nContent-Type: multipart/form-data; ' +
      `boundary=${BOUNDARY}\r\nContent-Length: 9000000\r\n\r\n`;
    await fixture.sendRaw(
      Buffer.concat([Buffer.from(headerBlock), file('a', '1'), file('b', Buffer.alloc(MIB)).subarray(0, -100)]),
      {
        end: true,
      },
    );
    while (
      !(await (await fixture.fetchAdmin('/metrics')).text()).includes(
        'dht_gateway_aborted_transfers_total{transfer="upload"} 1',
      )
    );
    expect([...fixture.node.storedObjects.keys()]).toEqual(['a']);
    expect(fixture.logLines).toEqual([]);
  });
});

describe('fuzzed form', () => {
  const validForm = Buffer.concat([
    Buffer.from('preamble\r\n'),
    file('one', 'first'),
    file('none', '').subarray(0, -2),
    part('Content-Disposition: form-data; name="comment"', 'holiday'),
    file('two', Buffer.alloc(5000, `\r\n--${BOUNDARY.slice(0, 9)}`), 'image/png'),
    part('Content-Disposition: form-data; name="f"; filename*=UTF-8\'\'%e2%82%ac%20rates', 'third'),
    CLOSING_BOUNDARY,
  ]);
  const headerBlock = (length: string): Buffer =>
    Buffer.from(
      'POST /v1/objects HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Type: multipart/form-data; ' +
        `boundary=${BOUNDARY}\r\n${length}\r\n\r\n`,
    );
  const encodeChunked = (bytes: Buffer, nextChunkSize: () => number): Buffer => {
    const chunks: Buffer[] = [headerBlock('Transfer-Encoding: chunked')];
    for (let offset = 0; offset < bytes.length;) {
      const chunk = bytes.subarray(offset, offset + nextChunkSize());
      chunks.push(Buffer.from(`${chunk.length.toString(16)}\r\n`), chunk, Buffer.from('\r\n'));
      offset += chunk.length;
    }
    return Buffer.concat([...chunks, Buffer.from('0\r\n\r\n')]);
  };

  test('is parsed identically for any chunking', async () => {
    const random = new SimRandom('form-1');
    for (let run = 0; run < 60; run++) {
      fixture.node.registers.entries.clear();
      const maxChunkSize = [1, 3, 50, 2000][run % 4] ?? 1;
      const response = await fixture.sendRaw(encodeChunked(validForm, () => 1 + random.intBelow(maxChunkSize)));
      expect(response).toMatch(/^HTTP\/1\.1 207 /);
      expect([...fixture.node.storedObjects.keys()]).toEqual(['one', 'none', 'two', '€ rates']);
      expect(getStoredBody('two')?.length).toBe(5000);
    }
  });

  test('always gets a response or a closed connection, and never crashes the server', async () => {
    const random = new SimRandom('form-2');
    const fragments = [
      '\r',
      '\n',
      '\r\n',
      '-',
      '--',
      '"',
      ';',
      '=',
      ':',
      '\0',
      '\xff',
      '\\',
      `--${BOUNDARY}`,
      `\r\n--${BOUNDARY}\r\n`,
      `\r\n--${BOUNDARY}--`,
      '__proto__: x\r\n',
      'filename*=',
      "x''%",
      '\r\n\r\n',
      'Content-Disposition: form-data; filename="a"\r\n\r\n',
    ];
    const statuses = new Map<string, number>();
    const runs = scaled(400, 1500);
    for (let run = 0; run < runs; run++) {
      let form = Buffer.from(validForm);
      for (let change = random.intBelow(4); change >= 0; change--) {
        const offset = random.intBelow(form.length);
        const kind = random.intBelow(4);
        const fragment = Buffer.from(fragments[random.intBelow(fragments.length)] ?? '', 'latin1');
        if (kind === 0) form[offset] = random.intBelow(256);
        else if (kind === 1) form = Buffer.concat([form.subarray(0, offset), fragment, form.subarray(offset)]);
        else if (kind === 2)
          form = Buffer.concat([form.subarray(0, offset), form.subarray(offset + random.intBelow(60))]);
        else form = Buffer.concat([form.subarray(0, offset), form.subarray(random.intBelow(form.length))]);
        if (form.length === 0) form = Buffer.from('x');
      }
      const isTruncated = run % 10 === 0;
      const bytes = isTruncated
        ? Buffer.concat([headerBlock(`Content-Length: ${form.length + 1}`), form])
        : encodeChunked(form, () => 1 + random.intBelow(400));
      const response = await fixture.sendRaw(bytes, { end: isTruncated });
      const status = response.slice(9, 12);
      statuses.set(status, (statuses.get(status) ?? 0) + 1);
      if (!isTruncated) expect(['200', '207', '400']).toContain(status);
    }
    expect((statuses.get('200') ?? 0) + (statuses.get('207') ?? 0)).toBeGreaterThan(runs / 15);
    expect(statuses.get('400')).toBeGreaterThan(runs / 15);
    expect(fixture.logLines).toEqual([]);
    expect((await uploadForm(file('after', 'all')))[0]).toMatchObject({
      name: 'after',
    });
    expect(await (await fixture.fetchAdmin('/metrics')).text()).toMatch(/^dht_gateway_inflight_requests 0$/m);
  });
});
