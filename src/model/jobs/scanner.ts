/** Schedules the scans of this node's token ranges, resumes one after a restart, and reports the usage it counts. */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { FingerprintCache } from './fingerprint-cache.ts';
import type { JobsOptions } from './jobs-options.ts';
import { ScanPass, type ScanPassDeps, type ScanPassOptions } from './scan-pass.ts';
import { loadScanState, saveScanState, type ScanCounts, type ScanCursor, type ScanState } from './scan-state.ts';
import { createThrottle, ReadCredit, UNTHROTTLED } from './throttle.ts';
import type { UsageReports } from './usage-reports.ts';
import type { Standby } from '../../common/ports/standby.ts';

export interface ScannerDeps extends ScanPassDeps {
  readonly reports: UsageReports;
  readonly standby?: Standby | undefined;
}

/** At most 2,560 records per second, without `ReadCredit`. */
const THROTTLE_RECORDS = 256;
const THROTTLE_PAUSE_MS = 100;
/** At that rate, 50 million records would take seven hours, and the usage would always be reported as stale. */
const LONG_SCAN = { afterMs: 30 * 60_000, readPauseMs: 20 };
/** The pause after a scan that removed little, as a multiple of its duration. */
const PAUSE_FACTOR = 3;
const RETRY_DELAY_MS = 10_000;
const CLOCK_CHECK_INTERVAL_MS = 10_000;

