/**
 * A *summary* replaces a deleted segment under the same name, so that a plain copy which has listed the segment still
 * learns which keys it changed. It has the segment's log records without bodies and object metadata.
 *
 *   position 8 | end position 8 | (log position 8 | type 1 | length 4 | log record)* | crc 4
 *
 * Source: protocol#plain-copies.
 */
import type { ObjectRecord } from '../../../common/domain/registers/stored-object.ts';
import { BinaryReader } from '../../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../../common/encoding/binary-writer.ts';
import type { Disk } from '../../../common/ports/disk.ts';
import { readCheckedFile } from '../../io/checked-file.ts';
import { BATCH_HEADER_BYTES } from '../../log/log-format.ts';
import { getRecordTypeNumber, readLogRecord, writeLogRecord, type LogRecord } from '../../log/log-record.ts';
import type { SegmentScan } from './segment-scan.ts';

export interface SegmentSummary {
  readonly position: number;
  readonly end: number;
  /** Yields the log records from that log position on. Can be called once. */
  listRecords(from: number): Generator<LogRecord, void>;
}

/** They only carry a body, or have no effect on a salvage. */
const OMITTED_KINDS: ReadonlySet<LogRecord['kind']> = new Set(['promise', 'stage', 'move-body', 'base-entry']);
const END_OFFSET = 8;

/** Returns the contents for `writeCheckedFile`, or null if the segment is damaged or `isCanceled`. */
export async function summarizeSegment(scan: SegmentScan, isCanceled: () => boolean): Promise<BinaryWriter | null> {
  const writer = new BinaryWriter();
  let end = scan.position ?? 0;
  writer.u64(end);
  writer.u64(0);
  for await (const batch of scan.readBatches(0)) {
    if (batch.position !== end || batch.firstDamage !== null || isCanceled()) return null;
    for (const { record, start } of batch.records) {
      if (OMITTED_KINDS.has(record.kind)) continue;
      writer.u64(batch.position + BATCH_HEADER_BYTES + start);
      writer.u8(getRecordTypeNumber(record.kind));
      const lengthAt = writer.length;
      writer.u32(0);
      writeLogRecord(writer, 'record' in record ? { ...record, record: omitMetadata(record.record) } : record);
      writer.patchU32(lengthAt, writer.length - lengthAt - 4);
    }
    end = batch.end;
  }
  writer.view(0).writeBigUInt64BE(BigInt(end), END_OFFSET);
  return writer;
}

/** Returns null unless the file is an intact summary. */
export async function readSummary(disk: Disk, path: string, salt: Buffer): Promise<SegmentSummary | null> {
  const reader = await readCheckedFile(disk, path, salt);
  if (reader === null) return null;
  return {
    position: reader.u64(),
    end: reader.u64(),
    *listRecords(from) {
      while (reader.remaining > 0) {
        const [position, type, fields] = [reader.u64(), reader.u8(), reader.bytes(reader.remaining)];
        if (position >= from) yield readLogRecord(type, new BinaryReader(fields));
      }
    },
  };
}

function omitMetadata(record: ObjectRecord): ObjectRecord {
  if (record.kind === 'tombstone') return { ...record, ops: [] };
  const { value: _, body, ...fields } = record;
  return { ...fields, ops: [], meta: [], contentType: '', body: { ...body, chunkCrcs: [] } };
}
