/**
 * An object's content headers, user metadata and tags as one map of *fields*, and their form at a target. A field that
 * the target would not preserve is *carried* in one metadata entry, which overrides the target's own value. Pure.
 */
import { isUtf8 } from 'node:buffer';
import { hash } from 'node:crypto';
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { hasReplicationMarker, SOURCE_HEADER, SOURCE_ID } from '../../common/domain/http/replication-marker.ts';
import {
  CARRIED_HEADER,
  carriedFieldsSchema,
  type CarriedFieldsJson,
} from '../../common/domain/http/replication-types.ts';
import { trimHeaderValue } from '../../common/domain/http/header-text.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import { encodeComponent, isSignableHeader } from '../../common/s3-client/signing.ts';
import { findMetadataProblem, findTagProblem } from '../../model/records/object-limits.ts';
import type { ObjectMetadata, ObjectVersion, Tags } from '../../model/records/object-version.ts';

export { SOURCE_HEADER, SOURCE_ID };

/** By header name. */
export type CopyFields = ReadonlyMap<string, string>;

export interface DecodedCopy {
  readonly fields: CopyFields;
  /** The names of the fields that the copy carries, or declares absent. */
  readonly carried: readonly string[];
  /** Some fields did not fit. Uploading the version again would not change that. */
  readonly isPartial: boolean;
}

export interface ParsedFields {
  readonly metadata: ObjectMetadata;
  readonly tags: Tags;
  /** Describes what was left out because PutObject would reject it. */
  readonly omissions: readonly string[];
}

export const META_PREFIX = 'x-amz-meta-';
export const TAGS = 'x-amz-tagging';
export const REDIRECT = 'x-amz-website-redirect-location';
/** Lets a restore use the same KMS key again. */
export const KMS_KEY_HEADER = 'x-amz-meta-dht-kms-key';
/** MinIO drops these headers, or rewrites their values. Every release looks for them in these entries. */
const REPEATED_HEADERS = new Map([
  [REDIRECT, 'x-amz-meta-dht-redirect'],
  ['expires', 'x-amz-meta-dht-expires'],
]);
export const RESERVED_HEADERS = [SOURCE_HEADER, KMS_KEY_HEADER, CARRIED_HEADER, ...REPEATED_HEADERS.values()];
/** The names in `ObjectMetadata.headers`, by field. */
const STORED_HEADERS = new Map([
  ['cache-control', 'cache-control'],
  ['content-disposition', 'content-disposition'],
  ['content-encoding', 'content-encoding'],
  ['content-language', 'content-language'],
  ['expires', 'expires'],
  [REDIRECT, 'website-redirect-location'],
] as const);
const MAX_CARRIED_BYTES = 2 ** 17;
/** A partial copy still carries the headers up to this length. */
const MAX_SHORT_VALUE = 100;

/** Omits the entries that replication has added if the version is itself a copy, so that a chain does not grow. */
export function getFields({ metadata, protection }: ObjectVersion): CopyFields {
  const optional = [...STORED_HEADERS].map(([field, name]) => [field, metadata.headers[name] ?? ''] as const);
  const fields = new Map([
    ['content-type', metadata.contentType],
    ...[...optional, [TAGS, formatTags(protection.tags)] as const].filter(([, value]) => value !== ''),
    ...metadata.user.map(([name, value]) => [META_PREFIX + name, value] as const),
  ]);
  // The carried entry stays, because no other field has its content.
  if (hasReplicationMarker(fields))
    for (const name of RESERVED_HEADERS) if (name !== CARRIED_HEADER) fields.delete(name);
  return fields;
}

/** Reverses `getFields`. Anyone who may write to a target can forge the fields, so PutObject's checks apply. */
export function parseFields(copyFields: CopyFields): ParsedFields {
  // A carried field has not passed through an HTTP parser.
  const fields = new Map([...copyFields].map(([name, value]) => [name.toLowerCase(), trimHeaderValue(value)]));
  const user = [...fields]
    .filter(([name]) => name.startsWith(META_PREFIX))
    .map(([name, value]) => [name.slice(META_PREFIX.length), value] as const);
  const stored = [...STORED_HEADERS].filter(([field]) => fields.has(field));
  const headers = Object.fromEntries(stored.map(([field, name]) => [name, fields.get(field)]));
  const tags = [...new URLSearchParams(fields.get(TAGS))];
  const [metadataProblem, tagProblem] = [findMetadataProblem(user), findTagProblem(tags)];
  return {
    metadata: { contentType: fields.get('content-type') ?? '', user: metadataProblem === null ? user : [], headers },
    tags: tagProblem === null ? tags : [],
    omissions: [
      ...(metadataProblem === null ? [] : [`its user metadata (${metadataProblem})`]),
      ...(tagProblem === null ? [] : [`its tags (${tagProblem})`]),
    ],
  };
}

