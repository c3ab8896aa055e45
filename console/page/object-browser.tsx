/** Object browser for one folder (key prefix) of a bucket: list, filter, upload, download and delete. */
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { BucketSettings } from './bucket-settings.tsx';
import { useChange, useRead } from './data.ts';
import { DeleteDialog, deleteEntries, readDeletion, type Deletion } from './delete-dialog.tsx';
import { downloadSelection } from './downloads.ts';
import { ObjectDetails } from './object-details.tsx';
import { ObjectGrid } from './object-grid.tsx';
import { ListingStatus, PrefixFilter, SelectAll } from './listing-controls.tsx';
import { reloadListing, useListing, type SortKey } from './listing.ts';
import { QuotaView } from './quota-form.tsx';
import { RewindDialog } from './rewind-dialog.tsx';
import { showErrorToast } from './toast.tsx';
import { getVersioning, listBuckets, listEntries, getAllowedActions, type Entry } from './objects.ts';
import { readDroppedFiles, Upload, type UploadQueue } from './uploads.ts';
import { ActionForm, Dialog, Field, Icon, ErrorMessage, getFormValue } from './widgets.tsx';

export const toFolderHash = (bucket: string, folder: string, view: 'files' | 'deleted' = 'files'): string =>
  `#/${view}/${[bucket, ...folder.split('/')].map(encodeURIComponent).join('/')}`;

