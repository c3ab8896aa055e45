/** Messages that fetch the recent operations on an object key, used to deduplicate retries. */
import { OP_BYTES, readOp, writeOp } from '../../common/encoding/record-encoding.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

/** Maximum operations per reply, chosen to fit in a frame body. */
export const MAX_HISTORY_OPS = 16_384;

export const HISTORY_MESSAGES = defineMessages({
  /** Requests a replica's in-memory operation history of an object. The stored record keeps fewer entries (R9). */
  history: { type: 0xa0, channel: 'data', replies: ['history-reply'], fields: { name: field.name } },
  'history-reply': {
    type: 0xa1,
    fields: {
      /** Oldest first, without gaps. Empty for a key that is rarely written. */
      ops: field.bodyList({ write: writeOp, read: readOp }, MAX_HISTORY_OPS, OP_BYTES),
    },
  },
});
