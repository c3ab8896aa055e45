/** Named search targets for registers, the layout chain and `since`. */
import { LARGE_CHAIN_SCOPES, SMALL_CHAIN_SCOPES } from './chain-scopes.ts';
import type { ChainScope } from './chain-scope.ts';
import { ChainSpace } from './chain-space.ts';
import type { RegisterScope } from './register-scope.ts';
import { LARGE_SCOPES, SMALL_SCOPES } from './register-scopes.ts';
import { RegisterSpace } from './register-space.ts';
import type { StateSpace } from './search.ts';
import { SinceSpace, type SinceScope } from './since-space.ts';

export interface SearchTarget {
  readonly name: string;
  readonly createSpace: () => StateSpace;
}

/** Three members with two replicas, so each node holds only some token ranges. D joins and leaves. */
export const SINCE_SCOPE: SinceScope = {
  name: 'three members and a joining node, two replicas, five epochs',
  since: 'moving',
  nodes: 4,
  members: 3,
  replicas: 2,
  epochMax: 5,
};

const SMALL_SINCE_SCOPES: readonly SinceScope[] = [
  SINCE_SCOPE,
  {
    name: 'two members and a joining node, one replica, six epochs',
    since: 'moving',
    nodes: 3,
    members: 2,
    replicas: 1,
    epochMax: 6,
  },
];

const LARGE_SINCE_SCOPES: readonly SinceScope[] = [
  { ...SINCE_SCOPE, name: 'three members and a joining node, two replicas, six epochs', epochMax: 6 },
];

function buildTargets(
  registers: readonly RegisterScope[],
  chains: readonly ChainScope[],
  sinceScopes: readonly SinceScope[],
): readonly SearchTarget[] {
  return [
    ...registers.map((scope) => ({ name: `register: ${scope.name}`, createSpace: () => new RegisterSpace(scope) })),
    ...chains.map((scope) => ({ name: `layout chain: ${scope.name}`, createSpace: () => new ChainSpace(scope) })),
    ...sinceScopes.map((scope) => ({ name: `since: ${scope.name}`, createSpace: () => new SinceSpace(scope) })),
  ];
}

/** Searched exhaustively in seconds. */
export const SMALL_TARGETS: readonly SearchTarget[] = buildTargets(
  SMALL_SCOPES,
  SMALL_CHAIN_SCOPES,
  SMALL_SINCE_SCOPES,
);

/** Up to millions of states. */
export const LARGE_TARGETS: readonly SearchTarget[] = buildTargets(
  LARGE_SCOPES,
  LARGE_CHAIN_SCOPES,
  LARGE_SINCE_SCOPES,
);
