/** How the S3 API reports cluster failures, a full disk and damaged data. */
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { CHUNK_BYTES } from '../../../src/common/domain/limits.ts';
import { authorizeOwner } from '../../support/object-model-factory.ts';
import { S3Gateway } from '../../support/s3-gateway.ts';
import { buildPut } from '../../support/store-fixture.ts';

let gateway: S3Gateway;

beforeEach(async () => {
  gateway = await S3Gateway.start();
  await gateway.send('PUT', '/files', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } });
});
afterEach(() => gateway.stop());

describe.each([
  [{ kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM', detail: 'why' }, 'ServiceUnavailable', 'was not applied'],
  [{ kind: 'not-applied', code: 'DHT_ERR_DISK_FULL', detail: 'why.' }, 'InsufficientStorage', 'was not applied'],
  [
    { kind: 'unknown', code: 'DHT_ERR_OUTCOME_UNKNOWN', detail: 'why' },
    'ServiceUnavailable',
    'may or may not have been applied',
  ],
] as const)('%j', (failure, code, outcome) => {
  test.each([
    ['PUT', '/files/a', 'x'],
    ['DELETE', '/files/a', ''],
    ['POST', '/files?delete', '<Delete><Object><Key>a</Key></Object></Delete>'],
    ['DELETE', '/files?policy', ''],
  ])('%s %s says whether it may have been applied', async (method, target, body) => {
    gateway.registers.interceptUpdate = () => failure;
    const { text } = await gateway.send(method, target, { body });
    expect(text).toContain(`<Code>${code}</Code><Message>The write ${outcome}: why.</Message>`);
  });
});

describe('a full disk', () => {
  const BYPASS = { 'x-amz-bypass-governance-retention': 'true' };
  const TAGGING = '<Tagging><TagSet><Tag><Key>a</Key><Value>c</Value></Tag></TagSet></Tagging>';
  const RETENTION =
    '<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>';
  const legalHold = (status: string): string => `<LegalHold><Status>${status}</Status></LegalHold>`;

  test.each([
    [200, 'PUT', 'acl', '', { 'x-amz-acl': 'private' }],
    [200, 'PUT', 'tagging', TAGGING, {}],
    [204, 'DELETE', 'tagging', '', {}],
    [200, 'PUT', 'legal-hold', legalHold('OFF'), {}],
    [200, 'PUT', 'retention', '<Retention/>', BYPASS],
    [507, 'PUT', 'legal-hold', legalHold('ON'), {}],
    [507, 'PUT', 'retention', RETENTION, {}],
  ])('returns %i for %s ?%s %s', async (status, method, subresource, body, headers) => {
    const older = (await gateway.send('PUT', '/files/a', { body: 'x' })).headers['x-amz-version-id'];
    await gateway.send('PUT', '/files/a', { body: 'y' });
    gateway.registers.isFull = true;
    for (const query of [subresource, `${subresource}&versionId=${String(older)}`])
      expect((await gateway.send(method, `/files/a?${query}`, { body, headers })).status).toBe(status);
  });

  test.each([
    [507, 'acl', '', { 'x-amz-acl': 'private' }],
    [507, 'tagging', TAGGING, {}],
    [200, 'legal-hold', legalHold('OFF'), {}],
    [200, 'retention', '<Retention/>', BYPASS],
  ])('returns %i for PUT ?%s once only the space for deletes is left', async (status, query, body, headers) => {
    await gateway.send('PUT', '/files/a', { body: 'x' });
    gateway.registers.isFull = true;
    gateway.registers.isReserveExhausted = true;
    expect((await gateway.send('PUT', `/files/a?${query}`, { body, headers })).status).toBe(status);
  });
});

describe('an encrypted body that was modified on disk', () => {
  async function storeDamaged(size: number, offset: number): Promise<void> {
    const headers = { 'x-amz-server-side-encryption': 'AES256' };
    await gateway.send('PUT', '/files/a', { body: Buffer.alloc(size, 'x'), headers });
    const { body } = assertDefined(gateway.registers.entries.get('files/a'), 'head');
    const at = offset < 0 ? body.length + offset : offset;
    body.writeUInt8(body.readUInt8(at) ^ 1, at);
  }

  test.each([100, 8 * CHUNK_BYTES])('of %i bytes returns 500 if the damage is at its start', async (size) => {
    await storeDamaged(size, 20);
    expect(await gateway.send('GET', '/files/a')).toMatchObject({ status: 500, code: 'InternalError' });
  });

  test('aborts the download if the damage is in its last byte', async () => {
    await storeDamaged(8 * CHUNK_BYTES, -1);
    await expect(gateway.send('GET', '/files/a')).rejects.toThrow('aborted');
  });

  test.each([100, 8 * CHUNK_BYTES])('of %i bytes is not copied', async (size) => {
    await storeDamaged(size, -1);
    const { code } = await gateway.send('PUT', '/files/b', { headers: { 'x-amz-copy-source': 'files/a' } });
    expect([code, (await gateway.send('HEAD', '/files/b')).status]).toEqual(['InternalError', 404]);
  });
});

describe('version IDs', () => {
  test('an imported ID works wherever a version can be named', async () => {
    const imported = { versionId: 'opaque~ID', modifiedMs: 1_000_000, etag: 'imported-2' };
    await gateway.store.objects.put(authorizeOwner('files', 'a'), { ...buildPut('old'), imported });
    await gateway.send('PUT', '/files/a', { body: 'new' });
    const target = '/files/a?versionId=opaque~ID';
    const headers = { etag: '"imported-2"', 'x-amz-version-id': 'opaque~ID' };
    expect(await gateway.send('GET', target)).toMatchObject({ text: 'old', headers });
    expect((await gateway.send('PUT', '/files/b', { headers: { 'x-amz-copy-source': target } })).status).toBe(200);
    expect((await gateway.send('DELETE', `${target}&tagging`)).status).toBe(204);
    expect((await gateway.send('DELETE', target)).status).toBe(204);
    expect((await gateway.send('GET', target)).code).toBe('NoSuchVersion');
    expect((await gateway.send('DELETE', '/files/a?versionId=a%0Ab')).code).toBe('InvalidArgument');
  });

  test('an ID that no version of the key could have is invalid', async () => {
    expect((await gateway.send('GET', '/files/a?versionId=opaque')).code).toBe('InvalidArgument');
    const body = '<Delete><Object><Key>a</Key><VersionId>opaque</VersionId></Object></Delete>';
    expect((await gateway.send('POST', '/files?delete', { body })).text).toContain('<Code>NoSuchVersion</Code>');
  });
});
