/** Messages for anti-entropy (digest comparison) and hinted handoff. */
import { MAX_FRAME_BODY_BYTES, MAX_FRAME_HEAD_BYTES } from '../../common/domain/limits.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import { BinaryReader } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import {
  KEY_BYTES,
  NO_BODY,
  readBodyPresence,
  readKey,
  readEnum,
  writeBodyPresence,
  writeKey,
  writeEnum,
} from './message-fields.ts';
import { reply, request } from './message-entry.ts';
import type { StaleEpochReply } from './register-messages.ts';
import type { Ballot } from '../../common/domain/ballot.ts';
import type { Epoch } from '../../common/domain/ids.ts';

/**
 * Requests the digests of the accepted records in the token ranges that both nodes replicate (R12). The layout of
 * `epoch` determines these ranges.
 */
export interface DigestsRequest {
  readonly kind: 'digests';
  readonly epoch: Epoch;
  /** XOR of the sender's digests, as 8 bytes of hex. If the receiver's root matches, it returns no digests. */
  readonly root: string;
  /**
   * The Merkle tree pages (children of the root) whose leaf digests are requested. Null requests the digests of the
   * pages themselves.
   */
  readonly pages: readonly number[] | null;
}

export interface DigestsReply {
  readonly kind: 'digests-reply';
  readonly epoch: Epoch;
  /** Whether the roots match. */
  readonly isEqual: boolean;
  /** The 8-byte digests of all 256 pages, or of the 256 leaves of each requested page. Null if the roots match. */
  readonly body: Buffer | null;
}

/**
 * Hints about writes that the receiver may have missed. Only keys and ballots are sent. The receiver fetches the values
 * through normal repair, so a wrong hint costs only one extra request.
 */
export interface MissedRequest {
  readonly kind: 'missed';
  /** `write`: the receiver did not acknowledge the write. `read`: a read found the receiver to be stale. */
  readonly cause: 'write' | 'read';
  readonly entries: readonly { readonly key: ObjectKey; readonly accepted: Ballot }[];
}

export interface MissedReply {
  readonly kind: 'missed-reply';
  /** Number of leading entries that were queued for repair. The sender may resend the rest. */
  readonly queued: number;
}

const BALLOT_BYTES = 32;
const ROOT_BYTES = 8;
const PAGE_COUNT = 256;
/** Maximum pages per request, chosen so that their leaf digests fit in the reply. */
export const MAX_DIGEST_PAGES = Math.min(PAGE_COUNT, MAX_FRAME_BODY_BYTES / (256 * 8));
/** Maximum hints per message (52 KiB). Kept small so that a busy receiver rejects only a few at a time. */
export const MAX_HINTS_PER_MESSAGE = 1024;
const CAUSES: readonly MissedRequest['cause'][] = ['write', 'read'];

export const REPAIR_MESSAGES = {
  digests: request<DigestsRequest, DigestsReply | StaleEpochReply>({
    channel: 'data',
    minVersion: 3,
    replies: { 'digests-reply': true, 'stale-epoch': true },
    headBytesMax: MAX_FRAME_HEAD_BYTES,
    bodyBytesMax: 0,
    type: 0x70,
    write: (w, m) => {
      w.u64(m.epoch);
      w.hex(m.root, ROOT_BYTES);
      w.optional(m.pages, (v, pages) => {
        v.list(pages, (u, page) => {
          u.u8(page);
        });
      });
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'digests',
      epoch: r.u64(),
      root: r.hex(ROOT_BYTES),
      pages: r.optional((v) => v.list(PAGE_COUNT, 1, (u) => u.u8())),
    }),
  }),
  'digests-reply': reply<DigestsReply>({
    minVersion: 3,
    headBytesMax: MAX_FRAME_HEAD_BYTES,
    bodyBytesMax: MAX_FRAME_BODY_BYTES,
    type: 0x71,
    write: (w, m) => {
      w.u64(m.epoch);
      w.bool(m.isEqual);
      return writeBodyPresence(w, m.body);
    },
    read: (r, body) => ({ kind: 'digests-reply', epoch: r.u64(), isEqual: r.bool(), body: readBodyPresence(r, body) }),
  }),
  missed: request<MissedRequest, MissedReply>({
    channel: 'data',
    minVersion: 3,
    replies: { 'missed-reply': true },
    headBytesMax: MAX_FRAME_HEAD_BYTES,
    bodyBytesMax: MAX_FRAME_BODY_BYTES,
    type: 0x72,
    write: (w, m) => {
      writeEnum(w, CAUSES, m.cause);
      const body = new BinaryWriter(4 + m.entries.length * (KEY_BYTES + BALLOT_BYTES));
      body.list(m.entries, (v, { key, accepted }) => {
        writeKey(v, key);
        v.ballot(accepted);
      });
      return body.finish();
    },
    read: (r, body) => {
      const cause = readEnum(r, CAUSES);
      const entries = new BinaryReader(body).list(MAX_HINTS_PER_MESSAGE, KEY_BYTES + BALLOT_BYTES, (v) => ({
        key: readKey(v),
        accepted: v.ballot(),
      }));
      return { kind: 'missed', cause, entries };
    },
  }),
  'missed-reply': reply<MissedReply>({
    minVersion: 3,
    headBytesMax: MAX_FRAME_HEAD_BYTES,
    bodyBytesMax: 0,
    type: 0x73,
    write: (w, m) => {
      w.u32(m.queued);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'missed-reply', queued: r.u32() }),
  }),
};
