/** Object details panel: preview, presigned URL, properties, tags, versions and rename. */
import type { JSX } from 'preact';
import { useContext, useEffect, useMemo, useState } from 'preact/hooks';
import { decodeHeaderText } from '../../src/common/domain/http/header-text.ts';
import { CreateShareLink } from '../../src/common/operations/console.ts';
import { api, ApiError, apiFetch, toObjectUrl, toResourcePath, toStepError } from './api.ts';
import { reloadReads, useChange, useRead } from './data.ts';
import { formatBytes, formatCount, formatDate, getBaseName } from './formats.ts';
import { showToast } from './toast.tsx';
import {
  copyObject,
  deleteObjects,
  getTags,
  restoreVersion,
  setTags,
  getObjectVersions,
  type Entry,
  type AllowedActions,
  type Tag,
  type Version,
} from './objects.ts';
import { ActionForm, CopyField, Dialog, Field, ErrorMessage, IsTemporary, getFormValue } from './widgets.tsx';

interface DetailsProps {
  readonly bucket: string;
  readonly entry: Entry;
  readonly allowedActions: AllowedActions;
  readonly hasVersions: boolean;
  readonly onClose: () => void;
  readonly onChange: () => void;
}

/** Longer text is truncated in the preview; a larger PDF is not previewed. */
const MAX_TEXT_PREVIEW_BYTES = 256 * 1024;
const MAX_PDF_PREVIEW_BYTES = 64 * 2 ** 20;
const PDF_DEADLINE_MS = 300_000;
const TEXT_TYPE = /^text\/|[/+](?:json|xml|yaml|toml|javascript|x-sh|sql)\b/;
const TEXT_EXTENSION = /\.(?:txt|md|log|csv|json|ya?ml|toml|ini|conf|xml|html?|css|[jt]sx?|py|go|rs|sh|sql)$/i;

export function ObjectDetails({
  bucket,
  entry,
  allowedActions,
  hasVersions,
  onClose,
  onChange,
}: DetailsProps): JSX.Element {
  const { key } = entry;
  const mayWrite = allowedActions.includes('s3:PutObject');
  const path = toObjectUrl(bucket, key);
  const [restoreCount, setRestoreCount] = useState(0);
  const head = useRead(
    ['head', path, restoreCount],
    async (signal) => (await apiFetch(path, { method: 'HEAD', signal })).headers,
  );
  const onRestore = (): void => {
    setRestoreCount((count) => count + 1);
    reloadReads(['tags']);
    onChange();
  };
  const rename = async (fields: FormData): Promise<void> => {
    const name = getFormValue(fields, 'name');
    const newKey = key.slice(0, key.length - getBaseName(key).length) + name;
    if (name.split('/').includes('')) throw new Error('A name cannot start or end with a slash, or have two in a row.');
    if (newKey === key) return;
    const shownEtag = head.value?.get('etag') ?? entry.etag;
    const etag = await copyObject(bucket, key, newKey, { shownEtag }).catch((error: unknown) => {
      onChange();
      throw error instanceof ApiError && error.status === 412 ? new Error(`“${name}” already exists.`) : error;
    });
    await deleteObjects(bucket, [{ key, conditions: { ETag: etag } }]).catch((error: unknown) => {
      onChange();
      throw toStepError(`Copied to “${name}”`, 'deleting the original', error);
    });
    showToast(`Renamed to “${name}”.`);
    onChange();
  };
  return (
    <Dialog title={getBaseName(key)} onClose={onClose} isSidePanel>
      <ErrorMessage text={head.error} />
      {/* A user who cannot read the object could share only a URL that does not work. */}
      {head.value !== null && (
        <>
          <Preview path={path} name={getBaseName(key)} headers={head.value} />
          <div class="actions">
            <a class="button primary" href={path} download={getBaseName(key)}>
              Download
            </a>
          </div>
          <Share bucket={bucket} objectKey={key} />
          <Properties headers={head.value} />
        </>
      )}
      <Tags bucket={bucket} objectKey={key} mayEdit={allowedActions.includes('s3:PutObjectTagging')} />
      {hasVersions && <Versions bucket={bucket} objectKey={key} mayWrite={mayWrite} onChange={onRestore} />}
      {mayWrite && allowedActions.includes('s3:DeleteObject') && (
        <details>
          <summary>Rename</summary>
          <ActionForm action={rename} onDone={onClose} label="Rename">
            <Field label="New name" name="name" defaultValue={getBaseName(key)} required />
          </ActionForm>
        </details>
      )}
    </Dialog>
  );
}

