/**
 * Object keys in URL paths. S3 allows "." and ".." segments in keys, but browsers and most HTTP clients resolve them,
 * even when the dots are percent-encoded, and then address another object or bucket.
 *
 * @see [RFC 3986] "Remove Dot Segments"
 */
const DOT_SEGMENT = /(?:^|\/)\.\.?(?:\/|$)/;

export function hasDotSegment(key: string): boolean {
  return DOT_SEGMENT.test(key);
}

/** Returns the key under which MinIO stores a key that starts with a slash. A key of only slashes is unchanged. */
export function dropLeadingSlash(key: string): string {
  return key.startsWith('/') ? key.replace(/\/+/g, '/').slice(1) || key : key;
}

/**
 * Percent-encodes a key for a URL path. If the key has dot segments, its slashes are encoded too, so that clients do
 * not normalize the path. The keys "." and ".." cannot be protected this way.
 */
export function encodeKeyPath(key: string): string {
  const encoded = encodeURIComponent(key.toWellFormed());
  return hasDotSegment(key) ? encoded : encoded.replaceAll('%2F', '/');
}
