/** Header names and values. As in node:http, each character of a value is one byte (Latin-1). */
import type { IncomingHttpHeaders } from 'node:http';
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import { trimHeaderValue } from '../../../common/domain/http/header-text.ts';
import { S3Error } from '../errors/s3-error.ts';

const HEADER_NAME = /^[\w!#$%&'*+.^`|~-]+$/;
export const HEADER_VALUE = /^[\t\x20-\x7e\x80-\xff]*$/;

/**
 * Converts query parameters or form fields to headers, encoding the values as UTF-8.
 *
 * @throws S3Error InvalidArgument if an entry is not a valid header. Stored metadata is later returned in headers.
 */
export function toHeaders(entries: readonly (readonly [name: string, value: string])[]): IncomingHttpHeaders {
  return Object.fromEntries(
    entries.map(([name, text]) => {
      const value = Buffer.from(text).toString('latin1');
      if (!HEADER_NAME.test(name) || !HEADER_VALUE.test(value))
        throw new S3Error('InvalidArgument', 'Invalid character in a header name or value.', {
          details: { ArgumentName: name },
        });
      return [name, trimHeaderValue(value)];
    }),
  );
}

/**
 * Returns the request headers, joining repeated values with "," as SigV2 and SigV4 require. node:http instead joins
 * them with ", " or keeps only the first value.
 */
export function joinRepeatedHeaders({
  headers,
  rawHeaders,
}: Pick<HttpRequest, 'headers' | 'rawHeaders'>): IncomingHttpHeaders {
  if (rawHeaders.length === 2 * Object.keys(headers).length) return headers;
  const joined = new Map<string, string>();
  for (let i = 0; i < rawHeaders.length; i += 2) {
    const name = (rawHeaders[i] ?? '').toLowerCase();
    const value = rawHeaders[i + 1] ?? '';
    const previous = joined.get(name);
    joined.set(name, previous === undefined ? value : `${previous},${value}`);
  }
  return Object.fromEntries(joined);
}

/** Of a percent-encoded redirect URL. Proxies treat oversized response headers as a failure of the server. */
export const MAX_REDIRECT_BYTES = 16 * 1024;
