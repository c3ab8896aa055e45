/** One file: how it looks, what is known of it, its tags and versions, and a link for others. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { ask, objectPath, resourcePath, sendJson } from './api.ts';
import { bytesText, dateText, nameOf } from './formats.ts';
import { tell, tellFailure } from './notes.tsx';
import {
  copyObject,
  deleteObjects,
  getTags,
  restoreVersion,
  setTags,
  versionsOf,
  type Entry,
  type Rights,
  type Tag,
  type Version,
} from './objects.ts';
import { ActionForm, CopyText, Dialog, Field, Trouble, useAnswer, textOf } from './widgets.tsx';

interface DetailsProps {
  readonly bucket: string;
  readonly entry: Entry;
  readonly may: Rights;
  readonly keepsVersions: boolean;
  readonly onClose: () => void;
  readonly onChange: () => void;
}

/** Bytes of a text that are shown, and of a PDF. */
const TEXT_BYTES_MAX = 256 * 1024;
const PDF_BYTES_MAX = 64 * 2 ** 20;
const TEXT_TYPE = /^text\/|[/+](?:json|xml|yaml|toml|javascript|x-sh|sql)\b/;
const TEXT_NAME = /\.(?:txt|md|log|csv|json|ya?ml|toml|ini|conf|xml|html?|css|[jt]sx?|py|go|rs|sh|sql)$/i;

export function FileDetails({ bucket, entry, may, keepsVersions, onClose, onChange }: DetailsProps): JSX.Element {
  const { key } = entry;
  const mayWrite = may.includes('s3:PutObject');
  const path = objectPath(bucket, key);
  const head = useAnswer(async () => (await ask(path, { method: 'HEAD' })).headers, [path]);
  const rename = async (fields: FormData): Promise<void> => {
    const name = textOf(fields, 'name');
    const to = key.slice(0, key.length - nameOf(key).length) + name;
    if (name === '' || to === key) return;
    const etag = await copyObject(bucket, key, to);
    await deleteObjects(bucket, [{ key, conditions: { ETag: etag } }]);
    tell(`Renamed to “${name}”.`);
    onClose();
    onChange();
  };
  return (
    <Dialog title={nameOf(key)} onClose={onClose} side>
      <Trouble text={head.error} />
      {head.value !== null && <Preview path={path} entry={entry} type={head.value.get('content-type') ?? ''} />}
      <div class="actions">
        <a class="button primary" href={path} download={nameOf(key)}>
          Download
        </a>
      </div>
      <Share bucket={bucket} entryKey={key} />
      {head.value !== null && <Properties entry={entry} headers={head.value} />}
      <Tags bucket={bucket} entryKey={key} mayChange={may.includes('s3:PutObjectTagging')} />
      {keepsVersions && <Versions bucket={bucket} entryKey={key} mayWrite={mayWrite} onChange={onChange} />}
      {mayWrite && may.includes('s3:DeleteObject') && (
        <details>
          <summary>Rename</summary>
          <ActionForm action={rename} label="Rename">
            <Field label="New name" name="name" defaultValue={nameOf(key)} required />
          </ActionForm>
        </details>
      )}
    </Dialog>
  );
}

/** Files can't act as this page: pictures run no scripts, and anything else is shown as text. */
function Preview({
  path,
  entry,
  type,
}: {
  readonly path: string;
  readonly entry: Entry;
  readonly type: string;
}): JSX.Element | null {
  const name = nameOf(entry.key);
  if (type.startsWith('image/')) return <img class="preview" src={path} alt={name} />;
  if (type.startsWith('video/')) return <video class="preview" src={path} controls preload="metadata" />;
  if (type.startsWith('audio/')) return <audio class="preview" src={path} controls preload="metadata" />;
  if (type === 'application/pdf' && entry.size <= PDF_BYTES_MAX) return <PdfPreview path={path} name={name} />;
  if (TEXT_TYPE.test(type) || TEXT_NAME.test(name)) return <TextPreview path={path} size={entry.size} />;
  return null;
}

function TextPreview({ path, size }: { readonly path: string; readonly size: number }): JSX.Element {
  const isCut = size > TEXT_BYTES_MAX;
  const headers: HeadersInit = isCut ? { range: `bytes=0-${TEXT_BYTES_MAX - 1}` } : {};
  const { value, error } = useAnswer(async () => await (await ask(path, { headers })).text(), [path]);
  return (
    <>
      <Trouble text={error} />
      {value !== null && (
        <pre class="preview" tabIndex={0} aria-label="Text of the file">
          {value}
          {isCut ? '\n…' : ''}
        </pre>
      )}
    </>
  );
}

function PdfPreview({ path, name }: { readonly path: string; readonly name: string }): JSX.Element | null {
  const [url, setUrl] = useState('');
  useEffect(() => {
    let made = '';
    const load = async (): Promise<void> => {
      const bytes = await (await ask(path)).blob();
      // Whatever is in it: the browser takes it for a PDF and nothing else.
      made = URL.createObjectURL(new Blob([bytes], { type: 'application/pdf' }));
      setUrl(made);
    };
    load().catch(tellFailure);
    return () => URL.revokeObjectURL(made);
  }, [path]);
  return url === '' ? null : <iframe class="preview" src={url} title={name} />;
}

