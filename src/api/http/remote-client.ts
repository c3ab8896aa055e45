/**
 * The client's address and scheme, as seen directly or as reported by a trusted reverse proxy.
 *
 * @see docs/operations/proxies.md
 */
import type { IncomingMessage } from 'node:http';
import { isLoopback } from '../../common/domain/node-address.ts';
import { isInRange } from '../../iam/access/ip-range.ts';

export interface RemoteClient {
  /** IPv4 or IPv6, without a port. Null if the socket has closed or a proxy reported an invalid address. */
  readonly address: string | null;
  readonly scheme: 'http' | 'https';
}

/** Bounds the work per request. Real proxy chains are much shorter. */
const MAX_PROXY_HOPS = 16;
const ADDRESS_WITH_PORT = /^(?:\[([\da-f:.]+)\](?::\d+)?|([\d.]+):\d+)$/i;

/**
 * Reads X-Forwarded-For and X-Forwarded-Proto if the request's peer is a trusted proxy.
 *
 * @param trustedProxies - IP addresses and CIDR ranges.
 * @returns The forwarded client, or null if the peer is not trusted.
 */
export function getForwardedClient(req: IncomingMessage, trustedProxies: readonly string[]): RemoteClient | null {
  if (trustedProxies.length === 0) return null;
  const isTrusted = (address: string | null): boolean =>
    address !== null && trustedProxies.some((range) => isInRange(address, range));
  const peer = getDirectClient(req);
  if (!isTrusted(peer.address)) return null;

  // Each proxy appends the address that connected to it. Read from right to left and stop at the first untrusted
  // address, because the client can forge the entries before it.
  let { address, scheme } = peer;
  for (const hop of splitHeaderList(req.headers['x-forwarded-for']).slice(-MAX_PROXY_HOPS).reverse()) {
    address = parseAddress(hop);
    if (!isTrusted(address)) break;
  }
  // A proxy may append to a value that the client forged, so report https only if every value is https.
  const schemes = splitHeaderList(req.headers['x-forwarded-proto']);
  if (schemes.length > 0) scheme = schemes.every((value) => value.toLowerCase() === 'https') ? 'https' : 'http';

  return { address, scheme };
}

/** Whether a proxy reports a client on another machine. It need not be trusted: the claim only removes permissions. */
export function isForwardedFromRemote({ headers }: IncomingMessage): boolean {
  const forwarded = splitHeaderList(headers.forwarded).map((hop) => /\bfor="?([^";]*)/i.exec(hop)?.[1] ?? '');
  const hops = [...splitHeaderList(headers['x-forwarded-for']), ...splitHeaderList(headers['x-real-ip']), ...forwarded];
  return hops.some((hop) => !isLoopback(parseAddress(hop) ?? ''));
}

export function getDirectClient({ socket }: IncomingMessage): RemoteClient {
  // A link-local address has a zone, as in fe80::1%eth0, with which it would match no address range.
  const remoteAddress = socket.remoteAddress?.replace(/%.*/, '');
  return {
    address: remoteAddress === undefined ? null : unmapIpv4(remoteAddress),
    scheme: 'encrypted' in socket ? 'https' : 'http',
  };
}

function splitHeaderList(header: string | readonly string[] | undefined): string[] {
  if (header === undefined) return [];
  return String(header)
    .split(',')
    .map((value) => value.trim());
}

function parseAddress(text: string): string | null {
  const [, ipv6, ipv4] = ADDRESS_WITH_PORT.exec(text) ?? [];
  const address = unmapIpv4((ipv6 ?? ipv4 ?? text).toLowerCase());
  return isInRange(address, '0.0.0.0/0') || isInRange(address, '::/0') ? address : null;
}

function unmapIpv4(address: string): string {
  return address.startsWith('::ffff:') && address.includes('.') ? address.slice('::ffff:'.length) : address;
}
