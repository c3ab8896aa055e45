/** Authorization through the S3 API: ownership, ACLs, policy conditions, Block Public Access and backup clients. */
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import type { UserPermission } from '../../../src/common/domain/identity/permissions.ts';
import { BUCKET_PREFIX } from '../../../src/documents/reserved-names.ts';
import type { ObjectModel } from '../../../src/model/object-model.ts';
import type { ObjectProtection } from '../../../src/model/records/object-version.ts';
import { authorizeOwner, createTestObjectStore } from '../../support/object-model-factory.ts';
import { ROOT_KEY, S3Gateway, type S3Response } from '../../support/s3-gateway.ts';
import { buildPut } from '../../support/store-fixture.ts';

type Headers = Readonly<Record<string, string>>;
type Client = (method: string, target: string, headers?: Headers, body?: string) => Promise<S3Response>;

const OBJECTS_ARN = 'arn:aws:s3:::files/*';
const COPY_HEADER = { 'x-amz-copy-source': '/files/a' };
const PUBLIC_ACL = { 'x-amz-acl': 'public-read' };
const TAGGING_HEADER = { 'x-amz-tagging': 'keep=yes' };
const BYPASS_HEADER = { 'x-amz-bypass-governance-retention': 'true' };
const GOVERNANCE_RETENTION = {
  'x-amz-object-lock-mode': 'GOVERNANCE',
  'x-amz-object-lock-retain-until-date': '2099-01-01T00:00:00Z',
};

let gateway: S3Gateway;

const createClient =
  (name: string): Client =>
  (method, target, headers = {}, body = '') => {
    const credential = name === 'root' ? ROOT_KEY : { id: `${name}-key`, secret: `secret-of-the-${name}-key` };
    return gateway.send(method, target, { credential, headers, body });
  };
/** Olga owns the bucket "files". Anna and Ben start without any access. */
const [root, olga, anna, ben] = [createClient('root'), createClient('olga'), createClient('anna'), createClient('ben')];

/** Returns the S3 error code, or "ok". */
async function awaitResult(pending: Promise<S3Response>): Promise<string> {
  const { status, code } = await pending;
  return code ?? (status < 300 ? 'ok' : String(status));
}

async function expectOk(pending: Promise<S3Response>): Promise<S3Response> {
  const response = await pending;
  expect(response.code ?? response.status).toBeLessThan(300);
  return response;
}

async function expectDenied(pending: Promise<S3Response>): Promise<void> {
  expect(await awaitResult(pending)).toBe('AccessDenied');
}

const getAnonymousStatus = async (target: string): Promise<number> =>
  (await gateway.sendWithToken('HEAD', target)).status;

function grant(name: string, ...permissions: readonly UserPermission[]): Promise<unknown> {
  const grants = permissions.length === 0 ? [] : [{ resource: 'files/', permissions }];
  return gateway.identities.saveUser({ name, grants, mayCreateBuckets: false, roles: [] }, 'any');
}

const allow = (Action: string | readonly string[], elements: object = {}): object => ({
  Effect: 'Allow',
  Principal: { AWS: 'arn:aws:iam:::user/ben' },
  Action,
  Resource: OBJECTS_ARN,
  ...elements,
});
const deny = (Action: string | readonly string[], elements: object = {}): object =>
  allow(Action, { Effect: 'Deny', Principal: '*', ...elements });
const condition = (operator: string, key: string, value: unknown): object => ({
  Condition: { [operator]: { [key]: value } },
});
const putPolicy = (...Statement: readonly object[]): Promise<S3Response> =>
  olga('PUT', '/files?policy', {}, JSON.stringify({ Version: '2012-10-17', Statement }));

const buildTaggingXml = (value: string): string =>
  `<Tagging><TagSet><Tag><Key>keep</Key><Value>${value}</Value></Tag></TagSet></Tagging>`;
const buildRetentionXml = (mode: string, until = '2099-01-01T00:00:00Z'): string =>
  `<Retention><Mode>${mode}</Mode><RetainUntilDate>${until}</RetainUntilDate></Retention>`;
const aclDocument = (grantee: string, type = 'CanonicalUser', owner = ''): string =>
  `<AccessControlPolicy><Owner>${owner && `<ID>${owner}</ID>`}</Owner><AccessControlList><Grant>` +
  `<Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="${type}">${grantee}</Grantee>` +
  '<Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>';

function blockPublicAccess(setting: string): Promise<S3Response> {
  const body = `<PublicAccessBlockConfiguration><${setting}>true</${setting}></PublicAccessBlockConfiguration>`;
  return expectOk(olga('PUT', '/files?publicAccessBlock', {}, body));
}

const configureBucket = (settings: object): Promise<void> => gateway.store.buckets.update('files', () => settings);
const enableObjectLock = (): Promise<void> => configureBucket({ versioning: 'enabled', objectLock: { default: null } });

const getUserId = async (name: string): Promise<string> => (await gateway.identities.findUser(name))?.id ?? '';

