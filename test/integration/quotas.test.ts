/** A bucket with a quota, as clients of both interfaces meet it. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { INLINE_BODY_BYTES_MAX } from '../../src/common/domain/limits.ts';
import { ROOT_KEY, S3Gateway, type Asking } from '../support/s3-gateway.ts';

const QUOTA = '/v1/buckets/photos/quota';

let gateway: S3Gateway;

beforeAll(async () => {
  gateway = await S3Gateway.start();
  expect((await ask('PUT', '/photos')).status).toBe(200);
});
afterAll(() => gateway.stop());

const ask = (method: string, target: string, init: Asking = {}): Promise<Response> =>
  gateway.ask(method, target, { key: `${ROOT_KEY.id}:${ROOT_KEY.secret}`, ...init });
const quota = async (): Promise<unknown> => (await ask('GET', QUOTA)).json();

test('it is set, kept, shown with what is used, and taken away', async () => {
  expect(await quota()).toEqual({ bytes: null, objects: null, used: null });
  expect((await ask('PUT', '/photos/a', { body: 'x'.repeat(600) })).status).toBe(200);
  for (const body of ['{}', '{"bytes":-1}', '{"bytes":"1"}', '{"objects":1.5}'])
    expect([body, (await ask('PUT', QUOTA, { body })).status]).toEqual([body, 400]);
  const set = await ask('PUT', QUOTA, { body: '{"bytes":1000,"objects":5}' });
  expect(await set.json()).toMatchObject({ bytes: 1000, objects: 5 });
  for (let shown = await quota(); ; shown = await quota()) {
    if ((shown as { readonly used: unknown }).used === null) continue;
    expect(shown).toMatchObject({ bytes: 1000, objects: 5, used: { bytes: 600, objects: 1 } });
    break;
  }

  for (const size of [500, INLINE_BODY_BYTES_MAX + 1]) {
    const body = 'x'.repeat(size);
    const ofS3 = await ask('PUT', '/photos/b', { body });
    expect([ofS3.status, await ofS3.text()]).toEqual([403, expect.stringContaining('<Code>QuotaExceeded</Code>')]);
    const ofApi = await ask('PUT', '/v1/objects/photos/b', { body });
    expect(ofApi.status).toBe(403);
    expect(await ofApi.json()).toMatchObject({ code: 'DHT_ERR_QUOTA_EXCEEDED', outcome: 'not-applied' });
  }
  const upload = /<UploadId>(\w+)</.exec(await (await ask('POST', '/photos/b?uploads')).text())?.[1] ?? '';
  const part = await ask('PUT', `/photos/b?partNumber=1&uploadId=${upload}`, { body: 'x'.repeat(500) });
  expect(await part.text()).toContain('QuotaExceeded');
  expect((await ask('PUT', '/photos/b', { headers: { 'x-amz-copy-source': '/photos/a' } })).status).toBe(403);

  expect((await ask('DELETE', '/photos/a')).status).toBe(204);
  expect((await ask('PUT', '/photos/b', { body: 'x'.repeat(500) })).status).toBe(200);
  expect((await ask('DELETE', QUOTA)).status).toBe(204);
  expect((await ask('PUT', '/photos/c', { body: 'x'.repeat(5000) })).status).toBe(200);
});
