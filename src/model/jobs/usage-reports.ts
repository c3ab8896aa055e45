/**
 * Combines the usage that the nodes count in their own token ranges. Each node writes one report per scan. The owner of
 * the system range adds up a set of reports only if they cover every ring position exactly once, so nothing is counted
 * twice or left out when ranges change owners. It rewrites only the usage records whose amounts have changed.
 */
import pMap from 'p-map';
import { compareBallots, equalBallots, type Ballot } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_HLC_SKEW_MS, MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import { SYSTEM_POSITION, USAGE_PREFIX } from '../../common/domain/registers/partition.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LocalReplica, Ownership, Span } from '../../common/ports/local-replica.ts';
import type { StorageAmount } from '../buckets/bucket.ts';
import type { WaitCounts } from '../buckets/copy-state.ts';
import type { Quotas } from '../buckets/quotas.ts';
import {
  addAmounts,
  BUCKET_USAGE_PREFIX,
  NO_STORAGE,
  readValue,
  updateValue,
  USAGE_SUMMARY_NAME,
  type UsageRecord,
  type UsageSummary,
} from '../buckets/usage.ts';
import { decodeRow, encodeRow } from '../records/record-codec.ts';
import { scanRecords } from '../records/scan.ts';
import type { Seq } from '../records/seq.ts';
import type { JobMetrics } from './job-metrics.ts';
import type { JobsOptions } from './jobs-options.ts';

export interface UsageReportsDeps {
  readonly registers: Registers;
  readonly localReplica: Pick<LocalReplica, 'getRank'>;
  readonly quotas: Pick<Quotas, 'invalidateUsage'>;
  readonly clock: Clock;
  readonly scope: TaskScope;
  readonly metrics: JobMetrics;
}

export interface BucketTotal extends StorageAmount {
  readonly bucketId: Seq;
}

/** The value of a report's record. Its body is a JSON array of ReportRows. Both are part of the stored format. */
interface ReportHeader extends Pick<Ownership, 'ringSize' | 'spans'> {
  /** When the scan began, in Unix milliseconds. */
  readonly startMs: number;
}

type ReportRow = readonly [
  bucket: string,
  bucketId: Seq,
  bytes: number,
  objects: number,
  metadataBytes: number,
  encryptedObjects?: number,
  waiting?: WaitCounts,
];

interface Report extends ReportHeader {
  readonly name: string;
  readonly version: Ballot;
}

/** Followed by a node ID. */
const REPORT_PREFIX = `${USAGE_PREFIX}node/`;
const WRITE_CONCURRENCY = 8;
const MAX_POLL_INTERVAL_MS = 30_000;

/** Every method but `publishWhenComplete` throws DhtError if the system records have no quorum. */
export class UsageReports {
  readonly #deps: UsageReportsDeps;
  readonly #options: JobsOptions;
  /** When the published usage was counted or, if there is none, since when this node has been trying to publish it. */
  #countedMs: number | null = null;
  #callCount = 0;
  #attempt: Promise<boolean> | null = null;

