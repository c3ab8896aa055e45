/** Requests that are cheap to send must not monopolize the event loop. */
import { connect } from 'node:net';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { SAXParser } from 'sax';
import { RequestContext } from '../../../src/api/http/request/request-context.ts';
import type { Policy } from '../../../src/iam/access/policy.ts';
import { PromMeter } from '../../../src/platform/metrics/prom-meter.ts';
import { buildCostlyPolicy } from '../../support/costly-policies.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { HttpFixture } from '../http-fixture.ts';
import { FakeNode } from '../fake-node.ts';

const SCRAPES = 40;
let gateway: S3Gateway;

beforeAll(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/files');
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => gateway.stop());

async function expectCoalescedScrapes(scrape: () => Promise<Response>): Promise<void> {
  let renders = 0;
  const render = jest.spyOn(PromMeter.prototype, 'text').mockImplementation(() => Promise.resolve(String(++renders)));
  const read = async (): Promise<number> => Number(await (await scrape()).text());
  await Promise.all(Array.from({ length: SCRAPES }, read));
  expect(renders).toBeLessThan(SCRAPES / 2);
  const before = renders;
  expect(await read()).toBe(before + 1);
  render.mockRejectedValueOnce(new Error('render failed'));
  expect((await scrape()).status).toBe(500);
  expect(await read()).toBe(before + 2);
}

test('concurrent scrapes of the admin port are coalesced, and a later scrape gets fresh metrics', async () => {
  const fixture = await HttpFixture.start();
  await expectCoalescedScrapes(() => fixture.fetchAdmin('/metrics')).finally(() => fixture.stop());
});

test('concurrent cluster health checks are coalesced', async () => {
  const evaluate = jest.spyOn(FakeNode.prototype, 'clusterHealth');
  const fixture = await HttpFixture.start({ service: new FakeNode() });
  await Promise.all(Array.from({ length: SCRAPES }, async () => (await fixture.fetchAdmin('/healthz/cluster')).text()));
  await fixture.stop();
  expect(evaluate).toHaveBeenCalled();
  expect(evaluate.mock.calls.length).toBeLessThan(SCRAPES / 2);
});

/** Spies on the XML parser. The returned function reports the most characters parsed in one event-loop tick. */
function watchParser(): () => number {
  const { write } = SAXParser.prototype as { write: (this: SAXParser, chunk: unknown) => SAXParser };
  let charsInTick = 0;
  let maxChars = 0;
  jest.spyOn(SAXParser.prototype, 'write').mockImplementation(function (this: SAXParser, chunk) {
    const text = typeof chunk === 'string' ? chunk : '';
    if (charsInTick === 0) setImmediate(() => (charsInTick = 0));
    maxChars = Math.max(maxChars, (charsInTick += text.length));
    return write.call(this, chunk);
  });
  return () => maxChars;
}

test('DeleteObjects yields to the event loop while parsing 1000 XML-escaped keys', async () => {
  const getMaxCharsPerTick = watchParser();
  const objects = Array.from({ length: 1000 }, (_, i) => `<Object><Key>${i}${'&#65;'.repeat(200)}</Key></Object>`);
  const response = await gateway.send('POST', '/files?delete', { body: `<Delete>${objects.join('')}</Delete>` });
  expect(response.text.match(/<Deleted><Key>\d+A{200}</g)).toHaveLength(1000);
  expect(getMaxCharsPerTick()).toBeLessThan(200_000);
}, 20_000);

test.each([
  ['POST', '/files/a?uploadId=1', 'CompleteMultipartUpload'],
  ['PUT', '/files?lifecycle', 'LifecycleConfiguration'],
  ['PUT', '/files?acl', 'AccessControlPolicy'],
])('%s %s yields to the event loop while parsing its body', async (method, path, root) => {
  const getMaxCharsPerTick = watchParser();
  const response = await gateway.send(method, path, { body: `<${root}>${'&#65;'.repeat(100_000)}</${root}>` });
  expect(response.text).toContain('must not contain text');
  expect(getMaxCharsPerTick()).toBeLessThan(200_000);
});

