/**
 * One node's estimate of a bucket's usage: a base, plus the net writes of every node. A measurement is not a snapshot,
 * so it corrects the base only as far as the writes during it cannot explain the difference.
 *
 * @see docs/internals/protocol/quotas.md
 */
import { HLC_STEPS_PER_MS } from '../../common/domain/registers/ballot.ts';
import type { CountedWrites, CountWindow, QuotaReport, ReportRequest } from '../../common/ports/quota-peers.ts';
import type { StorageAmount } from './bucket.ts';
import { addAmounts, AMOUNT_KINDS, combineAmounts, NO_STORAGE, type Measurement } from './usage.ts';
import { WriteHistory } from './write-history.ts';

type Count = CountWindow & StorageAmount;

/** The part of a limit that all nodes together may write without an exchange, once the bucket is near it. */
const TOLERANCE = 0.1;
/** Of the free space. It is halved, because nodes may briefly derive their shares from different measurements. */
const SHARED_HEADROOM = 0.5;

export class QuotaLedger {
  /** The latest measurement that this node has read. */
  count: Count = { ...NO_STORAGE, countedMs: 0, publishedMs: 0 };
  readonly #times: Pick<QuotaReport, 'startedMs' | 'openedMs'>;
  readonly #history = new WriteHistory();
  /** This node's writes in `count`. Kept, because the history loses precision. */
  #counted: CountedWrites = { minCounted: NO_STORAGE, maxCounted: NO_STORAGE };
  #base: StorageAmount | null = null;
  /** The latest report of each other ledger. All of them refer to `#reconciled`. */
  readonly #reports = new Map<string, QuotaReport>();
  #reconciled: Count | null = null;
  /** Reserved by writes in flight. */
  #pending = NO_STORAGE;
  /** Reserved since the last completed exchange began. */
  #unchecked = NO_STORAGE;
  /** Stored since the last exchange began. */
  #unannounced = NO_STORAGE;
  /** When any node last began an exchange. Null if none has since `count` began. */
  #exchangedMs: number | null = null;

  constructor(times: Pick<QuotaReport, 'startedMs' | 'openedMs'>) {
    this.#times = times;
  }

  get startedMs(): number {
    return this.#times.startedMs;
  }

