/** Messages of the capacity family: how full a node's volume is and was, and what it copies. For people. */
import { FRAME_HEAD_BYTES_MAX } from '../../common/domain/limits.ts';
import { reply, request } from './message-entry.ts';
import { NO_BODY } from './message-fields.ts';

export interface CapacityRequest {
  readonly kind: 'capacity';
}

/** How full a node was. */
export interface CapacitySample {
  readonly atMs: number;
  /** Bytes of its volume that were taken, by whomever. */
  readonly usedBytes: number;
  /** Bytes of the objects that it held. */
  readonly bodyBytes: number;
}

export interface CapacityReply {
  readonly kind: 'capacity-reply';
  /** Of the volume. */
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** Of the objects held here. */
  readonly bodyBytes: number;
  /** What is still to be copied to this node, or to be handed over by it. */
  readonly arcsLeft: number;
  readonly bytesLeft: number;
  /** Pace of the last catch-up that was long enough to tell; 0: there was none. */
  readonly copyBytesPerSecond: number;
  /** Oldest first. */
  readonly samples: readonly CapacitySample[];
}

/** Samples in one reply: a frame's head takes twice as many. */
export const CAPACITY_SAMPLES_MAX = 1_000;
const SAMPLE_BYTES = 24;

const HEAD_ONLY = { headBytesMax: FRAME_HEAD_BYTES_MAX, bodyBytesMax: 0 } as const;

export const CAPACITY_MESSAGES = {
  capacity: request<CapacityRequest, CapacityReply>({
    channel: 'data',
    since: 5,
    replies: { 'capacity-reply': true },
    ...HEAD_ONLY,
    type: 0xb0,
    write: () => NO_BODY,
    read: () => ({ kind: 'capacity' }),
  }),
  'capacity-reply': reply<CapacityReply>({
    since: 5,
    ...HEAD_ONLY,
    type: 0xb1,
    write: (w, m) => {
      for (const count of [m.totalBytes, m.freeBytes, m.bodyBytes, m.arcsLeft, m.bytesLeft, m.copyBytesPerSecond])
        w.u64(count);
      w.list(m.samples, (writer, { atMs, usedBytes, bodyBytes }) => {
        for (const value of [atMs, usedBytes, bodyBytes]) writer.u64(value);
      });
      return NO_BODY;
    },
    read: (r) => ({
      kind: 'capacity-reply',
      totalBytes: r.u64(),
      freeBytes: r.u64(),
      bodyBytes: r.u64(),
      arcsLeft: r.u64(),
      bytesLeft: r.u64(),
      copyBytesPerSecond: r.u64(),
      samples: r.list(CAPACITY_SAMPLES_MAX, SAMPLE_BYTES, (reader) => ({
        atMs: reader.u64(),
        usedBytes: reader.u64(),
        bodyBytes: reader.u64(),
      })),
    }),
  }),
};
