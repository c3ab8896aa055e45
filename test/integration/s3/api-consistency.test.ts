/** An object looks the same through the S3 and /v1 APIs, whichever of them wrote it. */
import { hash } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { ListPageJson } from '../../../src/common/domain/http/object-types.ts';
import { MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';
import { ROOT_KEY, S3Gateway, type BearerRequestInit } from '../../support/s3-gateway.ts';

const STORED_HEADERS = {
  'cache-control': 'max-age=60',
  'content-disposition': 'attachment; filename="a.txt"',
  'content-encoding': 'x-custom',
  'content-language': 'de',
  expires: 'Fri, 01 Jan 2100 00:00:00 GMT',
};
const VERSIONING = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
const buildEncryption = (algorithm: string): string =>
  '<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>' +
  `<SSEAlgorithm>${algorithm}</SSEAlgorithm>` +
  '</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>';
const BUCKET_SETTINGS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  plain: {},
  versioned: { versioning: VERSIONING },
  encrypted: { encryption: buildEncryption('AES256') },
  'versioned-kms': { versioning: VERSIONING, encryption: buildEncryption('aws:kms') },
};

let gateway: S3Gateway;

beforeAll(async () => {
  gateway = await S3Gateway.start();
  for (const [bucket, settings] of Object.entries(BUCKET_SETTINGS)) {
    await send('PUT', `/${bucket}`);
    for (const [name, body] of Object.entries(settings)) await send('PUT', `/${bucket}?${name}`, { body });
  }
});
afterAll(() => gateway.stop());

async function send(method: string, target: string, init: BearerRequestInit = {}): Promise<Response> {
  const response = await gateway.sendWithToken(method, target, { key: `${ROOT_KEY.id}:${ROOT_KEY.secret}`, ...init });
  if (!response.ok) throw new Error(`${method} ${target}: ${response.status} ${await response.text()}`);
  return response;
}

const getXmlText = (xml: string, tag: string): string =>
  (new RegExp(`<${tag}>([^<]*)`).exec(xml)?.[1] ?? '').replaceAll('&quot;', '"');

/** Checks GET, HEAD and the listing of both APIs. `headers` must include the ETag. */
async function expectSameObject(bucket: string, key: string, body: string, headers: object): Promise<void> {
  const s3Listing = await (await send('GET', `/${bucket}?list-type=2&prefix=${key}`)).text();
  const [etag, modified] = [getXmlText(s3Listing, 'ETag'), getXmlText(s3Listing, 'LastModified')];
  const v1Listing = (await (await send('GET', `/v1/objects?prefix=${bucket}/${key}`)).json()) as ListPageJson;
  expect(v1Listing.objects).toMatchObject([{ etag, modified, size: body.length }]);
  expect(headers).toMatchObject({ etag });
  const common = { ...headers, 'last-modified': new Date(modified).toUTCString(), 'content-length': `${body.length}` };
  for (const [root, apiHeaders] of [
    ['', { 'x-amz-meta-color': 'blue' }],
    ['/v1/objects', { 'x-dht-meta-color': 'blue', 'x-dht-version': v1Listing.objects[0]?.version }],
  ] as const) {
    for (const method of ['GET', 'HEAD']) {
      const response = await send(method, `${root}/${bucket}/${key}`);
      expect(Object.fromEntries(response.headers)).toMatchObject({ ...common, ...apiHeaders });
      expect((await response.text()) === (method === 'GET' ? body : '')).toBe(true);
    }
  }
}

describe.each(Object.keys(BUCKET_SETTINGS))('%s bucket', (bucket) => {
  test.each([
    ['S3', 5],
    ['S3', MAX_INLINE_BODY_BYTES + 1],
    ['v1', 5],
    ['v1', MAX_INLINE_BODY_BYTES + 1],
  ])('a %s PUT of %d bytes reads the same through both APIs', async (api, size) => {
    const key = `${api}-${size}.txt`;
    const stored = { 'content-type': 'text/plain', ...(api === 'S3' && STORED_HEADERS) };
    const [root, metaHeader] = api === 'S3' ? ['', 'x-amz-meta-color'] : ['/v1/objects', 'x-dht-meta-color'];
    let condition: Record<string, string> = { 'if-none-match': '*' };
    for (const body of ['a'.repeat(size), 'b'.repeat(size)]) {
      gateway.registers.nowMs += 1500;
      const headers = { ...stored, ...condition, [metaHeader]: 'blue' };
      const etag = (await send('PUT', `${root}/${bucket}/${key}`, { body, headers })).headers.get('etag') ?? '';
      expect(etag === `"${hash('md5', body)}"`).toBe(bucket !== 'versioned-kms');
      await expectSameObject(bucket, key, body, { ...stored, etag });
      condition = { 'if-match': etag };
    }
  });

  test('a multipart upload reads the same through both APIs', async () => {
    const [path, body] = [`/${bucket}/multipart`, 'part'];
    const created = await send('POST', `${path}?uploads`, {
      headers: { ...STORED_HEADERS, 'x-amz-meta-color': 'blue' },
    });
    const target = `${path}?uploadId=${getXmlText(await created.text(), 'UploadId')}`;
    const partEtag = (await send('PUT', `${target}&partNumber=1`, { body })).headers.get('etag') ?? '';
    const part = `<Part><PartNumber>1</PartNumber><ETag>${partEtag}</ETag></Part>`;
    const completed = await send('POST', target, {
      body: `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`,
    });
    const etag = getXmlText(await completed.text(), 'ETag');
    await expectSameObject(bucket, 'multipart', body, { ...STORED_HEADERS, etag });
  });
});
