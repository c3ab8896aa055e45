import { expect, test } from '@jest/globals';
import { loadDeclaredWebhooks } from '../../../../src/app/program/declared-webhooks.ts';

const files = { read: () => Promise.resolve(Buffer.from('[{"name": "file", "endpoint": "http://a"}]')) };
const load = (webhooks: string) => loadDeclaredWebhooks({ webhooks, webhooksFile: 'file' }, files);

test('combines the variable and the file', async () => {
  expect(await load('[{"name": "_", "endpoint": "https://b/c?d", "authToken": "Basic e"}]')).toEqual([
    { name: '_', endpoint: 'https://b/c?d', authToken: 'Basic e', ca: null },
    { name: 'file', endpoint: 'http://a', authToken: null, ca: null },
  ]);
});

test.each([
  '[{"authToken": SECRET}]',
  '[{"name": "a", "endpoint": "http://user:SECRET@a"}]',
  '[{"name": "a", "endpoint": "http://a", "authToken": "SECRET\\n"}]',
  '[{"name": "file", "endpoint": "http://a", "authToken": "SECRET"}]',
])('rejects %s without quoting it', async (text) => {
  const rejection = { code: 'DHT_ERR_SETTING_INVALID', message: expect.not.stringContaining('SECRET') };
  await expect(load(text)).rejects.toMatchObject(rejection);
});
