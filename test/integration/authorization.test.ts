/** Authorization through the S3 API: ownership, ACLs, policy conditions, Block Public Access and backup clients. */
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import type { Right } from '../../src/model/access/actions.ts';
import { Documents } from '../../src/model/documents/documents.ts';
import { BUCKET_PREFIX } from '../../src/model/documents/reserved-names.ts';
import { Identities, type IdentitiesDeps } from '../../src/model/identity/identities.ts';
import { attributesMeta, type Attributes } from '../../src/model/objects/attributes.ts';
import { ROOT_KEY, S3Gateway, type S3Response } from '../support/s3-gateway.ts';

type Headers = Readonly<Record<string, string>>;
type Client = (method: string, target: string, headers?: Headers, body?: string) => Promise<S3Response>;

const OBJECTS = 'arn:aws:s3:::files/*';
const COPY = { 'x-amz-copy-source': '/files/a' };
const PUBLIC = { 'x-amz-acl': 'public-read' };
const TAGGED = { 'x-amz-tagging': 'keep=yes' };
const BYPASS = { 'x-amz-bypass-governance-retention': 'true' };
const GOVERNED = {
  'x-amz-object-lock-mode': 'GOVERNANCE',
  'x-amz-object-lock-retain-until-date': '2099-01-01T00:00:00Z',
};

let gateway: S3Gateway;

const clientOf =
  (name: string): Client =>
  (method, target, headers = {}, body = '') => {
    const credential = name === 'root' ? ROOT_KEY : { id: `${name}-key`, secret: `secret-of-the-${name}-key` };
    return gateway.send(method, target, { credential, headers, body });
  };
/** Olga owns the bucket "files". Anna and Ben start without any access. */
const [root, olga, anna, ben] = [clientOf('root'), clientOf('olga'), clientOf('anna'), clientOf('ben')];

/** Returns the S3 error code, or "ok". */
async function result(pending: Promise<S3Response>): Promise<string> {
  const { status, code } = await pending;
  return code ?? (status < 300 ? 'ok' : String(status));
}

async function ok(pending: Promise<S3Response>): Promise<S3Response> {
  const response = await pending;
  expect(response.code ?? response.status).toBeLessThan(300);
  return response;
}

async function denied(pending: Promise<S3Response>): Promise<void> {
  expect(await result(pending)).toBe('AccessDenied');
}

const anonymousStatus = async (target: string): Promise<number> => (await gateway.ask('HEAD', target)).status;

function grant(name: string, ...rights: readonly Right[]): Promise<void> {
  const grants = rights.length === 0 ? [] : [{ resource: 'files/', rights }];
  return gateway.identities.saveUser({ name, grants, mayCreateBuckets: false, roles: [] }, 'any');
}

const allow = (Action: string | readonly string[], elements: object = {}): object => ({
  Effect: 'Allow',
  Principal: { AWS: 'arn:aws:iam:::user/ben' },
  Action,
  Resource: OBJECTS,
  ...elements,
});
const deny = (Action: string | readonly string[], elements: object = {}): object =>
  allow(Action, { Effect: 'Deny', Principal: '*', ...elements });
const when = (operator: string, key: string, value: unknown): object => ({
  Condition: { [operator]: { [key]: value } },
});
const putPolicy = (...Statement: readonly object[]): Promise<S3Response> =>
  olga('PUT', '/files?policy', {}, JSON.stringify({ Version: '2012-10-17', Statement }));

const tagging = (value: string): string =>
  `<Tagging><TagSet><Tag><Key>keep</Key><Value>${value}</Value></Tag></TagSet></Tagging>`;
const retention = (mode: string, until = '2099-01-01T00:00:00Z'): string =>
  `<Retention><Mode>${mode}</Mode><RetainUntilDate>${until}</RetainUntilDate></Retention>`;
const aclDocument = (grantee: string, type = 'CanonicalUser', owner = 'olga'): string =>
  `<AccessControlPolicy><Owner><ID>${owner}</ID></Owner><AccessControlList><Grant>` +
  `<Grantee xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="${type}">${grantee}</Grantee>` +
  '<Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>';

function blockPublicAccess(setting: string): Promise<S3Response> {
  const body = `<PublicAccessBlockConfiguration><${setting}>true</${setting}></PublicAccessBlockConfiguration>`;
  return ok(olga('PUT', '/files?publicAccessBlock', {}, body));
}

