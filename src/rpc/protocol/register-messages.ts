/**
 * Messages of the per-key Paxos protocol: PREPARE, ACCEPT and READ. These are on the hot path of every put and get, so
 * the codecs avoid intermediate objects and do not copy the inline body.
 */
import type { BodyId } from '../../common/domain/ids.ts';
import {
  MAX_FRAME_BODY_BYTES,
  MAX_FRAME_HEAD_BYTES,
  MAX_INLINE_BODY_BYTES,
  MAX_MEMBERS,
} from '../../common/domain/limits.ts';
import { type BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import type { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { readRecord, writeRecord } from '../../common/encoding/record-encoding.ts';
import {
  KEY_BYTES,
  encodeLayouts,
  NO_BODY,
  readAccepted,
  readBodyPresence,
  readKey,
  readName,
  readNodeId,
  readOptionalLayout,
  readEnum,
  writeAccepted,
  writeBodyPresence,
  writeKey,
  writeNodeId,
  writeEnum,
} from './message-fields.ts';
import { reply, request } from './message-entry.ts';
import type { Ballot } from '../../common/domain/ballot.ts';
import type { Epoch } from '../../common/domain/ids.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { ObjectRecord } from '../../common/domain/stored-object.ts';

/** Identifies a small body that is sent with PREPARE, so that the replica has stored it before the ACCEPT arrives. */
export interface StagedBody {
  readonly bodyId: BodyId;
  readonly sha256: string;
}

export interface PrepareRequest {
  readonly kind: 'prepare';
  readonly epoch: Epoch;
  readonly name: string;
  readonly ballot: Ballot;
  /** Describes `body`. Null if the request has no body, as in a delete. */
  readonly staged: StagedBody | null;
  readonly body: Buffer | null;
}

export interface PrepareReply {
  readonly kind: 'prepare-reply';
  readonly epoch: Epoch;
  readonly state: 'promised' | 'rejected';
  readonly promised: Ballot;
  readonly accepted: { readonly ballot: Ballot; readonly record: ObjectRecord } | null;
  readonly watermark: Ballot;
  /** Whether the request's staged body is durable on the replica. */
  readonly isStaged: boolean;
}

export interface AcceptRequest {
  readonly kind: 'accept';
  readonly epoch: Epoch;
  readonly name: string;
  readonly ballot: Ballot;
  readonly record: ObjectRecord;
  /** Nodes last known to hold the record's body (R6). */
  readonly holders: readonly NodeId[];
}

export interface AcceptReply {
  readonly kind: 'accept-reply';
  readonly epoch: Epoch;
  /**
   * `body-missing`: not accepted, because no holder supplied the body. `body-pulling`: not accepted yet, because a
   * large body is still downloading. The proposer should retry; `pulledBytes` reports the progress.
   */
  readonly state: 'accepted' | 'rejected' | 'body-missing' | 'body-pulling';
  readonly pulledBytes: number;
  readonly promised: Ballot;
}

export interface ReadRequest {
  readonly kind: 'read';
  readonly epoch: Epoch;
  readonly name: string;
  /** Whether the reply should include an inline body. */
  readonly wantBody: boolean;
}

export interface ReadReply {
  readonly kind: 'read-reply';
  readonly epoch: Epoch;
  readonly promised: Ballot;
  readonly accepted: { readonly ballot: Ballot; readonly record: ObjectRecord } | null;
  readonly watermark: Ballot;
  readonly body: Buffer | null;
}

/** Requests the accepted ballots for a batch of keys. Most reads need the full record from only one replica. */
export interface BallotsRequest {
  readonly kind: 'ballots';
  readonly epoch: Epoch;
  readonly keys: readonly ObjectKey[];
}

export interface BallotsReply {
  readonly kind: 'ballots-reply';
  readonly epoch: Epoch;
  /**
   * One ballot per requested key. The zero ballot means that nothing was accepted. Null means that the caller must fall
   * back to READ.
   */
  readonly accepted: readonly (Ballot | null)[];
}

/**
 * Reply to a register or transfer request from a different epoch (R3). Includes the replica's layout if it is newer.
 */
export interface StaleEpochReply {
  readonly kind: 'stale-epoch';
  readonly epoch: Epoch;
  readonly layout: Layout | null;
}

/** Maximum keys per `ballots` request, chosen so that the reply fits in a frame head. */
export const MAX_BALLOT_KEYS = 1024;
const writeOptionalBallot = (writer: BinaryWriter, ballot: Ballot | null): void => writer.optional(ballot, writeBallot);
const writeBallot = (writer: BinaryWriter, ballot: Ballot): void => writer.ballot(ballot);
const readOptionalBallot = (reader: BinaryReader): Ballot | null => reader.optional(readBallot);
const readBallot = (reader: BinaryReader): Ballot => reader.ballot();

const HEAD_ONLY = { headBytesMax: MAX_FRAME_HEAD_BYTES, bodyBytesMax: 0 } as const;
const WITH_INLINE_BODY = { headBytesMax: MAX_FRAME_HEAD_BYTES, bodyBytesMax: MAX_INLINE_BODY_BYTES } as const;
const PREPARE_STATES: readonly PrepareReply['state'][] = ['promised', 'rejected'];
const ACCEPT_STATES: readonly AcceptReply['state'][] = ['accepted', 'rejected', 'body-missing', 'body-pulling'];

export const REGISTER_MESSAGES = {
  prepare: request<PrepareRequest, PrepareReply | StaleEpochReply>({
    channel: 'data',
    minVersion: 3,
    replies: { 'prepare-reply': true, 'stale-epoch': true },
    ...WITH_INLINE_BODY,
    type: 0x40,
    write: (w, m) => {
      w.u64(m.epoch);
      w.text(m.name);
      w.ballot(m.ballot);
      w.bool(m.staged !== null);
      if (m.staged === null) return NO_BODY;
      w.hex(m.staged.bodyId, 16);
      w.hex(m.staged.sha256, 32);
      return m.body ?? NO_BODY;
    },
    read: (r, body) => {
      const epoch = r.u64();
      const name = readName(r);
      const ballot = r.ballot();
      if (r.bool())
        return {
          kind: 'prepare',
          epoch,
          name,
          ballot,
          staged: { bodyId: r.hex(16) as BodyId, sha256: r.hex(32) },
          body,
        };
      if (body.length > 0) throw new DecodeError('PREPARE has a body but no staging information');
      return { kind: 'prepare', epoch, name, ballot, staged: null, body: null };
    },
  }),
  'prepare-reply': reply<PrepareReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x41,
    write: (w, m) => {
      w.u64(m.epoch);
      writeEnum(w, PREPARE_STATES, m.state);
      w.ballot(m.promised);
      w.optional(m.accepted, writeAccepted);
      w.ballot(m.watermark);
      w.bool(m.isStaged);
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'prepare-reply',
      epoch: r.u64(),
      state: readEnum(r, PREPARE_STATES),
      promised: r.ballot(),
      accepted: r.optional(readAccepted),
      watermark: r.ballot(),
      isStaged: r.bool(),
    }),
  }),
  accept: request<AcceptRequest, AcceptReply | StaleEpochReply>({
    channel: 'data',
    minVersion: 3,
    replies: { 'accept-reply': true, 'stale-epoch': true },
    ...HEAD_ONLY,
    type: 0x42,
    write: (w, m) => {
      w.u64(m.epoch);
      w.text(m.name);
      w.ballot(m.ballot);
      writeRecord(w, m.record);
      w.list(m.holders, writeNodeId);
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'accept',
      epoch: r.u64(),
      name: readName(r),
      ballot: r.ballot(),
      record: readRecord(r),
      holders: r.list(MAX_MEMBERS, 16, readNodeId),
    }),
  }),
  'accept-reply': reply<AcceptReply>({
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x43,
    write: (w, m) => {
      w.u64(m.epoch);
      writeEnum(w, ACCEPT_STATES, m.state);
      w.ballot(m.promised);
      if (m.state === 'body-pulling') w.u64(m.pulledBytes);
      return NO_BODY;
    },
    read: (r) => {
      const epoch = r.u64();
      const state = readEnum(r, ACCEPT_STATES);
      const promised = r.ballot();
      return { kind: 'accept-reply', epoch, state, pulledBytes: state === 'body-pulling' ? r.u64() : 0, promised };
    },
  }),
  read: request<ReadRequest, ReadReply | StaleEpochReply>({
    channel: 'data',
    minVersion: 3,
    replies: { 'read-reply': true, 'stale-epoch': true },
    ...HEAD_ONLY,
    type: 0x44,
    write: (w, m) => {
      w.u64(m.epoch);
      w.text(m.name);
      w.bool(m.wantBody);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'read', epoch: r.u64(), name: readName(r), wantBody: r.bool() }),
  }),
  'read-reply': reply<ReadReply>({
    minVersion: 3,
    ...WITH_INLINE_BODY,
    type: 0x45,
    write: (w, m) => {
      w.u64(m.epoch);
      w.ballot(m.promised);
      w.optional(m.accepted, writeAccepted);
      w.ballot(m.watermark);
      return writeBodyPresence(w, m.body);
    },
    read: (r, body) => ({
      kind: 'read-reply',
      epoch: r.u64(),
      promised: r.ballot(),
      accepted: r.optional(readAccepted),
      watermark: r.ballot(),
      body: readBodyPresence(r, body),
    }),
  }),
  ballots: request<BallotsRequest, BallotsReply | StaleEpochReply>({
    channel: 'data',
    minVersion: 6,
    replies: { 'ballots-reply': true, 'stale-epoch': true },
    ...HEAD_ONLY,
    type: 0x47,
    write: (w, m) => {
      w.u64(m.epoch);
      w.list(m.keys, writeKey);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'ballots', epoch: r.u64(), keys: r.list(MAX_BALLOT_KEYS, KEY_BYTES, readKey) }),
  }),
  'ballots-reply': reply<BallotsReply>({
    minVersion: 6,
    ...HEAD_ONLY,
    type: 0x48,
    write: (w, m) => {
      w.u64(m.epoch);
      w.list(m.accepted, writeOptionalBallot);
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'ballots-reply',
      epoch: r.u64(),
      accepted: r.list(MAX_BALLOT_KEYS, 1, readOptionalBallot),
    }),
  }),
  'stale-epoch': reply<StaleEpochReply>({
    minVersion: 3,
    headBytesMax: 1024,
    bodyBytesMax: MAX_FRAME_BODY_BYTES,
    type: 0x46,
    write: (w, m) => {
      w.u64(m.epoch);
      return m.layout === null ? NO_BODY : encodeLayouts(m.layout);
    },
    read: (r, body) => ({ kind: 'stale-epoch', epoch: r.u64(), layout: readOptionalLayout(body) }),
  }),
};
