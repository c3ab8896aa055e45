/** Assembles the bucket and object services on top of the linearizable registers. */
import type { Registers } from '../common/domain/registers/register-update.ts';
import type { TaskScope } from '../common/pacing/task-scope.ts';
import type { Sealers } from '../common/ports/byte-workers.ts';
import type { Clock } from '../common/ports/clock.ts';
import type { Log } from '../common/ports/log.ts';
import type { Random } from '../common/ports/random.ts';
import { replaceWallTime, type ClusterTime } from '../common/ports/cluster-time.ts';
import { Buckets, type BucketsDeps } from './buckets/buckets.ts';
import { KeyNames } from './buckets/key-names.ts';
import { Quotas, type QuotasDeps } from './buckets/quotas.ts';
import { AWS_DEFAULTS, type S3Defaults } from './buckets/s3-defaults.ts';
import { Documents } from '../documents/documents.ts';
import { BUCKET_PREFIX } from '../documents/reserved-names.ts';
import type { Ciphers } from './encryption/object-cipher.ts';
import { Jobs, type JobsEnvironment, type JobsOptions } from './jobs/jobs.ts';
import { Authorizer } from './objects/authorizer.ts';
import { Listings } from './objects/listings.ts';
import { ObjectReader } from './objects/object-reader.ts';
import { Objects } from './objects/objects.ts';
import { Rewinds } from './objects/rewind.ts';
import { ChangeFeed } from './transaction/change-feed.ts';
import { Transactions } from './transaction/transaction.ts';
import { UploadActivity } from './uploads/upload-activity.ts';
import { UploadData } from './uploads/upload-data.ts';
import { Uploads } from './uploads/uploads.ts';

export interface ObjectModelDeps
  extends JobsEnvironment, Pick<BucketsDeps, 'migratesLeadingSlash'>, Pick<QuotasDeps, 'getQuotaPeers'> {
  readonly registers: Registers;
  /** Shared with the node's other services. By default, changes invalidate no cache outside this model. */
  readonly documents?: Documents;
  readonly ciphers: Ciphers;
  readonly clock: Clock;
  readonly clusterTime: ClusterTime;
  readonly random: Random;
  readonly log: Log;
  /** If absent, uploads are hashed, verified and encrypted where they are received. */
  readonly sealers?: Sealers | undefined;
  /** Whether this is the only node in the cluster. Defaults to true. */
  readonly isSingleNode?: () => boolean;
  /** See `BucketsDeps`. Defaults to 0. */
  readonly getRecoveryEpoch?: () => number;
  /** If absent, those of the profile `aws` apply. */
  readonly getS3Defaults?: () => S3Defaults;
}

export class ObjectModel {
  /** Owns the background tasks of the model and of the services on top of it. */
  readonly scope: TaskScope;
  readonly clusterTime: ClusterTime;
  /** Call it for each use, because the cluster's S3 profile can change. */
  readonly getS3Defaults: () => S3Defaults;
  readonly documents: Documents;
  readonly ciphers: Ciphers;
  readonly buckets: Buckets;
  readonly keyNames: KeyNames;
  readonly quotas: Quotas;
  readonly transactions: Transactions;
  readonly objects: Objects;
  readonly reader: ObjectReader;
  readonly listings: Listings;
  readonly rewinds: Rewinds;
  readonly uploads: Uploads;
  readonly uploadData: UploadData;
  readonly uploadActivity: UploadActivity;
  readonly authorizer: Authorizer;
  readonly jobs: Jobs;
  readonly changeFeed: ChangeFeed;

  constructor(nodeDeps: ObjectModelDeps, options: JobsOptions) {
    // Nothing in the model may be dated by a clock that the cluster contradicts.
    const clock = replaceWallTime(nodeDeps.clock, () => nodeDeps.clusterTime.getTimestamp());
    this.getS3Defaults = nodeDeps.getS3Defaults ?? (() => AWS_DEFAULTS);
    const deps = { ...nodeDeps, clock, getS3Defaults: this.getS3Defaults };
    this.clusterTime = deps.clusterTime;
    const { isSingleNode = () => true, getRecoveryEpoch = () => 0 } = deps;
    const documents = deps.documents ?? new Documents(deps.registers);
    const buckets = new Buckets({
      ...deps,
      documents,
      isSingleNode,
      getRecoveryEpoch,
      flushOutbox: (bucket) => this.jobs.flushOutbox(bucket),
      onQuotaSet: (name) => this.quotas.countForNewQuota(name),
    });
    const keyNames = new KeyNames({ ...deps, buckets });
    const quotas = new Quotas({ ...deps, buckets, recountUsage: (name) => this.jobs.recountUsage(name) });
    this.changeFeed = new ChangeFeed(deps.clock);
    const transactions = new Transactions({
      ...deps,
      buckets,
      changeFeed: this.changeFeed,
      checkBacklog: (bucket) => this.jobs.checkBacklog(bucket),
    });
    documents.subscribe(({ name, drainsWrites }) =>
      drainsWrites ? transactions.drain(name.slice(BUCKET_PREFIX.length)) : undefined,
    );
    const uploadData = new UploadData(deps);
    const services = { ...deps, documents, buckets, keyNames, quotas, transactions, uploadData };
    this.scope = deps.scope;
    this.documents = documents;
    this.ciphers = deps.ciphers;
    this.buckets = buckets;
    this.keyNames = keyNames;
    this.quotas = quotas;
    this.transactions = transactions;
    this.uploadData = uploadData;
    this.objects = new Objects(services);
    this.reader = new ObjectReader(services);
    this.listings = new Listings(services);
    this.rewinds = new Rewinds({ ...services, objects: this.objects, listings: this.listings });
    this.uploadActivity = new UploadActivity(services);
    this.uploads = new Uploads({ ...services, uploadActivity: this.uploadActivity });
    this.authorizer = new Authorizer({ buckets, clock: deps.clock, keyNames, reader: this.reader });
    this.jobs = new Jobs({ ...services, uploads: this.uploads }, options);
  }

  /** Starts the background jobs: crash recovery, garbage collection, the outbox, lifecycle rules and usage scans. */
  start(scans = true): void {
    this.jobs.start(scans);
  }
}