const configure = (settings: object): Promise<void> => gateway.store.buckets.update('files', () => settings);
const enableObjectLock = (): Promise<void> => configure({ versioning: 'enabled', objectLock: { default: null } });

async function ownerOf(key: string): Promise<string | undefined> {
  return /<Owner><ID>([^<]*)/.exec((await ok(root('GET', `/files/${key}?acl`))).text)?.[1];
}

async function createUpload(client: Client, key: string, headers: Headers = {}): Promise<string> {
  const { text } = await ok(client('POST', `/files/${key}?uploads`, headers));
  return `/files/${key}?uploadId=${/<UploadId>(\w+)/.exec(text)?.[1] ?? ''}`;
}

/** Uploads one part and returns the body of CompleteMultipartUpload. */
async function uploadPart(client: Client, upload: string): Promise<string> {
  const { etag = '' } = (await ok(client('PUT', `${upload}&partNumber=1`, {}, 'x'))).headers;
  const part = `<Part><PartNumber>1</PartNumber><ETag>${etag}</ETag></Part>`;
  return `<CompleteMultipartUpload>${part}</CompleteMultipartUpload>`;
}

async function postForm(fields: Headers, user?: string): Promise<number> {
  const body = new FormData();
  for (const [name, value] of Object.entries(fields)) body.set(name, value);
  body.set('file', new Blob(['x']), 'x');
  const key = user === undefined ? {} : { key: `${user}-key:secret-of-the-${user}-key` };
  const response = await gateway.ask('POST', '/files', { body, ...key });
  await response.arrayBuffer();
  return response.status;
}

/** Stores "files/a" directly, bypassing the gateway. */
async function storeObject(attributes: Attributes): Promise<void> {
  const object = { name: 'files/a', body: Buffer.from('x'), contentType: '', meta: attributesMeta(attributes) };
  await gateway.registers.put({ ...object, condition: { kind: 'none' }, opId: null });
}

/** Runs `interfere` once, just before the nth store operation of this kind on the register. */
function before(operation: string, register: string, interfere: () => Promise<unknown>, nth = 1): void {
  let count = 0;
  gateway.registers.before = async (kind, name) => {
    if (kind === operation && name === register && ++count === nth) await interfere();
  };
}

beforeEach(async () => {
  gateway = await S3Gateway.start();
  await gateway.addUser('olga', [], true);
  for (const name of ['anna', 'ben']) await gateway.addUser(name);
  await ok(olga('PUT', '/files'));
  await ok(olga('PUT', '/files/a', {}, 'x'));
});
afterEach(() => gateway.stop());

