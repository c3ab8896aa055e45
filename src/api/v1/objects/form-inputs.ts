/**
 * Finds the headers and fields of a form upload that ask for something that only a PUT or the S3 API provides. Each
 * function returns an error message, or null.
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { PartHeaders } from '../../http/bodies/part-headers.ts';
import { describeS3Input, isS3Header } from '../../http/request/s3-headers.ts';
import { MAX_ECHOED_LENGTH } from '../../http/request/request-target.ts';
import { InputSet } from '../../s3/operation-inputs.ts';
import { announcesDigestTrailer } from './body-digest.ts';

/** These only make sense for a single object. */
const PUT_HEADERS = new InputSet([
  ...['if-match', 'if-none-match', 'if-unmodified-since', 'idempotency-key'],
  ...['content-encoding', 'content-language', 'content-range', 'expires', 'x-dht-meta-*'],
]);
/** A part may have these, but for the whole form they would mean nothing. */
const PART_HEADERS = new InputSet(['content-disposition', 'content-md5', 'content-digest', 'repr-digest']);
/** The other fields of S3's POST Object that affect what is stored. */
const POST_OBJECT_FIELDS = new InputSet(['key', 'acl', 'tagging', 'policy', 'content-type', 'cache-control']);
/** Values with which clients describe the request itself, or keep it out of caches. They ask nothing of the files. */
const REQUEST_VALUES: ReadonlyMap<string, RegExp> = new Map([
  ['cache-control', /^(?:[ ,]|no-(?:cache|store|transform)|(?:must|proxy)-revalidate|(?:max|pre|post)-[a-z]+=0)*$/i],
  ['content-disposition', /^form-data\b/i],
  ['content-encoding', /^identity$/i],
  ['content-language', /^/],
  ['expires', /^(?:0|-1|)$/],
]);
const PLAIN_ENCODINGS = ['7bit', '8bit', 'binary'];

export function checkFormHeaders(headers: IncomingHttpHeaders, nowMs: number): string | null {
  if (announcesDigestTrailer(headers)) return describePutInput('A digest in a trailer');
  const name = Object.keys(headers)
    .filter((header) => PUT_HEADERS.has(header) || PART_HEADERS.has(header) || header === 'cache-control')
    .find((header) => !describesRequest(header, String(headers[header]), nowMs));
  return name === undefined ? null : describePutInput(name);
}

function describesRequest(name: string, value: string, nowMs: number): boolean {
  if (name === 'expires' && value.endsWith(' GMT')) return Date.parse(value) <= nowMs;
  return REQUEST_VALUES.get(name)?.test(value) === true;
}

/** A field can apply to every file of the form, so this error ends the upload. */
export function checkFormField({ field, fileName }: PartHeaders): string | null {
  const name = field.toLowerCase();
  // With a file name, it may be an SSE-C key that was read from a file, which must not become an object.
  if (isS3PartInput(name)) return describeS3Input(name);
  const isOption = [POST_OBJECT_FIELDS, PUT_HEADERS, PART_HEADERS].some((names) => names.has(name));
  return isOption && fileName === null ? describePutInput(`The field ${name}`) : null;
}

export function checkFileHeaders({ all, encoding }: PartHeaders): string | null {
  if (!PLAIN_ENCODINGS.includes(encoding))
    return 'Content-Transfer-Encoding is not supported. Send the part unencoded.';
  for (const name of all.keys()) {
    if (isS3PartInput(name)) return describeS3Input(name);
    if (PUT_HEADERS.has(name) || name === 'cache-control') return describePutInput(name);
  }
  return null;
}

/** Nothing verifies the payload hash of a part. */
function isS3PartInput(name: string): boolean {
  return isS3Header(name) || name === 'x-amz-content-sha256';
}

function describePutInput(input: string): string {
  const name = input.slice(0, MAX_ECHOED_LENGTH);
  return `${name} is not supported for form uploads. PUT each file separately, or use the S3 API.`;
}
