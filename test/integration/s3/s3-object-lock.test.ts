/** Object Lock and other protections through the S3 API. Source: S3 User Guide, "Locking objects with Object Lock". */
import { afterAll, beforeAll, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { createHash } from 'node:crypto';
import type { WallMs } from '../../../src/common/domain/instant.ts';
import { BUCKET_PREFIX } from '../../../src/documents/reserved-names.ts';
import type { Credential } from '../../../src/iam/identity/identities.ts';
import type { ObjectProtection } from '../../../src/model/records/object-version.ts';
import { DAY_MS } from '../../../src/model/buckets/lifecycle-rules.ts';
import { authorizeOwner, createTestObjectStore } from '../../support/object-model-factory.ts';
import { ROOT_KEY, S3Gateway, type S3Response, type SignedRequestInit } from '../../support/s3-gateway.ts';

const NOW = Date.now();
const BYPASS = { 'x-amz-bypass-governance-retention': 'true' };
const LEGAL_HOLD = { 'x-amz-object-lock-legal-hold': 'ON' };
const formatDateInDays = (days: number): string => new Date(NOW + days * DAY_MS).toISOString();
const retentionHeaders = (mode: string) => ({
  'x-amz-object-lock-mode': mode,
  'x-amz-object-lock-retain-until-date': formatDateInDays(2),
});
const retentionXml = (mode: string, days: number): string =>
  `<Retention><Mode>${mode}</Mode><RetainUntilDate>${formatDateInDays(days)}</RetainUntilDate></Retention>`;
const lockXml = (rule = ''): string =>
  `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>${rule}</ObjectLockConfiguration>`;

let gateway: S3Gateway;
/** A user who may delete versions and set retention, but may not bypass governance mode. */
let user: Credential;
let bucket: string;
let bucketCount = 0;

function send(method: string, target: string, { body = '', ...init }: SignedRequestInit = {}): Promise<S3Response> {
  const digest = body === '' ? {} : { 'content-md5': createHash('md5').update(body).digest('base64') };
  return gateway.send(method, `/${bucket}${target}`, { ...init, body, headers: { ...digest, ...init.headers } });
}

async function expectOk(method: string, target: string, init: SignedRequestInit = {}): Promise<S3Response> {
  const response = await send(method, target, init);
  expect([response.code, response.status < 300]).toEqual([null, true]);
  return response;
}

async function put(headers: Record<string, string> = {}): Promise<string> {
  return String((await expectOk('PUT', '/a', { headers, body: 'data' })).headers['x-amz-version-id']);
}

async function exists(versionId: string): Promise<boolean> {
  return (await send('HEAD', `/a?versionId=${versionId}`)).status === 200;
}

async function setProtection(protection: Partial<ObjectProtection>): Promise<void> {
  const update = { event: 'ObjectRetention:Put', change: () => protection } as const;
  await gateway.store.objects.updateProtection(authorizeOwner(bucket, 'a'), null, update);
}

beforeAll(async () => {
  gateway = await S3Gateway.start();
  user = await gateway.addUser('anna');
});
afterAll(() => gateway.stop());
beforeEach(async () => {
  bucket = `locked-${++bucketCount}`;
  await expectOk('PUT', '', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
  const statement = {
    Effect: 'Allow',
    Principal: { AWS: 'arn:aws:iam:::user/anna' },
    Action: ['s3:DeleteObjectVersion', 's3:PutObjectRetention', 's3:PutObject'],
    Resource: `arn:aws:s3:::${bucket}/*`,
  };
  await expectOk('PUT', '?policy', { body: JSON.stringify({ Version: '2012-10-17', Statement: [statement] }) });
});

describe.each<readonly [string, (versionId: string, init: SignedRequestInit) => Promise<S3Response>]>([
  ['DeleteObject', (versionId, init) => send('DELETE', `/a?versionId=${versionId}`, init)],
  [
    'DeleteObjects',
    (versionId, init) => {
      const body = `<Delete><Object><Key>a</Key><VersionId>${versionId}</VersionId></Object></Delete>`;
      return send('POST', '?delete', { ...init, body });
    },
  ],
])('%s', (_operation, deleteVersion) => {
  test.each<readonly [string, Record<string, string>, Record<string, string>, 'root' | 'user', boolean]>([
    ['deletes an unlocked version', {}, {}, 'user', true],
    [
      'cannot delete under COMPLIANCE retention, even with a bypass',
      retentionHeaders('COMPLIANCE'),
      BYPASS,
      'root',
      false,
    ],
    ['cannot delete under a legal hold, even with a bypass', LEGAL_HOLD, BYPASS, 'root', false],
    ['cannot delete under GOVERNANCE retention without a bypass', retentionHeaders('GOVERNANCE'), {}, 'root', false],
    [
      'cannot delete under GOVERNANCE retention if the bypass is "false"',
      retentionHeaders('GOVERNANCE'),
      { 'x-amz-bypass-governance-retention': 'false' },
      'root',
      false,
    ],
    [
      'cannot delete under GOVERNANCE retention without the bypass permission',
      retentionHeaders('GOVERNANCE'),
      BYPASS,
      'user',
      false,
    ],
    ['deletes under GOVERNANCE retention with a bypass', retentionHeaders('GOVERNANCE'), BYPASS, 'root', true],
  ])('%s', async (_name, lock, headers, caller, isDeleted) => {
    const credential = caller === 'root' ? ROOT_KEY : user;
    for (const versionId of [await put(lock), await put(lock)]) {
      const { text } = await deleteVersion(versionId, { headers, credential });
      expect([text.includes('<Code>AccessDenied<'), await exists(versionId)]).toEqual([!isDeleted, !isDeleted]);
    }
  });
});

test('DELETE and PUT through the /v1 API preserve a locked version', async () => {
  const versionId = await put(LEGAL_HOLD);
  const key = `${ROOT_KEY.id}:${ROOT_KEY.secret}`;
  expect((await gateway.sendWithToken('PUT', `/v1/objects/${bucket}/a`, { key, body: 'new' })).ok).toBe(true);
  expect((await gateway.sendWithToken('DELETE', `/v1/objects/${bucket}/a`, { key })).ok).toBe(true);
  expect(await exists(versionId)).toBe(true);
});

describe('PutObjectRetention', () => {
  test.each<readonly [string, string, string, Record<string, string>, string | null]>([
    ['extends', 'COMPLIANCE', retentionXml('COMPLIANCE', 3), {}, null],
    ['cannot shorten', 'COMPLIANCE', retentionXml('COMPLIANCE', 1), BYPASS, 'AccessDenied'],
    ['cannot weaken', 'COMPLIANCE', retentionXml('GOVERNANCE', 3), BYPASS, 'AccessDenied'],
    ['cannot remove', 'COMPLIANCE', '<Retention/>', BYPASS, 'AccessDenied'],
    ['needs a bypass to shorten', 'GOVERNANCE', retentionXml('GOVERNANCE', 1), {}, 'AccessDenied'],
    ['needs a bypass to remove', 'GOVERNANCE', '<Retention/>', {}, 'AccessDenied'],
    ['with a bypass, removes', 'GOVERNANCE', '<Retention/>', BYPASS, null],
  ])('%s %s retention', async (_name, mode, body, headers, code) => {
    await put(retentionHeaders(mode));
    expect((await send('PUT', '/a?retention', { body, headers })).code).toBe(code);
    expect((await send('GET', '/a?retention')).text.includes(formatDateInDays(2))).toBe(code !== null);
  });

  test('rejects a bypass without the permission', async () => {
    await put(retentionHeaders('GOVERNANCE'));
    const shorten = { body: retentionXml('GOVERNANCE', 1), headers: BYPASS, credential: user };
    expect((await send('PUT', '/a?retention', shorten)).code).toBe('AccessDenied');
    await expectOk('PUT', '/a?retention', { body: retentionXml('GOVERNANCE', 3), credential: user });
  });

  test('replaces an expired retention period', async () => {
    await put();
    await setProtection({ retention: { mode: 'COMPLIANCE', untilMs: NOW - 1 } });
    await expectOk('PUT', '/a?retention', { body: retentionXml('GOVERNANCE', 1) });
  });
});

test('PutObjectLegalHold protects the specified version until the hold is removed', async () => {
  const [versionId] = [await put(), await put()];
  for (const [status, code] of [
    ['ON', 'AccessDenied'],
    ['OFF', null],
  ] as const) {
    const body = `<LegalHold><Status>${status}</Status></LegalHold>`;
    await expectOk('PUT', `/a?legal-hold&versionId=${versionId}`, { body });
    expect((await send('DELETE', `/a?versionId=${versionId}`)).code).toBe(code);
  }
});

describe('bucket configuration', () => {
  test('applies the default retention to versions without explicit retention, but not to delete markers', async () => {
    const rule = '<Rule><DefaultRetention><Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule>';
    await expectOk('PUT', '?object-lock', { body: lockXml(rule) });
    expect((await send('DELETE', `/a?versionId=${await put()}`)).code).toBe('AccessDenied');
    await put(retentionHeaders('COMPLIANCE'));
    expect((await send('GET', '/a?retention')).text).toContain(
      `<Mode>COMPLIANCE</Mode><RetainUntilDate>${formatDateInDays(2)}`,
    );
    const marker = String((await expectOk('DELETE', '/a')).headers['x-amz-version-id']);
    await expectOk('DELETE', `/a?versionId=${marker}`);
  });

  test('cannot suspend versioning', async () => {
    const body = '<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>';
    expect((await send('PUT', '?versioning', { body })).code).toBe('InvalidBucketState');
  });

  test('must enable versioning and Object Lock before a version can be locked', async () => {
    bucket += '-unversioned';
    await expectOk('PUT', '');
    await put();
    const responses = [
      await send('PUT', '?object-lock', { body: lockXml() }),
      await send('PUT', '/a', { headers: LEGAL_HOLD, body: 'data' }),
      await send('PUT', '/a?retention', { body: retentionXml('COMPLIANCE', 1) }),
      await send('PUT', '/a?legal-hold', { body: '<LegalHold><Status>ON</Status></LegalHold>' }),
    ];
    expect(responses.map(({ code }) => code)).toEqual([
      'InvalidBucketState',
      ...Array<string>(3).fill('InvalidRequest'),
    ]);
  });
});

test('CopyObject inherits content headers and user metadata, but no lock or storage class', async () => {
  const inherited = { 'cache-control': 'no-store', 'content-language': 'de', 'x-amz-meta-color': 'red' };
  await put({ ...inherited, ...retentionHeaders('COMPLIANCE'), ...LEGAL_HOLD, 'x-amz-storage-class': 'GLACIER' });
  await expectOk('PUT', '/copy', { headers: { 'x-amz-copy-source': `${bucket}/a`, 'cache-control': 'ignored' } });
  const { headers } = await expectOk('HEAD', '/copy');
  expect(headers).toMatchObject(inherited);
  expect(Object.keys(headers).filter((name) => /object-lock|storage-class/.test(name))).toEqual([]);
});

test.each([
  ['DELETE', '', ''],
  ['PUT', '?tagging', '<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>'],
  ['PUT', '?object-lock', lockXml()],
])('%s /bucket%s does not apply to a bucket that is re-created after authorization', async (method, query, body) => {
  const { registers, store } = gateway;
  const peer = createTestObjectStore(registers, 'peer');
  let reads = 0;
  registers.beforeOperation = async (operation, name) => {
    // The first read is for authorization.
    if (operation !== 'get' || name !== BUCKET_PREFIX + bucket || ++reads !== 2) return;
    await peer.buckets.delete(bucket);
    registers.nowMs += 1;
    await peer.buckets.create(bucket, { owner: 'anna', versioning: 'enabled' }, false);
  };
  expect((await send(method, query, { body })).code).toBe('NoSuchBucket');
  expect(await store.buckets.findUncached(bucket)).toMatchObject({ owner: 'anna', tags: [], objectLock: null });
});

test("a peer's fast clock rejects no retention date while the clocks are split", async () => {
  const timestamp = jest.spyOn(gateway.store.clusterTime, 'getTimestamp');
  timestamp.mockReturnValue((NOW + 730 * DAY_MS) as WallMs);
  try {
    await put(retentionHeaders('GOVERNANCE'));
    await expectOk('PUT', '/a?retention', { body: retentionXml('GOVERNANCE', 3) });
  } finally {
    timestamp.mockRestore();
  }
});

test('DeleteObjects deletes the versions of a key oldest first, so that none becomes current again', async () => {
  const ids = [await put(), await put(), await put()];
  const objects = ids.map((id) => `<Object><Key>a</Key><VersionId>${id}</VersionId></Object>`);
  const { text } = await send('POST', '?delete', { body: `<Delete>${objects.toReversed().join('')}</Delete>` });
  expect(text.match(/(?<=<Deleted><Key>a<\/Key><VersionId>)\w+/g)).toEqual(ids);
});
