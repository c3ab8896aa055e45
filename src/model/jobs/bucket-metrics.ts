/** Exports bucket usage and quotas. Only the node that publishes the usage does, so that no bucket is counted twice. */
import { elapsedMs } from '../../common/domain/instant.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import { SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import {
  getQuotaShare,
  REMAINDER,
  selectFullest,
  type BucketSpace,
} from '../../common/domain/status/bucket-figures.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LocalReplica } from '../../common/ports/local-replica.ts';
import type { Gauge, Meter } from '../../common/ports/meter.ts';
import type { Standby } from '../../common/ports/standby.ts';
import { createAdminUser, ROOT_USER } from '../../iam/access/principal.ts';
import type { Bucket } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
import { addAmounts, BUCKET_USAGE_PREFIX, NO_STORAGE, type UsageRecord } from '../buckets/usage.ts';
import { decodeRow } from '../records/record-codec.ts';
import { scanRecords } from '../records/scan.ts';

export interface BucketMetricsDeps {
  readonly registers: Pick<Registers, 'list'>;
  readonly localReplica: Pick<LocalReplica, 'getRank'>;
  readonly buckets: Pick<Buckets, 'listFor'>;
  readonly listBusiest: () => ReadonlySet<string>;
  readonly clock: Clock;
  readonly standby?: Pick<Standby, 'isActive'>;
  readonly meter: Pick<Meter, 'gauge' | 'onScrape'>;
}

const REFRESH_MS = 30_000;
/** The pause after a refresh, as a multiple of its duration. Reading the quotas of many buckets takes long. */
const PAUSE_FACTOR = 20;
const GAUGES = [
  ['used', 'bytes', 'dht_bucket_size_bytes', 'Measured size, including noncurrent versions but not replicas.'],
  ['used', 'objects', 'dht_bucket_objects', 'Measured object count, including noncurrent versions.'],
  ['quota', 'bytes', 'dht_bucket_quota_bytes', 'Size limit of a named bucket that has one.'],
  ['quota', 'objects', 'dht_bucket_quota_objects', 'Object limit of a named bucket that has one.'],
] as const;

interface ExportedSpace extends BucketSpace {
  /** Null for a named bucket without a quota. */
  readonly quotaRatio: number | null;
}

export class BucketMetrics {
  readonly #deps: BucketMetricsDeps;
  readonly #count: number;
  readonly #gauges: readonly (readonly [keyof BucketSpace, 'bytes' | 'objects', Gauge])[];
  readonly #quotaRatio: Gauge;
  #usage: ReadonlyMap<string, UsageRecord> = new Map();
  /** Has every bucket. */
  #quotas: ReadonlyMap<string, Pick<Bucket, 'id' | 'quota'>> = new Map();
  #exported: readonly string[] = [];
  /** Monotonic milliseconds. Infinite during a refresh. */
  readonly #refreshAt = { usage: -Infinity, quotas: -Infinity };

  /** @param count - How many buckets each ranking names. The others are added up. */
  constructor(deps: BucketMetricsDeps, count: number) {
    this.#deps = deps;
    this.#count = count;
    this.#gauges = GAUGES.map(([field, kind, name, help]) => [
      field,
      kind,
      deps.meter.gauge({ name, help: `${help} One node exports all buckets.`, labelNames: ['bucket'] }),
    ]);
    this.#quotaRatio = deps.meter.gauge({
      name: 'dht_bucket_quota_used_ratio',
      help: `Used share of the size or object limit, whichever is higher. ${REMAINDER} is the fullest unnamed bucket.`,
      labelNames: ['bucket'],
    });
    deps.meter.onScrape((namesBuckets = false) => this.#export(this.#collect(namesBuckets)));
  }

  #collect(namesBuckets: boolean): ReadonlyMap<string, ExportedSpace> {
    if (this.#deps.localReplica.getRank(SYSTEM_POSITION) !== 0)
      return new Map([[REMAINDER, { used: NO_STORAGE, quota: null, quotaRatio: 0 }]]);
    this.#refresh('usage', () => this.#readUsage());
    if (namesBuckets || this.#deps.standby?.isActive() !== true) this.#refresh('quotas', () => this.#readQuotas());
    const spaces = new Map<string, ExportedSpace>();
    // The usage of a deleted bucket remains until the next scan, and counts toward the remainder.
    for (const [name, { id, quota }] of this.#quotas) {
      const used = this.#usage.get(name);
      const space = { used: used?.bucketId === id ? used : NO_STORAGE, quota };
      spaces.set(name, { ...space, quotaRatio: getQuotaRatio(space) });
    }
    const names = namesBuckets ? selectFullest(spaces, this.#count).union(this.#deps.listBusiest()) : new Set();
    const named = new Map([...spaces].filter(([name]) => names.has(name)));
    const used = [...this.#usage].reduce(
      (sum, [name, it]) => (named.get(name)?.used === it ? sum : addAmounts(sum, it)),
      NO_STORAGE,
    );
    const quotaRatio = [...spaces].reduce(
      (max, [name, it]) => Math.max(max, named.has(name) ? 0 : (it.quotaRatio ?? 0)),
      0,
    );
    return named.set(REMAINDER, { used, quota: null, quotaRatio });
  }

  /** A scrape must not wait for a quorum. It exports the previous reading, which also remains if this one fails. */
  #refresh(kind: 'usage' | 'quotas', read: () => Promise<void>): void {
    const { clock } = this.#deps;
    const startedAt = clock.monotonicNow();
    if (startedAt < this.#refreshAt[kind]) return;
    this.#refreshAt[kind] = Infinity;
    const schedule = (pauseMs: number): void => {
      this.#refreshAt[kind] = clock.monotonicNow() + Math.max(REFRESH_MS, pauseMs);
    };
    read().then(
      () => schedule(PAUSE_FACTOR * elapsedMs(startedAt, clock.monotonicNow())),
      () => schedule(0),
    );
  }

  async #readUsage(): Promise<void> {
    const usage = new Map<string, UsageRecord>();
    const request = { prefix: BUCKET_USAGE_PREFIX, limit: MAX_LIST_PAGE_SIZE, includesHidden: true };
    for await (const { name, record } of scanRecords(this.#deps.registers, request, 'skip'))
      usage.set(name.slice(BUCKET_USAGE_PREFIX.length), decodeRow<UsageRecord>(record));
    this.#usage = usage;
  }

  async #readQuotas(): Promise<void> {
    const summarize = ({ name, id, quota }: Bucket) => [name, { id, quota }] as const;
    this.#quotas = new Map(await this.#deps.buckets.listFor(createAdminUser(ROOT_USER), summarize, () => true));
  }

  #export(spaces: ReadonlyMap<string, ExportedSpace>): void {
    for (const [field, kind, gauge] of this.#gauges) {
      for (const bucket of this.#exported) gauge.remove({ bucket });
      for (const [bucket, space] of spaces) {
        const value = space[field]?.[kind] ?? null;
        if (value !== null) gauge.set(value, { bucket });
      }
    }
    for (const bucket of this.#exported) this.#quotaRatio.remove({ bucket });
    for (const [bucket, { quotaRatio }] of spaces)
      if (quotaRatio !== null) this.#quotaRatio.set(quotaRatio, { bucket });
    this.#exported = [...spaces.keys()];
  }
}

/** A limit of 0 freezes a bucket on purpose, which must not raise an alert. */
function getQuotaRatio({ used, quota }: BucketSpace): number | null {
  return getQuotaShare({ used, quota: quota && { bytes: quota.bytes || null, objects: quota.objects || null } });
}