export function formatTags(tags: Tags): string {
  const sorted = tags.toSorted(([a], [b]) => compareNames(a, b));
  return sorted.map((tag) => tag.map(encodeComponent).join('=')).join('&');
}

export function digestTags(tags: Tags): string {
  return hash('sha256', JSON.stringify(tags), 'hex').slice(0, 16);
}

/** The header x-amz-tagging-count would not do, because a target omits it if the key may not read tags. */
export function mayHaveTags(copy: ReadonlyMap<string, string>): boolean {
  return !wasCopiedWithTags(copy, []);
}

export function wasCopiedWithTags(copy: ReadonlyMap<string, string>, tags: Tags): boolean {
  return copy.get(SOURCE_HEADER)?.endsWith(`-${digestTags(tags)}`) === true;
}

/** Returns the names of the fields that were lost, changed or added. */
export function diffFields(expected: CopyFields, actual: CopyFields): string[] {
  return [...new Set([...expected.keys(), ...actual.keys()])].filter((name) => expected.get(name) !== actual.get(name));
}

/**
 * Returns the request headers that store the fields.
 *
 * @param lost - The fields to carry instead of sending them. One that the object lacks is declared absent.
 * @param isPartial - Leaves out the lost fields that take much space.
 */
export function encodeFields(fields: CopyFields, lost: readonly string[], isPartial = false): Record<string, string> {
  const carried = new Set([...lost, ...RESERVED_HEADERS.filter((name) => fields.has(name))]);
  const headers: Record<string, string> = {};
  for (const [name, value] of fields) {
    if (carried.has(name)) continue;
    for (const header of [name, REPEATED_HEADERS.get(name) ?? name]) headers[header] = encodeHeader(value);
  }
  // The target would invent a type. The media type alone is never rejected.
  headers['content-type'] ??=
    /^[\w.+-]+\/[\w.+-]+/.exec(fields.get('content-type') ?? '')?.[0] ?? 'binary/octet-stream';
  if (carried.size === 0) return headers;
  const entries = [...carried]
    .map((name) => [name, fields.get(name) ?? null] as const)
    .filter(
      ([name, value]) => !isPartial || (!name.startsWith(META_PREFIX) && (value ?? '').length <= MAX_SHORT_VALUE),
    );
  const json = JSON.stringify({ fields: entries, isPartial });
  return { ...headers, [CARRIED_HEADER]: deflateRawSync(json).toString('base64url') };
}

/**
 * Reverses `encodeFields` for the response headers of a copy. They lack the tags, unless those are carried. An object
 * that replication has not written keeps all of its metadata.
 */
export function decodeFields(headers: ReadonlyMap<string, string>): DecodedCopy {
  const reserved = new Map(
    hasReplicationMarker(headers) ? RESERVED_HEADERS.map((name) => [name, headers.get(name)]) : [],
  );
  const fields = new Map([['content-type', 'binary/octet-stream']]);
  for (const [name, value] of headers)
    if (name.startsWith(META_PREFIX) && !reserved.has(name)) fields.set(name, decodeHeader(value));
  for (const name of ['content-type', ...STORED_HEADERS.keys()]) {
    const value = reserved.get(REPEATED_HEADERS.get(name) ?? name) ?? headers.get(name) ?? '';
    if (value !== '') fields.set(name, decodeHeader(value));
  }
  const { fields: entries, isPartial } = parseCarried(reserved.get(CARRIED_HEADER));
  for (const [name, value] of entries)
    if (value === null) fields.delete(name);
    else fields.set(name, value);
  return { fields, carried: entries.map(([name]) => name), isPartial };
}

function parseCarried(text: string | undefined): CarriedFieldsJson {
  if (text === undefined) return { fields: [], isPartial: false };
  try {
    const json = inflateRawSync(Buffer.from(text, 'base64url'), { maxOutputLength: MAX_CARRIED_BYTES });
    return carriedFieldsSchema.parse(JSON.parse(json.toString('utf8')));
  } catch {
    return { fields: [], isPartial: true };
  }
}

/** Decodes only what `encodeHeader` could have encoded. Any other encoded word is the client's own. */
export function decodeHeader(value: string): string {
  const [, base64] = /^=\?[\w-]+\?B\?([\w+/=]+)\?=$/.exec(value) ?? [];
  const decoded = base64 === undefined ? value : Buffer.from(base64, 'base64').toString('latin1');
  return /^[\t\x20-\x7e\x80-\xff]*$/.test(decoded) && encodeHeader(decoded) === value ? decoded : value;
}

/** Falls back to an encoded word (RFC 2047), as AWS does for such values. */
export function encodeHeader(value: string): string {
  if (isSignableHeader(value)) return value;
  const bytes = Buffer.from(value, 'latin1');
  return `=?${isUtf8(bytes) ? 'UTF-8' : 'ISO-8859-1'}?B?${bytes.toString('base64')}?=`;
}
