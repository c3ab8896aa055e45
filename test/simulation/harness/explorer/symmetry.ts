/**
 * Symmetry reduction for the model checker: finds the replica permutations that leave a configuration (scope)
 * unchanged.
 */
import { replicaId, type RegisterScope } from './register-scope.ts';

/** Each permutation maps a replica index to its new index. The first is the identity. */
export function findSymmetries(scope: RegisterScope): readonly (readonly number[])[] {
  const getRole = (replica: number): string => {
    const id = replicaId(replica);
    // A stalled replica's reply contains its ID.
    if (scope.hasStalls) return id;
    const sets = scope.layouts.map((layout) => `${String(layout.old.includes(id))} ${String(layout.new.includes(id))}`);
    return `${sets.join(',')} ${String(scope.staleNodes.includes(id))}`;
  };
  const indexes = Array.from({ length: scope.replicas }, (_, i) => i);
  return listPermutations(indexes).filter((permutation) =>
    indexes.every((replica) => getRole(replica) === getRole(permutation[replica] ?? replica)),
  );
}

/** In lexicographic order, so the input order comes first. */
function listPermutations(items: readonly number[]): number[][] {
  if (items.length === 0) return [[]];
  return items.flatMap((item) =>
    listPermutations(items.filter((other) => other !== item)).map((rest) => [item, ...rest]),
  );
}
