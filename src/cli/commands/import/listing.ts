/** Lists versions in the order of an import, oldest first, in bounded memory. */
import { getChildText, type XmlElement } from '../../../common/s3-client/xml-response.ts';
import { ImportError, isResponse, type Endpoint, type Fields } from './endpoint.ts';
import { retry, type ImportRun } from './run.ts';

export interface ListedVersion {
  readonly bucket: string;
  readonly key: string;
  /** "null" for an unversioned object. */
  readonly versionId: string;
  readonly isMarker: boolean;
  readonly isLatest: boolean;
  /** Unix milliseconds. A listing is more precise than the Last-Modified header. */
  readonly modifiedMs: number;
  readonly size: number;
  /** Without quotes. */
  readonly etag: string;
}

/** The versions of one key. S3 lists them newest first, so all but the oldest window have to be listed again. */
export interface History {
  readonly bucket: string;
  readonly key: string;
  /** The ID of the last version of each earlier window, in listing order. */
  readonly boundaries: string[];
  /** Newest first. */
  window: ListedVersion[];
  /** The source marks the first version as the latest. */
  readonly startsWithLatest: boolean;
  /** The source lists the latest version after an older one. */
  isMisordered: boolean;
}

export const WINDOW_VERSIONS = 250;
/** A source may return empty pages, but not forever. */
const MAX_EMPTY_PAGES = 10_000;
const MAX_BUCKET_PAGES = 10_000;

export async function* listHistories(run: ImportRun, bucket: string): AsyncGenerator<History> {
  let history = null as History | null;
  for await (const version of listVersions(run, run.source, bucket)) {
    if (history?.key !== version.key) {
      if (history !== null) yield history;
      history = {
        bucket,
        key: version.key,
        boundaries: [],
        window: [],
        startsWithLatest: version.isLatest,
        isMisordered: false,
      };
    }
    // The pages of some servers overlap.
    if (
      history.window.some((other) => other.versionId === version.versionId && other.modifiedMs === version.modifiedMs)
    )
      continue;
    const previous = history.window.at(-1);
    // SeaweedFS also marks a noncurrent null version as the latest.
    if (version.isLatest && previous !== undefined)
      history.isMisordered ||= !history.startsWithLatest || version.modifiedMs > previous.modifiedMs;
    const last = history.window[WINDOW_VERSIONS - 1];
    if (last !== undefined) {
      history.boundaries.push(last.versionId);
      history.window = [];
    }
    history.window.push(version);
  }
  if (history !== null) yield history;
}

export async function* readOldestFirst(run: ImportRun, history: History): AsyncGenerator<ListedVersion> {
  yield* (history.isMisordered ? moveNullVersion(history) : history.window).toReversed();
  for (let index = history.boundaries.length - 1; index >= 0; index--)
    yield* (await relistWindow(run, history, index)).toReversed();
}

/**
 * SeaweedFS lists the null version last, whatever its age. Returns the versions newest first.
 *
 * @throws ImportError if the order is wrong in any other way.
 */
function moveNullVersion({ boundaries, window, startsWithLatest }: History): ListedVersion[] {
  const last = window.at(-1);
  const others = window.slice(0, -1);
  const isSorted = others
    .slice(1)
    .every((version, index) => !version.isLatest && version.modifiedMs <= (others[index]?.modifiedMs ?? 0));
  if (last?.versionId === 'null' && boundaries.length === 0 && isSorted) {
    if (!startsWithLatest) return [last, ...others];
    const index = others.findIndex((other) => other.modifiedMs < last.modifiedMs);
    if (index > 0) return others.toSpliced(index, 0, last);
  }
  throw new ImportError('the source does not list its versions newest first, or they changed during the import');
}

