/**
 * The object model's background jobs. Crash recovery, the outbox and garbage collection find their work through the
 * `work` bit of local registers. Lifecycle rules, usage and the orphan check share one scan of the node's own ranges.
 */
import {
  MAX_BACKLOG_BUCKETS,
  MAX_BACKLOG_WEBHOOKS,
  type ReplicationBacklog,
  type WebhookBacklog,
} from '../../common/domain/status/activity.ts';
import { ignoreLost } from '../../common/domain/registers/lost-record.ts';
import type { IsClientWaiting } from '../../common/domain/registers/object-operation.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import { ActionPacer } from '../../common/pacing/action-pacer.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LocalReplica } from '../../common/ports/local-replica.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Meter } from '../../common/ports/meter.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import type { DownloadProbe } from '../../common/ports/download-probe.ts';
import type { Standby } from '../../common/ports/standby.ts';
import type { Bucket, Usage } from '../buckets/bucket.ts';
import type { Buckets } from '../buckets/buckets.ts';
import type { Quotas } from '../buckets/quotas.ts';
import { REPLICATION_SUBSCRIPTION } from '../buckets/replication-rules.ts';
import { readAllUsage, readUsage, type UsageLookup } from '../buckets/usage.ts';
import { getTargetId } from '../buckets/notification-rules.ts';
import type { S3Defaults } from '../buckets/s3-defaults.ts';
import type { Documents } from '../../documents/documents.ts';
import type { Transactions } from '../transaction/transaction.ts';
import { UploadCollector } from '../uploads/upload-collector.ts';
import type { UploadData } from '../uploads/upload-data.ts';
import type { Uploads } from '../uploads/uploads.ts';
import { BucketDirectory } from './bucket-directory.ts';
import { JobMetrics } from './job-metrics.ts';
import type { JobsOptions } from './jobs-options.ts';
import { Lifecycle, type LifecycleAction } from './lifecycle.ts';
import { OutboxBacklog } from './outbox-backlog.ts';
import { Outbox, type FindPacer, type OutboxConsumer } from './outbox.ts';
import { Scanner } from './scanner.ts';
import { StaleUploads } from './stale-uploads.ts';
import { UsageRecounts, type CurrentUsage } from './usage-recounts.ts';
import { UsageReports } from './usage-reports.ts';
import { createKeyWork, createUploadWork } from './work-sources.ts';
import { WorkSweeper } from './work-sweeper.ts';

export { createJobsOptions, type JobsOptions } from './jobs-options.ts';

/** What the jobs need from the node. */
export interface JobsEnvironment {
  /** Once it stops, no job starts anything further. Operations in flight may still complete. */
  readonly scope: TaskScope;
  readonly localReplica: LocalReplica;
  readonly standby?: Standby | undefined;
  readonly meter: Meter;
  /** If absent, the parts of a deleted version always stay for GARBAGE_RETENTION_MS. */
  readonly confirmNoDownloads?: DownloadProbe;
  readonly onLifecycleAction?: ((action: LifecycleAction) => void) | undefined;
}

export interface JobsDeps extends JobsEnvironment {
  readonly registers: Registers;
  readonly documents: Documents;
  readonly buckets: Buckets;
  readonly quotas: Quotas;
  readonly transactions: Transactions;
  readonly uploads: Uploads;
  readonly uploadData: UploadData;
  readonly clock: Clock;
  readonly clusterTime: ClusterTime;
  readonly getS3Defaults: () => S3Defaults;
  readonly log: Log;
}

/** The concurrency of a job under any client load: of all nodes together, and of each. */
const MIN_CLUSTER_CONCURRENCY = 8;
const MIN_NODE_CONCURRENCY = 2;

export class Jobs {
  /** The length of a lifecycle rule's day in milliseconds. */
  readonly dayMs: number;
  readonly #deps: JobsDeps;
  readonly #outbox: Outbox;
  readonly #backlog: OutboxBacklog;
  readonly #sweepers: readonly WorkSweeper[];
  readonly #scanner: Scanner;
  readonly #recounts: UsageRecounts;
  readonly #directory: BucketDirectory;
  #requestCount = 0;