/** Untrusted content must not run scripts in the console's origin, so HTML and other markup is shown as plain text. */
function Preview({
  path,
  name,
  headers,
}: {
  readonly path: string;
  readonly name: string;
  readonly headers: Headers;
}): JSX.Element | null {
  const type = headers.get('content-type') ?? '';
  const size = Number(headers.get('content-length') ?? Infinity);
  // The node ignores the parameter. Without it, the browser would reuse the image of a replaced version.
  const url = `${path}?etag=${encodeURIComponent(headers.get('etag') ?? '')}`;
  if (type.startsWith('image/')) return <img class="preview" src={url} alt={name} />;
  if (type.startsWith('video/')) return <video class="preview" src={url} controls preload="metadata" />;
  if (type.startsWith('audio/')) return <audio class="preview" src={url} controls preload="metadata" />;
  if (type === 'application/pdf' && size <= MAX_PDF_PREVIEW_BYTES) return <PdfPreview path={url} name={name} />;
  if (TEXT_TYPE.test(type) || TEXT_EXTENSION.test(name)) return <TextPreview path={url} size={size} />;
  return null;
}

function TextPreview({ path, size }: { readonly path: string; readonly size: number }): JSX.Element {
  const isTruncated = size > MAX_TEXT_PREVIEW_BYTES;
  const headers: HeadersInit = isTruncated ? { range: `bytes=0-${MAX_TEXT_PREVIEW_BYTES - 1}` } : {};
  const { value, error } = useRead(['text', path], async (signal) =>
    (await apiFetch(path, { headers, signal })).text(),
  );
  return (
    <>
      <ErrorMessage text={error} />
      {value !== null && (
        <pre class="preview" tabIndex={0} aria-label="Object preview">
          {value}
          {isTruncated ? '\n…' : ''}
        </pre>
      )}
    </>
  );
}

function PdfPreview({ path, name }: { readonly path: string; readonly name: string }): JSX.Element | null {
  const load = async (signal: AbortSignal): Promise<Blob> => await (await apiFetch(path, { signal })).blob();
  const { value, error } = useRead(['pdf', path], load, { deadlineMs: PDF_DEADLINE_MS });
  // Force the MIME type so that the browser never renders the content as HTML.
  const url = useMemo(
    () => (value === null ? '' : URL.createObjectURL(new Blob([value], { type: 'application/pdf' }))),
    [value],
  );
  useEffect(() => () => URL.revokeObjectURL(url), [url]);
  return url === '' ? <ErrorMessage text={error} /> : <iframe class="preview" src={url} title={name} />;
}

const EXPIRY_OPTIONS = [
  ['1 hour', 3600],
  ['1 day', 24 * 3600],
  ['7 days', 7 * 24 * 3600],
] as const;
/** With single sign-on, a URL cannot outlive the session, which lasts 12 hours at most. */
const TEMPORARY_EXPIRY_OPTIONS = [
  ['10 minutes', 600],
  ['1 hour', 3600],
] as const;

function Share({ bucket, objectKey }: { readonly bucket: string; readonly objectKey: string }): JSX.Element {
  const options = useContext(IsTemporary) ? TEMPORARY_EXPIRY_OPTIONS : EXPIRY_OPTIONS;
  const [url, setUrl] = useState('');
  const createUrl = async (fields: FormData): Promise<void> => {
    setUrl('');
    const path = toResourcePath(bucket, objectKey);
    const link = await api.call(CreateShareLink, { body: { path, seconds: Number(fields.get('seconds')) } });
    setUrl(link.url);
  };
  return (
    <details>
      <summary>Share with a presigned URL</summary>
      <ActionForm action={createUrl} label="Create presigned URL">
        <label class="field">
          <span>Anyone with the URL can download this object for</span>
          <select name="seconds" onChange={() => setUrl('')}>
            {options.map(([label, seconds]) => (
              <option key={seconds} value={seconds}>
                {label}
              </option>
            ))}
          </select>
        </label>
      </ActionForm>
      {url !== '' && <CopyField label="Presigned URL" text={url} />}
      {url !== '' && !url.includes('?') && (
        <p class="muted">Authentication is disabled, so this URL does not expire.</p>
      )}
    </details>
  );
}

