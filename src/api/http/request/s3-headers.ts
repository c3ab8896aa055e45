/**
 * /v1 shares its port and its objects with S3, so clients send it S3's headers. It implements none of them, and
 * ignoring one could leave an object unencrypted or unlocked. Their whole namespace is therefore denied by default.
 */
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import { TRANSIT_HEADER } from '../auth/signature.ts';
import { MAX_ECHOED_LENGTH, parseRequestTarget } from './request-target.ts';

const S3_NAMESPACE = /^x-(?:amz|minio)-/;
/** These only authenticate or describe a request. */
const NEUTRAL_HEADER = /^x-amz-(?:date|content-sha256|security-token|decoded-content-length|request-(?:id|payer))$/;
const ALTERNATIVES = [
  ['x-amz-checksum-', 'Use Content-Digest.'],
  ['x-amz-meta-', 'Use x-dht-meta-* in a PUT.'],
] as const;

/** Whether a header, query parameter or form field with this lower-case name asks for a feature of S3. */
export function isS3Header(name: string): boolean {
  return S3_NAMESPACE.test(name) && !NEUTRAL_HEADER.test(name) && !TRANSIT_HEADER.test(name);
}

/** Never quotes the value, which may be an SSE-C key. */
export function describeS3Input(name: string): string {
  const [, advice = 'Remove it, or use the S3 API.'] = ALTERNATIVES.find(([prefix]) => name.startsWith(prefix)) ?? [];
  return `/v1 does not support ${name.slice(0, MAX_ECHOED_LENGTH)}. ${advice}`;
}

/** Returns an error message if the request has an S3 header, also as a query parameter, or null. */
export function checkS3Headers({ headers, url = '' }: Pick<HttpRequest, 'headers' | 'url'>): string | null {
  for (const name in headers) if (isS3Header(name)) return describeS3Input(name);
  if (!url.includes('?')) return null;
  const parameters = new URLSearchParams(parseRequestTarget(url).query).keys();
  const name = parameters.map((parameter) => parameter.toLowerCase()).find(isS3Header);
  return name === undefined ? null : describeS3Input(name);
}