async function getOwner(key: string): Promise<string | undefined> {
  return /<Owner><ID>\w+<\/ID><DisplayName>([^<]*)/.exec((await expectOk(root('GET', `/files/${key}?acl`))).text)?.[1];
}

async function createUpload(client: Client, key: string, headers: Headers = {}): Promise<string> {
  const { text } = await expectOk(client('POST', `/files/${key}?uploads`, headers));
  return `/files/${key}?uploadId=${/<UploadId>(\w+)/.exec(text)?.[1] ?? ''}`;
}

/** Uploads one part and returns the body of CompleteMultipartUpload. */
async function uploadPart(client: Client, upload: string): Promise<string> {
  const { etag = '' } = (await expectOk(client('PUT', `${upload}&partNumber=1`, {}, 'x'))).headers;
  const part = `<Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>`;
  return `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`;
}

async function postForm(fields: Headers, user?: string): Promise<number> {
  const body = new FormData();
  for (const [name, value] of Object.entries(fields)) body.set(name, value);
  body.set('file', new Blob(['x']), 'x');
  const key = user === undefined ? {} : { key: `${user}-key:secret-of-the-${user}-key` };
  const response = await gateway.sendWithToken('POST', '/files', { body, ...key });
  await response.arrayBuffer();
  return response.status;
}

/** Returns another node. The gateway's own node would queue a concurrent write behind the paused one. */
const createPeer = (): ObjectModel => createTestObjectStore(gateway.registers, 'peer');

/** Stores "files/a" directly, bypassing the gateway. */
async function storeObject(protection: Partial<ObjectProtection>): Promise<void> {
  await createPeer().objects.put(authorizeOwner('files', 'a'), buildPut('x', protection));
}

/** Runs `concurrentAction` once, just before the nth key-value `operation` on `storageKey`. */
function injectBefore(operation: string, storageKey: string, concurrentAction: () => Promise<unknown>, nth = 1): void {
  let count = 0;
  gateway.registers.beforeOperation = async (kind, name) => {
    if (kind === operation && name === storageKey && ++count === nth) await concurrentAction();
  };
}

beforeEach(async () => {
  gateway = await S3Gateway.start();
  await gateway.addUser('olga', [], true);
  for (const name of ['anna', 'ben']) await gateway.addUser(name);
  await expectOk(olga('PUT', '/files'));
  await expectOk(olga('PUT', '/files/a', {}, 'x'));
});
afterEach(() => gateway.stop());

describe('object ownership', () => {
  test('revoking a grant also revokes access to the objects that the user wrote', async () => {
    await grant('anna', 'read', 'write');
    await expectOk(anna('PUT', '/files/put'));
    await expectOk(anna('PUT', '/files/private', { 'x-amz-acl': 'private' }));
    await expectOk(anna('PUT', '/files/shared', { 'x-amz-acl': 'bucket-owner-full-control' }));
    await expectOk(anna('PUT', '/files/copy', COPY_HEADER));
    await expectOk(anna('PUT', '/v1/objects/files/v1'));
    expect(await postForm({ key: 'form' }, 'anna')).toBe(204);
    const upload = await createUpload(anna, 'multipart', { 'x-amz-acl': 'private' });
    await expectOk(anna('POST', upload, {}, await uploadPart(anna, upload)));
    const keys = ['put', 'private', 'shared', 'copy', 'v1', 'form', 'multipart'];
    for (const key of keys) await expectDenied(anna('PUT', `/files/${key}?acl`, PUBLIC_ACL));
    await grant('anna');
    for (const key of keys) {
      expect(await getOwner(key)).toBe('olga');
      await expectDenied(anna('GET', `/files/${key}`));
    }
  });

  test('setting a canned ACL with the "administer" permission gives that user no lasting access', async () => {
    await grant('anna', 'administer');
    for (const target of ['/files?acl', '/files/a?acl'])
      await expectOk(anna('PUT', target, { 'x-amz-acl': 'private' }));
    await grant('anna');
    for (const target of ['/files', '/files/a']) await expectDenied(anna('GET', target));
  });

  test('objects written by an administrator belong to the bucket owner', async () => {
    await expectOk(root('PUT', '/files/b'));
    expect(await getOwner('b')).toBe('olga');
  });

  test.each([
    ['ACL', () => olga('PUT', '/files?acl', { 'x-amz-grant-write': 'id=ben' })],
    ['policy', () => putPolicy(allow('s3:PutObject'))],
  ])('a writer authorized by the bucket %s owns its objects', async (_source, authorize) => {
    await expectOk(authorize());
    await expectOk(ben('PUT', '/files/b'));
    await configureBucket({ acl: null, policy: null });
    await expectOk(ben('GET', '/files/b'));
    await expectDenied(anna('GET', '/files/b'));
    await configureBucket({ ownership: 'BucketOwnerEnforced' });
    await expectDenied(ben('GET', '/files/b'));
    expect(await getOwner('b')).toBe('olga');
  });

  test('ownership controls give new objects to the bucket owner', async () => {
    await expectOk(putPolicy(allow('s3:PutObject')));
    await configureBucket({ ownership: 'BucketOwnerEnforced' });
    await expectOk(ben('PUT', '/files/enforced'));
    await configureBucket({ ownership: 'BucketOwnerPreferred' });
    await expectOk(ben('PUT', '/files/preferred', { 'x-amz-acl': 'bucket-owner-full-control' }));
    await expectOk(ben('PUT', '/files/kept'));
    expect(await Promise.all(['enforced', 'preferred', 'kept'].map(getOwner))).toEqual(['olga', 'olga', 'ben']);
  });

  test('for an object stored by release 0.2, the writer has access only while it has write permission', async () => {
    const owner = await getUserId('ben');
    await storeObject({ owner, acl: [{ grantee: { user: owner }, permission: 'FULL_CONTROL' }] });
    await grant('ben', 'write');
    await expectDenied(ben('GET', '/files/a'));
    await expectDenied(ben('PUT', '/files/a?acl', PUBLIC_ACL));
    await expectOk(
      putPolicy(allow('s3:PutObject', { Principal: '*', ...condition('StringEquals', 's3:x-amz-acl', 'private') })),
    );
    await expectOk(ben('GET', '/files/a'));
    await blockPublicAccess('RestrictPublicBuckets');
    await expectDenied(ben('GET', '/files/a'));
    await expectOk(olga('PUT', '/files?acl', { 'x-amz-grant-write': 'id=ben' }));
    await expectOk(ben('GET', '/files/a'));
  });

  test('after a transfer of the bucket, its previous owner cannot read the objects that it wrote', async () => {
    await expectOk(olga('PUT', '/files/b', { 'x-amz-acl': 'private' }));
    await expectOk(olga('PUT', '/files/c'));
    await expectOk(olga('PUT', '/files/c?acl', { 'x-amz-acl': 'private' }));
    await gateway.store.buckets.transferOwnership('files', 'another-user');
    for (const key of ['a', 'b', 'c']) await expectDenied(olga('GET', `/files/${key}`));
  });

  test('anonymous clients do not own an object without an owner', async () => {
    await configureBucket({ acl: [{ grantee: { group: 'all' }, permission: 'WRITE' }] });
    await storeObject({});
    expect(await getAnonymousStatus('/files/a')).toBe(403);
  });
});

