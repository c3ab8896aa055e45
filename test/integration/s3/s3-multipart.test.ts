/** Inputs and outputs of the multipart upload operations. Checksums are covered by s3-checksums.slow.test.ts. */
import { hash } from 'node:crypto';
import { ListMultipartUploadsCommand, paginateListParts } from '@aws-sdk/client-s3';
import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { S3Gateway, type S3Response } from '../../support/s3-gateway.ts';

type HeaderMap = Readonly<Record<string, string>>;

const ETAG_XML = `<ETag>"${hash('md5', 'abc')}"</ETag>`;
const buildPartXml = (number: number | string): string => `<Part><PartNumber>${number}</PartNumber>${ETAG_XML}</Part>`;

let gateway: S3Gateway;

beforeEach(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/data');
});
afterEach(() => gateway.stop());

/** Creates a multipart upload with one three-byte part, and returns its request target. */
async function startUpload(createHeaders: HeaderMap = {}, partHeaders: HeaderMap = {}): Promise<string> {
  const { text } = await gateway.send('POST', '/data/key?uploads', { headers: createHeaders });
  const target = `/data/key?uploadId=${/<UploadId>(\w+)/.exec(text)?.[1] ?? ''}`;
  expect((await gateway.send('PUT', `${target}&partNumber=1`, { body: 'abc', headers: partHeaders })).code).toBeNull();
  return target;
}

function completeUpload(target: string, headers: HeaderMap = {}, parts = buildPartXml(1)): Promise<S3Response> {
  return gateway.send('POST', target, { headers, body: `<CompleteMultipartUpload>${parts}</CompleteMultipartUpload>` });
}

describe('CompleteMultipartUpload', () => {
  test('verifies x-amz-mp-object-size, also on a retry', async () => {
    const target = await startUpload();
    for (const objectStatus of [404, 200]) {
      for (const size of ['0', '4', '-3', '3.0'])
        expect((await completeUpload(target, { 'x-amz-mp-object-size': size })).code).toBe('InvalidRequest');
      expect((await gateway.send('HEAD', '/data/key')).status).toBe(objectStatus);
      expect((await completeUpload(target, { 'x-amz-mp-object-size': '3' })).status).toBe(200);
    }
  });

  test.each([
    ['a duplicate part', buildPartXml(1) + buildPartXml(1), 'InvalidPartOrder'],
    ['descending parts', buildPartXml(2) + buildPartXml(1), 'InvalidPartOrder'],
    ['a part without an ETag', '<Part><PartNumber>1</PartNumber></Part>', 'MalformedXML'],
    ['a part with an empty ETag', '<Part><PartNumber>1</PartNumber><ETag/></Part>', 'InvalidPart'],
    ['a part without a number', `<Part>${ETAG_XML}</Part>`, 'MalformedXML'],
    ['a hexadecimal part number', buildPartXml('0x1'), 'MalformedXML'],
    ['a fractional part number', buildPartXml('1.0'), 'MalformedXML'],
  ])('rejects %s and leaves the upload open', async (_name, parts, code) => {
    const target = await startUpload();
    expect((await completeUpload(target, {}, parts)).code).toBe(code);
    expect((await completeUpload(target)).status).toBe(200);
  });

  test('returns the same ETag and version ID on a retry, even after an overwrite', async () => {
    const body = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
    await gateway.send('PUT', '/data?versioning', { body });
    const target = await startUpload();
    const first = await completeUpload(target);
    await gateway.send('PUT', '/data/key', { body: 'newer' });
    const { text, headers } = await completeUpload(target);
    expect([text, headers['x-amz-version-id'] ?? '']).toEqual([first.text, first.headers['x-amz-version-id']]);
    expect((await gateway.send('GET', '/data/key')).text).toBe('newer');
  });

  test('rejects a retry with different parts', async () => {
    const target = await startUpload();
    await completeUpload(target);
    expect((await completeUpload(target, {}, buildPartXml(1) + buildPartXml(2))).code).toBe('InvalidPart');
  });
});

test.each(['0', '10001', '1e0', '0x1', '1.0', '%201', ''])('UploadPart rejects the part number "%s"', async (text) => {
  expect((await gateway.send('PUT', `${await startUpload()}&partNumber=${text}`)).code).toBe('InvalidArgument');
});

