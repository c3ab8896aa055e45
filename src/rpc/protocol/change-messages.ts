/** Messages with which a ListenBucketNotification request polls a node for the commits that it has coordinated. */
import { MAX_CHANGE_BYTES, MAX_CHANGES_PER_PAGE } from '../../common/domain/targets/change-feed.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

export const CHANGE_MESSAGES = defineMessages({
  changes: {
    type: 0xb6,
    channel: 'data',
    replies: ['changes-reply'],
    fields: { feed: field.text(128), cursor: field.u64 },
  },
  'changes-reply': {
    type: 0xb7,
    fields: { cursor: field.u64, body: field.bodyList(field.text(MAX_CHANGE_BYTES), MAX_CHANGES_PER_PAGE, 2, 256) },
  },
});
