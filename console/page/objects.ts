/** Buckets and files, in S3's words. */
import type { BucketSummaryJson } from '../../src/common/domain/api-types.ts';
import { ApiError, ask, askJson, askXml, escapeXml, objectPath, resourcePath, textIn } from './api.ts';

export interface Entry {
  /** The whole key; of a folder with the slash at its end. */
  readonly key: string;
  readonly isFolder: boolean;
  readonly size: number;
  readonly modified: string;
}

export interface Version {
  readonly key: string;
  readonly id: string;
  readonly isLatest: boolean;
  readonly isMarker: boolean;
  readonly size: number;
  readonly modified: string;
}

export type BucketInfo = BucketSummaryJson;

/** What the user may do, as the node decides it: actions of S3. */
export type Rights = readonly string[];

export const bucketPath = (bucket: string): string => `/gateway/${encodeURIComponent(bucket)}`;

const XML = { 'content-type': 'application/xml' };
const DELETES_MAX = 1000;

export async function listBuckets(): Promise<readonly BucketInfo[]> {
  return (await askJson<{ readonly buckets: readonly BucketInfo[] }>('/gateway/v1/buckets')).buckets;
}

/** With the files of this folder. */
export async function rightsIn(bucket: string, folder: string): Promise<Rights> {
  const path = `/gateway/v1/buckets/${encodeURIComponent(bucket)}/rights?prefix=${encodeURIComponent(folder)}`;
  return (await askJson<{ readonly may: Rights }>(path)).may;
}

/** Page by page. `isDeep`: everything below the prefix, not only what is in this folder. */
export async function* listEntries(
  bucket: string,
  prefix: string,
  signal: AbortSignal,
  isDeep = false,
): AsyncGenerator<readonly Entry[], void> {
  let token = '';
  do {
    const query = new URLSearchParams({ 'list-type': '2', 'encoding-type': 'url', prefix });
    if (!isDeep) query.set('delimiter', '/');
    if (token !== '') query.set('continuation-token', token);
    const page = await askXml(`${bucketPath(bucket)}?${query.toString()}`, { signal });
    const folders = [...page.getElementsByTagName('CommonPrefixes')].map((found) => ({
      key: decodeURIComponent(textIn(found, 'Prefix')),
      isFolder: true,
      size: 0,
      modified: '',
    }));
    const files = [...page.getElementsByTagName('Contents')].map((found) => ({
      key: decodeURIComponent(textIn(found, 'Key')),
      isFolder: false,
      size: Number(textIn(found, 'Size')),
      modified: textIn(found, 'LastModified'),
    }));
    yield [...folders, ...files];
    token = textIn(page, 'NextContinuationToken');
  } while (token !== '');
}

/** Page by page, by name, of each the newest first. */
async function* listVersions(
  bucket: string,
  prefix: string,
  signal?: AbortSignal,
): AsyncGenerator<readonly Version[], void> {
  const query = new URLSearchParams({ versions: '', 'encoding-type': 'url', prefix });
  do {
    const page = await askXml(`${bucketPath(bucket)}?${query.toString()}`, signal === undefined ? {} : { signal });
    yield [...page.querySelectorAll('Version, DeleteMarker')].map((found) => ({
      key: decodeURIComponent(textIn(found, 'Key')),
      id: textIn(found, 'VersionId'),
      isLatest: textIn(found, 'IsLatest') === 'true',
      isMarker: found.tagName === 'DeleteMarker',
      size: Number(textIn(found, 'Size')),
      modified: textIn(found, 'LastModified'),
    }));
    query.set('key-marker', decodeURIComponent(textIn(page, 'NextKeyMarker')));
    query.set('version-id-marker', textIn(page, 'NextVersionIdMarker'));
  } while (query.get('key-marker') !== '');
}

/** The newest thousand at most, newest first. */
export async function versionsOf(bucket: string, key: string): Promise<readonly Version[]> {
  const { value: page } = await listVersions(bucket, key).next();
  return page === undefined ? [] : page.filter((version) => version.key === key);
}

