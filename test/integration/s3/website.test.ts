/** The website API, and the endpoint of a node whose gateway trusts every client. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { sendRaw, type RawRequest } from '../../support/raw-request.ts';
import { HttpFixture } from '../http-fixture.ts';

const xml = (name: string, ...content: string[]): string => `<${name}>${content.join('')}</${name}>`;
const INDEX = xml('IndexDocument', xml('Suffix', 'index.html'));
const errorDocument = (key: string): string => xml('ErrorDocument', xml('Key', key));
const rule = (condition: string, redirect: string): string =>
  xml('RoutingRule', condition && xml('Condition', condition), xml('Redirect', redirect));
const rules = (...list: string[]): string => INDEX + xml('RoutingRules', ...list);
const REDIRECT_ALL = xml('RedirectAllRequestsTo', xml('HostName', 'example.org'), xml('Protocol', 'https'));

let fixture: HttpFixture;
let siteCount = 0;

beforeAll(async () => {
  fixture = await HttpFixture.start();
});
afterAll(() => fixture.stop());

const callS3 = (method: string, target: string, body = '', headers = {}) =>
  sendRaw(fixture.port, { method, target, body, headers: { host: 'localhost', ...headers } });

async function put(target: string, body = '', headers = {}): Promise<void> {
  const { status, text } = await callS3('PUT', target, body, headers);
  if (status >= 300) throw new Error(text);
}

/** Each page holds its own key. By default, the policy makes everything public except keys that contain "private". */
async function createSite(configuration: string, keys: string[] = [], statements: object[] | null = null) {
  const name = `site-${++siteCount}`;
  const arn = `arn:aws:s3:::${name}`;
  await put(`/${name}`);
  await put(`/${name}?website`, xml('WebsiteConfiguration', configuration));
  const defaults = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: `${arn}/*` };
  const Statement = (statements ?? [{}, { Effect: 'Deny', Resource: `${arn}/*private*` }]).map((statement) => ({
    ...defaults,
    ...statement,
  }));
  if (Statement.length > 0) await put(`/${name}?policy`, JSON.stringify({ Statement }).replaceAll('BUCKET', arn));
  for (const key of keys) await put(`/${name}/${encodeURI(key)}`, `page ${key}`);
  const send = (target: string, headers: RawRequest['headers'] = {}, method = 'GET') =>
    sendRaw(fixture.websitePort, { method, target, headers: { host: `${name}.web.test:8081`, ...headers } });
  /** Returns the status, followed by the location, the error code of the built-in page, or the body. */
  const get = async (...request: Parameters<typeof send>): Promise<string> => {
    const { status, headerText, text } = await send(...request);
    return `${status} ${/^location: (.*)/im.exec(headerText)?.[1] ?? /<li>Code: (\w+)/.exec(text)?.[1] ?? text}`;
  };
  return { name, send, get };
}

describe('the configuration', () => {
  test('is read back, and deleting it ends the site', async () => {
    const configuration = INDEX + errorDocument('e.html');
    const { name, get } = await createSite(configuration, ['index.html']);
    expect((await callS3('GET', `/${name}?website`)).text).toContain(configuration);
    expect((await callS3('DELETE', `/${name}?website`)).status).toBe(204);
    expect((await callS3('GET', `/${name}?website`)).code).toBe('NoSuchWebsiteConfiguration');
    expect(await get('/index.html')).toBe('404 NoSuchWebsiteConfiguration');
  });

  const redirect = xml('ReplaceKeyWith', 'a');
  test.each([
    ['no index document', 'InvalidArgument', errorDocument('a')],
    ['a slash in the suffix', 'InvalidArgument', xml('IndexDocument', xml('Suffix', 'a/b'))],
    ['RedirectAllRequestsTo and an index', 'InvalidArgument', REDIRECT_ALL + INDEX],
    ['a line break in a host', 'InvalidArgument', rules(rule('', xml('HostName', 'a&#13;&#10;b: c')))],
    ['another protocol', 'InvalidRequest', rules(rule('', xml('Protocol', 'javascript')))],
    ['both replacements', 'InvalidRequest', rules(rule('', redirect + xml('ReplaceKeyPrefixWith', 'b')))],
    ['the redirect code 200', 'InvalidRequest', rules(rule('', xml('HttpRedirectCode', '200')))],
    ['the error code 301', 'InvalidRequest', rules(rule(xml('HttpErrorCodeReturnedEquals', '301'), redirect))],
    ['an empty redirect', 'InvalidRequest', rules(rule('', ''))],
    ['51 rules', 'MalformedXML', rules(rule('', redirect).repeat(51))],
  ])('is rejected with %s', async (_name, code, configuration) => {
    const { name } = await createSite(INDEX);
    expect((await callS3('PUT', `/${name}?website`, xml('WebsiteConfiguration', configuration))).code).toBe(code);
  });
});

