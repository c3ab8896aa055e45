/** One-way replication of buckets to other S3 services. Source: protocol#outbox. */
import { isDeepStrictEqual } from 'node:util';
import type { ReplicationPageJson } from '../../common/domain/http/replication-types.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ModelError } from '../../common/domain/errors/model-error.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { ClusterTime } from '../../common/ports/cluster-time.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Meter } from '../../common/ports/meter.ts';
import type { Random } from '../../common/ports/random.ts';
import type { Standby } from '../../common/ports/standby.ts';
import { S3ClientError } from '../../common/s3-client/s3-error.ts';
import type { Bucket, BucketSettings } from '../../model/buckets/bucket.ts';
import type { Buckets } from '../../model/buckets/buckets.ts';
import { REPLICATION_SUBSCRIPTION, type ReplicationConfig } from '../../model/buckets/replication-rules.ts';
import type { Ciphers } from '../../model/encryption/object-cipher.ts';
import { SETTINGS_CACHE } from '../../documents/document-cache.ts';
import type { Documents } from '../../documents/documents.ts';
import type { Jobs } from '../../model/jobs/jobs.ts';
import type { Listings } from '../../model/objects/listings.ts';
import type { ObjectReader } from '../../model/objects/object-reader.ts';
import type { Objects } from '../../model/objects/objects.ts';
import { getTablePrefix } from '../../model/records/row-names.ts';
import { scanRecords } from '../../model/records/scan.ts';
import type { Uploads } from '../../model/uploads/uploads.ts';
import { comparePage, type ComparisonDeps } from './comparison.ts';
import { CopyRecords } from './copy-records.ts';
import { HiddenKeys } from './hidden-keys.ts';
import { ReplicationMetrics } from './replication-metrics.ts';
import { hasEnabledRule, isReplicated, Replicator, type ReplicatedBucket } from './replicator.ts';
import { Restore } from './restore.ts';
import { Resync } from './resync.ts';
import { SharedDestinations } from './shared-destinations.ts';
import { TargetClient, type TargetConnection } from './target-client.ts';
import { TargetProbes, toWritableKey } from './target-probe.ts';
import { Targets, type Target, type TargetsDeps } from './targets.ts';
import { TargetTransfers } from './transfer.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';

export interface BucketReplicationDeps extends Omit<TargetsDeps, 'documents'> {
  readonly standby?: Standby | undefined;
  readonly store: {
    readonly scope: TaskScope;
    readonly clusterTime: ClusterTime;
    readonly documents: Documents;
    readonly ciphers: Ciphers;
    readonly buckets: Buckets;
    readonly reader: ObjectReader;
    readonly listings: Listings;
    readonly objects: Objects;
    readonly uploads: Uploads;
    readonly jobs: Jobs;
  };
  readonly registers: Pick<Registers, 'list' | 'update'>;
  readonly random: Random;
  readonly log: Log;
  readonly meter: Meter;
  /** Whether this is the only node in the cluster. */
  readonly isSingleNode: () => boolean;
  /**
   * Set for a cluster that may yet be discarded, as in a conversion from MinIO. It only reads from the targets, and
   * holds the replication that it configures. No object may be written to a replicated bucket meanwhile.
   */
  readonly isPassive?: boolean | undefined;
}

type Destination = ReplicationConfig['destination'];

/** A bucket that is affected by a change of what is replicated, or where. */
interface Change {
  readonly name: string;
  /** With its settings after the change. Null if it does not exist yet. */
  readonly next: Bucket | null;
  /** The destination may be the same, so what is known about its copies may still hold. */
  readonly keepsGaps: boolean;
  /** For an endpoint that is not registered yet. */
  readonly client?: TargetClient;
}

/** Every method throws DhtError if the system records have no quorum. */
export class BucketReplication {
  readonly targets: Targets;
  readonly resync: Resync;
  readonly #deps: BucketReplicationDeps;
  readonly #comparison: ComparisonDeps;
  readonly #sharedDestinations: SharedDestinations;

