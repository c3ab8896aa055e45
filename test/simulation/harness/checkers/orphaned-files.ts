/**
 * Checks that no object data is orphaned on disk (invariant I20). Once the cluster is quiescent, `staging/` must become
 * empty, and every file in `bodies/` and every body in the log must be referenced by an object record.
 */
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import type { Store } from '../../../../src/storage/io/store.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import type { SimNode } from '../sim-node.ts';
import { peek } from '../../../support/peek.ts';

/** Returns one violation per unreferenced file, pin and unreferenced body in the log, on the running nodes. */
export function findGarbage(nodes: readonly SimNode[]): readonly string[] {
  return nodes.flatMap((node) => {
    const store = node.instance()?.store;
    if (store === undefined) return [];
    const paths = node.disk.files().map(([path]) => path);
    const staged = (store as Partial<LocalStore>).unreferenced?.listUnreferenced?.(0) ?? [];
    return [
      ...checkOrphanedFiles(node.name, paths, store),
      ...Array.from(store.pins.listPins(), ({ bodyId }) => `${node.name} has pinned shard ${bodyId}`),
      ...staged.map(({ bodyId }) => `${node.name} has unreferenced body ${bodyId}`),
    ];
  });
}

/**
 * Returns one violation per orphaned file.
 *
 * @param paths - All files on the node.
 */
export function checkOrphanedFiles(
  nodeName: string,
  paths: readonly string[],
  store: Pick<Store, 'registers' | 'bodies' | 'bodyRepair'>,
): readonly string[] {
  const referenced = new Set(
    peek(store)
      .listRegisters()
      .flatMap(({ bodyId }) => bodyId ?? []),
  );
  return paths.flatMap((path) => {
    if (path.includes('/salvaged/')) return [];
    if (path.includes('/staging/')) return [`${nodeName} still has staged file ${path}`];
    const isReferenced = referenced.has((path.split('/').at(-1) ?? '') as BodyId);
    return path.includes('/bodies/') && !isReferenced ? [`${nodeName} has unreferenced body ${path}`] : [];
  });
}
