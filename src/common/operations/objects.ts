/**
 * The object operations of the /v1 API. They are the hot path, so their handlers skip the router and parse the inputs
 * themselves.
 */
import * as z from 'zod';
import { listPageSchema, receiptSchema } from '../domain/http/object-types.ts';
import { problemSchema } from '../domain/http/schema-parts.ts';
import { MAX_LIST_PAGE_SIZE, MAX_OBJECT_BYTES } from '../domain/limits.ts';
import { pageSize } from './inputs.ts';
import { ANYONE, AUTHENTICATED, defineOperation } from './operation.ts';

const COLLECTION = '/v1/objects';
const OBJECT = `${COLLECTION}/*name`;

const IF_MATCH = {
  'If-Match':
    'Proceed only if the object has one of these ETags or quoted x-dht-version tokens, or for "*", if it exists. An ' +
    'ETag depends on the content; only a token detects every write.',
};
const WRITE_HEADERS = {
  ...IF_MATCH,
  'Idempotency-Key':
    'Unique per write and reused for its retries. A write with a UUIDv7 is never applied twice. Other values are ' +
    'deduplicated only against the most recent writes to the object.',
};
const COMMON_ERRORS = {
  DHT_ERR_NAME_INVALID: 'The name must be UTF-8 without NUL, "." or ".." segments, percent-encoded once ("?" is %3F).',
  DHT_ERR_NOT_FOUND: 'The bucket or the object does not exist.',
  DHT_ERR_PRECONDITION_FAILED: 'Precondition failed.',
};
const WRITE_ERRORS = {
  ...COMMON_ERRORS,
  DHT_ERR_EARLIER_TRY_UNKNOWN: 'This attempt was not applied, but an earlier attempt of the same write may have been.',
  DHT_ERR_KEY_REUSED: 'The Idempotency-Key was already used for a different request.',
  DHT_ERR_OUTCOME_UNKNOWN: 'The write may have been applied (outcome "unknown").',
  DHT_ERR_DISK_FULL: 'Out of disk space.',
};

const READ = {
  port: 'gateway',
  permission: 's3:GetObject',
  credentials: ANYONE,
  headers: {
    ...IF_MATCH,
    'If-None-Match': 'Return 304 if the object has one of these ETags or quoted version tokens.',
    'If-Modified-Since': 'Return 304 if the object is not newer. Ignored if If-None-Match is present.',
    'If-Unmodified-Since': 'Return 412 if the object is newer. Ignored if If-Match is present.',
  },
  outputType: '*/*',
  otherStatuses: { 304: 'Not modified.' },
  errors: COMMON_ERRORS,
} as const;

export const GetObject = defineOperation({
  name: 'GetObject',
  route: `GET ${OBJECT}`,
  summary:
    'Get an object or a byte range of it, with ETag, x-dht-version, Last-Modified, its stored headers and ' +
    'x-dht-meta-*. Repr-Digest is omitted for multipart and encrypted objects',
  ...READ,
  headers: {
    ...READ.headers,
    Range: 'bytes=a-b, bytes=a- or bytes=-n. Multiple ranges return the whole object.',
    'If-Range': 'Return the whole object unless it has this ETag or quoted version token, never a date.',
  },
  otherStatuses: { ...READ.otherStatuses, 206: 'The requested range, with Content-Range.' },
  errors: { ...READ.errors, DHT_ERR_RANGE_NOT_SATISFIABLE: 'Content-Range has the object size.' },
});

export const HeadObject = defineOperation({
  name: 'HeadObject',
  route: `HEAD ${OBJECT}`,
  summary: 'Get the headers of an object',
  ...READ,
});

export const PutObject = defineOperation({
  name: 'PutObject',
  route: `PUT ${OBJECT}`,
  summary:
    `Create or replace an object of at most ${MAX_OBJECT_BYTES} bytes. Content-Type, Cache-Control, ` +
    'Content-Disposition, Content-Language, Expires and x-dht-meta-* are stored',
  port: 'gateway',
  permission: 's3:PutObject',
  credentials: ANYONE,
  headers: {
    ...WRITE_HEADERS,
    'If-None-Match': '"*" writes only if the object does not exist.',
    'Content-MD5': 'Verified before the write is committed.',
    'Content-Digest': 'md5, sha-256, sha-512 or blake3. Verified before the write is committed.',
    'Repr-Digest': 'Same as Content-Digest.',
  },
  bodyType: '*/*',
  output: receiptSchema,
  otherStatuses: { 201: 'Created.' },
  errors: {
    ...WRITE_ERRORS,
    DHT_ERR_LENGTH_REQUIRED: 'Content-Length or chunked encoding is required.',
    DHT_ERR_DIGEST_MISMATCH: 'The body does not match the declared digest.',
  },
});

export const DeleteObject = defineOperation({
  name: 'DeleteObject',
  route: `DELETE ${OBJECT}`,
  summary: 'Delete an object, if it exists',
  port: 'gateway',
  permission: 's3:DeleteObject',
  credentials: ANYONE,
  headers: WRITE_HEADERS,
  errors: WRITE_ERRORS,
});

export const ListObjects = defineOperation({
  name: 'ListObjects',
  route: `GET ${COLLECTION}`,
  summary: 'List objects across the cluster, in byte order of their keys',
  port: 'gateway',
  permission: 's3:ListBucket',
  credentials: ANYONE,
  query: z.object({
    prefix: z.string().optional().describe('Return only keys that start with this prefix.'),
    delimiter: z
      .string()
      .optional()
      .describe('Group keys that contain the delimiter after the prefix into common prefixes.'),
    limit: pageSize(MAX_LIST_PAGE_SIZE).optional().describe('Maximum number of objects and common prefixes per page.'),
    cursor: z.string().optional().describe('The cursor of the previous page.'),
  }),
  output: listPageSchema,
});

export const PostObject = defineOperation({
  name: 'PostObject',
  route: `POST ${COLLECTION}`,
  summary: 'Upload the files of a form, using their file names as object keys. Returns one result per file',
  port: 'gateway',
  permission: 's3:PutObject',
  credentials: AUTHENTICATED,
  query: z.object({ prefix: z.string().optional().describe('Prepended to each file name.') }),
  bodyType: 'multipart/form-data',
  output: z.array(z.union([receiptSchema, problemSchema])),
  otherStatuses: { 207: 'All files were stored. Each non-empty field that is not a file is reported as an error.' },
  errors: {
    DHT_ERR_REQUEST_INVALID:
      'Malformed or truncated form. If a file could not be stored, the status and code are those of the first such ' +
      'file, as for a PUT. "parts" has the result of each part that was processed.',
    DHT_ERR_NOT_FOUND: 'The bucket does not exist.',
    DHT_ERR_LENGTH_REQUIRED: 'The request has no body.',
    DHT_ERR_DIGEST_MISMATCH: 'A file does not match the digest in the headers of its part.',
    DHT_ERR_TOO_LARGE: 'Too many parts or too much non-file data. "parts" has the results of the preceding parts.',
    DHT_ERR_DISK_FULL: 'Out of disk space.',
  },
});
