/**
 * Whether a request without credentials may come from a web page that has no business with this node. A browser sends
 * requests for every page that its user opens, also to this machine and its network, so who reaches a port proves
 * nothing.
 *
 * The name by which the node is called has to be one of its own: a page whose name was made to point here (DNS
 * rebinding) could read every answer, and only the Host header gives it away. An IP address can't be made to point
 * elsewhere, and nobody can register a name without a dot: so Compose and local networks call their machines. And the
 * page has to be of this node: browsers say so in Origin and Sec-Fetch-Site, which no page can set. Programs send
 * neither, and what a person types comes with "none".
 * Source: [Fetch Metadata] "The Sec-Fetch-Site HTTP Request Header"; [Fetch] "Origin header".
 */
import type { IncomingMessage } from 'node:http';

export interface HostNames {
  /** What the node is called by its settings. */
  readonly own: readonly string[];
  /**
   * More names of the node, and of sites whose pages may use it. "*.x" is any name below x, "*" any name of the node.
   */
  readonly allowed: readonly string[];
}

const ABSOLUTE = /^https?:\/\//i;
const AUTHORITY = /^(?:https?:\/\/)?(?<authority>(?<name>\[[^\]]*\]|[^:/?#]*)(?::\d*)?)(?:[/?#]|$)/i;
const IP_ADDRESS = /^(?:\[[\da-f:.]+\]|\d+(?:\.\d+){3})$/;
const LOCALHOST = /^(?:.+\.)?localhost$/;

/** Why the request is refused; null when it may go on. */
export function crossSiteReason({ url = '', headers, socket }: IncomingMessage, hosts: HostNames): string | null {
  // A target with a host of its own goes before the header.
  const called = hostOf(ABSOLUTE.test(url) ? url : (headers.host ?? ''));
  const isOwn =
    called.name === '' ||
    IP_ADDRESS.test(called.name) ||
    LOCALHOST.test(called.name) ||
    !called.name.includes('.') ||
    hosts.allowed.includes('*') ||
    isNamed(called.name, [...hosts.own, ...hosts.allowed]) ||
    isCertified(socket, called.name);
  if (!isOwn)
    return (
      `The request calls this node "${called.name}", which is none of its names: call it by its IP address, or add ` +
      'the name to --allowed-hosts.'
    );
  const { origin, referer, 'sec-fetch-site': site } = headers;
  // Old browsers only send Origin. A proxy may have changed the host since, so it counts only where there is nothing
  // better.
  const isForeign =
    site === undefined
      ? origin !== undefined && hostOf(origin).authority !== called.authority
      : site !== 'none' && site !== 'same-origin';
  if (!isForeign || isNamed(hostOf(origin ?? referer ?? '').name, hosts.allowed)) return null;
  return (
    `A web page of another site (${origin ?? referer ?? 'unknown'}) made this request: type the address to open it ` +
    'yourself, or add the host of that site to --allowed-hosts.'
  );
}

interface Host {
  readonly authority: string;
  readonly name: string;
}

/** Nearly all requests call the node by the same name. */
let last: { readonly text: string; readonly host: Host } | null = null;

/** Host and port, and the host alone, of a URL or a Host header. What is neither is a name that nobody has. */
function hostOf(text: string): Host {
  if (last?.text === text) return last.host;
  const { authority = text, name = text } = AUTHORITY.exec(text)?.groups ?? {};
  const host = { authority: authority.toLowerCase(), name: comparable(name) };
  last = { text, host };
  return host;
}

/** A final dot only says that a name is complete. */
function comparable(name: string): string {
  return name.toLowerCase().replace(/\.$/, '');
}

function isNamed(name: string, patterns: readonly string[]): boolean {
  return patterns
    .map(comparable)
    .some((pattern) => (pattern.startsWith('*.') ? name.endsWith(pattern.slice(1)) : name === pattern));
}

/** What a TLS socket knows of the node's own certificate. */
interface Certified {
  getX509Certificate(): { checkHost(name: string): string | undefined } | undefined;
}

/** A browser goes on only under a name that the certificate has. */
function isCertified(socket: IncomingMessage['socket'], name: string): boolean {
  return 'getX509Certificate' in socket && (socket as Certified).getX509Certificate()?.checkHost(name) !== undefined;
}