describe('object ownership', () => {
  test('revoking a grant ends access to every object written under it', async () => {
    await grant('anna', 'read', 'write');
    await ok(anna('PUT', '/files/put'));
    await ok(anna('PUT', '/files/private', { 'x-amz-acl': 'private' }));
    await ok(anna('PUT', '/files/shared', { 'x-amz-acl': 'bucket-owner-full-control' }));
    await ok(anna('PUT', '/files/copy', COPY));
    await ok(anna('PUT', '/v1/objects/files/v1'));
    expect(await postForm({ key: 'form' }, 'anna')).toBe(204);
    const upload = await createUpload(anna, 'multipart', { 'x-amz-acl': 'private' });
    await ok(anna('POST', upload, {}, await uploadPart(anna, upload)));
    const keys = ['put', 'private', 'shared', 'copy', 'v1', 'form', 'multipart'];
    for (const key of keys) await denied(anna('PUT', `/files/${key}?acl`, PUBLIC));
    await grant('anna');
    for (const key of keys) {
      expect(await ownerOf(key)).toBe('olga');
      await denied(anna('GET', `/files/${key}`));
    }
  });

  test('a canned ACL set by a user with administer does not name that user', async () => {
    await grant('anna', 'administer');
    for (const target of ['/files?acl', '/files/a?acl']) await ok(anna('PUT', target, { 'x-amz-acl': 'private' }));
    await grant('anna');
    for (const target of ['/files', '/files/a']) await denied(anna('GET', target));
  });

  test('objects written by an administrator belong to the bucket owner', async () => {
    await ok(root('PUT', '/files/b'));
    expect(await ownerOf('b')).toBe('olga');
  });

  test.each([
    ['ACL', () => olga('PUT', '/files?acl', { 'x-amz-grant-write': 'id=ben' })],
    ['policy', () => putPolicy(allow('s3:PutObject'))],
  ])('a writer admitted by the bucket %s owns its objects', async (_source, admit) => {
    await ok(admit());
    await ok(ben('PUT', '/files/b'));
    await configure({ acl: null, policy: null });
    await ok(ben('GET', '/files/b'));
    await denied(anna('GET', '/files/b'));
    await configure({ ownership: 'BucketOwnerEnforced' });
    await denied(ben('GET', '/files/b'));
    expect(await ownerOf('b')).toBe('olga');
  });

  test('ownership controls give new objects to the bucket owner', async () => {
    await ok(putPolicy(allow('s3:PutObject')));
    await configure({ ownership: 'BucketOwnerEnforced' });
    await ok(ben('PUT', '/files/enforced'));
    await configure({ ownership: 'BucketOwnerPreferred' });
    await ok(ben('PUT', '/files/preferred', { 'x-amz-acl': 'bucket-owner-full-control' }));
    await ok(ben('PUT', '/files/kept'));
    expect(await Promise.all(['enforced', 'preferred', 'kept'].map(ownerOf))).toEqual(['olga', 'olga', 'ben']);
  });

  test('the writer of an object from release 0.2 keeps access only while the ACL or policy admits it', async () => {
    await storeObject({ owner: 'ben', acl: '[{"grantee":{"user":"ben"},"permission":"FULL_CONTROL"}]' });
    await grant('ben', 'write');
    await denied(ben('GET', '/files/a'));
    await denied(ben('PUT', '/files/a?acl', PUBLIC));
    await ok(putPolicy(allow('s3:PutObject', { Principal: '*', ...when('StringEquals', 's3:x-amz-acl', 'private') })));
    await ok(ben('GET', '/files/a'));
    await blockPublicAccess('RestrictPublicBuckets');
    await denied(ben('GET', '/files/a'));
    await ok(olga('PUT', '/files?acl', { 'x-amz-grant-write': 'id=ben' }));
    await ok(ben('GET', '/files/a'));
  });

  test('anonymous clients do not own an object without an owner', async () => {
    await configure({ acl: [{ grantee: { group: 'all' }, permission: 'WRITE' }] });
    await storeObject({});
    expect(await anonymousStatus('/files/a')).toBe(403);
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
  ])('%s is rejected on every path', async (grantee, code) => {
    const headers = { 'x-amz-grant-read': `id=ben, ${grantee}` };
    for (const target of ['/other', '/files?acl', '/files/a?acl', '/files/b'])
      expect(await result(olga('PUT', target, headers))).toBe(code);
    expect(await result(olga('PUT', '/files/b', { ...headers, ...COPY }))).toBe(code);
    expect(await result(olga('POST', '/files/b?uploads', headers))).toBe(code);
    expect(await postForm({ key: 'b', ...headers }, 'olga')).toBe(400);
  });

  test('an email grantee is the user with exactly that name', async () => {
    await grant('anna@example.org');
    await ok(olga('PUT', '/files/a?acl', { 'x-amz-grant-read': 'emailAddress="anna@example.org"' }));
    expect((await olga('GET', '/files/a?acl')).text).toContain('<ID>anna@example.org</ID>');
    await denied(anna('GET', '/files/a'));
  });

  test('a policy names existing users, and cannot deny an administrator', async () => {
    expect(await result(putPolicy(allow('s3:GetObject', { Principal: { AWS: 'future' } })))).toBe('MalformedPolicy');
    expect(await result(putPolicy(deny('s3:GetObject', { Principal: { AWS: 'root' } })))).toBe('MalformedPolicy');
    await ok(putPolicy(allow('s3:GetObject', { Principal: { AWS: ['root', 'ben'] } })));
    await gateway.identities.deleteUser('ben');
    await ok(olga('PUT', '/files?policy', {}, (await olga('GET', '/files?policy')).text));
  });

  test.each(['root', 'operator', 'anonymous', 'lifecycle'])('no user can be named %s', async (name) => {
    await expect(grant(name)).rejects.toThrow('built-in');
  });

  test('no user can take the name of a gateway token', async () => {
    const deps = { documents: new Documents(gateway.registers), isTokenName: (name: string) => name === 'ci' };
    const identities = new Identities(deps as unknown as IdentitiesDeps);
    const user = { name: 'ci', grants: [], mayCreateBuckets: false, roles: [] };
    await expect(identities.saveUser(user, 'create')).rejects.toThrow('gateway token');
  });

  test("a new user inherits nothing from a deleted user's name", async () => {
    await ok(putPolicy(allow('s3:GetObject')));
    await ok(olga('PUT', '/files/a?acl', { 'x-amz-grant-read': 'id=anna' }));
    for (const name of ['olga', 'anna', 'ben']) {
      await gateway.identities.deleteUser(name);
      await gateway.addUser(name);
      await grant(name);
      await denied(clientOf(name)('GET', '/files/a'));
    }
    expect((await ok(olga('GET', '/'))).text).not.toContain('files');
    await ok(root('PUT', '/files/a?acl', {}, (await root('GET', '/files/a?acl')).text));
    await denied(anna('GET', '/files/a'));

    await ok(root('PUT', '/files/a?acl', { 'x-amz-grant-read': 'id=anna' }));
    await ok(root('PUT', '/files?policy', {}, (await root('GET', '/files?policy')).text));
    for (const client of [anna, ben]) await ok(client('GET', '/files/a'));
  });
});

