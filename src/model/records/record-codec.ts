/**
 * Encodes heads and rows as register records. The value is JSON. The content type and user metadata of a version use
 * the record's own fields, where they need no escaping.
 */
import { MAX_CONTENT_TYPE_BYTES, MAX_META_BYTES } from '../../common/domain/limits.ts';
import { isLostRecord, RecordLostError } from '../../common/domain/registers/lost-record.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import type { RegisterChange, RegisterWrite } from '../../common/domain/registers/register-update.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import { isUnconverted, requireValue } from './legacy/unconverted-record.ts';
import {
  NO_PROTECTION,
  type DeleteMarker,
  type ObjectDraft,
  type ObjectMetadata,
  type ObjectVersion,
  type Version,
  type VersionIdentity,
} from './object-version.ts';
import { EMPTY_HEAD, hasUndeliveredChanges, type Head, type UploadRow, type VersionRow } from './records.ts';

/** Leaves room in a record for a pending change and for events. */
const MAX_METADATA_BYTES = 24 * 1024;

type StoredVersion =
  | DeleteMarker
  | (Omit<ObjectVersion, 'metadata' | 'protection'> & {
      readonly headers: ObjectMetadata['headers'];
      readonly protection: Partial<ObjectVersion['protection']>;
    });

/** Returns a tombstone for a head that has neither a version nor any work. */
export function encodeHead(head: Head, body: RegisterWrite['body']): RegisterChange {
  const { current } = head;
  const hasWork = head.pending.length > 0 || hasUndeliveredChanges(head);
  if (current === null && !hasWork) return { kind: 'delete' };
  const stored: Partial<Record<keyof Head, unknown>> = omitDefaults(head, EMPTY_HEAD);
  stored.current = current && toStored(current);
  const value = JSON.stringify(stored);
  return toWrite(value, current, body, hasWork, current?.kind !== 'object');
}

/** Encodes a head without versions that must exist for a moment. A background job removes it if it stays empty. */
export function encodePlaceholderHead(head: Head): RegisterWrite {
  return toWrite(JSON.stringify(omitDefaults(head, EMPTY_HEAD)), null, 'none', true, true);
}

/**
 * An unconverted record counts as a head without versions, so that it blocks neither listings nor its replacement.
 * Reads of the key must reject it with `requireValue`.
 *
 * A stored head may lack `isNullDeleted`, `clientWrite` and `copy` even if they were set before its last write.
 */
export function decodeHead(record: LiveRecord): Head {
  if (isUnconverted(record)) return EMPTY_HEAD;
  const stored = decodeRow<Partial<Omit<Head, 'current'>> & { readonly current?: StoredVersion | null }>(record);
  // Every read decodes a head, and spreading parsed JSON over the defaults is several times slower than a literal.
  return {
    current: stored.current ? fromStored(stored.current, record) : null,
    revision: stored.revision ?? EMPTY_HEAD.revision,
    nullSeq: stored.nullSeq ?? EMPTY_HEAD.nullSeq,
    isNullDeleted: stored.isNullDeleted ?? EMPTY_HEAD.isNullDeleted,
    isArchivable: stored.isArchivable ?? EMPTY_HEAD.isArchivable,
    isBodyInRow: stored.isBodyInRow ?? EMPTY_HEAD.isBodyInRow,
    hasAliases: stored.hasAliases ?? EMPTY_HEAD.hasAliases,
    isAfterDiscard: stored.isAfterDiscard ?? EMPTY_HEAD.isAfterDiscard,
    bucket: stored.bucket ?? EMPTY_HEAD.bucket,
    clientWrite: stored.clientWrite ?? EMPTY_HEAD.clientWrite,
    pending: stored.pending ?? EMPTY_HEAD.pending,
    events: stored.events ?? EMPTY_HEAD.events,
    dirty: stored.dirty ?? EMPTY_HEAD.dirty,
    copy: stored.copy ?? EMPTY_HEAD.copy,
  };
}

export function encodeVersionRow({ stamp, version }: VersionRow, body: RegisterWrite['body']): RegisterWrite {
  return toWrite(JSON.stringify({ stamp, version: toStored(version) }), version, body, false, false);
}

