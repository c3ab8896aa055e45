/**
 * Model checker targets for the register protocol, layout Paxos, and nodes that skip layout epochs and must discard
 * stale token ranges. A scope is a small, finite configuration.
 */
import { LARGE_LAYOUT_PAXOS_SCOPES, SMALL_LAYOUT_PAXOS_SCOPES } from './layout-paxos-scopes.ts';
import type { LayoutPaxosScope } from './layout-paxos-scope.ts';
import { LayoutPaxosSpace } from './layout-paxos-space.ts';
import type { RegisterScope } from './register-scope.ts';
import { LARGE_SCOPES, SMALL_SCOPES } from './register-scopes.ts';
import { RegisterSpace } from './register-space.ts';
import type { StateSpace } from './search.ts';
import { LayoutSkipSpace, type LayoutSkipScope } from './layout-skip-space.ts';

export interface SearchTarget {
  readonly name: string;
  readonly createSpace: () => StateSpace;
}

/** With three members and two replicas, each node holds only some token ranges. A fourth node joins and leaves. */
export const LAYOUT_SKIP_SCOPE: LayoutSkipScope = {
  name: 'three members and a joining node, two replicas, five epochs',
  startEpochVariant: 'rebalance-start',
  nodes: 4,
  members: 3,
  replicas: 2,
  epochMax: 5,
};

const SMALL_LAYOUT_SKIP_SCOPES: readonly LayoutSkipScope[] = [
  LAYOUT_SKIP_SCOPE,
  {
    name: 'two members and a joining node, one replica, six epochs',
    startEpochVariant: 'rebalance-start',
    nodes: 3,
    members: 2,
    replicas: 1,
    epochMax: 6,
  },
];

const LARGE_LAYOUT_SKIP_SCOPES: readonly LayoutSkipScope[] = [
  { ...LAYOUT_SKIP_SCOPE, name: 'three members and a joining node, two replicas, six epochs', epochMax: 6 },
];

function buildTargets(
  registerScopes: readonly RegisterScope[],
  layoutPaxosScopes: readonly LayoutPaxosScope[],
  layoutSkipScopes: readonly LayoutSkipScope[],
): readonly SearchTarget[] {
  return [
    ...registerScopes.map((scope) => ({
      name: `register: ${scope.name}`,
      createSpace: () => new RegisterSpace(scope),
    })),
    ...layoutPaxosScopes.map((scope) => ({
      name: `layout Paxos: ${scope.name}`,
      createSpace: () => new LayoutPaxosSpace(scope),
    })),
    ...layoutSkipScopes.map((scope) => ({
      name: `stale ranges: ${scope.name}`,
      createSpace: () => new LayoutSkipSpace(scope),
    })),
  ];
}

export const SMALL_TARGETS: readonly SearchTarget[] = buildTargets(
  SMALL_SCOPES,
  SMALL_LAYOUT_PAXOS_SCOPES,
  SMALL_LAYOUT_SKIP_SCOPES,
);

export const LARGE_TARGETS: readonly SearchTarget[] = buildTargets(
  LARGE_SCOPES,
  LARGE_LAYOUT_PAXOS_SCOPES,
  LARGE_LAYOUT_SKIP_SCOPES,
);
