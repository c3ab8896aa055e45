/**
 * Decides what happens to each header and query parameter of an S3 request: it is passed to the handler, rejected, or
 * ignored. Handlers and policy conditions see only the inputs that s3-operations.ts declares for the operation.
 *
 * An input is named by its lower-case header name or by "?" and its query parameter name. A trailing "*" matches any
 * suffix.
 */
import type { IncomingHttpHeaders } from 'node:http';
import { S3Error } from '../http/errors/s3-error.ts';
import { rejectMinioReplication } from './minio-replication.ts';
import { isProtectionHeader } from './protection-headers.ts';

export class InputSet {
  readonly #names: ReadonlySet<string>;
  readonly #prefixes: readonly string[];

  constructor(inputs: readonly string[]) {
    this.#names = new Set(inputs);
    this.#prefixes = inputs.filter((input) => input.endsWith('*')).map((input) => input.slice(0, -1));
  }

  has(input: string): boolean {
    return this.#names.has(input) || this.#prefixes.some((prefix) => input.startsWith(prefix));
  }
}

export interface RequestInputs {
  readonly headers: IncomingHttpHeaders;
  readonly query: ReadonlyMap<string, string>;
  /** The object key, if the request has one. */
  readonly key?: string;
}

const ENCRYPTION_CONTEXT = 'x-amz-server-side-encryption-context';

/** Unimplemented features. Ignoring one would store something other than what the client requested. */
export const UNSUPPORTED_INPUTS = new InputSet([
  'x-amz-write-offset-bytes',
  'x-amz-rename-source*',
  'x-amz-object-lock-event-hold*',
  ENCRYPTION_CONTEXT,
  // Only the import operations declare these.
  'x-amz-dht-*',
]);

/**
 * Inputs that make a write conditional. These are rejected unless the operation declares them, because ignoring a
 * precondition would make the write unconditional.
 */
const PRECONDITIONS = new InputSet([
  'if-match',
  'if-none-match',
  'if-modified-since',
  'if-unmodified-since',
  'x-amz-if-match-*',
]);

/**
 * Inputs that select a version, part, byte range or copy source. These are rejected unless the operation declares them,
 * because the write would otherwise replace or delete the whole current version. See [RFC 9110] "Partial PUT".
 */
const SELECTORS = new InputSet(['content-range', 'x-amz-copy-source*', '?versionId', '?partNumber']);

/** Rejected even on reads, unless the operation declares them: the response would not be what the client asked for. */
const MINIO_EXTENSIONS = new InputSet(['x-minio-*', '?lambdaArn', '?replication-*', '?minio-*', '?qos*']);

/**
 * Inputs whose empty value means the default. It excludes those that protect data, such as If-Match on a write,
 * retention and encryption: there, an empty value is more likely an unset variable than a wish for no protection.
 */
const OPTIONAL_VALUES = new InputSet([
  ...['?encoding-type', '?partNumber', '?versionId', 'range', 'x-amz-copy-source-range', 'x-amz-mp-object-size'],
  ...['if-none-match', 'if-modified-since', 'x-amz-copy-source-if-none-match', 'x-amz-copy-source-if-modified-since'],
  ...['x-amz-expected-bucket-owner', 'x-amz-source-expected-bucket-owner', 'x-amz-object-ownership'],
  ...['x-amz-metadata-directive', 'x-amz-tagging-directive', 'x-amz-storage-class', 'x-amz-checksum-*'],
  ...['x-amz-website-redirect-location', 'x-amz-bucket-namespace', ENCRYPTION_CONTEXT],
  ...['if-unmodified-since', 'x-amz-copy-source-if-unmodified-since', 'x-amz-object-lock-legal-hold'],
]);

/** Nearly every request has these. They concern only authentication and transport, so no rule below applies. */
const ROUTINE_HEADERS: ReadonlySet<string> = new Set([
  ...['authorization', 'x-amz-date', 'user-agent', 'accept', 'accept-encoding', 'connection'],
  ...['amz-sdk-invocation-id', 'amz-sdk-request'],
]);

/** MinIO ignores the case of these values. They are normalized here, so that policy conditions see the same value. */
const UPPER_CASE_VALUES = new InputSet(['x-amz-object-lock-mode', 'x-amz-object-lock-legal-hold']);

/**
 * Returns the inputs that the operation declares and drops the rest, as AWS does. An input that only spells out the
 * default is dropped too.
 *
 * @throws S3Error NotImplemented or InvalidArgument if dropping an input would change the meaning of the request.
 */