describe('ACL requests', () => {
  test.each(['root', 'anonymous', 'deleted'])('an ACL that names %s can be written back', async (id) => {
    const acl = [id, 'gone'].map((user) => ({ grantee: { user }, permission: 'FULL_CONTROL' }));
    await grant('anna', 'administer');
    await storeObject({ owner: id });
    await configure({ acl });
    for (const target of ['/files?acl', '/files/a?acl']) {
      const { text } = await ok(anna('GET', target));
      await ok(anna('PUT', target, {}, text));
      expect((await anna('GET', target)).text).toBe(text);
    }
  });

  test.each<readonly [string, Headers, string]>([
    ['InvalidRequest', { ...PUBLIC, 'x-amz-grant-read': 'id=anna' }, ''],
    ['InvalidRequest', PUBLIC, aclDocument('<ID>anna</ID>')],
    ['InvalidRequest', { 'x-amz-grant-read': 'id=ben' }, aclDocument('<ID>anna</ID>')],
    ['InvalidArgument', { 'x-amz-grant-read': 'id=ben,'.repeat(101) }, ''],
    ['InvalidArgument', {}, aclDocument('<ID>future</ID>')],
    ['MalformedACLError', {}, aclDocument('<ID>anna</ID>', 'Group')],
    ['MalformedACLError', {}, aclDocument('<ID>anna</ID><EmailAddress>ben</EmailAddress>')],
    ['AccessDenied', {}, aclDocument('<ID>anna</ID>', 'CanonicalUser', 'anna')],
  ])('fail with %s (%#)', async (code, headers, body) => {
    for (const target of ['/files?acl', '/files/a?acl'])
      expect(await result(olga('PUT', target, headers, body))).toBe(code);
  });

  test('an empty x-amz-acl means no ACL', async () => {
    await grant('anna', 'write');
    await ok(putPolicy(deny('s3:PutObjectAcl'), deny('s3:PutObject', when('Null', 's3:x-amz-acl', false))));
    await ok(anna('PUT', '/files/b', { 'x-amz-acl': '' }));
    await ok(olga('PUT', '/other', { 'x-amz-acl': '' }));
  });

  test('BucketOwnerEnforced accepts only the ACL that it reports', async () => {
    await ok(olga('PUT', '/files/a?acl', PUBLIC));
    await configure({ ownership: 'BucketOwnerEnforced' });
    expect(await anonymousStatus('/files/a')).toBe(403);
    for (const target of ['/files?acl', '/files/a?acl']) {
      await ok(olga('PUT', target, {}, (await olga('GET', target)).text));
      expect(await result(olga('PUT', target, { 'x-amz-acl': 'private' }))).toBe('AccessControlListNotSupported');
      expect(await result(olga('PUT', target, {}, aclDocument('<ID>ben</ID>')))).toBe('AccessControlListNotSupported');
    }
    expect(await result(olga('PUT', '/files/b', PUBLIC))).toBe('AccessControlListNotSupported');
  });

  test('an ACL is not applied to an object that another owner wrote meanwhile', async () => {
    await storeObject({ owner: 'ben', 'writer-owned': 'yes' });
    before('amend', 'files/a', () => storeObject({ owner: 'olga' }));
    expect(await result(olga('PUT', '/files/a?acl', { 'x-amz-acl': 'private' }))).toBe('OperationAborted');
    await denied(ben('GET', '/files/a'));
  });
});