describe('grantees and principals', () => {
  test.each([
    ['id="future"', 'InvalidArgument'],
    ['id=Anna', 'InvalidArgument'],
    ['id=anna~2', 'InvalidArgument'],
    ['id=anonymous', 'InvalidArgument'],
    ['name=anna', 'InvalidArgument'],
    ['emailAddress="anna@example.org"', 'UnresolvableGrantByEmailAddress'],
  ])('%s is rejected by every operation that accepts an ACL', async (grantee, code) => {
    const headers = { 'x-amz-grant-read': `id=ben, ${grantee}` };
    for (const target of ['/other', '/files?acl', '/files/a?acl', '/files/b'])
      expect(await awaitResult(olga('PUT', target, headers))).toBe(code);
    expect(await awaitResult(olga('PUT', '/files/b', { ...headers, ...COPY_HEADER }))).toBe(code);
    expect(await awaitResult(olga('POST', '/files/b?uploads', headers))).toBe(code);
    expect(await postForm({ key: 'b', ...headers }, 'olga')).toBe(400);
  });

  test('an email grantee is the user with exactly that name', async () => {
    await grant('anna@example.org');
    await expectOk(olga('PUT', '/files/a?acl', { 'x-amz-grant-read': 'emailAddress="anna@example.org"' }));
    expect((await olga('GET', '/files/a?acl')).text).toContain(
      `<ID>${await getUserId('anna@example.org')}</ID><DisplayName>anna@example.org</DisplayName>`,
    );
    await expectDenied(anna('GET', '/files/a'));
  });

  test('a policy must name existing users and cannot deny an administrator', async () => {
    expect(await awaitResult(putPolicy(allow('s3:GetObject', { Principal: { AWS: 'future' } })))).toBe(
      'MalformedPolicy',
    );
    expect(await awaitResult(putPolicy(deny('s3:GetObject', { Principal: { AWS: 'root' } })))).toBe('MalformedPolicy');
    await expectOk(putPolicy(allow('s3:GetObject', { Principal: { AWS: ['root', 'ben'] } })));
    await gateway.identities.deleteUser('ben');
    await expectOk(olga('PUT', '/files?policy', {}, (await olga('GET', '/files?policy')).text));
  });

  test.each(['root', 'operator', 'anonymous', 'lifecycle'])('no user can be named %s', async (name) => {
    await expect(grant(name)).rejects.toThrow('built-in');
  });

  test('a new user inherits no permissions from a deleted user with the same name', async () => {
    await expectOk(putPolicy(allow('s3:GetObject')));
    await expectOk(olga('PUT', '/files/a?acl', { 'x-amz-grant-read': 'id=anna' }));
    for (const name of ['olga', 'anna', 'ben']) {
      await gateway.identities.deleteUser(name);
      await gateway.addUser(name);
      await grant(name);
      await expectDenied(createClient(name)('GET', '/files/a'));
    }
    expect((await expectOk(olga('GET', '/'))).text).not.toContain('files');
    await expectOk(root('PUT', '/files/a?acl', {}, (await root('GET', '/files/a?acl')).text));
    await expectDenied(anna('GET', '/files/a'));

    await expectOk(root('PUT', '/files/a?acl', { 'x-amz-grant-read': 'id=anna' }));
    await expectOk(root('PUT', '/files?policy', {}, (await root('GET', '/files?policy')).text));
    for (const client of [anna, ben]) await expectOk(client('GET', '/files/a'));
  });
});

