import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { ROOT_KEY, S3Gateway } from '../support/s3-gateway.ts';

let gateway: S3Gateway;

beforeAll(async () => {
  gateway = await S3Gateway.start();
});
afterAll(() => gateway.stop());

function call(text: string | null, { id, secret } = ROOT_KEY): Promise<Response> {
  const key = `${id}:${secret}`;
  return text === null
    ? gateway.sendWithToken('GET', '/v1/declaration', { key })
    : gateway.sendWithToken('POST', '/v1/declaration/validate', { key, body: JSON.stringify({ text }) });
}

test('only an administrator reads the status or validates a file', async () => {
  const text = '{ revision: 4, buckets: [{ name: photos }] }';
  const user = await gateway.addUser('anna', [{ resource: '', rights: ['administer'] }], true);
  for (const body of [null, text]) expect([401, 403]).toContain((await call(body, user)).status);
  expect(await (await call(text)).json()).toMatchObject({ order: 'newer', entries: [{ action: 'create' }] });
  expect(await (await call(null)).json()).toMatchObject({ cluster: null, node: { state: 'off' } });
  expect((await call('revision: 1')).status).toBe(400);
});