export function decodeVersionRow(record: LiveRecord): VersionRow {
  const { stamp, version } = decodeRow<{ readonly stamp: string; readonly version: StoredVersion }>(record);
  return { stamp, version: fromStored(version, record) };
}

export function encodeUploadRow(row: UploadRow): RegisterWrite {
  return encodeRow(row, { hasWork: row.state === 'garbage' || (row.state === 'attached' && !row.isSwept) });
}

/** Encodes a row that holds no version. */
export function encodeRow(
  row: object,
  { hasWork = false, body = 'none' }: Partial<Pick<RegisterWrite, 'hasWork' | 'body'>> = {},
): RegisterWrite {
  return toWrite(JSON.stringify(row), null, body, hasWork, false);
}

/** @throws DhtError DHT_ERR_DATA_DAMAGED if the record is not in this format, or DHT_ERR_DATA_LOST if it is lost. */
export function decodeRow<Row extends object>(record: LiveRecord): Row {
  if (isLostRecord(record)) throw new RecordLostError(record);
  return JSON.parse(requireValue(record)) as Row;
}

/** Returns the approximate stored size in bytes of a version's metadata, tags and ACL. */
export function measureMetadata({ metadata, protection }: Pick<ObjectDraft, 'metadata' | 'protection'>): number {
  let bytes = Buffer.byteLength(metadata.contentType + JSON.stringify([metadata.headers, protection]));
  for (const [name, value] of metadata.user) bytes += Buffer.byteLength(name + value);
  return bytes;
}

/** @throws ModelError InvalidRequest if the metadata does not fit in a record. */
export function checkMetadataSize(object: Pick<ObjectDraft, 'metadata' | 'protection'>): void {
  const { contentType, user } = object.metadata;
  const isTooLarge =
    Buffer.byteLength(contentType) > MAX_CONTENT_TYPE_BYTES ||
    user.some((entry) => entry.some((text) => Buffer.byteLength(text) > MAX_META_BYTES)) ||
    measureMetadata(object) > MAX_METADATA_BYTES;
  if (isTooLarge)
    throw new ModelError(
      'InvalidRequest',
      `The object's headers, tags and ACL are too large (limits: ${MAX_CONTENT_TYPE_BYTES} bytes for the content ` +
        `type, ${MAX_META_BYTES} per value, ${MAX_METADATA_BYTES} in total).`,
    );
}

function toWrite(
  value: string,
  version: Version | null,
  body: RegisterWrite['body'],
  hasWork: boolean,
  isHidden: boolean,
): RegisterWrite {
  const { contentType = '', user: meta = [] } = version?.kind === 'object' ? version.metadata : {};
  return { kind: 'write', value, contentType, meta, body, hasWork, isHidden };
}

function toStored(version: Version): StoredVersion {
  if (version.kind !== 'object') return version;
  const { kind, seq, id, prev, modifiedMs, content, metadata } = version;
  const protection = omitDefaults(version.protection, NO_PROTECTION);
  return withPrevTime({ kind, seq, id, prev, modifiedMs, content, headers: metadata.headers, protection }, version);
}

function fromStored(stored: StoredVersion, { contentType, meta }: LiveRecord): Version {
  if (stored.kind !== 'object') return stored;
  const { kind, seq, id, prev, modifiedMs, content, headers } = stored;
  const protection = { ...NO_PROTECTION, ...stored.protection };
  const metadata = { contentType, user: meta, headers };
  return withPrevTime({ kind, seq, id, prev, modifiedMs, content, metadata, protection }, stored);
}

function withPrevTime<T extends VersionIdentity>(version: T, { prevModifiedMs }: VersionIdentity): T {
  return prevModifiedMs === undefined ? version : { ...version, prevModifiedMs };
}

function omitDefaults<T extends object>(object: T, defaults: T): Partial<T> {
  const result: Partial<T> = {};
  for (const key in object) {
    const value = object[key];
    if (value !== defaults[key] && !(Array.isArray(value) && value.length === 0)) result[key] = value;
  }
  return result;
}
