/**
 * Parses object names (keys) from the raw request target, percent-decoding them exactly once. Router parameters are not
 * used, because routers may decode twice, merge slashes or send their own error page for a malformed escape.
 *
 * An accepted name is 1 to 1,088 bytes of UTF-8 without NUL. "." and ".." segments are rejected in any encoding,
 * because many clients silently normalize such paths.
 *
 * Source: [RFC 3986] "Percent-Encoding", "Remove Dot Segments".
 */
import type { ErrorCode } from '../../../common/domain/errors/error-catalog.ts';
import { MAX_OBJECT_NAME_BYTES } from '../../../common/domain/limits.ts';
import { hasDotSegment } from '../../../common/domain/http/url-path.ts';

export type ObjectNameResult =
  | { readonly kind: 'name'; readonly name: string }
  | { readonly kind: 'rejected'; readonly code: ErrorCode; readonly detail: string };

const UNESCAPED_ASCII_PATTERN = /^[!$&-;=@-Z_a-z~[\]]*$/;
const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

const reject = (code: ErrorCode, detail: string): ObjectNameResult => ({ kind: 'rejected', code, detail });

/** Decodes and validates a name as received on the wire, with one byte per character. */
export function parseObjectName(encoded: string): ObjectNameResult {
  if (encoded.length === 0) return reject('DHT_ERR_NAME_EMPTY', 'The object name is empty.');
  // A byte takes at most three characters, so longer input can be rejected without decoding it.
  if (encoded.length > 3 * MAX_OBJECT_NAME_BYTES)
    return reject('DHT_ERR_NAME_TOO_LONG', `The object name exceeds ${MAX_OBJECT_NAME_BYTES} bytes.`);
  let name = encoded;
  let byteCount = encoded.length;
  if (!UNESCAPED_ASCII_PATTERN.test(encoded)) {
    const bytes = percentDecode(encoded);
    if (typeof bytes === 'string') return reject('DHT_ERR_NAME_INVALID', bytes);
    byteCount = bytes.length;
    if (bytes.includes(0)) return reject('DHT_ERR_NAME_INVALID', 'The object name contains a NUL byte.');
    try {
      name = UTF8.decode(bytes);
    } catch {
      return reject('DHT_ERR_NAME_INVALID', 'The object name is not valid UTF-8 after percent-decoding.');
    }
  }
  return checkName(name, byteCount);
}

/** Validates a name that is already decoded, such as a file name from a form. */
export function validateObjectName(text: string): ObjectNameResult {
  if (text === '') return reject('DHT_ERR_NAME_EMPTY', 'The object name is empty.');
  if (text.includes('\0')) return reject('DHT_ERR_NAME_INVALID', 'The object name contains a NUL byte.');
  // The form parser substitutes U+FFFD for invalid UTF-8.
  if (text.includes('\ufffd') || !text.isWellFormed())
    return reject(
      'DHT_ERR_NAME_INVALID',
      'The object name is not valid UTF-8. A form on a page in another encoding needs accept-charset="utf-8".',
    );
  return checkName(text, Buffer.byteLength(text));
}

/**
 * Percent-decodes a query value once. Returns null unless the result is at most `maxBytes` bytes of UTF-8 without NUL.
 */
export function parseQueryText(encoded: string, maxBytes: number): string | null {
  if (encoded.length > 3 * maxBytes) return null;
  const bytes = percentDecode(encoded);
  if (typeof bytes === 'string' || bytes.length > maxBytes || bytes.includes(0)) return null;
  try {
    return UTF8.decode(bytes);
  } catch {
    return null;
  }
}

function checkName(name: string, byteCount: number): ObjectNameResult {
  if (byteCount > MAX_OBJECT_NAME_BYTES)
    return reject('DHT_ERR_NAME_TOO_LONG', `The object name has ${byteCount} bytes (limit ${MAX_OBJECT_NAME_BYTES}).`);
  if (hasDotSegment(name)) return reject('DHT_ERR_NAME_DOT_SEGMENT', 'The object name contains a "." or ".." segment.');
  return { kind: 'name', name };
}

/** Returns the decoded bytes, or an error message. */
export function percentDecode(encoded: string): Buffer | string {
  const bytes = Buffer.allocUnsafe(encoded.length);
  let length = 0;
  for (let i = 0; i < encoded.length; i++) {
    let byte = encoded.charCodeAt(i);
    if (byte === 0x23) return 'A "#" in an object name must be encoded as %23.';
    if (byte > 0xff) return 'The object name contains a character outside the byte range.';
    if (byte === 0x25) {
      const high = parseHexDigit(encoded.charCodeAt(i + 1));
      const low = parseHexDigit(encoded.charCodeAt(i + 2));
      if (high < 0 || low < 0)
        return 'A "%" in an object name must be followed by two hex digits. Encode a literal "%" as %25.';
      byte = high * 16 + low;
      i += 2;
    }
    bytes[length++] = byte;
  }
  return bytes.subarray(0, length);
}

function parseHexDigit(code: number): number {
  if (code >= 0x30 && code <= 0x39) return code - 0x30;
  const lower = code | 0x20;
  return lower >= 0x61 && lower <= 0x66 ? lower - 0x57 : -1;
}