  constructor(deps: UsageReportsDeps, options: JobsOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** The age of the published usage in milliseconds, or 0 if another node publishes it. */
  get ageMs(): number {
    if (!this.#isPublisher()) this.#countedMs = null;
    return this.#countedMs === null ? 0 : this.#deps.clock.wallNow() - this.#countedMs;
  }

  /** Writes this node's report. */
  async submit(
    { ownership, totals }: { readonly ownership: Ownership; readonly totals: ReadonlyMap<string, BucketTotal> },
    startMs: number,
  ): Promise<void> {
    const { registers } = this.#deps;
    const { nodeId, ringSize, spans } = ownership;
    if (spans.length === 0) return;
    const name = REPORT_PREFIX + nodeId;
    const rows = Array.from(totals, ([bucket, t]): ReportRow => [
      bucket,
      t.bucketId,
      t.bytes,
      t.objects,
      t.metadataBytes,
      t.encryptedObjects ?? 0,
      ...(t.waiting === undefined ? ([] as const) : ([t.waiting] as const)),
    ]);
    const staged = await registers.stage(name, Buffer.from(JSON.stringify(rows)));
    if (staged.kind !== 'staged') throw new DhtError(staged.code, staged.detail);
    const header: ReportHeader = { startMs, ringSize, spans };
    const record = { ...encodeRow(header, { body: 'staged' }), isHidden: true };
    const outcome = await registers.update({
      name,
      opId: null,
      body: staged.body,
      replacesLost: true,
      change: () => record,
    });
    if (outcome.kind === 'not-applied') registers.discardBody(staged.body);
    if (outcome.kind !== 'written' && outcome.kind !== 'kept') throw new DhtError(outcome.code, outcome.detail);
  }

  /**
   * If this node is the publisher, waits for the reports of the others and publishes their sum. A later call ends the
   * wait of an earlier one. Never rejects.
   */
  async publishWhenComplete(): Promise<void> {
    const { scope, metrics } = this.#deps;
    const call = ++this.#callCount;
    await this.#attempt;
    let delayMs = this.#options.pollIntervalMs;
    while (call === this.#callCount && this.#isPublisher() && !scope.isStopped) {
      this.#attempt = this.publish({ isForced: false }).catch((error: unknown) => {
        metrics.recordFailure('usage', null, error);
        return false;
      });
      if (await this.#attempt) return;
      await scope.wait(delayMs);
      delayMs = Math.min(2 * delayMs, MAX_POLL_INTERVAL_MS);
    }
  }

  /**
   * Publishes the sum of the reports, if they cover the ring. Returns whether it did.
   *
   * @param isForced - Do not wait until every report is newer than those of the last sum.
   */
  async publish({ isForced }: { readonly isForced: boolean }): Promise<boolean> {
    const { registers, clock, quotas, metrics } = this.#deps;
    this.#countedMs ??= clock.wallNow();
    const previous = (await readValue<UsageSummary>(registers, USAGE_SUMMARY_NAME))?.value ?? null;
    this.#countedMs = previous?.countedMs ?? this.#countedMs;
    const reports = await this.#listReports();
    const cover = findCover(reports);
    if (cover === null) return false;
    const times = cover.map(({ startMs }) => startMs);
    const summary: UsageSummary = { countedMs: Math.min(...times), newestMs: Math.max(...times) };
    if (!isForced && previous !== null && !this.#isRenewed(summary, previous)) return false;
    await this.#writeTotals(await this.#addUp(cover), summary.countedMs);
    await updateValue<UsageSummary>(registers, USAGE_SUMMARY_NAME, (stored) =>
      this.#isNewer(stored, summary.countedMs) ? null : summary,
    );
    this.#countedMs = summary.countedMs;
    quotas.invalidateUsage();
    metrics.recordSuccess('usage');
    for (const report of reports) if (!cover.includes(report)) await this.#deleteReport(report);
    return true;
  }

  #isPublisher(): boolean {
    return this.#deps.localReplica.getRank(SYSTEM_POSITION) === 0;
  }

  /** A new measurement bounds the quota ledgers, so it must not be mostly made of the same reports as the last one. */
  #isRenewed({ countedMs }: UsageSummary, previous: UsageSummary): boolean {
    const { scanIntervalMs } = this.#options;
    // A timer can fire slightly before its wall-clock time.
    const toRound = (startMs: number): number => Math.round(startMs / scanIntervalMs);
    if (previous.newestMs > this.#deps.clock.wallNow() + MAX_HLC_SKEW_MS) return countedMs !== previous.countedMs;
    return toRound(countedMs) > toRound(previous.newestMs);
  }

  /** A time in the future comes from a wrong clock, and must not block measurements until it arrives. */
  #isNewer(stored: { readonly countedMs: number } | null, countedMs: number): boolean {
    const limitMs = this.#deps.clock.wallNow() + MAX_HLC_SKEW_MS;
    return stored !== null && stored.countedMs > countedMs && stored.countedMs <= limitMs;
  }