describe('pages', () => {
  let site: Awaited<ReturnType<typeof createSite>>;
  beforeAll(async () => {
    const folders = ['', 'docs/', 'private/', '/evil.example/', '\\evil.example/', 'a\r\nb/'];
    site = await createSite(INDEX, [...folders.map((folder) => `${folder}index.html`), 'v1/buckets']);
  });

  test.each([
    ['/', '200 page index.html'],
    ['/docs/', '200 page docs/index.html'],
    ['/docs?a=b', '302 /docs/?a=b'],
    ['/missing', '404 NoSuchKey'],
    ['/private/', '403 AccessDenied'],
    ['/private', '403 AccessDenied'],
    ['//evil.example', '302 /%2Fevil.example/'],
    ['/\\evil.example', '302 /%5Cevil.example/'],
    ['/a%0D%0Ab', '302 /a%0D%0Ab/'],
    ['/%ff', '400 InvalidURI'],
    ['/v1/buckets', '200 page v1/buckets'],
    ['/?list-type=2&policy&versionId=x&response-content-type=a/b&%ff', '200 page index.html'],
  ])('GET %s gives %s', async (target, expected) => expect(await site.get(target)).toBe(expected));

  test.each(['PUT', 'POST', 'DELETE'])('%s is not allowed', async (method) => {
    expect(await site.get('/index.html', {}, method)).toBe('405 MethodNotAllowed');
  });

  test('ranges, conditions and HEAD work as in GetObject', async () => {
    expect(await site.get('/', { range: 'bytes=0-3' })).toBe('206 page');
    expect(await site.get('/', { 'if-none-match': '*' })).toBe('304 ');
    expect(await site.get('/', {}, 'HEAD')).toBe('200 ');
  });

  test('a page has no sandbox', async () => {
    expect((await site.send('/')).headerText).not.toMatch(/content-security-policy/i);
  });

  test('invalid credentials are ignored', async () => {
    expect(await site.get('/', { authorization: 'AWS4-HMAC-SHA256 x' })).toBe('200 page index.html');
  });

  test('the built-in error page escapes the request', async () => {
    const { text } = await site.send('/<script>"');
    expect(text).toContain('Key: &#60;script&#62;&#34;');
    expect(text).not.toContain('<script');
  });

  test('requests are counted, and a denial is audited', async () => {
    await site.get('/private/');
    expect(JSON.parse(fixture.auditLines.at(-1) ?? '')).toMatchObject({
      ...{ operation: 'WebsiteRequest', bucket: site.name, key: 'private/index.html' },
      ...{ user: null, decision: 'deny' },
    });
    const series = 'dht_gateway_operations_total{op="WebsiteRequest",result="4xx"}';
    expect(await fixture.readMetric(series)).toBeGreaterThan(0);
  });

  test.each([
    ['/other', '301 /other'],
    ['https://example.org/a b', '301 https://example.org/a%20b'],
    ['javascript:alert(1)', '200 body'],
  ])('the redirect location %s gives %s', async (location, expected) => {
    await put(`/${site.name}/moved`, 'body', { 'x-amz-website-redirect-location': location });
    expect(await site.get('/moved')).toBe(expected);
  });

  test('a redirect that is too long once encoded is an error', async () => {
    await put(`/${site.name}/far`, '', { 'x-amz-website-redirect-location': `/${'a '.repeat(5000)}a` });
    expect(await site.get('/far')).toBe('400 InvalidRequest');
  });

  test.each([
    ['AES256', '200 body'],
    ['aws:kms', '400 InvalidRequest'],
  ])('an object that is encrypted with %s gives %s', async (algorithm, expected) => {
    await put(`/${site.name}/encrypted`, 'body', { 'x-amz-server-side-encryption': algorithm });
    expect(await site.get('/encrypted')).toBe(expected);
  });

  test('an SSE-C object is not served, even with its key', async () => {
    const prefix = 'x-amz-server-side-encryption-customer';
    const headers = {
      [`${prefix}-algorithm`]: 'AES256',
      [`${prefix}-key`]: Buffer.alloc(32).toString('base64'),
      [`${prefix}-key-md5`]: 'cLyPS3KoaSFGi/joRB3OUQ==',
    };
    await put(`/${site.name}/customer`, 'body', headers);
    expect(await site.get('/customer', headers)).toBe('400 InvalidRequest');
  });

  test("preflight requests follow the bucket's CORS rules", async () => {
    const preflight = { origin: 'https://app.example', 'access-control-request-method': 'GET' };
    expect(await site.get('/', preflight, 'OPTIONS')).toBe('403 AccessForbidden');
    const corsRule = xml('CORSRule', xml('AllowedOrigin', '*'), xml('AllowedMethod', 'GET'));
    await put(`/${site.name}?cors`, xml('CORSConfiguration', corsRule));
    expect((await site.send('/', preflight, 'OPTIONS')).headerText).toMatch(/ 200 .*Allow-Origin: \*/s);
  });
});