export interface DeletedEntry extends Entry {
  /** That hide the file: taking them away brings it back. */
  readonly markers: readonly Version[];
  /** All others. None: nothing can be brought back. */
  readonly versions: readonly Version[];
}

/** Lists the deleted objects below the prefix, page by page. An object appears only once all its versions are known. */
export async function* listDeleted(
  bucket: string,
  prefix: string,
  signal?: AbortSignal,
): AsyncGenerator<readonly DeletedEntry[]> {
  const toEntries = (objects: readonly Version[][]): readonly DeletedEntry[] =>
    objects.filter(([newest]) => newest?.isMarker).map(deletedEntry);
  const objects: Version[][] = [];
  for await (const page of listVersions(bucket, prefix, signal)) {
    for (const version of page) {
      const last = objects.at(-1);
      if (last?.[0]?.key === version.key) last.push(version);
      else objects.push([version]);
    }
    // The last object may continue on the next page.
    yield toEntries(objects.splice(0, objects.length - 1));
  }
  yield toEntries(objects);
}

/** Throws unless each object, all below `prefix`, is still deleted and has exactly the versions of its entry. */
export async function checkStillDeleted(
  bucket: string,
  prefix: string,
  entries: readonly DeletedEntry[],
): Promise<void> {
  const unconfirmed = new Map(entries.map((entry) => [entry.key, JSON.stringify(entry)]));
  for await (const page of listDeleted(bucket, prefix)) {
    for (const entry of page) if (unconfirmed.get(entry.key) === JSON.stringify(entry)) unconfirmed.delete(entry.key);
    if (unconfirmed.size === 0) return;
  }
  throw new Error(`Nothing was deleted: “${[...unconfirmed.keys()][0] ?? ''}” has changed since this list was loaded.`);
}

function deletedEntry(all: readonly Version[]): DeletedEntry {
  const newest = all.findIndex(({ isMarker }) => !isMarker);
  const markers = newest < 0 ? all : all.slice(0, newest);
  const { key = '', modified = '' } = all[0] ?? {};
  return { key, isFolder: false, size: all[newest]?.size ?? 0, modified, markers, versions: all.slice(markers.length) };
}

export interface Deleted {
  readonly key: string;
  /** Of the mark that hides the file; taking it away brings the file back. Null: it is gone. */
  readonly marker: string | null;
}

export interface DeleteTarget {
  readonly key: string;
  readonly versionId?: string | null;
  /** Preconditions, by the name of their DeleteObjects element. */
  readonly conditions?: { readonly ETag?: string; readonly LastModifiedTime?: string; readonly Size?: string };
}

/** Targets exactly the listed version. The ID "null" passes to each new object while versioning is suspended. */
export function targetVersion({ key, id, modified, size }: Version): DeleteTarget {
  // A conditional delete matches a delete marker only with the ETag "*".
  const conditions = id === 'null' ? { ETag: '*', LastModifiedTime: modified, Size: String(size) } : {};
  return { key, versionId: id, conditions };
}

/** Deletes files, or versions of them. Throws what the first that could not be deleted says. */
export async function deleteObjects(bucket: string, objects: readonly DeleteTarget[]): Promise<readonly Deleted[]> {
  const deleted: Deleted[] = [];
  for (let at = 0; at < objects.length; at += DELETES_MAX) {
    const nodes = objects.slice(at, at + DELETES_MAX).map(({ key, versionId = null, conditions = {} }) => {
      const version = versionId === null ? '' : `<VersionId>${versionId}</VersionId>`;
      const checks = Object.entries(conditions).map(([name, value]) => `<${name}>${escapeXml(value)}</${name}>`);
      return `<Object><Key>${escapeXml(key)}</Key>${version}${checks.join('')}</Object>`;
    });
    const body = `<Delete>${nodes.join('')}</Delete>`;
    const answer = await askXml(`${bucketPath(bucket)}?delete`, { method: 'POST', body, headers: XML });
    for (const one of answer.getElementsByTagName('Deleted'))
      deleted.push({ key: textIn(one, 'Key'), marker: textIn(one, 'DeleteMarkerVersionId') || null });
    const [failed] = answer.getElementsByTagName('Error');
    if (failed !== undefined) throw new ApiError(403, `${textIn(failed, 'Key')}: ${textIn(failed, 'Message')}`);
  }
  return deleted;
}