test.each([
  { bucket: 'searches', element: 'NotResource', keys: [...Array.from({ length: 25 }, (_, i) => `*aab${i}*`), 'a*'] },
  { bucket: 'wildcards', element: 'Resource', keys: [`other/${'*'.repeat(9000)}`] },
])('lifecycle rules share one CPU budget for a Deny with many $bucket', async ({ bucket, element, keys }) => {
  const credential = await gateway.addUser(bucket, [], true);
  const resources = keys.map((key) => `arn:aws:s3:::${bucket}/${key}`);
  const Statement = [{ Effect: 'Deny', Principal: '*', Action: 's3:DeleteObject', [element]: resources }];
  await gateway.send('PUT', `/${bucket}`, { credential });
  await gateway.send('PUT', `/${bucket}?policy`, { credential, body: JSON.stringify({ Statement }) });
  const put = async (ruleCount: number): Promise<string | null> => {
    const filter = `<Filter><Prefix>${'a'.repeat(300)}</Prefix></Filter>`;
    const rule = `<Rule><Status>Enabled</Status>${filter}<Expiration><Days>1</Days></Expiration></Rule>`;
    const body = `<LifecycleConfiguration>${rule.repeat(ruleCount)}</LifecycleConfiguration>`;
    return (await gateway.send('PUT', `/${bucket}?lifecycle`, { credential, body })).code;
  };
  expect([await put(10), await put(1000)]).toEqual([null, 'AccessDenied']);
});

const DELETE_BODY = `<Delete>${'<Object><Key>a</Key><VersionId>null</VersionId></Object>'.repeat(50)}</Delete>`;

test('DeleteObjects parses each policy once, although other policies evict them between its keys', async () => {
  await gateway.addUser('evicted', [], true);
  const policy = buildCostlyPolicy(0, 'evicted');
  const credential = await gateway.identities.createKey('evicted', { credential: null, expiresMs: null, policy });
  await gateway.send('PUT', '/evicted', { credential });
  await gateway.send('PUT', '/evicted?policy', { credential, body: buildCostlyPolicy(0, 'evicted', 'evicted') });
  const { authorizer, buckets } = gateway.store;
  const authorize = authorizer.authorize.bind(authorizer);
  const parsed = new Set<Policy | null | undefined>();
  let evictions = 0;
  jest.spyOn(authorizer, 'authorize').mockImplementation(async (query, bucket, key) => {
    parsed.add(bucket.access.policy);
    if (query.principal.kind === 'user') parsed.add(query.principal.sessionPolicies?.[0]?.policy);
    for (let i = 0; i < 15; i++) void gateway.identities.createLimit(String(evictions++).padEnd(20_000)).policy;
    await buckets.findUncached('evicted');
    return await authorize(query, bucket, key);
  });
  const headers = { 'x-amz-bypass-governance-retention': 'true' };
  const response = await gateway.send('POST', '/evicted?delete', { credential, headers, body: DELETE_BODY });
  expect(response.text.match(/<Deleted>/g)).toHaveLength(50);
  expect(parsed.size).toBe(2);
});

test.each([
  ['POST /files?delete', DELETE_BODY],
  ['GET /v1/users', ''],
  ['GET /v1/objects', ''],
  ['GET /files', ''],
  ['GET /files?versions', ''],
  ['GET /files?uploads', ''],
  ['POST /v1/config/export', ''],
])('%s stops reading records when its client disconnects', async (route, body) => {
  const { registers, store } = gateway;
  const handlers = jest.spyOn(RequestContext.prototype, 'runHandler');
  const socket = connect(Number(gateway.host.split(':')[1]), '127.0.0.1').on('error', () => undefined);
  const disconnect = async (): Promise<void> => {
    const { res } = handlers.mock.contexts[0] as RequestContext;
    socket.resetAndDestroy();
    await new Promise<void>((resolve) => res.once('close', resolve));
  };
  const deleteVersion = store.objects.deleteVersion.bind(store.objects);
  let readCount = 0;
  // The listing never ends, and the client leaves during the third read.
  const count = async (): Promise<void> => {
    if (++readCount === 3) await disconnect();
    if (readCount > 40) throw new Error('The request is still running.');
  };
  if (body !== '')
    jest
      .spyOn(store.objects, 'deleteVersion')
      .mockImplementation((...args) => count().then(() => deleteVersion(...args)));
  else
    jest.spyOn(registers, 'list').mockImplementation(async () => {
      await count();
      return { kind: 'page', objects: [], commonPrefixes: [], cursor: 'more' };
    });
  const authorization = `Authorization: Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}`;
  const headers = `Host: x\r\n${authorization}\r\nContent-Length: ${body.length}`;
  socket.write(`${route} HTTP/1.1\r\n${headers}\r\n\r\n${body}`);
  while (handlers.mock.results.length === 0) await new Promise(setImmediate);
  await Promise.allSettled([handlers.mock.results[0]?.value]);
  expect(readCount).toBe(3);
});
