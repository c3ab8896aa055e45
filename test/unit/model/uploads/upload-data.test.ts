import { createCipheriv, hash } from 'node:crypto';
import { describe, expect, jest, test } from '@jest/globals';
import type { BodyReader } from '../../../../src/common/domain/registers/object-operation.ts';
import { encodeUploadRow } from '../../../../src/model/records/record-codec.ts';
import { getTablePrefix } from '../../../../src/model/records/row-names.ts';
import { GARBAGE_RETENTION_MS } from '../../../../src/model/uploads/download-leases.ts';
import { readAllBytes, RENEWAL_INTERVAL_MS, type MultipartData } from '../../../../src/model/uploads/upload-data.ts';
import { formatUploadName, type ManifestPart } from '../../../../src/model/uploads/upload-records.ts';
import type { NewUpload } from '../../../../src/model/uploads/uploads.ts';
import { StoreFixture } from '../../../support/store-fixture.ts';
import {
  AUTHZ,
  collectAll,
  collectOnce,
  completeParts,
  createUpload,
  listRows,
  putPart,
  range,
  storeManifest,
} from './upload-fixture.ts';

const DAMAGED = { code: 'DHT_ERR_DATA_DAMAGED' };
const LARGEST = range(10_000).map((number) => ({
  number,
  unique: '0'.repeat(16),
  size: 1,
  etag: '0'.repeat(32),
  checksum: null,
}));

/** Creates an object with one part per text. */
async function createObject(
  fixture: StoreFixture,
  texts: readonly (string | Buffer)[],
  fields: Partial<NewUpload> = {},
) {
  const upload = await createUpload(fixture, fields);
  for (const [i, text] of texts.entries()) await putPart(fixture, upload, i + 1, text);
  const { content } = await completeParts(fixture, upload, range(texts.length));
  const cipher = await fixture.node.ciphers.open(AUTHZ.name, content.encryption, null);
  const data = content.data as MultipartData;
  const open = (offset = 0, length = content.size, source = data): BodyReader =>
    fixture.node.uploadData.open(AUTHZ.name, source, { offset, length }, cipher);
  return { data, open };
}

describe('memory', () => {
  test('concurrent readers share one parsed manifest', async () => {
    const fixture = await StoreFixture.create();
    const data = await storeManifest(fixture, 'a', LARGEST);
    const [first, second] = await Promise.all([1, 2].map(() => fixture.node.uploadData.readParts(AUTHZ.name, data)));
    expect(first?.length === 10_000 && first === second).toBe(true);
  });

  test('the manifest cache is bounded by its size', async () => {
    const fixture = await StoreFixture.create();
    const read = (data: MultipartData): Promise<unknown> => fixture.node.uploadData.readParts(AUTHZ.name, data);
    const data = await storeManifest(fixture, 'first', LARGEST);
    const first = await read(data);
    expect((await read(data)) === first).toBe(true);
    for (const id of range(20)) await read(await storeManifest(fixture, String(id), LARGEST));
    expect((await read(data)) === first).toBe(false);
  });

  test('a download looks up its parts in windows instead of retaining the manifest', async () => {
    const fixture = await StoreFixture.create();
    const body = Buffer.from(range(400).map((i) => i % 251));
    const { open } = await createObject(
      fixture,
      range(200).map((i) => body.subarray(2 * i - 2, 2 * i)),
    );
    const read = jest.spyOn(fixture.node.uploadData, 'readManifest');
    expect(await readAllBytes(open(3, 394))).toEqual(body.subarray(3, 397));
    // Four windows, and the check for lost parts.
    expect(read).toHaveBeenCalledTimes(5);
  });
});

describe('a download of a deleted object', () => {
  test('is not cut off while it makes progress, and its parts are deleted afterward', async () => {
    const fixture = await StoreFixture.create();
    const reader = (await createObject(fixture, [...'abcdefghijklmnopqrst'])).open();
    await fixture.delete();
    fixture.registers.isFull = true;
    let text = '';
    for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) {
      text += String(chunk);
      await fixture.advance(GARBAGE_RETENTION_MS - RENEWAL_INTERVAL_MS - 1000);
      await collectOnce(fixture);
    }
    expect(text).toBe('abcdefghijklmnopqrst');
    await collectAll(fixture);
    expect(listRows(fixture)).toEqual([]);
  });

  test('fails, instead of ending early, once its parts are deleted', async () => {
    const fixture = await StoreFixture.create();
    const { open } = await createObject(fixture, [...'abcd']);
    const reader = open();
    await reader.next();
    await fixture.delete();
    await collectAll(fixture);
    await expect(readAllBytes(reader)).rejects.toThrow('replaced or deleted');
    expect(listRows(fixture)).toEqual([]);
  });
});