  /** Returns the usage once this node's writes in flight are stored, and have freed `credit`. */
  getUsed(credit = NO_STORAGE): StorageAmount {
    const own = addAmounts(this.#base ?? NO_STORAGE, addAmounts(this.#history.net, credit, -1));
    const stored = this.#reports.values().reduce((sum, { net }) => addAmounts(sum, net), own);
    // The sum is negative if objects that the base lacks have been deleted.
    return addAmounts(combineAmounts(Math.max, stored, NO_STORAGE), this.#pending);
  }

  /**
   * Returns the usage within the bounds that `count` and the writes since then allow. Unlike an exchange, this changes
   * nothing, so a reader cannot affect which writes are admitted.
   *
   * @param reports - About `count`, by node ID.
   */
  estimate(reports: ReadonlyMap<string, QuotaReport>): StorageAmount {
    const own = { ...this.#counted, net: addAmounts(this.#history.net, this.#pending) };
    const latest = new Map(this.#reports);
    for (const [nodeId, report] of reports) latest.set(`${nodeId}/${report.openedMs}`, report);
    const used = [own, ...latest.values()].reduce((sum, { net }) => addAmounts(sum, net), this.#findBase(reports));
    const ledgers = [own, ...(this.#reconciled === this.count ? latest : reports).values()];
    const addUncounted = (bound: keyof CountedWrites): StorageAmount =>
      ledgers.reduce<StorageAmount>((sum, it) => addAmounts(sum, addAmounts(it.net, it[bound], -1)), this.count);
    const atLeast = combineAmounts(Math.max, addUncounted('maxCounted'), used);
    return combineAmounts(Math.max, NO_STORAGE, combineAmounts(Math.min, addUncounted('minCounted'), atLeast));
  }

  reserve(amount: StorageAmount): void {
    this.#pending = addAmounts(this.#pending, amount);
    this.#unchecked = addAmounts(this.#unchecked, amount);
  }

  unreserve(amount: StorageAmount): void {
    this.#pending = addAmounts(this.#pending, amount, -1);
  }

  /** @see WriteHistory.record */
  record(change: StorageAmount, startMs: number, endMs = startMs): void {
    this.#history.record(change, startMs, endMs);
    this.#unannounced = addAmounts(this.#unannounced, combineAmounts(Math.max, change, NO_STORAGE));
  }

  /** Takes a new measurement. Null means that there has been none. */
  adopt(measurement: Measurement | null): void {
    this.#base ??= measurement?.usage ?? NO_STORAGE;
    if (measurement === null) return;
    const { usage, version } = measurement;
    this.count = { ...usage, publishedMs: Math.max(usage.countedMs, Math.ceil(version.hlc / HLC_STEPS_PER_MS)) };
    this.#counted = this.#findCounted(this.count);
    if ((this.#exchangedMs ?? 0) < usage.countedMs) this.#exchangedMs = null;
  }

  /** Whether this node must learn of the others' writes before it reserves `amount`. */
  needsExchange(limits: StorageAmount, amount: StorageAmount, memberCount: number): boolean {
    if (this.#exchangedMs === null && memberCount > 1) return this.#exceedsShare(limits, amount, memberCount);
    const unchecked = addAmounts(this.#unchecked, amount);
    return this.#reconciled !== this.count || exceedsTolerance(limits, unchecked, memberCount);
  }

  /**
   * Whether the others must learn of what this node has stored. The exchange that admitted an upload is not enough: a
   * measurement may have begun since, which lacks the upload and gives them their shares back.
   */
  needsAnnouncement(limits: StorageAmount, memberCount: number): boolean {
    if (memberCount === 1) return false;
    return this.#exchangedMs === null
      ? this.#exceedsShare(limits, NO_STORAGE, memberCount)
      : exceedsTolerance(limits, this.#unannounced, memberCount);
  }

  report(request: ReportRequest, nowMs: number): QuotaReport {
    if (request.isExchange) this.#exchangedMs = nowMs;
    const counted = request.countedMs === this.count.countedMs ? this.#counted : this.#findCounted(request);
    return { ...this.#times, ...counted, net: this.#history.net, base: this.#base };
  }

  /** Begins an exchange about `count`. Returns the function that completes it with the reports, by node ID. */
  beginExchange(nowMs: number): (reports: ReadonlyMap<string, QuotaReport>) => void {
    const [count, counted, checked] = [this.count, this.#counted, this.#unchecked];
    this.#exchangedMs = nowMs;
    this.#unannounced = NO_STORAGE;
    return (reports) => {
      this.#unchecked = addAmounts(this.#unchecked, checked, -1);
      const base = this.#carryBase(count, reports);
      for (const [nodeId, report] of reports) this.#reports.set(`${nodeId}/${report.openedMs}`, report);
      const subtract = (bound: keyof CountedWrites): StorageAmount =>
        [counted, ...this.#reports.values()].reduce<StorageAmount>((rest, r) => addAmounts(rest, r[bound], -1), count);
      const [min, max] = [subtract('maxCounted'), subtract('minCounted')];
      this.#base = combineAmounts(Math.min, max, combineAmounts(Math.max, min, base));
      this.#reconciled = count;
    };
  }

  #exceedsShare(limits: StorageAmount, amount: StorageAmount, memberCount: number): boolean {
    const uncounted = addAmounts(addAmounts(this.#history.net, this.#pending), this.#counted.minCounted, -1);
    return AMOUNT_KINDS.some(
      (kind) => uncounted[kind] + amount[kind] > (SHARED_HEADROOM * (limits[kind] - this.count[kind])) / memberCount,
    );
  }

  /** Until the first exchange, the oldest ledger's: a later one's first measurement may include the others' writes. */
  #findBase(reports: ReadonlyMap<string, QuotaReport>): StorageAmount {
    const base = this.#base ?? NO_STORAGE;
    if (this.#reconciled !== null) return base;
    const ledgers = [{ ...this.#times, base }, ...reports.values()].filter((ledger) => ledger.base !== null);
    return ledgers.reduce((a, b) => (b.openedMs < a.openedMs ? b : a)).base ?? base;
  }

  /** Returns the base that continues the estimate so far, and drops the reports about earlier measurements. */
  #carryBase(count: Count, reports: ReadonlyMap<string, QuotaReport>): StorageAmount {
    let base = this.#findBase(reports);
    if (this.#reconciled === null || count === this.#reconciled) return base;
    for (const [nodeId, { openedMs }] of reports) this.#reports.delete(`${nodeId}/${openedMs}`);
    for (const { net } of this.#reports.values()) base = addAmounts(base, net);
    this.#reports.clear();
    return base;
  }

  /** A write in flight may have committed already. */
  #findCounted(window: CountWindow): CountedWrites {
    const { minCounted, maxCounted } = this.#history.findCounted(window);
    return { minCounted, maxCounted: addAmounts(maxCounted, this.#pending) };
  }
}

function exceedsTolerance(limits: StorageAmount, own: StorageAmount, memberCount: number): boolean {
  return AMOUNT_KINDS.some((kind) => own[kind] > (TOLERANCE * limits[kind]) / memberCount);
}
