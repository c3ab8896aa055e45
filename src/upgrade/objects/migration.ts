/**
 * The one-time migration of the legacy object model (directory formats 1 and 2).
 *
 * One node runs the phases below through quorum operations and checkpoints its progress in a system record. Every step
 * is idempotent, so any node can resume after a crash, and two nodes that briefly both run it do no harm. No node
 * serves clients until the record says that the migration is done. The record is a stored format: a migration that an
 * older release began is resumed too. Source: protocol#data-of-release-02.
 */
import pMap from 'p-map';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { isLostRecord } from '../../common/domain/registers/lost-record.ts';
import { SYSTEM_PREFIX } from '../../common/domain/registers/partition.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { Log } from '../../common/ports/log.ts';
import { DOCUMENT_RECORD, Documents } from '../../documents/documents.ts';
import { isUnconverted } from '../../model/records/legacy/unconverted-record.ts';
import type { ScannedRecord } from '../../model/records/scan.ts';
import { parsePartName } from '../../model/uploads/upload-records.ts';
import { getPartUploadId, LEGACY_NAMES } from '../directory/legacy-names.ts';
import { createBucketFinder, DocumentMigration, type DocumentKind } from './document-migration.ts';
import { formatPartGuardName, getPartPrefix, getVersionKey } from './legacy-format.ts';
import { isUnreadable, MigrationStore } from './migration-store.ts';
import { ObjectMigration } from './object-migration.ts';

export interface MigrationDeps {
  /** Must work while the node rejects clients. */
  readonly registers: Registers;
  /** Creates the named KMS key unless it exists. */
  readonly registerKmsKey: (id: string) => Promise<void>;
  /** Whether a salvage, recovery or restore may have dropped records. No part then counts as unused. */
  readonly mayLackRecords: () => boolean;
  /** Whether this node should do the work now. */
  readonly isResponsible: () => boolean;
  /** Called with a description of the progress before each batch that this node converts. */
  readonly onProgress: (description: string) => void;
  readonly log: Log;
}

/** The stored progress. `after` is the name of the last register that the phase has converted. */
interface Progress {
  readonly phase: PhaseName | 'done';
  readonly after: string | null;
  readonly records: number;
  /** Set if the migration has started again, so that the manifests that name the used parts may be gone. */
  readonly keepsParts?: true;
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
  readonly convert: (register: ScannedRecord) => Promise<void>;
}

const PROGRESS_NAME = `${SYSTEM_PREFIX}migration`;
const INITIAL_PROGRESS: Progress = { phase: PHASES[0], after: null, records: 0 };
/** Sorts after the rows and system records, and before every name of the old object model. */
const LAST_SYSTEM_NAME = `${SYSTEM_PREFIX}\u{10ffff}`;
/** Sorts after every reserved name and before every client's. */
const LAST_RESERVED_NAME = '\0\u{10ffff}';
const CHECKPOINT_RECORDS = 256;
const CONCURRENCY = 16;

export class Migration {
  readonly #deps: MigrationDeps;
  readonly #store: MigrationStore;
  readonly #documents: Documents;
  readonly #objects: ObjectMigration;
  readonly #settings: DocumentMigration;

