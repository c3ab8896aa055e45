/** Builders for node IDs, members and layouts of small test rings. */
import { hash } from 'node:crypto';
import type { ClusterId, NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../../../src/common/domain/cluster/layout.ts';
import type { Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import { chooseInitialVoters } from '../../../../src/cluster/layout/voter-selection.ts';
import { computeInitialRanges } from '../../../support/blocking-layouts.ts';
import { buildLayout, buildMember as buildNamedMember } from '../../../support/builders.ts';
import { createInitialLayout, type JoiningNode } from '../../../../src/cluster/layout/initial-layout.ts';
import type { LayoutPlanInput } from '../../../../src/cluster/layout/next-layout.ts';

/** Returns a node ID that starts with the hex-encoded label, so IDs sort in label order. */
export function toSortableNodeId(label: string): NodeId {
  const start = [...label].map((c) => c.charCodeAt(0).toString(16).padStart(2, '0')).join('');
  return start.padEnd(32, '0').slice(0, 32) as NodeId;
}

/** Returns a deterministic node ID that, like a real one, is uniformly distributed. */
export function toHashedNodeId(label: string): NodeId {
  return hash('sha256', label, 'hex').slice(0, 32) as NodeId;
}

export function buildMember(label: string, tokens: readonly number[], zone = ''): LayoutMember {
  const name = `${label}:7000`;
  return buildNamedMember(toSortableNodeId(label), name, tokens, { zone });
}

/**
 * Builds a layout with no rebalance in progress. `keyBits` may be below the production minimum, so that tests can
 * reproduce the examples in the Chord and Dynamo papers.
 */
export function buildStableLayout(
  members: readonly LayoutMember[],
  options: { keyBits?: number; replicas?: number; epoch?: number } = {},
): Layout {
  const sorted = [...members].sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1));
  const { replicas = 3, keyBits = 8 } = options;
  return buildLayout(sorted, chooseInitialVoters(sorted, 3), computeInitialRanges(sorted, { replicas, keyBits }), {
    clusterId: toSortableNodeId('cluster') as unknown as ClusterId,
    epoch: options.epoch ?? 1,
    keyBits,
    replicas,
  });
}

export function buildJoiningNode(name: string, zone = '', nodeId: NodeId = toHashedNodeId(name)): JoiningNode {
  return { nodeId, name, advertise: name, zone, machine: '', weight: 1 };
}

export const position = (value: number): Position => value as Position;

export const NO_NODE_IDS: ReadonlySet<NodeId> = new Set();

export function without<T>(list: readonly T[], item: T): T[] {
  return list.filter((other) => other !== item);
}

type InitialLayoutInput = Parameters<typeof createInitialLayout>[0];

export function buildInitialLayout(
  members: InitialLayoutInput['members'],
  overrides: Partial<InitialLayoutInput> = {},
): Layout {
  const clusterId = toSortableNodeId('cluster') as unknown as ClusterId;
  const ring = { keyBits: 16, replicas: 3, tokensPerNode: 2, candidatesPerToken: 2 };
  return createInitialLayout({ ...ring, clusterId, members, ...overrides });
}

/**
 * Builds a steady state: all members are up and have persisted the layout, with no pending changes or catch-up reports.
 */
export function steadyState(layout: Layout, change: Partial<LayoutPlanInput> = {}): LayoutPlanInput {
  const ids = layout.members.map(({ nodeId }) => nodeId);
  return {
    joins: [],
    leaves: new Set(),
    removals: new Set(),
    live: new Set(ids),
    reportedEpochs: new Map(ids.map((nodeId) => [nodeId, layout.epoch])),
    caughtUp: new Map(),
    layoutAgeMs: 0,
    caughtUpForMs: 0,
    ...change,
  };
}