describe('ACL requests', () => {
  test.each(['root', 'anonymous', 'deleted'])('an ACL that names %s can be written back', async (id) => {
    const acl = [id, 'gone'].map((user) => ({ grantee: { user }, permission: 'FULL_CONTROL' }));
    await grant('anna', 'administer');
    await storeObject({ owner: id });
    await configureBucket({ acl });
    for (const target of ['/files?acl', '/files/a?acl']) {
      const { text } = await expectOk(anna('GET', target));
      await expectOk(anna('PUT', target, {}, text));
      expect((await anna('GET', target)).text).toBe(text);
    }
  });

  test.each<readonly [string, Headers, string]>([
    ['InvalidRequest', { ...PUBLIC_ACL, 'x-amz-grant-read': 'id=anna' }, ''],
    ['InvalidRequest', PUBLIC_ACL, aclDocument('<ID>anna</ID>')],
    ['InvalidRequest', { 'x-amz-grant-read': 'id=ben' }, aclDocument('<ID>anna</ID>')],
    ['InvalidArgument', { 'x-amz-grant-read': 'id=ben,'.repeat(101) }, ''],
    ['InvalidArgument', {}, aclDocument('<ID>future</ID>')],
    ['MalformedACLError', {}, aclDocument('<ID>anna</ID>', 'Group')],
    ['MalformedACLError', {}, aclDocument('<ID>anna</ID><EmailAddress>ben</EmailAddress>')],
    ['AccessDenied', {}, aclDocument('<ID>anna</ID>', 'CanonicalUser', 'anna')],
  ])('fail with %s (%#)', async (code, headers, body) => {
    for (const target of ['/files?acl', '/files/a?acl'])
      expect(await awaitResult(olga('PUT', target, headers, body))).toBe(code);
  });

  test('an empty x-amz-acl means no ACL', async () => {
    await grant('anna', 'write');
    await expectOk(putPolicy(deny('s3:PutObjectAcl'), deny('s3:PutObject', condition('Null', 's3:x-amz-acl', false))));
    await expectOk(anna('PUT', '/files/b', { 'x-amz-acl': '' }));
    await expectOk(olga('PUT', '/other', { 'x-amz-acl': '' }));
  });

  test.each(['ObjectWriter', 'BucketOwnerEnforced'])('ListBucket reveals a missing key with %s', async (ownership) => {
    await configureBucket({ ownership });
    await grant('anna', 'list');
    expect(await awaitResult(anna('GET', '/files/missing'))).toBe('NoSuchKey');
    await expectDenied(anna('GET', '/files/a'));
    await expectDenied(ben('GET', '/files/missing'));
    await expectOk(putPolicy(deny('s3:GetObject')));
    await expectDenied(anna('GET', '/files/missing'));
  });

  test('BucketOwnerEnforced accepts only the ACL that GET ?acl returns', async () => {
    await expectOk(olga('PUT', '/files/a?acl', PUBLIC_ACL));
    await configureBucket({ ownership: 'BucketOwnerEnforced' });
    expect(await getAnonymousStatus('/files/a')).toBe(403);
    for (const target of ['/files?acl', '/files/a?acl']) {
      await expectOk(olga('PUT', target, {}, (await olga('GET', target)).text));
      expect(await awaitResult(olga('PUT', target, { 'x-amz-acl': 'private' }))).toBe('AccessControlListNotSupported');
      expect(await awaitResult(olga('PUT', target, {}, aclDocument('<ID>ben</ID>')))).toBe(
        'AccessControlListNotSupported',
      );
    }
    expect(await awaitResult(olga('PUT', '/files/b', PUBLIC_ACL))).toBe('AccessControlListNotSupported');
  });

  test('an ACL is not applied to an object that another owner overwrote concurrently', async () => {
    await storeObject({ owner: await getUserId('ben'), isWriterOwned: true });
    injectBefore('update', 'files/a', async () => storeObject({ owner: await getUserId('olga') }));
    expect(await awaitResult(olga('PUT', '/files/a?acl', { 'x-amz-acl': 'private' }))).toBe('OperationAborted');
    await expectDenied(ben('GET', '/files/a'));
  });
});

