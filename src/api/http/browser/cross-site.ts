/**
 * Protects requests without credentials against CSRF and DNS rebinding. Any page that a user opens can make the browser
 * send requests to localhost or the local network, so network reachability proves nothing.
 *
 * Two checks apply. First, the Host header must be one of this node's names, which defeats DNS rebinding. IP addresses
 * and single-label names, as used by Docker Compose, are always accepted because an attacker cannot register them.
 * Second, Origin and Sec-Fetch-Site, which scripts cannot set, must indicate the same origin. Non-browser clients send
 * neither, and direct navigation sends "Sec-Fetch-Site: none". Source: [Fetch Metadata] "The Sec-Fetch-Site HTTP
 * Request Header"; [Fetch] "Origin header".
 */
import type { HttpRequest, HttpSocket } from '../../../common/ports/http-exchange.ts';

export interface HostNames {
  /** The host names in this node's configuration. */
  readonly configured: readonly string[];
  /**
   * Additional names of this node, and trusted origins. "*.x" matches any subdomain of x. "*" accepts any Host header.
   */
  readonly allowed: readonly string[];
}

const ABSOLUTE_URL = /^https?:\/\//i;
const AUTHORITY = /^(?:https?:\/\/)?(?<authority>(?<name>\[[^\]]*\]|[^:/?#]*)(?::\d*)?)(?:[/?#]|$)/i;
const IP_ADDRESS = /^(?:\[[\da-f:.]+\]|\d+(?:\.\d+){3})$/;
const LOCALHOST = /^(?:.+\.)?localhost$/;

/**
 * Returns why the request must be rejected, or null if it passes both checks.
 *
 * @param trustsOrigins - False where authentication may be enabled, because an allowed host can then run pages.
 */
export function checkCrossSite(req: HttpRequest, hosts: HostNames, trustsOrigins = true): string | null {
  const { url = '', headers, socket } = req;
  // An absolute-form target takes precedence over the Host header.
  const target = parseHost(ABSOLUTE_URL.test(url) ? url : (headers.host ?? ''));
  const isAllowedHost =
    target.name === '' ||
    IP_ADDRESS.test(target.name) ||
    LOCALHOST.test(target.name) ||
    !target.name.includes('.') ||
    hosts.allowed.includes('*') ||
    matchesAny(target.name, [...hosts.configured, ...hosts.allowed]) ||
    matchesCertificate(socket, target.name);
  if (!isAllowedHost)
    return `Host "${target.name}" is not allowed. Use the node's IP address, or add the name to --allowed-hosts.`;
  const { origin, referer, 'sec-fetch-site': site } = headers;
  // Older browsers send only Origin. Prefer Sec-Fetch-Site, because Origin must be compared with the Host header, which
  // a proxy may have rewritten.
  const isCrossSite =
    site === undefined
      ? origin !== undefined && parseHost(origin).authority !== target.authority
      : site !== 'none' && site !== 'same-origin';
  if (!isCrossSite || (trustsOrigins && isFromTrustedOrigin(req, hosts))) return null;
  // The rest of a Referer can be a presigned URL, and traces show this message.
  const source = origin ?? /^https?:\/\/[\w.:[\]-]+(?=\/|$)/.exec(referer ?? '')?.[0] ?? 'an unknown origin';
  const alternative = trustsOrigins ? ', or add that host to --allowed-hosts' : '';
  return `Cross-site request from ${source} rejected. Open the URL directly${alternative}.`;
}

export function isFromTrustedOrigin({ headers: { origin, referer } }: HttpRequest, hosts: HostNames): boolean {
  return matchesAny(parseHost(origin ?? referer ?? '').name, hosts.allowed);
}

/**
 * Whether a page may have caused the request, as opposed to the address bar or another kind of client. Over plain HTTP,
 * browsers send no Sec-Fetch-Site, so all of their requests count. Every browser's User-Agent contains "Gecko".
 */
export function mayBeFromPage({ headers }: HttpRequest): boolean {
  const { 'sec-fetch-site': site, 'user-agent': agent = '' } = headers;
  return site === undefined ? agent.includes('Gecko') : site !== 'none';
}

interface Host {
  readonly authority: string;
  readonly name: string;
}

/** A single-entry cache, since nearly all requests have the same Host header. */
let cachedHost: { readonly text: string; readonly host: Host } | null = null;

/** Parses a URL or Host header. Malformed input is returned as the name. */
function parseHost(text: string): Host {
  if (cachedHost?.text === text) return cachedHost.host;
  const { authority = text, name = text } = AUTHORITY.exec(text)?.groups ?? {};
  const host = { authority: authority.toLowerCase(), name: normalizeHostName(name) };
  cachedHost = { text, host };
  return host;
}

function normalizeHostName(name: string): string {
  return name.toLowerCase().replace(/\.$/, '');
}

function matchesAny(name: string, patterns: readonly string[]): boolean {
  return patterns
    .map(normalizeHostName)
    .some((pattern) => (pattern.startsWith('*.') ? name.endsWith(pattern.slice(1)) : name === pattern));
}

/** Names in the server certificate are trusted, because browsers verify them. */
function matchesCertificate(socket: HttpSocket, name: string): boolean {
  return socket.getX509Certificate?.()?.checkHost(name) !== undefined;
}