describe('access', () => {
  test("the gateway's trust in a local client does not apply", async () => {
    const { name, get } = await createSite(INDEX, ['index.html'], []);
    expect((await callS3('GET', `/${name}/index.html`)).status).toBe(200);
    expect([await get('/'), await get('/missing')]).toEqual(['403 AccessDenied', '403 AccessDenied']);
  });

  test('an ACL publishes nothing', async () => {
    const { name, get } = await createSite(INDEX, [], []);
    await put(`/${name}/index.html`, 'page', { 'x-amz-acl': 'public-read' });
    expect(await get('/')).toBe('403 AccessDenied');
  });

  test.each(['ObjectWriter', 'BucketOwnerEnforced'])('ListBucket reveals a missing key with %s', async (mode) => {
    const { name, get } = await createSite(INDEX, ['a'], [{ Action: 's3:ListBucket', Resource: 'BUCKET' }]);
    await put(`/${name}?ownershipControls`, xml('OwnershipControls', xml('Rule', xml('ObjectOwnership', mode))));
    expect([await get('/a'), await get('/b')]).toEqual(['403 AccessDenied', '404 NoSuchKey']);
  });

  test("the policy's conditions apply", async () => {
    const { get } = await createSite(INDEX, ['a'], [{ Condition: { StringEquals: { 'aws:Referer': 'friend' } } }]);
    expect([await get('/a'), await get('/a', { referer: 'friend' })]).toEqual(['403 AccessDenied', '200 page a']);
  });

  test('Block Public Access applies', async () => {
    const { name, get } = await createSite(INDEX, ['a']);
    await put(
      `/${name}?publicAccessBlock`,
      xml('PublicAccessBlockConfiguration', xml('RestrictPublicBuckets', 'true')),
    );
    expect(await get('/a')).toBe('403 AccessDenied');
  });

  test.each([
    ['www.example.org', 200],
    ['own.example', 404],
    ['photos.s3.test', 404],
    ['app.localhost', 404],
    ['localhost', 404],
  ])('the bucket %s gives %d under its own name', async (host, status) => {
    await put(`/${host}`);
    await put(`/${host}?website`, xml('WebsiteConfiguration', INDEX));
    const Statement = { Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: `arn:aws:s3:::${host}/*` };
    await put(`/${host}?policy`, JSON.stringify({ Statement }));
    await put(`/${host}/index.html`, 'page');
    const headers = { host: `${host.toUpperCase()}.:8081` };
    expect((await sendRaw(fixture.websitePort, { method: 'GET', target: '/', headers })).status).toBe(status);
  });

  test("the console is not served under a site's name", async () => {
    const request = { method: 'GET', target: '/', headers: { host: 'site-1.web.test:9080' } };
    expect((await sendRaw(fixture.consolePort, request)).code).toBe('DHT_ERR_CROSS_SITE');
  });
});

