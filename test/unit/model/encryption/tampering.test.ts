/** An attacker who has no key rewrites the records of an encrypted object on every replica. */
import { hash } from 'node:crypto';
import { describe, expect, jest, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { LiveRecord } from '../../../../src/common/domain/registers/stored-object.ts';
import { KEYRING_NAME } from '../../../../src/documents/reserved-names.ts';
import type { CustomerKey, EncryptionRequest } from '../../../../src/model/encryption/object-cipher.ts';
import { Keyring } from '../../../../src/iam/identity/keyring.ts';
import type { ObjectContent } from '../../../../src/model/records/object-version.ts';
import { readAllBytes, type MultipartData } from '../../../../src/model/uploads/upload-data.ts';
import type { ManifestPart, PartRow } from '../../../../src/model/uploads/upload-records.ts';
import { BUCKET, buildPut, StoreFixture } from '../../../support/store-fixture.ts';
import {
  AUTHZ,
  completeParts,
  createUpload,
  IMPORTED,
  listRows,
  putPart,
  storeManifest,
} from '../uploads/upload-fixture.ts';

const DAMAGED = { code: 'DHT_ERR_DATA_DAMAGED' };
const KEY = Buffer.alloc(32, 7);
const CUSTOMER_KEY = { key: KEY, md5: hash('md5', KEY, 'base64') };
const SSE_C = { kind: 'sse-c', customerKey: CUSTOMER_KEY } as const;
const REQUESTS: EncryptionRequest[] = [{ kind: 'sse-s3' }, { kind: 'sse-kms', keyId: 'aws/s3' }, SSE_C];

function getValue({ registers }: StoreFixture, name: string): unknown {
  return JSON.parse((registers.entries.get(name)?.record as LiveRecord).value ?? '');
}

function setValue({ registers }: StoreFixture, name: string, value: object): void {
  const entry = assertDefined(registers.entries.get(name), name);
  registers.entries.set(name, { ...entry, record: { ...(entry.record as LiveRecord), value: JSON.stringify(value) } });
}

function changeContent(fixture: StoreFixture, change: object, name = AUTHZ.name): void {
  const head = getValue(fixture, name) as { current: { content: ObjectContent } };
  Object.assign(head.current.content, change);
  setValue(fixture, name, head);
}

async function read(fixture: StoreFixture, customerKey: CustomerKey | null, key = 'a'): Promise<string | null> {
  const options = { wantBody: true, versionId: null, customerKey } as const;
  const found = await fixture.node.reader.get(await fixture.authorize(key), options);
  if (found.kind === 'absent') return null;
  const { size } = found.version.content;
  return String(found.body?.subarray(0, size) ?? (await readAllBytes(found.open({ offset: 0, length: size }))));
}

describe.each(REQUESTS)('a single-part object with $kind', (encryption) => {
  const customerKey = encryption.kind === 'sse-c' ? CUSTOMER_KEY : null;

  test.each([
    ['size', { size: 2 }],
    ['ETag', { etag: '0'.repeat(32) }],
    ['checksum', { checksum: null }],
    ['size and MAC', { size: 2, mac: undefined }],
  ])('is unreadable after a change to its %s', async (_name, change) => {
    const fixture = await StoreFixture.create();
    const body = { data: Buffer.from('aabb'), checksumAlgorithm: 'CRC32' } as const;
    await fixture.peer.objects.put(AUTHZ, { ...buildPut(''), body, encryption });
    expect(await read(fixture, customerKey)).toBe('aabb');
    changeContent(fixture, change);
    await expect(read(fixture, customerKey)).rejects.toMatchObject(DAMAGED);
  });

  test('cannot replace another object', async () => {
    const fixture = await StoreFixture.create();
    await fixture.peer.objects.put(AUTHZ, { ...buildPut('aabb'), encryption });
    const { entries } = fixture.registers;
    entries.set(`${BUCKET}/b`, assertDefined(entries.get(AUTHZ.name), 'head'));
    await expect(read(fixture, customerKey, 'b')).rejects.toMatchObject(DAMAGED);
  });

  test('cannot be passed off as AES-CTR data', async () => {
    const fixture = await StoreFixture.create();
    const { content } = (await fixture.peer.objects.put(AUTHZ, { ...buildPut('aabb'), encryption })).version;
    const legacy = { ...content.encryption, algorithm: 'aes-256-ctr', iv: '0'.repeat(32) };
    changeContent(fixture, { encryption: legacy, data: { kind: 'body' }, mac: undefined });
    await expect(read(fixture, customerKey)).rejects.toThrow(/customer key|Cannot decrypt/);
  });
});

describe.each([
  ...REQUESTS.map((encryption) => ({ title: encryption.kind, encryption, isKeySent: true })),
  { title: 'sse-c, completed without the key,', encryption: SSE_C, isKeySent: false },
])('a multipart object with $title is unreadable if', ({ encryption, isKeySent }) => {
  const customerKey = encryption.kind === 'sse-c' ? CUSTOMER_KEY : null;

  /** Returns a forged part list. `superseded` is an earlier upload of part 2. */
  type Forge = (parts: readonly ManifestPart[], superseded: Partial<ManifestPart>) => readonly ManifestPart[];

  test.each<[string, Forge]>([
    ['its first part is dropped', (parts) => parts.slice(1)],
    ['its last part is dropped', (parts) => parts.slice(0, 1)],
    ['all parts are dropped', () => []],
    ['its parts are reordered', (parts) => parts.toReversed()],
    ['a superseded part is restored', (parts, old) => parts.map((part, i) => (i === 1 ? { ...part, ...old } : part))],
  ])('%s', async (_name, forge) => {
    const fixture = await StoreFixture.create();
    const upload = await createUpload(fixture, { encryption });
    await putPart(fixture, upload, 2, 'xx', customerKey);
    const [register = ''] = listRows(fixture, 'part');
    const { salt = '' } = getValue(fixture, register) as PartRow;
    for (const [i, text] of ['aa', 'bb'].entries()) await putPart(fixture, upload, i + 1, text, customerKey);
    const request = { imported: IMPORTED, customerKey: isKeySent ? customerKey : null };
    const data = (await completeParts(fixture, upload, [1, 2], request)).content.data as MultipartData;
    expect(await read(fixture, customerKey)).toBe('aabb');
    const parts = forge(await fixture.node.uploadData.readParts(AUTHZ.name, data), { register, salt });
    changeContent(fixture, { size: 2 * parts.length, data: await storeManifest(fixture, upload.id, parts) });
    await expect(read(fixture, customerKey)).rejects.toMatchObject(DAMAGED);
  });
});

test.each(REQUESTS)('an upload with $kind cannot be completed with a truncated part', async (encryption) => {
  const customerKey = encryption.kind === 'sse-c' ? CUSTOMER_KEY : null;
  const fixture = await StoreFixture.create();
  const upload = await createUpload(fixture, { encryption });
  await putPart(fixture, upload, 1, 'aa', customerKey);
  const [name = ''] = listRows(fixture, 'part');
  setValue(fixture, name, { ...(getValue(fixture, name) as PartRow), size: 0 });
  await expect(completeParts(fixture, upload, [1], { customerKey })).rejects.toMatchObject(DAMAGED);
});

test('without a cluster secret, an SSE-C upload can be completed only with its key', async () => {
  const fixture = await StoreFixture.create();
  jest.spyOn(Keyring.prototype, 'isConfigured', 'get').mockReturnValueOnce(false);
  const upload = await createUpload(fixture, { encryption: SSE_C });
  await putPart(fixture, upload, 1, 'aa', CUSTOMER_KEY);
  await expect(completeParts(fixture, upload, [1], {})).rejects.toMatchObject({ code: 'InvalidRequest' });
  await completeParts(fixture, upload, [1], { customerKey: CUSTOMER_KEY });
  expect(await read(fixture, CUSTOMER_KEY)).toBe('aa');
  expect(fixture.registers.listLiveKeys()).not.toContain(KEYRING_NAME);
});

test('the stored ETags of an SSE-C upload do not reveal that two parts are equal', async () => {
  const fixture = await StoreFixture.create();
  const upload = await createUpload(fixture, { encryption: SSE_C });
  const etags: string[] = [];
  for (const number of [1, 1, 2]) etags.push((await putPart(fixture, upload, number, 'aa', CUSTOMER_KEY)).etag);
  expect([etags[0] === etags[1], etags[0] === etags[2]]).toEqual([true, false]);
});
