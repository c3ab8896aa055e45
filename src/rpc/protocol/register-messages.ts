/**
 * Messages of the per-key Paxos protocol: PREPARE, ACCEPT and READ. These are on the hot path of every put and get, so
 * their codecs are hand-written to avoid intermediate objects and copies of the body.
 *
 * In all messages, `name` is the object key, `epoch` is the cluster layout version, and `watermark` is the highest
 * ballot that tombstone GC has purged in the key's token range.
 */
import type { BodyId, Epoch, NodeId } from '../../common/domain/ids.ts';
import { CHUNK_BYTES, MAX_INLINE_BODY_BYTES, MAX_MEMBERS } from '../../common/domain/limits.ts';
import { KEY_BYTES } from '../../common/domain/cluster/ring-position.ts';
import { DecodeError } from '../../common/encoding/binary-reader.ts';
import { readRecord, writeRecord } from '../../common/encoding/record-encoding.ts';
import { defineMessages } from './message-entry.ts';
import * as field from './message-fields.ts';
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import { bodyDigest } from '../../common/encoding/body-digest.ts';

/** Identifies a small body that is sent with PREPARE, so that the replica has stored it before the ACCEPT arrives. */
export interface StagedBodyRef {
  readonly bodyId: BodyId;
  readonly digest: string;
}

export interface PrepareRequest {
  readonly kind: 'prepare';
  readonly epoch: Epoch;
  readonly name: string;
  readonly ballot: Ballot;
  /** Selects the capacity limits that apply (see WriteOrigin in store.ts). */
  readonly origin: 'client' | 'replica' | 'frees-space';
  /** Describes `body`. Null if the request has no body, as in a delete. */
  readonly staged: StagedBodyRef | null;
  readonly body: Buffer | null;
  /** A staged coded body, whose shard the replica pins with its promise (C1). Only if `staged` is null. */
  readonly codedBodyId?: BodyId;
}

export interface PrepareReply {
  readonly kind: 'prepare-reply';
  readonly epoch: Epoch;
  readonly state: 'promised' | 'rejected';
  readonly promised: Ballot;
  readonly accepted: { readonly ballot: Ballot; readonly record: ObjectRecord } | null;
  readonly watermark: Ballot;
  /** Whether the request's inline body is durable on the replica, or its shard of the coded body is pinned. */
  readonly isStaged: boolean;
  /** Other nodes are taking turns on this key, and the coordinator should join them. Only the owner reports this. */
  readonly isContended: boolean;
}

export interface AcceptRequest {
  readonly kind: 'accept';
  readonly epoch: Epoch;
  readonly name: string;
  readonly ballot: Ballot;
  readonly record: ObjectRecord;
  /** Nodes last known to hold the record's body (R6). */
  readonly holders: readonly NodeId[];
  /** The write frees space or revokes access, so it may use the replica's reserved capacity. */
  readonly freesSpace: boolean;
}

