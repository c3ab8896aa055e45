/** Each API has its own error format, and none may show the address of a node to an anonymous client. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { RequestContext } from '../../../src/api/http/request/request-context.ts';
import { DhtError, ERRORS, type ErrorCode } from '../../../src/common/domain/errors/error-catalog.ts';
import { Objects } from '../../../src/model/objects/objects.ts';
import { buildPresignedQuery, buildSignedHeaders } from '../../support/sign-request.ts';
import { HttpFixture } from '../http-fixture.ts';

const ROOT_KEY = { id: 'rootkey', secret: 'root-secret' };
const AS_ROOT = { authorization: `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}` };
const DETAIL = 'no reply from node-2.internal:7400';
const REDACTED = 'no reply from [address]';

let fixture: HttpFixture;
let failure: { readonly code: ErrorCode; readonly detail: string };

const getHost = (): string => `127.0.0.1:${fixture.port}`;
const send = async (target: string, init: RequestInit = {}, port = fixture.port): Promise<string> =>
  await (await fetch(`http://127.0.0.1:${port}${target}`, init)).text();
const fail = (): never => {
  throw new DhtError(failure.code, failure.detail);
};
const failAfterAuthentication = (): unknown =>
  jest.spyOn(RequestContext.prototype, 'requireStarted').mockImplementation(fail);

beforeAll(async () => {
  fixture = await HttpFixture.start({ rootKey: ROOT_KEY });
  const statement = { Effect: 'Allow', Principal: '*', Action: 's3:*', Resource: 'arn:aws:s3:::photos/*' };
  await send('/photos', { method: 'PUT', headers: AS_ROOT });
  await send('/photos?policy', { method: 'PUT', headers: AS_ROOT, body: JSON.stringify({ Statement: [statement] }) });
});
afterAll(() => fixture.stop());
beforeEach(() => {
  failure = { code: 'DHT_ERR_NOT_READY', detail: DETAIL };
});
afterEach(() => void jest.restoreAllMocks());

describe.each([
  { code: 'DHT_ERR_NOT_READY', detail: DETAIL, expected: REDACTED },
  // No pattern can recognize a bare host name.
  { code: 'DHT_ERR_NO_QUORUM', detail: 'cannot resolve dht3', expected: ERRORS.DHT_ERR_NO_QUORUM.title },
] as const)('with $code,', ({ code, detail, expected }) => {
  beforeEach(() => {
    failure = { code, detail };
  });

  function expectRedacted(response: string): void {
    expect(response).toContain(expected);
    expect(response).not.toMatch(/node-2|dht3/);
  }

  test.each([
    ['S3', 'GET', '/photos/a'],
    ['/v1', 'GET', '/v1/objects/photos/a'],
    ['STS', 'POST', '/?Version=2011-06-15&Action=AssumeRoleWithWebIdentity&WebIdentityToken=a.b.c'],
  ])('%s hides addresses from an anonymous client', async (_api, method, target) => {
    failAfterAuthentication();
    expectRedacted(await send(target, { method }));
  });

  test('S3 hides addresses from the holder of a presigned URL', async () => {
    failAfterAuthentication();
    const query = buildPresignedQuery(ROOT_KEY, { method: 'GET', host: getHost(), path: '/photos/a' });
    expectRedacted(await send(`/photos/a?${query}`));
  });

  test('DeleteObjects hides addresses in the error of a key', async () => {
    jest.spyOn(Objects.prototype, 'delete').mockImplementation(fail);
    const body = '<Delete><Object><Key>a</Key></Object></Delete>';
    expectRedacted(await send('/photos?delete', { method: 'POST', body }));
  });

  test.each(['/v1/users', '/minio/admin/v3/list-users'])('%s hides addresses until a key is verified', async (path) => {
    jest.spyOn(fixture.identities, 'findKey').mockImplementation(fail);
    const request = { method: 'GET', host: getHost(), path, body: Buffer.alloc(0) };
    const headers = buildSignedHeaders({ id: 'unknown', secret: 'guessed' }, request) as Record<string, string>;
    expectRedacted(await send(path, { headers }));
  });
});

test.each(['/readyz', '/startupz', '/healthz/cluster'])('%s hides addresses', async (path) => {
  fixture.node.health = { isOk: false, reason: DETAIL };
  expect(await send(path, {}, fixture.adminPort)).toContain(REDACTED);
});

test('S3 still tells an anonymous client the outcome of a failed write', async () => {
  failure = { code: 'DHT_ERR_NO_QUORUM', detail: DETAIL };
  failAfterAuthentication();
  expect(await send('/photos/a', { method: 'PUT', body: 'a' })).toContain('was not applied');
});

test('a client with an access key sees addresses', async () => {
  failure = { code: 'DHT_ERR_NO_QUORUM', detail: DETAIL };
  failAfterAuthentication();
  expect(await send('/photos/a', { headers: AS_ROOT })).toContain(DETAIL);
});

test('the receipt of a write names no node to an anonymous client', async () => {
  const receipt: unknown = JSON.parse(await send('/v1/objects/photos/a', { method: 'PUT', body: 'a' }));
  expect(receipt).toMatchObject({ owner: '[address]', replicas: [{ node: '[address]', durable: true }] });
});

test('the receipt of a write names the nodes to a client with an access key', async () => {
  expect(await send('/v1/objects/photos/a', { method: 'PUT', body: 'a', headers: AS_ROOT })).not.toContain('[address]');
});
