/**
 * Messages for anti-entropy and hinted handoff. Anti-entropy compares a two-level Merkle tree: the root has 256
 * children, called pages, and each page has 256 leaves.
 */
import { MAX_FRAME_BODY_BYTES } from '../../common/domain/limits.ts';
import { KEY_BYTES } from '../../common/domain/cluster/ring-position.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';

const PAGE_COUNT = 256;
/** Maximum pages per request, chosen so that their leaf digests fit in the reply. */
export const MAX_DIGEST_PAGES = Math.min(PAGE_COUNT, MAX_FRAME_BODY_BYTES / (256 * 8));
/** Maximum hints per message (52 KiB). Kept small so that a busy receiver rejects only a few at a time. */
export const MAX_HINTS_PER_MESSAGE = 1024;

const hint = field.struct({ key: field.key, accepted: field.ballot });

export const REPAIR_MESSAGES = defineMessages({
  /**
   * Requests the digests of the records in the token ranges that both nodes replicate in cluster layout version `epoch`
   * (R12).
   */
  digests: {
    type: 0x70,
    channel: 'data',
    replies: ['digests-reply', 'stale-epoch'],
    fields: {
      epoch: field.u64,
      /** XOR of the sender's page digests. If the receiver has the same root, the reply contains no digests. */
      root: field.hex(8),
      /** The pages whose leaf digests are requested. Null requests the digests of the pages themselves. */
      pages: field.optional(field.list(field.u8, PAGE_COUNT, 1)),
    },
  },
  'digests-reply': {
    type: 0x71,
    fields: {
      epoch: field.u64,
      /** Whether the roots match. */
      isEqual: field.bool,
      /** The 8-byte digests of all 256 pages, or of the 256 leaves of each requested page. Null if the roots match. */
      body: field.optionalBody,
    },
  },
  /**
   * Hints about writes that the receiver may have missed. Only keys and ballots are sent. The receiver fetches the
   * values through normal repair, so a wrong hint costs only one extra request.
   */
  missed: {
    type: 0x72,
    channel: 'data',
    replies: ['missed-reply'],
    fields: {
      /** `write`: the receiver did not acknowledge the write. `read`: a read found the receiver to be stale. */
      cause: field.oneOf(['write', 'read']),
      entries: field.bodyList(hint, MAX_HINTS_PER_MESSAGE, KEY_BYTES + field.BALLOT_BYTES),
    },
  },
  'missed-reply': {
    type: 0x73,
    fields: {
      /** Number of leading entries that were queued for repair. The sender may resend the rest. */
      queued: field.u32,
    },
  },
});
