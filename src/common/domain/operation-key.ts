/**
 * The `Idempotency-Key` of a write: a UUID of version 7, whose first 48 bits say when the operation began. It is made
 * once and kept for all tries, so that a node can tell a late try from a new write.
 *
 * A node refuses a key that is ahead of its clock. `OperationKeys` then follows that node's clock, so that a computer
 * whose clock is wrong can write too.
 * Source: [RFC 9562] "UUID Version 7".
 */
import type { WallMs } from './instant.ts';

interface HexSource {
  hex(byteCount: number): string;
}

interface WallClock {
  wallNow(): WallMs;
}

const TIME_DIGITS = 12;
const RANDOM_BYTES = 10;
const TIMED_KEY = /^"?([0-9a-f]{8})-([0-9a-f]{4})-7[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}"?$/i;

export function operationKey(began: WallMs, random: HexSource): string {
  const time = Math.floor(began).toString(16).padStart(TIME_DIGITS, '0');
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

/** When the operation began, if the key is a UUID of version 7; it may stand in quotes. Null: the key doesn't say. */
export function beganAt(key: string): WallMs | null {
  const time = TIMED_KEY.exec(key);
  return time === null ? null : (Number.parseInt(`${time[1]}${time[2]}`, 16) as WallMs);
}

/** Makes the keys of one client. */
export class OperationKeys {
  readonly #clock: WallClock;
  readonly #random: HexSource;
  /** Milliseconds to add to the own clock. */
  #correction = 0;

  constructor({ clock, random }: { readonly clock: WallClock; readonly random: HexSource }) {
    this.#clock = clock;
    this.#random = random;
  }

  next(): string {
    return operationKey((this.#clock.wallNow() + this.#correction) as WallMs, this.#random);
  }

  /** Keys made from now on have the time of a node, as its answer's Date header says. False: that is no date. */
  follow(date: string | undefined): boolean {
    const nodeNow = Date.parse(date ?? '');
    if (Number.isNaN(nodeNow)) return false;
    this.#correction = nodeNow - this.#clock.wallNow();
    return true;
  }
}