describe('the error document', () => {
  test('is sent whole, with the original status', async () => {
    const { get } = await createSite(INDEX + errorDocument('e.html'), ['e.html']);
    expect(await get('/a/b', { range: 'bytes=0-1', 'if-none-match': '*' })).toBe('404 page e.html');
    expect(await get('/private')).toBe('403 page e.html');
  });

  test('must be allowed by the policy, like the index document of a folder', async () => {
    const { get } = await createSite(
      INDEX + errorDocument('e.html'),
      ['e.html', 'a/index.html'],
      [{ Resource: 'BUCKET/a' }],
    );
    expect(await get('/a')).toBe('404 NoSuchKey');
  });

  test('may be a redirect', async () => {
    const { name, get } = await createSite(INDEX + errorDocument('e.html'));
    await put(`/${name}/e.html`, '', { 'x-amz-website-redirect-location': '/help/' });
    expect(await get('/a')).toBe('301 /help/');
  });

  test.each(['private.html', 'missing.html'])('%s is replaced by the built-in page', async (key) => {
    const { get } = await createSite(INDEX + errorDocument(key), ['private.html']);
    expect(await get('/a')).toBe('404 NoSuchKey');
  });
});

describe('redirects', () => {
  test('RedirectAllRequestsTo keeps the path and the query', async () => {
    const { get } = await createSite(REDIRECT_ALL, [], []);
    expect(await get('/a%20b/c?d=e')).toBe('301 https://example.org/a%20b/c?d=e');
  });

  const prefix = (text: string): string => xml('KeyPrefixEquals', text);
  const notFound = xml('HttpErrorCodeReturnedEquals', '404');
  const configuration = rules(
    rule(prefix('app/') + notFound, xml('ReplaceKeyPrefixWith', '#!/') + xml('HttpRedirectCode', '302')),
    rule(prefix('old/'), xml('ReplaceKeyPrefixWith', 'new/')),
    rule(prefix('old/shadowed'), xml('ReplaceKeyWith', 'never')),
    rule(prefix('strip/'), xml('ReplaceKeyPrefixWith', '')),
    rule(prefix('gone'), xml('ReplaceKeyWith', 'ü&#10;.html') + xml('Protocol', 'https')),
    rule(notFound, xml('HostName', 'origin.example')),
  );
  let site: Awaited<ReturnType<typeof createSite>>;
  beforeAll(async () => {
    site = await createSite(configuration, ['app/a', 'old/a']);
  });

  test.each([
    ['/app/a', '200 page app/a'],
    ['/app/b', '302 /#!/b'],
    ['/app/private', '403 AccessDenied'],
    ['/old/a', '301 /new/a'],
    ['/old/shadowed%3F', '301 /new/shadowed%3F'],
    ['/old/..%2F..%2Fevil/a', '301 /new/..%2F..%2Fevil/a'],
    ['/old%2F..', '301 /new%2F..'],
    ['/old/.../.a/b..', '301 /new/.../.a/b..'],
    ['/strip/.%2F%2Fevil.example', '301 /.%2F/evil.example'],
    ['/strip//evil.example', '301 /%2Fevil.example'],
    ['/strip/%09/evil.example', '301 /%09/evil.example'],
    ['/gone/a', '301 https://SITE.web.test:8081/%C3%BC%0A.html'],
    ['/other', '301 http://origin.example/other'],
  ])('GET %s gives %s', async (target, expected) => {
    expect(await site.get(target)).toBe(expected.replace('SITE', site.name));
  });
});