export interface AcceptReply {
  readonly kind: 'accept-reply';
  readonly epoch: Epoch;
  /**
   * `body-missing`: not accepted, because none of the `holders` supplied the body. `body-downloading`: not accepted
   * yet; the proposer should retry, and `downloadedBytes` reports the progress.
   */
  readonly state: 'accepted' | 'rejected' | 'body-missing' | 'body-downloading';
  readonly downloadedBytes: number;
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

/** Maximum keys per `ballots` request, chosen so that the reply fits in `MAX_FRAME_METADATA_BYTES`. */
export const MAX_BALLOT_KEYS = 1024;

export const writeOrigin = field.oneOf(['client', 'replica', 'frees-space']);
/** `coded` occurs only in a coded cluster. */
const prepareBody = field.oneOf(['none', 'inline', 'coded']);
const prepareState = field.oneOf(['promised', 'rejected']);
const acceptState = field.oneOf(['accepted', 'rejected', 'body-missing', 'body-downloading']);

export const REGISTER_MESSAGES = defineMessages({
  prepare: {
    type: 0x40,
    channel: 'data',
    replies: ['prepare-reply', 'stale-epoch'],
    bodyBytesMax: CHUNK_BYTES,
    freesBody: true,
    write: (writer, message: PrepareRequest) => {
      writer.u64(message.epoch);
      writer.text(message.name);
      writer.ballot(message.ballot);
      writeOrigin.write(writer, message.origin);
      if (message.codedBodyId !== undefined) {
        prepareBody.write(writer, 'coded');
        writer.hex(message.codedBodyId, 16);
        return field.NO_BODY;
      }
      prepareBody.write(writer, message.staged === null ? 'none' : 'inline');
      if (message.staged === null) return field.NO_BODY;
      writer.hex(message.staged.bodyId, 16);
      bodyDigest.write(writer, message.staged.digest);
      return message.body ?? field.NO_BODY;
    },
    read: (reader, body): PrepareRequest => {
      const epoch = reader.u64();
      const name = field.name.read(reader);
      const ballot = reader.ballot();
      const origin = writeOrigin.read(reader);
      const bodyKind = prepareBody.read(reader);
      if (bodyKind === 'inline')
        return {
          kind: 'prepare',
          epoch,
          name,
          ballot,
          origin,
          staged: { bodyId: reader.hex(16) as BodyId, digest: bodyDigest.read(reader) },
          body,
        };
      if (body.length > 0) throw new DecodeError('PREPARE has a body but no staging information');
      const request = { kind: 'prepare', epoch, name, ballot, origin, staged: null, body: null } as const;
      return bodyKind === 'none' ? request : { ...request, codedBodyId: reader.hex(16) as BodyId };
    },
  },
  'prepare-reply': {
    type: 0x41,
    write: (writer, message: PrepareReply) => {
      writer.u64(message.epoch);
      prepareState.write(writer, message.state);
      writer.ballot(message.promised);
      writer.optional(message.accepted, field.accepted.write);
      writer.ballot(message.watermark);
      writer.bool(message.isStaged);
      writer.bool(message.isContended);
      return field.NO_BODY;
    },
    read: (reader): PrepareReply => ({
      kind: 'prepare-reply',
      epoch: reader.u64(),
      state: prepareState.read(reader),
      promised: reader.ballot(),
      accepted: reader.optional(field.accepted.read),
      watermark: reader.ballot(),
      isStaged: reader.bool(),
      isContended: reader.bool(),
    }),
  },
  accept: {
    type: 0x42,
    channel: 'data',
    replies: ['accept-reply', 'stale-epoch'],
    write: (writer, message: AcceptRequest) => {
      writer.u64(message.epoch);
      writer.text(message.name);
      writer.ballot(message.ballot);
      writeRecord(writer, message.record);
      writer.list(message.holders, field.nodeId.write);
      writer.bool(message.freesSpace);
      return field.NO_BODY;
    },
    read: (reader): AcceptRequest => ({
      kind: 'accept',
      epoch: reader.u64(),
      name: field.name.read(reader),
      ballot: reader.ballot(),
      record: readRecord(reader),
      holders: reader.list(MAX_MEMBERS, 16, field.nodeId.read),
      freesSpace: reader.bool(),
    }),
  },
  'accept-reply': {
    type: 0x43,
    write: (writer, message: AcceptReply) => {
      writer.u64(message.epoch);
      acceptState.write(writer, message.state);
      writer.ballot(message.promised);
      if (message.state === 'body-downloading') writer.u64(message.downloadedBytes);
      return field.NO_BODY;
    },
    read: (reader): AcceptReply => {
      const epoch = reader.u64();
      const state = acceptState.read(reader);
      const promised = reader.ballot();
      return {
        kind: 'accept-reply',
        epoch,
        state,
        downloadedBytes: state === 'body-downloading' ? reader.u64() : 0,
        promised,
      };
    },
  },
  read: {
    type: 0x44,
    channel: 'data',
    replies: ['read-reply', 'stale-epoch'],
    write: (writer, message: ReadRequest) => {
      writer.u64(message.epoch);
      writer.text(message.name);
      writer.bool(message.wantBody);
      return field.NO_BODY;
    },
    read: (reader): ReadRequest => ({
      kind: 'read',
      epoch: reader.u64(),
      name: field.name.read(reader),
      wantBody: reader.bool(),
    }),
  },
  'read-reply': {
    type: 0x45,
    bodyBytesMax: MAX_INLINE_BODY_BYTES,
    write: (writer, message: ReadReply) => {
      writer.u64(message.epoch);
      writer.ballot(message.promised);
      writer.optional(message.accepted, field.accepted.write);
      writer.ballot(message.watermark);
      return field.optionalBody.write(writer, message.body);
    },
    read: (reader, body): ReadReply => ({
      kind: 'read-reply',
      epoch: reader.u64(),
      promised: reader.ballot(),
      accepted: reader.optional(field.accepted.read),
      watermark: reader.ballot(),
      body: field.optionalBody.read(reader, body),
    }),
  },
  /** Requests the accepted ballots for a batch of keys. Most reads need the full record from only one replica. */
  ballots: {
    type: 0x47,
    channel: 'data',
    replies: ['ballots-reply', 'stale-epoch'],
    fields: { epoch: field.u64, keys: field.list(field.key, MAX_BALLOT_KEYS, KEY_BYTES) },
  },
  'ballots-reply': {
    type: 0x48,
    fields: {
      epoch: field.u64,
      /**
       * One ballot per requested key. The zero ballot means that nothing was accepted. Null means that the caller must
       * fall back to READ.
       */
      accepted: field.list(field.optional(field.ballot), MAX_BALLOT_KEYS, 1),
    },
  },
  /**
   * Rejects a request that was sent in a different epoch (R3). Includes the replica's layout if that layout is newer.
   */
  'stale-epoch': {
    type: 0x46,
    metadataBytesMax: 1024,
    fields: { epoch: field.u64, layout: field.optionalLayout },
  },
});
