/** The store must not write a record that it cannot read back, but must read oversized records from early releases. */
import { expect, test } from '@jest/globals';
import { MAX_CONTENT_TYPE_BYTES, MAX_META_BYTES } from '../../../src/common/domain/limits.ts';
import type { LiveRecord } from '../../../src/common/domain/stored-object.ts';
import { BinaryReader } from '../../../src/common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../../src/common/encoding/binary-writer.ts';
import { readRecord, writeRecord } from '../../../src/common/encoding/record-encoding.ts';
import { ballot, bodyId, buildKeyAt, buildLiveRecord, openStoreOrThrow } from './store-fixture.ts';
import { createTestDisk } from './test-disk.ts';

const record: LiveRecord = buildLiveRecord(ballot(1), bodyId(1), 1);
const recordWithLongType: LiveRecord = { ...record, contentType: '\u00e9'.repeat(MAX_CONTENT_TYPE_BYTES + 1) };
const recordWithLongMetadata: LiveRecord = { ...record, meta: [['a', '\u00e9'.repeat(MAX_META_BYTES / 2 + 1)]] };

test.each([
  ['Content-Type', recordWithLongType],
  ['meta', recordWithLongMetadata],
])('rejects a record whose %s is too long and keeps the log readable', async (_, oversizedRecord) => {
  const disk = createTestDisk('1');
  const store = await openStoreOrThrow(disk.boot());
  await store.promise(buildKeyAt(1), 'n', ballot(1), { bodyId: bodyId(1), bytes: Buffer.from('x') });
  await expect(store.accept(buildKeyAt(1), 'n', ballot(1), oversizedRecord)).rejects.toMatchObject({
    code: 'DHT_ERR_REQUEST_INVALID',
  });
  await store.close();
  expect((await openStoreOrThrow(disk.boot())).getSummary(buildKeyAt(1))?.kind).toBe('none');
});

test('decodes an oversized Content-Type from an early release that counted characters instead of bytes', () => {
  const writer = new BinaryWriter(1024);
  const legacyRecord = { ...record, contentType: '\u00e9'.repeat(MAX_CONTENT_TYPE_BYTES) };
  writeRecord(writer, legacyRecord);
  expect(readRecord(new BinaryReader(Buffer.from(writer.finish())))).toEqual(legacyRecord);
});
