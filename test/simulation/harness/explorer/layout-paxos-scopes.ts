/**
 * Small configurations (scopes) for model checking the Paxos instance that chooses the cluster layout. Nodes 0 to 3 are
 * called A to D. A 'probe' proposal changes nothing; it only discovers an already accepted layout.
 *
 * Tests run the small scopes, and `npm run sim:explore -- --large` adds the large ones.
 */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { ALL_LAYOUT_PAXOS_RULES } from './layout-paxos-rules.ts';
import {
  createScopeLayout,
  planScopeLayout,
  type LayoutPaxosScope,
  type PlannedProposal,
  type LayoutChange,
} from './layout-paxos-scope.ts';
import { replicaId } from './register-scope.ts';

const NODE_IDS = [0, 1, 2, 3].map(replicaId);

export function proposal(node: number, hlc: number, change: LayoutChange): PlannedProposal {
  return { node, hlc, change };
}

/** Three members, all voters, and a non-member D. */
export const STABLE_CLUSTER_SCOPE: LayoutPaxosScope = {
  name: '',
  rules: ALL_LAYOUT_PAXOS_RULES,
  nodes: NODE_IDS,
  first: createScopeLayout(3, 3),
  initialNodeIndexes: [0, 1, 2],
  proposals: [],
  epochMax: 3,
  leavingNodes: [],
};

/** C is joining a two-node cluster in which A is the only voter. After the join, all three nodes are voters. */
export const GROWING_CLUSTER_SCOPE: LayoutPaxosScope = {
  ...STABLE_CLUSTER_SCOPE,
  nodes: NODE_IDS.slice(0, 3),
  first: createTransitionalLayout(2, { join: 2 }),
  initialNodeIndexes: [0, 1, 2],
  epochMax: 4,
};

function createTransitionalLayout(count: number, change: LayoutChange): Layout {
  const initialLayout = createScopeLayout(count, 3);
  return assertDefined(
    planScopeLayout(STABLE_CLUSTER_SCOPE, initialLayout, change, new Map(NODE_IDS.map((id) => [id, 1]))),
    'a transitional layout',
  );
}

/** A, the only voter, is leaving a two-node cluster. */
export const LEAVING_CLUSTER_SCOPE: LayoutPaxosScope = {
  ...STABLE_CLUSTER_SCOPE,
  nodes: NODE_IDS.slice(0, 2),
  first: createTransitionalLayout(2, { leave: 0 }),
  initialNodeIndexes: [0, 1],
  epochMax: 4,
  leavingNodes: [0],
};

export const SMALL_LAYOUT_PAXOS_SCOPES: readonly LayoutPaxosScope[] = [
  {
    ...STABLE_CLUSTER_SCOPE,
    name: 'concurrent join and leave',
    proposals: [proposal(0, 10, { join: 3 }), proposal(1, 11, { leave: 2 })],
    epochMax: 2,
  },
  {
    ...STABLE_CLUSTER_SCOPE,
    name: 'concurrent join, leave and probe',
    proposals: [proposal(0, 10, { join: 3 }), proposal(1, 11, { leave: 2 }), proposal(2, 12, 'probe')],
    epochMax: 2,
  },
  {
    ...STABLE_CLUSTER_SCOPE,
    name: 'leave, then concurrent completion and abort',
    proposals: [proposal(0, 10, { leave: 2 }), proposal(1, 11, 'complete'), proposal(2, 12, 'abort')],
  },
  {
    ...GROWING_CLUSTER_SCOPE,
    name: 'one voter becomes three: concurrent completion and abort, then leave',
    proposals: [proposal(0, 10, 'complete'), proposal(1, 11, 'abort'), proposal(2, 12, { leave: 1 })],
  },
  {
    ...LEAVING_CLUSTER_SCOPE,
    name: 'the only voter leaves',
    proposals: [proposal(0, 10, 'complete'), proposal(1, 11, 'abort'), proposal(1, 12, 'probe')],
  },
];

export const LARGE_LAYOUT_PAXOS_SCOPES: readonly LayoutPaxosScope[] = [
  {
    ...STABLE_CLUSTER_SCOPE,
    name: 'concurrent join and leave, then concurrent completion and abort',
    proposals: [
      proposal(0, 10, { join: 3 }),
      proposal(1, 11, { leave: 2 }),
      proposal(0, 12, 'complete'),
      proposal(1, 13, 'abort'),
    ],
  },
  {
    ...STABLE_CLUSTER_SCOPE,
    name: 'three concurrent changes and a probe',
    proposals: [
      proposal(0, 10, { join: 3 }),
      proposal(1, 11, { leave: 2 }),
      proposal(2, 12, { leave: 0 }),
      proposal(0, 13, 'probe'),
    ],
    epochMax: 2,
  },
];
