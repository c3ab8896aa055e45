/** Messages for tombstone GC. The lists of tombstones can be long, so they go in the frame body. */
import type { Ballot } from '../../common/domain/ballot.ts';
import { MAX_FRAME_BODY_BYTES, MAX_FRAME_HEAD_BYTES } from '../../common/domain/limits.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import { BinaryReader } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { KEY_BYTES, NO_BODY, readKey, writeKey } from './message-fields.ts';
import { reply, request } from './message-entry.ts';
import type { StaleEpochReply } from './register-messages.ts';
import type { Epoch } from '../../common/domain/ids.ts';

/** Checks whether the receiver has exactly these tombstones. A tombstone is purged only if all replicas do (R13). */
export interface TombstonesRequest {
  readonly kind: 'tombstones';
  readonly epoch: Epoch;
  readonly entries: readonly { readonly key: ObjectKey; readonly ballot: Ballot }[];
}

export interface TombstonesReply {
  readonly kind: 'tombstones-reply';
  readonly epoch: Epoch;
  /** One flag per entry, in order. True if the receiver has exactly this tombstone or has already purged it. */
  readonly isEqual: readonly boolean[];
}

/**
 * Purges tombstones that matched on all replicas. The receiver skips any that have changed since. The message kind is
 * named `erase` because that is a public metric label value.
 */
export interface PurgeRequest {
  readonly kind: 'erase';
  readonly epoch: Epoch;
  readonly entries: readonly { readonly key: ObjectKey; readonly ballot: Ballot }[];
}

export interface PurgeReply {
  readonly kind: 'erase-reply';
  readonly epoch: Epoch;
  readonly purgedCount: number;
}

const ENTRY_BYTES = KEY_BYTES + 32;
/** Maximum entries per message, chosen to fit in a frame body. */
const MAX_ENTRIES = 16_384;

const WITH_BODY = { headBytesMax: MAX_FRAME_HEAD_BYTES, bodyBytesMax: MAX_FRAME_BODY_BYTES } as const;
const HEAD_ONLY = { headBytesMax: MAX_FRAME_HEAD_BYTES, bodyBytesMax: 0 } as const;

type Entry = TombstonesRequest['entries'][number];

function encodeEntries(entries: readonly Entry[]): Uint8Array {
  const writer = new BinaryWriter(4 + entries.length * ENTRY_BYTES);
  writer.list(entries, (w, { key, ballot }) => {
    writeKey(w, key);
    w.ballot(ballot);
  });
  return writer.finish();
}

function readEntries(body: Buffer): readonly Entry[] {
  return new BinaryReader(body).list(MAX_ENTRIES, ENTRY_BYTES, (r): { key: ObjectKey; ballot: Ballot } => ({
    key: readKey(r),
    ballot: r.ballot(),
  }));
}

export const TOMBSTONE_GC_MESSAGES = {
  tombstones: request<TombstonesRequest, TombstonesReply | StaleEpochReply>({
    channel: 'data',
    minVersion: 3,
    replies: { 'tombstones-reply': true, 'stale-epoch': true },
    ...WITH_BODY,
    type: 0x80,
    write: (w, m) => {
      w.u64(m.epoch);
      return encodeEntries(m.entries);
    },
    read: (r, body) => ({ kind: 'tombstones', epoch: r.u64(), entries: readEntries(body) }),
  }),
  'tombstones-reply': reply<TombstonesReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x81,
    write: (w, m) => {
      w.u64(m.epoch);
      w.list(m.isEqual, (v, isEqual) => {
        v.bool(isEqual);
      });
      return NO_BODY;
    },
    read: (r) => ({ kind: 'tombstones-reply', epoch: r.u64(), isEqual: r.list(MAX_ENTRIES, 1, (v) => v.bool()) }),
  }),
  erase: request<PurgeRequest, PurgeReply | StaleEpochReply>({
    channel: 'data',
    minVersion: 3,
    replies: { 'erase-reply': true, 'stale-epoch': true },
    ...WITH_BODY,
    type: 0x82,
    write: (w, m) => {
      w.u64(m.epoch);
      return encodeEntries(m.entries);
    },
    read: (r, body) => ({ kind: 'erase', epoch: r.u64(), entries: readEntries(body) }),
  }),
  'erase-reply': reply<PurgeReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x83,
    write: (w, m) => {
      w.u64(m.epoch);
      w.u32(m.purgedCount);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'erase-reply', epoch: r.u64(), purgedCount: r.u32() }),
  }),
};
