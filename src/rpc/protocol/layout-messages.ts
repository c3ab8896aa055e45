/** Messages for Paxos consensus on the cluster layout (members and token ranges), and for forced recovery. */
import { MAX_FRAME_BODY_BYTES, MAX_FRAME_HEAD_BYTES, MAX_MEMBERS } from '../../common/domain/limits.ts';
import type { Layout } from '../../common/domain/layout.ts';
import { BinaryReader } from '../../common/encoding/binary-reader.ts';
import { readLayout } from '../../common/encoding/layout-encoding.ts';
import {
  encodeLayouts,
  NO_BODY,
  readNodeId,
  readOptionalLayout,
  readEnum,
  writeNodeId,
  writeEnum,
} from './message-fields.ts';
import { reply, request } from './message-entry.ts';
import type { Ballot } from '../../common/domain/ballot.ts';
import type { NodeId } from '../../common/domain/ids.ts';

export interface LayoutFetchRequest {
  readonly kind: 'layout-fetch';
}

/**
 * Carries a node's current layout. Sent in reply to a fetch, an announcement, or a Paxos request from another epoch.
 */
export interface LayoutReply {
  readonly kind: 'layout-reply';
  readonly layout: Layout | null;
}

export interface LayoutAnnounceRequest {
  readonly kind: 'layout-announce';
  readonly layout: Layout;
}

/** Paxos phase 1 for epoch `layout.epoch + 1`. The acceptor first adopts the enclosed layout (protocol rule L1). */
export interface LayoutPrepareRequest {
  readonly kind: 'layout-prepare';
  readonly layout: Layout;
  readonly ballot: Ballot;
}

export interface LayoutPrepareReply {
  readonly kind: 'layout-prepare-reply';
  readonly state: 'promised' | 'rejected';
  readonly promised: Ballot;
  readonly accepted: { readonly ballot: Ballot; readonly value: Layout } | null;
}

export interface LayoutAcceptRequest {
  readonly kind: 'layout-accept';
  readonly layout: Layout;
  readonly ballot: Ballot;
  readonly value: Layout;
}

/**
 * Phase 1 of a forced recovery, which an operator starts after a quorum is lost. The surviving nodes agree on a
 * proposer, a base layout and the list of lost nodes. After replying with a promise, a node temporarily stops voting on
 * new layouts.
 */
export interface RecoverPrepareRequest {
  readonly kind: 'recover-prepare';
  readonly layout: Layout;
  readonly ballot: Ballot;
  readonly lost: readonly NodeId[];
}

export interface RecoverPrepareReply {
  readonly kind: 'recover-prepare-reply';
  readonly state: 'promised' | 'rejected';
  /** Whether the receiver has voted in a layout consensus round that has not completed. */
  readonly hasPendingVote: boolean;
  /** Human-readable reason for a rejection. */
  readonly detail: string;
}

/** Phase 2 of a recovery. Carries the layout that all survivors promised to adopt. */
export interface RecoverAdoptRequest {
  readonly kind: 'recover-adopt';
  readonly layout: Layout;
  readonly ballot: Ballot;
}

export interface RecoverAdoptReply {
  readonly kind: 'recover-adopt-reply';
  readonly state: 'adopted' | 'rejected';
  readonly detail: string;
}

export interface LayoutAcceptReply {
  readonly kind: 'layout-accept-reply';
  readonly state: 'accepted' | 'rejected';
  readonly promised: Ballot;
}

const DEFAULT_SIZE_LIMITS = { headBytesMax: 1024, bodyBytesMax: MAX_FRAME_BODY_BYTES } as const;
const PREPARE_STATES: readonly LayoutPrepareReply['state'][] = ['promised', 'rejected'];
const ADOPT_STATES: readonly RecoverAdoptReply['state'][] = ['adopted', 'rejected'];
const ACCEPT_STATES: readonly LayoutAcceptReply['state'][] = ['accepted', 'rejected'];

const decodeLayout = (body: Buffer): Layout => readLayout(new BinaryReader(body));

