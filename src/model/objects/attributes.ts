/**
 * System metadata of an object: ETag, headers, tags, ACL and internal state. Attributes are stored in the record's
 * metadata under names that start with "!", which clients cannot use. All attribute names are part of the stored
 * format.
 */
import { getBallotWallMs } from '../../common/domain/ballot.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { MAX_CONTENT_TYPE_BYTES, MAX_META_BYTES } from '../../common/domain/limits.ts';
import type { Meta } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';

export type AttributeName =
  /** Hex MD5. A multipart object with N parts has the suffix "-N". */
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
  /** A JSON array of [key, value] pairs. */
  | 'tags'
  | 'owner'
  /** The owner is a writer admitted by the bucket's ACL or policy. */
  | 'writer-owned'
  /** JSON: an Acl. */
  | 'acl'
  /** Last-modified time in Unix milliseconds, if the record was rewritten after the object was created. */
  | 'modified'
  /** For a multipart object (manifests.ts): the manifest ID, and the total size in bytes. */
  | 'parts'
  | 'size'
  /** For a part: the register name of its multipart upload. */
  | 'upload'
  /** The version ID, if it is not derived from the record's ballot. */
  | 'version'
  /** The version ID is derived from the record's ballot. */
  | 'versioned'
  /** For a null version whose record was rewritten: the HLC timestamp of the original write. */
  | 'clock'
  /** For a noncurrent version: the HLC timestamp of the record that it was copied from. */
  | 'filed'
  /** For a noncurrent version: it is being, or has been, promoted to current. */
  | 'returning'
  /** The current version is being deleted permanently and can no longer be locked or become noncurrent (R20). */
  | 'ending'
  /** "marker" for a delete marker. */
  | 'deleted'
  /** GOVERNANCE or COMPLIANCE, and the retain-until date in Unix milliseconds. */
  | 'retention-mode'
  | 'retain-until'
  | 'legal-hold'
  /** JSON: an Encryption. */
  | 'encryption';

export type Attributes = { readonly [K in AttributeName]?: string | null };

const ATTRIBUTE_PREFIX = '!';
/** Limit on all metadata names and values, so that a record fits in a frame header. */
const MAX_TOTAL_META_BYTES = 24 * 1024;
/** A UTF-16 code unit takes up to three bytes of UTF-8. */
const CHUNK_LENGTH = Math.floor(MAX_META_BYTES / 3);

export function getAttribute({ meta }: Pick<LiveRecord, 'meta'>, name: AttributeName): string | null {
  const storedName = ATTRIBUTE_PREFIX + name;
  let text: string | null = null;
  // A long value is split across several entries.
  for (const [field, value] of meta) if (field === storedName) text = text === null ? value : text + value;
  return text;
}

export function isAttributeName(name: string): boolean {
  return name.startsWith(ATTRIBUTE_PREFIX);
}

/** Returns the user-defined metadata. */
export function getUserMetadata({ meta }: Pick<LiveRecord, 'meta'>): Meta {
  return meta.some(([name]) => isAttributeName(name)) ? meta.filter(([name]) => !isAttributeName(name)) : meta;
}

/** Returns the named attributes of a record; those that it lacks are null. */
export function pickAttributes(record: Pick<LiveRecord, 'meta'>, names: readonly AttributeName[]): Attributes {
  return Object.fromEntries(names.map((name) => [name, getAttribute(record, name)]));
}

export function encodeAttributes(attributes: Attributes): Meta {
  const meta: [string, string][] = [];
  for (const name in attributes) {
    const text = attributes[name as AttributeName] ?? null;
    if (text === null) continue;
    for (const chunk of chunks(text)) meta.push([ATTRIBUTE_PREFIX + name, chunk]);
  }
  return meta;
}

/** Splits a value into one or more chunks without breaking a surrogate pair. */
function chunks(text: string): readonly string[] {
  const parts: string[] = [];
  let at = 0;
  do {
    let end = Math.min(at + CHUNK_LENGTH, text.length);
    if (end < text.length && !text.slice(at, end).isWellFormed()) end--;
    parts.push(text.slice(at, end));
    at = end;
  } while (at < text.length);
  return parts;
}

/** Returns the record's metadata with these attributes replaced. A null value removes the attribute. */
export function withAttributes({ meta }: Pick<LiveRecord, 'meta'>, attributes: Attributes): Meta {
  const replaced = Object.keys(attributes).map((name) => ATTRIBUTE_PREFIX + name);
  return [...meta.filter(([name]) => !replaced.includes(name)), ...encodeAttributes(attributes)];
}

/**
 * Returns the ETag without quotes. An object written through /v1 has no MD5, so it gets a multipart-style ETag. If its
 * body is stored as a part, the record's own body is empty and only the manifest ID identifies the content.
 */
export function getEtag(record: LiveRecord): string {
  return getAttribute(record, 'etag') ?? `${(getAttribute(record, 'parts') ?? record.body.sha256).slice(0, 32)}-1`;
}

/** Returns the object size in bytes. For a multipart object this is the total of its parts. */
export function getObjectSize(record: LiveRecord): number {
  const size = record.body.size === 0 ? getAttribute(record, 'size') : null;
  return size === null ? record.body.size : Number(size);
}

export function getLastModifiedMs(record: LiveRecord): number {
  const modified = getAttribute(record, 'modified');
  return modified === null ? getBallotWallMs(record.version) : Number(modified);
}

/**
 * Rejects metadata that no replica would accept. Such a write would be retried until its deadline and block others.
 *
 * @throws DhtError DHT_ERR_REQUEST_INVALID.
 */
export function checkMetadataSize({ contentType, meta }: Pick<LiveRecord, 'contentType' | 'meta'>): void {
  const bytes = meta.flat().map((text) => Buffer.byteLength(text));
  const isTooLong =
    Buffer.byteLength(contentType) > MAX_CONTENT_TYPE_BYTES ||
    bytes.some((count) => count > MAX_META_BYTES) ||
    bytes.reduce((sum, count) => sum + count, 0) > MAX_TOTAL_META_BYTES;
  if (isTooLong)
    throw new DhtError(
      'DHT_ERR_REQUEST_INVALID',
      `The object's headers, tags and ACL are too large (limits: ${MAX_CONTENT_TYPE_BYTES} bytes for the ` +
        `content type, ${MAX_META_BYTES} per value, ${MAX_TOTAL_META_BYTES} in total).`,
    );
}

export type Tags = readonly (readonly [name: string, value: string])[];

export function getTags(record: Pick<LiveRecord, 'meta'>): Tags {
  const text = getAttribute(record, 'tags');
  return text === null ? [] : (JSON.parse(text) as Tags);
}

export function encodeTags(tags: Tags): string | null {
  return tags.length === 0 ? null : JSON.stringify(tags);
}