  async #listReports(): Promise<Report[]> {
    const reports: Report[] = [];
    const request = { prefix: REPORT_PREFIX, limit: MAX_LIST_PAGE_SIZE, includesHidden: true };
    for await (const { name, record } of scanRecords(this.#deps.registers, request, 'skip'))
      reports.push({ ...decodeRow<ReportHeader>(record), name, version: record.version });
    return reports;
  }

  async #addUp(reports: readonly Report[]): Promise<Map<string, BucketTotal>> {
    const totals = new Map<string, BucketTotal>();
    for (const report of reports)
      for (const row of await this.#readRows(report)) {
        const [bucket, bucketId, bytes, objects, metadataBytes, encryptedObjects, waiting] = row;
        const total = totals.get(bucket);
        // The bucket was deleted and re-created between the scans of two nodes.
        if (total !== undefined && total.bucketId > bucketId) continue;
        const amount = { bytes, objects, metadataBytes, encryptedObjects, waiting };
        const sum = addAmounts(total?.bucketId === bucketId ? total : NO_STORAGE, amount);
        totals.set(bucket, { bucketId, ...sum });
      }
    return totals;
  }

  async #readRows({ name, spans }: Report): Promise<readonly ReportRow[]> {
    const found = await this.#deps.registers.get({ name, wantBody: true });
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    if (found.kind === 'absent' || String(decodeRow<ReportHeader>(found.record).spans) !== String(spans))
      throw new DhtError('DHT_ERR_OVERLOADED', 'A usage report was replaced while it was read.');
    if (found.body !== null) return JSON.parse(found.body.toString('utf8')) as ReportRow[];
    const reader = found.open({ offset: 0, length: found.record.body.size });
    const chunks: Buffer[] = [];
    for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) {
      chunks.push(Buffer.from(chunk));
      reader.free?.(chunk);
    }
    return JSON.parse(Buffer.concat(chunks).toString('utf8')) as ReportRow[];
  }

  async #writeTotals(totals: Map<string, BucketTotal>, countedMs: number): Promise<void> {
    const { registers, scope } = this.#deps;
    const request = { prefix: BUCKET_USAGE_PREFIX, limit: MAX_LIST_PAGE_SIZE, includesHidden: true };
    for await (const { name, record } of scanRecords(registers, request, 'skip')) {
      const bucket = name.slice(BUCKET_USAGE_PREFIX.length);
      const stored = decodeRow<UsageRecord>(record);
      const total = totals.get(bucket) ?? { bucketId: stored.bucketId, ...NO_STORAGE };
      if (isSameTotal(total, stored)) totals.delete(bucket);
      else totals.set(bucket, total);
    }
    const write = async ([bucket, total]: [string, BucketTotal]): Promise<void> => {
      if (scope.isStopped) throw new DhtError('DHT_ERR_NOT_READY', 'the node is stopping');
      // A recount of this bucket may have finished since the scans began.
      await updateValue<UsageRecord>(registers, BUCKET_USAGE_PREFIX + bucket, (stored) =>
        this.#isNewer(stored, countedMs) ? null : { ...total, countedMs },
      );
    };
    await pMap(totals, write, { concurrency: WRITE_CONCURRENCY });
  }

  /** Deletes the report of a node whose ranges others have taken over. */
  async #deleteReport({ name, version }: Report): Promise<void> {
    await this.#deps.registers.update({
      name,
      opId: null,
      isIdempotent: true,
      freesSpace: true,
      change: ({ record }) => ({ kind: record && equalBallots(record.version, version) ? 'delete' : 'keep' }),
    });
  }
}

/** Returns the latest reports that do not overlap, or null if they leave a gap. */
function findCover(reports: readonly Report[]): Report[] | null {
  const cover: Report[] = [];
  /** Sorted and disjoint. */
  let covered: Span[] = [];
  for (const report of reports.toSorted((a, b) => compareBallots(b.version, a.version))) {
    const spans = [...covered, ...report.spans].sort(([a], [b]) => a - b);
    if (spans.some(([start], i) => start < (spans[i - 1]?.[1] ?? 0))) continue;
    cover.push(report);
    covered = spans;
  }
  return covered.reduce((size, [start, end]) => size + end - start, 0) === cover[0]?.ringSize ? cover : null;
}

function isSameTotal(a: BucketTotal, b: BucketTotal): boolean {
  return a.bucketId === b.bucketId && Object.values(addAmounts(a, b, -1)).every((difference) => difference === 0);
}
