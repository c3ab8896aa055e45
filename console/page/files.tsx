/** One folder of a bucket: look, find, upload, download, delete. */
import type { JSX } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import { objectPath } from './api.ts';
import { FileDetails } from './file-details.tsx';
import { FileGrid } from './file-grid.tsx';
import { countText, nameOf } from './formats.ts';
import { useListing, type Order } from './listing.ts';
import { tell, tellFailure } from './notes.tsx';
import { deleteObjects, getVersioning, listEntries, rightsIn, type Entry } from './objects.ts';
import { filesOf, Upload, type Uploads } from './uploads.ts';
import { ActionForm, Dialog, Field, Icon, Trouble, useAnswer, textOf } from './widgets.tsx';

/** Milliseconds after the last letter of a search. */
const FIND_MS = 250;

export const filesHash = (bucket: string, folder: string, view: 'files' | 'deleted' = 'files'): string =>
  `#/${view}/${[bucket, ...folder.split('/')].map(encodeURIComponent).join('/')}`;

export function Files({
  bucket,
  folder,
  uploads,
}: {
  readonly bucket: string;
  readonly folder: string;
  readonly uploads: Uploads;
}): JSX.Element {
  const [order, setOrder] = useState<Order>('name');
  const [isDown, setDown] = useState(false);
  const [text, setText] = useState('');
  const [find, setFind] = useState('');
  const [selected, setSelected] = useState<ReadonlySet<string>>(new Set());
  const [opened, setOpened] = useState<Entry | null>(null);
  const [asks, setAsks] = useState<'folder' | 'delete' | null>(null);
  const [isDropping, setDropping] = useState(false);
  const picker = useRef<HTMLInputElement>(null);
  const listing = useListing(listEntries, bucket, folder, find, order, isDown);
  const { entries, isWhole, error } = listing;
  const versioning = useAnswer(() => getVersioning(bucket), [bucket]);
  const keepsVersions = versioning.value === 'Enabled';
  const hasVersions = keepsVersions || versioning.value === 'Suspended';
  const rights = useAnswer(() => rightsIn(bucket, folder), [bucket, folder]);
  const may = rights.value ?? [];
  const mayWrite = may.includes('s3:PutObject');

  useEffect(() => {
    const timer = setTimeout(() => setFind(text), FIND_MS);
    return () => clearTimeout(timer);
  }, [text]);
  useEffect(() => {
    setText('');
    setFind('');
    setSelected(new Set());
  }, [bucket, folder]);
  useEffect(() => {
    uploads.onDone = ({ bucket: at, key, file }) => {
      if (at !== bucket || !key.startsWith(folder)) return;
      const slash = key.indexOf('/', folder.length);
      const isFolder = slash >= 0;
      const modified = isFolder ? '' : new Date().toISOString();
      listing.add({ key: isFolder ? key.slice(0, slash + 1) : key, isFolder, size: file.size, modified });
    };
  });

  const add = (files: readonly (readonly [path: string, file: File])[]): void =>
    uploads.add(files.map(([path, file]) => new Upload(bucket, folder + path, file)));
  const onDrop = (event: DragEvent): void => {
    event.preventDefault();
    setDropping(false);
    if (event.dataTransfer !== null && mayWrite) filesOf(event.dataTransfer.items).then(add, tellFailure);
  };
  const open = (entry: Entry): void => {
    if (entry.isFolder) location.hash = filesHash(bucket, entry.key);
    else setOpened(entry);
  };
  const chosen = entries.filter(({ key }) => selected.has(key));

  const remove = async (): Promise<void> => {
    const keys: string[] = [];
    const { signal } = new AbortController();
    for (const { key, isFolder } of chosen) {
      if (!isFolder) keys.push(key);
      else for await (const page of listEntries(bucket, key, signal, true)) keys.push(...page.map((one) => one.key));
    }
    setAsks(null);
    const objects = keys.map((key) => ({ key }));
    try {
      const deleted = await deleteObjects(bucket, objects);
      // By the time of an undo, the ID "null" may belong to a new object.
      const markers = deleted.flatMap(({ key, marker }) =>
        marker === null || marker === 'null' ? [] : [{ key, versionId: marker }],
      );
      const undo = async (): Promise<void> => {
        await deleteObjects(bucket, markers);
        listing.reload();
      };
      listing.remove(chosen.map(({ key }) => key));
      tell(`${countText(deleted.length, 'file')} deleted.`, markers.length === 0 ? null : undo);
    } catch (failure) {
      listing.reload();
      throw failure;
    } finally {
      setSelected(new Set());
    }
  };
  const askOrRemove = (): void => {
    if (chosen.length === 0 || !may.includes('s3:DeleteObject')) return;
    if (!keepsVersions) return setAsks('delete');
    // Skip the confirmation only if the delete can still be undone: versioning may have been suspended since loading.
    getVersioning(bucket)
      .then(async (status) => {
        if (status === 'Enabled') return await remove();
        versioning.reload();
        setAsks('delete');
      })
      .catch(tellFailure);
  };
  const download = (): void => {
    for (const { key, isFolder } of chosen) {
      if (isFolder) continue;
      Object.assign(document.createElement('a'), { href: objectPath(bucket, key), download: nameOf(key) }).click();
    }
  };
  const sorter = (name: Order, label: string): JSX.Element => (
    <button
      type="button"
      class={`plain sorts ${name}`}
      aria-pressed={order === name}
      onClick={() => {
        setDown(order === name && !isDown);
        setOrder(name);
      }}
    >
      {label}
      {order === name ? (isDown ? ' ↓' : ' ↑') : ''}
    </button>
  );

  return (
    <section
      class={`files${isDropping ? ' dropping' : ''}`}
      aria-label={`Files in ${bucket}/${folder}`}
      onDragOver={(event) => {
        event.preventDefault();
        setDropping(mayWrite);
      }}
      onDragLeave={(event) => {
        if (event.target === event.currentTarget) setDropping(false);
      }}
      onDrop={onDrop}
    >
      <Path bucket={bucket} folder={folder} />
      <div class="tools">
        <input
          type="search"
          aria-label="Find names that begin with"
          placeholder="Find by beginning of the name"
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
        />
        {chosen.length === 0 ? (
          mayWrite && (
            <>
              <button type="button" onClick={() => setAsks('folder')}>
                New folder
              </button>
              <button type="button" class="primary" onClick={() => picker.current?.click()}>
                <Icon name="upload" /> Upload
              </button>
            </>
          )
        ) : (
          <>
            <span class="dim">{countText(chosen.length, 'selected', 'selected')}</span>
            <button type="button" onClick={download} disabled={chosen.every(({ isFolder }) => isFolder)}>
              Download
            </button>
            {may.includes('s3:DeleteObject') && (
              <button type="button" class="danger" onClick={askOrRemove}>
                Delete
              </button>
            )}
          </>
        )}
        <input
          ref={picker}
          type="file"
          multiple
          hidden
          aria-label="Files to upload"
          onChange={({ currentTarget }) => {
            add([...(currentTarget.files ?? [])].map((file) => [file.name, file] as const));
            currentTarget.value = '';
          }}
        />
      </div>
      <Trouble text={error || rights.error} />
      <div class="head">
        {sorter('name', 'Name')}
        {sorter('size', 'Size')}
        {sorter('modified', 'Changed')}
      </div>
      <FileGrid
        key={`${bucket}/${folder}`}
        folder={folder}
        entries={entries}
        selected={selected}
        onSelect={setSelected}
        onOpen={open}
        onDelete={askOrRemove}
      />
      {entries.length === 0 && isWhole && error === '' && (
        <p class="empty">
          {find === '' ? `Nothing is here yet.${mayWrite ? ' Drop files to upload them.' : ''}` : 'No name begins so.'}
        </p>
      )}
      <p class="dim count" aria-live="polite">
        {isWhole ? countText(entries.length, 'entry', 'entries') : `${entries.length.toLocaleString()} so far …`}
      </p>
      {hasVersions && <a href={filesHash(bucket, folder, 'deleted')}>Show deleted files</a>}
      {opened !== null && (
        <FileDetails
          bucket={bucket}
          entry={opened}
          may={may}
          keepsVersions={hasVersions}
          onClose={() => setOpened(null)}
          onChange={listing.reload}
        />
      )}
      {asks === 'folder' && <NewFolder bucket={bucket} folder={folder} onClose={() => setAsks(null)} />}
      {asks === 'delete' && (
        <Dialog title="Delete" onClose={() => setAsks(null)}>
          <ActionForm action={remove} label="Delete for good" isDanger>
            <p>
              {chosen.length === 1 ? nameOf(chosen[0]?.key ?? '') : countText(chosen.length, 'entry', 'entries')} will
              be gone, with everything in folders. This bucket keeps no versions, so it can't be undone.
            </p>
          </ActionForm>
        </Dialog>
      )}
    </section>
  );
}

