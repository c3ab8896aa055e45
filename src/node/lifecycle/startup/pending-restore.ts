import type { RecoveryRecord } from '../../../common/domain/cluster/layout.ts';
import { findRestore } from '../../../common/domain/cluster/restore.ts';
import type { LocalStore } from '../../../storage/local-store.ts';
import type { NodeOptions } from '../node-options.ts';

export function findUnfinishedRestore(store: LocalStore): RecoveryRecord | null {
  return store.node.restoreProgress && findRestore(store.node.layout(), store.node.restoreProgress.id);
}

/**
 * Returns the ID of the restore whose merge must precede the node's startup, or null. The layout lists the restores
 * that have begun, so --restore takes effect once, and one that was interrupted resumes even without the flag.
 */
export function findPendingRestore(store: LocalStore, { restore }: Pick<NodeOptions, 'restore'>): string | null {
  const layout = store.node.layout();
  if (layout === null) return null;
  for (const requested of [restore?.id, store.identity.current.restoreId])
    if (requested !== undefined && findRestore(layout, requested) === null && store.node.rolledBackAfter !== requested)
      return requested;
  const progress = store.node.restoreProgress;
  if (progress === null || progress.stage === 'running' || store.node.rolledBackAfter === progress.id) return null;
  return findUnfinishedRestore(store) === null ? null : progress.id;
}