describe('upload options', () => {
  const OPTIONS: readonly (readonly [string, Headers])[] = [
    ['s3:PutObjectAcl', PUBLIC],
    ['s3:PutObjectAcl', { 'x-amz-grant-read': 'id=anna' }],
    ['s3:PutObjectTagging', TAGGED],
    ['s3:PutObjectRetention', GOVERNED],
    ['s3:PutObjectLegalHold', { 'x-amz-object-lock-legal-hold': 'ON' }],
  ];

  test.each(OPTIONS)('require %s from a policy (%j)', async (action, headers) => {
    await enableObjectLock();
    await ok(putPolicy(allow(['s3:PutObject', 's3:GetObject'])));
    await ok(ben('PUT', '/files/b', { 'x-amz-acl': 'private' }));
    await denied(ben('PUT', '/files/b', headers));
    await denied(ben('PUT', '/files/b', { ...headers, ...COPY, 'x-amz-tagging-directive': 'REPLACE' }));
    await denied(ben('POST', '/files/b?uploads', headers));
    await ok(putPolicy(allow(['s3:PutObject', action])));
    await ok(ben('PUT', '/files/b', headers));
  });

  test('see the condition values of the upload', async () => {
    await ok(putPolicy(allow('s3:Put*'), deny('s3:Put*', when('Null', 's3:x-amz-server-side-encryption', true))));
    await ok(ben('PUT', '/files/b', { ...PUBLIC, ...TAGGED, 'x-amz-server-side-encryption': 'AES256' }));
  });

  test('a grant to write cannot share an object, even with the writer', async () => {
    await grant('anna', 'write');
    await denied(anna('PUT', '/files/b', { 'x-amz-grant-read': 'id=anna' }));
    expect(await postForm({ key: 'b', acl: 'public-read' }, 'anna')).toBe(403);
  });

  test('WRITE in the bucket ACL includes an ACL and tags, but no lock, unless the policy denies them', async () => {
    await enableObjectLock();
    await ok(olga('PUT', '/files?acl', { 'x-amz-grant-write': 'id=ben' }));
    await ok(ben('PUT', '/files/b', { ...PUBLIC, ...TAGGED }));
    await denied(ben('PUT', '/files/b', GOVERNED));
    await denied(ben('PUT', '/files/a?acl', PUBLIC));
    await denied(ben('DELETE', '/files/a?versionId=null'));
    await ok(putPolicy(deny(['s3:PutObjectAcl', 's3:PutObjectTagging'])));
    for (const headers of [{ 'x-amz-acl': 'private' }, TAGGED]) await denied(ben('PUT', '/files/b', headers));
  });
});

