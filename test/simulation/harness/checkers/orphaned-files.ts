/**
 * Checks that no object data is orphaned on disk (invariant I20). After uncommitted uploads have expired, `staging/`
 * must be empty and every file in `bodies/` must be referenced by an object record.
 */
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import type { Position, TokenRange } from '../../../../src/common/domain/ring-position.ts';
import type { RegisterStore } from '../../../../src/storage/register-store.ts';

const FULL_RING: TokenRange = { from: 0 as Position, to: 0 as Position };
const MAX_KEYS = 1000;

/**
 * Returns one violation per orphaned file.
 *
 * @param paths - All files on the node.
 */
export function checkOrphanedFiles(
  nodeName: string,
  paths: readonly string[],
  store: Pick<RegisterStore, 'scan'>,
): readonly string[] {
  const referenced = new Set(store.scan(FULL_RING, null, MAX_KEYS).entries.flatMap(({ bodyId }) => bodyId ?? []));
  return paths.flatMap((path) => {
    if (path.includes('/staging/')) return [`${nodeName} still has staged file ${path}`];
    const isReferenced = referenced.has((path.split('/').at(-1) ?? '') as BodyId);
    return path.includes('/bodies/') && !isReferenced ? [`${nodeName} has unreferenced body ${path}`] : [];
  });
}