function Properties({ headers }: { readonly headers: Headers }): JSX.Element {
  const size = headers.get('content-length');
  const contentType = headers.get('content-type');
  const userMetadata = [...headers].filter(([name]) => name.startsWith('x-amz-meta-'));
  const rows: readonly (readonly [string, string | null])[] = [
    ['Size', size && `${formatBytes(Number(size))} (${formatCount(Number(size), 'byte')})`],
    ['Last modified', formatDate(headers.get('last-modified') ?? '')],
    ['Content type', contentType && decodeHeaderText(contentType)],
    ['ETag', headers.get('etag')?.replaceAll('"', '') ?? null],
    ['Version ID', headers.get('x-amz-version-id')],
    ['Server-side encryption', headers.get('x-amz-server-side-encryption')],
    ['Retain until', headers.get('x-amz-object-lock-retain-until-date')],
    ...userMetadata.map(([name, value]) => [name.slice('x-amz-meta-'.length), decodeHeaderText(value)] as const),
  ];
  return (
    <details open>
      <summary>Properties</summary>
      <dl>
        {rows
          .filter(([, value]) => value !== null)
          .map(([name, value]) => (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </div>
          ))}
      </dl>
    </details>
  );
}

function Tags({
  bucket,
  objectKey,
  mayEdit,
}: {
  readonly bucket: string;
  readonly objectKey: string;
  readonly mayEdit: boolean;
}): JSX.Element {
  const { value, error, reload } = useRead(['tags', bucket, objectKey], (signal) => getTags(bucket, objectKey, signal));
  const tags = value ?? [];
  /** Only an addition clears the form. A reload must leave its draft and its error. */
  const [addedCount, setAddedCount] = useState(0);
  const save = async (next: readonly Tag[]): Promise<void> => {
    // PutObjectTagging replaces all tags, so check that no other client has changed them since they were loaded.
    if (JSON.stringify(await getTags(bucket, objectKey)) !== JSON.stringify(value)) {
      reload();
      throw new Error('Nothing was saved: the tags have changed since they were loaded. Try again.');
    }
    await setTags(bucket, objectKey, next);
    reload();
  };
  const remove = useChange((name: string) => save(tags.filter(([tagKey]) => tagKey !== name)));
  const add = async (fields: FormData): Promise<void> => {
    const name = getFormValue(fields, 'tag');
    await save([...tags.filter(([tagKey]) => tagKey !== name), [name, getFormValue(fields, 'value')]]);
  };
  return (
    <details>
      <summary>Tags{tags.length === 0 ? '' : ` (${tags.length})`}</summary>
      <ErrorMessage text={error} />
      <ul class="tags">
        {tags.map(([name, text]) => (
          <li key={name}>
            {name}: {text}
            {mayEdit && (
              <button
                type="button"
                class="plain"
                aria-label={`Remove tag ${name}`}
                disabled={remove.isRunning}
                onClick={() => remove.run(name)}
              >
                ×
              </button>
            )}
          </li>
        ))}
      </ul>
      {/* Saving replaces all tags, so the existing ones must have loaded. */}
      {mayEdit && value !== null && (
        <ActionForm key={addedCount} action={add} label="Add" onDone={() => setAddedCount(addedCount + 1)}>
          <div class="pair">
            <Field label="Key" name="tag" required maxLength={128} />
            <Field label="Value" name="value" maxLength={256} />
          </div>
        </ActionForm>
      )}
    </details>
  );
}

function Versions({
  bucket,
  objectKey,
  mayWrite,
  onChange,
}: {
  readonly bucket: string;
  readonly objectKey: string;
  readonly mayWrite: boolean;
  readonly onChange: () => void;
}): JSX.Element {
  const { value, error, reload } = useRead(['versions', bucket, objectKey], (signal) =>
    getObjectVersions(bucket, objectKey, signal),
  );
  const restore = useChange(async (id: string) => {
    await restoreVersion(bucket, objectKey, id);
    showToast('Version restored.');
    reload();
    onChange();
  });
  const path = toObjectUrl(bucket, objectKey);
  const renderRow = ({ id, isLatest, isDeleteMarker, size, modified }: Version): JSX.Element => (
    <li key={id}>
      <span>
        {new Date(modified).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'medium' })}
        <small>{isDeleteMarker ? 'Delete marker' : `${formatBytes(size)}${isLatest ? ', current version' : ''}`}</small>
        <small>ID {id}</small>
      </span>
      {!isDeleteMarker && (
        <a href={`${path}?versionId=${encodeURIComponent(id)}`} download={getBaseName(objectKey)}>
          Download
        </a>
      )}
      {!isDeleteMarker && !isLatest && mayWrite && (
        <button type="button" disabled={restore.isRunning} onClick={() => restore.run(id)}>
          Restore
        </button>
      )}
    </li>
  );
  return (
    <details>
      <summary>Versions</summary>
      <ErrorMessage text={error} />
      <ul class="versions">{(value ?? []).map(renderRow)}</ul>
    </details>
  );
}
