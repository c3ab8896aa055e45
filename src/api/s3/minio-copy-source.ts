/**
 * Several SDKs send x-amz-copy-source as the application wrote it, without URL encoding. MinIO parses the header as a
 * URL reference, in which "+" is literal, and uses the header verbatim if that fails.
 *
 * @see docs/reference/minio-differences.md#s3-profiles
 */

/** Captures the path, query and fragment. Source: [RFC 3986] "Parsing a URI Reference with a Regular Expression". */
const URL_REFERENCE = /^(?:(?:[a-z][a-z\d+.-]*:)?\/\/[^/?#]+)?([^?#]*)(?:\?([^#]*))?(?:#(.*))?$/is;
const INVALID_ESCAPE = /%(?![\da-f]{2})/i;

/**
 * Re-encodes x-amz-copy-source so that it names, under AWS's rules, the object that it names in MinIO. The audit log,
 * policy conditions and the copy itself then all see one name.
 */
export function encodeMinioCopySource(source: string): string {
  const [, path = '', query = '', fragment = ''] = URL_REFERENCE.exec(source) ?? [];
  const isUrl = !INVALID_ESCAPE.test(path) && !INVALID_ESCAPE.test(fragment) && !(path + query).includes('\t');
  if (!isUrl) return source.replace(/[%+?#]/g, encodeURIComponent);
  const versionId = new URLSearchParams(query).get('versionId')?.trim() ?? '';
  return path.replaceAll('+', '%2B') + (versionId === '' ? '' : `?versionId=${encodeURIComponent(versionId)}`);
}
