/**
 * Decides what happens to each header and query parameter of an S3 request: it is passed to the handler, rejected, or
 * ignored. Handlers and policy conditions see only the inputs that s3-operations.ts declares for the operation.
 *
 * An input is named by its lower-case header name or by "?" and its query parameter name. A trailing "*" matches any
 * suffix.
 */
import type { IncomingHttpHeaders } from 'node:http';
import { S3Error } from '../http/s3-error.ts';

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
}

/** Unimplemented features. Ignoring one would store something other than what the client requested. */
export const UNSUPPORTED_INPUTS = new InputSet([
  'x-amz-write-offset-bytes',
  'x-amz-rename-source*',
  'x-amz-object-lock-event-hold*',
  'x-amz-server-side-encryption-context',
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

/**
 * Returns the inputs that the operation declares and drops the rest, as AWS does.
 *
 * @throws S3Error NotImplemented or InvalidArgument if dropping an input would change the meaning of a write.
 */
export function selectInputs(
  operation: { readonly name: string; readonly isWrite: boolean; readonly inputs: InputSet },
  request: RequestInputs,
): RequestInputs {
  const isDeclared = (input: string): boolean => {
    if (operation.inputs.has(input)) return true;
    if (operation.isWrite) rejectIfUnsafeToIgnore(operation.name, input);
    return false;
  };
  const headers: IncomingHttpHeaders = {};
  for (const name in request.headers) if (isDeclared(name)) headers[name] = request.headers[name];
  const query =
    request.query.size === 0 ? request.query : new Map([...request.query].filter(([name]) => isDeclared(`?${name}`)));
  // Node.js decodes only chunked encoding. Data in any other transfer encoding would be stored undecoded.
  const transferEncoding = request.headers['transfer-encoding'];
  if (transferEncoding !== undefined && transferEncoding.toLowerCase() !== 'chunked')
    throw createUnsupportedHeaderError(operation.name, 'transfer-encoding');
  return { headers, query };
}

/**
 * Rejects x-amz-* query parameters in an unsigned write. They act as headers only in a signed request.
 *
 * @throws S3Error InvalidArgument if ignoring such a parameter would change the meaning of the write.
 */
export function rejectQueryHeaders(operation: Parameters<typeof selectInputs>[0], { query }: RequestInputs): void {
  if (!operation.isWrite) return;
  const sets = [operation.inputs, UNSUPPORTED_INPUTS, PRECONDITIONS, SELECTORS];
  for (const name of query.keys().map((parameter) => parameter.toLowerCase()))
    if (name.startsWith('x-amz-') && sets.some((inputs) => inputs.has(name)))
      throw new S3Error('InvalidArgument', 'An unsigned request must send x-amz-* inputs as headers.', {
        details: { ArgumentName: name },
      });
}

function rejectIfUnsafeToIgnore(operation: string, input: string): void {
  if (UNSUPPORTED_INPUTS.has(input) || PRECONDITIONS.has(input)) throw createUnsupportedHeaderError(operation, input);
  if (!SELECTORS.has(input)) return;
  const name = input.replace(/^\?/, '');
  throw new S3Error('InvalidArgument', `${operation} does not accept ${name}.`, { details: { ArgumentName: name } });
}

function createUnsupportedHeaderError(operation: string, header: string): S3Error {
  return new S3Error('NotImplemented', `The ${header} header is not supported for ${operation}.`, {
    details: { Header: header },
  });
}
