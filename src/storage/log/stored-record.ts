/** Decodes object metadata from a log record written by a Paxos accept (`accept`) or by compaction (`move-record`). */
import { KEY_BYTES } from '../../common/domain/cluster/ring-position.ts';
import type { ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import { BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import { readRecordSummary } from '../../common/encoding/record-encoding.ts';
import { RECORD_HEADER_BYTES, computeRecordCrc } from './log-format.ts';
import { getRecordTypeNumber, readLogRecord } from './log-record.ts';
import type { LoadedRecord } from '../io/store.ts';

const ACCEPTED_TYPES = [getRecordTypeNumber('accept'), getRecordTypeNumber('move-record')];
/** In both types, a ballot and a log position lie between the name and the object record. */
const BYTES_AFTER_NAME = 32 + 8;

/** Returns null if the data is corrupt or its length is not `expectedBytes`. */
export function parseAcceptedRecord(bytes: Buffer, expectedBytes: number): LoadedRecord | null {
  return parse(bytes, expectedBytes, (reader, type) => {
    const record = readLogRecord(type, reader);
    return record.kind === 'accept' || record.kind === 'move-record'
      ? { name: record.name, record: record.record }
      : null;
  });
}

/** Like `parseAcceptedRecord`, but skips what a listing does not need. See `readRecordSummary`. */
export function parseListedRecord(bytes: Buffer, expectedBytes: number): ObjectRecord | null {
  return parse(bytes, expectedBytes, readListedRecord);
}

function readListedRecord(reader: BinaryReader, type: number): ObjectRecord | null {
  if (!ACCEPTED_TYPES.includes(type)) return null;
  reader.skip(KEY_BYTES);
  reader.skip(reader.u16() + BYTES_AFTER_NAME);
  const record = readRecordSummary(reader);
  reader.finish();
  return record;
}

function parse<T>(bytes: Buffer, expectedBytes: number, read: (reader: BinaryReader, type: number) => T): T | null {
  if (bytes.length !== expectedBytes || computeRecordCrc(bytes) !== bytes.readUInt32BE(0)) return null;
  try {
    return read(new BinaryReader(bytes, RECORD_HEADER_BYTES), bytes[4] ?? 0);
  } catch (error) {
    if (error instanceof DecodeError) return null;
    throw error;
  }
}
