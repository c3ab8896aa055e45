/**
 * Messages that refresh each node's non-voting copy of the system records, and that restore the records after they have
 * lost their quorum.
 */
import { KEY_BYTES } from '../../common/domain/cluster/ring-position.ts';
import {
  MAX_SLICE_RECORDS,
  SLICE_COUNT,
  sliceDigest,
  SYSTEM_ENTRY_BYTES,
  systemEntry,
  systemRecord,
} from '../../common/encoding/system-record-encoding.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

/**
 * What a request reads. `replica`: the receiver's registers, provided that they count toward a quorum. `registers`:
 * whatever registers it has. `copy`: its non-voting copy.
 */
const origin = field.oneOf(['replica', 'registers', 'copy']);
export type SystemOrigin = field.ValueOf<typeof origin>;

export const MAX_SYSTEM_RECORD_KEYS = 256;

export const SYSTEM_MESSAGES = defineMessages({
  'system-digests': {
    type: 0xe0,
    channel: 'data',
    replies: ['system-digests-reply', 'stale-epoch'],
    fields: {
      epoch: field.u64,
      origin,
      /** The combined digest of the sender's copy. */
      root: field.hex(8),
    },
  },
  'system-digests-reply': {
    type: 0xe1,
    fields: {
      /** A record that is absent, and whose ballot is at or below this one, has been deleted. */
      watermark: field.ballot,
      /** Null if the combined digests are equal. */
      digests: field.optional(field.list(sliceDigest, SLICE_COUNT, 9)),
    },
  },
  'system-slice': {
    type: 0xe2,
    channel: 'data',
    replies: ['system-slice-reply', 'stale-epoch'],
    fields: { epoch: field.u64, origin, slice: field.u8 },
  },
  'system-slice-reply': {
    type: 0xe3,
    fields: {
      /** Only a copy can be `missing` or `corrupt`. It then has no entries. */
      state: field.oneOf(['intact', 'missing', 'corrupt']),
      /** As in `system-digests-reply`. */
      watermark: field.ballot,
      entries: field.bodyList(systemEntry, MAX_SLICE_RECORDS, SYSTEM_ENTRY_BYTES),
    },
  },
  /** Requests records of one slice. The reply contains as many as fit in one frame, in request order. */
  'system-records': {
    type: 0xe4,
    channel: 'data',
    replies: ['system-records-reply', 'stale-epoch'],
    fields: { epoch: field.u64, origin, keys: field.list(field.key, MAX_SYSTEM_RECORD_KEYS, KEY_BYTES) },
  },
  'system-records-reply': {
    type: 0xe5,
    fields: { records: field.bodyList(systemRecord, MAX_SYSTEM_RECORD_KEYS, SYSTEM_ENTRY_BYTES, 1024) },
  },
});