export function selectInputs(
  operation: { readonly name: string; readonly isWrite: boolean; readonly inputs: InputSet },
  request: RequestInputs,
): RequestInputs {
  rejectMinioReplication(operation, request.headers);
  const isSelected = (input: string, value: string): boolean => {
    if (isDefault(input, value, operation.isWrite, request)) return false;
    if (operation.inputs.has(input)) return true;
    if (MINIO_EXTENSIONS.has(input)) throw createUnsupportedExtensionError(operation.name, input);
    if (operation.isWrite) rejectIfUnsafeToIgnore(operation.name, input);
    // On an operation that creates an object, this is a misspelled or an unknown kind of protection.
    if (isProtectionHeader(input) && operation.inputs.has('x-amz-object-lock-mode'))
      throw createUnsupportedHeaderError(operation.name, input);
    return false;
  };
  const headers: IncomingHttpHeaders = {};
  for (const name in request.headers) {
    if (ROUTINE_HEADERS.has(name)) continue;
    const value = String(request.headers[name]);
    if (isSelected(name, value)) headers[name] = UPPER_CASE_VALUES.has(name) ? value.toUpperCase() : value;
  }
  // A presigned URL can carry MinIO's headers in its query.
  const toInput = (name: string): string => (/^x-minio-/i.test(name) ? name.toLowerCase() : `?${name}`);
  const query =
    request.query.size === 0
      ? request.query
      : new Map([...request.query].filter(([name, value]) => isSelected(toInput(name), value)));
  // Node.js decodes only chunked encoding. Data in any other transfer encoding would be stored undecoded.
  const transferEncoding = request.headers['transfer-encoding'];
  if (transferEncoding !== undefined && transferEncoding.toLowerCase() !== 'chunked')
    throw createUnsupportedHeaderError(operation.name, 'transfer-encoding');
  return { headers, query };
}

/** Whether the request means the same without this input. */
function isDefault(input: string, value: string, isWrite: boolean, { key = '', query }: RequestInputs): boolean {
  if (value === '' && (OPTIONAL_VALUES.has(input) || (input === 'if-match' && !isWrite))) return true;
  // Go clients encode a context without entries as {} or null.
  if (input === ENCRYPTION_CONTEXT) return /^\s*(?:\{\s*\}|null)\s*$/.test(Buffer.from(value, 'base64').toString());
  if (!input.startsWith('x-minio-') || input.startsWith('x-minio-meta-')) return false;
  // It affects only reads of a path inside a ZIP file.
  if (input === 'x-minio-extract' && (isWrite || !(query.get('prefix') ?? key).includes('.zip/'))) return true;
  // The latter header forbids forwarding the request to a replica, which never happens.
  return /^(?:false|)$/i.test(value) || input === 'x-minio-source-proxy-request';
}

/**
 * Rejects x-amz-* and Content-MD5 query parameters in an unsigned write. They act as headers only in a signed request.
 *
 * @throws S3Error InvalidArgument if ignoring such a parameter would change the meaning of the write.
 */
export function rejectQueryHeaders(operation: Parameters<typeof selectInputs>[0], { query }: RequestInputs): void {
  if (!operation.isWrite) return;
  const sets = [operation.inputs, UNSUPPORTED_INPUTS, PRECONDITIONS, SELECTORS];
  for (const name of query.keys().map((parameter) => parameter.toLowerCase()))
    if (name === 'content-md5' || (name.startsWith('x-amz-') && sets.some((inputs) => inputs.has(name))))
      throw new S3Error('InvalidArgument', 'An unsigned request must send this input as a header.', {
        details: { ArgumentName: name },
      });
}

function rejectIfUnsafeToIgnore(operation: string, input: string): void {
  if (UNSUPPORTED_INPUTS.has(input) || PRECONDITIONS.has(input)) throw createUnsupportedHeaderError(operation, input);
  if (!SELECTORS.has(input)) return;
  const name = input.replace(/^\?/, '');
  throw new S3Error('InvalidArgument', `${operation} does not accept ${name}.`, { details: { ArgumentName: name } });
}

function createUnsupportedExtensionError(operation: string, input: string): S3Error {
  const name = input.replace(/^\?/, '');
  return new S3Error('NotImplemented', `The MinIO extension ${name} is not supported for ${operation}.`, {
    details: { ArgumentName: name },
  });
}

function createUnsupportedHeaderError(operation: string, header: string): S3Error {
  return new S3Error('NotImplemented', `The ${header} header is not supported for ${operation}.`, {
    details: { Header: header },
  });
}
