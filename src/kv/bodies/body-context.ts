/** What a coordinator's reads and writes of bodies depend on. */
import type { BodyLimits } from '../../common/domain/bodies/body-limits.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { RegisterStore } from '../../storage/io/store.ts';
import type { ReadAheadBudget, RemoteBodyReaderOptions } from './read/body-reader.ts';
import type { DirectReads } from './read/direct-reads.ts';
import type { PeerLatencies } from './read/peer-latencies.ts';
import type { ReadInputs } from './read/read-plan.ts';
import type { BodySourceDeps } from './read/small-body-source.ts';

export interface BodyOptions {
  /** Overall timeout of an operation. A write that times out is reported as `not-applied` or `unknown`. */
  readonly operationTimeoutMs: number;
  /**
   * Timeout per RPC. Higher values tolerate slow replicas; lower values recover sooner from a lost message. A dead
   * replica causes no delay while a quorum replies.
   */
  readonly callTimeoutMs: number;
  /** How long a read waits for slow replicas before it queries other replicas or starts a read repair. */
  readonly readHedgeDelayMs: number;
  readonly bodies: BodyLimits;
  /** Options for streaming large bodies to clients. */
  readonly streams: RemoteBodyReaderOptions;
}

/** State shared by all client transfers of large bodies. */
export interface LargeBodies {
  readonly sleeper: Sleeper;
  readonly readAheadBudget: ReadAheadBudget;
  /** Rereads the key and returns whether a body that no replica could supply is lost, not replaced. Never rejects. */
  readonly isBodyLost: (name: string, bodyId: BodyId) => Promise<boolean>;
  /** Rereads the key and returns its body if that is another file with the same data. Never rejects. */
  readonly findRecoded: (name: string, body: RecordBody) => Promise<RecordBody | null>;
}

export interface BodyContext {
  readonly caller: PeerCaller;
  readonly views: ViewSource;
  readonly clock: Clock;
  readonly random: Random;
  readonly rules: Rules;
  /**
   * Predicts the body that a read will find, if the entry is in memory. It is no vote, because it may be neither
   * durable nor of this epoch.
   */
  readonly getLocalSummary: RegisterStore['getSummary'];
  readonly acceptedBallots: { canQuery(nodeId: NodeId): boolean };
  /** Replicas that a write has waited for in vain, until they reply to a PREPARE or are suspected. */
  readonly stalledReplicas: Set<NodeId>;
  readonly latencies: PeerLatencies;
  readonly timers: Pick<Clock, 'after'> & { readonly isStopped: boolean };
  readonly largeBodies: LargeBodies;
  /** Absent if the node has no drive supervisor. */
  readonly directReads?: DirectReads | undefined;
  /** Called once for each stream that has to decode. */
  readonly onDegradedRead?: () => void;
  /** Called for each stored body that has been read and uploaded again. */
  readonly onRewrite?: ((reason: 'restage' | 'recode') => void) | undefined;
  readonly options: BodyOptions;
}

export function getBodySourceDeps({ caller, timers, options }: BodyContext): BodySourceDeps {
  return { caller, clock: timers, hedgeDelayMs: options.readHedgeDelayMs };
}

export function getReadInputs({ options, largeBodies, directReads }: BodyContext): ReadInputs {
  const { inlineBytesMax, chunkBytes } = options.bodies;
  const { fetchBytes } = options.streams;
  const { availableBytes } = largeBodies.readAheadBudget;
  return { inlineBytesMax, chunkBytes, fetchBytes, availableBytes, hasSiblings: directReads !== undefined };
}

export function createDeadline({ clock, options }: BodyContext): MonotonicMs {
  return plusMs(clock.monotonicNow(), options.operationTimeoutMs);
}

/** Returns the milliseconds until the deadline, or 0 if it has passed or the node is shutting down. */
export function getRemainingMs(context: BodyContext, deadline: MonotonicMs): number {
  return context.timers.isStopped ? 0 : Math.max(0, elapsedMs(context.clock.monotonicNow(), deadline));
}
