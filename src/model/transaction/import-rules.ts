/** Keeps an import from hiding, replacing or reordering what clients wrote. Source: docs/internals/import.md. */
import { ModelError } from '../../common/domain/errors/model-error.ts';
import { getImportOrigin, type Retention, type Version } from '../records/object-version.ts';
import { NULL_VERSION_ID } from '../records/seq.ts';
import { isRetentionActive, type WriteTime } from './write-time.ts';

/**
 * An imported version may follow only another imported version: its predecessor in the source, or an older one.
 *
 * @throws ModelError OperationAborted.
 */
export function checkImportOrder(
  current: Version | null,
  next: { readonly versionId: string; readonly modifiedMs: number; readonly previousId?: string | null },
): void {
  if (current === null) return;
  if (getImportOrigin(current) === null) throw createConflict('A client wrote the current version of this key.');
  // Some sources report whole seconds, so successive null versions can have the same time.
  const isOverwrite = current.id === NULL_VERSION_ID && next.versionId === NULL_VERSION_ID;
  const isNewer = isOverwrite ? next.modifiedMs >= current.modifiedMs : next.modifiedMs > current.modifiedMs;
  if (!isNewer && current.id !== next.previousId)
    throw createConflict('A newer version of this key was already imported.');
}

/**
 * A null version moves to the top when it is replaced. If the source's times are out of order, the current version's
 * time does not reveal a replayed request.
 *
 * @throws ModelError OperationAborted unless the replacement is newer than the noncurrent null version.
 */
export function checkNullReplacement(noncurrent: Version, modifiedMs: number): void {
  if (modifiedMs <= noncurrent.modifiedMs) throw createConflict('A newer version of this key was already imported.');
}

/** @throws ModelError OperationAborted unless the version is exactly as an import left it. */
export function requireUnedited(version: Version): void {
  if (getImportOrigin(version) !== 'imported') throw createConflict('A client wrote or changed this version.');
}

/** @throws ModelError ObjectLocked if `next` weakens an active COMPLIANCE retention. */
export function checkImportedRetention(existing: Retention | null, next: Retention | null, time: WriteTime): void {
  if (existing?.mode !== 'COMPLIANCE') return;
  if ((next?.mode !== 'COMPLIANCE' || next.untilMs < existing.untilMs) && isRetentionActive(existing, time))
    throw new ModelError('ObjectLocked', 'An active COMPLIANCE retention cannot be shortened or removed.');
}

function createConflict(message: string): ModelError {
  return new ModelError('OperationAborted', message);
}
