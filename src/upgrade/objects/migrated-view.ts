/**
 * Presents the read-only registers of the legacy object model as if they had been migrated, for `dht export`. The first
 * access to a key, a bucket or the keyring runs its migration on an overlay, so memory does not grow with the data.
 */
import { LRUCache } from 'lru-cache';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { ZERO_BALLOT } from '../../common/domain/registers/ballot.ts';
import type { GetOutcome, GetRequest } from '../../common/domain/registers/object-operation.ts';
import type { ListedObject, ListOutcome, ListRequest } from '../../common/domain/registers/object-operation.ts';
import { findPartitionKey } from '../../common/domain/registers/partition.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import { isReservedName } from '../../common/domain/registers/reserved-name.ts';
import type { Log } from '../../common/ports/log.ts';
import { scanSizes } from '../../model/records/scan.ts';
import { LEGACY_NAMES } from '../directory/legacy-names.ts';
import { createBucketFinder, DocumentMigration, SYSTEM_NAMES, type BucketFinder } from './document-migration.ts';
import { getVersionKey, isDeleteMarker } from './legacy-format.ts';
import { isUnreadable, MigrationStore } from './migration-store.ts';
import { ObjectMigration } from './object-migration.ts';
import { Overlay } from './overlay.ts';

const MAX_OVERLAYS = 64;

const doNothing = (): Promise<void> => Promise.resolve();

/** Supports the reads of an export: it lists only keys and their rows, and shows no users or open uploads. */
export function createMigratedView(base: Registers, log: Log): Registers {
  const view = new MigratedView(base, log);
  return { ...base, get: (request) => view.get(request), list: (request) => view.list(request) };
}

class MigratedView {
  readonly #base: Registers;
  readonly #log: Log;
  readonly #findBucket: BucketFinder;
  /** By the name of the head or system record. */
  readonly #overlays = new LRUCache<string, Promise<Overlay>>({
    max: MAX_OVERLAYS,
    memoMethod: (name) => this.#migrate(name),
  });

  constructor(base: Registers, log: Log) {
    this.#base = base;
    this.#log = log;
    const find = createBucketFinder(new MigrationStore({ ...base, get: (request) => this.get(request) }, doNothing));
    this.#findBucket = (name) =>
      find(name).catch((error: Error) => (isUnreadable(error) ? 'lost' : Promise.reject(error)));
  }

  async get(request: GetRequest): Promise<GetOutcome> {
    try {
      return await (await this.#overlays.memo(findPartitionKey(request.name) ?? request.name)).get(request);
    } catch (error) {
      if (!(error instanceof DhtError)) throw error;
      return { kind: 'unavailable', code: error.code, detail: error.message };
    }
  }

  async list(request: ListRequest): Promise<ListOutcome> {
    const key = findPartitionKey(request.prefix);
    if (key !== null) return await (await this.#overlays.memo(key)).list(request);
    const page = await this.#base.list({ ...request, records: 'all', includesCorrupt: true });
    if (page.kind === 'failed' || isReservedName(request.prefix)) return page;
    const objects = page.cursor === null ? [...page.objects, ...(await this.#listHeadless(request))] : page.objects;
    const isListed = ({ record }: ListedObject): boolean =>
      request.includesHidden === true || !record || !(record.isHidden === true || isDeleteMarker(record));
    return { ...page, objects: objects.filter(isListed) };
  }

  /** Lists the keys of which a crash has left only noncurrent versions. They are few, and follow all other keys. */
  async #listHeadless({ prefix }: ListRequest): Promise<ListedObject[]> {
    const objects: ListedObject[] = [];
    let previous = '';
    for await (const row of scanSizes(this.#base, LEGACY_NAMES.version + prefix)) {
      const request = { name: getVersionKey(row.name), wantBody: false };
      if (request.name === previous) continue;
      previous = request.name;
      const head = (await this.#base.get(request)).kind === 'absent' ? await this.get(request) : null;
      const record = head?.kind === 'found' ? { record: head.record } : {};
      if (head !== null && head.kind !== 'absent')
        objects.push({ ...row, name: request.name, version: ZERO_BALLOT, ...record });
    }
    return objects;
  }

  async #migrate(name: string): Promise<Overlay> {
    const overlay = new Overlay(this.#base);
    const deps = { store: new MigrationStore(overlay, doNothing), registerKmsKey: doNothing, log: this.#log };
    const kind = (['keyring', 'bucket'] as const).find((it) => name.startsWith(SYSTEM_NAMES[it]));
    if (kind !== undefined)
      await new DocumentMigration(deps).migrate(kind, LEGACY_NAMES[kind] + name.slice(SYSTEM_NAMES[kind].length));
    else if (!isReservedName(name)) {
      const options = { findBucket: this.#findBucket, copiesBodies: false, checkKeysPending: doNothing };
      await new ObjectMigration({ ...deps, ...options }).migrateKey(name, true);
    }
    return overlay;
  }
}
