/** S3 bucket and object operations used by the console. */
import type { BucketSummaryJson } from '../../src/common/domain/http/bucket-types.ts';
import { GetBucketPermissions, ListBuckets } from '../../src/common/operations/buckets.ts';
import {
  api,
  ApiError,
  apiFetch,
  fetchXml,
  parseXml,
  escapeXml,
  toObjectUrl,
  toResourcePath,
  getElementText,
  PORT_PREFIXES,
} from './api.ts';

export interface Entry {
  /** The full object key, or for a folder the common prefix including its trailing slash. */
  readonly key: string;
  readonly isFolder: boolean;
  readonly size: number;
  readonly modified: string;
  /** Only an object has one. */
  readonly etag?: string;
}

export interface Version {
  readonly key: string;
  readonly id: string;
  readonly isLatest: boolean;
  readonly isDeleteMarker: boolean;
  readonly size: number;
  readonly modified: string;
}

export type BucketInfo = BucketSummaryJson;

/** S3 actions, such as "s3:PutObject", that the server authorizes for the user. */
export type AllowedActions = readonly string[];

export const toBucketUrl = (bucket: string): string => `${PORT_PREFIXES.gateway}/${encodeURIComponent(bucket)}`;

const XML_HEADERS = { 'content-type': 'application/xml' };
/** A quarter of the S3 limit, so that busy drives finish a batch within the deadline of a request. */
const DELETE_BATCH_SIZE = 250;
export const MAX_REPORTED_KEYS = 3;

export async function listBuckets(signal?: AbortSignal): Promise<readonly BucketInfo[]> {
  return (await api.until(signal).call(ListBuckets)).buckets;
}

/** Returns the actions allowed on objects under the prefix `folder`. */
export async function getAllowedActions(bucket: string, folder: string, signal: AbortSignal): Promise<AllowedActions> {
  return (await api.until(signal).call(GetBucketPermissions, { bucket, prefix: folder })).may;
}

function fetchPage(bucket: string, query: URLSearchParams, signal?: AbortSignal): Promise<Document> {
  return fetchXml(`${toBucketUrl(bucket)}?${query.toString()}`, { signal });
}

/** Yields ListObjectsV2 results page by page. A recursive listing omits the delimiter. */
export async function* listEntries(
  bucket: string,
  prefix: string,
  signal?: AbortSignal,
  isRecursive = false,
): AsyncGenerator<readonly Entry[], void> {
  let token = '';
  do {
    const query = new URLSearchParams({ 'list-type': '2', 'encoding-type': 'url', prefix });
    if (!isRecursive) query.set('delimiter', '/');
    if (token !== '') query.set('continuation-token', token);
    const page = await fetchPage(bucket, query, signal);
    const folders = [...page.getElementsByTagName('CommonPrefixes')].map((element) => ({
      key: decodeURIComponent(getElementText(element, 'Prefix')),
      isFolder: true,
      size: 0,
      modified: '',
    }));
    const objects = [...page.getElementsByTagName('Contents')].map((element) => ({
      key: decodeURIComponent(getElementText(element, 'Key')),
      isFolder: false,
      size: Number(getElementText(element, 'Size')),
      modified: getElementText(element, 'LastModified'),
      etag: getElementText(element, 'ETag'),
    }));
    yield [...folders, ...objects];
    token = getElementText(page, 'NextContinuationToken');
  } while (token !== '');
}

/** Yields ListObjectVersions results page by page, ordered by key and then newest first. */
async function* listVersions(
  bucket: string,
  prefix: string,
  signal?: AbortSignal,
): AsyncGenerator<readonly Version[], void> {
  const query = new URLSearchParams({ versions: '', 'encoding-type': 'url', prefix });
  do {
    const page = await fetchPage(bucket, query, signal);
    yield [...page.querySelectorAll('Version, DeleteMarker')].map((element) => ({
      key: decodeURIComponent(getElementText(element, 'Key')),
      id: getElementText(element, 'VersionId'),
      isLatest: getElementText(element, 'IsLatest') === 'true',
      isDeleteMarker: element.tagName === 'DeleteMarker',
      size: Number(getElementText(element, 'Size')),
      modified: getElementText(element, 'LastModified'),
    }));
    query.set('key-marker', decodeURIComponent(getElementText(page, 'NextKeyMarker')));
    query.set('version-id-marker', getElementText(page, 'NextVersionIdMarker'));
  } while (query.get('key-marker') !== '');
}