describe('upload options', () => {
  const OPTIONS: readonly (readonly [string, Headers])[] = [
    ['s3:PutObjectAcl', PUBLIC_ACL],
    ['s3:PutObjectAcl', { 'x-amz-grant-read': 'id=anna' }],
    ['s3:PutObjectTagging', TAGGING_HEADER],
    ['s3:PutObjectRetention', GOVERNANCE_RETENTION],
    ['s3:PutObjectLegalHold', { 'x-amz-object-lock-legal-hold': 'ON' }],
  ];

  test.each(OPTIONS)('require %s from a policy (%j)', async (action, headers) => {
    await enableObjectLock();
    await expectOk(putPolicy(allow(['s3:PutObject', 's3:GetObject'])));
    await expectOk(ben('PUT', '/files/b', { 'x-amz-acl': 'private' }));
    await expectDenied(ben('PUT', '/files/b', headers));
    await expectDenied(ben('PUT', '/files/b', { ...headers, ...COPY_HEADER, 'x-amz-tagging-directive': 'REPLACE' }));
    await expectDenied(ben('POST', '/files/b?uploads', headers));
    await expectOk(putPolicy(allow(['s3:PutObject', action])));
    await expectOk(ben('PUT', '/files/b', headers));
  });

  test('are authorized with the condition keys of the upload', async () => {
    await expectOk(
      putPolicy(allow('s3:Put*'), deny('s3:Put*', condition('Null', 's3:x-amz-server-side-encryption', true))),
    );
    await expectOk(
      ben('PUT', '/files/b', { ...PUBLIC_ACL, ...TAGGING_HEADER, 'x-amz-server-side-encryption': 'AES256' }),
    );
  });

  test('write permission does not allow granting access to an object, even to the writer', async () => {
    await grant('anna', 'write');
    await expectDenied(anna('PUT', '/files/b', { 'x-amz-grant-read': 'id=anna' }));
    expect(await postForm({ key: 'b', acl: 'public-read' }, 'anna')).toBe(403);
  });

  test('bucket WRITE access allows ACL and tag headers unless a policy denies them, but not Object Lock', async () => {
    await enableObjectLock();
    await expectOk(olga('PUT', '/files?acl', { 'x-amz-grant-write': 'id=ben' }));
    await expectOk(ben('PUT', '/files/b', { ...PUBLIC_ACL, ...TAGGING_HEADER }));
    await expectDenied(ben('PUT', '/files/b', GOVERNANCE_RETENTION));
    await expectDenied(ben('PUT', '/files/a?acl', PUBLIC_ACL));
    await expectDenied(ben('DELETE', '/files/a?versionId=null'));
    await expectOk(putPolicy(deny(['s3:PutObjectAcl', 's3:PutObjectTagging'])));
    for (const headers of [{ 'x-amz-acl': 'private' }, TAGGING_HEADER])
      await expectDenied(ben('PUT', '/files/b', headers));
  });
});

