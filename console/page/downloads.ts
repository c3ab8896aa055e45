/** Hands downloads to the browser, which streams them to disk and reports their progress and failure. */
import { DownloadArchive } from '../../src/common/operations/buckets.ts';
import { encodeRequest } from '../../src/common/operations/operation.ts';
import { apiFetch, PORT_PREFIXES, toObjectUrl } from './api.ts';
import { getBaseName } from './formats.ts';
import type { Entry } from './objects.ts';
import { showToast } from './toast.tsx';

/** Reverse proxies commonly limit the request line to 8 KiB. */
const MAX_URL_LENGTH = 8000;
/** The node lists and authorizes every object of an archive before it responds. */
const CHECK_DEADLINE_MS = 300_000;

export interface Selection {
  readonly bucket: string;
  /** Of the listing. */
  readonly prefix: string;
  readonly selected: readonly Entry[];
  /** The other entries, or null if the listing is incomplete. */
  readonly unselected: readonly Entry[] | null;
}

/** Downloads a single object as it is, and anything else as one ZIP archive. */
export async function downloadSelection({ bucket, prefix, selected, unselected }: Selection): Promise<void> {
  const single = selected.length === 1 ? selected[0] : undefined;
  if (single?.isFolder === false) return save(toObjectUrl(bucket, single.key), getBaseName(single.key));
  const toUrl = (parameter: 'only' | 'except', entries: readonly Entry[]): string => {
    const names = JSON.stringify(entries.map(({ key }) => key.slice(prefix.length)));
    return PORT_PREFIXES.gateway + encodeRequest(DownloadArchive, { bucket, prefix, [parameter]: names }).target;
  };
  let url = toUrl('only', selected);
  const isByExclusion = url.length > MAX_URL_LENGTH && unselected !== null;
  if (isByExclusion) url = toUrl('except', unselected);
  if (url.length > MAX_URL_LENGTH)
    throw new Error('Too many items are selected for one download. Select fewer, or the whole folder.');
  // The browser would not say why a download was refused.
  await apiFetch(`${url}&dryRun=true`, { deadlineMs: CHECK_DEADLINE_MS });
  save(url, `${getBaseName(single?.key ?? prefix.replace(/[^/]*$/, '')) || bucket}.zip`);
  if (isByExclusion)
    showToast('The archive of this large selection also has any items added since the list was loaded.');
}

function save(href: string, name: string): void {
  Object.assign(document.createElement('a'), { href, download: name }).click();
}
