/** Bucket notifications through the gateway, with a real HTTP receiver. */
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { toNotificationSettings } from '../../../src/model/buckets/bucket.ts';
import { findNotificationRule } from '../../../src/model/buckets/notification-rules.ts';
import type { Credential } from '../../../src/iam/identity/identities.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';
import { toCollectionPrefix } from '../../../src/documents/reserved-names.ts';
import { ROOT_KEY, S3Gateway, type S3Response } from '../../support/s3-gateway.ts';
import { buildSignedHeaders } from '../../support/sign-request.ts';
import { WebhookReceiver, type EventRecord } from '../../support/webhook-receiver.ts';

const TOKEN = 'token-of-the-receiver';
const CREATED = 's3:ObjectCreated:*';
const SSE = 'x-amz-server-side-encryption';

let gateway: S3Gateway;
let receiver: WebhookReceiver;
let audit: string[];

const toBearer = ({ id, secret }: Credential): string => `${id}:${secret}`;

function callApi(method: string, path: string, body?: object, credential = ROOT_KEY, to = gateway): Promise<Response> {
  return to.sendWithToken(method, path, { key: toBearer(credential), ...(body && { body: JSON.stringify(body) }) });
}

function toRule(webhook: string, events: readonly string[], filter: Record<string, string> = {}, id = ''): string {
  const rules = Object.entries(filter).map(
    ([name, value]) => `<FilterRule><Name>${name}</Name><Value>${value}</Value></FilterRule>`,
  );
  return (
    `<QueueConfiguration><Id>${id}</Id><Queue>arn:minio:sqs::${webhook}:webhook</Queue>` +
    events.map((name) => `<Event>${name}</Event>`).join('') +
    `<Filter><S3Key>${rules.join('')}</S3Key></Filter></QueueConfiguration>`
  );
}

function putRules(rules: string, credential = ROOT_KEY): Promise<S3Response> {
  const body = `<NotificationConfiguration>${rules}</NotificationConfiguration>`;
  return gateway.send('PUT', '/files?notification', { body, credential });
}

async function deliver(from = gateway): Promise<string[]> {
  const first = receiver.requests.length;
  await from.store.jobs.runDueWork();
  return receiver.requests.slice(first).map(({ path, body }) => `${path} ${body.EventName} ${body.Key}`);
}

beforeEach(async () => {
  audit = [];
  gateway = await S3Gateway.start(undefined, undefined, (line) => audit.push(line));
  receiver = await WebhookReceiver.start();
  await gateway.send('PUT', '/files');
  await callApi('PUT', '/v1/webhooks/A', { endpoint: `${receiver.url}/a`, authToken: TOKEN });
  await callApi('PUT', '/v1/webhooks/B', { endpoint: `${receiver.url}/b` });
});
afterEach(() => Promise.all([gateway.stop(), receiver.stop()]));