describe('policy conditions', () => {
  test('multipart requests are authorized against the headers of CreateMultipartUpload', async () => {
    const unencryptedUpload = await createUpload(olga, 'plain');
    const SSE = 'x-amz-server-side-encryption';
    await expectOk(putPolicy(allow('s3:PutObject'), deny('s3:PutObject', condition('Null', `s3:${SSE}`, true))));
    await expectDenied(ben('POST', '/files/b?uploads'));
    await expectDenied(ben('PUT', `${unencryptedUpload}&partNumber=1`, { [SSE]: 'AES256' }, 'x'));
    const upload = await createUpload(ben, 'b', { [SSE]: 'AES256' });
    const parts = await uploadPart(ben, upload);
    await expectDenied(anna('POST', upload, {}, parts));
    for (let i = 0; i < 2; i++) await expectOk(ben('POST', upload, {}, parts));
    expect(await awaitResult(ben('PUT', `${upload}&partNumber=1`, {}, 'x'))).toBe('NoSuchUpload');
  });

  test('completing a multipart upload requires the permissions for its ACL and Object Lock settings', async () => {
    await expectOk(olga('PUT', '/locked', { 'x-amz-bucket-object-lock-enabled': 'true' }));
    const grantAll = (...permissions: readonly UserPermission[]): Promise<unknown> =>
      gateway.identities.saveUser(
        { name: 'anna', grants: [{ resource: '', permissions }], mayCreateBuckets: false, roles: [] },
        'any',
      );
    for (const headers of [PUBLIC_ACL, GOVERNANCE_RETENTION, { 'x-amz-object-lock-legal-hold': 'ON' }]) {
      await grantAll('write', 'administer');
      const { text } = await expectOk(anna('POST', '/locked/b?uploads', headers));
      const upload = `/locked/b?uploadId=${/<UploadId>(\w+)/.exec(text)?.[1] ?? ''}`;
      const parts = await uploadPart(anna, upload);
      await grantAll('write');
      await expectDenied(anna('POST', upload, {}, parts));
      await expectOk(olga('POST', upload, {}, parts));
    }
  });

  test('BlockPublicAcls rejects the completion of an earlier multipart upload with a public ACL', async () => {
    const upload = await createUpload(olga, 'b', PUBLIC_ACL);
    const parts = await uploadPart(olga, upload);
    const block = '<BlockPublicAcls>true</BlockPublicAcls>';
    const body = `<PublicAccessBlockConfiguration>${block}</PublicAccessBlockConfiguration>`;
    await expectOk(olga('PUT', '/files?publicAccessBlock', {}, body));
    await expectDenied(olga('POST', upload, {}, parts));
  });

  test('a multipart upload does not store the SSE-C key', async () => {
    const SSE_C = 'x-amz-server-side-encryption-customer';
    const key = Buffer.alloc(32).toString('base64');
    const md5 = 'cLyPS3KoaSFGi/joRB3OUQ==';
    await createUpload(olga, 'b', {
      [`${SSE_C}-algorithm`]: 'AES256',
      [`${SSE_C}-key`]: key,
      [`${SSE_C}-key-md5`]: md5,
    });
    const stored = gateway.registers.dump();
    expect([stored.includes(`${SSE_C}-algorithm`), stored.includes(key)]).toEqual([true, false]);
  });

  test('a policy does not take the encoding of a copy source for its name', async () => {
    await expectOk(putPolicy(deny('s3:PutObject', condition('StringEquals', 's3:x-amz-copy-source', 'files/%61'))));
    await expectOk(olga('PUT', '/files/b', { 'x-amz-copy-source': 'files/%61' }));
    await expectDenied(olga('PUT', '/files/b', { 'x-amz-copy-source': 'files/%2561' }));
  });

  test.each(['files/a', '/files/a', '%2Ffiles%2F%61', 'files/a?versionId=null'])(
    "a policy matches the copy source %s whether or not the policy's value has a leading slash",
    async (source) => {
      for (const value of ['files/a', '/files/a']) {
        await expectOk(putPolicy(deny('s3:PutObject', condition('StringEquals', 's3:x-amz-copy-source', value))));
        await expectDenied(olga('PUT', '/files/b', { 'x-amz-copy-source': source }));
      }
    },
  );

  test('an input that the operation ignores satisfies no condition', async () => {
    await expectOk(
      putPolicy(
        allow('s3:PutObject', { Principal: '*', ...condition('StringEquals', 's3:x-amz-metadata-directive', 'COPY') }),
        allow('s3:*', { Resource: '*', ...condition('StringEquals', 's3:prefix', 'a') }),
      ),
    );
    await expectOk(ben('GET', '/files?prefix=a'));
    await expectDenied(ben('GET', '/files/a?prefix=a'));
    await expectDenied(ben('PUT', '/files/b', { 'x-amz-metadata-directive': 'COPY' }));
    expect(await postForm({ key: 'b', 'x-amz-metadata-directive': 'COPY' })).not.toBe(204);
  });

  test('request tags come from the header, the body or the copy source', async () => {
    const actions = ['s3:PutObject', 's3:PutObjectTagging'];
    await expectOk(
      putPolicy(allow('s3:Get*'), allow(actions, condition('StringEquals', 's3:RequestObjectTag/keep', 'yes'))),
    );
    await expectOk(ben('PUT', '/files/b', TAGGING_HEADER));
    await expectDenied(ben('PUT', '/files/b'));
    await expectDenied(ben('PUT', '/files/b', { ...COPY_HEADER, ...TAGGING_HEADER }));
    await expectDenied(ben('PUT', '/files/b', { ...COPY_HEADER, 'x-amz-tagging-directive': 'REPLACE' }));
    await expectDenied(ben('PUT', '/files/a?tagging', TAGGING_HEADER, buildTaggingXml('no')));
    await expectOk(ben('PUT', '/files/a?tagging', {}, buildTaggingXml('yes')));
    await expectOk(ben('PUT', '/files/b', COPY_HEADER));
  });

  test('Object Lock condition keys apply to request headers and bodies', async () => {
    await enableObjectLock();
    const retentionActions = ['s3:PutObject', 's3:PutObjectRetention'];
    await expectOk(
      putPolicy(
        deny(retentionActions, condition('StringEquals', 's3:object-lock-mode', 'COMPLIANCE')),
        deny(retentionActions, condition('NumericGreaterThan', 's3:object-lock-remaining-retention-days', 36_500)),
        deny('s3:PutObjectLegalHold', condition('StringEquals', 's3:object-lock-legal-hold', 'OFF')),
      ),
    );
    await expectDenied(olga('PUT', '/files/b', { ...GOVERNANCE_RETENTION, 'x-amz-object-lock-mode': 'COMPLIANCE' }));
    await expectDenied(olga('PUT', '/files/a?retention', {}, buildRetentionXml('COMPLIANCE')));
    await expectDenied(olga('PUT', '/files/a?retention', {}, buildRetentionXml('GOVERNANCE', '2999-01-01T00:00:00Z')));
    await expectOk(olga('PUT', '/files/a?retention', {}, buildRetentionXml('GOVERNANCE')));
    await expectOk(olga('PUT', '/files/a?legal-hold', {}, '<LegalHold><Status>ON</Status></LegalHold>'));
    await expectDenied(olga('PUT', '/files/a?legal-hold', {}, '<LegalHold><Status>OFF</Status></LegalHold>'));
  });

  describe('on existing tags', () => {
    const HAS_KEEP_TAG = condition('StringEquals', 's3:ExistingObjectTag/keep', 'yes');
    const retag = (): Promise<void> => storeObject({ tags: [['keep', 'yes']] });

    test.each([
      ['off', 'GET', '/files/a'],
      ['off', 'PUT', '/files/a'],
      ['off', 'DELETE', '/files/a'],
      ['off', 'DELETE', '/files/a?tagging'],
      ['off', 'DELETE', '/files/a?versionId=null'],
      ['suspended', 'PUT', '/files/a'],
    ])('are rechecked atomically with the operation: versioning %s, %s %s', async (versioning, method, target) => {
      await configureBucket({ versioning });
      await expectOk(putPolicy(deny('s3:*', HAS_KEEP_TAG)));
      // Without versioning, a write is planned inside its Paxos round. Otherwise the second read follows authorization.
      if (versioning === 'off' && method !== 'GET') injectBefore('update', 'files/a', retag);
      else injectBefore('get', 'files/a', retag, 2);
      expect((await olga(method, target)).status).toBe(503);
      await expectDenied(olga(method, target));
    });

    test('are still rechecked when the request tags come from a copy source', async () => {
      await expectOk(putPolicy(deny('s3:PutObject', HAS_KEEP_TAG)));
      injectBefore('update', 'files/a', retag);
      await expectOk(olga('PUT', '/files/b'));
      expect((await olga('PUT', '/files/a', { 'x-amz-copy-source': 'files/b' })).status).toBe(503);
    });

    test('use the tags of the requested version', async () => {
      await retag();
      await configureBucket({ versioning: 'enabled' });
      await expectOk(olga('PUT', '/files/a'));
      await expectOk(putPolicy(deny('s3:GetObject*', HAS_KEEP_TAG)));
      await expectOk(olga('GET', '/files/a'));
      await expectDenied(olga('GET', '/files/a?versionId=null'));
    });
  });

  test('apply to /v1', async () => {
    await expectOk(putPolicy(deny('s3:*', { Resource: 'arn:aws:s3:::files/${aws:username}' })));
    for (const method of ['GET', 'PUT', 'DELETE'])
      expect((await olga(method, '/v1/objects/files/olga')).status).toBe(403);
    await expectOk(olga('PUT', '/v1/objects/files/anna'));
  });
});

