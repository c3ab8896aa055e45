/**
 * Parses the form fields that precede the file in a POST Object request. Parsing happens before authentication, so the
 * number and size of the fields are limited to what a request slot may hold without a memory reservation.
 *
 * @see S3 API Reference, "Creating an HTML Form"
 */
import { isUtf8 } from 'node:buffer';
import type { IncomingHttpHeaders } from 'node:http';
import type { BodySource } from '../../common/domain/registers/object-operation.ts';
import { decodeText } from '../../common/domain/text/decode-text.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { ChunkQueue } from '../http/bodies/chunk-queue.ts';
import { FormReader, type FormPart } from '../http/bodies/form-reader.ts';
import { isProtectionHeader, rejectDroppedProtection } from './protection-headers.ts';

export interface PostForm {
  /** Keyed by lowercase field name, with ${filename} expanded. Only the fields before the file count. */
  readonly fields: ReadonlyMap<string, string>;
  readonly file: FormPart;
  /** Reads the rest of the form. @throws S3Error if a field after the file asks for protection. */
  readonly finish: () => Promise<void>;
}

/** Total size of all field names and values. AWS allows 20 KB. */
const MAX_FIELD_BYTES = 64 * 1024;
const MAX_FIELDS = 1000;
/**
 * Maximum bytes read before the file content. Allows for part headers and for one socket read that extends into the
 * file.
 */
const MAX_PRE_DATA_BYTES = 512 * 1024;
const FILENAME_PLACEHOLDER = '${filename}';
/** Fields that may appear more than once. Their values are joined with commas. */
const REPEATABLE_FIELD_PATTERN = /^x-(?:amz-meta|amz-grant|ignore)-/;

/**
 * @param pace - Awaited before each field.
 * @throws S3Error MalformedPOSTRequest, MaxPostPreDataLengthExceededError or InvalidArgument.
 * @throws DhtError if the multipart encoding is invalid.
 */
export async function readPostForm(
  headers: IncomingHttpHeaders,
  body: BodySource,
  maxFileBytes: number,
  pace: () => Promise<void>,
): Promise<PostForm> {
  let remainingBytes = MAX_PRE_DATA_BYTES;
  const next = async (): Promise<Buffer | null> => {
    if (remainingBytes < 0) throw tooLargeError();
    const chunk = await body.next();
    remainingBytes -= chunk?.length ?? 0;
    return chunk;
  };
  const form = FormReader.create(headers, { next }, maxFileBytes);
  if (form === null) throw new S3Error('MalformedPOSTRequest', 'The body must be multipart/form-data.');
  const fields = new Map<string, string>();
  let byteCount = 0;
  for (let count = 0, part = await form.next(); part !== null; count++, part = await form.next()) {
    const name = part.headers.field.toLowerCase();
    if (name === 'file') {
      remainingBytes = Infinity;
      const finish = (): Promise<void> => checkTrailingFields(form, fields, pace);
      return { fields: expandFilename(fields, part.headers.fileName ?? ''), file: part, finish };
    }
    await pace();
    byteCount += name.length;
    if (count >= MAX_FIELDS || byteCount > MAX_FIELD_BYTES) throw tooLargeError();
    addField(fields, name, await readText(part, MAX_FIELD_BYTES - byteCount));
    byteCount += part.byteCount;
  }
  throw new S3Error('InvalidArgument', 'POST requires exactly one file upload per request.', {
    details: { ArgumentName: 'file', ArgumentValue: '0' },
  });
}

/** As on AWS, all other fields after the file are ignored. */
async function checkTrailingFields(
  form: FormReader,
  fields: PostForm['fields'],
  pace: () => Promise<void>,
): Promise<void> {
  for (let part = await form.next(); part !== null; part = await form.next()) {
    await pace();
    const name = part.headers.field.toLowerCase();
    if (!isProtectionHeader(name)) continue;
    const value = await readText(part, MAX_FIELD_BYTES);
    rejectDroppedProtection([[name, value]], { [name]: fields.get(name) }, 'Put the field before the file.');
  }
}

async function readText(part: FormPart, maxBytes: number): Promise<string> {
  const chunks = new ChunkQueue();
  for (let chunk = await part.next(); chunk !== null; chunk = await part.next()) {
    if (part.byteCount > maxBytes) throw tooLargeError();
    chunks.push(chunk);
  }
  const bytes = Buffer.concat(chunks.drain());
  const name = part.headers.field.toLowerCase();
  if (name === 'tagging') return decodeText(bytes, 'The tagging', (message) => new S3Error('MalformedXML', message));
  // Reject invalid UTF-8, because replacement characters would map different keys to the same object.
  if (name === 'key' && !isUtf8(bytes))
    throw new S3Error('InvalidArgument', 'The key must be UTF-8.', { details: { ArgumentName: 'key' } });
  return bytes.toString('utf8');
}

function addField(fields: Map<string, string>, name: string, value: string): void {
  const previous = fields.get(name);
  if (previous === undefined) fields.set(name, value);
  else if (REPEATABLE_FIELD_PATTERN.test(name)) fields.set(name, `${previous},${value}`);
  else if (previous !== value) throw conflictingFieldError(name);
}

function expandFilename(fields: ReadonlyMap<string, string>, path: string): ReadonlyMap<string, string> {
  const filename = path.slice(Math.max(path.lastIndexOf('/'), path.lastIndexOf('\\')) + 1);
  let addedLength = 0;
  return new Map(
    [...fields].map(([name, value]) => {
      const literals = value.split(FILENAME_PLACEHOLDER);
      // Check the size before expanding, because many placeholders and a long file name could produce a huge string.
      addedLength += (literals.length - 1) * filename.length;
      if (addedLength > MAX_FIELD_BYTES) throw tooLargeError();
      return [name, literals.join(filename)];
    }),
  );
}

export function conflictingFieldError(name: string): S3Error {
  return new S3Error('InvalidArgument', 'The form has conflicting values for one field.', {
    details: { ArgumentName: name },
  });
}

function tooLargeError(): S3Error {
  return new S3Error('MaxPostPreDataLengthExceededError', 'The form fields that precede the file are too large.');
}
