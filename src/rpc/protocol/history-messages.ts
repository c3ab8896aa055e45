/** Messages that fetch the recent operations on an object key, used to deduplicate retries. */
import { MAX_FRAME_BODY_BYTES, MAX_FRAME_HEAD_BYTES } from '../../common/domain/limits.ts';
import { BinaryReader } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { OP_BYTES, readOp, writeOp } from '../../common/encoding/record-encoding.ts';
import { NO_BODY, readName } from './message-fields.ts';
import { reply, request } from './message-entry.ts';
import type { OpResult } from '../../common/domain/stored-object.ts';

/** Requests a replica's in-memory operation history for an object, which is longer than the one in its record (R9). */
export interface HistoryRequest {
  readonly kind: 'history';
  readonly name: string;
}

export interface HistoryReply {
  readonly kind: 'history-reply';
  /** Oldest first, without gaps. Empty for a key that is rarely written. */
  readonly ops: readonly OpResult[];
}

/** Maximum operations per reply, chosen to fit in a frame body. */
export const MAX_HISTORY_OPS = 16_384;

export const HISTORY_MESSAGES = {
  history: request<HistoryRequest, HistoryReply>({
    channel: 'data',
    minVersion: 3,
    replies: { 'history-reply': true },
    headBytesMax: MAX_FRAME_HEAD_BYTES,
    bodyBytesMax: 0,
    type: 0xa0,
    write: (w, m) => {
      w.text(m.name);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'history', name: readName(r) }),
  }),
  'history-reply': reply<HistoryReply>({
    minVersion: 3,
    headBytesMax: MAX_FRAME_HEAD_BYTES,
    bodyBytesMax: MAX_FRAME_BODY_BYTES,
    type: 0xa1,
    write: (_, m) => {
      const body = new BinaryWriter(4 + m.ops.length * OP_BYTES);
      body.list(m.ops, writeOp);
      return body.finish();
    },
    read: (_, body) => ({ kind: 'history-reply', ops: new BinaryReader(body).list(MAX_HISTORY_OPS, OP_BYTES, readOp) }),
  }),
};
