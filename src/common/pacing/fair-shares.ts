/**
 * Shares a set number of slots among an unknown number of clients. A client may acquire a slot while its slot count
 * is below SHARE_FACTOR times the number of free slots. A single client can thus use 3/4 of the slots, and two clients
 * 3/7 each. Some slots always remain for a new client, without any reservation. Source: [DynamicThresholds] "The DT
 * scheme".
 *
 * An anonymous client is also charged for the slots of all anonymous clients. One can thus use 3/5 of the slots, and
 * any number of them 3/4, like a single client.
 */
const SHARE_FACTOR = 3;

export class FairShares {
  #capacity: number;
  readonly #slotsByClient = new Map<string, number>();
  #usedSlots = 0;
  #anonymousSlots = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get used(): number {
    return this.#usedSlots;
  }

  get anonymousUsed(): number {
    return this.#anonymousSlots;
  }

  /** Slots that are in use beyond a lower capacity stay valid. */
  setCapacity(capacity: number): void {
    this.#capacity = capacity;
  }

  canAcquire(client: string, isAnonymous = false): boolean {
    const chargedSlots = (this.#slotsByClient.get(client) ?? 0) + (isAnonymous ? this.#anonymousSlots : 0);
    return chargedSlots < SHARE_FACTOR * (this.#capacity - this.#usedSlots);
  }

  getUsedBy(client: string): number {
    return this.#slotsByClient.get(client) ?? 0;
  }

  /** Acquires a slot without checking the client's share. */
  acquire(client: string, isAnonymous = false): void {
    this.#slotsByClient.set(client, (this.#slotsByClient.get(client) ?? 0) + 1);
    this.#usedSlots++;
    if (isAnonymous) this.#anonymousSlots++;
  }

  release(client: string, isAnonymous = false): void {
    const remaining = (this.#slotsByClient.get(client) ?? 0) - 1;
    if (remaining > 0) this.#slotsByClient.set(client, remaining);
    else this.#slotsByClient.delete(client);
    this.#usedSlots--;
    if (isAnonymous) this.#anonymousSlots--;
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

/** Whether `getClientKey` returned the key. That of an authenticated client has a space, as in "user ID". */
export function isAddressKey(client: string): boolean {
  return !client.includes(' ');
}