  constructor(deps: BucketReplicationDeps) {
    const { documents, buckets, reader, listings, jobs, scope, clusterTime } = deps.store;
    const base = {
      ...deps,
      documents,
      buckets,
      reader,
      listings,
      jobs,
      scope,
      metrics: new ReplicationMetrics(deps),
      copyRecords: new CopyRecords({ registers: deps.registers, buckets }),
    };
    const targets = new Targets(base);
    const probes = new TargetProbes(base);
    const replicator: Replicator = new Replicator({
      ...base,
      clusterTime,
      targets,
      probes,
      transfers: new TargetTransfers(base),
      reportHiddenKeys: (...args) => this.resync.reportHiddenKeys(...args),
      hasAncestor: (...args) => hiddenKeys.hasAncestor(...args),
    });
    this.#comparison = { listings, targets, probes, replicator, copyRecords: base.copyRecords };
    const hiddenKeys = new HiddenKeys({ ...base, ...this.#comparison });
    const getSettleMs = (): number => (deps.isSingleNode() ? 0 : SETTINGS_CACHE.maxAgeMs);
    this.targets = targets;
    this.resync = new Resync({ ...base, ...this.#comparison, hiddenKeys, getSettleMs });
    this.#sharedDestinations = new SharedDestinations({ buckets, targets, resync: this.resync });
    this.#deps = deps;
    jobs.registerConsumer(REPLICATION_SUBSCRIPTION, async ({ bucket, key }) => {
      if (!isReplicated(bucket)) return;
      await replicator.replicate(bucket, key).catch(async (error: unknown) => {
        if (replicator.isFailing(bucket, key)) await this.resync.checkDelivery(bucket, key).catch(() => undefined);
        throw error;
      });
      await this.resync.checkDelivery(bucket, key);
    });
  }

  /** Starts the periodic comparison. Changes are delivered by the outbox. */
  start(): void {
    if (this.#deps.isPassive !== true) this.resync.start();
  }

  /**
   * Stores a configuration and starts its backfill. The caller must have checked that the principal may do so.
   *
   * @throws ModelError InvalidRequest if the destination is unknown, unusable or another bucket's, or NoSuchBucket.
   */
  async configure(bucket: Bucket, config: ReplicationConfig): Promise<void> {
    const { name } = bucket;
    const { buckets } = this.#deps.store;
    await this.#checkNotShared(bucket, config);
    await this.#checkConfig(bucket, config);
    // The cached settings may predate a hold or a resume.
    const before = (await buckets.findUncached(name)) ?? bucket;
    const next = { ...before, ...this.#reconfigure(before, config) };
    const keepsGaps = isDeepStrictEqual(before.replication?.destination, config.destination);
    await this.#applyChanges([{ name, next, keepsGaps }], async () => {
      await buckets.update(bucket, (current) => this.#reconfigure(current, config));
      // Of two buckets that are configured concurrently, at least one sees the other now.
      await this.#checkNotShared(before, config).catch(async (error: unknown) => {
        if (error instanceof ModelError)
          await buckets.update(bucket, (current) => this.#reconfigure(current, before.replication));
        throw error;
      });
    });
  }

  /**
   * Creates a bucket whose replication is held, without contacting the target.
   *
   * @throws ModelError as `Buckets.create` does.
   */
  async createHeldBucket(
    name: string,
    settings: Partial<BucketSettings> & Pick<ReplicatedBucket, 'owner' | 'replication'>,
  ): Promise<void> {
    const held = {
      ...settings,
      ...toSettings({ subscriptions: settings.subscriptions ?? [] }, settings.replication),
      replicationHold: 'held',
    } as const;
    const { buckets } = this.#deps.store;
    await this.#applyChanges([{ name, next: null, keepsGaps: false }], () => buckets.create(name, held, false));
  }

  /** Removes the configuration and discards undelivered changes. The target keeps what it has, and a hold stays. */
  unconfigure(bucket: Bucket): Promise<void> {
    return this.#deps.store.buckets.update(bucket, (current) => this.#reconfigure(current, null));
  }

  /**
   * Like `Targets.add`, but a new endpoint must also pass the destination check of every bucket that uses the target,
   * and starts their backfills, because no earlier verification applies to it.
   *
   * @throws DhtError DHT_ERR_REQUEST_INVALID or DHT_ERR_CONFLICT, or ModelError as `configure` does.
   */
  async addTarget(name: string, connection: TargetConnection, mayReplace: boolean): Promise<Target> {
    const existing = await this.targets.find(name);
    // Rules can refer to a target that does not exist, if its record was lost and discarded.
    const isMoved = existing === null || (mayReplace && existing.endpoint !== connection.endpoint);
    const names = isMoved ? ((await this.targets.listBuckets()).get(name) ?? []) : [];
    const changes: Change[] = [];
    for (const bucketName of names) changes.push(await this.#checkNewEndpoint(bucketName, connection));
    return await this.#applyChanges(changes, async () => {
      // Also first, so that a crash after the next step leaves no old copy confirmed.
      for (const bucketName of names) await this.#touchConfig(bucketName);
      const target = await this.targets.add(name, connection, mayReplace);
      for (const bucketName of names) await this.#touchConfig(bucketName);
      return target;
    });
  }

  /**
   * Compares one page of a bucket with its destination, and reports its gaps. During a hold it writes nothing, so that
   * newer copies can be saved before anything can replace them.
   *
   * @throws DhtError DHT_ERR_NOT_FOUND if no rule is enabled, or DHT_ERR_CONFLICT if the target fails.
   */
  async verify(name: string, cursor: string | null, isDeep = false): Promise<ReplicationPageJson> {
    const bucket = await this.#getBucket(name);
    if (!isReplicated(bucket) || !hasEnabledRule(bucket.replication))
      throw new DhtError('DHT_ERR_NOT_FOUND', `Bucket ${name} has no enabled replication rule.`);
    const page = await comparePage(this.#comparison, bucket, cursor, isDeep ? 'bytes' : 'listing').catch(
      async (error: unknown) => {
        await this.resync.recordFailure(name, error);
        return rethrowReadError(error);
      },
    );
    const isHeld = this.#deps.store.buckets.isReplicationHeld(bucket);
    // The caller needs the result even if it cannot be recorded. The next comparison makes up for that.
    if (!isHeld) await this.resync.recordPage(bucket, page).catch(() => undefined);
    const probe = await this.#comparison.probes.read(await this.targets.connect(bucket.replication.destination));
    return { ...page, isHeld, ...(probe && probe.losses.length > 0 && { targetLosses: probe.losses }) };
  }

  /**
   * Runs one step of a restore.
   *
   * @param from - Where the copy is. Null for the bucket's destination, even if its rules are held or disabled.
   * @throws DhtError DHT_ERR_NOT_FOUND, or DHT_ERR_CONFLICT if the target fails; ModelError if an object is rejected.
   */
  async restore<T>(name: string, from: Destination | null, step: (restore: Restore) => Promise<T>): Promise<T> {
    const bucket = await this.#getBucket(name);
    const destination = from ?? bucket.replication?.destination;
    if (destination === undefined)
      throw new DhtError('DHT_ERR_NOT_FOUND', `Bucket ${name} is not replicated. Name the copy with --from.`);
    return await this.targets
      .connect(destination)
      .then((client) => step(new Restore(this.#deps.store, bucket, client)))
      .catch(rethrowReadError);
  }

  /**
   * Ends the hold that follows an import, a conversion, a recovery or a snapshot restore. Idempotent.
   *
   * @throws DhtError DHT_ERR_NOT_FOUND, or ModelError as `configure` does.
   */
  async resume(name: string): Promise<void> {
    const { buckets } = this.#deps.store;
    // Read first, so that a recovery during this call holds the bucket again.
    const recoveryEpoch = buckets.getRecoveryEpoch();
    const bucket = await this.#getBucket(name);
    if (!buckets.isReplicationHeld(bucket)) {
      if (isReplicated(bucket)) return;
      throw new DhtError('DHT_ERR_NOT_FOUND', `Bucket ${name} has no replication rules.`);
    }
    // The rules were checked by another cluster, and the target has changed since their last comparison.
    if (isReplicated(bucket)) await this.#checkConfig(bucket, bucket.replication);
    const resumed = { replicationHold: 'resumed', recoveryEpoch } as const;
    await this.#applyChanges([{ name, next: { ...bucket, ...resumed }, keepsGaps: true }], () =>
      buckets.update(bucket, () => resumed),
    );
  }

  /**
   * Every change of what is replicated, or where, must be stored through this. It reports the backfill at the target
   * and invalidates the last verification first, so that no crash leaves a copy that looks whole.
   *
   * @throws ModelError InvalidRequest if a destination fails, or what `store` throws.
   */
  async #applyChanges<T>(changes: readonly Change[], store: () => Promise<T>): Promise<T> {
    const { isPassive = false } = this.#deps;
    for (const { name, next, keepsGaps, client } of changes) {
      // No comparison would withdraw the report during a hold. The resume writes it.
      if (
        !isPassive &&
        isReplicated(next) &&
        hasEnabledRule(next.replication) &&
        !this.#deps.store.buckets.isReplicationHeld(next)
      )
        await this.#prepareDestination(next, client).catch(rethrowDestinationError);
      await this.resync.register(name, keepsGaps);
    }
    const result = await store();
    for (const { name, next, keepsGaps } of changes) {
      if (next === null) continue;
      // A comparison under the previous settings may have run in between.
      await this.resync.register(name, keepsGaps);
      if (!isPassive) void this.resync.runIfDue(name);
    }
    return result;
  }

  async #prepareDestination(bucket: ReplicatedBucket, newClient?: TargetClient): Promise<void> {
    const client = newClient ?? (await this.targets.connect(bucket.replication.destination));
    await this.resync.announceBackfill(bucket, client);
    // Without a result, the first delivery probes again.
    await this.#comparison.probes.refresh(client, bucket).catch(() => undefined);
  }

  /** Stores a derived hold, which the new settings would otherwise end. */
  #reconfigure(bucket: Bucket, config: ReplicationConfig | null): Partial<BucketSettings> {
    const { buckets } = this.#deps.store;
    const settings = {
      ...toSettings(bucket, config && keepConfirmations(bucket, config)),
      recoveryEpoch: buckets.getRecoveryEpoch(),
    };
    // The converted volume may be a copy, whose original still uses the target.
    if (this.#deps.isPassive === true)
      return { ...settings, replicationHold: config !== null && hasEnabledRule(config) ? 'held' : 'resumed' };
    const hold = buckets.isReplicationHeld(bucket) && ({ replicationHold: 'held' } as const);
    return { ...settings, ...hold };
  }

  async #checkConfig(bucket: Bucket, config: ReplicationConfig): Promise<void> {
    const { target } = config.destination;
    if (!(await this.targets.exists(target)))
      throw new ModelError('InvalidRequest', `Target ${target} is not registered. See "dht target add".`);
    // Disabling all rules must work while the target is down.
    if (!hasEnabledRule(config)) return;
    await this.targets
      .connect(config.destination)
      .then((client) => this.#checkDestination(client, bucket, config))
      .catch(rethrowDestinationError);
  }

  async #checkNotShared({ name, replication }: Bucket, config: ReplicationConfig): Promise<void> {
    // A conversion keeps the rules that MinIO had, whose destinations have versioning.
    if (this.#deps.isPassive === true) return;
    const problem = await this.#sharedDestinations.findProblem(name, replication, config);
    if (problem !== null) throw new ModelError('InvalidRequest', problem);
  }

  async #getBucket(name: string): Promise<Bucket> {
    const bucket = await this.#deps.store.buckets.findUncached(name);
    if (bucket === null) throw new DhtError('DHT_ERR_NOT_FOUND', `Bucket ${name} does not exist.`);
    return bucket;
  }

  async #checkNewEndpoint(name: string, connection: TargetConnection): Promise<Change> {
    const bucket = await this.#deps.store.buckets.findUncached(name);
    const change = { name, next: bucket, keepsGaps: true };
    if (!isReplicated(bucket)) return change;
    const { replication } = bucket;
    const problem = await this.#sharedDestinations.findProblem(name, replication, replication, connection.endpoint);
    if (problem !== null) throw new DhtError('DHT_ERR_CONFLICT', problem);
    if (!hasEnabledRule(replication)) return change;
    const client = new TargetClient(this.#deps, connection, bucket.replication.destination.bucket);
    await this.#checkDestination(client, bucket, bucket.replication).catch((error: unknown) => {
      if (!(error instanceof S3ClientError)) throw error;
      throw new DhtError('DHT_ERR_REQUEST_INVALID', `The destination of ${name} cannot be used: ${error.message}`);
    });
    return { ...change, client };
  }

