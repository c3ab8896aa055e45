/** Messages that upload a large body to a replica's staging file. The codecs do not copy the body chunks. */
import type { BodyId } from '../../common/domain/ids.ts';
import { MAX_FRAME_BODY_BYTES, MAX_FRAME_HEAD_BYTES } from '../../common/domain/limits.ts';
import { NO_BODY, readName, readEnum, writeEnum } from './message-fields.ts';
import { reply, request } from './message-entry.ts';

/**
 * One chunk of a large body. An upload starts at offset 0 or resumes where an earlier attempt ended. All messages of
 * one body share a connection, so they arrive in order.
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
  /** On `out-of-order`, resume from `length`. On `rejected`, abort the upload to this replica. */
  readonly state: 'ok' | 'out-of-order' | 'rejected' | 'full';
  /** Current size of the staging file. */
  readonly length: number;
}

/** Completes an upload with the total size and digest. The reply `held` means that the body is durable. */
export interface StageEndRequest {
  readonly kind: 'stage-end';
  readonly name: string;
  readonly bodyId: BodyId;
  readonly size: number;
  readonly sha256: string;
}

export interface StageEndReply {
  readonly kind: 'stage-end-reply';
  readonly state: 'held' | 'mismatch' | 'rejected';
}

/** Discards the staging file after a client disconnect or a digest mismatch. */
export interface StageAbortRequest {
  readonly kind: 'stage-abort';
  readonly name: string;
  readonly bodyId: BodyId;
}

export interface StageAbortReply {
  readonly kind: 'stage-abort-reply';
}

const HEAD_ONLY = { headBytesMax: MAX_FRAME_HEAD_BYTES, bodyBytesMax: 0 } as const;
const WITH_BODY = { headBytesMax: MAX_FRAME_HEAD_BYTES, bodyBytesMax: MAX_FRAME_BODY_BYTES } as const;
const STAGE_STATES: readonly StageReply['state'][] = ['ok', 'out-of-order', 'rejected', 'full'];
const STAGE_END_STATES: readonly StageEndReply['state'][] = ['held', 'mismatch', 'rejected'];

export const STAGE_MESSAGES = {
  stage: request<StageRequest, StageReply>({
    channel: 'body',
    minVersion: 3,
    replies: { 'stage-reply': true },
    orderingKey: (m) => m.bodyId,
    freesBody: true,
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
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x61,
    write: (w, m) => {
      writeEnum(w, STAGE_STATES, m.state);
      w.u64(m.length);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'stage-reply', state: readEnum(r, STAGE_STATES), length: r.u64() }),
  }),
  'stage-end': request<StageEndRequest, StageEndReply>({
    channel: 'body',
    minVersion: 3,
    replies: { 'stage-end-reply': true },
    orderingKey: (m) => m.bodyId,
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
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x63,
    write: (w, m) => {
      writeEnum(w, STAGE_END_STATES, m.state);
      return NO_BODY;
    },
    read: (r) => ({ kind: 'stage-end-reply', state: readEnum(r, STAGE_END_STATES) }),
  }),
  'stage-abort': request<StageAbortRequest, StageAbortReply>({
    channel: 'body',
    minVersion: 3,
    replies: { 'stage-abort-reply': true },
    orderingKey: (m) => m.bodyId,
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
    minVersion: 3,
    ...HEAD_ONLY,
    type: 0x65,
    write: () => NO_BODY,
    read: () => ({ kind: 'stage-abort-reply' }),
  }),
};
