/** Golden test for what describes an inline shard: its log records and its index entries. Never edit the bytes. */
import { expect, test } from '@jest/globals';
import { BinaryReader } from '../../../src/common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../../src/common/encoding/binary-writer.ts';
import { readEntry, selectEntryFormat, writeEntry, type IndexEntry } from '../../../src/storage/index/entry-format.ts';
import { NodeIdTable } from '../../../src/storage/index/node-id-table.ts';
import { readBodyPosition, writeBodyPosition } from '../../../src/storage/log/log-format.ts';
import {
  getRecordTypeNumber,
  readLogRecord,
  writeLogRecord,
  type LogRecord,
} from '../../../src/storage/log/log-record.ts';
import { ballot, bodyId, buildKeyAt } from '../storage/store-fixture.ts';

/** The widest code, and a slot that a shrunken replica set has kept. */
const SHARD = { dataShards: 15, index: 17 };
const AT = 0xfedc_ba98_7654;
const [KEY, ID] = [buildKeyAt(1, 2), bodyId(3)];

test.each<[LogRecord, string]>([
  [{ kind: 'stage', key: KEY, bodyId: ID, shard: SHARD }, `${KEY}${ID}0f11`],
  [
    { kind: 'stage-link', key: KEY, bodyId: ID, at: AT, size: 22, shard: SHARD },
    `${KEY}${ID}0000fedcba98765400000000000000160f11`,
  ],
  [{ kind: 'shard-position', bodyId: ID, at: AT, size: 22, shard: SHARD }, `${ID}0000fedcba98765400000000000000160f11`],
  [{ kind: 'move-body', key: null, bodyId: ID, from: AT, shard: SHARD }, `00${ID}0000fedcba9876540f11`],
])('log record %#', (record, hex) => {
  const writer = new BinaryWriter(64);
  writeLogRecord(writer, record);
  expect(writer.finish().toString('hex')).toBe(hex);
  expect(readLogRecord(getRecordTypeNumber(record.kind), new BinaryReader(Buffer.from(hex, 'hex')))).toEqual(record);
});

test('the position in an accept or a checkpoint', () => {
  const writer = new BinaryWriter(8);
  writeBodyPosition(writer, AT, SHARD);
  expect(writer.finish().toString('hex')).toBe('8f11fedcba987654');
  expect(readBodyPosition(new BinaryReader(Buffer.from('8f11fedcba987654', 'hex')))).toEqual({ at: AT, shard: SHARD });
});

test.each([
  ['compact', 128 * 1024, 1, `00010000${ID}788a000013`],
  ['full', 128 * 1024, 2, `fedcba987654${ID}0000788a000013`],
  ['compact', 512 * 1024 - 1, 1, `00010000${ID}788fffff13`],
  ['full', 512 * 1024, 1, `fedcba987654${ID}0f110008000013`],
  ['full', 15 * 256 * 1024, 2, `fedcba987654${ID}0f11003c000013`],
])('the end of a %s index entry for %d bytes', (_, size, promised, hex) => {
  const entry: IndexEntry = {
    promised: ballot(promised),
    accepted: ballot(1),
    version: ballot(1),
    kind: 'object',
    recordAt: AT + 2 ** 16,
    recordBytes: 200,
    bodyAt: AT,
    bodyId: ID,
    size,
    shard: SHARD,
    hasWork: false,
    isHidden: false,
  };
  const [format, nodeIds] = [selectEntryFormat(entry), new NodeIdTable()];
  const bytes = Buffer.alloc(format.bytes);
  writeEntry(format, bytes, 0, entry, nodeIds);
  expect(bytes.toString('hex').slice(-hex.length)).toBe(hex);
  expect(readEntry(format, bytes, 0, nodeIds)).toEqual(entry);
});
