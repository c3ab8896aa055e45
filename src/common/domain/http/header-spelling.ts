/**
 * Spells response headers as AWS does. HTTP ignores the case of a name, but htslib, HDF5, libs3 and Fluent Bit search
 * for the exact text. The code uses lowercase names throughout, which is also how AWS spells the `x-amz-*` headers.
 */
const SPELLINGS: ReadonlyMap<string, string> = new Map(
  [
    'Accept-Ranges',
    'Access-Control-Allow-Credentials',
    'Access-Control-Allow-Headers',
    'Access-Control-Allow-Methods',
    'Access-Control-Allow-Origin',
    'Access-Control-Expose-Headers',
    'Access-Control-Max-Age',
    'Allow',
    'Cache-Control',
    'Connection',
    'Content-Disposition',
    'Content-Encoding',
    'Content-Language',
    'Content-Length',
    'Content-Range',
    'Content-Security-Policy',
    'Content-Type',
    'Cross-Origin-Resource-Policy',
    'Date',
    'ETag',
    'Expires',
    'Last-Modified',
    'Location',
    'Retry-After',
    'Transfer-Encoding',
    'Vary',
    'WWW-Authenticate',
    'X-Content-Type-Options',
    'x-amz-server-side-encryption-customer-key-MD5',
    'x-amzn-RequestId',
  ].map((name) => [name.toLowerCase(), name]),
);

/** @param name - In lowercase. One that is not listed is returned unchanged. */
export function spellHeader(name: string): string {
  return SPELLINGS.get(name) ?? name;
}
