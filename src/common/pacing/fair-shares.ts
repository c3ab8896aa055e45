/**
 * Shares a set number of slots among an unknown number of clients. A client may acquire a slot while its slot count
 * is below SHARE_FACTOR times the number of free slots. A single client can thus use 3/4 of the slots, and two clients
 * 3/7 each. Some slots always remain for a new client, without any reservation. Source: [DynamicThresholds] "The DT
 * scheme".
 *
 * A client is also charged for the slots of each of its groups. One member of a group can thus use 3/5 of the slots,
 * or 1/2 with two groups, and any number of members 3/4, like a single client.
 */
const SHARE_FACTOR = 3;
const NO_GROUPS: readonly string[] = [];

export class FairShares {
  #capacity: number;
  /** Of clients and of groups, whose keys must differ. */
  readonly #slotsByKey = new Map<string, number>();
  #usedSlots = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get used(): number {
    return this.#usedSlots;
  }

  /** Slots that are in use beyond a lower capacity stay valid. */
  setCapacity(capacity: number): void {
    this.#capacity = capacity;
  }

  /** @param reserve - The fraction of the capacity that counts as unavailable. */
  canAcquire(client: string, groups = NO_GROUPS, reserve = 0): boolean {
    return this.getCharge(client, groups) < SHARE_FACTOR * (this.#capacity * (1 - reserve) - this.#usedSlots);
  }

  /** Returns the slots of a client or of a group. */
  getUsedBy(key: string): number {
    return this.#slotsByKey.get(key) ?? 0;
  }

  /** Returns the slots that count toward the client's share. */
  getCharge(client: string, groups: readonly string[]): number {
    return groups.reduce((sum, group) => sum + this.getUsedBy(group), this.getUsedBy(client));
  }

  /** Acquires a slot without checking the client's share. */
  acquire(client: string, groups = NO_GROUPS): void {
    this.add(client, groups, 1);
  }

  release(client: string, groups = NO_GROUPS): void {
    this.add(client, groups, -1);
  }

  /** Acquires `count` slots without checking the client's share, or releases them if it is negative. */
  add(client: string, groups: readonly string[], count: number): void {
    this.#usedSlots += count;
    for (const key of [client, ...groups]) {
      const slots = this.getUsedBy(key) + count;
      if (slots > 0) this.#slotsByKey.set(key, slots);
      else this.#slotsByKey.delete(key);
    }
  }
}

/**
 * Returns the key that identifies an unauthenticated client. IPv6 addresses are grouped by /64, because one host
 * usually controls the whole prefix.
 *
 * @param address - The socket's remote address, which is undefined after the socket closes.
 */
export function getClientKey(address: string | undefined): string {
  if (address === undefined) return '';
  const ipv4Match = /^::ffff:([\d.]+)$/i.exec(address);
  if (ipv4Match?.[1] !== undefined) return ipv4Match[1];
  if (!address.includes(':')) return address;
  const [head = '', tail] = address.split('::');
  const splitGroups = (part: string): string[] => (part === '' ? [] : part.split(':'));
  const leadingGroups = splitGroups(head);
  const trailingGroups = splitGroups(tail ?? '');
  const groups = [
    ...leadingGroups,
    ...Array.from({ length: Math.max(0, 8 - leadingGroups.length - trailingGroups.length) }, () => '0'),
    ...trailingGroups,
  ];
  return `${groups.slice(0, 4).join(':')}::/64`;
}

/** Whether the client is identified by its address. The key of a user has a space, as in "user ID". */
export function isAddressKey(client: string): boolean {
  return !client.includes(' ');
}
