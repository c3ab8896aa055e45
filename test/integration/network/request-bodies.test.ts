/** What holds for every request body, from any caller: its digests are verified, and a timeout gets a response. */
import { hash } from 'node:crypto';
import { afterEach, describe, expect, test } from '@jest/globals';
import { encodeForm, encodeRequest, FORM_TYPE, sendRaw, type RawRequest } from '../../support/raw-request.ts';
import { buildPresignedQuery } from '../../support/sign-request.ts';
import { HttpFixture } from '../http-fixture.ts';

const ROOT = { id: 'root', secret: 'secret-of-the-root-key' };
const BEARER = { authorization: `Bearer ${ROOT.id}:${ROOT.secret}` };
const FORM = { 'content-type': FORM_TYPE };
const LARGE = 'x'.repeat(300_000);
const LARGE_FORM = encodeForm([['key', 'a']], 'f', LARGE);
const SHA256 = 'x-amz-content-sha256';

let fixture: HttpFixture;
afterEach(() => fixture.stop());

function build(line: string, body: string, headers: RawRequest['headers'] = {}): RawRequest {
  const [method = '', target = ''] = line.split(' ');
  return { method, target, body, headers: { host: 'localhost', ...headers } };
}

async function send(...request: Parameters<typeof build>): Promise<string | null> {
  const { status, code } = await sendRaw(fixture.port, build(...request));
  return status >= 200 && status < 300 ? 'accepted' : code;
}

async function start(options: Parameters<typeof HttpFixture.start>[0]): Promise<void> {
  fixture = await HttpFixture.start(options);
  const Statement = [{ Effect: 'Allow', Principal: '*', Action: 's3:*', Resource: 'arn:aws:s3:::public/*' }];
  await send('PUT /public', '', BEARER);
  await send('PUT /public?policy', JSON.stringify({ Version: '2012-10-17', Statement }), BEARER);
}

describe.each([
  ['an anonymous client', { rootKey: ROOT }, {}],
  ['a bearer token', { rootKey: ROOT }, BEARER],
  ['a node without authentication', {}, {}],
])('digests are verified for %s', (_caller, options, credentials) => {
  test.each([
    ['a small object', 'PUT /public/a', 'x', {}],
    ['a large object', 'PUT /public/a', LARGE, {}],
    ['a form', 'POST /public', LARGE_FORM, FORM],
    ['a document', 'POST /public?delete', '<Delete><Object><Key>a</Key></Object></Delete>', {}],
    ['/v1', 'PUT /v1/objects/public/a', LARGE, {}],
  ])('in %s', async (_name, line, body, headers) => {
    await start(options);
    const sendWith = (digests: object) => send(line, body, { ...credentials, ...headers, ...digests });
    expect(await sendWith({ [SHA256]: hash('sha256', 'other') })).toMatch(/mismatch/i);
    expect(await sendWith({ [SHA256]: 'malformed' })).toMatch(/invalid/i);
    expect(await sendWith({ 'content-md5': hash('md5', 'other', 'base64') })).toMatch(/digest/i);
    expect(await sendWith({ 'x-amz-checksum-sha1': hash('sha1', 'other', 'base64') })).toMatch(/BadDigest|INVALID/);
    expect(await send('GET /public/a', '', BEARER)).toBe('NoSuchKey');
    const correct = { [SHA256]: hash('sha256', body), 'content-md5': hash('md5', body, 'base64') };
    expect(await sendWith(correct)).toBe('accepted');
  });
});

