/** Bucket quotas through the S3 and /v1 APIs. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';
import { ROOT_KEY, S3Gateway, type BearerRequestInit } from '../../support/s3-gateway.ts';

const QUOTA_PATH = '/v1/buckets/photos/quota';

let gateway: S3Gateway;

beforeAll(async () => {
  gateway = await S3Gateway.start();
  expect((await send('PUT', '/photos')).status).toBe(200);
});
afterAll(() => gateway.stop());

const send = (method: string, target: string, init: BearerRequestInit = {}): Promise<Response> =>
  gateway.sendWithToken(method, target, { key: `${ROOT_KEY.id}:${ROOT_KEY.secret}`, ...init });
const getQuota = async (): Promise<unknown> => (await send('GET', QUOTA_PATH)).json();

test('a quota can be set, reports usage, is enforced, and can be removed', async () => {
  expect(await getQuota()).toEqual({ bytes: null, objects: null, used: null });
  expect((await send('PUT', '/photos/a', { body: 'x'.repeat(600) })).status).toBe(200);
  for (const body of ['{}', '{"bytes":-1}', '{"bytes":"1"}', '{"objects":1.5}'])
    expect([body, (await send('PUT', QUOTA_PATH, { body })).status]).toEqual([body, 400]);
  const putResponse = await send('PUT', QUOTA_PATH, { body: '{"bytes":1000,"objects":5}' });
  expect(await putResponse.json()).toMatchObject({ bytes: 1000, objects: 5 });
  for (let current = await getQuota(); ; current = await getQuota()) {
    if ((current as { readonly used: unknown }).used === null) continue;
    expect(current).toMatchObject({ bytes: 1000, objects: 5, used: { bytes: 600, objects: 1 } });
    break;
  }

  for (const size of [500, MAX_INLINE_BODY_BYTES + 1]) {
    const body = 'x'.repeat(size);
    const s3Response = await send('PUT', '/photos/b', { body });
    expect([s3Response.status, await s3Response.text()]).toEqual([
      403,
      expect.stringContaining('<Code>QuotaExceeded</Code>'),
    ]);
    const v1Response = await send('PUT', '/v1/objects/photos/b', { body });
    expect(v1Response.status).toBe(403);
    expect(await v1Response.json()).toMatchObject({ code: 'DHT_ERR_QUOTA_EXCEEDED', outcome: 'not-applied' });
  }
  const upload = /<UploadId>(\w+)</.exec(await (await send('POST', '/photos/b?uploads')).text())?.[1] ?? '';
  const part = await send('PUT', `/photos/b?partNumber=1&uploadId=${upload}`, { body: 'x'.repeat(500) });
  expect(await part.text()).toContain('QuotaExceeded');
  expect((await send('PUT', '/photos/b', { headers: { 'x-amz-copy-source': '/photos/a' } })).status).toBe(403);

  expect((await send('DELETE', '/photos/a')).status).toBe(204);
  expect((await send('PUT', '/photos/b', { body: 'x'.repeat(500) })).status).toBe(200);
  expect((await send('DELETE', QUOTA_PATH)).status).toBe(204);
  expect((await send('PUT', '/photos/c', { body: 'x'.repeat(5000) })).status).toBe(200);
});
