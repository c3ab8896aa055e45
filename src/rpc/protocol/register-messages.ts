/**
 * Messages of the per-key Paxos protocol: PREPARE, ACCEPT and READ. These are on the hot path of every put and get, so
 * their codecs are hand-written. They avoid intermediate objects and do not copy the inline body.
 */
import type { BodyId, Epoch, NodeId } from '../../common/domain/ids.ts';
import { MAX_INLINE_BODY_BYTES, MAX_MEMBERS } from '../../common/domain/limits.ts';
import { DecodeError } from '../../common/encoding/binary-reader.ts';
import { readRecord, writeRecord } from '../../common/encoding/record-encoding.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';
import type { Ballot } from '../../common/domain/ballot.ts';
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

/** Maximum keys per `ballots` request, chosen so that the reply fits in a frame head. */
export const MAX_BALLOT_KEYS = 1024;

const prepareState = field.oneOf(['promised', 'rejected']);
const acceptState = field.oneOf(['accepted', 'rejected', 'body-missing', 'body-pulling']);

export const REGISTER_MESSAGES = defineMessages({
  prepare: {
    type: 0x40,
    channel: 'data',
    minVersion: 3,
    replies: ['prepare-reply', 'stale-epoch'],
    bodyBytesMax: MAX_INLINE_BODY_BYTES,
    write: (w, m: PrepareRequest) => {
      w.u64(m.epoch);
      w.text(m.name);
      w.ballot(m.ballot);
      w.bool(m.staged !== null);
      if (m.staged === null) return field.NO_BODY;
      w.hex(m.staged.bodyId, 16);
      w.hex(m.staged.sha256, 32);
      return m.body ?? field.NO_BODY;
    },
    read: (r, body): PrepareRequest => {
      const epoch = r.u64();
      const name = field.name.read(r);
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
  },
  'prepare-reply': {
    type: 0x41,
    minVersion: 3,
    write: (w, m: PrepareReply) => {
      w.u64(m.epoch);
      prepareState.write(w, m.state);
      w.ballot(m.promised);
      w.optional(m.accepted, field.accepted.write);
      w.ballot(m.watermark);
      w.bool(m.isStaged);
      return field.NO_BODY;
    },
    read: (r): PrepareReply => ({
      kind: 'prepare-reply',
      epoch: r.u64(),
      state: prepareState.read(r),
      promised: r.ballot(),
      accepted: r.optional(field.accepted.read),
      watermark: r.ballot(),
      isStaged: r.bool(),
    }),
  },
  accept: {
    type: 0x42,
    channel: 'data',
    minVersion: 3,
    replies: ['accept-reply', 'stale-epoch'],
    write: (w, m: AcceptRequest) => {
      w.u64(m.epoch);
      w.text(m.name);
      w.ballot(m.ballot);
      writeRecord(w, m.record);
      w.list(m.holders, field.nodeId.write);
      return field.NO_BODY;
    },
    read: (r): AcceptRequest => ({
      kind: 'accept',
      epoch: r.u64(),
      name: field.name.read(r),
      ballot: r.ballot(),
      record: readRecord(r),
      holders: r.list(MAX_MEMBERS, 16, field.nodeId.read),
    }),
  },
  'accept-reply': {
    type: 0x43,
    minVersion: 3,
    write: (w, m: AcceptReply) => {
      w.u64(m.epoch);
      acceptState.write(w, m.state);
      w.ballot(m.promised);
      if (m.state === 'body-pulling') w.u64(m.pulledBytes);
      return field.NO_BODY;
    },
    read: (r): AcceptReply => {
      const epoch = r.u64();
      const state = acceptState.read(r);
      const promised = r.ballot();
      return { kind: 'accept-reply', epoch, state, pulledBytes: state === 'body-pulling' ? r.u64() : 0, promised };
    },
  },
  read: {
    type: 0x44,
    channel: 'data',
    minVersion: 3,
    replies: ['read-reply', 'stale-epoch'],
    write: (w, m: ReadRequest) => {
      w.u64(m.epoch);
      w.text(m.name);
      w.bool(m.wantBody);
      return field.NO_BODY;
    },
    read: (r): ReadRequest => ({ kind: 'read', epoch: r.u64(), name: field.name.read(r), wantBody: r.bool() }),
  },
  'read-reply': {
    type: 0x45,
    minVersion: 3,
    bodyBytesMax: MAX_INLINE_BODY_BYTES,
    write: (w, m: ReadReply) => {
      w.u64(m.epoch);
      w.ballot(m.promised);
      w.optional(m.accepted, field.accepted.write);
      w.ballot(m.watermark);
      return field.optionalBody.write(w, m.body);
    },
    read: (r, body): ReadReply => ({
      kind: 'read-reply',
      epoch: r.u64(),
      promised: r.ballot(),
      accepted: r.optional(field.accepted.read),
      watermark: r.ballot(),
      body: field.optionalBody.read(r, body),
    }),
  },
  /** Requests the accepted ballots for a batch of keys. Most reads need the full record from only one replica. */
  ballots: {
    type: 0x47,
    minVersion: 6,
    channel: 'data',
    replies: ['ballots-reply', 'stale-epoch'],
    fields: { epoch: field.u64, keys: field.list(field.key, MAX_BALLOT_KEYS, field.KEY_BYTES) },
  },
  'ballots-reply': {
    type: 0x48,
    minVersion: 6,
    fields: {
      epoch: field.u64,
      /**
       * One ballot per requested key. The zero ballot means that nothing was accepted. Null means that the caller must
       * fall back to READ.
       */
      accepted: field.list(field.optional(field.ballot), MAX_BALLOT_KEYS, 1),
    },
  },
  /** Reply to a register or transfer request from another epoch (R3). Includes the replica's layout if it is newer. */
  'stale-epoch': {
    type: 0x46,
    minVersion: 3,
    headBytesMax: 1024,
    fields: { epoch: field.u64, layout: field.optionalLayout },
  },
});
