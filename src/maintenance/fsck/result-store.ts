/** The results of `dht fsck` in a system record, and their metrics. */
import type { FsckReportJson, FsckResultsJson } from '../../common/domain/http/fsck-types.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { declareLabels, type Meter } from '../../common/ports/meter.ts';
import { readValue, updateValue } from '../../model/buckets/usage.ts';
import { FSCK_RESULTS_NAME } from '../../documents/reserved-names.ts';
import { mergeReport, NO_RESULTS } from './results.ts';

export interface FsckResultStoreDeps {
  readonly registers: Pick<Registers, 'get' | 'update'>;
  readonly clock: Clock;
  readonly meter: Meter;
}

const REFRESH_MS = 2000;
const COUNT_BY_STATUS = {
  checked: 'versions',
  damaged: 'damaged',
  unavailable: 'unavailable',
  unverifiable: 'unverifiable',
  under_replicated: 'underReplicated',
} as const;

export class FsckResultStore {
  readonly #deps: FsckResultStoreDeps;
  #cached: FsckResultsJson | null = null;
  /** Null before the first refresh. */
  #refreshedAt: MonotonicMs | null = null;
  #isRefreshing = false;

  constructor(deps: FsckResultStoreDeps) {
    this.#deps = deps;
    registerMetrics(deps.meter, () => this.getCached() ?? NO_RESULTS);
  }

  /** Returns the current results. They contain object keys. @throws DhtError if the system records have no quorum. */
  async read(): Promise<FsckResultsJson> {
    const found = await readValue<FsckResultsJson>(this.#deps.registers, FSCK_RESULTS_NAME);
    this.#cached = found?.value ?? NO_RESULTS;
    return this.#cached;
  }

  /** Returns the results of the last read, or null before the first, and refreshes them in the background. */
  getCached(): FsckResultsJson | null {
    const now = this.#deps.clock.monotonicNow();
    if (!this.#isRefreshing && (this.#refreshedAt === null || elapsedMs(this.#refreshedAt, now) >= REFRESH_MS)) {
      this.#refreshedAt = now;
      this.#isRefreshing = true;
      // Without a quorum, the last known results remain.
      void this.read()
        .catch(() => undefined)
        .finally(() => (this.#isRefreshing = false));
    }
    return this.#cached;
  }

  /** Stores a run that has just finished, and returns the results. @throws DhtError without a quorum. */
  async record(report: FsckReportJson): Promise<FsckResultsJson> {
    const nowMs = this.#deps.clock.wallNow();
    await updateValue<FsckResultsJson>(this.#deps.registers, FSCK_RESULTS_NAME, (stored) =>
      mergeReport(stored ?? NO_RESULTS, report, nowMs),
    );
    return await this.read();
  }
}

function registerMetrics(meter: Meter, getResults: () => FsckResultsJson): void {
  const damaged = meter.gauge({
    name: 'dht_fsck_damaged_versions',
    help: 'Versions that dht fsck found damaged and no later run has cleared. Cluster-wide; aggregate with max.',
  });
  const finishedAt = meter.gauge({
    name: 'dht_fsck_last_run_timestamp_seconds',
    help: 'When dht fsck last completed, for any prefix or for all objects (full); 0 if never. Cluster-wide.',
    ...declareLabels({ kind: ['any', 'full'] }),
  });
  const versions = meter.gauge({
    name: 'dht_fsck_last_run_versions',
    help: 'Versions that the last completed dht fsck checked, and its findings by status. Cluster-wide.',
    ...declareLabels({ status: Object.keys(COUNT_BY_STATUS) }),
  });
  meter.onScrape(() => {
    const results = getResults();
    damaged.set(results.damaged);
    for (const [kind, run] of Object.entries({ any: results.lastRun, full: results.lastFullRun }))
      finishedAt.set(run === null ? 0 : Date.parse(run.finishedAt) / 1000, { kind });
    for (const [status, field] of Object.entries(COUNT_BY_STATUS))
      versions.set(results.lastRun?.[field] ?? 0, { status });
  });
}
