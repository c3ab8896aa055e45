/** Object details panel: preview, presigned URL, properties, tags, versions and rename. */
import type { JSX } from 'preact';
import { useContext, useEffect, useState } from 'preact/hooks';
import { decodeHeaderText } from '../../src/common/domain/http/header-text.ts';
import { CreateShareLink } from '../../src/common/operations/console.ts';
import { api, apiFetch, toObjectUrl, toResourcePath } from './api.ts';
import { formatBytes, formatDate, getBaseName } from './formats.ts';
import { showToast, showErrorToast } from './toast.tsx';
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
import {
  ActionForm,
  CopyField,
  Dialog,
  Field,
  ErrorMessage,
  IsTemporary,
  useRequest,
  getFormValue,
} from './widgets.tsx';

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
  const headResponse = useRequest(async () => (await apiFetch(path, { method: 'HEAD' })).headers, [path]);
  const rename = async (fields: FormData): Promise<void> => {
    const name = getFormValue(fields, 'name');
    const newKey = key.slice(0, key.length - getBaseName(key).length) + name;
    if (name === '' || newKey === key) return;
    const etag = await copyObject(bucket, key, newKey);
    await deleteObjects(bucket, [{ key, conditions: { ETag: etag } }]);
    showToast(`Renamed to “${name}”.`);
    onClose();
    onChange();
  };
  return (
    <Dialog title={getBaseName(key)} onClose={onClose} isSidePanel>
      <ErrorMessage text={headResponse.error} />
      {headResponse.value !== null && (
        <Preview path={path} entry={entry} type={headResponse.value.get('content-type') ?? ''} />
      )}
      <div class="actions">
        <a class="button primary" href={path} download={getBaseName(key)}>
          Download
        </a>
      </div>
      <Share bucket={bucket} objectKey={key} />
      {headResponse.value !== null && <Properties entry={entry} headers={headResponse.value} />}
      <Tags bucket={bucket} objectKey={key} mayEdit={allowedActions.includes('s3:PutObjectTagging')} />
      {hasVersions && <Versions bucket={bucket} objectKey={key} mayWrite={mayWrite} onChange={onChange} />}
      {mayWrite && allowedActions.includes('s3:DeleteObject') && (
        <details>
          <summary>Rename</summary>
          <ActionForm action={rename} label="Rename">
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
  entry,
  type,
}: {
  readonly path: string;
  readonly entry: Entry;
  readonly type: string;
}): JSX.Element | null {
  const name = getBaseName(entry.key);
  if (type.startsWith('image/')) return <img class="preview" src={path} alt={name} />;
  if (type.startsWith('video/')) return <video class="preview" src={path} controls preload="metadata" />;
  if (type.startsWith('audio/')) return <audio class="preview" src={path} controls preload="metadata" />;
  if (type === 'application/pdf' && entry.size <= MAX_PDF_PREVIEW_BYTES) return <PdfPreview path={path} name={name} />;
  if (TEXT_TYPE.test(type) || TEXT_EXTENSION.test(name)) return <TextPreview path={path} size={entry.size} />;
  return null;
}

function TextPreview({ path, size }: { readonly path: string; readonly size: number }): JSX.Element {
  const isTruncated = size > MAX_TEXT_PREVIEW_BYTES;
  const headers: HeadersInit = isTruncated ? { range: `bytes=0-${MAX_TEXT_PREVIEW_BYTES - 1}` } : {};
  const { value, error } = useRequest(async () => await (await apiFetch(path, { headers })).text(), [path]);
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
  const [url, setUrl] = useState('');
  useEffect(() => {
    let blobUrl = '';
    const load = async (): Promise<void> => {
      const bytes = await (await apiFetch(path)).blob();
      // Force the MIME type so that the browser never renders the content as HTML.
      blobUrl = URL.createObjectURL(new Blob([bytes], { type: 'application/pdf' }));
      setUrl(blobUrl);
    };
    load().catch(showErrorToast);
    return () => URL.revokeObjectURL(blobUrl);
  }, [path]);
  return url === '' ? null : <iframe class="preview" src={url} title={name} />;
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
          <select name="seconds">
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

function Properties({ entry, headers }: { readonly entry: Entry; readonly headers: Headers }): JSX.Element {
  const contentType = headers.get('content-type');
  const userMetadata = [...headers].filter(([name]) => name.startsWith('x-amz-meta-'));
  const rows: readonly (readonly [string, string | null])[] = [
    ['Size', `${formatBytes(entry.size)} (${entry.size.toLocaleString()} bytes)`],
    ['Last modified', formatDate(entry.modified)],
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
  const { value, error, reload } = useRequest(() => getTags(bucket, objectKey), [bucket, objectKey]);
  const tags = value ?? [];
  const save = async (next: readonly Tag[]): Promise<void> => {
    // PutObjectTagging replaces all tags, so check that no other client has changed them since they were loaded.
    if (JSON.stringify(await getTags(bucket, objectKey)) !== JSON.stringify(value)) {
      reload();
      throw new Error('Nothing was saved: the tags have changed since they were loaded. Try again.');
    }
    await setTags(bucket, objectKey, next);
    reload();
  };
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
                onClick={() => {
                  save(tags.filter(([tagKey]) => tagKey !== name)).catch(showErrorToast);
                }}
              >
                ×
              </button>
            )}
          </li>
        ))}
      </ul>
      {/* Saving replaces all tags, so the existing ones must have loaded. */}
      {mayEdit && value !== null && (
        <ActionForm key={tags.length} action={add} label="Add">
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
  const { value, error, reload } = useRequest(() => getObjectVersions(bucket, objectKey), [bucket, objectKey]);
  const runAction = (action: Promise<unknown>, text: string): void => {
    action
      .then(() => {
        showToast(text);
        reload();
        onChange();
      })
      .catch(showErrorToast);
  };
  const path = toObjectUrl(bucket, objectKey);
  const renderRow = ({ id, isLatest, isDeleteMarker, size, modified }: Version): JSX.Element => (
    <li key={id}>
      <span>
        {formatDate(modified)}
        <small>{isDeleteMarker ? 'Delete marker' : `${formatBytes(size)}${isLatest ? ', current version' : ''}`}</small>
      </span>
      {!isDeleteMarker && (
        <a href={`${path}?versionId=${encodeURIComponent(id)}`} download={getBaseName(objectKey)}>
          Download
        </a>
      )}
      {!isDeleteMarker && !isLatest && mayWrite && (
        <button type="button" onClick={() => runAction(restoreVersion(bucket, objectKey, id), 'Version restored.')}>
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
