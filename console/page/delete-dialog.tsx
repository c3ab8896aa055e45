/** Deletes objects and folders. Only a bucket with versioning enabled needs no confirmation, because it offers Undo. */
import type { JSX } from 'preact';
import { ApiError } from './api.ts';
import { formatCount, getBaseName } from './formats.ts';
import { reloadListing } from './listing.ts';
import {
  deleteObjects,
  deleteUnchanged,
  getVersioning,
  listEntries,
  MAX_REPORTED_KEYS,
  type DeletedObject,
  type Entry,
  type Versioning,
} from './objects.ts';
import { showToast } from './toast.tsx';
import { ActionForm, Dialog } from './widgets.tsx';

export interface Deletion {
  readonly bucket: string;
  readonly entries: readonly Entry[];
  /** The selected objects, and those that the selected folders had before the user was asked to confirm. */
  readonly objects: readonly Entry[];
  /** Unknown if the user may not read it. */
  readonly versioning: Exclude<Versioning, ''> | 'Disabled' | 'Unknown';
}

const CONSEQUENCES = {
  Enabled: '',
  Disabled: 'Versioning is not enabled, so this cannot be undone.',
  Suspended:
    'Versioning is suspended, so this cannot be undone for anything written while it was off. Earlier versions are ' +
    'kept. To remove them too, use “Show deleted objects”.',
  Unknown: 'This cannot be undone, unless the bucket has versioning enabled.',
} as const;

export async function readDeletion(bucket: string, entries: readonly Entry[]): Promise<Deletion> {
  const objects: Entry[] = [];
  for (const entry of entries) {
    if (!entry.isFolder) objects.push(entry);
    else for await (const page of listEntries(bucket, entry.key, undefined, true)) objects.push(...page);
  }
  try {
    // Versioning may have been suspended since the page was loaded.
    return { bucket, entries, objects, versioning: (await getVersioning(bucket)) || 'Disabled' };
  } catch (error) {
    if (error instanceof ApiError && error.status === 403) return { bucket, entries, objects, versioning: 'Unknown' };
    throw error;
  }
}

/** Returns whether the entries are gone, which they are not if another client has written to them. */
export async function deleteEntries({ bucket, entries, objects }: Deletion): Promise<boolean> {
  const deleted: DeletedObject[] = [];
  try {
    const kept = new Set(await deleteUnchanged(bucket, objects, deleted));
    for (const folder of entries.filter(({ isFolder }) => isFolder)) {
      const { value: page } = await listEntries(bucket, folder.key, undefined, true).next();
      for (const { key } of page ?? []) kept.add(key);
    }
    reportDeleted(bucket, deleted, [...kept].sort());
    return kept.size === 0;
  } catch (failure) {
    reloadListing();
    if (deleted.length > 0) reportDeleted(bucket, deleted, []);
    throw failure;
  }
}

function reportDeleted(bucket: string, deleted: readonly DeletedObject[], kept: readonly string[]): void {
  // Undo deletes the delete markers. Skip markers with version ID "null": a new object may have reused that ID.
  const markers = deleted.flatMap(({ key, deleteMarkerId }) =>
    deleteMarkerId === null || deleteMarkerId === 'null' ? [] : [{ key, versionId: deleteMarkerId }],
  );
  const undo = (): Promise<void> => deleteObjects(bucket, markers).finally(reloadListing);
  const names = kept.slice(0, MAX_REPORTED_KEYS).join(', ') + (kept.length > MAX_REPORTED_KEYS ? ' and more' : '');
  const note = kept.length === 0 ? '' : ` New or changed objects were kept: ${names}.`;
  showToast(`${formatCount(deleted.length, 'object')} deleted.${note}`, markers.length === 0 ? null : undo);
}

export function DeleteDialog({
  deletion,
  onConfirm,
  onClose,
}: {
  readonly deletion: Deletion;
  readonly onConfirm: (deletion: Deletion) => Promise<void>;
  readonly onClose: () => void;
}): JSX.Element {
  const { entries, versioning } = deletion;
  const isPermanent = versioning === 'Disabled';
  return (
    <Dialog title="Delete" onClose={onClose}>
      <ActionForm
        action={() => onConfirm(deletion)}
        onDone={onClose}
        label={isPermanent ? 'Delete permanently' : 'Delete'}
        busyText="Deleting…"
        isDanger
      >
        <p>
          {entries.length === 1 ? getBaseName(entries[0]?.key ?? '') : formatCount(entries.length, 'item')} will be{' '}
          {isPermanent && 'permanently '}deleted, including the contents of any folders. {CONSEQUENCES[versioning]}
        </p>
      </ActionForm>
    </Dialog>
  );
}