describe('webhooks', () => {
  test('the token is sent, but is not stored, listed or audited in plaintext', async () => {
    expect(await (await callApi('POST', '/v1/webhooks/A/test')).json()).toEqual({ status: 200 });
    expect(receiver.requests).toMatchObject([
      { authorization: `Bearer ${TOKEN}`, body: { EventName: 's3:TestEvent' } },
    ]);
    const listing = await (await callApi('GET', '/v1/webhooks')).text();
    const stored = JSON.stringify(await gateway.store.documents.readPage('\0', {}, ({ value }) => value));
    expect(listing).toContain('arn:minio:sqs::A:webhook');
    expect(stored).toContain(receiver.url);
    expect(audit.join()).toMatch(/"PutWebhook".*"webhook":"A"/);
    expect(listing + stored + audit.join()).not.toContain(TOKEN);
  });

  test.each([
    ['anna:hunter2', 'anna:hunter2'],
    ['anna%40corp:hunter2%2F%C3%BC%3A', 'anna@corp:hunter2/ü:'],
    ['anna:hunter2@ü%zz', 'anna:hunter2@ü%zz'],
    ['hunter2', 'hunter2:'],
  ])('the credentials %s in the URL are sent, but are never stored or shown', async (written, sent) => {
    const endpoint = `${receiver.url.replace('//', `//${written}@`)}/a@b?c`;
    const added = await (await callApi('PUT', '/v1/webhooks/A', { endpoint, replace: true })).text();
    expect(JSON.parse(added)).toMatchObject({ endpoint: `${receiver.url}/a@b?c`, hasAuthToken: true });
    await putRules(toRule('A', [CREATED]));
    await gateway.send('PUT', '/files/a');
    receiver.getStatus = () => null;
    await deliver();
    const responses = await Promise.all([
      callApi('POST', '/v1/webhooks/A/test'),
      callApi('GET', '/v1/webhooks'),
      callApi('POST', '/v1/config/export', {}),
    ]);
    const stored = JSON.stringify(await gateway.store.documents.readPage('\0', {}, ({ value }) => value));
    const shown = [
      added,
      stored,
      ...audit,
      ...(await Promise.all(responses.map((response) => response.text()))),
    ].join();
    const encoded = Buffer.from(sent).toString('base64');
    expect(shown).toContain('no response from');
    for (const secret of ['hunter2', encoded]) expect(shown).not.toContain(secret);
    receiver.getStatus = () => 200;
    await deliver();
    expect(receiver.requests).toMatchObject([{ path: '/a@b?c', authorization: `Basic ${encoded}` }]);
  });

  test('a stored URL that resembles credentials can be exported and imported', async () => {
    const endpoint = 'http://hook:8080/ops@example.com';
    await gateway.notifications.targets.add({ name: 'C', endpoint, authToken: null, ca: null }, false);
    const file: unknown = await (await callApi('POST', '/v1/config/export', {})).json();
    await callApi('DELETE', '/v1/webhooks/C');
    expect((await callApi('POST', '/v1/config/import', { file })).status).toBe(200);
    expect(await gateway.notifications.targets.require('C')).toMatchObject({ endpoint });
  });

  test('a timeout is stored only while it is set, because 0.8.0 cannot export it', async () => {
    const timeouts: unknown[] = [];
    for (const fields of [{ timeoutSeconds: 5 }, {}]) {
      await callApi('PUT', '/v1/webhooks/A', { endpoint: receiver.url, replace: true, ...fields });
      const stored = JSON.stringify(await gateway.store.documents.readPage('\0', {}, ({ value }) => value));
      timeouts.push(/"timeoutSeconds":(\w+)/.exec(stored)?.[1]);
    }
    expect(timeouts).toEqual(['5', undefined]);
  });

  test.each([
    ['GET', '/v1/webhooks', undefined],
    ['PUT', '/v1/webhooks/C', { endpoint: 'http://internal' }],
    ['DELETE', '/v1/webhooks/A', undefined],
    ['POST', '/v1/webhooks/A/test', undefined],
  ])('%s %s is only for administrators', async (method, path, body) => {
    const anna = await gateway.addUser('anna', [{ resource: '', permissions: ['list', 'administer'] }], true);
    expect([401, 403]).toContain((await callApi(method, path, body, anna)).status);
  });

  test.each([
    ['C', { endpoint: 'ftp://host' }, 400],
    ['C', { endpoint: 'http://user:hunter2@host/', authToken: 'token' }, 400],
    ['C', { endpoint: 'http://user:hunter2/@host/' }, 400],
    ['C', { endpoint: 'http://user:hunter2#@host/' }, 400],
    ['C', { endpoint: 'http://user:2024/hunter2@127.0.0.1/h' }, 400],
    ['C', { endpoint: 'ftp://user:hunter2@host/' }, 400],
    ['C', { endpoint: 'http://host', timeoutSeconds: 0 }, 400],
    ['C', { endpoint: 'http://host', authToken: 'a\r\nb: c' }, 400],
    ['C', { endpoint: 'https://host', ca: 'not a certificate' }, 400],
    ['C', { endpoint: 'http://host', queueLimit: 1 }, 400],
    ['a:b', { endpoint: 'http://host' }, 400],
    ['A', { endpoint: 'http://host' }, 409],
  ])('registering %s with %j is rejected', async (name, body, status) => {
    const before = await gateway.notifications.targets.list();
    const response = await callApi('PUT', `/v1/webhooks/${name}`, body);
    expect(response.status).toBe(status);
    expect((await response.text()) + audit.join()).not.toContain('hunter2');
    expect(await gateway.notifications.targets.list()).toEqual(before);
  });

  test("a receiver's certificate is trusted only with its CA", async () => {
    const server = createServer({ cert: CERTIFICATE, key: CERTIFICATE_KEY }, (_, res) => res.end());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const endpoint = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const statuses: number[] = [];
    for (const ca of [CERTIFICATE, null]) {
      await callApi('PUT', '/v1/webhooks/A', { endpoint, ca, replace: true });
      statuses.push((await callApi('POST', '/v1/webhooks/A/test')).status);
    }
    server.close().closeAllConnections();
    expect(statuses).toEqual([200, 409]);
  });

  test('a webhook can be removed only once no rule names it', async () => {
    await putRules(toRule('A', [CREATED]));
    expect((await callApi('DELETE', '/v1/webhooks/A')).status).toBe(409);
    await putRules('');
    expect((await callApi('DELETE', '/v1/webhooks/A')).status).toBe(204);
    expect((await callApi('DELETE', '/v1/webhooks/A')).status).toBe(404);
  });

  test('an imported configuration delivers events', async () => {
    await putRules(toRule('A', [CREATED]));
    const file: unknown = await (await callApi('POST', '/v1/config/export', {})).json();
    const fresh = await S3Gateway.start();
    try {
      expect((await callApi('POST', '/v1/config/import', { file }, ROOT_KEY, fresh)).status).toBe(200);
      await fresh.send('PUT', '/files/a');
      expect(await deliver(fresh)).toEqual(['/a s3:ObjectCreated:Put files/a']);
      expect(receiver.requests[0]?.authorization).toBe(`Bearer ${TOKEN}`);
    } finally {
      await fresh.stop();
    }
  });
});

