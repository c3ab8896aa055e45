/**
 * The address that identifies a node. It determines the node's first token on the hash ring, its data directory
 * (`host_port`) and its member name (`host:port`). If this address is not routable, peers connect to a separately
 * advertised address.
 */
export interface NodeAddress {
  readonly host: string;
  readonly port: number;
}

/** Formats an address as `host:port`, with brackets around IPv6 hosts. */
export function formatAddress(address: NodeAddress): string {
  return address.host.includes(':') ? `[${address.host}]:${address.port}` : `${address.host}:${address.port}`;
}

/** Parses `host:port` or `[v6]:port`. Returns null for invalid input. Port 0 means any free port. */
export function parseAddress(text: string): NodeAddress | null {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^:\s[\]/]+)):(\d{1,5})$/.exec(text);
  if (match === null) return null;
  const host = match[1] ?? match[2];
  const port = Number(match[3]);
  if (host === undefined || port > 65535) return null;
  return { host, port };
}

/** Whether a valid host is an IP address, as opposed to a name. */
export function isIpAddress(host: string): boolean {
  return host.includes(':') || /^\d+\.\d+\.\d+\.\d+$/.test(host);
}

export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^127\.\d+\.\d+\.\d+$/.test(host);
}

/** Whether two `host:port` strings are equal after normalization. Does not resolve DNS names. */
export function isSameAddress(a: string, b: string): boolean {
  return a === b || normalizeAddress(a) === normalizeAddress(b);
}

/** Returns one spelling for all `host:port` strings that `isSameAddress` takes for equal. */
export function normalizeAddress(text: string): string {
  const address = parseAddress(text);
  if (address === null) return text;
  const host = address.host.toLowerCase().replace(/\.$/, '');
  return formatAddress({ host: host === '127.0.0.1' ? 'localhost' : host, port: address.port });
}

/** Whether two `host:port` strings name the same host. All loopback addresses do. Does not resolve DNS names. */
export function isSameHost(a: string, b: string): boolean {
  const [hostA = a, hostB = b] = [a, b].map((text) => parseAddress(normalizeAddress(text))?.host);
  return hostA === hostB || (isLoopback(hostA) && isLoopback(hostB));
}

/** Whether a listener on this host accepts connections on every interface. */
export function isWildcardHost(host: string): boolean {
  return host === '::' || host === '0.0.0.0';
}
