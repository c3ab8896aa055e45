/**
 * Shares a bounded number of places among clients whose number nobody knows. A client may take one more place while it
 * has fewer than SHARE times as many as are free. So one client alone gets three quarters of the places, two get three
 * sevenths each, and some stay free for the next one, without reserving any for anybody.
 * Source: [DynamicThresholds] "The DT scheme".
 */
const SHARE = 3;

export class FairShares {
  readonly #placesMax: number;
  readonly #held = new Map<string, number>();
  #taken = 0;

  constructor(placesMax: number) {
    this.#placesMax = placesMax;
  }

  get taken(): number {
    return this.#taken;
  }

  /** Whether the client may take a free place. */
  hasRoomFor(client: string): boolean {
    return (this.#held.get(client) ?? 0) < SHARE * (this.#placesMax - this.#taken);
  }

  /** Whether the client may have the place of another one: none is free, and it has fewer than an equal part of all. */
  mayReplace(client: string): boolean {
    const held = this.#held.get(client) ?? 0;
    const clients = this.#held.size + (held === 0 ? 1 : 0);
    return this.#taken >= this.#placesMax && held * clients < this.#placesMax;
  }

  /** Also over its share. */
  take(client: string): void {
    this.#held.set(client, (this.#held.get(client) ?? 0) + 1);
    this.#taken++;
  }

  give(client: string): void {
    const left = (this.#held.get(client) ?? 0) - 1;
    if (left > 0) this.#held.set(client, left);
    else this.#held.delete(client);
    this.#taken--;
  }
}

/**
 * Who counts as one client before it has said who it is. Whoever has an IPv6 address has all that share its first 64
 * bits. `address`: as the operating system gives it; undefined once the connection is gone.
 */
export function clientAt(address: string | undefined): string {
  if (address === undefined) return '';
  const mapped = /^::ffff:([\d.]+)$/i.exec(address);
  if (mapped?.[1] !== undefined) return mapped[1];
  if (!address.includes(':')) return address;
  const [head = '', tail] = address.split('::');
  const groups = (part: string): string[] => (part === '' ? [] : part.split(':'));
  const first = groups(head);
  const last = groups(tail ?? '');
  const all = [...first, ...Array.from({ length: Math.max(0, 8 - first.length - last.length) }, () => '0'), ...last];
  return `${all.slice(0, 4).join(':')}::/64`;
}
