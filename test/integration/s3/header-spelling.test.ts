/** Several C clients search a response for the exact text of a header name. */
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { sendRaw } from '../../support/raw-request.ts';
import { NODE_KEY, signRequest } from '../../support/secured-node.ts';
import { HttpFixture } from '../http-fixture.ts';

const CORS =
  '<CORSConfiguration><CORSRule><AllowedOrigin>https://a.test</AllowedOrigin><AllowedMethod>GET</AllowedMethod>' +
  '</CORSRule></CORSConfiguration>';

let fixture: HttpFixture;

async function listHeaders(method: string, target: string, body = '', headers = {}): Promise<string[]> {
  const { headerText } = await sendRaw(fixture.port, signRequest(method, target, body, headers));
  return [...headerText.matchAll(/^([\w-]+):/gm)].map(([, name = '']) => name);
}

beforeEach(async () => {
  fixture = await HttpFixture.start({ rootKey: NODE_KEY });
  await listHeaders('PUT', '/files');
  await listHeaders('PUT', '/files?cors', CORS);
  const stored = {
    'cache-control': 'no-cache',
    'content-disposition': 'inline',
    'content-encoding': 'gzip',
    'content-language': 'en',
    'content-type': 'text/plain',
    expires: 'Fri, 01 Jan 2100 00:00:00 GMT',
    'x-amz-meta-source': 'web',
  };
  await listHeaders('PUT', '/files/a', 'text', stored);
});
afterEach(() => fixture.stop());

test.each<[string, string, object, string[]]>([
  ['PUT', '/other', {}, ['Location']],
  ['PUT', '/files/b', {}, ['ETag', 'Content-Length']],
  ['HEAD', '/files/a', {}, ['ETag', 'Last-Modified', 'Content-Length', 'Content-Type', 'x-amz-meta-source']],
  ['GET', '/files/a', { range: 'bytes=1-' }, ['Accept-Ranges', 'Content-Range', 'Content-Encoding', 'Expires']],
  ['GET', '/files/a', { 'if-none-match': '*' }, ['ETag', 'Cache-Control']],
  ['GET', '/files/a', { origin: 'https://a.test' }, ['Access-Control-Allow-Origin', 'Vary']],
  ['GET', '/files/missing', {}, ['Content-Type', 'Content-Length', 'x-amz-request-id']],
])('%s %s with %j spells its headers as AWS does', async (method, target, headers, expected) => {
  const names = await listHeaders(method, target, '', headers);
  expect(names).toEqual(expect.arrayContaining(expected));
  expect(names.filter((name) => /^(?!x-amz-)[a-z]/.test(name))).toEqual([]);
});