describe('policy conditions', () => {
  test('multipart requests are judged by the headers that created the upload', async () => {
    const plain = await createUpload(olga, 'plain');
    const SSE = 'x-amz-server-side-encryption';
    await ok(putPolicy(allow('s3:PutObject'), deny('s3:PutObject', when('Null', `s3:${SSE}`, true))));
    await denied(ben('POST', '/files/b?uploads'));
    await denied(ben('PUT', `${plain}&partNumber=1`, { [SSE]: 'AES256' }, 'x'));
    const upload = await createUpload(ben, 'b', { [SSE]: 'AES256' });
    const parts = await uploadPart(ben, upload);
    await denied(anna('POST', upload, {}, parts));
    for (let i = 0; i < 2; i++) await ok(ben('POST', upload, {}, parts));
    expect(await result(ben('PUT', `${upload}&partNumber=1`, {}, 'x'))).toBe('NoSuchUpload');
  });

  test('completing a multipart upload requires the permissions for its ACL and Object Lock settings', async () => {
    await ok(olga('PUT', '/locked', { 'x-amz-bucket-object-lock-enabled': 'true' }));
    const grantAll = (...rights: readonly Right[]): Promise<void> =>
      gateway.identities.saveUser(
        { name: 'anna', grants: [{ resource: '', rights }], mayCreateBuckets: false, roles: [] },
        'any',
      );
    for (const headers of [PUBLIC, GOVERNED, { 'x-amz-object-lock-legal-hold': 'ON' }]) {
      await grantAll('write', 'administer');
      const { text } = await ok(anna('POST', '/locked/b?uploads', headers));
      const upload = `/locked/b?uploadId=${/<UploadId>(\w+)/.exec(text)?.[1] ?? ''}`;
      const parts = await uploadPart(anna, upload);
      await grantAll('write');
      await denied(anna('POST', upload, {}, parts));
      await ok(olga('POST', upload, {}, parts));
    }
  });

  test('BlockPublicAcls rejects the completion of an earlier multipart upload with a public ACL', async () => {
    const upload = await createUpload(olga, 'b', PUBLIC);
    const parts = await uploadPart(olga, upload);
    const block = '<BlockPublicAcls>true</BlockPublicAcls>';
    const body = `<PublicAccessBlockConfiguration>${block}</PublicAccessBlockConfiguration>`;
    await ok(olga('PUT', '/files?publicAccessBlock', {}, body));
    await denied(olga('POST', upload, {}, parts));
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
    expect([...gateway.registers.registers.values()].filter(({ body }) => body.includes(key))).toEqual([]);
  });

  test.each(['files/a', '/files/a', '%2Ffiles%2F%61', 'files/a?versionId=null'])(
    'the copy source %s matches both spellings in a policy',
    async (source) => {
      for (const value of ['files/a', '/files/a']) {
        await ok(putPolicy(deny('s3:PutObject', when('StringEquals', 's3:x-amz-copy-source', value))));
        await denied(olga('PUT', '/files/b', { 'x-amz-copy-source': source }));
      }
    },
  );

  test('an input that the operation ignores satisfies no condition', async () => {
    await ok(
      putPolicy(
        allow('s3:PutObject', { Principal: '*', ...when('StringEquals', 's3:x-amz-metadata-directive', 'COPY') }),
        allow('s3:*', { Resource: '*', ...when('StringEquals', 's3:prefix', 'a') }),
      ),
    );
    await ok(ben('GET', '/files?prefix=a'));
    await denied(ben('GET', '/files/a?prefix=a'));
    await denied(ben('PUT', '/files/b', { 'x-amz-metadata-directive': 'COPY' }));
    expect(await postForm({ key: 'b', 'x-amz-metadata-directive': 'COPY' })).not.toBe(204);
  });

  test('request tags come from the header, the body or the copy source', async () => {
    const actions = ['s3:PutObject', 's3:PutObjectTagging'];
    await ok(putPolicy(allow('s3:Get*'), allow(actions, when('StringEquals', 's3:RequestObjectTag/keep', 'yes'))));
    await ok(ben('PUT', '/files/b', TAGGED));
    await denied(ben('PUT', '/files/b'));
    await denied(ben('PUT', '/files/b', { ...COPY, ...TAGGED }));
    await denied(ben('PUT', '/files/b', { ...COPY, 'x-amz-tagging-directive': 'REPLACE' }));
    await denied(ben('PUT', '/files/a?tagging', TAGGED, tagging('no')));
    await ok(ben('PUT', '/files/a?tagging', {}, tagging('yes')));
    await ok(ben('PUT', '/files/b', COPY));
  });

  test('Object Lock keys apply to headers and bodies', async () => {
    await enableObjectLock();
    const retain = ['s3:PutObject', 's3:PutObjectRetention'];
    await ok(
      putPolicy(
        deny(retain, when('StringEquals', 's3:object-lock-mode', 'COMPLIANCE')),
        deny(retain, when('NumericGreaterThan', 's3:object-lock-remaining-retention-days', 36_500)),
        deny('s3:PutObjectLegalHold', when('StringEquals', 's3:object-lock-legal-hold', 'OFF')),
      ),
    );
    await denied(olga('PUT', '/files/b', { ...GOVERNED, 'x-amz-object-lock-mode': 'COMPLIANCE' }));
    await denied(olga('PUT', '/files/a?retention', {}, retention('COMPLIANCE')));
    await denied(olga('PUT', '/files/a?retention', {}, retention('GOVERNANCE', '2999-01-01T00:00:00Z')));
    await ok(olga('PUT', '/files/a?retention', {}, retention('GOVERNANCE')));
    await ok(olga('PUT', '/files/a?legal-hold', {}, '<LegalHold><Status>ON</Status></LegalHold>'));
    await denied(olga('PUT', '/files/a?legal-hold', {}, '<LegalHold><Status>OFF</Status></LegalHold>'));
  });

  describe('on existing tags', () => {
    const KEEP = when('StringEquals', 's3:ExistingObjectTag/keep', 'yes');
    const retag = (): Promise<void> => storeObject({ tags: '[["keep","yes"]]' });

    test.each([
      ['off', 'GET', '/files/a'],
      ['off', 'PUT', '/files/a'],
      ['off', 'DELETE', '/files/a'],
      ['off', 'DELETE', '/files/a?tagging'],
      ['off', 'DELETE', '/files/a?versionId=null'],
      ['suspended', 'PUT', '/files/a'],
    ])('are rechecked with the operation: versioning %s, %s %s', async (versioning, method, target) => {
      await configure({ versioning });
      await ok(putPolicy(deny('s3:*', KEEP)));
      const isBlind = versioning === 'off' && method !== 'GET' && !target.includes('?');
      before(isBlind ? method.toLowerCase() : 'get', 'files/a', retag, isBlind ? 1 : 2);
      expect((await olga(method, target)).status).toBe(503);
      await denied(olga(method, target));
    });

    test('are never assumed while request tags are still unknown', async () => {
      await ok(putPolicy(deny('s3:PutObject', KEEP)));
      before('put', 'files/a', retag);
      await ok(olga('PUT', '/files/b'));
      expect((await olga('PUT', '/files/a', { 'x-amz-copy-source': 'files/b' })).status).toBe(503);
    });

    test('are those of the requested version', async () => {
      await retag();
      await configure({ versioning: 'enabled' });
      await ok(olga('PUT', '/files/a'));
      await ok(putPolicy(deny('s3:GetObject*', KEEP)));
      await ok(olga('GET', '/files/a'));
      await denied(olga('GET', '/files/a?versionId=null'));
    });
  });

  test('apply to /v1', async () => {
    await ok(putPolicy(deny('s3:*', { Resource: 'arn:aws:s3:::files/${aws:username}' })));
    for (const method of ['GET', 'PUT', 'DELETE'])
      expect((await olga(method, '/v1/objects/files/olga')).status).toBe(403);
    await ok(olga('PUT', '/v1/objects/files/anna'));
  });
});

