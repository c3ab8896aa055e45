/** Whether an address is in a range such as 10.0.0.0/8 or 2001:db8::/32; of one address without "/". */
export const IPV4_BITS = 32;
const IPV6_BITS = 128;

export interface Address {
  readonly bits: number;
  readonly value: bigint;
}

export interface IpRange extends Address {
  readonly prefixLength: number;
}

export function isInRange(address: string, range: string): boolean {
  const [parsedRange, parsedAddress] = [parseRange(range), parseIp(address)];
  return parsedRange !== null && parsedAddress !== null && rangeContains(parsedRange, parsedAddress);
}

/** Parses CIDR notation or a single address. Returns null if the text is neither. */
export function parseRange(range: string): IpRange | null {
  const [base = '', length, more] = range.split('/');
  const address = parseIp(base);
  if (address === null || more !== undefined) return null;
  const prefixLength = length === undefined ? address.bits : /^\d+$/.test(length) ? Number(length) : NaN;
  return prefixLength <= address.bits ? { ...address, prefixLength } : null;
}

export function rangeContains(range: IpRange, address: Address): boolean {
  const hostBits = BigInt(range.bits - range.prefixLength);
  return range.bits === address.bits && range.value >> hostBits === address.value >> hostBits;
}

/** An IPv4 address that is written as IPv6 (::ffff:10.0.0.1) counts as IPv4. Null: no address. */
export function parseIp(text: string): Address | null {
  const mapped = /^::ffff:([\d.]+)$/i.exec(text)?.[1] ?? text;
  if (/^\d{1,3}(?:\.\d{1,3}){3}$/.test(mapped)) {
    const parts = mapped.split('.').map(Number);
    return parts.some((part) => part > 255) ? null : { bits: IPV4_BITS, value: joined(parts, 8) };
  }
  if (!/^[\da-f:]+$/i.test(text) || !text.includes(':')) return null;
  const [head = '', tail, more] = text.split('::');
  const groups = (part: string): string[] => (part === '' ? [] : part.split(':'));
  const first = groups(head);
  const last = groups(tail ?? '');
  const missing = 8 - first.length - last.length;
  if (more !== undefined || (tail === undefined ? missing !== 0 : missing < 0)) return null;
  const all = [...first, ...Array.from({ length: missing }, () => '0'), ...last].map((group) => parseInt(group, 16));
  return all.some((group) => !(group <= 0xffff)) ? null : { bits: IPV6_BITS, value: joined(all, 16) };
}

function joined(parts: readonly number[], bitsOfEach: number): bigint {
  return parts.reduce((value, part) => (value << BigInt(bitsOfEach)) | BigInt(part), 0n);
}