/** Needs a `key` for each bucket and folder, so that no selection, dialog or preview survives a navigation. */
export function ObjectBrowser({
  bucket,
  folder,
  uploads,
}: {
  readonly bucket: string;
  readonly folder: string;
  readonly uploads: UploadQueue;
}): JSX.Element {
  const [sortKey, setSortKey] = useState<SortKey>('name');
  const [isDescending, setDescending] = useState(false);
  const [filter, setFilter] = useState('');
  const [selected, setSelected] = useState<ReadonlySet<string>>(new Set());
  const [detailsEntry, setDetailsEntry] = useState<Entry | null>(null);
  const [dialog, setDialog] = useState<'folder' | 'rewind' | 'settings' | null>(null);
  const [deletion, setDeletion] = useState<Deletion | null>(null);
  const [isDragOver, setDragOver] = useState(false);
  const fileInput = useRef<HTMLInputElement>(null);
  const folderInput = useRef<HTMLInputElement>(null);
  const listing = useListing(listEntries, bucket, folder, filter, sortKey, isDescending);
  const { entries, isComplete, error } = listing;
  const versioning = useRead(['versioning', bucket], (signal) => getVersioning(bucket, signal));
  const isVersioningEnabled = versioning.value === 'Enabled';
  const hasVersions = isVersioningEnabled || versioning.value === 'Suspended';
  const permissions = useRead(['permissions', bucket, folder], (signal) => getAllowedActions(bucket, folder, signal));
  const allowedActions = permissions.value ?? [];
  const mayWrite = allowedActions.includes('s3:PutObject');

  useEffect(() => {
    uploads.onDone = ({ bucket: uploadBucket, key, file, etag }) => {
      if (uploadBucket !== bucket || !key.startsWith(folder + filter)) return;
      const slash = key.indexOf('/', (folder + filter).length);
      const isFolder = slash >= 0;
      const modified = isFolder ? '' : new Date().toISOString();
      const entry = { key: isFolder ? key.slice(0, slash + 1) : key, isFolder, size: file.size, modified };
      listing.add(isFolder ? entry : { ...entry, etag });
    };
  });

  const enqueueUploads = (files: readonly (readonly [path: string, file: File])[]): void =>
    uploads.add(files.map(([path, file]) => new Upload(bucket, folder + path, file)));
  const onPick = ({ currentTarget: input }: { readonly currentTarget: HTMLInputElement }): void => {
    enqueueUploads([...(input.files ?? [])].map((file) => [file.webkitRelativePath || file.name, file] as const));
    input.value = '';
  };
  const onDrop = (event: DragEvent): void => {
    event.preventDefault();
    setDragOver(false);
    if (event.dataTransfer !== null && mayWrite)
      readDroppedFiles(event.dataTransfer.items).then(enqueueUploads, showErrorToast);
  };
  const openEntry = (entry: Entry): void => {
    if (entry.isFolder) location.hash = toFolderHash(bucket, entry.key);
    else setDetailsEntry(entry);
  };
  const selectedEntries = entries.filter(({ key }) => selected.has(key));

  const applyDeletion = async (confirmed: Deletion): Promise<void> => {
    if (await deleteEntries(confirmed)) listing.remove(confirmed.entries.map(({ key }) => key));
    else reloadListing();
    setSelected(new Set());
  };
  const startDeletion = useChange(async (targets: readonly Entry[]) => {
    const next = await readDeletion(bucket, targets);
    versioning.reload();
    if (next.versioning === 'Enabled') await applyDeletion(next);
    else setDeletion(next);
  });
  const onDelete = (): void => {
    if (selectedEntries.length > 0 && allowedActions.includes('s3:DeleteObject')) startDeletion.run(selectedEntries);
  };
  const download = useChange(downloadSelection);
  const onDownload = (): void => {
    const unselected = isComplete ? entries.filter(({ key }) => !selected.has(key)) : null;
    download.run({ bucket, prefix: folder + filter, selected: selectedEntries, unselected });
  };
  const renderSortButton = (name: SortKey, label: string): JSX.Element => (
    <button
      type="button"
      class={`plain sort ${name}`}
      aria-pressed={sortKey === name}
      onClick={() => {
        setDescending(sortKey === name && !isDescending);
        setSortKey(name);
      }}
    >
      {label}
      {sortKey === name ? (isDescending ? ' ↓' : ' ↑') : ''}
    </button>
  );

  return (
    <section
      class={`objects${isDragOver ? ' drag-over' : ''}`}
      aria-label={`Objects in ${bucket}/${folder}`}
      onDragOver={(event) => {
        event.preventDefault();
        setDragOver(mayWrite);
      }}
      onDragLeave={(event) => {
        if (event.target === event.currentTarget) setDragOver(false);
      }}
      onDrop={onDrop}
    >
      <header>
        <Breadcrumbs bucket={bucket} folder={folder} />
        <button type="button" class="plain" onClick={() => setDialog('settings')}>
          <Icon name="gear" /> Settings
        </button>
      </header>
      <div class="toolbar">
        <PrefixFilter onChange={setFilter} />
        <SelectAll listing={listing} selectedCount={selectedEntries.length} onSelect={setSelected} />
        {selectedEntries.length === 0 ? (
          mayWrite && (
            <>
              {isVersioningEnabled && (
                <button type="button" onClick={() => setDialog('rewind')}>
                  Rewind
                </button>
              )}
              <button type="button" onClick={() => setDialog('folder')}>
                Create folder
              </button>
              <button type="button" onClick={() => folderInput.current?.click()}>
                Upload folder
              </button>
              <button type="button" class="primary" onClick={() => fileInput.current?.click()}>
                <Icon name="upload" /> Upload
              </button>
            </>
          )
        ) : (
          <>
            <button type="button" onClick={onDownload} disabled={download.isRunning}>
              Download
            </button>
            {allowedActions.includes('s3:DeleteObject') && (
              <button type="button" class="danger" onClick={onDelete} disabled={startDeletion.isRunning}>
                Delete
              </button>
            )}
          </>
        )}
        <input ref={fileInput} type="file" multiple hidden aria-label="Files to upload" onChange={onPick} />
        <input
          ref={folderInput}
          type="file"
          {...{ webkitdirectory: true }}
          hidden
          aria-label="Folder to upload"
          onChange={onPick}
        />
      </div>
      <ErrorMessage text={error || permissions.error} />
      <div class="grid-header">
        {renderSortButton('name', 'Name')}
        {renderSortButton('size', 'Size')}
        {renderSortButton('modified', 'Last modified')}
      </div>
      <ObjectGrid
        folder={folder}
        entries={entries}
        selected={selected}
        onSelect={setSelected}
        onOpen={openEntry}
        onDelete={onDelete}
      />
      <ListingStatus
        listing={listing}
        noun="item"
        emptyText={
          filter === ''
            ? `No objects.${mayWrite ? ' Drag and drop files to upload them.' : ''}`
            : 'No objects match this prefix.'
        }
      />
      {hasVersions && <a href={toFolderHash(bucket, folder, 'deleted')}>Show deleted objects</a>}
      {detailsEntry !== null && (
        <ObjectDetails
          bucket={bucket}
          entry={detailsEntry}
          allowedActions={allowedActions}
          hasVersions={hasVersions}
          onClose={() => setDetailsEntry(null)}
          onChange={reloadListing}
        />
      )}
      {dialog === 'folder' && <NewFolderDialog bucket={bucket} folder={folder} onClose={() => setDialog(null)} />}
      {dialog === 'rewind' && (
        <RewindDialog bucket={bucket} prefix={folder} onChange={reloadListing} onClose={() => setDialog(null)} />
      )}
      {dialog === 'settings' && (
        <Settings
          bucket={bucket}
          onClose={() => {
            setDialog(null);
            versioning.reload();
            permissions.reload();
            reloadListing();
          }}
        />
      )}
      {deletion !== null && (
        <DeleteDialog deletion={deletion} onConfirm={applyDeletion} onClose={() => setDeletion(null)} />
      )}
    </section>
  );
}