const SPANS = [
  ['An hour', 3600],
  ['A day', 24 * 3600],
  ['A week', 7 * 24 * 3600],
] as const;

function Share({ bucket, entryKey }: { readonly bucket: string; readonly entryKey: string }): JSX.Element {
  const [url, setUrl] = useState('');
  const make = async (fields: FormData): Promise<void> => {
    const path = resourcePath(bucket, entryKey);
    const made = await sendJson<{ readonly url: string }>('POST', '/links', {
      path,
      seconds: Number(fields.get('seconds')),
    });
    setUrl(made.url);
  };
  return (
    <details>
      <summary>Share by a link</summary>
      <ActionForm action={make} label="Make a link">
        <label class="field">
          <span>Whoever has the link can read this file for</span>
          <select name="seconds">
            {SPANS.map(([label, seconds]) => (
              <option key={seconds} value={seconds}>
                {label.toLowerCase()}
              </option>
            ))}
          </select>
        </label>
      </ActionForm>
      {url !== '' && <CopyText label="Link" text={url} />}
      {url !== '' && !url.includes('?') && <p class="dim">This ring is open to everybody, so the link does not end.</p>}
    </details>
  );
}

function Properties({ entry, headers }: { readonly entry: Entry; readonly headers: Headers }): JSX.Element {
  const own = [...headers].filter(([name]) => name.startsWith('x-amz-meta-'));
  const rows: readonly (readonly [string, string | null])[] = [
    ['Size', `${bytesText(entry.size)} (${entry.size.toLocaleString()} bytes)`],
    ['Changed', dateText(entry.modified)],
    ['Type', headers.get('content-type')],
    ['ETag', headers.get('etag')?.replaceAll('"', '') ?? null],
    ['Version', headers.get('x-amz-version-id')],
    ['Encrypted', headers.get('x-amz-server-side-encryption')],
    ['Locked until', headers.get('x-amz-object-lock-retain-until-date')],
    ...own.map(([name, value]) => [name.slice('x-amz-meta-'.length), value] as const),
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
  entryKey,
  mayChange,
}: {
  readonly bucket: string;
  readonly entryKey: string;
  readonly mayChange: boolean;
}): JSX.Element {
  const { value, error, reload } = useAnswer(() => getTags(bucket, entryKey), [bucket, entryKey]);
  const tags = value ?? [];
  const save = async (next: readonly Tag[]): Promise<void> => {
    // PutObjectTagging replaces all tags, including any that this page has not loaded.
    if (JSON.stringify(await getTags(bucket, entryKey)) !== JSON.stringify(value)) {
      reload();
      throw new Error('Nothing was saved: the tags have changed since they were loaded. Try again.');
    }
    await setTags(bucket, entryKey, next);
    reload();
  };
  const add = async (fields: FormData): Promise<void> => {
    const name = textOf(fields, 'tag');
    await save([...tags.filter(([known]) => known !== name), [name, textOf(fields, 'value')]]);
  };
  return (
    <details>
      <summary>Tags{tags.length === 0 ? '' : ` (${tags.length})`}</summary>
      <Trouble text={error} />
      <ul class="tags">
        {tags.map(([name, text]) => (
          <li key={name}>
            {name}: {text}
            {mayChange && (
              <button
                type="button"
                class="plain"
                aria-label={`Remove the tag ${name}`}
                onClick={() => {
                  save(tags.filter(([known]) => known !== name)).catch(tellFailure);
                }}
              >
                ×
              </button>
            )}
          </li>
        ))}
      </ul>
      {/* Saving replaces all tags, so the existing ones must have loaded. */}
      {mayChange && value !== null && (
        <ActionForm key={tags.length} action={add} label="Add">
          <div class="pair">
            <Field label="Tag" name="tag" required maxLength={128} />
            <Field label="Value" name="value" maxLength={256} />
          </div>
        </ActionForm>
      )}
    </details>
  );
}

function Versions({
  bucket,
  entryKey,
  mayWrite,
  onChange,
}: {
  readonly bucket: string;
  readonly entryKey: string;
  readonly mayWrite: boolean;
  readonly onChange: () => void;
}): JSX.Element {
  const { value, error, reload } = useAnswer(() => versionsOf(bucket, entryKey), [bucket, entryKey]);
  const act = (action: Promise<unknown>, text: string): void => {
    action
      .then(() => {
        tell(text);
        reload();
        onChange();
      })
      .catch(tellFailure);
  };
  const path = objectPath(bucket, entryKey);
  const row = ({ id, isLatest, isMarker, size, modified }: Version): JSX.Element => (
    <li key={id}>
      <span>
        {dateText(modified)}
        <small>{isMarker ? 'deleted' : `${bytesText(size)}${isLatest ? ', the present one' : ''}`}</small>
      </span>
      {!isMarker && (
        <a href={`${path}?versionId=${encodeURIComponent(id)}`} download={nameOf(entryKey)}>
          Download
        </a>
      )}
      {!isMarker && !isLatest && mayWrite && (
        <button type="button" onClick={() => act(restoreVersion(bucket, entryKey, id), 'Brought back.')}>
          Bring back
        </button>
      )}
    </li>
  );
  return (
    <details>
      <summary>Versions</summary>
      <Trouble text={error} />
      <ul class="versions">{(value ?? []).map(row)}</ul>
    </details>
  );
}