export const LAYOUT_MESSAGES = {
  'layout-fetch': request<LayoutFetchRequest, LayoutReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'layout-reply': true },
    ...DEFAULT_SIZE_LIMITS,
    type: 0x30,
    bodyBytesMax: 0,
    write: () => NO_BODY,
    read: () => ({ kind: 'layout-fetch' }),
  }),
  'layout-reply': reply<LayoutReply>({
    minVersion: 3,
    ...DEFAULT_SIZE_LIMITS,
    type: 0x31,
    write: (_writer, message) => (message.layout === null ? NO_BODY : encodeLayouts(message.layout)),
    read: (_reader, body) => ({ kind: 'layout-reply', layout: readOptionalLayout(body) }),
  }),
  'layout-announce': request<LayoutAnnounceRequest, LayoutReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'layout-reply': true },
    ...DEFAULT_SIZE_LIMITS,
    type: 0x32,
    write: (_writer, message) => encodeLayouts(message.layout),
    read: (_reader, body) => ({ kind: 'layout-announce', layout: decodeLayout(body) }),
  }),
  'layout-prepare': request<LayoutPrepareRequest, LayoutPrepareReply | LayoutReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'layout-prepare-reply': true, 'layout-reply': true },
    ...DEFAULT_SIZE_LIMITS,
    type: 0x33,
    write: (writer, message) => {
      writer.ballot(message.ballot);
      return encodeLayouts(message.layout);
    },
    read: (reader, body) => ({ kind: 'layout-prepare', layout: decodeLayout(body), ballot: reader.ballot() }),
  }),
  'layout-prepare-reply': reply<LayoutPrepareReply>({
    minVersion: 3,
    ...DEFAULT_SIZE_LIMITS,
    type: 0x34,
    write: (writer, message) => {
      writeEnum(writer, PREPARE_STATES, message.state);
      writer.ballot(message.promised);
      writer.bool(message.accepted !== null);
      if (message.accepted === null) return NO_BODY;
      writer.ballot(message.accepted.ballot);
      return encodeLayouts(message.accepted.value);
    },
    read: (reader, body) => {
      const state = readEnum(reader, PREPARE_STATES);
      const promised = reader.ballot();
      const accepted = reader.bool() ? { ballot: reader.ballot(), value: decodeLayout(body) } : null;
      return { kind: 'layout-prepare-reply', state, promised, accepted };
    },
  }),
  'layout-accept': request<LayoutAcceptRequest, LayoutAcceptReply | LayoutReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'layout-accept-reply': true, 'layout-reply': true },
    ...DEFAULT_SIZE_LIMITS,
    type: 0x35,
    write: (writer, message) => {
      writer.ballot(message.ballot);
      return encodeLayouts(message.layout, message.value);
    },
    read: (reader, body) => {
      const layouts = new BinaryReader(body);
      return {
        kind: 'layout-accept',
        layout: readLayout(layouts),
        ballot: reader.ballot(),
        value: readLayout(layouts),
      };
    },
  }),
  'recover-prepare': request<RecoverPrepareRequest, RecoverPrepareReply | LayoutReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'recover-prepare-reply': true, 'layout-reply': true },
    headBytesMax: MAX_FRAME_HEAD_BYTES,
    bodyBytesMax: MAX_FRAME_BODY_BYTES,
    type: 0x90,
    write: (writer, message) => {
      writer.ballot(message.ballot);
      writer.list(message.lost, writeNodeId);
      return encodeLayouts(message.layout);
    },
    read: (reader, body) => ({
      kind: 'recover-prepare',
      layout: decodeLayout(body),
      ballot: reader.ballot(),
      lost: reader.list(MAX_MEMBERS, 16, readNodeId),
    }),
  }),
  'recover-prepare-reply': reply<RecoverPrepareReply>({
    minVersion: 3,
    ...DEFAULT_SIZE_LIMITS,
    type: 0x91,
    bodyBytesMax: 0,
    write: (writer, message) => {
      writeEnum(writer, PREPARE_STATES, message.state);
      writer.bool(message.hasPendingVote);
      writer.text(message.detail);
      return NO_BODY;
    },
    read: (reader) => ({
      kind: 'recover-prepare-reply',
      state: readEnum(reader, PREPARE_STATES),
      hasPendingVote: reader.bool(),
      detail: reader.text(),
    }),
  }),
  'recover-adopt': request<RecoverAdoptRequest, RecoverAdoptReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'recover-adopt-reply': true },
    ...DEFAULT_SIZE_LIMITS,
    type: 0x92,
    write: (writer, message) => {
      writer.ballot(message.ballot);
      return encodeLayouts(message.layout);
    },
    read: (reader, body) => ({ kind: 'recover-adopt', layout: decodeLayout(body), ballot: reader.ballot() }),
  }),
  'recover-adopt-reply': reply<RecoverAdoptReply>({
    minVersion: 3,
    ...DEFAULT_SIZE_LIMITS,
    type: 0x93,
    bodyBytesMax: 0,
    write: (writer, message) => {
      writeEnum(writer, ADOPT_STATES, message.state);
      writer.text(message.detail);
      return NO_BODY;
    },
    read: (reader) => ({ kind: 'recover-adopt-reply', state: readEnum(reader, ADOPT_STATES), detail: reader.text() }),
  }),
  'layout-accept-reply': reply<LayoutAcceptReply>({
    minVersion: 3,
    ...DEFAULT_SIZE_LIMITS,
    type: 0x36,
    bodyBytesMax: 0,
    write: (writer, message) => {
      writeEnum(writer, ACCEPT_STATES, message.state);
      writer.ballot(message.promised);
      return NO_BODY;
    },
    read: (reader) => ({
      kind: 'layout-accept-reply',
      state: readEnum(reader, ACCEPT_STATES),
      promised: reader.ballot(),
    }),
  }),
};
