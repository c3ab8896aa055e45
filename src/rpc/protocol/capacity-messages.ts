/** Messages that report a node's disk usage and rebalance progress, for display to operators. */
import { MAX_FRAME_HEAD_BYTES } from '../../common/domain/limits.ts';
import { reply, request } from './message-entry.ts';
import { NO_BODY } from './message-fields.ts';

export interface CapacityRequest {
  readonly kind: 'capacity';
}

/** Disk usage at one point in time. */
export interface CapacitySample {
  readonly atMs: number;
  /** Used space on the volume, including files of other applications. */
  readonly usedBytes: number;
  /** Total size of the stored objects. */
  readonly bodyBytes: number;
}

export interface CapacityReply {
  readonly kind: 'capacity-reply';
  /** Size of the data volume. */
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** Total size of the stored objects. */
  readonly bodyBytes: number;
  /** Token ranges still to be received. `arcsLeft` is the public JSON field name. */
  readonly arcsLeft: number;
  readonly bytesLeft: number;
  /** Rate of the last inbound range transfer that ran long enough to measure; 0 if there was none. */
  readonly copyBytesPerSecond: number;
  /** Oldest first. */
  readonly samples: readonly CapacitySample[];
}

/** Maximum samples per reply. This many fill less than half of the maximum frame header size. */
export const MAX_CAPACITY_SAMPLES = 1_000;
const SAMPLE_BYTES = 24;

const HEAD_ONLY = { headBytesMax: MAX_FRAME_HEAD_BYTES, bodyBytesMax: 0 } as const;

export const CAPACITY_MESSAGES = {
  capacity: request<CapacityRequest, CapacityReply>({
    channel: 'data',
    minVersion: 5,
    replies: { 'capacity-reply': true },
    ...HEAD_ONLY,
    type: 0xb0,
    write: () => NO_BODY,
    read: () => ({ kind: 'capacity' }),
  }),
  'capacity-reply': reply<CapacityReply>({
    minVersion: 5,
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
      samples: r.list(MAX_CAPACITY_SAMPLES, SAMPLE_BYTES, (reader) => ({
        atMs: reader.u64(),
        usedBytes: reader.u64(),
        bodyBytes: reader.u64(),
      })),
    }),
  }),
};
