/**
 * Keeps this node's recent requests in memory while a trace polls it. Each poll renews a lease, so nothing is recorded
 * without a watcher. Polls use the peer message of bucket notifications, with a feed name that no bucket has.
 */
import { MAX_CHANGE_BYTES, MAX_CHANGES_PER_PAGE, type ChangePage } from '../../common/domain/targets/change-feed.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { TraceEntry, TraceRecorder } from '../http/telemetry/trace-entry.ts';

/** The filters that each node applies itself, so that rare entries are not dropped together with common ones. */
export interface FeedQuery {
  readonly isErrorsOnly: boolean;
  readonly minDurationMs: number;
  /** In UTF-16 code units. */
  readonly pageLength: number;
}

/** The first document of every page. */
export interface PageHeader {
  /** The entries that were evicted before this poll, or null if recording was interrupted since the last one. */
  readonly dropped: number | null;
  readonly hasMore: boolean;
}

interface StoredEntry {
  readonly json: string;
  readonly isError: boolean;
  readonly durationMs: number;
}

const FEED_NAME = /^\/trace\/([01])\/(\d+)\/(\d+)$/;
export const TRACE_LEASE_MS = 10_000;
/** Lengths are in UTF-16 code units, which take up to three bytes on the wire. */
const MAX_RETAINED_LENGTH = 4 * 2 ** 20;
export const MAX_PAGE_LENGTH = 256 * 1024;

export function formatFeedName({ isErrorsOnly, minDurationMs, pageLength }: FeedQuery): string {
  return `/trace/${Number(isErrorsOnly)}/${Math.floor(minDurationMs)}/${Math.floor(pageLength)}`;
}

export function isFailure({ status, reason }: TraceEntry): boolean {
  return status >= 400 || reason !== undefined;
}

export class TraceFeed implements TraceRecorder {
  readonly #clock: Clock;
  /** In monotonic milliseconds. Null while nothing is recorded. */
  #expiresAt: number | null = null;
  #entries: StoredEntry[] = [];
  #retainedLength = 0;
  /** Of the newest entry. */
  #position: number;
  /** The position at which the current lease began. */
  #start = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    // Differs from the cursors that were issued before a restart.
    this.#position = Math.floor(clock.wallNow()) * 1000;
  }

  isRecording(): boolean {
    if (this.#expiresAt === null) return false;
    if (this.#clock.monotonicNow() < this.#expiresAt) return true;
    this.#expiresAt = null;
    this.#entries = [];
    this.#retainedLength = 0;
    return false;
  }

  record(entry: TraceEntry): void {
    if (!this.isRecording()) return;
    let json = JSON.stringify(entry);
    if (Buffer.byteLength(json) > MAX_CHANGE_BYTES)
      json = JSON.stringify({ ...entry, requestHeaders: {}, responseHeaders: {} });
    this.#entries.push({ json, isError: isFailure(entry), durationMs: entry.durationMs });
    this.#position++;
    this.#retainedLength += json.length;
    if (this.#retainedLength <= MAX_RETAINED_LENGTH) return;
    for (const evicted of this.#entries.splice(0, this.#entries.length >> 2))
      this.#retainedLength -= evicted.json.length;
  }

  /** Like a ChangeReader. Returns null if the name is not one of `formatFeedName`. */
  read(feed: string, cursor: number): ChangePage | null {
    const [, errorsOnly, minDurationMs, pageLength] = FEED_NAME.exec(feed)?.map(Number) ?? [];
    if (minDurationMs === undefined || pageLength === undefined) return null;
    if (!this.isRecording()) this.#start = ++this.#position;
    this.#expiresAt = this.#clock.monotonicNow() + TRACE_LEASE_MS;
    const requested = cursor === 0 ? this.#position : cursor;
    const isInterrupted = requested < this.#start || requested > this.#position;
    const evictedThrough = this.#position - this.#entries.length;
    let position = isInterrupted ? evictedThrough : Math.max(requested, evictedThrough);
    const dropped = isInterrupted ? null : position - requested;
    const changes: string[] = [];
    let room = Math.min(pageLength, MAX_PAGE_LENGTH);
    for (const { json, isError, durationMs } of this.#entries.slice(position - evictedThrough)) {
      if (room <= 0 || changes.length === MAX_CHANGES_PER_PAGE - 1) break;
      position++;
      if ((errorsOnly === 1 && !isError) || durationMs < minDurationMs) continue;
      changes.push(json);
      room -= json.length;
    }
    const header: PageHeader = { dropped, hasMore: position < this.#position };
    return { cursor: position, changes: [JSON.stringify(header), ...changes] };
  }
}
