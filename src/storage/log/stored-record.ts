/** Decodes object metadata from a log record written by a Paxos accept (`accept`) or by compaction (`move-record`). */
import { BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import { RECORD_HEADER_BYTES, computeRecordCrc } from './log-format.ts';
import { readLogRecord } from './log-record.ts';
import type { LoadedRecord } from '../register-store.ts';

/** Returns null if the data is corrupt or its length is not `expectedBytes`. */
export function parseAcceptedRecord(bytes: Buffer, expectedBytes: number): LoadedRecord | null {
  if (bytes.length !== expectedBytes || computeRecordCrc(bytes) !== bytes.readUInt32BE(0)) return null;
  try {
    const record = readLogRecord(bytes[4] ?? 0, new BinaryReader(bytes, RECORD_HEADER_BYTES));
    return record.kind === 'accept' || record.kind === 'move-record'
      ? { name: record.name, record: record.record }
      : null;
  } catch (error) {
    if (error instanceof DecodeError) return null;
    throw error;
  }
}
