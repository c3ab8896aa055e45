/**
 * Parses the headers of a PUT or DELETE: preconditions, stored headers, user metadata, digests and idempotency key. An
 * unsupported precondition is rejected rather than ignored, because the client relies on it to prevent lost updates.
 * Source: [RFC 9110] "Preconditions", "PUT".
 */
import { hash } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import type { OpId } from '../../../common/domain/ids.ts';
import { ID_HEX_LENGTH } from '../../../common/domain/ids.ts';
import { MAX_CONTENT_TYPE_BYTES } from '../../../common/domain/limits.ts';
import { parseKeyTimestamp } from '../../../common/domain/registers/operation-key.ts';
import type { WriteOptions } from '../../../model/objects/objects.ts';
import { findMetadataProblem } from '../../../model/records/object-limits.ts';
import type { ObjectMetadata } from '../../../model/records/object-version.ts';
import type { Precondition } from '../../../model/transaction/guards.ts';
import { parseDigestHeaders, type DeclaredDigest } from './body-digest.ts';
import { INVALID_IF_MATCH_MESSAGE, matchesTags, parseEntityTags } from './entity-tag.ts';

export type WriteHeaders = Pick<WriteOptions, 'precondition' | 'identity'>;

export interface PutHeaders extends WriteHeaders {
  readonly metadata: ObjectMetadata;
  readonly digests: readonly DeclaredDigest[];
}

const META_PREFIX = 'x-dht-meta-';
const STORED_HEADERS = ['cache-control', 'content-disposition', 'content-language', 'expires'] as const;
const DEFAULT_CONTENT_TYPE = 'application/octet-stream';
/** In characters. A UUID has 36. */
const MAX_IDEMPOTENCY_KEY_LENGTH = 256;
const FORM_DATA_PATTERN = /^\s*multipart\/form-data\s*(?:;|$)/i;
const IS_ABSENT: Precondition = { id: 'absent', holds: (version) => version?.kind !== 'object' };
const NO_META: readonly (readonly [string, string])[] = [];

/** Returns the parsed headers, or an error message. Idempotency keys are scoped to `user`. */
export function parsePutHeaders(headers: IncomingHttpHeaders, user: string | null): PutHeaders | string {
  const writeHeaders = parseWriteHeaders(headers, 'PUT', user);
  if (typeof writeHeaders === 'string') return writeHeaders;
  const encoding = headers['content-encoding'];
  if (encoding !== undefined && encoding !== 'identity')
    return 'Content-Encoding is not supported. Send the body exactly as it should be stored.';
  if (headers['content-range'] !== undefined) return 'Content-Range is not supported. A PUT replaces the whole object.';
  const contentType = headers['content-type'] ?? DEFAULT_CONTENT_TYPE;
  const typeBytes = Buffer.byteLength(contentType);
  if (typeBytes > MAX_CONTENT_TYPE_BYTES)
    return `Content-Type has ${typeBytes} bytes (limit ${MAX_CONTENT_TYPE_BYTES}).`;
  if (FORM_DATA_PATTERN.test(contentType))
    return (
      'PUT does not accept multipart/form-data. Send the raw file, as "curl -T FILE" does, or POST the form to ' +
      '/v1/objects.'
    );
  const meta = parseUserMetadata(headers);
  if (typeof meta === 'string') return meta;
  const digests = parseDigestHeaders(headers);
  if (typeof digests === 'string') return digests;
  return { ...writeHeaders, metadata: { contentType, user: meta, headers: pickStoredHeaders(headers) }, digests };
}

function pickStoredHeaders(headers: IncomingHttpHeaders): ObjectMetadata['headers'] {
  const names = STORED_HEADERS.filter((name) => headers[name] !== undefined);
  return Object.fromEntries(names.map((name) => [name, headers[name]]));
}

export function parseWriteHeaders(
  headers: IncomingHttpHeaders,
  method: 'PUT' | 'DELETE',
  user: string | null,
): WriteHeaders | string {
  const precondition = parsePrecondition(headers, method);
  if (typeof precondition === 'string') return precondition;
  const key = headers['idempotency-key'];
  if (key === undefined) return { precondition };
  if (typeof key !== 'string' || key.length === 0 || key.length > MAX_IDEMPOTENCY_KEY_LENGTH)
    return `Idempotency-Key must be 1 to ${MAX_IDEMPOTENCY_KEY_LENGTH} characters.`;
  const opId = hash('sha256', `${user ?? ''}\n${key}`, 'hex').slice(0, ID_HEX_LENGTH) as OpId;
  return { precondition, identity: { opId, firstSentMs: parseKeyTimestamp(key) } };
}

function parsePrecondition(headers: IncomingHttpHeaders, method: 'PUT' | 'DELETE'): Precondition | null | string {
  const ifMatch = headers['if-match'];
  const ifNoneMatch = headers['if-none-match'];
  if (headers['if-unmodified-since'] !== undefined)
    return 'If-Unmodified-Since is not supported on writes because dates are too coarse. Use If-Match.';
  if (ifMatch === undefined && ifNoneMatch === undefined) return null;
  if (ifMatch !== undefined && ifNoneMatch !== undefined) return 'If-Match and If-None-Match are mutually exclusive.';
  if (ifNoneMatch !== undefined) {
    return method === 'PUT' && ifNoneMatch.trim() === '*'
      ? IS_ABSENT
      : 'The only If-None-Match supported on writes is "*" on PUT (create only).';
  }
  const tags = parseEntityTags(ifMatch ?? '');
  if (tags === null) return INVALID_IF_MATCH_MESSAGE;
  return {
    id: JSON.stringify(tags),
    holds: (version, revision) => version?.kind === 'object' && matchesTags(tags, { version, revision }, 'strong'),
  };
}

function parseUserMetadata(headers: IncomingHttpHeaders): readonly (readonly [string, string])[] | string {
  let meta: (readonly [string, string])[] | null = null;
  for (const header in headers) {
    if (!header.startsWith(META_PREFIX)) continue;
    const name = header.slice(META_PREFIX.length);
    const value = String(headers[header]);
    if (name === '') return `A metadata name is required after ${META_PREFIX}.`;
    (meta ??= []).push([name, value]);
  }
  return meta === null ? NO_META : (findMetadataProblem(meta) ?? meta);
}