/** CopyObject does not take these from its source. */
const REPEATED_HEADERS = [
  'x-amz-server-side-encryption',
  'x-amz-server-side-encryption-aws-kms-key-id',
  'x-amz-storage-class',
  'x-amz-website-redirect-location',
];

/** Copies an object within its bucket, and returns the ETag of the source that was copied. */
export async function copyObject(bucket: string, from: string, to: string, versionId = ''): Promise<string> {
  const version = versionId === '' ? '' : `?versionId=${encodeURIComponent(versionId)}`;
  const source = resourcePath(bucket, from) + version;
  const stored = (await ask(objectPath(bucket, from) + version, { method: 'HEAD' })).headers;
  const etag = stored.get('etag') ?? '';
  const headers = new Headers({ 'x-amz-copy-source': source, 'x-amz-copy-source-if-match': etag });
  for (const [name, value] of stored) if (REPEATED_HEADERS.includes(name)) headers.set(name, value);
  // A rename must not overwrite another object.
  if (from !== to) headers.set('if-none-match', '*');
  await ask(objectPath(bucket, to), { method: 'PUT', headers });
  return etag;
}

/** Makes a copy of a version current. Throws if that would permanently replace the null version. */
export async function restoreVersion(bucket: string, key: string, versionId: string): Promise<void> {
  if (versionId !== 'null' && (await getVersioning(bucket)) !== 'Enabled')
    for await (const page of listVersions(bucket, key)) {
      if (page.some((version) => version.key === key && version.id === 'null' && !version.isMarker))
        throw new Error('Versioning is suspended, so this would destroy another version. Enable versioning first.');
      if (page.at(-1)?.key !== key) break;
    }
  await copyObject(bucket, key, key, versionId);
}

export type Versioning = 'Enabled' | 'Suspended' | '';

export async function getVersioning(bucket: string): Promise<Versioning> {
  return textIn(await askXml(`${bucketPath(bucket)}?versioning`), 'Status') as Versioning;
}

export async function setVersioning(bucket: string, isOn: boolean): Promise<void> {
  const status = isOn ? 'Enabled' : 'Suspended';
  const body = `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`;
  await ask(`${bucketPath(bucket)}?versioning`, { method: 'PUT', body, headers: XML });
}

/** With which everybody may read the files, and nothing else. */
export function publicPolicy(bucket: string): string {
  const resource = `arn:aws:s3:::${bucket}/*`;
  const statement = { Sid: 'PublicRead', Effect: 'Allow', Principal: '*', Action: 's3:GetObject', Resource: resource };
  return JSON.stringify({ Version: '2012-10-17', Statement: [statement] });
}

export type Tag = readonly [name: string, value: string];

export async function getTags(bucket: string, key: string): Promise<readonly Tag[]> {
  const found = await askXml(`${objectPath(bucket, key)}?tagging`);
  return [...found.getElementsByTagName('Tag')].map((tag) => [textIn(tag, 'Key'), textIn(tag, 'Value')]);
}

export async function setTags(bucket: string, key: string, tags: readonly Tag[]): Promise<void> {
  const nodes = tags.map(
    ([name, value]) => `<Tag><Key>${escapeXml(name)}</Key><Value>${escapeXml(value)}</Value></Tag>`,
  );
  const body = `<Tagging><TagSet>${nodes.join('')}</TagSet></Tagging>`;
  await ask(`${objectPath(bucket, key)}?tagging`, { method: 'PUT', body, headers: XML });
}