describe('reads', () => {
  test('a Deny of s3:GetObject also covers attributes and copies', async () => {
    const attributes = { 'x-amz-object-attributes': 'ETag' };
    const upload = await createUpload(olga, 'b');
    await expectOk(olga('GET', '/files/a?attributes', attributes));
    await expectOk(putPolicy(deny('s3:GetObject')));
    await expectDenied(olga('GET', '/files/a?attributes', attributes));
    await expectDenied(olga('PUT', '/files/b', COPY_HEADER));
    await expectDenied(olga('PUT', `${upload}&partNumber=1`, COPY_HEADER));
  });

  test('an unsupported bucket configuration is still authorized by its AWS action', async () => {
    await expectOk(putPolicy(deny('s3:GetBucketLogging', { Resource: '*' })));
    await expectDenied(olga('GET', '/files?logging'));
    await expectOk(olga('GET', '/files?notification'));
  });

  test('accessing a specific version requires the version action', async () => {
    await expectOk(putPolicy(allow(['s3:GetObject', 's3:PutObject', 's3:DeleteObject'])));
    await expectDenied(ben('GET', '/files/a?versionId=null'));
    await expectDenied(ben('PUT', '/files/b', { 'x-amz-copy-source': 'files/a?versionId=null' }));
    await expectDenied(ben('DELETE', '/files/a?versionId=null'));
    await expectOk(putPolicy(allow('s3:GetObjectVersion', condition('StringEquals', 's3:VersionId', 'null'))));
    await expectOk(ben('GET', '/files/a?versionId=null'));
  });

  test('tag and Object Lock headers are omitted without their own permissions', async () => {
    await enableObjectLock();
    await expectOk(
      olga('PUT', '/files/a', { ...TAGGING_HEADER, ...GOVERNANCE_RETENTION, 'x-amz-object-lock-legal-hold': 'ON' }),
    );
    await expectOk(putPolicy(allow('s3:GetObject'), allow('s3:Put*')));
    const listProtectedHeaders = async (client: Client): Promise<readonly string[]> =>
      Object.keys((await expectOk(client('GET', '/files/a'))).headers).filter((name) =>
        /tagging|object-lock/.test(name),
      );
    expect(await listProtectedHeaders(olga)).toHaveLength(4);
    expect(await listProtectedHeaders(ben)).toEqual([]);
    await expectDenied(ben('PUT', '/files/b', COPY_HEADER));
    await expectOk(ben('PUT', '/files/b', { ...COPY_HEADER, 'x-amz-tagging-directive': 'REPLACE' }));
  });

  test('a user with only list permission cannot read an object that is created during the request', async () => {
    await expectOk(olga('DELETE', '/files/a'));
    await grant('anna', 'list');
    injectBefore('get', 'files/a', () => storeObject({}), 2);
    expect(await awaitResult(anna('GET', '/files/a'))).toBe('NoSuchKey');
  });
});