test('an imported rule keeps the events of an undefined broker, apart from a webhook of its name', async () => {
  const { buckets } = gateway.store;
  const rule = {
    id: 'a',
    webhook: 'A:kafka',
    arn: 'arn:minio:sqs::A:kafka',
    events: [CREATED],
    prefix: '',
    suffix: '',
  };
  await buckets.update(await buckets.get('files'), (current) => toNotificationSettings(current, [rule]));
  const file: unknown = await (await callApi('POST', '/v1/config/export', {})).json();
  const fresh = await S3Gateway.start();
  try {
    expect((await callApi('POST', '/v1/config/import', { file }, ROOT_KEY, fresh)).status).toBe(200);
    expect((await fresh.send('GET', '/files?notification')).text).toContain('arn:minio:sqs::A:kafka');
    await fresh.send('PUT', '/files/a');
    expect(await deliver(fresh)).toEqual([]);
    expect(fresh.notifications.getLastError('A:kafka')).toContain('not defined');
    await fresh.send('DELETE', '/files/a');
    expect((await fresh.send('DELETE', '/files')).status).toBe(409);
  } finally {
    await fresh.stop();
  }
});

describe('PutBucketNotificationConfiguration', () => {
  test.each([
    ['an unknown webhook', toRule('C', [CREATED]), 'InvalidArgument'],
    ['another kind of ARN', toRule('A', [CREATED]).replace(':webhook', ':amqp'), 'InvalidArgument'],
    ['an unsupported broker', toRule('A', [CREATED]).replace(':webhook', ':mqtt'), 'InvalidArgument'],
    ['an unknown event', toRule('A', [CREATED, 's3:*']), 'InvalidArgument'],
    ['only read events', toRule('A', ['s3:ObjectAccessed:*']), 'InvalidArgument'],
    ['no event', toRule('A', []), 'MalformedXML'],
    ['an unknown filter', toRule('A', [CREATED], { infix: 'a' }), 'InvalidArgument'],
    ['two prefixes', toRule('A', [CREATED], { prefix: 'a', Prefix: 'b' }), 'InvalidArgument'],
    ['a long suffix', toRule('A', [CREATED], { suffix: 'a'.repeat(1025) }), 'InvalidArgument'],
    ['a wildcard in the prefix', toRule('A', [CREATED], { prefix: 'users/*/' }), 'InvalidArgument'],
    ['a wildcard in the suffix', toRule('A', [CREATED], { suffix: 'a*.jpg' }), 'InvalidArgument'],
    ['a topic', '<TopicConfiguration><Topic>a</Topic></TopicConfiguration>', 'NotImplemented'],
  ])('rejects %s and keeps the rules', async (_, rules, code) => {
    await putRules(toRule('B', [CREATED], {}, 'kept'));
    expect((await putRules(rules)).code).toBe(code);
    expect((await gateway.send('GET', '/files?notification')).text).toContain('<Id>kept</Id>');
  });

  test('lets mc event add --ignore-existing ignore a repeated rule, and accepts any other overlap', async () => {
    const rule = toRule('A', [CREATED], { prefix: 'a' }, 'first');
    const ignored = 'filtering rule defined with overlapping prefixes, overlapping suffixes, or overlapping';
    expect((await putRules(rule + toRule('A', [CREATED], { prefix: 'a' }))).text).toContain(ignored);
    expect((await putRules(rule + toRule('A', [CREATED]))).code).toBeNull();
    const events = [CREATED, 's3:ObjectRemoved:*'];
    const respelled = toRule('A', events.toReversed()).replace('sqs::', 'sqs:us-east-1:');
    expect((await putRules(toRule('A', events) + respelled)).text).toContain(ignored);
    expect((await putRules(toRule('A', [CREATED]) + respelled)).code).toBeNull();
  });

  test("accepts MinIO's event names and redundant wildcards", async () => {
    const events = ['s3:ObjectCreated:PutTagging', 's3:ObjectAccessed:Attributes'];
    expect((await putRules(toRule('A', events, { prefix: 'a/*', suffix: '*.jpg' }))).code).toBeNull();
    const bucket = await gateway.store.buckets.get('files');
    expect(findNotificationRule(bucket, 'A', 'a/b.jpg', 'ObjectTagging:Put')).not.toBeNull();
    expect(findNotificationRule(bucket, 'A', 'a/b.jpg', 'ObjectCreated:Put')).toBeNull();
  });

  test('requires the administer permission', async () => {
    const writer = await gateway.addUser('writer', [{ resource: 'files/', permissions: ['list', 'read', 'write'] }]);
    const manager = await gateway.addUser('manager', [{ resource: 'files/', permissions: ['administer'] }]);
    expect((await putRules(toRule('A', [CREATED]), writer)).code).toBe('AccessDenied');
    expect((await putRules(toRule('A', [CREATED]), manager)).status).toBe(200);
  });

  test('queued events outlive a change of filter, and are discarded with the last rule of their webhook', async () => {
    await putRules(toRule('A', [CREATED]) + toRule('B', [CREATED]));
    await gateway.send('PUT', '/files/a');
    await putRules(toRule('A', [CREATED], { prefix: 'other' }));
    expect(await deliver()).toEqual(['/a s3:ObjectCreated:Put files/a']);
    expect(await deliver()).toEqual([]);
  });
});

