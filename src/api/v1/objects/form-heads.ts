/**
 * The heads of a form's parts: names, content types. busboy, which splits the form, passes silently over a part whose
 * head it can't read, takes backslashes out of names and cuts the parameters off a content type. So the heads are taken
 * out before it sees them, and each part gets one that can't be misread.
 *
 * Names of files are decoded as browsers encode them: of a quote and a line break the percent-encoding, everything else
 * as it is, backslashes too. What can't be understood is an error, never skipped.
 * Source: [RFC 7578] "Multipart/Form-Data"; [HTML] "Multipart form data".
 */
import { DhtError } from '../../../common/domain/error-catalogue.ts';
import { trimHeaderValue } from '../../http/header-values.ts';

const HEAD_BYTES_MAX = 16 * 1024;
/** busboy creates a stream for each part, and one read of the socket can hold thousands of empty parts. */
const PENDING_HEADS_MAX = 16;
const HEAD_END = '\r\n\r\n';
const PLAIN_HEAD = Buffer.from(`\r\nContent-Disposition: form-data; filename="part"${HEAD_END}`);

/** Browsers encode line breaks in the name of a file, and no other control character. */
const HEADER = /^([\w!#$%&'*+.^`|~-]+):([^\r\n]*)$/;
/**
 * A quote behind a backslash belongs to the value, unless the value ends there: then it is a backslash at the end of a
 * name.
 */
const PARAMETER = /;[ \t]*([\w-]+\*?)=(?:"((?:[^"\\]|\\"(?![ \t]*(?:;|$))|\\)*)"|([^\s;"]+))[ \t]*/y;
const ENCODED: Readonly<Record<string, string>> = { '\\"': '"', '%22': '"', '%0D': '\r', '%0A': '\n' };

export interface PartHead {
  /** With its directories; null when the part names none. */
  readonly fileName: string | null;
  readonly field: string;
  readonly contentType: string;
  /** Content-Transfer-Encoding, lower case; "binary" when there is none. */
  readonly encoding: string;
}

export const wrongForm = (what: string): DhtError =>
  new DhtError('DHT_ERR_REQUEST_INVALID', `The form can not be read: ${what}.`);

export class FormHeads {
  /** A line break, two dashes and the boundary. */
  readonly #delimiter: Buffer;
  /** Not passed on yet. The first boundary may stand at the very beginning. */
  #held: Buffer = Buffer.from('\r\n');
  #isInHead = false;
  /** The empty line behind a head is still held: a boundary may follow at once, and then the line belongs to it. */
  #isAtStart = false;
  #isOver = false;
  #hasBacklog = false;
  #boundaryCount = 0;
  readonly #heads: string[] = [];

  constructor(boundary: string) {
    this.#delimiter = Buffer.from(`\r\n--${boundary}`, 'latin1');
  }

  /** The last boundary has come: what follows has no meaning. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** Boundaries that were passed on: the n-th part is over when there are more than n. */
  get boundaryCount(): number {
    return this.#boundaryCount;
  }

  /** Heads that came and that `next` didn't give. */
  get hasNext(): boolean {
    return this.#heads.length > 0;
  }

  /** Whether `replaceIn` stopped early and can make progress without new bytes. */
  get hasBacklog(): boolean {
    return this.#hasBacklog;
  }

  /** The form's next bytes, with the heads replaced, as far as they can be told from a boundary. */
  replaceIn(bytes: Buffer): Buffer {
    let rest = bytes.length === 0 ? this.#held : Buffer.concat([this.#held, bytes]);
    const replaced: Buffer[] = [];
    const pass = (length: number): void => {
      replaced.push(rest.subarray(0, length));
      rest = rest.subarray(length);
    };
    while (!this.#isOver) {
      this.#hasBacklog = this.#heads.length >= PENDING_HEADS_MAX;
      if (this.#hasBacklog) break;
      if (!this.#isInHead) {
        if (this.#isAtStart && rest.length < this.#delimiter.length) break;
        const at = rest.indexOf(this.#delimiter);
        if (this.#isAtStart && at !== 0) {
          rest = rest.subarray(2);
          this.#isAtStart = false;
          continue;
        }
        // The last bytes may be the beginning of a boundary.
        pass(at < 0 ? Math.max(0, rest.length - this.#delimiter.length + 1) : at + this.#delimiter.length);
        if (at < 0) break;
        this.#isInHead = true;
        this.#isAtStart = false;
        this.#boundaryCount++;
      }
      if (rest.length < 2) break;
      this.#isOver = rest.toString('latin1', 0, 2) === '--';
      if (this.#isOver) pass(2);
      const end = rest.indexOf(HEAD_END);
      if (this.#isOver || (end < 0 && rest.length <= HEAD_BYTES_MAX)) break;
      // A head that is too long is cut, and found so when its turn comes.
      this.#heads.push(rest.toString('latin1', 0, end < 0 ? rest.length : end));
      rest = rest.subarray(end < 0 ? rest.length : end + 2);
      replaced.push(PLAIN_HEAD);
      this.#isInHead = false;
      this.#isAtStart = end >= 0;
    }
    this.#held = this.#isOver ? Buffer.alloc(0) : rest;
    return Buffer.concat(replaced);
  }

  /** The next part's. Throws what is wrong with it. */
  next(): PartHead {
    const headers = headersOf(this.#heads.shift() ?? '');
    const parameters = dispositionOf(headers.get('content-disposition') ?? '');
    return {
      fileName: (parameters.get('filename*') ?? parameters.get('filename')) || null,
      field: parameters.get('name') ?? '',
      contentType: headers.get('content-type') || 'text/plain',
      encoding: headers.get('content-transfer-encoding')?.toLowerCase() ?? 'binary',
    };
  }
}

/** `head`: the rest of the boundary's line, then the headers. */
function headersOf(head: string): ReadonlyMap<string, string> {
  if (head.length > HEAD_BYTES_MAX) throw wrongForm(`the head of a part has more than ${HEAD_BYTES_MAX} bytes`);
  const [rest = '', ...lines] = head.replace(/\r\n[ \t]+/g, ' ').split('\r\n');
  if (rest.trim() !== '') throw wrongForm('a boundary is followed by something else');
  const headers = new Map<string, string>();
  for (const line of lines) {
    const [, name = '', value = ''] = HEADER.exec(line) ?? [];
    if (name === '') throw wrongForm('the head of a part has a line that is no header');
    if (headers.has(name.toLowerCase())) throw wrongForm(`a part has two headers ${name}`);
    headers.set(name.toLowerCase(), trimHeaderValue(value));
  }
  return headers;
}

/** The parameters of a Content-Disposition. */
function dispositionOf(text: string): ReadonlyMap<string, string> {
  const type = /^form-data[ \t]*/i.exec(text)?.[0];
  if (type === undefined) throw wrongForm('a part has no Content-Disposition: form-data');
  const parameters = new Map<string, string>();
  PARAMETER.lastIndex = type.length;
  for (let at = type.length; at < text.length; at = PARAMETER.lastIndex) {
    const [, name = '', quoted, plain = ''] = PARAMETER.exec(text) ?? [];
    if (name === '' || parameters.has(name.toLowerCase()))
      throw wrongForm('a part has a Content-Disposition with a wrong parameter');
    parameters.set(name.toLowerCase(), name.endsWith('*') ? extendedValue(plain) : decodedValue(quoted ?? plain));
  }
  return parameters;
}

function decodedValue(value: string): string {
  return Buffer.from(value, 'latin1')
    .toString()
    .replace(/\\"|%22|%0D|%0A/g, (encoded) => ENCODED[encoded] ?? encoded);
}

/** Some programs send names so, though forms must not have them. */
function extendedValue(value: string): string {
  try {
    return decodeURIComponent(/^utf-8'[^']*'(.*)$/i.exec(value)?.[1] ?? '%');
  } catch {
    throw wrongForm("a part has a parameter that is no UTF-8''text");
  }
}
