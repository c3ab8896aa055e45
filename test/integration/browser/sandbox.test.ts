/** The exemption of a bucket from the sandbox, and what an exempt page must not be able to use. */
import { afterEach, expect, jest, test } from '@jest/globals';
import { DhtError } from '../../../src/common/domain/errors/error-catalog.ts';
import { Documents } from '../../../src/documents/documents.ts';
import { Buckets } from '../../../src/model/buckets/buckets.ts';
import { sendRaw, type RawResponse } from '../../support/raw-request.ts';
import { NODE_KEY, signRequest } from '../../support/secured-node.ts';
import { buildPresignedQuery } from '../../support/sign-request.ts';
import { HttpFixture } from '../http-fixture.ts';

type Headers = Record<string, string>;

const HOST = 's3.example.com';
const STATEMENT = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::files/*' };
const BROWSER = { 'user-agent': 'Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/140.0' };
const NO_QUORUM = new DhtError('DHT_ERR_NO_QUORUM', 'no quorum');
const BASIC = { authorization: `Basic ${btoa(`${NODE_KEY.id}:${NODE_KEY.secret}`)}` };

// Mutants apply only to a node that runs in this process.
let fixture: HttpFixture;
afterEach(() => fixture.stop());

const get = (port: number, target: string, headers: Headers = {}): Promise<RawResponse> =>
  sendRaw(port, { method: 'GET', target, headers: { host: HOST, ...headers } });
const presign = (path: string, parameters: Headers = {}, key = NODE_KEY): string =>
  `${path}?${buildPresignedQuery(key, { method: 'GET', host: HOST, path }, parameters)}`;

function isSandboxed({ status, headerText }: RawResponse): boolean {
  expect(status).toBeLessThan(400);
  return /^Content-Security-Policy: sandbox/m.test(headerText);
}

test('only the listed hosts lose the sandbox, and their pages get no credentials', async () => {
  fixture = await HttpFixture.start({ rootKey: NODE_KEY, allowedHosts: [HOST] });
  const ports = { gateway: fixture.port, admin: fixture.adminPort, console: fixture.consolePort };
  const send = (method: string, target: string, body = '') => sendRaw(ports.gateway, signRequest(method, target, body));
  await send('PUT', '/files');
  const exempt = (...exemptHosts: string[]) =>
    send('PUT', '/v1/buckets/files/sandbox', JSON.stringify({ exemptHosts }));
  const page = (target = '/files/a', headers: Headers = {}) => get(ports.gateway, target, headers).then(isSandboxed);
  await send('PUT', '/files?policy', JSON.stringify({ Statement: [STATEMENT] }));
  await send('PUT', '/other');
  for (const path of ['/files/a', '/other/a'])
    await sendRaw(ports.gateway, signRequest('PUT', path, 'page', { 'content-type': 'text/plain' }));
  expect(await page()).toBe(true);
  for (const invalid of ['*', 'https://a', 'a/b', '']) expect((await exempt(invalid)).status).toBe(400);
  expect((await exempt('S3.example.com:443')).status).toBe(204);
  // The console must know of the host before a page runs there.
  const write = jest.spyOn(Documents.prototype, 'write').mockRejectedValue(NO_QUORUM);
  const isSandboxedWithoutRecord = await page().finally(() => write.mockRestore());
  expect(isSandboxedWithoutRecord).toBe(true);

  const pdf = { 'response-content-type': 'application/pdf', 'response-content-disposition': 'inline' };
  for (const target of ['/files/a', '/v1/objects/files/a', presign('/files/a'), presign('/files/a', pdf)])
    expect([target, await page(target)]).toEqual([target, false]);
  expect(await page('/files/a', { host: `${HOST}:9000` })).toBe(true);
  expect(await page('/v1/objects/files/a', { host: 'localhost' })).toBe(true);
  expect(await page(presign('/other/a'))).toBe(true);
  expect(await page(presign('/files/a', { 'response-content-type': 'text/html' }))).toBe(true);
  expect(await page(presign('/files/a', { 'response-content-disposition': 'inline' }))).toBe(true);
  expect((await get(ports.gateway, '/files/a', { 'service-worker': 'script' })).status).toBe(403);

  for (const fromPage of [BROWSER, { 'sec-fetch-site': 'same-origin' }]) {
    expect((await get(ports.gateway, '/v1/users', fromPage)).headerText).toMatch(/^WWW-Authenticate: Bearer\r?$/m);
    expect((await get(ports.gateway, '/v1/users', fromPage)).headerText).not.toContain('Basic');
    for (const target of ['/v1/users', '/other/a'])
      expect((await get(ports.gateway, target, { ...BASIC, ...fromPage })).status).toBe(403);
  }
  const typed = await get(ports.gateway, '/other/a', { ...BASIC, ...BROWSER, 'sec-fetch-site': 'none' });
  expect([typed.status, /^Vary: sec-fetch-site/m.test(typed.headerText)]).toEqual([200, true]);
  const fromAllowedHost = { ...BASIC, host: 'localhost', origin: `https://${HOST}` };
  expect((await get(ports.admin, '/v1/ring', fromAllowedHost)).status).toBe(403);

  const body = JSON.stringify({ accessKey: NODE_KEY.id, secretKey: NODE_KEY.secret });
  const host = 'console.example.com';
  const headers = { host, 'x-console': '1', 'content-type': 'application/json' };
  const signIn = (more: Headers = {}) =>
    sendRaw(ports.console, { method: 'POST', target: '/session', headers: { ...headers, ...more }, body });
  const cookie = /^set-cookie: ([^;]+)/m.exec((await signIn()).headerText)?.[1] ?? '';
  expect(isSandboxed(await get(ports.console, '/gateway/files/a', { host, cookie }))).toBe(true);
  expect((await get(ports.console, '/gateway/v1/users', { host, cookie: `${cookie}; ${cookie}` })).status).toBe(401);
  const ownHost = { target: '/gateway/v1/buckets/files/sandbox', body: JSON.stringify({ exemptHosts: [host] }) };
  for (const viaProxy of [{}, { host: 'upstream', origin: `https://${host}` }]) {
    const request = { method: 'PUT', headers: { ...headers, cookie, ...viaProxy }, ...ownHost };
    expect((await sendRaw(ports.console, request)).status).toBe(409);
  }
  expect((await exempt(`localhost:${ports.console}`)).status).toBe(409);

  // A proxy serves the console under the exempt host, and either passes or rewrites the Host header.
  expect((await get(ports.console, '/gateway/v1/users', { cookie })).status).toBe(401);
  expect((await signIn({ host: HOST })).status).toBe(403);
  expect((await signIn({ host: `localhost:${ports.console}`, origin: `https://${HOST}` })).status).toBe(403);
  expect((await get(ports.console, '/')).headerText).toContain('cross-origin-opener-policy: same-origin');

  // A page can stay open or cached after its exemption has ended.
  const getStatus = async (name: string) =>
    (await get(ports.console, '/gateway/v1/users', { host: name, cookie })).status;
  await exempt(host);
  expect(await page('/files/a', { host })).toBe(false);
  expect(await getStatus(host)).toBe(401);
  await exempt();
  expect(await page('/files/a', { host })).toBe(true);
  for (const name of [HOST, host, 'Console.example.com:443']) expect(await getStatus(name)).not.toBe(200);
  expect([await getStatus(`${host}.`), (await signIn()).status]).toEqual([200, 403]);
}, 60_000);

test('a link to audio, video or a PDF has no sandbox, but one to anything that can run scripts has', async () => {
  fixture = await HttpFixture.start({ rootKey: NODE_KEY, allowedHosts: [HOST] });
  await sendRaw(fixture.port, signRequest('PUT', '/files'));
  const media = ['audio/mpeg', 'video/mp4; codecs=avc1', 'video/webm;codecs=vp8,opus', 'Application/PDF'];
  const pages = [
    'text/html',
    'image/svg+xml',
    'text/xml',
    'video/x+xml',
    'video/mp4;a=b, text/html',
    'video/webm;codecs=vp8,opus,text/html',
    'video/webm;codecs="vp8,opus";a=b,image/svg+xml',
    'application/pdfx',
  ];
  for (const type of [...media, ...pages]) {
    await sendRaw(fixture.port, signRequest('PUT', '/files/a', 'data', { 'content-type': type }));
    expect([type, isSandboxed(await get(fixture.port, presign('/files/a')))]).toEqual([type, pages.includes(type)]);
    for (const override of ['text/html', ''])
      expect(isSandboxed(await get(fixture.port, presign('/files/a', { 'response-content-type': override })))).toBe(
        true,
      );
  }
  // The browser may have cached the same bytes as a page, whose policy a 304 would replace.
  const target = presign('/files/a', { 'response-content-type': 'application/pdf' });
  const { status, headerText } = await get(fixture.port, target, { 'if-none-match': '*' });
  expect([status, headerText.includes('Content-Security-Policy')]).toEqual([304, false]);
});

test('a console behind a proxy works while no bucket can be read', async () => {
  fixture = await HttpFixture.start({ rootKey: NODE_KEY });
  await sendRaw(fixture.port, signRequest('PUT', '/files'));
  const find = jest.spyOn(Buckets.prototype, 'find').mockRejectedValue(NO_QUORUM);
  const body = JSON.stringify({ accessKey: NODE_KEY.id, secretKey: NODE_KEY.secret });
  const headers = { host: HOST, 'x-console': '1', 'content-type': 'application/json' };
  const { status } = await sendRaw(fixture.consolePort, { method: 'POST', target: '/session', headers, body });
  find.mockRestore();
  expect(status).toBe(200);
}, 60_000);

test('an open node refuses an exemption, and lets only trusted origins embed its objects', async () => {
  fixture = await HttpFixture.start({ allowedHosts: [HOST] });
  const { port } = fixture;
  const put = (target: string, body = '') => sendRaw(port, { method: 'PUT', target, body, headers: { host: HOST } });
  await put('/files');
  await put('/files/a', 'page');
  expect((await put('/v1/buckets/files/sandbox', JSON.stringify({ exemptHosts: [HOST] }))).status).toBe(409);
  const target = presign('/files/a', {}, { id: 'any', secret: 'any' });
  expect((await get(port, target)).headerText).toContain('Cross-Origin-Resource-Policy: same-origin');
  const trusted = await get(port, target, { referer: `http://${HOST}:3000/` });
  expect(trusted.headerText).toContain('Cross-Origin-Resource-Policy: cross-origin');
}, 60_000);
