/** Signs outgoing S3 requests. Source: [S3] "Authenticating Requests (AWS Signature Version 4)". */
import { hash } from 'node:crypto';
import aws4 from 'aws4';
import type { HttpClientRequest } from '../ports/http-client.ts';

export interface AccessKey {
  readonly id: string;
  readonly secret: string;
  /** Of temporary credentials. */
  readonly sessionToken?: string;
}

/** dht accepts a signature for any region. */
export const DEFAULT_REGION = 'us-east-1';

export type SignableRequest = Omit<HttpClientRequest, 'idleTimeoutMs'>;

/** Signs the bytes of header values, where aws4 would encode them as UTF-8 again and collapse Unicode spaces. */
class ByteSigner extends aws4.RequestSigner {
  override canonicalHeaders(): string {
    const headers = new Map(
      Object.entries(this.request.headers ?? {}).map(([name, value]) => [name.toLowerCase(), value]),
    );
    const format = (name: string): string =>
      `${name}:${String(headers.get(name))
        .replace(/[ \t]+/g, ' ')
        .replace(/^ | $/g, '')}`;
    return this.signedHeaders().split(';').map(format).join('\n');
  }

  override stringToSign(): string {
    const digest = hash('sha256', Buffer.from(this.canonicalString(), 'latin1'));
    return ['AWS4-HMAC-SHA256', this.getDateTime(), this.credentialString(), digest].join('\n');
  }
}

/** Add these headers before signing a request whose body is streamed. */
export const UNSIGNED_PAYLOAD = { 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD' } as const;

/**
 * Adds the authentication headers. The signature covers the body.
 *
 * @param request - Header names must be lowercase. Each character of a header value is one byte on the wire.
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
  const headers = {
    // The front ends of Google and Cloudflare rewrite Accept-Encoding, so it is sent unsigned.
    ...Object.fromEntries(Object.entries(request.headers).filter(([name]) => name !== 'accept-encoding')),
    ...(key.sessionToken !== undefined && { 'x-amz-security-token': key.sessionToken }),
    'x-amz-date': new Date(nowMs).toISOString().replace(/[-:]|\.\d{3}/g, ''),
  };
  const payload = body === null ? {} : { body: Buffer.from(body.buffer, body.byteOffset, body.length) };
  const signed = new ByteSigner(
    { service, region, method, host, path, headers, ...payload },
    { accessKeyId: key.id, secretAccessKey: key.secret },
  ).sign();
  const entries = Object.entries(signed.headers ?? {}).map(([name, value]) => [name.toLowerCase(), String(value)]);
  return {
    ...request,
    headers: { ...(Object.fromEntries(entries) as SignableRequest['headers']), ...request.headers },
  };
}

/** Whether all servers agree on the signature of the value. They differ on invalid UTF-8 and on Unicode spaces. */
export function isSignableHeader(value: string): boolean {
  return !/\ufffd|[^\S \t]/.test(Buffer.from(value, 'latin1').toString('utf8'));
}

/** Percent-encodes everything except the unreserved characters of RFC 3986. */
export function encodeComponent(text: string): string {
  const escape = (character: string): string => `%${character.charCodeAt(0).toString(16).toUpperCase()}`;
  return encodeURIComponent(text.toWellFormed()).replace(/[!'()*]/g, escape);
}
