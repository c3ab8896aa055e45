/**
 * The one-time migration of data written by release 0.2. Nothing outside this directory knows the old format, so it can
 * be deleted together with its one caller once no supported upgrade needs it.
 *
 * One node runs the phases below through quorum operations and checkpoints its progress in a system record. Every step
 * is idempotent, so any node can resume after a crash, and two nodes that briefly both run it do no harm. No node
 * serves clients until the record says that the migration is done. Source: protocol#migration.
 */
import pMap from 'p-map';
import { LRUCache } from 'lru-cache';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { SYSTEM_PREFIX } from '../../common/domain/partition.ts';
import type { Registers } from '../../common/domain/register-update.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { isBucketName } from '../buckets/bucket.ts';
import { DOCUMENT_RECORD, Documents } from '../documents/documents.ts';
import {
  AUTH_REQUIRED_NAME,
  BUCKET_PREFIX,
  KEY_PREFIX,
  KEYRING_NAME,
  REVOKED_SESSIONS_PREFIX,
  USER_PREFIX,
} from '../documents/reserved-names.ts';
import { toEntryName, type StoredKey } from '../identity/access-key-store.ts';
import type { NamedRecord } from '../records/scan.ts';
import { parsePartName } from '../uploads/upload-records.ts';
import {
  decodeBucket,
  formatMissingManifestName,
  LEGACY_KEY_END,
  LEGACY_NAMES,
  type LegacyManifest,
  type LiveBucketRecord,
} from './legacy-format.ts';
import { MigrationStore } from './migration-store.ts';
import { ObjectMigration } from './object-migration.ts';

export interface MigrationDeps {
  /** Must work while the node rejects clients. */
  readonly registers: Registers;
  /** Creates the named KMS key unless it exists. */
  readonly registerKmsKey: (id: string) => Promise<void>;
  /** Whether this node should do the work now: it owns the system records, which have all their replicas. */
  readonly isResponsible: () => boolean;
  /** Called with a description of the progress before each batch that this node converts. */
  readonly onProgress: (description: string) => void;
  readonly clock: Clock;
  readonly log: Log;
}

/** The stored progress. `after` is the name of the last register that the phase has converted. */
interface Progress {
  readonly phase: PhaseName | 'done';
  readonly after: string | null;
  readonly records: number;
}

/** In order. The keyring comes first, because anything that encrypts would otherwise create a new one. */
const PHASES = [
  'keyring',
  'authentication',
  'users',
  'access keys',
  'sessions',
  'buckets',
  'versions',
  'objects',
  'uploads',
  'parts',
  'manifests',
  'deleted users',
] as const;
type PhaseName = (typeof PHASES)[number];

interface Phase {
  readonly prefix: string;
  /** One name of each group is converted, which must cover the whole group. Defaults to the name itself. */
  readonly getGroup?: (name: string) => string;
  readonly convert: (register: NamedRecord) => Promise<void>;
}

const PROGRESS_NAME = `${SYSTEM_PREFIX}migration`;
const INITIAL_PROGRESS: Progress = { phase: PHASES[0], after: null, records: 0 };
/** Sorts after every reserved name and before every client's. */
const LAST_RESERVED_NAME = '\0\u{10ffff}';
const CHECKPOINT_RECORDS = 256;
const CONCURRENCY = 16;
const MAX_CACHED_BUCKETS = 64;

export class Migration {
  readonly #deps: MigrationDeps;
  readonly #store: MigrationStore;
  readonly #documents: Documents;
  readonly #objects: ObjectMigration;
  readonly #buckets = new LRUCache<string, { readonly record: LiveBucketRecord | null }>({ max: MAX_CACHED_BUCKETS });