describe('SSE-C', () => {
  const buildSseHeaders = (key: string): HeaderMap => ({
    'x-amz-server-side-encryption-customer-algorithm': 'AES256',
    'x-amz-server-side-encryption-customer-key': btoa(key),
    'x-amz-server-side-encryption-customer-key-md5': hash('md5', key, 'base64'),
  });
  const key = buildSseHeaders('k'.repeat(32));

  /** Returns a function that completes a new upload. The ETag of its part is not an MD5. */
  async function startEncrypted(createHeaders: HeaderMap = {}) {
    const target = await startUpload({ ...key, ...createHeaders }, key);
    const etag = /<ETag>.*?<\/ETag>/.exec((await gateway.send('GET', target)).text)?.[0] ?? '';
    expect(etag).not.toContain(hash('md5', 'abc'));
    const parts = `<Part><PartNumber>1</PartNumber>${etag}</Part>`;
    return { target, complete: (headers: HeaderMap = {}) => completeUpload(target, headers, parts) };
  }

  test('an upload without checksums can be completed without the SSE-C key, but not with a wrong one', async () => {
    const { complete } = await startEncrypted();
    expect((await complete(buildSseHeaders('x'.repeat(32)))).code).toBe('InvalidRequest');
    const { status, headers } = await complete();
    expect([status, headers['x-amz-server-side-encryption-customer-key-md5']]).toEqual([200, undefined]);
    expect((await gateway.send('GET', '/data/key', { headers: key })).text).toBe('abc');
  });

  test('checksums are returned only to a client that sends the SSE-C key', async () => {
    const { target, complete } = await startEncrypted({ 'x-amz-checksum-algorithm': 'SHA256' });
    expect((await gateway.send('GET', target)).text).not.toContain('ChecksumSHA256');
    expect((await gateway.send('GET', target, { headers: key })).text).toContain('ChecksumSHA256');
    for (let attempt = 0; attempt < 2; attempt++) {
      expect((await complete()).code).toBe('InvalidRequest');
      expect((await complete(key)).text).toContain('ChecksumSHA256');
    }
  });

  test('If-Match works on an encrypted object', async () => {
    const { headers } = await gateway.send('PUT', '/data/key', { body: 'old', headers: key });
    const conditional = { ...key, 'if-match': headers.etag ?? '' };
    expect((await (await startEncrypted()).complete(conditional)).status).toBe(200);
    expect((await (await startEncrypted()).complete(conditional)).code).toBe('PreconditionFailed');
  });

  test('an unencrypted upload rejects a part sent with an SSE-C key', async () => {
    expect((await gateway.send('PUT', `${await startUpload()}&partNumber=2`, { headers: key })).code).toBe(
      'InvalidRequest',
    );
  });
});

test.each([
  ['', 'xxabcxx', 'bytes=2-4', 'abc'],
  ['AES256', 'abc'.repeat(100_000), 'bytes=3-299999', 'abc'.repeat(99_999)],
  ['AES256', '', null, ''],
])(
  'UploadPartCopy copies a range between objects with encryption "%s" (case %#)',
  async (sse, body, range, expected) => {
    const encryption: HeaderMap = sse === '' ? {} : { 'x-amz-server-side-encryption': sse };
    await gateway.send('PUT', '/data/source', { body, headers: encryption });
    const target = await startUpload(encryption);
    const headers = { 'x-amz-copy-source': 'data/source', ...(range !== null && { 'x-amz-copy-source-range': range }) };
    expect((await gateway.send('PUT', `${target}&partNumber=20`, { headers })).text).toContain(hash('md5', expected));
    await completeUpload(target, {}, `<Part><PartNumber>20</PartNumber><ETag>${hash('md5', expected)}</ETag></Part>`);
    const { status, text } = await gateway.send('GET', '/data/key');
    expect([status, text === expected]).toEqual([200, true]);
  },
);

test('a rejected UploadPartCopy closes its source', async () => {
  await completeUpload(await startUpload());
  const cancel = jest.fn();
  jest.spyOn(gateway.store.uploadData, 'open').mockReturnValue({ next: () => Promise.resolve(null), cancel });
  const headers = { 'x-amz-copy-source': 'data/key' };
  expect((await gateway.send('PUT', `${await startUpload()}&partNumber=2`, { headers })).code).not.toBeNull();
  expect(cancel).toHaveBeenCalled();
});

