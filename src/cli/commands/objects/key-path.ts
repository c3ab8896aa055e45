/**
 * Splits a key into the segments of a relative path, or returns null if it is not one. Keys are not normalized: "a//b"
 * must not overwrite "a/b".
 */
export function toPathSegments(key: string): readonly string[] | null {
  const segments = key.split('/');
  return segments.some((segment) => ['', '.', '..'].includes(segment)) ? null : segments;
}