  constructor(deps: MigrationDeps) {
    this.#deps = deps;
    this.#store = new MigrationStore(deps.registers, () => this.#checkPending());
    this.#documents = new Documents(deps.registers);
    this.#objects = new ObjectMigration({
      ...deps,
      store: this.#store,
      findBucket: (name) => this.#findBucket(name),
      checkKeysPending: () => this.#checkKeysPending(),
    });
  }

  /**
   * Does whatever this node can do now. Call it until it returns null.
   *
   * @returns A description of the progress, or null once the migration is done.
   * @throws DhtError if a quorum is unavailable. Calling it again resumes the migration.
   */
  async advance(): Promise<string | null> {
    let progress = await this.#readProgress();
    while (progress?.phase !== 'done' && this.#deps.isResponsible()) {
      this.#deps.onProgress(describeProgress(progress));
      if (progress === null)
        await this.#documents.write(PROGRESS_NAME, INITIAL_PROGRESS, { kind: 'absent' }, { freesSpace: true });
      else await this.#runBatch(progress.phase, progress);
      progress = await this.#readProgress();
    }
    return progress?.phase === 'done' ? null : describeProgress(progress);
  }

  async #readProgress(): Promise<Progress | null> {
    return ((await this.#documents.read(PROGRESS_NAME))?.value ?? null) as Progress | null;
  }

  async #checkPending(): Promise<void> {
    if ((await this.#readProgress())?.phase === 'done')
      throw new DhtError('DHT_ERR_CONFLICT', 'Another node has finished the migration.');
  }

  async #checkKeysPending(): Promise<void> {
    const phase = (await this.#readProgress())?.phase;
    if (phase !== 'versions' && phase !== 'objects')
      throw new DhtError('DHT_ERR_CONFLICT', 'Another node has migrated the objects.');
  }

  /** Converts the next registers of a phase and checkpoints the progress. */
  async #runBatch(name: PhaseName, progress: Progress): Promise<void> {
    const { prefix, getGroup = (registerName) => registerName, convert } = this.#getPhase(name);
    const groups = new Map<string, NamedRecord>();
    let last: string | null = null;
    let count = 0;
    for await (const register of this.#store.scan(
      prefix,
      progress.after ?? (prefix === '' ? LAST_RESERVED_NAME : null),
    )) {
      groups.set(getGroup(register.name), register);
      last = register.name;
      if (++count === CHECKPOINT_RECORDS) break;
    }
    // Wait for every conversion, so that a retry never overlaps with this attempt.
    await pMap(groups.values(), convert, { concurrency: CONCURRENCY, stopOnError: false }).catch((error: unknown) => {
      throw (error as AggregateError).errors[0];
    });
    const records = progress.records + count;
    const next: Progress =
      count === CHECKPOINT_RECORDS
        ? { phase: name, after: last, records }
        : { phase: PHASES[PHASES.indexOf(name) + 1] ?? 'done', after: null, records };
    const isUnchanged = (value: unknown): boolean => JSON.stringify(value) === JSON.stringify(progress);
    await this.#documents.update(PROGRESS_NAME, ({ value }) => (isUnchanged(value) ? next : null));
    if (count > 0) this.#deps.log.info('Migrating the data of release 0.2', { phase: name, records });
  }

  #getPhase(name: PhaseName): Phase {
    const store = this.#store;
    const objects = this.#objects;
    const getKey = (rowName: string): string =>
      rowName.slice(LEGACY_NAMES.version.length, rowName.lastIndexOf(LEGACY_KEY_END));
    const remove = (register: NamedRecord): Promise<void> => store.delete(register.name);
    switch (name) {
      case 'keyring':
        return this.#moveDocuments(LEGACY_NAMES.keyring, (_, value) => this.#createKeyring(value));
      case 'authentication':
        return this.#moveDocuments(LEGACY_NAMES.authRequired, (_, value) => this.#create(AUTH_REQUIRED_NAME, value));
      case 'users':
        // A user without an explicit ID is identified by name in existing ACLs and policies.
        return this.#moveDocuments(LEGACY_NAMES.user, (id, value) => this.#create(USER_PREFIX + id, { id, ...value }));
      case 'access keys':
        return this.#moveDocuments(LEGACY_NAMES.accessKey, async (_, value) => {
          await this.#create(toEntryName(value as StoredKey), {});
          await this.#create(KEY_PREFIX + (value as StoredKey).id, value);
        });
      case 'sessions':
        return this.#moveDocuments(LEGACY_NAMES.revokedSessions, (id, value) =>
          this.#create(REVOKED_SESSIONS_PREFIX + id, value),
        );
      case 'buckets':
        return this.#moveDocuments(LEGACY_NAMES.bucket, async (id, value, { record }) => {
          const bucket = decodeBucket(id, value, record.createdMs);
          if (bucket.encryption?.kind === 'sse-kms') await this.#registerDefaultKey(bucket.encryption.keyId);
          await this.#create(BUCKET_PREFIX + id, bucket);
        });
      case 'versions':
        return {
          prefix: LEGACY_NAMES.version,
          getGroup: getKey,
          convert: (row) => objects.migrateKey(getKey(row.name), true),
        };
      case 'objects':
        return {
          prefix: '',
          convert: async (head) => {
            if (head.record.value === undefined) await objects.migrateKey(head.name, false);
          },
        };
      case 'uploads':
        return { prefix: LEGACY_NAMES.upload, convert: (upload) => objects.migrateUpload(upload.name) };
      case 'parts':
        return {
          prefix: LEGACY_NAMES.part,
          getGroup: getPartUploadId,
          convert: (part) => this.#deleteUnusedParts(getPartUploadId(part.name)),
        };
      case 'manifests':
        return { prefix: LEGACY_NAMES.manifest, convert: remove };
      case 'deleted users':
        return { prefix: LEGACY_NAMES.deletedUser, convert: remove };
    }
  }

  /** Returns a phase that copies each document under a prefix and then deletes it. `id` is the rest of its name. */
  #moveDocuments(prefix: string, copy: (id: string, value: object, register: NamedRecord) => Promise<void>): Phase {
    const convert = async (register: NamedRecord): Promise<void> => {
      const value = await this.#store.readJson(register.name);
      if (value === null) return;
      await copy(register.name.slice(prefix.length), value as object, register);
      await this.#store.delete(register.name);
    };
    return { prefix, convert };
  }

  #create(name: string, value: object): Promise<void> {
    return this.#store.create(name, DOCUMENT_RECORD, Buffer.from(JSON.stringify(value)));
  }

  /** A cluster without a secret could name a default key, although it could never encrypt anything with it. */
  async #registerDefaultKey(id: string): Promise<void> {
    await this.#deps.registerKmsKey(id).catch(async (error: unknown) => {
      const lacksSecret = error instanceof DhtError && error.code === 'DHT_ERR_SECRET_NEEDED';
      if (!lacksSecret || (await this.#store.read(KEYRING_NAME)) !== null) throw error;
    });
  }

  async #createKeyring(keyring: object): Promise<void> {
    await this.#create(KEYRING_NAME, keyring);
    if (JSON.stringify(await this.#store.readJson(KEYRING_NAME)) !== JSON.stringify(keyring))
      throw new DhtError('DHT_ERR_CONFLICT', 'The cluster already has another keyring. The old one has been kept.');
  }

  async #deleteUnusedParts(uploadId: string): Promise<void> {
    if ((await this.#store.read(formatMissingManifestName(uploadId))) !== null) return;
    const manifest = (await this.#store.readJson(LEGACY_NAMES.manifest + uploadId)) as LegacyManifest | null;
    const isAttached = manifest !== null && (await this.#objects.isAttached(manifest, uploadId));
    // The next phase deletes the old manifests. If another node has reached it, a missing manifest proves nothing.
    if ((await this.#readProgress())?.phase !== 'parts') return;
    const used = new Set(isAttached ? manifest.parts.map(({ unique }) => unique) : []);
    for await (const { name } of this.#store.scan(`${LEGACY_NAMES.part}${uploadId}/`))
      if (!used.has(parsePartName(name).unique)) await this.#store.delete(name);
  }

  async #findBucket(name: string): Promise<LiveBucketRecord | null> {
    if (!isBucketName(name)) return null;
    const cached = this.#buckets.get(name) ?? {
      record: (await this.#store.readJson(BUCKET_PREFIX + name)) as LiveBucketRecord | null,
    };
    this.#buckets.set(name, cached);
    return cached.record;
  }
}

function describeProgress(progress: Progress | null): string {
  return progress === null
    ? 'waiting for a stable cluster layout'
    : `${progress.phase}, ${progress.records} records so far`;
}

function getPartUploadId(partName: string): string {
  return partName.slice(LEGACY_NAMES.part.length).split('/')[0] ?? '';
}
