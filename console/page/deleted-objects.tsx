/**
 * Lists the objects under a prefix whose current version is a delete marker. The user can restore or permanently delete
 * them.
 */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { useChange, useRead } from './data.ts';
import { ObjectGrid } from './object-grid.tsx';
import { toFolderHash, Breadcrumbs } from './object-browser.tsx';
import { formatCount, getBaseName } from './formats.ts';
import { ListingStatus, PrefixFilter, SelectAll } from './listing-controls.tsx';
import { reloadListing, useListing } from './listing.ts';
import { showToast } from './toast.tsx';
import {
  checkStillDeleted,
  deleteObjects,
  listDeleted,
  getAllowedActions,
  toDeleteTarget,
  type DeletedEntry,
  type Version,
} from './objects.ts';
import { ActionForm, Dialog, ErrorMessage } from './widgets.tsx';

export function DeletedObjects({ bucket, folder }: { readonly bucket: string; readonly folder: string }): JSX.Element {
  const [selected, setSelected] = useState<ReadonlySet<string>>(new Set());
  const [filter, setFilter] = useState('');
  /** The entries that the confirmation dialog names. It is closed if there are none. */
  const [confirming, setConfirming] = useState<readonly DeletedEntry[]>([]);
  const listing = useListing(listDeleted, bucket, folder, filter, 'modified', true);
  const { entries, error } = listing;
  const allowedActions = useRead(['permissions', bucket, folder], (signal) =>
    getAllowedActions(bucket, folder, signal),
  );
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
  const apply = async (targets: readonly DeletedEntry[], outcome: 'deleted' | 'restored'): Promise<void> => {
    try {
      await checkStillDeleted(bucket, folder, targets, outcome);
      // Delete markers go last, so that an object stays hidden if one of its versions cannot be deleted.
      if (outcome === 'deleted') await deleteVersions(targets.flatMap(({ versions }) => versions));
      await deleteVersions(targets.flatMap(({ markers }) => markers));
    } catch (failure) {
      reloadListing();
      throw failure;
    }
    listing.remove(targets.map(({ key }) => key));
    setSelected(new Set());
    showToast(`${formatCount(targets.length, 'object')} ${outcome === 'deleted' ? 'permanently deleted' : outcome}.`);
  };
  const restore = useChange((targets: readonly DeletedEntry[]) => apply(targets, 'restored'));

  return (
    <section class="objects" aria-label={`Deleted objects in ${bucket}/${folder}`}>
      <Breadcrumbs bucket={bucket} folder={folder} />
      <div class="toolbar">
        <h2>Deleted objects</h2>
        <PrefixFilter onChange={setFilter} />
        <SelectAll listing={listing} selectedCount={selectedEntries.length} onSelect={setSelected} />
        {mayDelete && (
          <>
            <button
              type="button"
              disabled={restorableEntries.length === 0 || restore.isRunning}
              onClick={() => restore.run(restorableEntries)}
            >
              Restore
            </button>
            <button
              type="button"
              class="danger"
              disabled={selectedEntries.length === 0}
              onClick={() => setConfirming(selectedEntries)}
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
        onDelete={() => setConfirming(mayDelete ? selectedEntries : [])}
      />
      <ListingStatus
        listing={listing}
        noun="deleted object"
        emptyText={filter === '' ? 'No deleted objects.' : 'No deleted objects match this prefix.'}
      />
      <a href={toFolderHash(bucket, folder)}>Back to objects</a>
      {confirming.length > 0 && (
        <Dialog title="Delete permanently" onClose={() => setConfirming([])}>
          <ActionForm
            action={() => apply(confirming, 'deleted')}
            onDone={() => setConfirming([])}
            busyText="Deleting…"
            label="Delete permanently"
            isDanger
          >
            <p>
              {confirming.length === 1
                ? getBaseName(confirming[0]?.key ?? '')
                : formatCount(confirming.length, 'object')}{' '}
              will be permanently deleted, including all versions. This cannot be undone.
            </p>
          </ActionForm>
        </Dialog>
      )}
    </section>
  );
}