  /** Makes earlier writes a part of the backfill, so that they count neither as pending nor as copied. */
  async #touchConfig(name: string): Promise<void> {
    const { buckets, clusterTime } = this.#deps.store;
    await buckets.update(name, ({ replication }) => {
      if (replication === null) return null;
      const configuredMs = Math.max(clusterTime.getEstimate(), replication.configuredMs + 1);
      return { replication: { ...replication, configuredMs } };
    });
  }

  /** A cycle would copy each object forever, and could overwrite new data with old. */
  async #checkDestination(client: TargetClient, { name }: Bucket, config: ReplicationConfig): Promise<void> {
    // Without the permission to list, AWS returns 403 to HeadObject for a missing key.
    await client.listObjects(null, 1);
    // The bucket name follows a slash in this store's ARNs, and a colon in those of AWS and MinIO.
    if ((await client.listReplicationDestinations()).some((arn) => arn.split(/[:/]/).at(-1) === name))
      throw new S3ClientError(`it is replicated to a bucket named ${name}, and replication must be one-way`);
    if (this.#deps.isPassive === true) return;
    // An aborted upload tests the permission to write, and leaves nothing behind even under Object Lock.
    const key = toWritableKey(config, `dht-replication-check-${this.#deps.random.hex(8)}`);
    const uploadId = await client.createUpload(key, {});
    try {
      const uploads = scanRecords(this.#deps.registers, {
        prefix: `${getTablePrefix('upload')}${name}/${key}`,
        limit: 1,
        includesHidden: true,
      });
      if (config.destination.bucket === name && (await uploads.next()).done !== true)
        throw new S3ClientError('it is the source bucket itself');
    } finally {
      await client.abortUpload(key, uploadId);
    }
  }
}

