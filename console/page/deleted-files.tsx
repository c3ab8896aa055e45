/** The deleted files below a folder whose versions are still kept: bring them back, or delete them for good. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { FileGrid } from './file-grid.tsx';
import { filesHash, Path } from './files.tsx';
import { countText, nameOf } from './formats.ts';
import { useListing } from './listing.ts';
import { tell, tellFailure } from './notes.tsx';
import {
  checkStillDeleted,
  deleteObjects,
  listDeleted,
  rightsIn,
  targetVersion,
  type DeletedEntry,
  type Version,
} from './objects.ts';
import { ActionForm, Dialog, Trouble, useAnswer } from './widgets.tsx';

export function DeletedFiles({ bucket, folder }: { readonly bucket: string; readonly folder: string }): JSX.Element {
  const [selected, setSelected] = useState<ReadonlySet<string>>(new Set());
  const [isAsking, setAsking] = useState(false);
  const { entries, isWhole, error, remove, reload } = useListing(listDeleted, bucket, folder, '', 'modified', true);
  const rights = useAnswer(() => rightsIn(bucket, folder), [bucket, folder]);
  const mayDelete = rights.value?.includes('s3:DeleteObject') ?? false;
  const chosen = entries.filter(({ key }) => selected.has(key));
  const restorable = chosen.filter(({ versions }) => versions.length > 0);

  const toggle = ({ key }: DeletedEntry): void => {
    const next = new Set(selected);
    if (!next.delete(key)) next.add(key);
    setSelected(next);
  };
  const drop = async (versions: readonly Version[]): Promise<void> => {
    await deleteObjects(bucket, versions.map(targetVersion));
  };
  const finish = async (done: readonly DeletedEntry[], action: Promise<void>, text: string): Promise<void> => {
    try {
      await action;
      remove(done.map(({ key }) => key));
      setSelected(new Set());
      tell(`${countText(done.length, 'file')} ${text}.`);
    } catch (failure) {
      reload();
      throw failure;
    }
  };
  const restore = (): void => {
    const markers = restorable.flatMap((entry) => entry.markers);
    finish(restorable, drop(markers), 'restored').catch(tellFailure);
  };
  const deleteForGood = async (): Promise<void> => {
    const deleteAll = async (): Promise<void> => {
      await checkStillDeleted(bucket, folder, chosen);
      await drop(chosen.flatMap(({ versions }) => versions));
      // Delete markers go last, so that an object stays hidden if one of its versions cannot be deleted.
      await drop(chosen.flatMap(({ markers }) => markers));
    };
    await finish(chosen, deleteAll(), 'deleted for good');
    setAsking(false);
  };

  return (
    <section class="files" aria-label={`Deleted files in ${bucket}/${folder}`}>
      <Path bucket={bucket} folder={folder} />
      <div class="tools">
        <h2>Deleted files</h2>
        {chosen.length === 0 ? (
          <button
            type="button"
            disabled={entries.length === 0 || !isWhole || error !== ''}
            onClick={() => setSelected(new Set(entries.map(({ key }) => key)))}
          >
            Select all
          </button>
        ) : (
          <span class="dim">{countText(chosen.length, 'selected', 'selected')}</span>
        )}
        {mayDelete && (
          <>
            <button type="button" disabled={restorable.length === 0} onClick={restore}>
              Restore
            </button>
            <button type="button" class="danger" disabled={chosen.length === 0} onClick={() => setAsking(true)}>
              Delete for good
            </button>
          </>
        )}
      </div>
      <Trouble text={error || rights.error} />
      <FileGrid
        folder={folder}
        entries={entries}
        selected={selected}
        onSelect={setSelected}
        onOpen={toggle}
        onDelete={() => setAsking(mayDelete && chosen.length > 0)}
      />
      {entries.length === 0 && isWhole && error === '' && <p class="empty">No deleted files are kept here.</p>}
      <p class="dim count" aria-live="polite">
        {isWhole ? countText(entries.length, 'deleted file') : `${entries.length.toLocaleString()} so far …`}
      </p>
      <a href={filesHash(bucket, folder)}>Back to the files</a>
      {isAsking && (
        <Dialog title="Delete for good" onClose={() => setAsking(false)}>
          <ActionForm action={deleteForGood} label="Delete for good" isDanger>
            <p>
              {chosen.length === 1 ? nameOf(chosen[0]?.key ?? '') : countText(chosen.length, 'file')} will be gone, with
              all old versions. This can't be undone.
            </p>
          </ActionForm>
        </Dialog>
      )}
    </section>
  );
}