describe('delivery', () => {
  test('sends only the changes that happened and that a rule selects', async () => {
    await putRules(toRule('A', [CREATED], { prefix: 'in/', suffix: '.jpg' }) + toRule('B', ['s3:ObjectRemoved:*']));
    for (const key of ['in/a.jpg', 'in/a.png', 'out/a.jpg']) await gateway.send('PUT', `/files/${key}`);
    await gateway.send('PUT', '/files/in/a.jpg', { headers: { 'if-none-match': '*' } });
    for (const key of ['out/a.jpg', 'missing']) await gateway.send('DELETE', `/files/${key}`);
    expect(await deliver()).toEqual([
      '/a s3:ObjectCreated:Put files/in/a.jpg',
      '/b s3:ObjectRemoved:Delete files/out/a.jpg',
    ]);
  });

  test("uses MinIO's envelope and key encoding", async () => {
    await putRules(toRule('A', [CREATED], {}, 'uploads'));
    const headers = { 'content-type': 'text/plain', 'x-amz-meta-taken-by': 'anna', [SSE]: 'AES256' };
    await gateway.send('PUT', '/files/a%20b/%C3%BC%2B~%2A.js', { body: 'data', headers });
    expect(await deliver()).toEqual(['/a s3:ObjectCreated:Put files/a b/ü+~*.js']);
    expect(receiver.records).toMatchObject([
      { eventSource: 'minio:s3', userIdentity: { principalId: 'root' }, s3: { configurationId: 'uploads' } },
    ]);
    expect(receiver.records[0]?.s3.object).toEqual({
      key: 'a+b%2F%C3%BC%2B~%2A.js',
      size: 4,
      eTag: hash('md5', 'data'),
      contentType: 'text/plain',
      userMetadata: { 'content-type': 'text/plain', 'X-Amz-Meta-Taken-By': 'anna' },
      sequencer: expect.stringMatching(/^[\dA-F]{22}$/),
    });
  });

  test('decodes metadata once, while the object keeps its bytes', async () => {
    await putRules(toRule('A', [CREATED]));
    const texts = { 'content-type': 'text/plain; a=ü', 'content-disposition': 'inline; filename="Büro 写真"' };
    const meta = { 'X-Amz-Meta-A': 'Büro 写真', 'X-Amz-Meta-B': 'Ã¼', 'X-Amz-Meta-C': '=?UTF-8?B?w7w=?=' };
    const toBytes = (text: string): string => Buffer.from(text).toString('latin1');
    const utf8 = Object.entries({ ...texts, ...meta }).map(
      ([name, text]) => [name.toLowerCase(), toBytes(text)] as const,
    );
    const headers = { ...Object.fromEntries(utf8), 'x-amz-meta-latin1': 'café' };
    const key = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
    const tagging = { 'x-amz-tagging': `${toBytes('Büro')}=B%C3%BCro` };
    await gateway.sendWithToken('PUT', '/files/a', { key, body: 'a', headers: { ...headers, ...tagging } });
    await deliver();
    expect(receiver.records[0]?.s3.object).toMatchObject({
      contentType: texts['content-type'],
      userMetadata: { ...texts, ...meta, 'X-Amz-Meta-Latin1': 'café' },
    });
    for (const method of ['GET', 'HEAD'])
      for (const path of ['/files/a', '/v1/objects/files/a']) {
        const returned = [...(await gateway.sendWithToken(method, path, { key })).headers];
        const renamed = returned.map(([name, value]) => [name.replace('x-dht-meta', 'x-amz-meta'), value] as const);
        expect(Object.fromEntries(renamed)).toMatchObject(headers);
      }
    expect((await gateway.send('GET', '/files/a?tagging')).text).toContain('<Key>Büro</Key><Value>Büro</Value>');
  });

  test("includes the object's standard headers, as MinIO does, unless they are too large", async () => {
    await putRules(toRule('A', [CREATED]));
    const standard = { 'content-type': 'text/plain', 'cache-control': 'no-cache', 'content-language': 'en' };
    const other = { expires: 'Tue, 01 Jan 2030 00:00:00 GMT', 'x-amz-website-redirect-location': '/b' };
    await gateway.send('PUT', '/files/a', { headers: { ...standard, ...other } });
    const large = { 'content-disposition': 'x'.repeat(4_096), 'x-amz-meta-a': 'b' };
    await gateway.send('PUT', '/files/a', { headers: { ...standard, ...large } });
    await deliver();
    expect(receiver.records.map(({ s3 }) => s3.object.userMetadata)).toEqual([
      standard,
      { 'content-type': 'text/plain', 'X-Amz-Meta-A': 'b' },
    ]);
  });

  test('reveals neither the ETag nor the metadata of an SSE-C object', async () => {
    await putRules(toRule('A', [CREATED]));
    const key = Buffer.alloc(32, 1);
    const headers = {
      [`${SSE}-customer-algorithm`]: 'AES256',
      [`${SSE}-customer-key`]: key.toString('base64'),
      [`${SSE}-customer-key-md5`]: hash('md5', key, 'base64'),
      'x-amz-meta-secret': 'a',
    };
    await gateway.send('PUT', '/files/a', { body: 'data', headers });
    await deliver();
    expect(Object.keys(receiver.records[0]?.s3.object ?? {})).toEqual(['key', 'size', 'sequencer']);
  });

  test.each([301, 302, 303, 404, 503])(
    'keeps an event that gets status %i, and serves other webhooks',
    async (status) => {
      await putRules(toRule('A', [CREATED]) + toRule('B', [CREATED]));
      await gateway.send('PUT', '/files/a');
      receiver.getStatus = (path) => (path === '/a' ? status : 200);
      expect(await deliver()).toEqual(['/b s3:ObjectCreated:Put files/a']);
      receiver.getStatus = () => 204;
      expect(await deliver()).toEqual(['/a s3:ObjectCreated:Put files/a']);
    },
  );

  test.each([307, 308])('repeats the POST and its token after status %i', async (status) => {
    await putRules(toRule('A', [CREATED]));
    await gateway.send('PUT', '/files/a');
    receiver.getStatus = (path) => (path === '/c?d' ? 200 : status);
    receiver.getLocation = (path) => (path === '/a' ? 'a/' : `${receiver.url}/c?d#e`);
    expect(await deliver()).toEqual(['/c?d s3:ObjectCreated:Put files/a']);
    expect(receiver.requests[0]?.authorization).toBe(`Bearer ${TOKEN}`);
  });

  test('follows no redirect to another origin, and no loop', async () => {
    const other = await WebhookReceiver.start();
    const errors: (string | null)[] = [];
    await putRules(toRule('A', [CREATED]));
    await gateway.send('PUT', '/files/a');
    receiver.getStatus = () => 307;
    for (const location of [other.url, receiver.url.replace('http', 'https'), 'http://', '/a']) {
      receiver.getLocation = () => location;
      await deliver();
      errors.push(gateway.notifications.getLastError('A'));
    }
    await other.stop();
    expect(other.requests).toEqual([]);
    const failure = `${receiver.url} responded with status 307`;
    const foreign = `${failure}, a redirect to another origin`;
    expect(errors).toEqual([foreign, foreign, foreign, `${failure} after 5 redirects`]);
  });

  test('gives up on a receiver that keeps sending informational responses', async () => {
    await putRules(toRule('A', [CREATED]));
    await gateway.send('PUT', '/files/a');
    receiver.getStatus = () => 102;
    expect(await (await callApi('POST', '/v1/webhooks/A/test', {})).text()).toContain('informational responses');
    receiver.getStatus = () => 200;
    expect(await deliver()).toEqual(['/a s3:ObjectCreated:Put files/a']);
  });

  test('keeps the events of a webhook that is missing', async () => {
    await putRules(toRule('A', [CREATED]));
    await gateway.send('PUT', '/files/a');
    await gateway.store.documents.remove(`${toCollectionPrefix('webhook')}A`, { kind: 'none' });
    expect(await gateway.notifications.targets.exists('A')).toBe(false);
    expect(await deliver()).toEqual([]);
    await callApi('PUT', '/v1/webhooks/A', { endpoint: `${receiver.url}/new` });
    expect(await deliver()).toEqual(['/new s3:ObjectCreated:Put files/a']);
  });

  test('a long backlog of one key gets past a flaky receiver, in order', async () => {
    await putRules(toRule('A', [CREATED]));
    for (let size = 0; size < 40; size++) await gateway.send('PUT', '/files/a', { body: 'x'.repeat(size) });
    let attempts = 0;
    receiver.getStatus = () => (++attempts % 5 === 0 ? 500 : 200);
    for (let round = 0; round < 12; round++) await deliver();
    expect(receiver.records.map(({ s3 }) => s3.object.size)).toEqual([...Array(40).keys()]);
  });
});