async function relistWindow(
  run: ImportRun,
  { bucket, key, boundaries }: History,
  index: number,
): Promise<ListedVersion[]> {
  const after = boundaries[index - 1];
  const start = after === undefined ? {} : { 'key-marker': key, 'version-id-marker': after };
  const window: ListedVersion[] = [];
  for await (const version of listVersions(run, run.source, bucket, { prefix: key, ...start })) {
    // The newest window grows while clients write to the source.
    if (version.key !== key || window.push(version) > 10 * WINDOW_VERSIONS) break;
    if (version.versionId === boundaries[index]) return window;
  }
  throw new ImportError('its versions changed in the source during the import; run the command again');
}

/** Yields versions and delete markers by key, and then newest first. */
export async function* listVersions(
  run: ImportRun,
  endpoint: Endpoint,
  bucket: string,
  filter: Fields = {},
): AsyncGenerator<ListedVersion> {
  const pages = listPages(run, endpoint, 'ListVersionsResult', bucket, { versions: '', ...filter }, getVersionMarkers);
  let hasPages = false;
  try {
    for await (const page of pages) {
      hasPages = true;
      yield* interleaveMarkers(parseEntries(bucket, page));
    }
  } catch (error) {
    // Some servers have no versioning at all.
    if (hasPages || !isResponse(error, 501)) throw error;
    const next = (page: XmlElement): Fields => ({ 'continuation-token': getChildText(page, 'NextContinuationToken') });
    for await (const page of listPages(
      run,
      endpoint,
      'ListBucketResult',
      bucket,
      { 'list-type': '2', ...filter },
      next,
    ))
      yield* parseEntries(bucket, page);
  }
}

/** Returns whether the source lists this version. */
export async function isListed(run: ImportRun, { bucket, key, versionId }: ListedVersion): Promise<boolean> {
  for await (const version of listVersions(run, run.source, bucket, { prefix: key })) {
    if (version.key !== key) break;
    if (version.versionId === versionId) return true;
  }
  return false;
}

export async function listBuckets(endpoint: Endpoint): Promise<string[]> {
  const names = new Set<string>();
  const tokens = new Set<string>();
  for (let token = ''; !tokens.has(token) && tokens.size <= MAX_BUCKET_PAGES;) {
    tokens.add(token);
    // AWS requires max-buckets if an account may have more than 10,000.
    const query = { 'max-buckets': '10000', ...(token !== '' && { 'continuation-token': token }) };
    const root = await endpoint.sendForXml('ListAllMyBucketsResult', 'GET', { path: '', query });
    for (const bucket of root.children.find(({ name }) => name === 'Buckets')?.children ?? [])
      names.add(getChildText(bucket, 'Name'));
    token = getChildText(root, 'ContinuationToken');
    if (token === '') return [...names];
  }
  throw new ImportError('the list of buckets does not advance');
}

/** Yields the incomplete multipart uploads in dht. */
export async function* listUploads(run: ImportRun, bucket: string): AsyncGenerator<{ key: string; id: string }> {
  const pages = listPages(run, run.target, 'ListMultipartUploadsResult', bucket, { uploads: '' }, (page) => ({
    'key-marker': decodeKey(page, getChildText(page, 'NextKeyMarker')),
    'upload-id-marker': getChildText(page, 'NextUploadIdMarker'),
  }));
  for await (const page of pages)
    for (const upload of page.children.filter(({ name }) => name === 'Upload'))
      yield { key: decodeKey(page, getChildText(upload, 'Key')), id: getChildText(upload, 'UploadId') };
}

export function unquote(etag: string): string {
  return etag.replace(/^"(.*)"$/, '$1');
}

