/**
 * Generates `Idempotency-Key` values as UUIDv7, whose first 48 bits are the operation's start time. All attempts of a
 * write share one key, so a node can distinguish a late retry from a new write.
 *
 * A node rejects a key whose timestamp is in the future. A client with a skewed clock then calls `syncClock` to adopt
 * the node's time. Source: [RFC 9562] "UUID Version 7".
 */
import type { WallMs } from '../instant.ts';

interface HexSource {
  hex(byteCount: number): string;
}

interface WallClock {
  wallNow(): WallMs;
}

const TIME_DIGITS = 12;
const RANDOM_BYTES = 10;
const UUID_V7_PATTERN = /^"?([0-9a-f]{8})-([0-9a-f]{4})-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}"?$/i;

export function createIdempotencyKey(startedAt: WallMs, random: HexSource): string {
  const time = Math.floor(startedAt).toString(16).padStart(TIME_DIGITS, '0');
  const digits = random.hex(RANDOM_BYTES);
  const variant = (0b1000 | (Number.parseInt(digits.slice(3, 4), 16) & 0b11)).toString(16);
  return [
    time.slice(0, 8),
    time.slice(8),
    `7${digits.slice(0, 3)}`,
    `${variant}${digits.slice(4, 7)}`,
    digits.slice(7, 19),
  ].join('-');
}

/** Returns the timestamp of an optionally quoted UUIDv7, or null for any other key. */
export function parseKeyTimestamp(key: string): WallMs | null {
  const time = UUID_V7_PATTERN.exec(key);
  return time === null ? null : (Number.parseInt(`${time[1]}${time[2]}`, 16) as WallMs);
}

/** Generates idempotency keys for one client. */
export class IdempotencyKeyGenerator {
  readonly #clock: WallClock;
  readonly #random: HexSource;
  /** The node's time minus the local time. */
  #clockOffsetMs = 0;

  constructor({ clock, random }: { readonly clock: WallClock; readonly random: HexSource }) {
    this.#clock = clock;
    this.#random = random;
  }

  next(): string {
    return createIdempotencyKey((this.#clock.wallNow() + this.#clockOffsetMs) as WallMs, this.#random);
  }

  /** Adjusts the timestamps of future keys to a response's Date header. Returns false if it is missing or invalid. */
  syncClock(date: string | undefined): boolean {
    const nodeNow = Date.parse(date ?? '');
    if (Number.isNaN(nodeNow)) return false;
    this.#clockOffsetMs = nodeNow - this.#clock.wallNow();
    return true;
  }
}