describe('reads', () => {
  test('a Deny of s3:GetObject also covers attributes and copies', async () => {
    const attributes = { 'x-amz-object-attributes': 'ETag' };
    const upload = await createUpload(olga, 'b');
    await ok(olga('GET', '/files/a?attributes', attributes));
    await ok(putPolicy(deny('s3:GetObject')));
    await denied(olga('GET', '/files/a?attributes', attributes));
    await denied(olga('PUT', '/files/b', COPY));
    await denied(olga('PUT', `${upload}&partNumber=1`, COPY));
  });

  test('configuration that cannot be set has its AWS action', async () => {
    await ok(putPolicy(deny('s3:GetBucketLogging', { Resource: '*' })));
    await denied(olga('GET', '/files?logging'));
    await ok(olga('GET', '/files?notification'));
  });

  test('a version requires the version action', async () => {
    await ok(putPolicy(allow(['s3:GetObject', 's3:PutObject', 's3:DeleteObject'])));
    await denied(ben('GET', '/files/a?versionId=null'));
    await denied(ben('PUT', '/files/b', { 'x-amz-copy-source': 'files/a?versionId=null' }));
    await denied(ben('DELETE', '/files/a?versionId=null'));
    await ok(putPolicy(allow('s3:GetObjectVersion', when('StringEquals', 's3:VersionId', 'null'))));
    await ok(ben('GET', '/files/a?versionId=null'));
  });

  test('tags and locks stay hidden without their own permissions', async () => {
    await enableObjectLock();
    await ok(olga('PUT', '/files/a', { ...TAGGED, ...GOVERNED, 'x-amz-object-lock-legal-hold': 'ON' }));
    await ok(putPolicy(allow('s3:GetObject'), allow('s3:Put*')));
    const shown = async (client: Client): Promise<readonly string[]> =>
      Object.keys((await ok(client('GET', '/files/a'))).headers).filter((name) => /tagging|object-lock/.test(name));
    expect(await shown(olga)).toHaveLength(4);
    expect(await shown(ben)).toEqual([]);
    await denied(ben('PUT', '/files/b', COPY));
    await ok(ben('PUT', '/files/b', { ...COPY, 'x-amz-tagging-directive': 'REPLACE' }));
  });

  test('the permit to learn that a key is missing does not read an object that appears', async () => {
    await ok(olga('DELETE', '/files/a'));
    await grant('anna', 'list');
    before('get', 'files/a', () => storeObject({}), 2);
    expect(await result(anna('GET', '/files/a'))).toBe('NoSuchKey');
  });
});

