/** What each API returns before the node has started. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { listOperations, toPath } from '../../support/operations.ts';
import { buildSignedHeaders } from '../../support/sign-request.ts';
import { HttpFixture } from '../http-fixture.ts';

const ROOT_KEY = { id: 'rootkey', secret: 'root-secret' };
const AS_ROOT = { authorization: `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}` };

let fixture: HttpFixture;

beforeAll(async () => {
  fixture = await HttpFixture.start({ rootKey: ROOT_KEY });
  fixture.isStarted = false;
});
afterAll(() => fixture.stop());

async function send(port: number, method: string, path: string, headers = {}): Promise<[number, string]> {
  const response = await fetch(`http://127.0.0.1:${port}${path}`, { method, headers });
  return [response.status, await response.text()];
}

test.each([
  { api: 'S3', method: 'PUT', path: '/bucket/key', body: /<Error><Code>ServiceUnavailable<.*was not applied/ },
  { api: 'STS', method: 'POST', path: '/?Action=AssumeRole', body: /<ErrorResponse.*<Code>ServiceUnavailable</ },
  { api: '/v1 objects', method: 'PUT', path: '/v1/objects/a', body: /"DHT_ERR_NOT_READY".*"outcome":"not-applied"/ },
  { api: 'MinIO admin', method: 'GET', path: '/minio/admin/v3/info', body: /"Code":"\w+".*The node is starting/ },
])('$api returns 503 in its own error format', async ({ method, path, body }) => {
  const request = { method, host: `127.0.0.1:${fixture.port}`, path: path.split('?')[0] ?? '' };
  const response = await send(fixture.port, method, path, buildSignedHeaders(ROOT_KEY, request));
  expect(response).toEqual([503, expect.stringMatching(body)]);
});

test('only health checks, metrics and API descriptions bypass the gate', async () => {
  const served: string[] = [];
  const ports = { gateway: fixture.port, admin: fixture.adminPort };
  for (const name of ['gateway', 'admin'] as const)
    for (const operation of listOperations(name).filter(({ method }) => method !== 'HEAD')) {
      const [, body] = await send(ports[name], operation.method, toPath(operation), AS_ROOT);
      if (!body.includes('"detail":"The node is starting')) served.push(operation.path);
    }
  expect(served).toEqual(expect.arrayContaining(['/livez', '/readyz', '/metrics']));
  const expected = /^\/(\w+z(\/\w+)?|metrics|minio\/v2\/metrics\/cluster|v1\/openapi\.json)$/;
  expect(served.filter((path) => !expected.test(path))).toEqual([]);
});

test('only a viewer learns what the node is waiting for', async () => {
  expect(await send(fixture.adminPort, 'GET', '/v1/ring', AS_ROOT)).toEqual([503, expect.stringContaining('node-2')]);
  expect(await send(fixture.port, 'GET', '/bucket/key')).toEqual([503, expect.not.stringContaining('node-2')]);
});
