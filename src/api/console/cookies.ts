/**
 * The console's cookies.
 *
 * @see [RFC 6265] "Set-Cookie"
 */
import type { HttpRequest } from '../../common/ports/http-exchange.ts';
import { getContext } from '../http/request/request-context.ts';

/** `sign-in` belongs to an OIDC sign-in that has not finished yet. */
export type CookieKind = 'session' | 'sign-in';

/**
 * Returns "" if the cookie is missing or ambiguous. A page on another port or a sibling host can add one with a longer
 * path, which would send some of the console's requests, such as uploads, to the account of the page's author.
 */
export function readCookie(req: HttpRequest, kind: CookieKind): string {
  const prefix = `${getCookieName(req, kind)}=`;
  const [cookie = '', other] = req.headers.cookie?.split(/; */).filter((pair) => pair.startsWith(prefix)) ?? [];
  return other === undefined ? cookie.slice(prefix.length) : '';
}

/** Returns a Set-Cookie header. Without a value, it clears the cookie. */
export function formatCookie(req: HttpRequest, kind: CookieKind, value = '', maxAgeSeconds = 0): string {
  // X-Forwarded-Proto is accepted from any peer, because a forged value can only add the Secure flag.
  const isSecure = getContext(req).remote.scheme === 'https' || req.headers['x-forwarded-proto'] === 'https';
  const flags = `Path=/; HttpOnly; SameSite=Strict; Max-Age=${maxAgeSeconds}`;
  return `${getCookieName(req, kind)}=${value}; ${flags}${isSecure ? '; Secure' : ''}`;
}

/**
 * The name includes the port, because browsers share cookies between ports and another cluster may run on this host.
 */
function getCookieName({ headers: { host = '' } }: HttpRequest, kind: CookieKind): string {
  const [port = ''] = /:\d+$/.exec(host) ?? [];
  return `dht-${kind}${port.replace(':', '-')}`;
}
