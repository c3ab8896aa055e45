/** The S3 endpoints that administrators have registered as destinations of bucket replication. */
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { ReplicationConfig } from '../buckets/replication-rules.ts';
import { DocumentCache } from '../documents/document-cache.ts';
import type { Document, Documents } from '../documents/documents.ts';
import { TARGET_PREFIX } from '../documents/reserved-names.ts';
import type { Keyring } from '../identity/keyring.ts';
import { TargetClient, TargetError, type TargetClientDeps, type TargetConnection } from './target-client.ts';

export interface TargetsDeps extends TargetClientDeps {
  readonly documents: Documents;
  readonly keyring: Keyring;
}

/** All property names are part of the stored format. */
export interface Target {
  readonly name: string;
  readonly endpoint: string;
  readonly region: string;
  readonly accessKey: string;
}

interface StoredTarget extends Target {
  /** Encrypted by the keyring. */
  readonly secret: string;
}

/** A target with its secret key in plaintext. */
export type PortableTarget = StoredTarget;

export const TARGET_NAME = /^[a-z0-9][a-z0-9-]{0,62}$/;

/** Changes take effect on every node within five seconds. Every method throws DhtError without a quorum. */
export class Targets {
  readonly #deps: TargetsDeps;
  readonly #cache: DocumentCache<StoredTarget>;

  constructor(deps: TargetsDeps) {
    this.#deps = deps;
    this.#cache = new DocumentCache(deps.documents, deps.clock, parseTarget);
  }

  async list(): Promise<Target[]> {
    return (await this.#deps.documents.readPage(TARGET_PREFIX, {}, parseTarget)).items.map(omitSecret);
  }

  /** Bypasses the cache. */
  async find(name: string): Promise<Target | null> {
    this.#cache.invalidate(TARGET_PREFIX + name);
    const target = TARGET_NAME.test(name) ? await this.#cache.get(TARGET_PREFIX + name) : null;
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
    if (!TARGET_NAME.test(name))
      throw new DhtError(
        'DHT_ERR_REQUEST_INVALID',
        'A target name must have 1 to 63 characters: a-z, 0-9 and hyphens, not starting with a hyphen.',
      );
    await new TargetClient(this.#deps, connection, '').checkAccessKey().catch((error: unknown) => {
      if (!(error instanceof TargetError)) throw error;
      throw new DhtError('DHT_ERR_REQUEST_INVALID', `The target failed the connection check: ${error.message}`);
    });
    const { endpoint, region, key } = connection;
    const target = { name, endpoint, region, accessKey: key.id };
    if (!(await this.importTarget({ ...target, secret: key.secret }, mayReplace)))
      throw new DhtError('DHT_ERR_CONFLICT', `Target ${name} already exists.`);
    return target;
  }

  /** Stores a target without contacting it. Returns false if it exists and `mayReplace` is false. */
  async importTarget(target: PortableTarget, mayReplace: boolean): Promise<boolean> {
    const { documents, keyring } = this.#deps;
    const { name } = target;
    const stored: StoredTarget = { ...target, secret: await keyring.encrypt(target.secret, toContext(name)) };
    return await documents
      .write(TARGET_PREFIX + name, stored, { kind: mayReplace ? 'none' : 'absent' })
      .finally(() => this.#cache.invalidate(TARGET_PREFIX + name));
  }

  async exportAll(): Promise<PortableTarget[]> {
    const { items } = await this.#deps.documents.readPage(TARGET_PREFIX, {}, parseTarget);
    return await Promise.all(items.map((target) => this.#decrypt(target)));
  }

  /** Bypasses the cache. */
  async exportTarget(name: string): Promise<PortableTarget | null> {
    const document = await this.#deps.documents.read(TARGET_PREFIX + name);
    return document && (await this.#decrypt(parseTarget(document)));
  }

  async #decrypt(target: StoredTarget): Promise<PortableTarget> {
    return { ...target, secret: await this.#deps.keyring.decrypt(target.secret, toContext(target.name)) };
  }

  /** @throws DhtError DHT_ERR_NOT_FOUND */
  async remove(name: string): Promise<void> {
    if (!(await this.exists(name))) throw new DhtError('DHT_ERR_NOT_FOUND', `Target ${name} does not exist.`);
    await this.#deps.documents.remove(TARGET_PREFIX + name, { kind: 'none' });
    this.#cache.invalidate(TARGET_PREFIX + name);
  }

  /** @throws TargetError if the target is not registered. */
  async connect({ target: name, bucket }: ReplicationConfig['destination']): Promise<TargetClient> {
    const target = await this.#cache.get(TARGET_PREFIX + name);
    if (target === null) throw new TargetError(`target ${name} is not registered`);
    const key = { id: target.accessKey, secret: (await this.#decrypt(target)).secret };
    return new TargetClient(this.#deps, { endpoint: target.endpoint, region: target.region, key }, bucket);
  }
}

function toContext(name: string): string {
  return `\0target/${name}`;
}

function parseTarget({ value }: Document): StoredTarget {
  return value as StoredTarget;
}

function omitSecret({ name, endpoint, region, accessKey }: StoredTarget): Target {
  return { name, endpoint, region, accessKey };
}