test('a download checks its upload every two minutes, writes nothing, and survives a failed check', async () => {
  const fixture = await StoreFixture.create();
  const reader = (await createObject(fixture, [...'abcdef'])).open();
  const checks: string[] = [];
  fixture.failReads((name) => name.startsWith(getTablePrefix('upload')) && checks.push(name) === 1);
  fixture.registers.takeCosts();
  while ((await reader.next()) !== null) await fixture.advance(RENEWAL_INTERVAL_MS / 2);
  await fixture.advance(0);
  expect([checks.length, fixture.registers.takeCosts().rounds]).toEqual([3, 0]);
});

describe('tampering with an encrypted object is detected', () => {
  const encryption = { kind: 'sse-s3' } as const;

  test('if its manifest is modified', async () => {
    const fixture = await StoreFixture.create();
    const { data } = await createObject(fixture, ['aa', 'bb'], { encryption });
    const entry = fixture.registers.entries.get(listRows(fixture, 'manifest')[0] ?? '');
    entry?.body.write('1', entry.body.indexOf('"size":2') + '"size":'.length);
    await expect(fixture.node.uploadData.readParts(AUTHZ.name, data)).rejects.toMatchObject(DAMAGED);
  });

  const forgeries: Record<string, (parts: readonly ManifestPart[], names: readonly string[]) => ManifestPart[]> = {
    reorders: (parts) => parts.toReversed(),
    renumbers: (parts, names) =>
      parts.map((part, i) => ({ ...part, number: 2 - i, register: names[i] ?? '' })).toReversed(),
    drops: (parts) => parts.slice(0, 1),
  };

  test.each(Object.entries(forgeries))('if its record names a forged manifest that %s parts', async (_name, forge) => {
    const fixture = await StoreFixture.create();
    const { data, open } = await createObject(fixture, ['aa', 'bb'], { encryption });
    expect(String(await readAllBytes(open(1, 2)))).toBe('ab');
    const parts = forge(await fixture.node.uploadData.readParts(AUTHZ.name, data), listRows(fixture, 'part'));
    const forged = await storeManifest(fixture, data.uploadId, parts);
    await expect(readAllBytes(open(0, 4, forged))).rejects.toMatchObject(DAMAGED);
  });
});

test('the AES-CTR parts of release 0.2 are read and deleted under the names in their manifest', async () => {
  const fixture = await StoreFixture.create();
  const { registers, node } = fixture;
  const key = Buffer.alloc(32, 7);
  const customerKey = { key, md5: hash('md5', key, 'base64') };
  const iv = '11'.repeat(16);
  const parts: ManifestPart[] = [];
  for (const [i, text] of ['first ', 'second'].entries()) {
    const [register, unique] = [`\0old part ${i}`, String(i).repeat(16)];
    const counter = hash('sha256', Buffer.concat([Buffer.from(iv, 'hex'), Buffer.from(unique)]), 'buffer').subarray(
      0,
      16,
    );
    const body = createCipheriv('aes-256-ctr', key, counter).update(text);
    await registers.put({ name: register, body, contentType: '', meta: [], condition: { kind: 'none' }, opId: null });
    parts.push({ number: i + 1, unique, size: text.length, etag: '', checksum: null, salt: unique, register });
  }
  const data = await storeManifest(fixture, 'old', parts);
  const writeRow = (state: 'attached' | 'garbage'): Promise<unknown> => {
    const row = {
      stamp: '',
      state,
      refs: 1,
      manifestId: data.manifestId,
      parameters: null,
      isSpread: false,
      isSwept: false,
    };
    return registers.update({
      name: formatUploadName({ name: AUTHZ.name, id: 'old' }),
      opId: null,
      change: () => encodeUploadRow(row),
    });
  };
  await writeRow('attached');
  await collectAll(fixture);
  const encryption = { kind: 'sse-c', customerKeyMd5: customerKey.md5, algorithm: 'aes-256-ctr', iv } as const;
  const cipher = await node.ciphers.open(AUTHZ.name, encryption, customerKey);
  expect(String(await readAllBytes(node.uploadData.open(AUTHZ.name, data, { offset: 2, length: 8 }, cipher)))).toBe(
    'rst seco',
  );
  await writeRow('garbage');
  await collectAll(fixture);
  expect([listRows(fixture), registers.listLiveKeys().filter((name) => name.includes('old part'))]).toEqual([[], []]);
});