test('a hash is verified beside a presigned URL, in a form field and for a JSON operation', async () => {
  await start({ rootKey: ROOT });
  await fixture.identities.saveUser({ name: 'anna', grants: [], mayCreateBuckets: false, roles: [] }, 'create');
  const target = { method: 'PUT', host: 'localhost', path: '/public/a' };
  const line = `PUT /public/a?${buildPresignedQuery(ROOT, target, { 'X-Amz-Content-Sha256': 'UNSIGNED-PAYLOAD' })}`;
  const sendAll = async (headers: Readonly<Record<string, string>>): Promise<unknown> => [
    await send(line, '{}', headers),
    await send('POST /public', encodeForm(Object.entries({ key: 'a', ...headers }), 'f', '{}'), FORM),
    await send('POST /v1/users/anna/keys', '{}', { ...BEARER, ...headers }),
  ];
  const mismatch = 'XAmzContentSHA256Mismatch';
  expect(await sendAll({ [SHA256]: hash('sha256', 'other') })).toEqual([mismatch, mismatch, 'DHT_ERR_REQUEST_INVALID']);
  expect(await sendAll({ [SHA256]: hash('sha256', '{}') })).toEqual(['accepted', 'accepted', 'accepted']);
});

test('a digest is verified in a /v1 form part, and rejected in a /v1 trailer or an unsigned query', async () => {
  await start({ rootKey: ROOT });
  const sendPart = (content: string): Promise<string | null> => {
    const form = encodeForm([], 'a').replace('\r\n', `\r\nContent-MD5: ${hash('md5', content, 'base64')}\r\n`);
    return send('POST /v1/objects?prefix=public/', form, { ...FORM, ...BEARER });
  };
  expect(await sendPart('other')).toBe('DHT_ERR_DIGEST_MISMATCH');
  expect(await send('PUT /v1/objects/public/a', 'x', { trailer: 'Content-Digest' })).toBe('DHT_ERR_REQUEST_INVALID');
  expect(await send('PUT /public/a?Content-MD5=x', 'x')).toBe('InvalidArgument');
  expect(await send('GET /public/a', '', BEARER)).toBe('NoSuchKey');
  expect(await sendPart('x')).toBe('accepted');
});

test('a form whose redirect is too long once encoded stores nothing', async () => {
  await start({ rootKey: ROOT });
  const form = encodeForm(Object.entries({ key: 'a', success_action_redirect: `http://a/${'<'.repeat(7000)}` }));
  expect(await send('POST /public', form, FORM)).toBe('InvalidArgument');
  expect(await send('GET /public/a', '', BEARER)).toBe('NoSuchKey');
});

test.each([
  ['a small object', 'PUT /public/a', 'x'.repeat(100), {}],
  ['a large object', 'PUT /public/a', LARGE, {}],
  [
    'an aws-chunked body',
    'PUT /public/a',
    `fffff\r\n${LARGE}`,
    { [SHA256]: 'STREAMING-UNSIGNED-PAYLOAD-TRAILER', 'x-amz-decoded-content-length': '1048575' },
  ],
  ['the fields of a form', 'POST /public', encodeForm([['key', 'a']]), FORM],
  ['the file of a form', 'POST /public', LARGE_FORM, FORM],
  ['a document', 'POST /public?delete', 'x'.repeat(100), {}],
  ['an STS form', 'POST /?Action=GetCallerIdentity', 'x'.repeat(100), {}],
  ['the file of a /v1 form', 'POST /v1/objects?prefix=public/', encodeForm([], 'a', LARGE), { ...FORM, ...BEARER }],
  ['a JSON operation', 'PUT /v1/buckets/public/quota', 'x'.repeat(100), BEARER],
])('a client that stalls in %s gets a timeout error and is disconnected', async (_name, line, body, headers) => {
  await start({ rootKey: ROOT, progress: { intervalMs: 50, sentBytesMin: 1, stalledChecksMax: 3 } });
  const request = encodeRequest(build(line, body, headers))
    .toString()
    .replace('connection:close\r\n', '');
  const expected = line.includes('/v1/') ? /^HTTP\/1.1 408 / : /^HTTP\/1.1 400 [^]*<Code>RequestTimeout</;
  expect(await fixture.sendRaw(request.slice(0, -50))).toMatch(expected);
  expect(await send('GET /public/a', '', BEARER)).toBe('NoSuchKey');
});