async function* listPages(
  run: ImportRun,
  endpoint: Endpoint,
  rootName: string,
  bucket: string,
  filter: Fields,
  getMarkers: (page: XmlElement) => Fields,
): AsyncGenerator<XmlElement> {
  let markers: Fields = {};
  let checkpoint = '';
  for (let count = 1, emptyPages = 0; ; count++) {
    const fields = Object.entries({ ...filter, ...markers, 'encoding-type': 'url' });
    const query = Object.fromEntries(fields.filter(([name, value]) => value !== '' || !name.endsWith('-marker')));
    const page = await retry(run, () => endpoint.sendForXml(rootName, 'GET', { path: bucket, query }));
    yield page;
    if (getChildText(page, 'IsTruncated') !== 'true') return;
    const next = getMarkers(page);
    emptyPages = page.children.some((entry) => getChildText(entry, 'Key') !== '') ? 0 : emptyPages + 1;
    const isStuck = Object.values(next)[0] === '' || JSON.stringify(next) === checkpoint;
    if (isStuck || emptyPages > MAX_EMPTY_PAGES) throw new ImportError('the listing does not advance');
    // Brent's algorithm, which finds a cycle of any length in constant memory.
    if (Number.isInteger(Math.log2(count))) checkpoint = JSON.stringify(next);
    markers = next;
  }
}

/** A wrong marker would silently skip versions. */
function getVersionMarkers(page: XmlElement): Fields {
  const last = page.children.findLast(({ name }) => name === 'Version' || name === 'DeleteMarker');
  const lastKey = last && decodeKey(page, getChildText(last, 'Key'));
  const lastId = last === undefined ? '' : getChildText(last, 'VersionId').replace(/^null$/, '');
  const marker = getChildText(page, 'NextKeyMarker');
  // Ceph URL-encodes the keys, but not the marker.
  const key = marker === lastKey ? marker : decodeKey(page, marker);
  const versionId = getChildText(page, 'NextVersionIdMarker') || (key === lastKey ? lastId : '');
  return { 'key-marker': key, 'version-id-marker': versionId };
}

function parseEntries(bucket: string, page: XmlElement): ListedVersion[] {
  return page.children
    .filter(({ name }) => ['Version', 'DeleteMarker', 'Contents'].includes(name))
    .map((entry) => {
      const key = decodeKey(page, getChildText(entry, 'Key'));
      const modifiedMs = Date.parse(getChildText(entry, 'LastModified'));
      const size = Number(getChildText(entry, 'Size'));
      if (key === '' || Number.isNaN(modifiedMs) || !Number.isSafeInteger(size))
        throw new ImportError('the listing has an entry without a key, time or size');
      const versionId = getChildText(entry, 'VersionId') || 'null';
      const etag = unquote(getChildText(entry, 'ETag'));
      const isLatest = getChildText(entry, 'IsLatest') === 'true';
      return { bucket, key, versionId, isMarker: entry.name === 'DeleteMarker', isLatest, modifiedMs, size, etag };
    });
}

/** Some servers list the versions of a page before its delete markers, or the reverse. This merges the two lists. */
function interleaveMarkers(entries: readonly ListedVersion[]): readonly ListedVersion[] {
  const isMarker = entries[0]?.isMarker;
  const split = entries.findIndex((entry) => entry.isMarker !== isMarker);
  if (split < 0 || entries.findLastIndex((entry) => entry.isMarker === isMarker) > split) return entries;
  const second = entries.slice(split);
  const merged = entries.slice(0, split).flatMap((entry) => {
    const count = second.findIndex((other) => !precedes(other, entry));
    return [...second.splice(0, count < 0 ? second.length : count), entry];
  });
  return [...merged, ...second];
}

function precedes(a: ListedVersion, b: ListedVersion): boolean {
  if (a.key !== b.key) return Buffer.compare(Buffer.from(a.key), Buffer.from(b.key)) < 0;
  return a.isLatest === b.isLatest ? a.modifiedMs > b.modifiedMs : a.isLatest;
}

function decodeKey(page: XmlElement, key: string): string {
  if (getChildText(page, 'EncodingType') !== 'url') return key;
  try {
    return decodeURIComponent(key.replaceAll('+', ' '));
  } catch {
    throw new ImportError(`the listing has a key that is not UTF-8: ${key}`);
  }
}