export class Scanner {
  readonly #deps: ScannerDeps;
  readonly #options: JobsOptions;
  readonly #caches: Pick<ScanPassOptions, 'results' | 'fingerprints'> = {
    results: new WeakMap(),
    fingerprints: new FingerprintCache(),
  };
  readonly #credit = new ReadCredit();
  #finishedMs: number | null = null;

  constructor(deps: ScannerDeps, options: JobsOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Milliseconds since the last scan ended. 0 until the scanner is started. */
  get ageMs(): number {
    return this.#finishedMs === null ? 0 : this.#deps.clock.wallNow() - this.#finishedMs;
  }

  /** Scans periodically until the scope stops. After a failure, it resumes from the saved cursor. */
  start(): void {
    this.#deps.scope.every(RETRY_DELAY_MS, 'scan', () => this.#run(), { startsNow: true });
  }

  async #run(): Promise<void> {
    const { localReplica, clock, scope } = this.#deps;
    const { maxScanPauseMs, pollIntervalMs } = this.#options;
    let state = (await loadScanState(localReplica)) ?? (await this.#scheduleScan(0));
    this.#finishedMs = state.cursor.finishedMs;
    for (;;) {
      const { cursor } = state;
      await (cursor.position === null && cursor.startMs > clock.wallNow()
        ? this.#pause(cursor)
        : scope.wait(pollIntervalMs));
      await this.#deferDuringStandby();
      await scope.waitUntil(() => localReplica.getOwnership() !== null, pollIntervalMs);
      const startedAt = clock.monotonicNow();
      const isCounted = await this.#scan(state.cursor.position === null ? await this.#createState() : state);
      if (scope.isStopped) return;
      const pauseMs = Math.min(maxScanPauseMs, PAUSE_FACTOR * elapsedMs(startedAt, clock.monotonicNow()));
      const isProductive = this.#credit.endScan();
      state = await this.#scheduleScan(isCounted && !isProductive ? pauseMs : 0);
    }
  }

  /** Waits until the next scan is due. The clock may be or have been wrong, so never longer than was planned. */
  async #pause({ startMs, finishedMs }: ScanCursor): Promise<void> {
    const { clock, scope } = this.#deps;
    const endAt = clock.monotonicNow() + (startMs - finishedMs);
    while (!scope.isStopped) {
      const leftMs = Math.min(startMs - clock.wallNow(), endAt - clock.monotonicNow());
      await scope.wait(Math.max(0, Math.min(leftMs, CLOCK_CHECK_INTERVAL_MS)));
      if (leftMs <= CLOCK_CHECK_INTERVAL_MS) return;
    }
  }

  /** Skips whole intervals, because usage is published only once per interval, and from the scans of all nodes. */
  async #deferDuringStandby(): Promise<void> {
    const { standby, clock, scope } = this.#deps;
    const { scanIntervalMs, maxScanDeferralMs } = this.#options;
    if (standby?.isActive() !== true || maxScanDeferralMs < 2 * scanIntervalMs) return;
    await scope.withTimeout(standby.waitUntilAwake(), maxScanDeferralMs - 1.5 * scanIntervalMs);
    await scope.wait(scanIntervalMs - (clock.wallNow() % scanIntervalMs));
  }

  /** Runs one whole scan without throttling, and publishes the usage. @throws DhtError without a system quorum. */
  async runOnce(): Promise<void> {
    const state = await this.#createState();
    const options = {
      ...this.#caches,
      throttle: UNTHROTTLED,
      readThrottle: UNTHROTTLED,
      credit: new ReadCredit(),
      saveIntervalMs: Infinity,
    };
    const pass = new ScanPass(this.#deps, options, state);
    const counts = await pass.run();
    if (counts === null || !pass.hasBuckets) return;
    await this.#deps.reports.submit(counts, state.cursor.startMs);
    await this.#deps.reports.publish({ isForced: true });
  }

  async #createState(): Promise<ScanState> {
    const nowMs = this.#deps.clock.wallNow();
    await this.#deps.localReplica.refreshOwnership();
    const ownership = this.#deps.localReplica.getOwnership();
    const cursor = { startMs: nowMs, finishedMs: this.#finishedMs ?? nowMs, position: null };
    return { cursor, counts: ownership && { ownership, totals: new Map() } };
  }

  /** Returns false if the scan could not count usage. */
  async #scan(state: ScanState): Promise<boolean> {
    const { scope, clock, metrics, reports } = this.#deps;
    const startedAt = clock.monotonicNow();
    const throttle = createThrottle(scope, THROTTLE_RECORDS, THROTTLE_PAUSE_MS);
    const readThrottle = createThrottle(scope, THROTTLE_RECORDS, () => this.#getReadPauseMs(startedAt));
    const options = { ...this.#options, ...this.#caches, throttle, readThrottle, credit: this.#credit };
    const pass = new ScanPass(this.#deps, options, state);
    let counts: ScanCounts | null | undefined;
    while (counts === undefined && !scope.isStopped)
      counts = await pass.run().catch(async (error: unknown) => {
        metrics.recordFailure('usage', null, error);
        await scope.wait(Math.min(RETRY_DELAY_MS, this.#options.scanIntervalMs));
        return undefined;
      });
    if (scope.isStopped || !pass.hasBuckets) return true;
    // A full disk refuses the report, which must not hold up lifecycle rules.
    if (counts)
      await reports.submit(counts, state.cursor.startMs).catch((error: unknown) => {
        metrics.recordFailure('usage', null, error);
      });
    scope.run('usage-publication', () => reports.publishWhenComplete());
    return counts !== null;
  }

  #getReadPauseMs(startedAt: MonotonicMs): number {
    const { clock, standby } = this.#deps;
    // There are no clients to yield to during standby, and the drives cannot spin down until the scan ends.
    if (standby?.isActive() === true) return 0;
    return elapsedMs(startedAt, clock.monotonicNow()) < LONG_SCAN.afterMs ? THROTTLE_PAUSE_MS : LONG_SCAN.readPauseMs;
  }

  /** Saving the cursor before the first scan also allocates its file, while the disk has space. */
  async #scheduleScan(pauseMs: number): Promise<ScanState> {
    const { localReplica, clock, metrics } = this.#deps;
    const { scanIntervalMs } = this.#options;
    const finishedMs = clock.wallNow();
    const startMs = (Math.floor((finishedMs + pauseMs) / scanIntervalMs) + 1) * scanIntervalMs;
    const state = { cursor: { startMs, finishedMs, position: null }, counts: null };
    this.#finishedMs = finishedMs;
    await saveScanState(localReplica, state).catch((error: unknown) => metrics.recordFailure('usage', null, error));
    return state;
  }
}
