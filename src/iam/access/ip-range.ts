/** Parses and matches IP addresses and CIDR ranges. An IPv4 range never matches an IPv6 address, or vice versa. */
import { BlockList, isIPv4, isIPv6 } from 'node:net';

export const ADDRESS_BITS = { ipv4: 32, ipv6: 128 } as const;

export interface IpAddress {
  readonly family: keyof typeof ADDRESS_BITS;
  readonly address: string;
}

export interface IpRange extends IpAddress {
  readonly prefixLength: number;
}

export function isInRange(address: string, range: string): boolean {
  const [parsedRange, parsedAddress] = [parseRange(range), parseIp(address)];
  return parsedRange !== null && parsedAddress !== null && createRangeMatcher([parsedRange])(parsedAddress);
}

export function createRangeMatcher(ranges: readonly IpRange[]): (ip: IpAddress) => boolean {
  // Use one BlockList per family, because a shared list would match IPv4 addresses against IPv6 ranges such as ::/0.
  const lists = { ipv4: new BlockList(), ipv6: new BlockList() };
  for (const { address, prefixLength, family } of ranges) lists[family].addSubnet(address, prefixLength, family);
  return ({ address, family }) => lists[family].check(address, family);
}

/** Parses CIDR notation or a single address. Returns null if the text is neither. */
export function parseRange(range: string): IpRange | null {
  const [, base = '', length] = /^([^/]*)(?:\/(\d+))?$/.exec(range) ?? [];
  const ip = parseIp(base);
  if (ip === null) return null;
  const prefixLength = Number(length ?? ADDRESS_BITS[ip.family]);
  return prefixLength <= ADDRESS_BITS[ip.family] ? { ...ip, prefixLength } : null;
}

/** Returns the family and the bits of the prefix, which are the same for every spelling of a range. */
export function formatPrefix({ family, address, prefixLength }: IpRange): string {
  const [separator, radix, width] = family === 'ipv4' ? ['.', 10, 8] : [':', 16, 16];
  const toBits = (group: string): string => group && parseInt(group, radix).toString(2).padStart(width, '0');
  const [head = '', tail = ''] = address.split('::').map((part) => part.split(separator).map(toBits).join(''));
  return `${family} ${(head + tail.padStart(ADDRESS_BITS[family] - head.length, '0')).slice(0, prefixLength)}`;
}

/**
 * Parses an IP address, or returns null if it is invalid. An IPv4-mapped address (::ffff:10.0.0.1) counts as IPv4.
 * Unlike node:net, this parser accepts leading zeros and a redundant "::", because stored policies may contain them.
 */
export function parseIp(text: string): IpAddress | null {
  const ipv4 = /^(?:::ffff:)?(\d{1,3}(?:\.\d{1,3}){3})$/i.exec(text)?.[1]?.replace(/\b0+\B/g, '');
  if (ipv4 !== undefined) return isIPv4(ipv4) ? { family: 'ipv4', address: ipv4 } : null;
  const hasAllGroups = text.match(/[^:]+/g)?.length === 8;
  const address = (hasAllGroups ? text.replace(/^::|::$|(?<=:):/, '') : text).replace(/\b0+\B/g, '');
  return !/[.%]/.test(address) && isIPv6(address) ? { family: 'ipv6', address } : null;
}
