/** Messages for tombstone GC. The lists of tombstones can be long, so they go in the frame body. */
import { KEY_BYTES } from '../../common/domain/cluster/ring-position.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

/** Maximum entries per message, chosen to fit in a frame body. */
const MAX_ENTRIES = 16_384;

const tombstone = field.struct({ key: field.key, ballot: field.ballot });
const entries = field.bodyList(tombstone, MAX_ENTRIES, KEY_BYTES + field.BALLOT_BYTES);

export const TOMBSTONE_GC_MESSAGES = defineMessages({
  /** Checks whether the receiver has exactly these tombstones. A tombstone is purged only if all replicas do (R13). */
  tombstones: {
    type: 0x80,
    channel: 'data',
    replies: ['tombstones-reply', 'stale-epoch'],
    fields: { epoch: field.u64, entries },
  },
  'tombstones-reply': {
    type: 0x81,
    fields: {
      epoch: field.u64,
      /** One flag per entry, in order. True if the receiver has exactly this tombstone or has already purged it. */
      isEqual: field.list(field.bool, MAX_ENTRIES, 1),
    },
  },
  /**
   * Purges tombstones that matched on all replicas. The receiver skips any that have changed since. The message kind is
   * named `erase` because that is a public metric label value.
   */
  erase: {
    type: 0x82,
    channel: 'data',
    replies: ['erase-reply', 'stale-epoch'],
    fields: { epoch: field.u64, entries },
  },
  'erase-reply': { type: 0x83, fields: { epoch: field.u64, purgedCount: field.u32 } },
});