describe('ListenBucketNotification', () => {
  const LISTEN = `/files?events=${encodeURIComponent(CREATED)}`;

  async function listen(credential: Credential, query = ''): Promise<AsyncGenerator<EventRecord, void>> {
    const { body, status } = await gateway.sendWithToken('GET', LISTEN + query, { key: toBearer(credential) });
    if (status !== 200 || body === null) throw new Error(`status ${status}`);
    // Locks the body at once. Otherwise fetch cancels it when the response is garbage collected.
    const chunks = body.pipeThrough(new TextDecoderStream());
    return (async function* () {
      for await (const text of chunks)
        for (const line of text.trim().split('\n')) yield* (JSON.parse(line) as { Records: EventRecord[] }).Records;
    })();
  }

  test('streams the selected changes, records nothing before, and ends with the bucket', async () => {
    const bucket = await gateway.store.buckets.get('files');
    await gateway.send('PUT', '/other');
    expect(gateway.store.changeFeed.isRecording(bucket)).toBe(false);
    const events = await listen(ROOT_KEY, '&events=s3:ObjectRemoved:*&prefix=a&ping=1');
    for (const path of ['/other/a', '/files/b', '/files/a'])
      for (const method of ['PUT', 'DELETE']) await gateway.send(method, path);
    for (const eventName of ['s3:ObjectCreated:Put', 's3:ObjectRemoved:Delete'])
      expect((await events.next()).value).toMatchObject({ eventName, s3: { object: { key: 'a' } } });
    await gateway.send('DELETE', '/files');
    expect((await events.next()).done).toBe(true);
  });

  test('does not encode keys, unlike a webhook', async () => {
    const events = await listen(ROOT_KEY);
    await gateway.send('PUT', '/files/a%20b/%C3%BC%2B%2541');
    expect((await events.next()).value).toMatchObject({ s3: { object: { key: 'a b/ü+%41' } } });
  });

  test('omits the changes of another bucket that has a listener', async () => {
    await gateway.send('PUT', '/other');
    const events = await listen(ROOT_KEY);
    await gateway.sendWithToken('GET', LISTEN.replace('files', 'other'), { key: toBearer(ROOT_KEY) });
    for (const path of ['/other/secret', '/files/a']) await gateway.send('PUT', path);
    expect((await events.next()).value).toMatchObject({ s3: { object: { key: 'a' } } });
  });

  test('requires the permission to list the whole bucket', async () => {
    const partial = await gateway.addUser('partial', [{ resource: 'files/a', permissions: ['list', 'read'] }]);
    const writer = await gateway.addUser('writer', [{ resource: 'files/', permissions: ['write'] }]);
    const denied = await gateway.addUser('denied', [{ resource: 'files/', permissions: ['list'] }]);
    const deny = { Effect: 'Deny', Principal: { AWS: 'denied' }, Action: 's3:ListBucket', Resource: '*' };
    await gateway.send('PUT', '/files?policy', { body: JSON.stringify({ Statement: [deny] }) });
    for (const credential of [partial, writer, denied]) await expect(listen(credential)).rejects.toThrow('status 403');
  });

  test('ends when access is revoked', async () => {
    const anna = await gateway.addUser('anna', [{ resource: 'files/', permissions: ['list'] }]);
    const events = await listen(anna);
    await callApi('DELETE', `/v1/keys/${anna.id}`);
    await expect(events.next()).rejects.toThrow('terminated');
  });

  test('accepts the signature of mc watch, which leaves repeated parameters unsorted', async () => {
    const query = 'events=s3%3AObjectRemoved%3A%2A&events=s3%3AObjectCreated%3A%2A';
    const request = { method: 'GET', host: gateway.host, path: '/files', query, body: '', headers: {} };
    const headers = buildSignedHeaders(ROOT_KEY, request);
    expect((await gateway.sendWithToken('GET', `/files?${query}`, { headers })).status).toBe(200);
  });

  test('accepts the bucket events that mc mirror --watch adds, but only next to others', async () => {
    const query = 'events=s3:BucketCreated:*&events=s3:BucketRemoved:*';
    await expect(listen(ROOT_KEY, `&${query}`)).resolves.toBeDefined();
    expect((await gateway.sendWithToken('GET', `/files?${query}`, { key: toBearer(ROOT_KEY) })).status).toBe(400);
  });

  test('limits the listeners of one user', async () => {
    await Promise.all(Array.from({ length: 32 }, () => listen(ROOT_KEY)));
    await expect(listen(ROOT_KEY)).rejects.toThrow('status 503');
  });

  test.each(['/files?events=', '/files?events=s3:Other', `${LISTEN}&ping=0`])('rejects %s', async (target) => {
    expect((await gateway.sendWithToken('GET', target, { key: toBearer(ROOT_KEY) })).status).toBe(400);
  });
});
