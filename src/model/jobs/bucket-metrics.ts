/** Exports the published bucket usage. Only the node that publishes it does so, so that no bucket is counted twice. */
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import { SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LocalReplica } from '../../common/ports/local-replica.ts';
import type { Gauge, Meter } from '../../common/ports/meter.ts';
import type { StorageAmount } from '../buckets/bucket.ts';
import { addAmounts, BUCKET_USAGE_PREFIX, NO_STORAGE, type UsageRecord } from '../buckets/usage.ts';
import { decodeRow } from '../records/record-codec.ts';
import { scanRecords } from '../records/scan.ts';

export interface BucketMetricsDeps {
  readonly registers: Pick<Registers, 'list'>;
  readonly localReplica: Pick<LocalReplica, 'getRank'>;
  readonly clock: Clock;
  readonly meter: Meter;
}

/** Not a valid bucket name. */
const REMAINDER = '(other)';
const NO_BUCKETS = new Map([[REMAINDER, NO_STORAGE]]);
const REFRESH_MS = 30_000;

export class BucketMetrics {
  readonly #deps: BucketMetricsDeps;
  readonly #maxNames: number;
  readonly #bytes: Gauge;
  readonly #objects: Gauge;
  #exported: readonly string[] = [];
  /** Monotonic milliseconds. Infinite during a refresh. */
  #refreshAt = -Infinity;

  /** @param maxNames - How many of the largest buckets have their own series. The others are added up. */
  constructor(deps: BucketMetricsDeps, maxNames: number) {
    this.#deps = deps;
    this.#maxNames = maxNames;
    const note =
      'One node exports it; the others report 0. ' + `Buckets beyond --metrics-buckets are added up as ${REMAINDER}.`;
    const labelNames = ['bucket'];
    this.#bytes = deps.meter.gauge({
      name: 'dht_bucket_size_bytes',
      help: `Measured size of a bucket, including noncurrent versions but not replicas. ${note}`,
      labelNames,
    });
    this.#objects = deps.meter.gauge({
      name: 'dht_bucket_objects',
      help: `Measured object count of a bucket, including noncurrent versions. ${note}`,
      labelNames,
    });
    this.#export(NO_BUCKETS);
    deps.meter.onScrape(() => this.#onScrape());
  }

  #onScrape(): void {
    const { localReplica, clock } = this.#deps;
    if (localReplica.getRank(SYSTEM_POSITION) !== 0) return this.#export(NO_BUCKETS);
    if (clock.monotonicNow() < this.#refreshAt) return;
    this.#refreshAt = Infinity;
    // A scrape must not wait for a quorum. It exports the previous reading, which also remains if this one fails.
    void this.#read()
      .then((amounts) => this.#export(amounts))
      .catch(() => undefined)
      .finally(() => (this.#refreshAt = clock.monotonicNow() + REFRESH_MS));
  }

  async #read(): Promise<ReadonlyMap<string, StorageAmount>> {
    const buckets: [string, StorageAmount][] = [];
    const request = { prefix: BUCKET_USAGE_PREFIX, limit: MAX_LIST_PAGE_SIZE, includesHidden: true };
    for await (const { name, record } of scanRecords(this.#deps.registers, request, 'skip')) {
      const usage = decodeRow<UsageRecord>(record);
      // The record of a deleted bucket stays, with zero amounts.
      if (usage.bytes + usage.objects > 0) buckets.push([name.slice(BUCKET_USAGE_PREFIX.length), usage]);
    }
    buckets.sort(([, a], [, b]) => b.bytes - a.bytes);
    const remainder = buckets.slice(this.#maxNames).reduce((sum, [, usage]) => addAmounts(sum, usage), NO_STORAGE);
    return new Map([...buckets.slice(0, this.#maxNames), [REMAINDER, remainder]]);
  }

  #export(amounts: ReadonlyMap<string, StorageAmount>): void {
    for (const bucket of this.#exported) for (const gauge of [this.#bytes, this.#objects]) gauge.remove({ bucket });
    this.#exported = [...amounts.keys()];
    for (const [bucket, { bytes, objects }] of amounts) {
      this.#bytes.set(bytes, { bucket });
      this.#objects.set(objects, { bucket });
    }
  }
}
