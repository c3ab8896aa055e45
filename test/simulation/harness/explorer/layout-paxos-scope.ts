/**
 * Defines a scope (a small, finite configuration) for the model checker of the Paxos protocol that chooses layouts. A
 * layout is the cluster's membership and replica placement; its phase is `moving` during a rebalance.
 */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { ClusterId, Epoch, NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { createInitialLayout, type JoiningNode } from '../../../../src/cluster/layout/initial-layout.ts';
import { planNextLayout } from '../../../support/blocking-layouts.ts';
import type { LayoutPaxosRules } from './layout-paxos-rules.ts';
import { replicaId } from './register-scope.ts';

/** A node joins or leaves, a rebalance completes or aborts, or a proposer runs a round without a value (`probe`). */
export type LayoutChange = { readonly join: number } | { readonly leave: number } | 'complete' | 'abort' | 'probe';

export interface PlannedProposal {
  readonly node: number;
  /** Hybrid logical clock value of the proposal's ballot. */
  readonly hlc: number;
  readonly change: LayoutChange;
}

export interface LayoutPaxosScope {
  readonly name: string;
  readonly rules: LayoutPaxosRules;
  readonly nodes: readonly NodeId[];
  readonly first: Layout;
  /** Indexes of the nodes that start with the initial layout. */
  readonly initialNodeIndexes: readonly number[];
  readonly proposals: readonly PlannedProposal[];
  /** Nodes stop proposing when their layout reaches this epoch. */
  readonly epochMax: Epoch;
  /** Nodes that exit once they are no longer members. */
  readonly leavingNodes: readonly number[];
}

const OPTIONS = { abortAfterMs: 1, catchUpWaitMs: 0 };
/** Node names, which determine token positions on the 256-position ring. */
const NAMES = ['n0:1', 'n1:1', 'n2:1', 'n3:1', 'n4:1'];

export function createJoiningNode(index: number): JoiningNode {
  const name = assertDefined(NAMES[index], 'a name');
  return { nodeId: replicaId(index), name, advertise: name, zone: '', machine: '', weight: 1 };
}

export function createScopeLayout(count: number, replicas: number): Layout {
  const members = Array.from({ length: count }, (_, i) => createJoiningNode(i));
  return createInitialLayout({
    clusterId: replicaId(0) as string as ClusterId,
    keyBits: 8,
    replicas,
    tokensPerNode: 1,
    candidatesPerToken: 1,
    members,
  });
}

/** Returns the layout that a node would propose next, or null if the change does not apply. */
export function planScopeLayout(
  scope: Pick<LayoutPaxosScope, 'nodes'>,
  layout: Layout,
  change: LayoutChange,
  reportedEpochs: ReadonlyMap<NodeId, Epoch>,
): Layout | null {
  if (change === 'probe' || (layout.phase === 'moving') !== (change === 'complete' || change === 'abort')) return null;
  const allNodes = new Set(scope.nodes);
  const joiningNodes = new Set(
    layout.members.filter((member) => member.state === 'joining').map((member) => member.nodeId),
  );
  const rangeEnds = new Set(layout.ranges.map((range) => range.end));
  const situation = {
    joins: typeof change === 'object' && 'join' in change ? [createJoiningNode(change.join)] : [],
    leaves: new Set(typeof change === 'object' && 'leave' in change ? [replicaId(change.leave)] : []),
    removals: new Set<NodeId>(),
    live: change === 'abort' ? allNodes.difference(joiningNodes) : allNodes,
    reportedEpochs,
    caughtUp: new Map(change === 'complete' ? scope.nodes.map((nodeId) => [nodeId, rangeEnds]) : []),
    layoutAgeMs: 10,
    caughtUpForMs: 10,
  };
  return planNextLayout(layout, situation, OPTIONS);
}
