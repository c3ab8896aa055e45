/** Signs outgoing S3 requests. Source: [S3] "Authenticating Requests (AWS Signature Version 4)". */
import aws4 from 'aws4';
import type { HttpRequest } from '../ports/http-client.ts';

export interface AccessKey {
  readonly id: string;
  readonly secret: string;
}

export type SignableRequest = Omit<HttpRequest, 'idleTimeoutMs'>;

/**
 * Adds the authentication headers. The signature covers the body.
 *
 * @param request - Header names must be lowercase. Each character of a header value is one byte on the wire,
 *   and the bytes must be valid UTF-8.
 * @param nowMs - Unix time in milliseconds.
 */
export function signWithAccessKey(
  request: SignableRequest,
  key: AccessKey,
  region: string,
  nowMs: number,
  service: 's3' | 'sts' = 's3',
): SignableRequest {
  const { method, url, body } = request;
  const { host } = new URL(url);
  // URL would remove dot segments, which are part of an object key.
  const path = url.replace(/^\w+:\/\/[^/?]*\/?/, '/');
  // aws4 hashes header values as UTF-8.
  const decoded = Object.entries(request.headers).map(([name, value]) => [name, decodeHeader(value)] as const);
  const headers = {
    ...Object.fromEntries(decoded),
    'x-amz-date': new Date(nowMs).toISOString().replace(/[-:]|\.\d{3}/g, ''),
  };
  const payload = body === null ? {} : { body: Buffer.from(body.buffer, body.byteOffset, body.length) };
  const signed = aws4.sign(
    { service, region, method, host, path, headers, ...payload },
    { accessKeyId: key.id, secretAccessKey: key.secret },
  );
  const entries = Object.entries(signed.headers ?? {}).map(([name, value]) => [name.toLowerCase(), String(value)]);
  return {
    ...request,
    headers: { ...(Object.fromEntries(entries) as SignableRequest['headers']), ...request.headers },
  };
}

/** Whether `signWithAccessKey` can sign the value. aws4 would collapse Unicode spaces, which servers do not. */
export function isSignableHeader(value: string): boolean {
  return !/\ufffd|[^\S \t]/.test(decodeHeader(value));
}

/** Percent-encodes everything except the unreserved characters of RFC 3986. */
export function encodeComponent(text: string): string {
  const escape = (character: string): string => `%${character.charCodeAt(0).toString(16).toUpperCase()}`;
  return encodeURIComponent(text.toWellFormed()).replace(/[!'()*]/g, escape);
}

function decodeHeader(value: string): string {
  return Buffer.from(value, 'latin1').toString('utf8');
}
