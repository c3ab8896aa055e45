/**
 * Codecs of large bodies on their way to a replica. The bytes travel as the frame's body, as they are: encoding adds a
 * head and copies nothing, decoding hands out what the frame decoder allocated.
 */
import type { BodyId } from '../../common/domain/ids.ts';
import { FRAME_BODY_BYTES_MAX, FRAME_HEAD_BYTES_MAX } from '../../common/domain/limits.ts';
import { NO_BODY, readName, readWord, writeWord } from './message-fields.ts';
import { reply, request } from './message-entry.ts';

/**
 * Bytes of a large body for its staging file, in order; the first has offset 0 or where an earlier attempt ended. All
 * messages of one body take the same connection, so they arrive in order.
 */
export interface StageRequest {
  readonly kind: 'stage';
  readonly name: string;
  readonly bodyId: BodyId;
  readonly offset: number;
  readonly body: Buffer;
}

export interface StageReply {
  readonly kind: 'stage-reply';
  /** out-of-order: `length` tells where to go on. refused: give this replica up. */
  readonly state: 'ok' | 'out-of-order' | 'refused' | 'full';
  /** Bytes in the staging file. */
  readonly length: number;
}

/** The end of a large body: length and digest of the whole. `held`: durable here. */
export interface StageEndRequest {
  readonly kind: 'stage-end';
  readonly name: string;
  readonly bodyId: BodyId;
  readonly size: number;
  readonly sha256: string;
}

export interface StageEndReply {
  readonly kind: 'stage-end-reply';
  readonly state: 'held' | 'mismatch' | 'refused';
}

/** The client went away, or the digest didn't match: the staging file is dropped. */
export interface StageAbortRequest {
  readonly kind: 'stage-abort';
  readonly name: string;
  readonly bodyId: BodyId;
}

export interface StageAbortReply {
  readonly kind: 'stage-abort-reply';
}

const HEAD_ONLY = { headBytesMax: FRAME_HEAD_BYTES_MAX, bodyBytesMax: 0 } as const;
const WITH_BODY = { headBytesMax: FRAME_HEAD_BYTES_MAX, bodyBytesMax: FRAME_BODY_BYTES_MAX } as const;
const STAGE_STATES: readonly StageReply['state'][] = ['ok', 'out-of-order', 'refused', 'full'];
const STAGE_END_STATES: readonly StageEndReply['state'][] = ['held', 'mismatch', 'refused'];

export const STAGE_MESSAGES = {
  stage: request<StageRequest, StageReply>({
    channel: 'body',
    since: 3,
    replies: { 'stage-reply': true },
    lane: (m) => m.bodyId,
    isBodyDone: true,
    ...WITH_BODY,
    type: 0x60,
    write: (w, m) => {
      w.text(m.name);
      w.hex(m.bodyId, 16);
      w.u64(m.offset);
      return m.body;
    },
    read: (r, body) => ({ kind: 'stage', name: readName(r), bodyId: r.hex(16) as BodyId, offset: r.u64(), body }),
  }),
  'stage-reply': reply<StageReply>({
    since: 3,
    ...HEAD_ONLY,
    type: 0x61,
    write: (w, m) => {
      writeWord(w, STAGE_STATES, m.state);
      w.u64(m.length);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'stage-reply', state: readWord(r, STAGE_STATES), length: r.u64() }),
  }),
  'stage-end': request<StageEndRequest, StageEndReply>({
    channel: 'body',
    since: 3,
    replies: { 'stage-end-reply': true },
    lane: (m) => m.bodyId,
    ...HEAD_ONLY,
    type: 0x62,
    write: (w, m) => {
      w.text(m.name);
      w.hex(m.bodyId, 16);
      w.u64(m.size);
      w.hex(m.sha256, 32);
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'stage-end',
      name: readName(r),
      bodyId: r.hex(16) as BodyId,
      size: r.u64(),
      sha256: r.hex(32),
    }),
  }),
  'stage-end-reply': reply<StageEndReply>({
    since: 3,
    ...HEAD_ONLY,
    type: 0x63,
    write: (w, m) => {
      writeWord(w, STAGE_END_STATES, m.state);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'stage-end-reply', state: readWord(r, STAGE_END_STATES) }),
  }),
  'stage-abort': request<StageAbortRequest, StageAbortReply>({
    channel: 'body',
    since: 3,
    replies: { 'stage-abort-reply': true },
    lane: (m) => m.bodyId,
    ...HEAD_ONLY,
    type: 0x64,
    write: (w, m) => {
      w.text(m.name);
      w.hex(m.bodyId, 16);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'stage-abort', name: readName(r), bodyId: r.hex(16) as BodyId }),
  }),
  'stage-abort-reply': reply<StageAbortReply>({
    since: 3,
    ...HEAD_ONLY,
    type: 0x65,
    write: () => NO_BODY,
    read: () => ({ kind: 'stage-abort-reply' }),
  }),
};
