/** The constraints on CORS rules that PutBucketCors and declarations share. */
export const CORS_METHODS: readonly string[] = ['GET', 'PUT', 'POST', 'DELETE', 'HEAD'];
/** In all rules together. Bounds the work of an unauthenticated preflight. */
export const MAX_ALLOWED_HEADERS = 1000;
/** Limits the size of a rule's AllowedMethod and ExposeHeader lists, which every matching response includes. */
export const MAX_RESPONSE_LIST_BYTES = 4096;

export function hasAtMostOneWildcard(text: string): boolean {
  return text.indexOf('*') === text.lastIndexOf('*');
}
