import type { LostItemJson } from '../http/lost-item-types.ts';

/** Names a lost item on one line, such as "photos/a.mp4 version null (data of part 3)". */
export function formatLostItem({ kind, bucket, key, versionId, uploadId, partNumber, lost }: LostItemJson): string {
  const name = bucket === null ? key : `${bucket}/${key}`;
  if (kind === 'system') return `system record ${name}`;
  if (kind === 'events') return `${name} (undelivered events)`;
  const version = kind === 'upload' ? `upload ${uploadId ?? ''}` : `version ${versionId ?? 'unknown'}`;
  return `${name} ${version} (${lost}${partNumber === null ? '' : ` of part ${partNumber}`})`;
}

/** Names the lost records in the pages of a listing. Returns "" if there are none. */
export function formatLostRecords(pages: readonly object[]): string {
  const names = (pages as readonly { readonly lost?: readonly string[] }[]).flatMap(({ lost = [] }) => lost);
  return names.length === 0 ? '' : `Lost records: ${[...new Set(names)].join(', ')}. See "dht lost".`;
}
