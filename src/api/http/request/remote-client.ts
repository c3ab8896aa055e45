/**
 * The client's address and scheme, as seen directly or as reported by a trusted reverse proxy.
 *
 * @see docs/operations/proxies.md
 */
import type { IncomingHttpHeaders } from 'node:http';
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import { isLoopback } from '../../../common/domain/cluster/node-address.ts';
import { createRangeMatcher, isInRange, parseIp, parseRange } from '../../../iam/access/ip-range.ts';

export interface RemoteClient {
  /**
   * The nearest hop that is not a trusted proxy, for limits, throttling and logs. It may be forged if
   * `unverifiedPeer` is set. IPv4 or IPv6, without a port. Null if the socket has closed.
   */
  readonly address: string | null;
  /** Set if `address` may be that of a proxy, so that policies must not rely on it. */
  readonly unknownReason?: 'untrusted-peer' | 'unverified-headers';
  /** The address of the trusted proxy that passed on unverified headers. */
  readonly unverifiedPeer?: string | undefined;
  readonly scheme: 'http' | 'https';
}

/** Bounds the work per request. Real proxy chains are much shorter. */
const MAX_PROXY_HOPS = 16;
const ADDRESS_WITH_PORT = /^(?:\[([\da-f:.]+)\](?::\d+)?|([\d.]+):\d+)$/i;
/** Headers in which proxies and CDNs name the client, besides Forwarded. */
const ADDRESS_HEADERS = [
  ...['x-forwarded-for', 'x-real-ip', 'x-original-forwarded-for', 'x-client-ip', 'x-cluster-client-ip'],
  ...['x-envoy-external-address', 'cf-connecting-ip', 'true-client-ip', 'fastly-client-ip'],
];
const FORWARDING_HEADERS: ReadonlySet<string> = new Set([...ADDRESS_HEADERS, 'forwarded', 'via']);
/** Private, shared (RFC 6598), loopback and link-local addresses. */
const INTERNAL_RANGES = [
  ...['10.0.0.0/8', '172.16.0.0/12', '192.168.0.0/16', '100.64.0.0/10', '127.0.0.0/8', '169.254.0.0/16'],
  ...['fc00::/7', '::1', 'fe80::/10'],
];
const matchesInternalRange = createRangeMatcher(INTERNAL_RANGES.flatMap((range) => parseRange(range) ?? []));

/**
 * Only X-Forwarded-For and X-Forwarded-Proto from a trusted proxy are believed. Any other forwarding header can make
 * the address unknown or the scheme insecure, and so only removes permissions.
 *
 * @param peer - The other end of the connection.
 * @param trustedProxies - IP addresses and CIDR ranges.
 */
export function resolveClient(
  peer: RemoteClient,
  headers: IncomingHttpHeaders,
  trustedProxies: readonly string[],
): RemoteClient {
  if (!hasForwardingHeader(headers)) return peer;
  const isTrusted = (address: string | null): boolean =>
    address !== null && trustedProxies.some((range) => isInRange(address, range));
  const isPeerTrusted = isTrusted(peer.address);
  const scheme = resolveScheme(peer, headers, isPeerTrusted);
  if (!isPeerTrusted) return { address: peer.address, scheme, unknownReason: 'untrusted-peer' };

  // Each proxy appends the address that connected to it. Read from right to left and stop at the first untrusted
  // address, because that hop can forge the entries before it.
  const hops = splitHeaderList(headers['x-forwarded-for']).slice(-MAX_PROXY_HOPS).map(parseAddress);
  const address = hops.findLast((hop, i) => i === 0 || !isTrusted(hop)) ?? null;
  if (address !== null && isClientAddress(address, headers, isTrusted)) return { address, scheme };
  const unverifiedPeer = peer.address ?? undefined;
  return { address: address ?? peer.address, scheme, unknownReason: 'unverified-headers', unverifiedPeer };
}

/** Returns false if the headers suggest that this X-Forwarded-For entry is forged, or is an unlisted reverse proxy. */
function isClientAddress(
  address: string,
  headers: IncomingHttpHeaders,
  isTrusted: (address: string | null) => boolean,
): boolean {
  const isConsistent = (claim: string | null): boolean => claim === address || isTrusted(claim);
  // A proxy that sets only X-Real-IP passes a forged X-Forwarded-For on.
  if (!checkClaims(splitHeaderList(headers['x-real-ip']), isConsistent)) return false;
  if (isTrusted(address)) return checkClaims(listClaimedAddresses(headers), isConsistent);
  // A public hop is the client or its forward proxy, so what it says about its own clients is irrelevant.
  if (!isInternal(address)) return true;
  // A forward proxy that hides its clients sends "unknown" (RFC 7239, section 6.2).
  const claims = listClaimedAddresses(headers).filter((claim) => claim !== 'unknown');
  return checkClaims(claims, (claim) => isInternal(claim) || isTrusted(claim));
}

function checkClaims(claims: readonly string[], isAcceptable: (address: string | null) => boolean): boolean {
  const distinct = [...new Set(claims)];
  return distinct.length <= MAX_PROXY_HOPS && distinct.map(parseAddress).every(isAcceptable);
}

function isInternal(address: string | null): boolean {
  const ip = parseIp(address ?? '');
  return ip !== null && matchesInternalRange(ip);
}

function resolveScheme(peer: RemoteClient, headers: IncomingHttpHeaders, isTrusted: boolean): RemoteClient['scheme'] {
  const schemes = splitHeaderList(headers['x-forwarded-proto']);
  // A proxy may append to a value that the client forged, so report https only if every value is https.
  if ([...schemes, ...listForwarded(headers, 'proto')].some((value) => value.toLowerCase() !== 'https')) return 'http';
  return isTrusted && schemes.length > 0 ? 'https' : peer.scheme;
}

/** Whether a proxy's client may be on another machine. The proxy need not be trusted: this only removes permissions. */
export function isForwardedFromRemote({ headers }: HttpRequest): boolean {
  if (!hasForwardingHeader(headers)) return false;
  const hops = listClaimedAddresses(headers);
  return hops.length === 0 || hops.some((hop) => !isLoopback(parseAddress(hop) ?? ''));
}

export function getDirectClient({ socket }: HttpRequest): RemoteClient {
  // A link-local address has a zone, as in fe80::1%eth0, with which it would match no address range.
  const remoteAddress = socket.remoteAddress?.replace(/%.*/, '');
  return {
    address: remoteAddress === undefined ? null : unmapIpv4(remoteAddress),
    scheme: socket.encrypted === true ? 'https' : 'http',
  };
}

function hasForwardingHeader(headers: IncomingHttpHeaders): boolean {
  for (const name in headers) if (FORWARDING_HEADERS.has(name) || name.startsWith('x-forwarded-')) return true;
  return false;
}

function listClaimedAddresses(headers: IncomingHttpHeaders): string[] {
  return [...ADDRESS_HEADERS.flatMap((name) => splitHeaderList(headers[name])), ...listForwarded(headers, 'for')];
}

/** Returns the values of one parameter of the Forwarded header (RFC 7239). */
function listForwarded({ forwarded = '' }: IncomingHttpHeaders, parameter: 'for' | 'proto'): string[] {
  const pairs = [...forwarded.matchAll(/\b(for|proto)="?([^\s",;]*)/gi)];
  return pairs.flatMap(([, name = '', value = '']) => (name.toLowerCase() === parameter ? [value] : []));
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
  return parseIp(address) === null ? null : address;
}

function unmapIpv4(address: string): string {
  return address.startsWith('::ffff:') && address.includes('.') ? address.slice('::ffff:'.length) : address;
}
