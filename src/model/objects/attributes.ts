/**
 * What S3 keeps of an object beside its body and the user's metadata: ETag, headers, tags, access list. It stands in
 * the record's metadata under names that begin with "!", which no client can send, so the format of records stays.
 */
import { ballotWallMs } from '../../common/domain/ballot.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { CONTENT_TYPE_BYTES_MAX, META_BYTES_MAX } from '../../common/domain/limits.ts';
import type { Meta } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';

export type AttributeName =
  /** MD5 in hex; with "-N" of one in N parts. */
  | 'etag'
  | 'cache-control'
  | 'content-disposition'
  | 'content-encoding'
  | 'content-language'
  | 'expires'
  | 'website-redirect-location'
  | 'storage-class'
  /** ALGORITHM:FULL_OBJECT|COMPOSITE:base64 */
  | 'checksum'
  /** JSON: [name, value] each. */
  | 'tags'
  | 'owner'
  /** The owner is a writer admitted by the bucket's ACL or policy. */
  | 'writer-owned'
  /** JSON: an Acl. */
  | 'acl'
  /** Milliseconds since 1970, where the record is newer than the object. */
  | 'modified'
  /** The body is in parts (parts.ts): id of the upload, and bytes in all. */
  | 'parts'
  | 'size'
  /** Of a part: name of the upload's register. */
  | 'upload'
  /** Id of the version, where it isn't that of the record. */
  | 'version'
  /** The record's own version is the id. */
  | 'versioned'
  /** Clock of the write that made the version, where it has no id and the record is newer. */
  | 'clock'
  /** Of a filed version: clock of the record that it was copied from. */
  | 'filed'
  /** Of a filed version: somebody makes it the latest again, or did. */
  | 'returning'
  /** The current version is being deleted permanently and can no longer be locked or become noncurrent (R20). */
  | 'ending'
  /** "marker": there is no object, it was deleted in this version. */
  | 'deleted'
  /** GOVERNANCE or COMPLIANCE, and milliseconds since 1970. */
  | 'retention-mode'
  | 'retain-until'
  | 'legal-hold'
  /** JSON: an Encryption. */
  | 'encryption';

export type Attributes = { readonly [K in AttributeName]?: string | null };

const MARK = '!';
/** Bytes of all names and values: with them a record still fits the head of a frame. */
const HEAD_BYTES_MAX = 24 * 1024;
/** A character takes up to three bytes of UTF-8. */
const PIECE_CHARACTERS = Math.floor(META_BYTES_MAX / 3);

export function attributeOf({ meta }: Pick<LiveRecord, 'meta'>, name: AttributeName): string | null {
  const wanted = MARK + name;
  let text: string | null = null;
  // A long text is in several pieces.
  for (const [field, value] of meta) if (field === wanted) text = text === null ? value : text + value;
  return text;
}

export function isAttributeName(name: string): boolean {
  return name.startsWith(MARK);
}

/** What the client gave. */
export function userMeta({ meta }: Pick<LiveRecord, 'meta'>): Meta {
  return meta.some(([name]) => isAttributeName(name)) ? meta.filter(([name]) => !isAttributeName(name)) : meta;
}

/** Returns the named attributes of a record; those that it lacks are null. */
export function pickAttributes(record: Pick<LiveRecord, 'meta'>, names: readonly AttributeName[]): Attributes {
  return Object.fromEntries(names.map((name) => [name, attributeOf(record, name)]));
}

export function attributesMeta(attributes: Attributes): Meta {
  const meta: [string, string][] = [];
  for (const name in attributes) {
    const text = attributes[name as AttributeName] ?? null;
    if (text === null) continue;
    for (const piece of pieces(text)) meta.push([MARK + name, piece]);
  }
  return meta;
}

/** At least one; no character is cut in two. */
function pieces(text: string): readonly string[] {
  const found: string[] = [];
  let at = 0;
  do {
    let end = Math.min(at + PIECE_CHARACTERS, text.length);
    if (end < text.length && !text.slice(at, end).isWellFormed()) end--;
    found.push(text.slice(at, end));
    at = end;
  } while (at < text.length);
  return found;
}

/** The record's metadata with these attributes in place of those of the same names. */
export function amendedMeta({ meta }: Pick<LiveRecord, 'meta'>, attributes: Attributes): Meta {
  const replaced = Object.keys(attributes).map((name) => MARK + name);
  return [...meta.filter(([name]) => !replaced.includes(name)), ...attributesMeta(attributes)];
}

/**
 * Returns the ETag without quotes. An object written through /v1 has no MD5, so it gets a multipart-style ETag. If its
 * body is stored as a part, the record's own body is empty and only the manifest ID identifies the content.
 */
export function etagOf(record: LiveRecord): string {
  return attributeOf(record, 'etag') ?? `${(attributeOf(record, 'parts') ?? record.body.sha256).slice(0, 32)}-1`;
}

/** Bytes of the object, also where its body is in parts. */
export function sizeOf(record: LiveRecord): number {
  const size = record.body.size === 0 ? attributeOf(record, 'size') : null;
  return size === null ? record.body.size : Number(size);
}

export function modifiedMs(record: LiveRecord): number {
  const modified = attributeOf(record, 'modified');
  return modified === null ? ballotWallMs(record.version) : Number(modified);
}

/**
 * No replica could take a record with more: its write would be tried until its time is up, and hold up others.
 * DHT_ERR_REQUEST_INVALID.
 */
export function checkHead({ contentType, meta }: Pick<LiveRecord, 'contentType' | 'meta'>): void {
  const bytes = meta.flat().map((text) => Buffer.byteLength(text));
  const isTooLong =
    Buffer.byteLength(contentType) > CONTENT_TYPE_BYTES_MAX ||
    bytes.some((count) => count > META_BYTES_MAX) ||
    bytes.reduce((sum, count) => sum + count, 0) > HEAD_BYTES_MAX;
  if (isTooLong)
    throw new DhtError(
      'DHT_ERR_REQUEST_INVALID',
      `The object's headers, tags and access list are too long: a content type may have ${CONTENT_TYPE_BYTES_MAX} ` +
        `bytes, one value ${META_BYTES_MAX}, all together ${HEAD_BYTES_MAX}.`,
    );
}

export type Tags = readonly (readonly [name: string, value: string])[];

export function tagsOf(record: Pick<LiveRecord, 'meta'>): Tags {
  const text = attributeOf(record, 'tags');
  return text === null ? [] : (JSON.parse(text) as Tags);
}

export function tagsText(tags: Tags): string | null {
  return tags.length === 0 ? null : JSON.stringify(tags);
}