/** Only the list of all buckets has the user's permissions for the settings, so it is read on demand. */
function Settings({ bucket, onClose }: { readonly bucket: string; readonly onClose: () => void }): JSX.Element {
  const { value, error } = useRead(['settings-permissions'], listBuckets);
  const { may: allowedActions = [], quota } = value?.find(({ name }) => name === bucket) ?? {};
  if (allowedActions.length > 0)
    return (
      <BucketSettings
        bucket={bucket}
        allowedActions={allowedActions}
        showsQuota={quota !== undefined}
        onClose={onClose}
      />
    );
  return (
    <Dialog title={bucket} onClose={onClose} isSidePanel>
      <ErrorMessage text={error} />
      {error === '' && <p>{value === null ? 'Loading…' : 'You cannot change the settings of this bucket.'}</p>}
      {quota && <QuotaView bucket={bucket} />}
    </Dialog>
  );
}

export function Breadcrumbs({ bucket, folder }: { readonly bucket: string; readonly folder: string }): JSX.Element {
  const parts = folder.split('/').slice(0, -1);
  return (
    <nav aria-label="Breadcrumb">
      <h1 class="breadcrumbs">
        <a href="#/">Buckets</a>
        <a href={toFolderHash(bucket, '')} aria-current={parts.length === 0 ? 'page' : undefined}>
          {bucket}
        </a>
        {parts.map((part, i) => (
          <a
            key={i}
            href={toFolderHash(bucket, `${parts.slice(0, i + 1).join('/')}/`)}
            aria-current={i === parts.length - 1 ? 'page' : undefined}
          >
            {part}
          </a>
        ))}
      </h1>
    </nav>
  );
}

/** A folder is only a key prefix, so this navigates to it without storing anything. */
function NewFolderDialog({
  bucket,
  folder,
  onClose,
}: {
  readonly bucket: string;
  readonly folder: string;
  readonly onClose: () => void;
}): JSX.Element {
  const openFolder = (fields: FormData): Promise<void> => {
    const name = getFormValue(fields, 'name').replace(/^\/+|\/+$/g, '');
    if (name === '') return Promise.reject(new Error('Enter a folder name.'));
    onClose();
    location.hash = toFolderHash(bucket, `${folder}${name}/`);
    return Promise.resolve();
  };
  return (
    <Dialog title="Create folder" onClose={onClose}>
      <ActionForm action={openFolder} label="Create">
        <Field
          label="Folder name"
          name="name"
          required
          hint="The folder persists only after you upload an object to it."
        />
      </ActionForm>
    </Dialog>
  );
}