  constructor(deps: JobsDeps, options: JobsOptions) {
    const metrics = new JobMetrics(
      deps.meter,
      deps.log,
      () => ({ scan: this.#scanner.ageMs, usage: reports.ageMs }),
      () => this.countStuckDeliveries(),
    );
    const services = { ...deps, metrics };
    const outbox = new Outbox(services);
    const backlog = new OutboxBacklog(services, options.maxBacklogEvents);
    const keySweeper = new WorkSweeper(services, createKeyWork({ ...deps, outbox, backlog }), options);
    const uploadWork = createUploadWork(new UploadCollector(deps), this.#createPacer(deps), metrics);
    const reports: UsageReports = new UsageReports(services, options);
    const directory = new BucketDirectory(deps.registers, deps.documents, deps.buckets);
    const lifecycle = new Lifecycle({ ...deps, onPublished: (name) => keySweeper.expectDelivery(name) }, options.dayMs);
    const staleUploads = new StaleUploads({ ...deps, lifecycle });
    this.dayMs = options.dayMs;
    this.#deps = deps;
    this.#directory = directory;
    this.#outbox = outbox;
    this.#backlog = backlog;
    this.#sweepers = [keySweeper, new WorkSweeper(services, uploadWork, options)];
    const isOutboxCongested = (name: string): boolean => keySweeper.isCongested(name);
    const pacing = { pacer: this.#createPacer(deps), isOutboxCongested };
    this.#scanner = new Scanner({ ...services, ...pacing, directory, lifecycle, staleUploads, reports }, options);
    this.#recounts = new UsageRecounts(services);
  }

  #createPacer({ clock, scope, localReplica }: JobsDeps): ActionPacer {
    const getMinConcurrency = (): number => {
      const { spans, ringSize } = localReplica.getOwnership() ?? { spans: [], ringSize: 1 };
      const share = spans.reduce((sum, [start, end]) => sum + end - start, 0) / ringSize;
      return Math.max(MIN_NODE_CONCURRENCY, Math.round(MIN_CLUSTER_CONCURRENCY * share));
    };
    return new ActionPacer({ clock, scope, getMinConcurrency, countRequests: () => this.#requestCount });
  }

  /** Call when a client request arrives. Expiry and garbage collection back off if they lower the request rate. */
  recordRequest(): void {
    this.#requestCount++;
  }

  /** @param scans - Whether to apply lifecycle rules and count usage. */
  start(scans = true): void {
    for (const job of [...this.#sweepers, ...(scans ? [this.#scanner] : [])]) job.start();
  }

  /**
   * Runs all work in this node's registers, whether or not it owns them, and the work that results from it. Waits for
   * no timer, and keeps garbage that a download may still need. For tests and the simulator; needs no `start`.
   *
   * @returns The number of tasks that failed.
   */
  async runDueWork(): Promise<number> {
    let failures = 0;
    for (const sweeper of this.#sweepers) failures += await sweeper.runAll();
    return failures;
  }

  /**
   * Scans this node's own ranges once without throttling: applies lifecycle rules, removes orphans and counts usage.
   * The usage is published if every other node has scanned too. For tests and the simulator; needs no `start`.
   *
   * @throws DhtError if the system records have no quorum.
   */
  runScan(): Promise<void> {
    return this.#scanner.runOnce();
  }

  /** Sets the consumer of a subscription, in every bucket. Every node needs it. Until then, its events are kept. */
  registerConsumer(subscriptionId: string, consumer: OutboxConsumer, findPacer?: FindPacer): void {
    this.#outbox.register(subscriptionId, consumer, findPacer);
  }

  /** @see Outbox.markChanged */
  markChanged(bucket: Bucket, key: string, subscriptionId: string): Promise<boolean> {
    return this.#outbox.markChanged(bucket, key, subscriptionId);
  }

  /** @throws DhtError DHT_ERR_OVERLOADED if the bucket has too many undelivered events. Usually served from a cache. */
  checkBacklog(bucket: Bucket): Promise<void> {
    return this.#backlog.check(bucket.name);
  }

  /** @see OutboxBacklog.findOverflow */
  findBacklogOverflow(): Promise<string | null> {
    return this.#backlog.findOverflow();
  }

  /** Returns the unreplicated changes in this node's own ranges, for the buckets with the highest lag. */
  listReplicationBacklogs(): ReplicationBacklog[] {
    return this.#sweepers
      .flatMap((sweeper) => [...(sweeper.getBacklogs().get(REPLICATION_SUBSCRIPTION) ?? [])])
      .map(([bucket, { items, ageMs }]) => ({ bucket, items, ageMs: Math.round(ageMs) }))
      .sort((a, b) => b.ageMs - a.ageMs)
      .slice(0, MAX_BACKLOG_BUCKETS);
  }

  /** Returns the undelivered changes in this node's own ranges, for the webhooks with the highest lag. */
  listWebhookBacklogs(): WebhookBacklog[] {
    return this.#sweepers
      .flatMap((sweeper) => [...sweeper.getBacklogs()])
      .flatMap(([subscription, buckets]) => {
        const webhook = getTargetId(subscription);
        const items = buckets.values().reduce((sum, backlog) => sum + backlog.items, 0);
        const ageMs = buckets.values().reduce((max, backlog) => Math.max(max, Math.round(backlog.ageMs)), 0);
        return webhook === null ? [] : [{ webhook, items, ageMs }];
      })
      .sort((a, b) => b.ageMs - a.ageMs)
      .slice(0, MAX_BACKLOG_WEBHOOKS);
  }

  /** Counts the deliveries in this node's own ranges that fail because their item is rejected or damaged. */
  countStuckDeliveries(): number {
    return this.#sweepers.reduce((sum, { stuckCount }) => sum + stuckCount, 0);
  }

  /** Returns the names of the buckets whose `leadingSlash` is `retained`. @throws DhtError without a quorum. */
  async listSlashRetainingBuckets(): Promise<string[]> {
    const names: string[] = [];
    for await (const listed of this.#directory.list(''))
      if ((await this.#directory.describe(listed).catch(ignoreLost))?.retainsSlash === true) names.push(listed.name);
    return names;
  }

  /** Tries for a few seconds to deliver the events of a bucket that has no objects. Never rejects. */
  flushOutbox(bucket: Bucket): Promise<void> {
    return this.#outbox.flush(bucket);
  }

  /**
   * Returns the bucket's latest measured usage, or null if it has not been measured since its creation.
   *
   * @throws DhtError if the system records have no quorum.
   */
  async getUsage(bucket: Bucket): Promise<Usage | null> {
    return (await readUsage(this.#deps.registers, bucket))?.usage ?? null;
  }

  /** @see UsageRecounts.getCurrent */
  getCurrentUsage(bucket: Bucket, isClientWaiting?: IsClientWaiting): Promise<CurrentUsage> {
    return this.#recounts.getCurrent(bucket, isClientWaiting);
  }

  /** Like `getUsage`, for all buckets at once. */
  getAllUsage(): Promise<UsageLookup> {
    return readAllUsage(this.#deps.registers);
  }

  /** Measures one bucket's usage now, which takes minutes for a large bucket. Resolves to false if that fails. */
  recountUsage(bucketName: string): Promise<boolean> {
    return this.#recounts.request(bucketName);
  }
}
