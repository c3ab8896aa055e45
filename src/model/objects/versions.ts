/**
 * Object versions. The object's own register holds the current version or delete marker. Before it is replaced, it is
 * archived under a reserved name; the noncurrent names of a key sort newest first.
 *
 * A version ID is the HLC timestamp of the ballot that created the version, which increases monotonically for each key.
 * A version written while versioning was off or suspended has the ID "null".
 */
import type { ObjectService } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { KEY_END, VERSION_PREFIX } from '../documents/reserved-names.ts';
import { getAttribute } from './attributes.ts';
import { findFirst } from './find-first.ts';

export const NULL_VERSION = 'null';
const ID_DIGITS = 14;
const ID = /^[0-9a-f]{14}$/;

export function getVersionId(record: LiveRecord): string {
  const id = getAttribute(record, 'version');
  if (id !== null) return id;
  return getAttribute(record, 'versioned') === null ? NULL_VERSION : formatVersionId(record.version.hlc);
}

export function formatVersionId(hlc: number): string {
  return hlc.toString(16).padStart(ID_DIGITS, '0');
}

export function isVersionId(text: string): boolean {
  return text === NULL_VERSION || ID.test(text);
}

export function isDeleteMarker(record: Pick<LiveRecord, 'meta'>): boolean {
  return getAttribute(record, 'deleted') !== null;
}

/** Returns the HLC timestamp of the write that created the version. Metadata updates do not change it. */
export function getVersionHlc(record: LiveRecord): number {
  const id = getVersionId(record);
  if (id !== NULL_VERSION) return parseInt(id, 16);
  return Number(getAttribute(record, 'clock') ?? record.version.hlc);
}

/** Returns the register name of a noncurrent version. */
export function versionName(bucket: string, key: string, clock: number): string {
  const order = Number.MAX_SAFE_INTEGER - clock;
  return `${versionsPrefix(bucket, key)}${order.toString(16).padStart(ID_DIGITS, '0')}`;
}

export function versionsPrefix(bucket: string, key: string): string {
  return `${VERSION_PREFIX}${bucket}/${key}${KEY_END}`;
}

export interface NoncurrentVersion {
  readonly name: string;
  readonly record: LiveRecord;
}

/**
 * Returns the newest noncurrent version of the key that matches `predicate`, or null.
 *
 * @throws DhtError
 */
export function findNoncurrent(
  objects: Pick<ObjectService, 'list'>,
  bucket: string,
  key: string,
  predicate: (record: LiveRecord) => boolean,
): Promise<NoncurrentVersion | null> {
  return findFirst(objects, versionsPrefix(bucket, key), predicate);
}
