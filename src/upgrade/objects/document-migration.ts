/** Converts the keyring, users, access keys and buckets to system records. Each is copied, and then deleted. */
import { LRUCache } from 'lru-cache';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { compareBallots } from '../../common/domain/registers/ballot.ts';
import { isDataLost } from '../../common/domain/registers/lost-record.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { Log } from '../../common/ports/log.ts';
import { DOCUMENT_RECORD } from '../../documents/documents.ts';
import * as names from '../../documents/reserved-names.ts';
import { toEntryName, type StoredKey } from '../../iam/identity/access-key-store.ts';
import { isBucketName } from '../../common/domain/identity/bucket-name.ts';
import { encodeBucketSettings } from '../../model/buckets/bucket-codec.ts';
import { LEGACY_NAMES } from '../directory/legacy-names.ts';
import { decodeBucket, type LiveBucketRecord } from './legacy-format.ts';
import { LOST_RECORD, type MigrationStore } from './migration-store.ts';

export interface DocumentMigrationDeps {
  readonly store: MigrationStore;
  readonly registerKmsKey: (id: string) => Promise<void>;
  readonly log: Log;
}

/** Returns a migrated bucket, or null if there is none. */
export type BucketFinder = (name: string) => Promise<LiveBucketRecord | 'lost' | null>;

/** What replaces each name or prefix in LEGACY_NAMES. */
export const SYSTEM_NAMES = {
  keyring: names.KEYRING_NAME,
  authRequired: names.AUTH_REQUIRED_NAME,
  user: names.USER_PREFIX,
  accessKey: names.KEY_PREFIX,
  revokedSessions: names.REVOKED_SESSIONS_PREFIX,
  bucket: names.BUCKET_PREFIX,
} as const;
export type DocumentKind = keyof typeof SYSTEM_NAMES;

const MAX_CACHED_BUCKETS = 64;

export class DocumentMigration {
  readonly #deps: DocumentMigrationDeps;

  constructor(deps: DocumentMigrationDeps) {
    this.#deps = deps;
  }

  async migrate(kind: DocumentKind, legacyName: string): Promise<void> {
    const { store, log } = this.#deps;
    const id = legacyName.slice(LEGACY_NAMES[kind].length);
    const record = await store.readRecord(legacyName);
    const value = await readOrLost<object>(store, legacyName);
    if (record === null || value === null) return;
    if (value !== 'lost') {
      await this.#copy(kind, id, value, record);
      return await store.delete(legacyName);
    }
    log.error('A system record of release 0.2 is unreadable', { name: legacyName });
    await (kind === 'authRequired'
      ? this.#copy(kind, id, {}, record)
      : store.create(SYSTEM_NAMES[kind] + id, LOST_RECORD));
    // Only the successor can be discarded by an operator. Even a corrupt keyring may be the last way to the data.
    if (kind !== 'keyring') await store.delete(legacyName, true);
  }

  async #copy(kind: DocumentKind, id: string, value: object, record: LiveRecord): Promise<void> {
    const { store } = this.#deps;
    const name = SYSTEM_NAMES[kind] + id;
    // A salvage that finds no authentication record adds an empty one, below every real write.
    const isOutdated = ({ version }: LiveRecord): boolean => compareBallots(version, record.version) < 0;
    const create = (newName: string, document: object): Promise<void> =>
      store.upsert(newName, DOCUMENT_RECORD, isOutdated, Buffer.from(JSON.stringify(document)));
    switch (kind) {
      case 'keyring':
        await create(name, value);
        if (JSON.stringify(await store.readJson(name)) !== JSON.stringify(value))
          throw new DhtError('DHT_ERR_CONFLICT', 'The cluster already has another keyring. The old one has been kept.');
        return;
      case 'user':
        // A user without an explicit ID is identified by name in existing ACLs and policies.
        return await create(name, { id, ...value });
      case 'accessKey':
        await create(toEntryName(value as StoredKey), {});
        return await create(name, value);
      case 'bucket': {
        const bucket = decodeBucket(id, value, record.createdMs);
        if (bucket.encryption?.kind === 'sse-kms') await this.#registerDefaultKey(bucket.encryption.keyId);
        return await create(name, encodeBucketSettings(bucket));
      }
      case 'authRequired':
      case 'revokedSessions':
        return await create(name, value);
    }
  }

  /** A cluster without a secret could name a default key, although it could never encrypt anything with it. */
  async #registerDefaultKey(id: string): Promise<void> {
    await this.#deps.registerKmsKey(id).catch(async (error: unknown) => {
      const lacksSecret = error instanceof DhtError && error.code === 'DHT_ERR_SECRET_NEEDED';
      if (!lacksSecret || (await this.#deps.store.readRecord(names.KEYRING_NAME)) !== null) throw error;
    });
  }
}

/** Call the result only once the buckets have been migrated. */
export function createBucketFinder(store: MigrationStore): BucketFinder {
  const cache = new LRUCache<string, { readonly found: Awaited<ReturnType<BucketFinder>> }>({
    max: MAX_CACHED_BUCKETS,
  });
  return async (name) => {
    if (!isBucketName(name)) return null;
    const cached = cache.get(name) ?? { found: await readOrLost<LiveBucketRecord>(store, names.BUCKET_PREFIX + name) };
    cache.set(name, cached);
    return cached.found;
  };
}

async function readOrLost<T extends object>(store: MigrationStore, name: string): Promise<T | 'lost' | null> {
  return (await store.readJson(name).catch((error: unknown) => {
    if (isDataLost(error)) return 'lost';
    throw error;
  })) as T | 'lost' | null;
}