  constructor(deps: MigrationDeps) {
    this.#deps = deps;
    this.#store = new MigrationStore(deps.registers, () => this.#checkPending());
    this.#documents = new Documents(deps.registers);
    this.#settings = new DocumentMigration({ ...deps, store: this.#store });
    this.#objects = new ObjectMigration({
      ...deps,
      store: this.#store,
      findBucket: createBucketFinder(this.#store),
      copiesBodies: true,
      checkKeysPending: () => this.#checkKeysPending(),
    });
  }

  /**
   * Does whatever this node can do now. Call it until it returns null.
   *
   * @returns A description of the progress, or null once the migration is done.
   * @throws DhtError if a quorum is unavailable or a volume is full. Calling it again resumes the migration.
   */
  async advance(): Promise<string | null> {
    if (this.#deps.isResponsible()) await this.#restartIfLost();
    let progress = await this.#readProgress();
    while (progress?.phase !== 'done' && this.#deps.isResponsible()) {
      await (progress === null ? this.#begin() : this.#runBatch(progress.phase, progress));
      progress = await this.#readProgress();
    }
    return progress?.phase === 'done' ? null : describeProgress(progress);
  }

  /** Whether the cluster has old records, or has begun to migrate them. Writes nothing. @throws DhtError */
  async isRequired(): Promise<boolean> {
    // Until the progress record exists, which is therefore read last, all of these records have the same model.
    for await (const { record } of this.#store.scan('', LAST_SYSTEM_NAME)) {
      if (isUnconverted(record)) return true;
      if (!isLostRecord(record)) break;
    }
    return (await this.#store.readRecord(PROGRESS_NAME)) !== null;
  }

  async #restartIfLost(): Promise<void> {
    const record = await this.#store.readRecord(PROGRESS_NAME);
    if (record === null || !(await this.#readProgress().then(() => false, isUnreadable))) return;
    this.#deps.log.warn('The progress of the migration is lost; starting again, and keeping all parts');
    const progress: Progress = { ...INITIAL_PROGRESS, keepsParts: true };
    await this.#store.replace(PROGRESS_NAME, record, DOCUMENT_RECORD, Buffer.from(JSON.stringify(progress)));
  }

  async #begin(): Promise<void> {
    await this.#documents.write(PROGRESS_NAME, INITIAL_PROGRESS, { kind: 'absent' }, { freesSpace: true });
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
    this.#deps.onProgress(describeProgress(progress));
    const { prefix, getGroup = (registerName) => registerName, convert } = this.#getPhase(name);
    const groups = new Map<string, ScannedRecord>();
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
        ? { ...progress, after: last, records }
        : { ...progress, phase: PHASES[PHASES.indexOf(name) + 1] ?? 'done', after: null, records };
    const isUnchanged = (value: unknown): boolean => JSON.stringify(value) === JSON.stringify(progress);
    await this.#documents.update(PROGRESS_NAME, ({ value }) => (isUnchanged(value) ? next : null));
    if (count > 0) this.#deps.log.info('Migrating the objects of release 0.1 or 0.2', { phase: name, records });
  }

  #getPhase(name: PhaseName): Phase {
    const store = this.#store;
    const objects = this.#objects;
    const move = (kind: DocumentKind): Phase => ({
      prefix: LEGACY_NAMES[kind],
      convert: (document) => this.#settings.migrate(kind, document.name),
    });
    const remove = (register: ScannedRecord): Promise<void> => store.delete(register.name);
    switch (name) {
      case 'keyring':
        return move('keyring');
      case 'authentication':
        return move('authRequired');
      case 'users':
        return move('user');
      case 'access keys':
        return move('accessKey');
      case 'sessions':
        return move('revokedSessions');
      case 'buckets':
        return move('bucket');
      case 'versions':
        return {
          prefix: LEGACY_NAMES.version,
          getGroup: getVersionKey,
          convert: (row) => objects.migrateKey(getVersionKey(row.name), true),
        };
      case 'objects':
        return {
          prefix: '',
          convert: async (head) => {
            if (isUnconverted(head.record) || isLostRecord(head.record)) await objects.migrateKey(head.name, false);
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

  async #deleteUnusedParts(uploadId: string): Promise<void> {
    if (this.#deps.mayLackRecords()) return;
    const manifest = await this.#objects.readManifest(uploadId);
    for (const guard of [formatPartGuardName(uploadId), formatPartGuardName()])
      if ((await this.#store.readRecord(guard)) !== null) return;
    const isAttached = manifest !== null && (await this.#objects.isAttached(manifest, uploadId));
    // The next phase deletes the old manifests. If another node has reached it, a missing manifest proves nothing.
    const progress = await this.#readProgress();
    if (progress?.phase !== 'parts' || progress.keepsParts === true) return;
    const used = new Set(isAttached ? manifest.parts.map(({ unique }) => unique) : []);
    for await (const { name } of this.#store.scan(getPartPrefix(uploadId)))
      if (!used.has(parsePartName(name).unique)) await this.#store.delete(name);
  }
}

function describeProgress(progress: Progress | null): string {
  if (progress === null) return 'waiting for another node to begin';
  return `${progress.phase}, ${progress.records} records so far`;
}
