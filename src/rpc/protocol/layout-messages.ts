/** Messages of the Paxos instance that agrees on each new cluster layout, and of forced recovery. */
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
 * The receiver's current layout. Replies to `layout-fetch`, `layout-announce`, and Paxos requests from another epoch.
 */
export interface LayoutReply {
  readonly kind: 'layout-reply';
  readonly layout: Layout | null;
}

export interface LayoutAnnounceRequest {
  readonly kind: 'layout-announce';
  readonly layout: Layout;
}

/** Paxos phase 1 for epoch `layout.epoch + 1`. The voter first adopts the enclosed layout (L1). */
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
 * proposer, a base layout and the list of lost nodes. A node that promises temporarily stops voting on new layouts.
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

const SMALL_HEAD = { headBytesMax: 1024, bodyBytesMax: MAX_FRAME_BODY_BYTES } as const;
const PREPARE_STATES: readonly LayoutPrepareReply['state'][] = ['promised', 'rejected'];
const ADOPT_STATES: readonly RecoverAdoptReply['state'][] = ['adopted', 'rejected'];
const ACCEPT_STATES: readonly LayoutAcceptReply['state'][] = ['accepted', 'rejected'];

const decodeLayout = (body: Buffer): Layout => readLayout(new BinaryReader(body));

export const LAYOUT_MESSAGES = {
  'layout-fetch': request<LayoutFetchRequest, LayoutReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'layout-reply': true },
    ...SMALL_HEAD,
    type: 0x30,
    bodyBytesMax: 0,
    write: () => NO_BODY,
    read: () => ({ kind: 'layout-fetch' }),
  }),
  'layout-reply': reply<LayoutReply>({
    minVersion: 3,
    ...SMALL_HEAD,
    type: 0x31,
    write: (_w, m) => (m.layout === null ? NO_BODY : encodeLayouts(m.layout)),
    read: (_r, body) => ({ kind: 'layout-reply', layout: readOptionalLayout(body) }),
  }),
  'layout-announce': request<LayoutAnnounceRequest, LayoutReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'layout-reply': true },
    ...SMALL_HEAD,
    type: 0x32,
    write: (_w, m) => encodeLayouts(m.layout),
    read: (_r, body) => ({ kind: 'layout-announce', layout: decodeLayout(body) }),
  }),
  'layout-prepare': request<LayoutPrepareRequest, LayoutPrepareReply | LayoutReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'layout-prepare-reply': true, 'layout-reply': true },
    ...SMALL_HEAD,
    type: 0x33,
    write: (w, m) => {
      w.ballot(m.ballot);
      return encodeLayouts(m.layout);
    },
    read: (r, body) => ({ kind: 'layout-prepare', layout: decodeLayout(body), ballot: r.ballot() }),
  }),
  'layout-prepare-reply': reply<LayoutPrepareReply>({
    minVersion: 3,
    ...SMALL_HEAD,
    type: 0x34,
    write: (w, m) => {
      writeEnum(w, PREPARE_STATES, m.state);
      w.ballot(m.promised);
      w.bool(m.accepted !== null);
      if (m.accepted === null) return NO_BODY;
      w.ballot(m.accepted.ballot);
      return encodeLayouts(m.accepted.value);
    },
    read: (r, body) => {
      const state = readEnum(r, PREPARE_STATES);
      const promised = r.ballot();
      const accepted = r.bool() ? { ballot: r.ballot(), value: decodeLayout(body) } : null;
      return { kind: 'layout-prepare-reply', state, promised, accepted };
    },
  }),
  'layout-accept': request<LayoutAcceptRequest, LayoutAcceptReply | LayoutReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'layout-accept-reply': true, 'layout-reply': true },
    ...SMALL_HEAD,
    type: 0x35,
    write: (w, m) => {
      w.ballot(m.ballot);
      return encodeLayouts(m.layout, m.value);
    },
    read: (r, body) => {
      const layouts = new BinaryReader(body);
      return { kind: 'layout-accept', layout: readLayout(layouts), ballot: r.ballot(), value: readLayout(layouts) };
    },
  }),
  'recover-prepare': request<RecoverPrepareRequest, RecoverPrepareReply | LayoutReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'recover-prepare-reply': true, 'layout-reply': true },
    headBytesMax: MAX_FRAME_HEAD_BYTES,
    bodyBytesMax: MAX_FRAME_BODY_BYTES,
    type: 0x90,
    write: (w, m) => {
      w.ballot(m.ballot);
      w.list(m.lost, writeNodeId);
      return encodeLayouts(m.layout);
    },
    read: (r, body) => ({
      kind: 'recover-prepare',
      layout: decodeLayout(body),
      ballot: r.ballot(),
      lost: r.list(MAX_MEMBERS, 16, readNodeId),
    }),
  }),
  'recover-prepare-reply': reply<RecoverPrepareReply>({
    minVersion: 3,
    ...SMALL_HEAD,
    type: 0x91,
    bodyBytesMax: 0,
    write: (w, m) => {
      writeEnum(w, PREPARE_STATES, m.state);
      w.bool(m.hasPendingVote);
      w.text(m.detail);
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'recover-prepare-reply',
      state: readEnum(r, PREPARE_STATES),
      hasPendingVote: r.bool(),
      detail: r.text(),
    }),
  }),
  'recover-adopt': request<RecoverAdoptRequest, RecoverAdoptReply>({
    channel: 'control',
    minVersion: 3,
    replies: { 'recover-adopt-reply': true },
    ...SMALL_HEAD,
    type: 0x92,
    write: (w, m) => {
      w.ballot(m.ballot);
      return encodeLayouts(m.layout);
    },
    read: (r, body) => ({ kind: 'recover-adopt', layout: decodeLayout(body), ballot: r.ballot() }),
  }),
  'recover-adopt-reply': reply<RecoverAdoptReply>({
    minVersion: 3,
    ...SMALL_HEAD,
    type: 0x93,
    bodyBytesMax: 0,
    write: (w, m) => {
      writeEnum(w, ADOPT_STATES, m.state);
      w.text(m.detail);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'recover-adopt-reply', state: readEnum(r, ADOPT_STATES), detail: r.text() }),
  }),
  'layout-accept-reply': reply<LayoutAcceptReply>({
    minVersion: 3,
    ...SMALL_HEAD,
    type: 0x36,
    bodyBytesMax: 0,
    write: (w, m) => {
      writeEnum(w, ACCEPT_STATES, m.state);
      w.ballot(m.promised);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'layout-accept-reply', state: readEnum(r, ACCEPT_STATES), promised: r.ballot() }),
  }),
};
