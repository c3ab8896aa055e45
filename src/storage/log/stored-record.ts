/** Decodes an accepted record from an `accept` or `move-record` log record. */
import { BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import { RECORD_HEADER_BYTES, recordCrc } from './log-format.ts';
import { readLogRecord } from './log-record.ts';
import type { LoadedRecord } from '../register-store.ts';

/** Returns null if the data is corrupt or its length is not `expectedBytes`. */
export function parseAccepted(stored: Buffer, expectedBytes: number): LoadedRecord | null {
  if (stored.length !== expectedBytes || recordCrc(stored) !== stored.readUInt32BE(0)) return null;
  try {
    const record = readLogRecord(stored[4] ?? 0, new BinaryReader(stored, RECORD_HEADER_BYTES));
    return record.kind === 'accept' || record.kind === 'move-record'
      ? { name: record.name, record: record.record }
      : null;
  } catch (error) {
    if (error instanceof DecodeError) return null;
    throw error;
  }
}