function rethrowDestinationError(error: unknown): never {
  if (!(error instanceof S3ClientError)) throw error;
  throw new ModelError('InvalidRequest', `The destination bucket cannot be used: ${error.message}`);
}

function rethrowReadError(error: unknown): never {
  if (!(error instanceof S3ClientError)) throw error;
  throw new DhtError('DHT_ERR_CONFLICT', `The target cannot be read: ${error.message}`);
}

/** No comparison renews the copy records while all rules are disabled, so a pause must not invalidate them. */
function keepConfirmations({ replication }: Bucket, config: ReplicationConfig): ReplicationConfig {
  if (replication === null || hasEnabledRule(config)) return config;
  const isSameDestination = isDeepStrictEqual(replication.destination, config.destination);
  return isSameDestination ? { ...config, configuredMs: replication.configuredMs } : config;
}

function toSettings(bucket: Pick<Bucket, 'subscriptions'>, config: ReplicationConfig | null): Partial<BucketSettings> {
  const others = bucket.subscriptions.filter(({ id }) => id !== REPLICATION_SUBSCRIPTION);
  const own = { id: REPLICATION_SUBSCRIPTION, kind: 'latest-state' } as const;
  const isActive = config !== null && hasEnabledRule(config);
  return { replication: config, subscriptions: isActive ? [...others, own] : others };
}
