import { expect, test } from '@jest/globals';
import { loadDeclaredTargets } from '../../../../src/app/program/declared-targets.ts';

const files = { read: () => Promise.resolve(Buffer.from('[{"name": "file", "endpoint": "http://a"}]')) };
const load = (webhooks: string | null, brokers: string | null = null) =>
  loadDeclaredTargets({ webhooks, webhooksFile: 'file', brokers, brokersFile: null }, files);

test('combines the variable and the file', async () => {
  expect(await load('[{"name": "_", "endpoint": "https://b/c?d", "authToken": "Basic e"}]')).toEqual([
    { name: '_', endpoint: 'https://b/c?d', authToken: 'Basic e', ca: null },
    { name: 'file', endpoint: 'http://a', authToken: null, ca: null },
  ]);
});

test.each([
  '[{"authToken": SECRET}]',
  '[{"name": "a", "endpoint": "http://user:SECRET/@a"}]',
  '[{"name": "a", "endpoint": "http://a", "authToken": "SECRET\\n"}]',
  '[{"name": "file", "endpoint": "http://a", "authToken": "SECRET"}]',
])('rejects %s without quoting it', async (text) => {
  const rejection = { code: 'DHT_ERR_SETTING_INVALID', message: expect.not.stringContaining('SECRET') };
  await expect(load(text)).rejects.toMatchObject(rejection);
});

const NATS = { type: 'nats', name: 'file', servers: ['a:4222'], subject: 'events', token: 'SECRET' };

test('targets of different types may share a name', async () => {
  const kafka = { type: 'kafka', name: 'file', brokers: ['a:9092'], topic: 'events' };
  expect(await load(null, JSON.stringify([NATS, kafka]))).toMatchObject([{ name: 'file' }, NATS, kafka]);
});

test.each([
  [[NATS, NATS], 'broker file:nats is declared more than once'],
  [[{ ...NATS, name: 'a'.repeat(59) }], 'invalid DHT_BROKERS: [0].name'],
  [[{ type: 'amqp', name: 'a', url: 'http://user:SECRET@a', exchange: 'events' }], 'invalid DHT_BROKERS: [0].url'],
  [[{ type: 'amqp', name: 'a', url: 'amqp://user:SECRET@a?heartbeat=x', exchange: 'events' }], 'heartbeat in seconds'],
])('rejects the brokers %j without quoting them', async (brokers, message) => {
  const error = String(await load(null, JSON.stringify(brokers)).catch((failure: unknown) => failure));
  expect(error).toContain(message);
  expect(error).not.toContain('SECRET');
});

test('turns the credentials in a URL into a token, and quotes them in no error', async () => {
  const toSetting = (fields: object): string => JSON.stringify([{ name: 'a', ...fields }]);
  const endpoint = 'https://user:hunter%32@b/c';
  expect(await load(toSetting({ endpoint }))).toContainEqual({
    name: 'a',
    endpoint: 'https://b/c',
    authToken: `Basic ${btoa('user:hunter2')}`,
    ca: null,
  });
  const tooLong = endpoint.replace('@', `${'写'.repeat(2000)}@`);
  for (const fields of [{ endpoint, authToken: 't' }, { endpoint: `${endpoint}#` }, { endpoint: tooLong }])
    await expect(load(toSetting(fields))).rejects.toThrow(/^invalid DHT_WEBHOOKS(?!.*hunter)/);
});