test('AbortMultipartUpload honors x-amz-if-match-initiated-time', async () => {
  const target = await startUpload();
  const { Uploads = [] } = await gateway.client().send(new ListMultipartUploadsCommand({ Bucket: 'data' }));
  const abort = async (time: string): Promise<number> =>
    (await gateway.send('DELETE', target, { headers: { 'x-amz-if-match-initiated-time': time } })).status;
  expect(await abort(new Date(0).toUTCString())).toBe(412);
  expect(await abort('yesterday')).toBe(400);
  expect(await abort(Uploads[0]?.Initiated?.toUTCString() ?? '')).toBe(204);
  expect((await gateway.send('GET', target)).code).toBe('NoSuchUpload');
});

test('ListParts paginates', async () => {
  const target = await startUpload();
  for (const number of [7, 10_000]) await gateway.send('PUT', `${target}&partNumber=${number}`);
  const input = { Bucket: 'data', Key: 'key', UploadId: target.split('=')[1] };
  const numbers: unknown[] = [];
  for await (const { Parts = [] } of paginateListParts({ client: gateway.client(), pageSize: 1 }, input))
    numbers.push(...Parts.map(({ PartNumber }) => PartNumber));
  expect(numbers).toEqual([1, 7, 10_000]);
  expect((await gateway.send('GET', `${target}&part-number-marker=100000`)).text).not.toContain('<Part>');
});

test.each([1, 2, 3])('ListMultipartUploads returns every entry once with %i per page', async (MaxUploads) => {
  for (const key of ['a/1', 'a/2', 'b', 'b', 'c%20d/1', 'e']) await gateway.send('POST', `/data/${key}?uploads`);
  const entries: unknown[] = [];
  let marker: { KeyMarker?: string; UploadIdMarker?: string } | null = {};
  for (let pages = 0; marker !== null && pages < 10; pages++) {
    const input = { Bucket: 'data', Delimiter: '/', EncodingType: 'url', MaxUploads } as const;
    const command: ListMultipartUploadsCommand = new ListMultipartUploadsCommand({ ...input, ...marker });
    const page = await gateway.client().send(command);
    expect(page.EncodingType).toBe('url');
    entries.push(...(page.Uploads ?? []).map(({ Key }) => Key), ...(page.CommonPrefixes ?? []).map((p) => p.Prefix));
    const { NextKeyMarker = '', NextUploadIdMarker = '' } = page;
    const next = { KeyMarker: decodeURIComponent(NextKeyMarker), UploadIdMarker: NextUploadIdMarker };
    marker = page.IsTruncated === true ? next : null;
  }
  expect(entries.map(String).toSorted()).toEqual(['a/', 'b', 'b', 'c%20d/', 'e']);
});

test('GetObject omits Content-Range for an empty last part', async () => {
  const target = await startUpload();
  const parts: string[] = [];
  for (const [i, body] of [Buffer.alloc(5 * 2 ** 20), ''].entries()) {
    const { headers } = await gateway.send('PUT', `${target}&partNumber=${i + 1}`, { body });
    parts.push(`<Part><PartNumber>${i + 1}</PartNumber><ETag>${headers.etag ?? ''}</ETag></Part>`);
  }
  await completeUpload(target, {}, parts.join(''));
  const { status, headers, text } = await gateway.send('GET', '/data/key?partNumber=2');
  expect([status, headers['content-range'], text]).toEqual([200, undefined, '']);
});

test('the parts of a completed object are numbered from 1 to the part count', async () => {
  const target = await startUpload();
  await gateway.send('PUT', `${target}&partNumber=7`, { body: 'abc' });
  await completeUpload(target, {}, buildPartXml(7));
  const { text, headers } = await gateway.send('GET', '/data/key?partNumber=1');
  expect([text, headers['x-amz-mp-parts-count']]).toEqual(['abc', '1']);
  expect((await gateway.send('GET', '/data/key?partNumber=7')).code).toBe('InvalidPart');
  const attributes = { headers: { 'x-amz-object-attributes': 'ObjectParts' } };
  expect((await gateway.send('GET', '/data/key?attributes', attributes)).text).toContain('<PartNumber>1<');
});
