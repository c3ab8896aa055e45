/**
 * Defines a scope (a small, finite configuration) for the model checker of the per-key Paxos register. An actor is one
 * client operation, and a layout is one assignment of replicas to the key.
 *
 * Each Paxos round has a fixed ballot timestamp (`hlc`, a hybrid logical clock value). To model a coordinator that
 * restarts with its clock set back, give two rounds the same timestamp and node.
 */
import type { Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import type { NodeId, OpId } from '../../../../src/common/domain/ids.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import type {
  LiveRecord,
  ObjectRecord,
  TombstoneRecord,
} from '../../../../src/common/domain/registers/stored-object.ts';
import { ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import type { VotingSets } from '../../../../src/kv/register/joint-quorum.ts';

export interface PlannedRound {
  readonly hlc: number;
  /** One-letter ID of the coordinator. */
  readonly node: string;
}

/** `first` matches the initial version; a number matches any version written by that actor. */
export type PlannedCondition = 'none' | 'absent' | 'first' | number;

export interface ActorPlan {
  readonly kind: 'put' | 'delete' | 'get';
  readonly condition: PlannedCondition;
  /** The Paxos rounds that the actor may run. A get runs one only to write back a value. */
  readonly rounds: readonly PlannedRound[];
}

/** Layout i has epoch i + 1. All replicas start in the first layout. */
export interface PlannedLayout extends VotingSets {
  /** Nodes that become replicas in this layout. A node that was a replica before must discard its old data. */
  readonly joiningNodes: readonly NodeId[];
}

/** Initial state of the key. `purged` means that it was deleted and its tombstone was garbage collected. */
export type InitialValue = 'absent' | 'value' | 'tombstone' | 'purged';

export interface RegisterScope {
  readonly name: string;
  readonly rules: Rules;
  /** Whether ballots are ordered by layout epoch first (protocol rule R2). If false, only the timestamp counts. */
  readonly isEpochInBallot: boolean;
  readonly replicas: number;
  readonly layouts: readonly PlannedLayout[];
  readonly initial: InitialValue;
  /** Previous replicas that still hold a stale value at the start. */
  readonly staleNodes: readonly NodeId[];
  readonly actors: readonly ActorPlan[];
  /** Maximum number of anti-entropy transfers. */
  readonly maxRepairs: number;
  readonly hasTombstoneGc: boolean;
  /** Whether a replica may crash and lose a Paxos promise. */
  readonly hasCrashes: boolean;
  /** Whether every chosen ACCEPT is repeated with its mark (R19), as if a replica had missed it. */
  readonly hasMarks: boolean;
  /** Whether a read may also see an ACCEPT that the replica's stalled log never makes durable (R19). */
  readonly hasStalls: boolean;
}

/** Write IDs are stored in place of the body's SHA-256. */
export const STALE_WRITE_ID = 'old';
export const FIRST_WRITE_ID = 'first';
const STALE_BALLOT: Ballot = { epoch: 1, hlc: 1, nodeId: toNodeId('0') };
export const FIRST_BALLOT: Ballot = { epoch: 1, hlc: 2, nodeId: toNodeId('0') };

export function toNodeId(digit: string): NodeId {
  return digit.repeat(32) as NodeId;
}

/** Returns the ID of replica i: 'a', 'b', ... */
export function replicaId(index: number): NodeId {
  return toNodeId('abcdef'.charAt(index));
}

export function toReplicaIndex(id: NodeId): number {
  return id.charCodeAt(0) - 'a'.charCodeAt(0);
}

export function toActorWriteId(actor: number): string {
  return `v${actor}`;
}

export function toActorOpId(actor: number): OpId {
  return `op${actor}` as OpId;
}

export function createBallot(scope: RegisterScope, round: PlannedRound, layout: number): Ballot {
  return { epoch: scope.isEpochInBallot ? layout + 1 : 1, hlc: round.hlc, nodeId: toNodeId(round.node) };
}

/** Returns the versions that satisfy the condition: every ballot that the referenced actor may write with. */
export function getMatchingVersions(scope: RegisterScope, condition: 'first' | number): readonly Ballot[] {
  if (condition === 'first') return [FIRST_BALLOT];
  const rounds = scope.actors[condition]?.rounds ?? [];
  return rounds.flatMap((round) => scope.layouts.map((_, layout) => createBallot(scope, round, layout)));
}

/** Creates a record that exists before the search starts. */
export function createInitialRecord(kind: 'object' | 'tombstone', isStale: boolean): ObjectRecord {
  const version = isStale ? STALE_BALLOT : FIRST_BALLOT;
  const base = {
    version,
    ops: [{ opId: 'before' as OpId, version, kind: kind === 'object' ? 'created' : 'deleted' }],
    historyWatermark: ZERO_BALLOT,
  } as const;
  if (kind === 'tombstone') return { kind: 'tombstone', ...base } satisfies TombstoneRecord;
  const body = {
    bodyId: 'body' as never,
    size: 1,
    digest: isStale ? STALE_WRITE_ID : FIRST_WRITE_ID,
    where: 'inline',
    chunkCrcs: [],
  } as const;
  return { kind: 'object', ...base, body, contentType: '', meta: [], createdMs: 0 } satisfies LiveRecord;
}

export function createStableScopeLayout(letters: string): PlannedLayout {
  const set = [...letters].map(toNodeId);
  return { old: set, new: set, isMoving: false, joiningNodes: [] };
}

/** Returns the layouts before, during and after a rebalance from the replicas `from` to the replicas `to`. */
export function createRebalanceLayouts(from: string, to: string): readonly PlannedLayout[] {
  const joiningNodes = [...to].filter((letter) => !from.includes(letter)).map(toNodeId);
  const moving = { old: [...from].map(toNodeId), new: [...to].map(toNodeId), isMoving: true, joiningNodes };
  return [createStableScopeLayout(from), moving, { ...createStableScopeLayout(to), joiningNodes: [] }];
}
