/** Identity, ring parameters and timing of the membership state machine. */
import { PING_INTERVAL_MS, MAX_PING_MISSES, PING_TIMEOUT_MS } from '../../common/domain/limits.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutSlot } from '../../common/domain/cluster/layout.ts';
import type { MemberDrive } from '../../common/domain/drives/member-drive.ts';
import type { WeightRequest } from '../../common/domain/cluster/topology.ts';
import type { Position } from '../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { BootstrapRingOptions } from '../layout/initial-layout.ts';
import type { NodeRef } from '../../rpc/protocol/message.ts';

/** State loaded from disk at startup. */
export interface DurableState {
  readonly layout: Layout | null;
  readonly layoutAcceptorState: LayoutSlot;
  /** End tokens of the token ranges that this node has finished streaming for the current layout. */
  readonly caughtUpRanges: ReadonlySet<Position>;
  readonly promisedBootstrapNode: NodeId | null;
}

export interface MembershipOptions {
  readonly self: NodeRef;
  /** Persisted counter that increases on every start. */
  readonly bootCount: number;
  /** The highest peer protocol version that this node negotiates. */
  readonly versionMax: number;
  /** The lowest one. No member is removed automatically while the layout requires less. */
  readonly versionMin: number;
  readonly zone: string;
  readonly machine: string;
  readonly weight: number;
  /** Absent if `weight` is explicit. */
  readonly weightRequest?: WeightRequest | undefined;
  /** Returns the known drives of the members. */
  readonly getDrives?: (() => ReadonlyMap<NodeId, MemberDrive>) | undefined;
  /** Returns the size of this node's replicas and shards. If absent, joins are not checked for space. */
  readonly getStoredBytes?: (() => number) | undefined;
  /** Returns how long a backup has been running on this node, or null. */
  readonly getBackupAgeMs?: (() => number | null) | undefined;
  /** Ring parameters for a cluster that this node bootstraps. To join a cluster, `keyBits` must match the cluster's. */
  readonly ring: BootstrapRingOptions;
  readonly needsBootstrapAuthorization: boolean;
  readonly times: MembershipTimes;
  readonly rules: Rules;
}

export interface MembershipTimes {
  /** Interval between `tick` events. */
  readonly tickMs: number;
  readonly pingPeriodMs: number;
  readonly pingTimeoutMs: number;
  readonly pingMissesMax: number;
  /** Consecutive misses before indirect probing. */
  readonly probeAfterMisses: number;
  /**
   * Timeout of a ping sent on another node's behalf. Must be below pingTimeoutMs so that the result arrives in time.
   */
  readonly probeTimeoutMs: number;
  /**
   * Number of reachable ring successors that each node pings. A higher value gives more independent detections at the
   * cost of more messages.
   */
  readonly pingTargetsMax: number;
  /** Nodes contacted per gossip round and per indirect probe round. */
  readonly fanOut: number;
  readonly gossipIntervalMs: number;
  /** Each gossip update is transmitted retransmitMultiplier * ceil(log10(members + 1)) times. */
  readonly retransmitMultiplier: number;
  /** A suspect is marked down unless it refutes the suspicion within suspicionBaseMs * max(1, log10(members)). */
  readonly suspicionBaseMs: number;
  /** How long a node that announced a restart is exempt from suspicion. */
  readonly restartGraceMs: number;
  /** Downtime before a member is removed automatically (the --out-after flag). Null disables automatic removal. */
  readonly outAfterMs: number | null;
  /** Downtime that a node must observe directly before proposing a removal. */
  readonly minObservedDownMs: number;
  /** Timeout of forced-recovery requests, whose receiver may have to persist a layout before replying. */
  readonly recoveryTimeoutMs: number;
  /**
   * How long a node abstains from layout votes after agreeing to a forced recovery (an operator's removal of members
   * after quorum loss). Must be long enough for both phases of the recovery.
   */
  readonly recoveryVoteBlockMs: number;
  /** Interval for polling the members that a forced recovery removed, to detect a split brain. */
  readonly splitBrainPollMs: number;
  /** Retry interval for join, bootstrap and leave. */
  readonly retryMs: number;
  /** Timeout of discovery, layout and vote requests. */
  readonly requestTimeoutMs: number;
  /** A pending join or leave expires unless it is repeated within this time. */
  readonly pendingChangeTtlMs: number;
  /** How long a joining node sends its join requests to one member before trying another. */
  readonly joinContactTimeoutMs: number;
  /** Interval at which a node resends its streaming progress, so that a new layout leader receives it. */
  readonly progressReportIntervalMs: number;
  /** Delay (plus jitter) before another node takes over a layout change that the leader has not completed. */
  readonly takeoverDelayMs: number;
  /** Initial backoff after a failed voting round. Doubles up to proposalBackoffMaxMs. */
  readonly proposalBackoffMs: number;
  readonly proposalBackoffMaxMs: number;
  /** Time after which a blocked rebalance is aborted. Source: protocol L6. */
  readonly abortAfterMs: number;
  /** How long a rebalance that is ready to complete waits for the remaining live replicas to finish streaming. */
  readonly catchUpWaitMs: number;
  /**
   * How long the layout stays stable before leaves resume after a rebalance that lacked space. Meanwhile the full
   * member deletes the data that it has handed to a new one.
   */
  readonly cleanupWaitMs: number;
  /** How long joining nodes wait for the others that they list. Source: protocol L16. */
  readonly listedNodeWaitMs: number;
}

export const MEMBERSHIP_TIMES: MembershipTimes = {
  tickMs: 50,
  pingPeriodMs: PING_INTERVAL_MS,
  pingTimeoutMs: PING_TIMEOUT_MS,
  pingMissesMax: MAX_PING_MISSES,
  probeAfterMisses: 2,
  probeTimeoutMs: 350,
  pingTargetsMax: 3,
  fanOut: 3,
  gossipIntervalMs: 200,
  retransmitMultiplier: 4,
  suspicionBaseMs: 4_000,
  restartGraceMs: 60_000,
  outAfterMs: 600_000,
  minObservedDownMs: 10_000,
  recoveryTimeoutMs: 4_000,
  recoveryVoteBlockMs: 10_000,
  splitBrainPollMs: 10_000,
  retryMs: 500,
  requestTimeoutMs: 1_000,
  pendingChangeTtlMs: 3_000,
  joinContactTimeoutMs: 5_000,
  progressReportIntervalMs: 1_000,
  takeoverDelayMs: 2_000,
  proposalBackoffMs: 100,
  proposalBackoffMaxMs: 2_000,
  abortAfterMs: 10_000,
  catchUpWaitMs: 3_000,
  cleanupWaitMs: 300_000,
  listedNodeWaitMs: 600_000,
};

/** Interval of the periodic work of an idle node without peers. Wakeups are nearly all of its CPU usage. */
export const SOLE_MEMBER_TICK_MS = 10_000;
