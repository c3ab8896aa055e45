/** Collects one watcher's entries from every member, and reports whatever the trace is missing. */
import type { ChangeFetcher, ChangePage, FeedMember } from '../../common/domain/targets/change-feed.ts';
import type { TracedRequest, TraceNotice, TraceOrigin } from '../../common/domain/status/trace.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { TraceEntry } from '../http/telemetry/trace-entry.ts';
import { formatFeedName, type FeedQuery, type PageHeader } from './trace-feed.ts';

export interface TracePollerDeps {
  readonly clock: Clock;
  readonly fetchChanges: ChangeFetcher;
  readonly listMembers: () => readonly FeedMember[];
}

export interface TracePoll {
  /** Oldest first. */
  readonly requests: readonly TracedRequest[];
  readonly notices: readonly TraceNotice[];
  /** Whether a member has further entries already. */
  readonly hasMore: boolean;
}

/** Shared by the pages of all members, in UTF-16 code units. */
const MAX_POLL_LENGTH = 2 * 2 ** 20;

const MESSAGES: Readonly<Record<Exclude<TraceNotice['code'], 'dropped'>, string>> = {
  interrupted: 'The node restarted or was unreachable, so some of its requests may be missing.',
  unreachable: 'The node does not respond, so its requests are missing.',
  resumed: 'The node is being traced again.',
};

export function createNotice(
  clock: Clock,
  { node, host, drive }: TraceOrigin,
  cause: keyof typeof MESSAGES | number,
): TraceNotice {
  const notice = { kind: 'notice', time: new Date(clock.wallNow()).toISOString(), node, host, drive } as const;
  if (typeof cause === 'string') return { ...notice, code: cause, message: MESSAGES[cause] };
  return { ...notice, code: 'dropped', count: cause, message: `Dropped ${cause} entries: the trace cannot keep up.` };
}

export class TracePoller {
  readonly #deps: TracePollerDeps;
  readonly #query: Omit<FeedQuery, 'pageLength'>;
  readonly #cursors = new Map<string, number>();
  /** The members whose absence has been reported, by node ID. */
  readonly #missing = new Set<string>();

  constructor(deps: TracePollerDeps, query: Omit<FeedQuery, 'pageLength'>) {
    this.#deps = deps;
    this.#query = query;
  }

  /**
   * The first call starts the recording on every reachable member, and returns no requests.
   *
   * @throws DhtError DHT_ERR_NOT_READY if this node is not in a cluster.
   */
  async poll(): Promise<TracePoll> {
    const { clock, fetchChanges, listMembers } = this.#deps;
    const members = listMembers();
    const pageLength = MAX_POLL_LENGTH / Math.max(1, members.length);
    const pages = await fetchChanges(formatFeedName({ ...this.#query, pageLength }), this.#cursors);
    const requests: TracedRequest[] = [];
    const notices: TraceNotice[] = [];
    let hasMore = false;
    for (const { nodeId, name, ...location } of members) {
      const origin = { node: name, ...location };
      const page = pages.get(nodeId);
      const change = this.#updatePresence(nodeId, page);
      if (change !== null) notices.push(createNotice(clock, origin, change));
      const [headerJson, ...entries] = page?.changes ?? [];
      if (page === undefined || headerJson === undefined) continue;
      this.#cursors.set(nodeId, page.cursor);
      const header = JSON.parse(headerJson) as PageHeader;
      hasMore ||= header.hasMore;
      if (header.dropped !== 0) notices.push(createNotice(clock, origin, header.dropped ?? 'interrupted'));
      for (const json of entries) requests.push({ kind: 'request', ...origin, ...(JSON.parse(json) as TraceEntry) });
    }
    requests.sort((a, b) => (a.time < b.time ? -1 : Number(a.time > b.time)));
    return { requests, notices, hasMore };
  }

  /** Returns null unless the member has just disappeared from the trace, or returned to it. */
  #updatePresence(nodeId: string, page: ChangePage | undefined): keyof typeof MESSAGES | null {
    if (page !== undefined && page.changes.length > 0) return this.#missing.delete(nodeId) ? 'resumed' : null;
    if (this.#missing.has(nodeId)) return null;
    this.#missing.add(nodeId);
    return 'unreachable';
  }
}
