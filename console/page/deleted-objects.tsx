/**
 * Lists the objects under a prefix whose current version is a delete marker. The user can restore or permanently delete
 * them.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { ObjectGrid } from './object-grid.tsx';
import { toFolderHash, Breadcrumbs } from './object-browser.tsx';
import { formatCount, getBaseName } from './formats.ts';
import { useListing } from './listing.ts';
import { showToast, showErrorToast } from './toast.tsx';
import {
  checkStillDeleted,
  deleteObjects,
  listDeleted,
  getAllowedActions,
  toDeleteTarget,
  type DeletedEntry,
  type Version,
} from './objects.ts';
import { ActionForm, Dialog, ErrorMessage, useRequest } from './widgets.tsx';

export function DeletedObjects({ bucket, folder }: { readonly bucket: string; readonly folder: string }): JSX.Element {
  const [selected, setSelected] = useState<ReadonlySet<string>>(new Set());
  const [isConfirming, setConfirming] = useState(false);
  const { entries, isComplete, error, remove, reload } = useListing(listDeleted, bucket, folder, '', 'modified', true);
  const allowedActions = useRequest(() => getAllowedActions(bucket, folder), [bucket, folder]);
  const mayDelete = allowedActions.value?.includes('s3:DeleteObject') ?? false;
  const selectedEntries = entries.filter(({ key }) => selected.has(key));
  const restorableEntries = selectedEntries.filter(({ versions }) => versions.length > 0);

  const toggleSelection = ({ key }: DeletedEntry): void => {
    const next = new Set(selected);
    if (!next.delete(key)) next.add(key);
    setSelected(next);
  };
  const deleteVersions = async (versions: readonly Version[]): Promise<void> => {
    await deleteObjects(bucket, versions.map(toDeleteTarget));
  };
  const runAction = async (targets: readonly DeletedEntry[], action: Promise<void>, outcome: string): Promise<void> => {
    try {
      await action;
      remove(targets.map(({ key }) => key));
      setSelected(new Set());
      showToast(`${formatCount(targets.length, 'object')} ${outcome}.`);
    } catch (failure) {
      reload();
      throw failure;
    }
  };
  const restore = (): void => {
    const markers = restorableEntries.flatMap((entry) => entry.markers);
    runAction(restorableEntries, deleteVersions(markers), 'restored').catch(showErrorToast);
  };
  const deletePermanently = async (): Promise<void> => {
    const deleteAll = async (): Promise<void> => {
      await checkStillDeleted(bucket, folder, selectedEntries);
      await deleteVersions(selectedEntries.flatMap(({ versions }) => versions));
      // Delete markers go last, so that an object stays hidden if one of its versions cannot be deleted.
      await deleteVersions(selectedEntries.flatMap(({ markers }) => markers));
    };
    await runAction(selectedEntries, deleteAll(), 'permanently deleted');
    setConfirming(false);
  };

  return (
    <section class="objects" aria-label={`Deleted objects in ${bucket}/${folder}`}>
      <Breadcrumbs bucket={bucket} folder={folder} />
      <div class="toolbar">
        <h2>Deleted objects</h2>
        {selectedEntries.length === 0 ? (
          <button
            type="button"
            disabled={entries.length === 0 || !isComplete || error !== ''}
            onClick={() => setSelected(new Set(entries.map(({ key }) => key)))}
          >
            Select all
          </button>
        ) : (
          <span class="muted">{formatCount(selectedEntries.length, 'selected', 'selected')}</span>
        )}
        {mayDelete && (
          <>
            <button type="button" disabled={restorableEntries.length === 0} onClick={restore}>
              Restore
            </button>
            <button
              type="button"
              class="danger"
              disabled={selectedEntries.length === 0}
              onClick={() => setConfirming(true)}
            >
              Delete permanently
            </button>
          </>
        )}
      </div>
      <ErrorMessage text={error || allowedActions.error} />
      <ObjectGrid
        folder={folder}
        entries={entries}
        selected={selected}
        onSelect={setSelected}
        onOpen={toggleSelection}
        onDelete={() => setConfirming(mayDelete && selectedEntries.length > 0)}
      />
      {entries.length === 0 && isComplete && error === '' && <p class="empty">No deleted objects.</p>}
      <p class="muted count" aria-live="polite">
        {isComplete ? formatCount(entries.length, 'deleted object') : `Loading… (${entries.length.toLocaleString()})`}
      </p>
      <a href={toFolderHash(bucket, folder)}>Back to objects</a>
      {isConfirming && (
        <Dialog title="Delete permanently" onClose={() => setConfirming(false)}>
          <ActionForm action={deletePermanently} label="Delete permanently" isDanger>
            <p>
              {selectedEntries.length === 1
                ? getBaseName(selectedEntries[0]?.key ?? '')
                : formatCount(selectedEntries.length, 'object')}{' '}
              will be permanently deleted, including all versions. This cannot be undone.
            </p>
          </ActionForm>
        </Dialog>
      )}
    </section>
  );
}
