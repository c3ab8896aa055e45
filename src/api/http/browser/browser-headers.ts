/**
 * Security headers that stop stored content from running as a page of the gateway's origin, where a script could read
 * and delete every object. Only an allowlist of content types is exempt, because browsers execute scripts in more types
 * than a denylist can cover (text/xsl, multipart/x-mixed-replace).
 *
 * `sandbox` disables scripts and forms and assigns an opaque origin. `frame-ancestors` blocks cross-site embedding in
 * frames and <object>, and the resource policy blocks all other embedding. Checking the Fetch Metadata request headers
 * (Sec-Fetch-*) is not an alternative, because browsers send those only to HTTPS origins and localhost. Source: [CSP 3]
 * "sandbox", "frame-ancestors"; [Fetch] "Cross-Origin-Resource-Policy header".
 */
export const BROWSER_HEADERS = {
  'content-security-policy': "sandbox; frame-ancestors 'none'",
  'cross-origin-resource-policy': 'same-origin',
  'x-content-type-options': 'nosniff',
} as const;

/** BROWSER_HEADERS as alternating names and values. */
export const BROWSER_HEADER_LIST: readonly string[] = Object.entries(BROWSER_HEADERS).flat();

const EMBEDDING = ['cross-origin-resource-policy', 'cross-origin', 'x-content-type-options', 'nosniff'];

/** Headers for public objects and presigned URLs, which other sites may embed. The sandbox still applies. */
export const EMBEDDABLE_HEADER_LIST: readonly string[] = ['content-security-policy', 'sandbox', ...EMBEDDING];

/**
 * For audio, video and PDF, which browsers do not open in a sandbox. There is no policy at all, so that a 304 cannot
 * lift the sandbox of a page that was cached before the object's type changed.
 */
export const MEDIA_HEADER_LIST: readonly string[] = EMBEDDING;

/**
 * A subtype with "+xml" is rendered as XML. Of several types after commas, browsers use the last, so no slash may
 * follow a comma.
 */
const MEDIA_TYPE = /^(?:(?:audio|video)\/[\w.-]+|application\/(?:ogg|pdf))[ \t]*(?:;[^,]*(?:,[^/]*)?)?$/i;

/** Whether browsers open the content type in a viewer that has no access to the origin. */
export function isMediaType(contentType: string): boolean {
  return MEDIA_TYPE.test(contentType);
}

/** For exempt objects (sandbox.ts). A 304 cannot remove a cached policy, so a permissive one replaces it. */
export const UNSANDBOXED_HEADER_LIST: readonly string[] = ['content-security-policy', 'base-uri *', ...EMBEDDING];
