/**
 * Gathers the members' status reports on demand. Needs no quorum and sends nothing while no one asks for the status.
 *
 * Every node asks the same few members, the collectors. Each collector polls all members and caches the result, so the
 * cost of polling does not grow with the number of nodes that are asked. Merging several collectors' results also gives
 * both ends of a broken link the same reports. Source: protocol#health.
 */
import type { ClusterView, ViewSource } from '../../cluster/ring/cluster-view.ts';
import { DEPENDENCIES } from '../../common/domain/status/dependency.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { LayoutMember } from '../../common/domain/cluster/layout.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { getReportCacheMs, MIN_REPORT_CACHE_MS } from '../../common/domain/status/report-cache.ts';
import type { CallOutcome, PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { MemberReport, RequestOf } from '../../rpc/protocol/message.ts';
import { findOutageDetail } from './health/dependency-health.ts';
import { findUnverifiedMembers } from './health/health-verdict.ts';
import { MEMBER_NOTICES } from './health/member-notices.ts';

export interface ReportCollectorDeps {
  readonly clock: Clock;
  readonly caller: PeerCaller;
  readonly views: Pick<ViewSource, 'current' | 'isQuietSince'>;
}

interface Snapshot {
  readonly at: MonotonicMs;
  readonly reports: readonly MemberReport[];
}

const COLLECTOR_COUNT = 3;
const REPORT_TIMEOUT_MS = 1_000;
/** Covers the two rounds of a poll. */
const COLLECTOR_TIMEOUT_MS = 2_500;
const DIRECT_TIMEOUT_MS = 2_000;
const MAX_DIRECT_REPORTS = 8;
/**
 * In a cluster of at least this size, metrics scrapes share a poll for SCRAPE_CACHE_MS. Every node is scraped, so each
 * member would otherwise be polled at a rate that grows with the cluster.
 */
const MIN_MEMBERS_FOR_SCRAPE_CACHE = 8;
const SCRAPE_CACHE_MS = 5_000;
/** A report is discarded at this age. Until then it stands in for a reply that timed out. */
const REPORT_TTL_MS = 5_000;
/** Only this many reports keep their setting warnings, which bounds the size of a collector's reply. */
const MAX_REPORTS_WITH_WARNINGS = 8;

export class ReportCollector {
  readonly #deps: ReportCollectorDeps;
  #merged: Snapshot | null = null;
  #refresh: Promise<void> | null = null;
  #polled: (Snapshot & { readonly view: ClusterView }) | null = null;
  #poll: Promise<readonly MemberReport[]> | null = null;
  #lastReplies = new Map<NodeId, { readonly at: MonotonicMs; readonly report: MemberReport }>();
  /** Since when each member has been unreachable or silent. Its hints may be lost from then on. */
  #absentSince = new Map<NodeId, MonotonicMs>();
  /** Maps the abort function of each call in flight to its target. */
  readonly #calls = new Map<() => void, NodeId>();

  constructor(deps: ReportCollectorDeps) {
    this.#deps = deps;
  }

  /** The result of the last `refresh`. Empty once that is too old. */
  get reports(): readonly MemberReport[] {
    return this.#merged !== null && this.#getAgeMs(this.#merged) < REPORT_TTL_MS ? this.#merged.reports : [];
  }

  /** Updates `reports`. Concurrent calls share one request. Never rejects, and takes at most a few seconds. */
  refresh(): Promise<void> {
    return (this.#refresh ??= this.#askCollectors(false).then((reports) => {
      this.#merged = { at: this.#deps.clock.monotonicNow(), reports };
      this.#refresh = null;
    }));
  }

  /** Like `refresh`, but in a large cluster the reports may be a few seconds old. */
  async refreshForScrape(): Promise<void> {
    const { views, clock } = this.#deps;
    if ((views.current()?.layout.members.length ?? 0) < MIN_MEMBERS_FOR_SCRAPE_CACHE) return await this.refresh();
    const reports = await this.#askCollectors(true);
    // A concurrent status request must see the reports that it fetched itself.
    if (this.#merged === null || this.#getAgeMs(this.#merged) >= MIN_REPORT_CACHE_MS)
      this.#merged = { at: clock.monotonicNow(), reports };
  }

  /** Acts as a collector: returns the reports of the members that this node can reach. */
  async collect(isScrape: boolean): Promise<readonly MemberReport[]> {
    const view = this.#deps.views.current();
    if (view === null) return [];
    const { epoch, members } = view.layout;
    // The view is replaced when a member becomes unreachable or overloaded.
    const minCacheMs = isScrape && this.#polled?.view === view ? SCRAPE_CACHE_MS : 0;
    const cacheMs = Math.max(minCacheMs, getReportCacheMs(members.length));
    if (this.#polled?.view.layout.epoch === epoch && this.#getAgeMs(this.#polled) < cacheMs)
      return this.#polled.reports;
    return await (this.#poll ??= this.#pollMembers(view).then((reports) => {
      this.#polled = { at: this.#deps.clock.monotonicNow(), view, reports };
      this.#poll = null;
      return reports;
    }));
  }

  /** Stops waiting for the members that have become unreachable. */
  onView(): void {
    const unreachable = this.#deps.views.current()?.unreachable ?? new Set();
    this.#setAbsent([...unreachable]);
    for (const [abort, nodeId] of this.#calls) if (unreachable.has(nodeId)) abort();
  }

  async #askCollectors(isScrape: boolean): Promise<readonly MemberReport[]> {
    const { views, clock } = this.#deps;
    const view = views.current();
    if (view === null) return [];
    // The drives of a quiet host have no broken links, so one poll suffices.
    const count = views.isQuietSince?.(clock.monotonicNow()) === true ? 1 : COLLECTOR_COUNT;
    const replies = await Promise.all(
      listReachableMembers(view)
        .slice(0, count)
        .map(async (collector) => {
          const outcome = await this.#call<'reports'>(collector, { kind: 'reports', isScrape }, COLLECTOR_TIMEOUT_MS);
          return outcome.kind === 'reply' && outcome.reply.kind === 'reports-reply' ? outcome.reply.body : [];
        }),
    );
    // Reversed, so that the first collector's report of a member takes precedence on every node.
    const merged = indexReports(replies.reverse().flat());
    return await this.#fetchMissing(merged.size > 0 ? merged : indexReports(await this.collect(isScrape)));
  }

  /**
   * Asks the reachable members directly that the collectors do not show as serving. They may have replied late, or a
   * poll may have used another layout than this node now has. The absence of only one makes no data unavailable.
   */
  async #fetchMissing(reports: ReadonlyMap<NodeId, MemberReport>): Promise<readonly MemberReport[]> {
    const view = this.#deps.views.current();
    const members = view === null ? [] : listReachableMembers(view);
    const missing = members.filter(({ nodeId }) => reports.get(nodeId)?.isServing !== true);
    if (missing.length < 2) return [...reports.values()];
    const replies = await Promise.all(
      missing.slice(0, MAX_DIRECT_REPORTS).map(async (member) => {
        const outcome = await this.#call<'report'>(member, { kind: 'report', startsSync: false }, DIRECT_TIMEOUT_MS);
        return outcome.kind === 'reply' && outcome.reply.kind === 'report-reply' ? [outcome.reply.report] : [];
      }),
    );
    return [...indexReports([...reports.values(), ...replies.flat()]).values()];
  }

  async #pollMembers(view: ClusterView): Promise<readonly MemberReport[]> {
    const members = listReachableMembers(view);
    const previous = this.#lastReplies;
    this.#lastReplies = new Map(
      members.flatMap(({ nodeId }) => {
        const reply = previous.get(nodeId);
        return reply !== undefined && this.#getAgeMs(reply) < REPORT_TTL_MS ? [[nodeId, reply]] : [];
      }),
    );
    const replied = await Promise.all(members.map((member) => this.#fetchReport(member, false)));
    this.#setAbsent(view.layout.members.map(({ nodeId }) => nodeId).filter((nodeId) => !this.#lastReplies.has(nodeId)));
    const responders = new Set(members.filter((_, i) => replied[i]));
    const reports = indexReports(this.#listReports());
    const unverified = findUnverifiedMembers(view.layout, reports).filter((member) => responders.has(member));
    await Promise.all(unverified.map((member) => this.#fetchReport(member, true)));
    return limitWarnings(omitRepeatedFaults(this.#listReports()));
  }

  #setAbsent(nodeIds: readonly NodeId[]): void {
    const now = this.#deps.clock.monotonicNow();
    this.#absentSince = new Map(nodeIds.map((nodeId) => [nodeId, this.#absentSince.get(nodeId) ?? now]));
  }

  /**
   * Advances the ages in each report to the present, so that those of different members are comparable. A member that
   * is absent cannot report the loss of its hints, so the reports of the others do.
   */
  #listReports(): readonly MemberReport[] {
    // Rounding must not make a later pass seem older.
    const absentMs = Math.min(...[...this.#absentSince.values()].map((at) => Math.ceil(this.#getAgeMs({ at })) + 1));
    return [...this.#lastReplies.values()].map((reply) => {
      const { report } = reply;
      const ageMs = Math.round(this.#getAgeMs(reply));
      const syncAgeMs = report.syncAgeMs === null ? null : report.syncAgeMs + ageMs;
      return { ...report, syncAgeMs, hintLossAgeMs: Math.min(report.hintLossAgeMs + ageMs, absentMs) };
    });
  }

  /** Resolves to whether the member replied. */
  async #fetchReport(member: LayoutMember, startsSync: boolean): Promise<boolean> {
    const { clock } = this.#deps;
    const outcome = await this.#call<'report'>(member, { kind: 'report', startsSync }, REPORT_TIMEOUT_MS);
    if (outcome.kind === 'reply' && outcome.reply.kind === 'report-reply') {
      this.#lastReplies.set(member.nodeId, { at: clock.monotonicNow(), report: outcome.reply.report });
      return true;
    }
    if (outcome.kind !== 'no-reply') this.#lastReplies.delete(member.nodeId);
    return false;
  }

  async #call<K extends 'report' | 'reports'>(
    target: LayoutMember,
    request: RequestOf<K> & { readonly kind: K },
    timeoutMs: number,
  ): Promise<CallOutcome<K> | { readonly kind: 'aborted' }> {
    const aborted = Promise.withResolvers<{ readonly kind: 'aborted' }>();
    const abort = (): void => aborted.resolve({ kind: 'aborted' });
    this.#calls.set(abort, target.nodeId);
    const outcome = await Promise.race([this.#deps.caller.call<K>(target, request, timeoutMs), aborted.promise]);
    this.#calls.delete(abort);
    return outcome;
  }

  #getAgeMs({ at }: { readonly at: MonotonicMs }): number {
    return elapsedMs(at, this.#deps.clock.monotonicNow());
  }
}

/** Indexes reports by member. A later report replaces an earlier one. */
export function indexReports(reports: readonly MemberReport[]): ReadonlyMap<NodeId, MemberReport> {
  return new Map(reports.map((report) => [report.nodeId, report]));
}

/** Keeps the warnings of only a few reports, including one for each unavailable dependency and each notice. */
export function limitWarnings(reports: readonly MemberReport[]): readonly MemberReport[] {
  const withWarnings = reports.filter(({ settingWarnings }) => settingWarnings.length > 0);
  const withOutages = DEPENDENCIES.flatMap(
    (dependency) => withWarnings.find((it) => findOutageDetail(it.settingWarnings, dependency) !== undefined) ?? [],
  );
  const withNotices = Object.values(MEMBER_NOTICES).flatMap(
    (text) => withWarnings.find(({ settingWarnings }) => settingWarnings.includes(text)) ?? [],
  );
  const omitted = new Set(
    [...new Set([...withOutages, ...withNotices, ...withWarnings])].slice(MAX_REPORTS_WITH_WARNINGS),
  );
  return reports.map((report) => (omitted.has(report) ? { ...report, settingWarnings: [] } : report));
}

/** Every node of a host reports the same faults, which would otherwise fill a collector's reply. */
function omitRepeatedFaults(reports: readonly MemberReport[]): readonly MemberReport[] {
  const seen = new Set<string>();
  return reports.map((report) => {
    if (report.details === undefined) return report;
    // A drive without a node is identified only by the host that reports it.
    const faults = report.details.faults.filter(
      ({ member }) => member === '' || (!seen.has(member) && seen.add(member)),
    );
    return { ...report, details: { ...report.details, faults } };
  });
}

function listReachableMembers({ layout, unreachable }: ClusterView): readonly LayoutMember[] {
  return layout.members.filter(({ nodeId }) => !unreachable.has(nodeId));
}
