/**
 * Keeps the commits that this node coordinates in memory, for the buckets that a listener has recently polled. Each
 * poll renews a lease, so nothing is stored or recorded without a listener. Best effort. Source: protocol#outbox.
 */
import { MAX_CHANGES_PER_PAGE, type ChangePage } from '../../common/domain/targets/change-feed.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Bucket } from '../buckets/bucket.ts';
import type { ChangeEvent } from '../records/records.ts';

export interface KeyChange {
  readonly key: string;
  readonly event: ChangeEvent;
}

interface Entry {
  readonly position: number;
  readonly feed: string;
  readonly json: string;
}

const LEASE_MS = 10_000;
/** The limits on length are in UTF-16 code units, which take up to three bytes on the wire. */
const MAX_RETAINED_LENGTH = 2 * 2 ** 20;
const MAX_PAGE_LENGTH = 256 * 1024;

/** Includes the ID, so that a listener never sees a later bucket of the same name. */
export function getFeedName({ name, id }: Pick<Bucket, 'name' | 'id'>): string {
  return `${name}/${id}`;
}

export class ChangeFeed {
  readonly #clock: Clock;
  /** Expiry in monotonic milliseconds by feed, earliest first. */
  readonly #leases = new Map<string, number>();
  #entries: Entry[] = [];
  #retainedLength = 0;
  #position: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    // Stays above the cursors that were issued before a restart.
    this.#position = Math.floor(clock.wallNow()) * 1000 + 1;
  }

  isRecording(bucket: Bucket): boolean {
    if (this.#leases.size === 0) return false;
    this.#expireLeases();
    return this.#leases.has(getFeedName(bucket));
  }

  record(bucket: Bucket, change: KeyChange): void {
    const json = JSON.stringify(change);
    this.#entries.push({ position: ++this.#position, feed: getFeedName(bucket), json });
    this.#retainedLength += json.length;
    if (this.#retainedLength <= MAX_RETAINED_LENGTH) return;
    for (const dropped of this.#entries.splice(0, this.#entries.length >> 2))
      this.#retainedLength -= dropped.json.length;
  }

  /** @see ChangeReader */
  read(feed: string, cursor: number): ChangePage {
    this.#expireLeases();
    this.#leases.delete(feed);
    this.#leases.set(feed, this.#clock.monotonicNow() + LEASE_MS);
    const changes: string[] = [];
    if (cursor === 0) return { cursor: this.#position, changes };
    let length = 0;
    for (const entry of this.#entries.slice(this.#entries.findLastIndex(({ position }) => position <= cursor) + 1)) {
      if (entry.feed !== feed) continue;
      length += entry.json.length;
      changes.push(entry.json);
      if (length >= MAX_PAGE_LENGTH || changes.length === MAX_CHANGES_PER_PAGE)
        return { cursor: entry.position, changes };
    }
    return { cursor: this.#position, changes };
  }

  #expireLeases(): void {
    const now = this.#clock.monotonicNow();
    for (const [feed, expiresAt] of this.#leases) {
      if (expiresAt > now) return;
      this.#leases.delete(feed);
    }
    this.#entries = [];
    this.#retainedLength = 0;
  }
}
