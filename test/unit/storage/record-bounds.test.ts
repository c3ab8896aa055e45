/** The store must not write a record that it cannot read back, but must read oversized records from early releases. */
import { expect, test } from '@jest/globals';
import {
  MAX_CONTENT_TYPE_BYTES,
  MAX_META_BYTES,
  MAX_NAME_BYTES,
  MAX_RECORD_CHUNK_CRCS,
  MAX_RECORD_VALUE_BYTES,
} from '../../../src/common/domain/limits.ts';
import type { LiveRecord } from '../../../src/common/domain/registers/stored-object.ts';
import { BinaryReader } from '../../../src/common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../../src/common/encoding/binary-writer.ts';
import { readRecord, writeRecord } from '../../../src/common/encoding/record-encoding.ts';
import { encodeMessage } from '../../../src/rpc/protocol/codec.ts';
import { ballot, bodyId, buildKeyAt, buildLiveRecord, openStoreOrThrow } from './store-fixture.ts';
import { createTestDisk } from './test-disk.ts';
import { peek } from '../../support/peek.ts';

const record: LiveRecord = buildLiveRecord(ballot(1), bodyId(1), 1);
const recordWithLongType: LiveRecord = { ...record, contentType: '\u00e9'.repeat(MAX_CONTENT_TYPE_BYTES + 1) };
const recordWithLongMetadata: LiveRecord = { ...record, meta: [['a', '\u00e9'.repeat(MAX_META_BYTES / 2 + 1)]] };

test.each([
  ['Content-Type', recordWithLongType],
  ['meta', recordWithLongMetadata],
  ['value', { ...record, value: '\u00e9'.repeat(MAX_RECORD_VALUE_BYTES / 2 + 1) }],
])('rejects a record whose %s is too long and keeps the log readable', async (_, oversizedRecord) => {
  const disk = createTestDisk('1');
  const store = await openStoreOrThrow(disk.boot());
  await store.registers.promise(buildKeyAt(1), 'n', ballot(1), { bodyId: bodyId(1), bytes: Buffer.from('x') });
  await expect(store.registers.accept(buildKeyAt(1), 'n', ballot(1), oversizedRecord)).rejects.toMatchObject({
    code: 'DHT_ERR_REQUEST_INVALID',
  });
  await store.close();
  expect(peek(await openStoreOrThrow(disk.boot())).getSummary(buildKeyAt(1))?.kind).toBe('none');
});

test('the largest record survives a restart and fits in a frame', async () => {
  const name = 'n'.repeat(MAX_NAME_BYTES);
  const largest: LiveRecord = {
    ...record,
    body: { ...record.body, size: 5 * 2 ** 30, where: 'file', chunkCrcs: Array<number>(MAX_RECORD_CHUNK_CRCS).fill(1) },
    contentType: 'c'.repeat(MAX_CONTENT_TYPE_BYTES),
    meta: Array.from({ length: MAX_META_BYTES }, () => ['m', ''] as const),
    value: 'v'.repeat(MAX_RECORD_VALUE_BYTES),
    hasWork: true,
    isHidden: false,
  };
  const disk = createTestDisk('1');
  await (await openStoreOrThrow(disk.boot())).registers.accept(buildKeyAt(1), name, ballot(1), largest);
  const store = await openStoreOrThrow(disk.boot());
  const summary = peek(store).getSummary(buildKeyAt(1));
  expect(summary && (await store.registers.load(buildKeyAt(1), summary))).toEqual({ name, record: largest });
  const records = [{ key: buildKeyAt(1), name, ballot: ballot(1), record: largest, bodyOffset: 0, bodyLength: 0 }];
  const reply = { kind: 'records-reply', epoch: 1, coveredKeys: 1, records, body: null } as const;
  expect(encodeMessage(reply, { reqId: 1, epoch: 1, timeoutMs: 1 }).kind).toBe('encoded');
});

test('decodes an oversized Content-Type from an early release that counted characters instead of bytes', () => {
  const writer = new BinaryWriter(1024);
  const legacyRecord = { ...record, contentType: '\u00e9'.repeat(MAX_CONTENT_TYPE_BYTES) };
  writeRecord(writer, legacyRecord);
  expect(readRecord(new BinaryReader(Buffer.from(writer.finish())))).toEqual(legacyRecord);
});
