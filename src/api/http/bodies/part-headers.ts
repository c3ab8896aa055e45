/**
 * Parses the part headers of a multipart form. busboy silently skips parts with malformed headers, strips backslashes
 * from file names and drops Content-Type parameters. The real headers are therefore extracted here and replaced with a
 * fixed placeholder before busboy splits the form.
 *
 * File names are decoded as browsers encode them: only quotes and line breaks are percent-encoded, and backslashes are
 * literal. Malformed headers are an error. Source: [RFC 7578] "Multipart/Form-Data"; [HTML] "Multipart form data".
 */
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { trimHeaderValue } from '../../../common/domain/http/header-text.ts';

const MAX_HEADER_BYTES = 16 * 1024;
/** busboy creates a stream for each part, and one read of the socket can hold thousands of empty parts. */
const MAX_PENDING_PARTS = 16;
const HEADERS_END = '\r\n\r\n';
const PLACEHOLDER_HEADERS = Buffer.from(`\r\nContent-Disposition: form-data; filename="part"${HEADERS_END}`);

/** Allows control characters, because browsers encode only line breaks in file names. */
const HEADER = /^([\w!#$%&'*+.^`|~-]+):([^\r\n]*)$/;
/** A backslash escapes a quote, unless that quote closes the value, as in filename="dir\". */
const PARAMETER = /;[ \t]*([\w-]+\*?)=(?:"((?:[^"\\]|\\"(?![ \t]*(?:;|$))|\\)*)"|([^\s;"]+))[ \t]*/y;
const ESCAPES: Readonly<Record<string, string>> = { '\\"': '"', '%22': '"', '%0D': '\r', '%0A': '\n' };

export interface PartHeaders {
  /** Includes any directories. Null if the part has no file name. */
  readonly fileName: string | null;
  readonly field: string;
  readonly contentType: string;
  /** Content-Transfer-Encoding in lowercase. Defaults to "binary". */
  readonly encoding: string;
  /** Every header, by lowercase name. */
  readonly all: ReadonlyMap<string, string>;
}

export const malformedFormError = (reason: string): DhtError =>
  new DhtError('DHT_ERR_REQUEST_INVALID', `Malformed form: ${reason}.`);

export class PartHeaderExtractor {
  /** CRLF, two dashes and the boundary. */
  readonly #delimiter: Buffer;
  /** Bytes not yet forwarded. Starts with CRLF, because the first boundary may be at offset 0. */
  #buffered: Buffer = Buffer.from('\r\n');
  #isInHeaders = false;
  /**
   * Whether the CRLF that ends the headers is still buffered.
   * In an empty part, that CRLF is also the start of the next delimiter.
   */
  #isAtPartStart = false;
  #isFinished = false;
  #hasBacklog = false;
  #boundaryCount = 0;
  readonly #headerBlocks: string[] = [];

  constructor(boundary: string) {
    this.#delimiter = Buffer.from(`\r\n--${boundary}`, 'latin1');
  }

  /** Whether the closing boundary has been read. Any further bytes are ignored. */
  get isFinished(): boolean {
    return this.#isFinished;
  }

  /** The number of boundaries forwarded. Part n is complete once this exceeds n. */
  get boundaryCount(): number {
    return this.#boundaryCount;
  }

  get hasNext(): boolean {
    return this.#headerBlocks.length > 0;
  }

  /** Whether `rewrite` stopped early and can make progress without new bytes. */
  get hasBacklog(): boolean {
    return this.#hasBacklog;
  }

  /** Consumes form bytes and returns them with the part headers replaced. Holds back a possible partial boundary. */
  rewrite(bytes: Buffer): Buffer {
    let rest = bytes.length === 0 ? this.#buffered : Buffer.concat([this.#buffered, bytes]);
    const output: Buffer[] = [];
    const forward = (length: number): void => {
      output.push(rest.subarray(0, length));
      rest = rest.subarray(length);
    };
    while (!this.#isFinished) {
      this.#hasBacklog = this.#headerBlocks.length >= MAX_PENDING_PARTS;
      if (this.#hasBacklog) break;
      if (!this.#isInHeaders) {
        if (this.#isAtPartStart && rest.length < this.#delimiter.length) break;
        const offset = rest.indexOf(this.#delimiter);
        if (this.#isAtPartStart && offset !== 0) {
          rest = rest.subarray(2);
          this.#isAtPartStart = false;
          continue;
        }
        // The trailing bytes may be the start of a boundary.
        forward(offset < 0 ? Math.max(0, rest.length - this.#delimiter.length + 1) : offset + this.#delimiter.length);
        if (offset < 0) break;
        this.#isInHeaders = true;
        this.#isAtPartStart = false;
        this.#boundaryCount++;
      }
      if (rest.length < 2) break;
      this.#isFinished = rest.toString('latin1', 0, 2) === '--';
      if (this.#isFinished) forward(2);
      const end = rest.indexOf(HEADERS_END);
      if (this.#isFinished || (end < 0 && rest.length <= MAX_HEADER_BYTES)) break;
      // Oversized headers are queued as they are, and rejected when `next` parses them.
      this.#headerBlocks.push(rest.toString('latin1', 0, end < 0 ? rest.length : end));
      rest = rest.subarray(end < 0 ? rest.length : end + 2);
      output.push(PLACEHOLDER_HEADERS);
      this.#isInHeaders = false;
      this.#isAtPartStart = end >= 0;
    }
    this.#buffered = this.#isFinished ? Buffer.alloc(0) : rest;
    return Buffer.concat(output);
  }

  /** @throws DhtError DHT_ERR_REQUEST_INVALID if the next part's headers are malformed. */
  next(): PartHeaders {
    const headers = parseHeaderBlock(this.#headerBlocks.shift() ?? '');
    const parameters = parseDisposition(headers.get('content-disposition') ?? '');
    return {
      fileName: (parameters.get('filename*') ?? parameters.get('filename')) || null,
      field: parameters.get('name') ?? '',
      contentType: headers.get('content-type') || 'text/plain',
      encoding: headers.get('content-transfer-encoding')?.toLowerCase() ?? 'binary',
      all: headers,
    };
  }
}

/** Parses a header block, which starts with the remainder of the boundary line. */
function parseHeaderBlock(block: string): ReadonlyMap<string, string> {
  if (block.length > MAX_HEADER_BYTES) throw malformedFormError(`part headers exceed ${MAX_HEADER_BYTES} bytes`);
  const [rest = '', ...lines] = block.replace(/\r\n[ \t]+/g, ' ').split('\r\n');
  if (rest.trim() !== '') throw malformedFormError('unexpected text after a boundary');
  const headers = new Map<string, string>();
  for (const line of lines) {
    const [, name = '', value = ''] = HEADER.exec(line) ?? [];
    if (name === '') throw malformedFormError('invalid part header line');
    if (headers.has(name.toLowerCase())) throw malformedFormError(`duplicate part header ${name}`);
    headers.set(name.toLowerCase(), trimHeaderValue(value));
  }
  return headers;
}

function parseDisposition(text: string): ReadonlyMap<string, string> {
  const type = /^form-data[ \t]*/i.exec(text)?.[0];
  if (type === undefined) throw malformedFormError('a part lacks Content-Disposition: form-data');
  const parameters = new Map<string, string>();
  PARAMETER.lastIndex = type.length;
  for (let offset = type.length; offset < text.length; offset = PARAMETER.lastIndex) {
    const [, name = '', quoted, plain = ''] = PARAMETER.exec(text) ?? [];
    if (name === '' || parameters.has(name.toLowerCase()))
      throw malformedFormError('invalid Content-Disposition parameter');
    parameters.set(name.toLowerCase(), name.endsWith('*') ? decodeExtendedValue(plain) : decodeValue(quoted ?? plain));
  }
  return parameters;
}

function decodeValue(value: string): string {
  return Buffer.from(value, 'latin1')
    .toString()
    .replace(/\\"|%22|%0D|%0A/g, (encoded) => ESCAPES[encoded] ?? encoded);
}

/** Decodes an RFC 8187 value. RFC 7578 forbids these in forms, but some clients send them. */
function decodeExtendedValue(value: string): string {
  try {
    return decodeURIComponent(/^utf-8'[^']*'(.*)$/i.exec(value)?.[1] ?? '%');
  } catch {
    throw malformedFormError("an extended parameter must have the form UTF-8''value");
  }
}
