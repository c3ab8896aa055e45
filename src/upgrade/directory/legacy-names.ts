/**
 * The reserved register names of directory formats 1 and 2. Frozen: they are stored data.
 *
 *   NUL bucket/NAME, user/NAME, key/ID, revoked-sessions/ID, deleted-user/NAME   documents
 *   NUL closed, NUL vault              the authentication requirement and the keyring
 *   NUL upload/BUCKET/KEY NUL ID       an open multipart upload
 *   NUL part/ID/NUMBER/UNIQUE          the data of one part
 *   NUL parts/ID                       a manifest
 *   NUL version/BUCKET/KEY NUL ORDER   a noncurrent version
 */

export const LEGACY_NAMES = {
  bucket: '\0bucket/',
  user: '\0user/',
  deletedUser: '\0deleted-user/',
  accessKey: '\0key/',
  revokedSessions: '\0revoked-sessions/',
  authRequired: '\0closed',
  keyring: '\0vault',
  upload: '\0upload/',
  part: '\0part/',
  manifest: '\0parts/',
  version: '\0version/',
} as const;
/** Ends the object key in the name of an upload or a noncurrent version. */
export const LEGACY_KEY_END = '\0';

/** Returns the ID in the name of an upload, or the order in that of a noncurrent version. */
export function getLastField(name: string): string {
  return name.slice(name.lastIndexOf(LEGACY_KEY_END) + 1);
}

export function getPartUploadId(partName: string): string {
  return partName.slice(LEGACY_NAMES.part.length).split('/')[0] ?? '';
}

/** Returns the printable name by which `dht lost` lists and discards an old register, or null for any other. */
export function formatLegacyRecord(name: string): string | null {
  const isLegacy = Object.values(LEGACY_NAMES).some((prefix) => name.startsWith(prefix));
  return isLegacy ? `legacy${name.replaceAll('\0', '/')}` : null;
}

/** The inverse of `formatLegacyRecord`. */
export function parseLegacyRecord(record: string): string | null {
  const name = record.replace(/^legacy\//, '\0').replace(/^(\0(?:upload|version)\/.*)\//s, `$1${LEGACY_KEY_END}`);
  return formatLegacyRecord(name) === record ? name : null;
}
