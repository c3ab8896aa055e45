/**
 * Versions of an object. The object's own register always has the latest one, or the mark that it was deleted; before
 * that is replaced, it is filed under a reserved name. Registers of one key are in the order of its versions, the
 * newest first.
 *
 * An id is the clock part of the ballot that made the version: for one name these only rise. A version from a time
 * without versioning has the id "null".
 */
import type { ObjectService } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { KEY_END, VERSION_PREFIX } from '../documents/reserved-names.ts';
import { attributeOf } from './attributes.ts';
import { findFirst } from './find-first.ts';

export const NULL_VERSION = 'null';
const ID_DIGITS = 14;
const ID = /^[0-9a-f]{14}$/;

export function versionIdOf(record: LiveRecord): string {
  const id = attributeOf(record, 'version');
  if (id !== null) return id;
  return attributeOf(record, 'versioned') === null ? NULL_VERSION : idOf(record.version.hlc);
}

export function idOf(hlc: number): string {
  return hlc.toString(16).padStart(ID_DIGITS, '0');
}

export function isVersionId(text: string): boolean {
  return text === NULL_VERSION || ID.test(text);
}

/** Whether the record says that there is no object any more. */
export function isMarker(record: Pick<LiveRecord, 'meta'>): boolean {
  return attributeOf(record, 'deleted') !== null;
}

/** Clock of the write that made the version: other attributes don't change it. */
export function clockOf(record: LiveRecord): number {
  const id = versionIdOf(record);
  if (id !== NULL_VERSION) return parseInt(id, 16);
  return Number(attributeOf(record, 'clock') ?? record.version.hlc);
}

/** Where a version is filed. */
export function versionName(bucket: string, key: string, clock: number): string {
  const order = Number.MAX_SAFE_INTEGER - clock;
  return `${versionsPrefix(bucket, key)}${order.toString(16).padStart(ID_DIGITS, '0')}`;
}

export function versionsPrefix(bucket: string, key: string): string {
  return `${VERSION_PREFIX}${bucket}/${key}${KEY_END}`;
}

export interface FiledVersion {
  readonly name: string;
  readonly record: LiveRecord;
}

/** Returns the newest noncurrent version of the key that matches `wanted`, or null. Rejects with a DhtError. */
export function findFiled(
  objects: Pick<ObjectService, 'list'>,
  bucket: string,
  key: string,
  wanted: (record: LiveRecord) => boolean,
): Promise<FiledVersion | null> {
  return findFirst(objects, versionsPrefix(bucket, key), wanted);
}