test('bypassing governance retention requires its own permission', async () => {
  await enableObjectLock();
  const versionId = String((await ok(olga('PUT', '/files/b', GOVERNED))).headers['x-amz-version-id']);
  await ok(putPolicy(allow(['s3:DeleteObjectVersion', 's3:PutObjectRetention'])));
  await denied(ben('DELETE', `/files/b?versionId=${versionId}`, BYPASS));
  await denied(ben('PUT', '/files/b?retention', BYPASS, '<Retention/>'));
  await ok(olga('DELETE', `/files/b?versionId=${versionId}`, BYPASS));
});

describe('Block Public Access', () => {
  const publicPolicy = (): Promise<S3Response> => putPolicy(allow('s3:GetObject', { Principal: '*' }));

  test('BlockPublicAcls rejects public ACLs on every path', async () => {
    await blockPublicAccess('BlockPublicAcls');
    for (const target of ['/files?acl', '/files/a?acl', '/files/b']) await denied(olga('PUT', target, PUBLIC));
    await denied(olga('PUT', '/files/b', { ...COPY, 'x-amz-acl': 'authenticated-read' }));
    await denied(olga('POST', '/files/b?uploads', PUBLIC));
    expect(await postForm({ key: 'b', acl: 'public-read' }, 'olga')).toBe(403);
  });

  test.each([
    ['BlockPublicAcls', () => olga('PUT', '/files?acl', PUBLIC)],
    ['BlockPublicPolicy', publicPolicy],
  ])('%s is checked atomically with the update', async (setting, publish) => {
    before('put', `${BUCKET_PREFIX}files`, () => blockPublicAccess(setting));
    await denied(publish());
  });

  test('IgnorePublicAcls covers object ACLs', async () => {
    await ok(olga('PUT', '/files/a?acl', PUBLIC));
    expect(await anonymousStatus('/files/a')).toBe(200);
    await blockPublicAccess('IgnorePublicAcls');
    expect(await anonymousStatus('/files/a')).toBe(403);
  });

  test('RestrictPublicBuckets disables a public policy, but not ACLs, grants or other policies', async () => {
    await blockPublicAccess('RestrictPublicBuckets');
    await ok(putPolicy(allow('s3:GetObject')));
    await ok(ben('GET', '/files/a'));
    await ok(publicPolicy());
    await denied(ben('GET', '/files/a'));
    await ok(olga('PUT', '/files/a?acl', { 'x-amz-grant-read': 'id=ben' }));
    await grant('anna', 'read');
    for (const client of [anna, ben]) await ok(client('GET', '/files/a'));
  });
});

describe('the backup permission', () => {
  beforeEach(() => grant('anna', 'backup'));

  test('reads, writes and deletes, but cannot destroy a version', async () => {
    await configure({ versioning: 'enabled' });
    await ok(anna('PUT', '/files/a', TAGGED, 'new'));
    await ok(anna('DELETE', await createUpload(anna, 'a')));
    await ok(anna('DELETE', '/v1/objects/files/a'));
    await ok(anna('GET', '/files?versions'));
    await denied(anna('DELETE', '/files/a?versionId=null'));
    const versions = '<Delete><Object><Key>a</Key><VersionId>null</VersionId></Object></Delete>';
    expect((await anna('POST', '/files?delete', {}, versions)).text).toContain('AccessDenied');
    for (const target of [
      '/files/a?tagging',
      '/files/a?tagging&versionId=null',
      '/files?versioning',
      '/files?lifecycle',
    ])
      await denied(anna('PUT', target, {}, tagging('no')));
    for (const target of ['/files/a?tagging', '/files']) await denied(anna('DELETE', target));
    expect((await anna('GET', '/files/a?versionId=null')).text).toBe('x');
  });

  test.each(['off', 'suspended'])('is read-only while versioning is %s', async (versioning) => {
    await configure({ versioning });
    await ok(anna('GET', '/files/a'));
    for (const method of ['PUT', 'DELETE']) await denied(anna(method, '/files/a'));
  });
});
