/**
 * Metrics callbacks of the SWIM membership state machine. They run during state transitions and must not change the
 * state.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { RequestResult } from './effect-tracker.ts';

/** `direct`: a ping from this node. `indirect`: a probe through another node. */
export type ProbeKind = 'direct' | 'indirect';
/** `error`: the probe was not sent, or the address belongs to a different node. */
export type ProbeResult = 'ack' | 'timeout' | 'error';
/**
 * Metric label values. `no_ring`: the seed node is not in a cluster. `rejected`: the join was rejected, or the seed
 * node is in another cluster.
 */
export type JoinAttempt = 'ok' | 'no_ring' | 'rejected' | 'unreachable';

export interface MembershipMetrics {
  recordProbe(kind: ProbeKind, result: ProbeResult, durationMs: number): void;
  /** A member became suspect, through local detection or gossip. */
  recordSuspicion(): void;
  /** A member that was marked suspect or down announced that it is alive, without having restarted. */
  recordRefutation(): void;
  /** A member was marked down. */
  recordDown(): void;
  /** A monitored member became unreachable, after `latencyMs` without a response to pings. */
  recordDetection(latencyMs: number): void;
  recordJoinAttempt(result: JoinAttempt): void;
}

/** The failure detector's view of one peer, for the per-peer gauges. */
export interface PeerSuspicion {
  readonly nodeId: NodeId;
  /** 0 if healthy, 1 if suspect, 2 if down. While pings are failing, the value is missed pings / miss limit. */
  readonly level: number;
  /** Null if there has been no contact since this process started. */
  readonly lastContactAt: MonotonicMs | null;
}

/** @param isReachable - Whether the probed member responded. */
export function toProbeResult(result: RequestResult<'ping' | 'probe'>, isReachable: boolean): ProbeResult {
  if (isReachable) return 'ack';
  return result.kind === 'reply' || result.failure === 'no-reply' ? 'timeout' : 'error';
}

const noop = (): void => {};

export const NOOP_MEMBERSHIP_METRICS: MembershipMetrics = {
  recordProbe: noop,
  recordSuspicion: noop,
  recordRefutation: noop,
  recordDown: noop,
  recordDetection: noop,
  recordJoinAttempt: noop,
};