export function Path({ bucket, folder }: { readonly bucket: string; readonly folder: string }): JSX.Element {
  const parts = folder.split('/').slice(0, -1);
  return (
    <nav aria-label="Folders">
      <h1 class="path">
        <a href="#/">Buckets</a>
        <a href={filesHash(bucket, '')} aria-current={parts.length === 0 ? 'page' : undefined}>
          {bucket}
        </a>
        {parts.map((part, i) => (
          <a
            key={i}
            href={filesHash(bucket, `${parts.slice(0, i + 1).join('/')}/`)}
            aria-current={i === parts.length - 1 ? 'page' : undefined}
          >
            {part}
          </a>
        ))}
      </h1>
    </nav>
  );
}

/** A folder is there as soon as a file is in it, so an empty one needs nothing to be stored. */
function NewFolder({
  bucket,
  folder,
  onClose,
}: {
  readonly bucket: string;
  readonly folder: string;
  readonly onClose: () => void;
}): JSX.Element {
  const go = (fields: FormData): Promise<void> => {
    const name = textOf(fields, 'name').replace(/^\/+|\/+$/g, '');
    if (name === '') return Promise.reject(new Error('It needs a name.'));
    onClose();
    location.hash = filesHash(bucket, `${folder}${name}/`);
    return Promise.resolve();
  };
  return (
    <Dialog title="New folder" onClose={onClose}>
      <ActionForm action={go} label="Open it">
        <Field label="Name" name="name" required hint="It stays once a file is in it." />
      </ActionForm>
    </Dialog>
  );
}
