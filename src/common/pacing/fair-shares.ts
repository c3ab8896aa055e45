/**
 * Shares a fixed number of slots among an unknown number of clients. A client may acquire a slot while it holds fewer
 * than SHARE_FACTOR times the number of free slots. One client alone gets three quarters of the slots, and two get
 * three sevenths each. Some slots always remain for a new client, without any reservation.
 * Source: [DynamicThresholds] "The DT scheme".
 */
const SHARE_FACTOR = 3;

export class FairShares {
  readonly #capacity: number;
  readonly #held = new Map<string, number>();
  #used = 0;

  constructor(capacity: number) {
    this.#capacity = capacity;
  }

  get used(): number {
    return this.#used;
  }

  canAcquire(client: string): boolean {
    return (this.#held.get(client) ?? 0) < SHARE_FACTOR * (this.#capacity - this.#used);
  }

  /** Whether the client may evict another: no slot is free and it holds less than an equal share. */
  canEvict(client: string): boolean {
    const held = this.#held.get(client) ?? 0;
    const clients = this.#held.size + (held === 0 ? 1 : 0);
    return this.#used >= this.#capacity && held * clients < this.#capacity;
  }

  /** Acquires a slot without checking the client's share. */
  acquire(client: string): void {
    this.#held.set(client, (this.#held.get(client) ?? 0) + 1);
    this.#used++;
  }

  release(client: string): void {
    const remaining = (this.#held.get(client) ?? 0) - 1;
    if (remaining > 0) this.#held.set(client, remaining);
    else this.#held.delete(client);
    this.#used--;
  }
}

/**
 * Returns the key that identifies an unauthenticated client. IPv6 addresses are grouped by /64, because one host
 * usually controls the whole prefix.
 *
 * @param address - The socket's remote address, which is undefined after it closes.
 */
export function getClientKey(address: string | undefined): string {
  if (address === undefined) return '';
  const mapped = /^::ffff:([\d.]+)$/i.exec(address);
  if (mapped?.[1] !== undefined) return mapped[1];
  if (!address.includes(':')) return address;
  const [head = '', tail] = address.split('::');
  const splitGroups = (part: string): string[] => (part === '' ? [] : part.split(':'));
  const first = splitGroups(head);
  const last = splitGroups(tail ?? '');
  const all = [...first, ...Array.from({ length: Math.max(0, 8 - first.length - last.length) }, () => '0'), ...last];
  return `${all.slice(0, 4).join(':')}::/64`;
}
