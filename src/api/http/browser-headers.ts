/**
 * What every answer says to a browser: whatever these bytes are, they get no rights of this origin. The headers don't
 * depend on the content type, for browsers run scripts in more types than a list can name (text/xsl,
 * multipart/x-mixed-replace), and one script could read and delete every object.
 *
 * `sandbox` without flags: no scripts, no forms, an origin of its own. The other two keep pages of other sites from
 * embedding an object and learning about it that way: `frame-ancestors` in frames and <object>, the resource policy as
 * anything else. To a node that has neither HTTPS nor the name localhost, browsers don't say who asks for those.
 * Source: [CSP 3] "sandbox", "frame-ancestors"; [Fetch] "Cross-Origin-Resource-Policy header".
 */
export const BROWSER_HEADERS = {
  'content-security-policy': "sandbox; frame-ancestors 'none'",
  'cross-origin-resource-policy': 'same-origin',
  'x-content-type-options': 'nosniff',
} as const;

/** The same as names and values in turn. */
export const BROWSER_HEADER_LIST: readonly string[] = Object.entries(BROWSER_HEADERS).flat();

/**
 * For objects that their owner shows to others, by a link or to everybody: pages of other sites may have them too, but
 * they still get no rights of this origin.
 */
export const PUBLISHED_HEADER_LIST: readonly string[] = [
  'content-security-policy',
  'sandbox',
  'cross-origin-resource-policy',
  'cross-origin',
  'x-content-type-options',
  'nosniff',
];