/** Returns up to 1,000 versions of an object, newest first. */
export async function getObjectVersions(bucket: string, key: string, signal: AbortSignal): Promise<readonly Version[]> {
  const { value: page } = await listVersions(bucket, key, signal).next();
  return page === undefined ? [] : page.filter((version) => version.key === key);
}

export interface DeletedEntry extends Entry {
  /** The delete markers that are newer than the latest data version. Deleting them restores the object. */
  readonly markers: readonly Version[];
  /** All remaining versions. Empty if there is nothing to restore. */
  readonly versions: readonly Version[];
}

/** Lists the deleted objects under the prefix, page by page. An object is yielded once all its versions are listed. */
export async function* listDeleted(
  bucket: string,
  prefix: string,
  signal?: AbortSignal,
): AsyncGenerator<readonly DeletedEntry[]> {
  const toEntries = (objects: readonly Version[][]): readonly DeletedEntry[] =>
    objects.filter(([newestVersion]) => newestVersion?.isDeleteMarker).map(toDeletedEntry);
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

/** Throws unless every entry is still deleted and its versions are unchanged. All keys must start with `prefix`. */
export async function checkStillDeleted(
  bucket: string,
  prefix: string,
  entries: readonly DeletedEntry[],
  outcome: 'deleted' | 'restored',
): Promise<void> {
  const unverifiedEntries = new Map(entries.map((entry) => [entry.key, JSON.stringify(entry)]));
  for await (const page of listDeleted(bucket, prefix)) {
    for (const entry of page)
      if (unverifiedEntries.get(entry.key) === JSON.stringify(entry)) unverifiedEntries.delete(entry.key);
    if (unverifiedEntries.size === 0) return;
  }
  throw new Error(
    `Nothing was ${outcome}: “${[...unverifiedEntries.keys()][0] ?? ''}” has changed since this list was loaded.`,
  );
}

function toDeletedEntry(history: readonly Version[]): DeletedEntry {
  const latestDataIndex = history.findIndex(({ isDeleteMarker }) => !isDeleteMarker);
  const markers = latestDataIndex < 0 ? history : history.slice(0, latestDataIndex);
  const { key = '', modified = '' } = history[0] ?? {};
  return {
    key,
    isFolder: false,
    size: history[latestDataIndex]?.size ?? 0,
    modified,
    markers,
    versions: history.slice(markers.length),
  };
}

export interface DeletedObject {
  readonly key: string;
  /** Version ID of the delete marker, or null if the object was permanently deleted. */
  readonly deleteMarkerId: string | null;
}

export interface DeleteTarget {
  readonly key: string;
  readonly versionId?: string | null;
  /** Preconditions, keyed by their XML element name in the DeleteObjects request. */
  readonly conditions?: { readonly ETag?: string; readonly LastModifiedTime?: string; readonly Size?: string };
}

/**
 * Builds a delete target for exactly this version. The ID "null" is reused while versioning is suspended, so that
 * version also gets preconditions.
 */
export function toDeleteTarget({ key, id, modified, size }: Version): DeleteTarget {
  // A conditional delete matches a delete marker only with the ETag "*".
  const conditions = id === 'null' ? { ETag: '*', LastModifiedTime: modified, Size: String(size) } : {};
  return { key, versionId: id, conditions };
}

/**
 * Deletes objects or versions in batches.
 *
 * @param deleted - Receives each deleted object, so that the caller knows them even after an error.
 * @throws ApiError if a request fails or, after the last batch, if any key was refused.
 */
export async function deleteObjects(
  bucket: string,
  objects: readonly DeleteTarget[],
  deleted: DeletedObject[] = [],
): Promise<void> {
  throwIfRefused(await sendDeletes(bucket, objects, deleted), objects.length);
}

/** Like `deleteObjects`, but keeps each object that has been replaced since it was listed. Returns their keys. */
export async function deleteUnchanged(
  bucket: string,
  objects: readonly Entry[],
  deleted: DeletedObject[],
): Promise<readonly string[]> {
  const byEtag = objects.map(({ key, etag = '' }) => ({ key, conditions: { ETag: etag } }));
  const first = await sendDeletes(bucket, byEtag, deleted);
  // A precondition also fails on a delete marker, so only a listing shows what was kept.
  const current = await findCurrent(
    bucket,
    first.map(({ key }) => key),
  );
  // The server compares an ETag only with read permission. It compares the time, to the second, and the size without.
  const denied = new Set(first.filter(({ code }) => code === 'AccessDenied').map(({ key }) => key));
  const byTime = objects.flatMap(({ key, etag }) => {
    const listed = current.get(key);
    if (listed === undefined || listed.etag !== etag || !denied.has(key)) return [];
    return { key, conditions: { Size: String(listed.size), LastModifiedTime: listed.modified } };
  });
  const second = await sendDeletes(bucket, byTime, deleted);
  const refusals = [...first.filter(({ key }) => !denied.has(key)), ...second];
  const failures = refusals.filter(({ code }) => code !== 'PreconditionFailed');
  throwIfRefused(failures, objects.length);
  for (const { key } of deleted) current.delete(key);
  return [...current.keys()];
}

/** Returns the listed entries of those keys that exist. One listing of their common prefix serves all of them. */
async function findCurrent(bucket: string, keys: readonly string[]): Promise<Map<string, Entry>> {
  const [wanted, found] = [new Set(keys), new Map<string, Entry>()];
  if (keys.length === 0) return found;
  let prefix = keys[0] ?? '';
  for (const key of keys) while (!key.startsWith(prefix)) prefix = prefix.replace(/.$/su, '');
  const isRecursive = keys.some((key) => key.includes('/', prefix.length));
  for await (const page of listEntries(bucket, prefix, undefined, isRecursive)) {
    for (const entry of page) if (wanted.has(entry.key)) found.set(entry.key, entry);
    if (found.size === wanted.size) break;
  }
  return found;
}

type Refusal = Readonly<Record<'key' | 'code' | 'message', string>>;

async function sendDeletes(
  bucket: string,
  objects: readonly DeleteTarget[],
  deleted: DeletedObject[],
): Promise<readonly Refusal[]> {
  const refusals: Refusal[] = [];
  for (let start = 0; start < objects.length; start += DELETE_BATCH_SIZE) {
    const elements = objects
      .slice(start, start + DELETE_BATCH_SIZE)
      .map(({ key, versionId = null, conditions = {} }) => {
        const version = versionId === null ? '' : `<VersionId>${versionId}</VersionId>`;
        const checks = Object.entries(conditions).map(([name, value]) => `<${name}>${escapeXml(value)}</${name}>`);
        return `<Object><Key>${escapeXml(key)}</Key>${version}${checks.join('')}</Object>`;
      });
    const body = `<Delete>${elements.join('')}</Delete>`;
    const response = await apiFetch(`${toBucketUrl(bucket)}?delete`, { method: 'POST', body, headers: XML_HEADERS });
    const result = parseXml(encodeNonXmlCharacters(await response.text()));
    const getText = (element: Element, name: string): string => decodeURIComponent(getElementText(element, name));
    for (const element of result.getElementsByTagName('Deleted'))
      deleted.push({ key: getText(element, 'Key'), deleteMarkerId: getText(element, 'DeleteMarkerVersionId') || null });
    for (const element of result.getElementsByTagName('Error'))
      refusals.push({
        key: getText(element, 'Key'),
        code: getText(element, 'Code'),
        message: getText(element, 'Message'),
      });
  }
  return refusals;
}

function throwIfRefused(refusals: readonly Refusal[], total: number): void {
  if (refusals.length === 0) return;
  const count = total === 1 ? '' : `${refusals.length} of ${total} were refused. `;
  const texts = refusals
    .slice(0, MAX_REPORTED_KEYS)
    .map(({ key, message }) => `${key}: ${message.replace(/\.$/, '')}.`);
  throw new ApiError(403, count + texts.join(' '));
}

/** Percent-encodes what would end the parsing of a response. DeleteObjects has no `encoding-type`. */
function encodeNonXmlCharacters(xml: string): string {
  return xml.replace(/&#(x?[\da-f]+);|[%\p{Cc}\ufffe\uffff]/giu, (text, code: string | undefined) =>
    text === '\n' ? text : encodeURIComponent(code === undefined ? text : String.fromCodePoint(Number(`0${code}`))),
  );
}

/** Headers that must be set explicitly, because CopyObject does not copy them from the source object. */
const PRESERVED_HEADERS = [
  'x-amz-server-side-encryption',
  'x-amz-server-side-encryption-aws-kms-key-id',
  'x-amz-storage-class',
  'x-amz-website-redirect-location',
];

/** Copies an object within its bucket, and returns the ETag of the source, which must be `shownEtag` if given. */
export async function copyObject(
  bucket: string,
  sourceKey: string,
  targetKey: string,
  { versionId = '', shownEtag }: { readonly versionId?: string; readonly shownEtag?: string },
): Promise<string> {
  const version = versionId === '' ? '' : `?versionId=${encodeURIComponent(versionId)}`;
  const source = toResourcePath(bucket, sourceKey) + version;
  const sourceHeaders = (await apiFetch(toObjectUrl(bucket, sourceKey) + version, { method: 'HEAD' })).headers;
  const etag = sourceHeaders.get('etag') ?? '';
  if (etag !== (shownEtag ?? etag)) throw new Error('The object has changed since it was shown. Open it again.');
  const headers = new Headers({ 'x-amz-copy-source': source, 'x-amz-copy-source-if-match': etag });
  for (const [name, value] of sourceHeaders) if (PRESERVED_HEADERS.includes(name)) headers.set(name, value);
  // A rename must not overwrite another object.
  if (sourceKey !== targetKey) headers.set('if-none-match', '*');
  await apiFetch(toObjectUrl(bucket, targetKey), { method: 'PUT', headers });
  return etag;
}

/** Restores a version by copying it over the current one. Throws if that would overwrite the null version. */
export async function restoreVersion(bucket: string, key: string, versionId: string): Promise<void> {
  if (versionId !== 'null' && (await getVersioning(bucket)) !== 'Enabled')
    for await (const page of listVersions(bucket, key)) {
      if (page.some((version) => version.key === key && version.id === 'null' && !version.isDeleteMarker))
        throw new Error('Versioning is suspended, so this would destroy another version. Enable versioning first.');
      if (page.at(-1)?.key !== key) break;
    }
  await copyObject(bucket, key, key, { versionId });
}

export type Versioning = 'Enabled' | 'Suspended' | '';

export async function getVersioning(bucket: string, signal?: AbortSignal): Promise<Versioning> {
  return getElementText(await fetchXml(`${toBucketUrl(bucket)}?versioning`, { signal }), 'Status') as Versioning;
}

export async function setVersioning(bucket: string, isEnabled: boolean): Promise<void> {
  const status = isEnabled ? 'Enabled' : 'Suspended';
  const body = `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`;
  await apiFetch(`${toBucketUrl(bucket)}?versioning`, { method: 'PUT', body, headers: XML_HEADERS });
}

export type Tag = readonly [name: string, value: string];

export async function getTags(bucket: string, key: string, signal?: AbortSignal): Promise<readonly Tag[]> {
  const response = await fetchXml(`${toObjectUrl(bucket, key)}?tagging`, { signal });
  return [...response.getElementsByTagName('Tag')].map((tag) => [
    getElementText(tag, 'Key'),
    getElementText(tag, 'Value'),
  ]);
}

export async function setTags(bucket: string, key: string, tags: readonly Tag[]): Promise<void> {
  const elements = tags.map(
    ([name, value]) => `<Tag><Key>${escapeXml(name)}</Key><Value>${escapeXml(value)}</Value></Tag>`,
  );
  const body = `<Tagging><TagSet>${elements.join('')}</TagSet></Tagging>`;
  await apiFetch(`${toObjectUrl(bucket, key)}?tagging`, { method: 'PUT', body, headers: XML_HEADERS });
}
