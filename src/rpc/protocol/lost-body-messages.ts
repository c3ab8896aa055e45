/** Messages with which replicas establish that a body is lost, and copy its remains. Source: protocol#lost-bodies. */
import { KEY_BYTES } from '../../common/domain/cluster/ring-position.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';
import { MAX_PAGE_ENTRIES } from './transfer-messages.ts';

export const MAX_CORRUPT_KEYS = 500;

const bodyReport = field.struct({
  /**
   * `intact`: stored, with no known damage. `damaged`: the accepted record references the body, but it is corrupt or
   * missing. `lost`: damaged, and the receiver has established the loss. `linked`: a link that holds whatever the
   * receiver has of its source. `linked-to-damaged`: such a link, whose source is `damaged`. `absent`: none of these.
   * `shard`: `intact`, and the shard of the accepted record.
   */
  state: field.oneOf(['absent', 'intact', 'damaged', 'lost', 'linked', 'linked-to-damaged', 'shard']),
  /** The key's accepted ballot, which is durable. */
  accepted: field.ballot,
});
export type BodyReport = field.ValueOf<typeof bodyReport>;

const bodyRef = field.struct({ key: field.key, bodyId: field.bodyId });

export const LOST_BODY_MESSAGES = defineMessages({
  'body-states': {
    type: 0xf2,
    channel: 'data',
    replies: ['body-states-reply'],
    fields: { entries: field.bodyList(bodyRef, MAX_PAGE_ENTRIES, KEY_BYTES + 16) },
  },
  'body-states-reply': {
    type: 0xf3,
    /** One report per entry, in order. */
    fields: { reports: field.bodyList(bodyReport, MAX_PAGE_ENTRIES, 1 + field.BALLOT_BYTES) },
  },
  /** Asks a replica to copy whatever the sender, a previous replica, has of a body. Repeated until it is done. */
  'body-handover': {
    type: 0xee,
    channel: 'data',
    replies: ['body-handover-reply'],
    fields: { epoch: field.u64, key: field.key, bodyId: field.bodyId },
  },
  'body-handover-reply': { type: 0xef, fields: { isDone: field.bool } },
  /**
   * Reports a cell that passes its checksum but is wrong. If the receiver still has it, it rebuilds its shard. For a
   * full copy the range is empty, and the receiver verifies the digest itself.
   */
  'shard-mismatch': {
    type: 0xf8,
    channel: 'data',
    replies: ['shard-mismatch-reply'],
    fields: { key: field.key, bodyId: field.bodyId, offset: field.u64, length: field.u32, sha256: field.sha256 },
  },
  'shard-mismatch-reply': { type: 0xf9, fields: {} },
  /** Lists the keys whose record is lost or that await repair, in order. Only the last page is not full. */
  'corrupt-keys': {
    type: 0xea,
    channel: 'data',
    replies: ['corrupt-keys-reply'],
    fields: { after: field.text(2 * KEY_BYTES) },
  },
  'corrupt-keys-reply': {
    type: 0xeb,
    fields: { keys: field.bodyList(field.key, MAX_CORRUPT_KEYS, KEY_BYTES) },
  },
  /** Supplies an intact copy of a record that the receiver has reported as corrupt. Source: protocol#lost-records. */
  'record-handover': {
    type: 0xf4,
    channel: 'data',
    replies: ['record-handover-reply'],
    fields: { key: field.key, name: field.name, record: field.record },
  },
  'record-handover-reply': { type: 0xf5, fields: {} },
});