test('bypassing governance retention requires its own permission', async () => {
  await enableObjectLock();
  const versionId = String((await expectOk(olga('PUT', '/files/b', GOVERNANCE_RETENTION))).headers['x-amz-version-id']);
  await expectOk(putPolicy(allow(['s3:DeleteObjectVersion', 's3:PutObjectRetention'])));
  await expectDenied(ben('DELETE', `/files/b?versionId=${versionId}`, BYPASS_HEADER));
  await expectDenied(ben('PUT', '/files/b?retention', BYPASS_HEADER, '<Retention/>'));
  await expectOk(olga('DELETE', `/files/b?versionId=${versionId}`, BYPASS_HEADER));
});

describe('Block Public Access', () => {
  const publicPolicy = (): Promise<S3Response> => putPolicy(allow('s3:GetObject', { Principal: '*' }));

  test('BlockPublicAcls rejects public ACLs in every operation', async () => {
    await blockPublicAccess('BlockPublicAcls');
    for (const target of ['/files?acl', '/files/a?acl', '/files/b'])
      await expectDenied(olga('PUT', target, PUBLIC_ACL));
    await expectDenied(olga('PUT', '/files/b', { ...COPY_HEADER, 'x-amz-acl': 'authenticated-read' }));
    await expectDenied(olga('POST', '/files/b?uploads', PUBLIC_ACL));
    expect(await postForm({ key: 'b', acl: 'public-read' }, 'olga')).toBe(403);
  });

  test.each([
    ['BlockPublicAcls', () => olga('PUT', '/files?acl', PUBLIC_ACL)],
    ['BlockPublicPolicy', publicPolicy],
  ])('%s is checked atomically with the update', async (setting, makePublic) => {
    const publicAccessBlock = {
      blockPublicAcls: setting === 'BlockPublicAcls',
      blockPublicPolicy: setting === 'BlockPublicPolicy',
      ignorePublicAcls: false,
      restrictPublicBuckets: false,
    };
    const block = (): Promise<void> => createPeer().buckets.update('files', () => ({ publicAccessBlock }));
    injectBefore('update', `${BUCKET_PREFIX}files`, block);
    await expectDenied(makePublic());
  });

  test('IgnorePublicAcls covers object ACLs', async () => {
    await expectOk(olga('PUT', '/files/a?acl', PUBLIC_ACL));
    expect(await getAnonymousStatus('/files/a')).toBe(200);
    await blockPublicAccess('IgnorePublicAcls');
    expect(await getAnonymousStatus('/files/a')).toBe(403);
  });

  test('RestrictPublicBuckets disables a public policy, but not ACLs, grants or other policies', async () => {
    await blockPublicAccess('RestrictPublicBuckets');
    await expectOk(putPolicy(allow('s3:GetObject')));
    await expectOk(ben('GET', '/files/a'));
    await expectOk(publicPolicy());
    await expectDenied(ben('GET', '/files/a'));
    await expectOk(olga('PUT', '/files/a?acl', { 'x-amz-grant-read': 'id=ben' }));
    await grant('anna', 'read');
    for (const client of [anna, ben]) await expectOk(client('GET', '/files/a'));
  });
});

describe('the backup permission', () => {
  beforeEach(() => grant('anna', 'backup'));

  test('reads, writes and deletes, but cannot destroy a version', async () => {
    await configureBucket({ versioning: 'enabled' });
    await expectOk(anna('PUT', '/files/a', TAGGING_HEADER, 'new'));
    await expectOk(anna('DELETE', await createUpload(anna, 'a')));
    await expectOk(anna('DELETE', '/v1/objects/files/a'));
    await expectOk(anna('GET', '/files?versions'));
    await expectDenied(anna('DELETE', '/files/a?versionId=null'));
    const versions = '<Delete><Object><Key>a</Key><VersionId>null</VersionId></Object></Delete>';
    expect((await anna('POST', '/files?delete', {}, versions)).text).toContain('AccessDenied');
    for (const target of [
      '/files/a?tagging',
      '/files/a?tagging&versionId=null',
      '/files?versioning',
      '/files?lifecycle',
    ])
      await expectDenied(anna('PUT', target, {}, buildTaggingXml('no')));
    for (const target of ['/files/a?tagging', '/files']) await expectDenied(anna('DELETE', target));
    expect((await anna('GET', '/files/a?versionId=null')).text).toBe('x');
  });

  test.each(['off', 'suspended'])('is read-only while versioning is %s', async (versioning) => {
    await configureBucket({ versioning });
    await expectOk(anna('GET', '/files/a'));
    for (const method of ['PUT', 'DELETE']) await expectDenied(anna(method, '/files/a'));
  });
});
