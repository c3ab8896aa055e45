/** The S3 endpoints that administrators have registered as destinations of bucket replication. */
import { LRUCache } from 'lru-cache';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { IsClientWaiting } from '../../common/domain/registers/object-operation.ts';
import type { S3ClientDeps } from '../../common/s3-client/s3-client.ts';
import { S3ClientError } from '../../common/s3-client/s3-error.ts';
import type { ReplicationConfig } from '../../model/buckets/replication-rules.ts';
import { Collection, type CollectionDeps, type DeleteOptions } from '../../documents/collection.ts';
import { COLLECTIONS, type RecordOf } from '../../documents/collections.ts';
import type { DocumentList } from '../../documents/documents.ts';
import { TargetClient, type TargetConnection } from './target-client.ts';

export interface TargetsDeps extends S3ClientDeps, CollectionDeps {}

export type Target = Omit<RecordOf<'targets'>, 'secret'>;

/** Changes take effect on every node within five seconds. Every method throws DhtError without a quorum. */
export class Targets {
  readonly #deps: TargetsDeps;
  readonly #stored: Collection<RecordOf<'targets'>>;
  /** The configurations whose target this node has read since it first saw them. */
  readonly #reloaded = new LRUCache<string, true>({ max: 4096 });

  constructor(deps: TargetsDeps) {
    this.#deps = deps;
    this.#stored = new Collection(COLLECTIONS.targets, deps);
  }

  async list(): Promise<DocumentList<Target>> {
    const { items, lost } = await this.#stored.list({ skipsLost: true });
    return { items: items.map(omitSecret), ...(lost && { lost }) };
  }

  /** Returns the names of the buckets whose rules refer to each target. */
  listBuckets(isClientWaiting?: IsClientWaiting): Promise<ReadonlyMap<string, readonly string[]>> {
    return this.#stored.listReferences(isClientWaiting);
  }

  /** Bypasses the cache. */
  async find(name: string): Promise<Target | null> {
    const target = await this.#stored.reload(name);
    return target && omitSecret(target);
  }

  async exists(name: string): Promise<boolean> {
    return (await this.find(name)) !== null;
  }

  /**
   * Registers a target once it has accepted the access key.
   *
   * @throws DhtError DHT_ERR_REQUEST_INVALID if the name is invalid or the check fails, or DHT_ERR_CONFLICT if the
   *   target exists and `mayReplace` is false.
   */
  async add(name: string, connection: TargetConnection, mayReplace: boolean): Promise<Target> {
    this.#stored.requireValidName(name);
    await new TargetClient(this.#deps, connection, '').checkAccessKey().catch((error: unknown) => {
      if (!(error instanceof S3ClientError)) throw error;
      throw new DhtError('DHT_ERR_REQUEST_INVALID', `The target failed the connection check: ${error.message}`);
    });
    const { endpoint, region, key } = connection;
    const target = { name, endpoint, region, accessKey: key.id, secret: key.secret };
    return omitSecret(await this.#stored.put(target, mayReplace ? 'any' : 'create'));
  }

  /** @throws DhtError DHT_ERR_NOT_FOUND, or DHT_ERR_CONFLICT if a bucket uses the target. */
  async delete(name: string, options?: DeleteOptions): Promise<void> {
    await this.#stored.require(name);
    await this.#stored.delete(name, options);
  }

  /**
   * Like `connect`, but never to an endpoint that preceded the configuration. A copy there must not be recorded as a
   * copy at the present one.
   */
  async connectFor({ destination, configuredMs }: ReplicationConfig): Promise<TargetClient> {
    const id = `${destination.target}/${configuredMs}`;
    if (this.#reloaded.get(id) === undefined) await this.#stored.reload(destination.target);
    this.#reloaded.set(id, true);
    return await this.connect(destination);
  }

  /** @throws S3ClientError if the target is not registered. */
  async connect({ target: name, bucket }: ReplicationConfig['destination']): Promise<TargetClient> {
    const target = await this.#stored.getCached(name);
    if (target === null) throw new S3ClientError(`target ${name} is not registered`);
    const key = { id: target.accessKey, secret: (await this.#stored.decrypt(target)).secret };
    return new TargetClient(this.#deps, { endpoint: target.endpoint, region: target.region, key }, bucket);
  }
}

function omitSecret({ name, endpoint, region, accessKey }: Target): Target {
  return { name, endpoint, region, accessKey };
}
