/** Stores the system records of one kind by name. collections.ts defines the kinds. */
import pMap from 'p-map';
import type * as z from 'zod';
import { DhtError } from '../common/domain/errors/error-catalog.ts';
import { abbreviateList } from '../common/domain/formatting/list-text.ts';
import { ignoreLost } from '../common/domain/registers/lost-record.ts';
import { throwIfDisconnected, type IsClientWaiting } from '../common/domain/registers/object-operation.ts';
import type { Clock } from '../common/ports/clock.ts';
import { DocumentCache, THROTTLED_SETTINGS_CACHE } from './document-cache.ts';
import {
  ifUnchanged,
  type Document,
  type DocumentCondition,
  type DocumentPage,
  type Documents,
  type NamePage,
} from './documents.ts';
import { toCollectionPrefix, toRevocation } from './reserved-names.ts';

export interface NamedRecord {
  readonly name: string;
  /** Set when a declaration creates the record, and never changed afterward. */
  readonly managedBy?: 'declaration';
}

/** "create" fails if the record exists. */
export type SaveMode = 'create' | 'any';

/** A kind of document that can refer to the records of a collection. */
export interface Referrer {
  readonly prefix: string;
  /** Precedes the document's name in errors. Needed only to tell several referrers apart. */
  readonly label?: string;
  /** Returns the names of the records that a stored document refers to. */
  readonly getNames: (value: object) => readonly string[] | undefined;
}

export interface CollectionDefinition<T extends NamedRecord, Field = keyof T> {
  /** Singular and in lower case. Stored names and encryption contexts depend on it. */
  readonly kind: string;
  /** `rule` describes the pattern in errors. */
  readonly names: { readonly pattern: RegExp; readonly rule: string };
  /** A record with its secret in plaintext. Validates configuration files. */
  readonly schema: z.ZodType<T>;
  readonly maxCount: number;
  /** A string or null that the keyring encrypts. It decrypts only while the `boundTo` fields are unchanged. */
  readonly secret?: { readonly field: Field; readonly boundTo: readonly Field[] };
  /** What prevents a deletion. The error is "The KIND NAME PROBLEM: REFERRERS." */
  readonly references?: { readonly problem: string; readonly from: readonly Referrer[] };
  /** A deletion leaves a revocation record, so that an import does not bring the record back. */
  readonly staysDeleted?: true;
  readonly cachesAbsence?: true;
  /** Whether a stored record only stands in for a missing one, so that an import may replace it. */
  isPlaceholder?(record: T): boolean;
}

export interface CollectionDeps {
  readonly documents: Documents;
  readonly clock: Clock;
  readonly keyring: {
    encrypt(text: string, context: string): Promise<string>;
    decrypt(ciphertext: string, context: string): Promise<string>;
  };
}

export interface DeleteOptions {
  /** Runs the checks and deletes nothing. */
  readonly dryRun?: boolean | undefined;
  readonly condition?: DocumentCondition;
}

const READ_CONCURRENCY = 16;

/**
 * Takes records with their secret in plaintext, and returns them with it encrypted; see `decrypt`. Only `getCached`
 * uses the cache. Every method throws DhtError if no quorum is available.
 */
export class Collection<T extends NamedRecord> {
  readonly kind: string;
  readonly #definition: CollectionDefinition<T, PropertyKey>;
  readonly #deps: CollectionDeps;
  readonly #prefix: string;
  readonly #cache: DocumentCache<T | 'absent'>;

  constructor(definition: CollectionDefinition<T, PropertyKey>, deps: CollectionDeps) {
    this.kind = definition.kind;
    this.#definition = definition;
    this.#deps = deps;
    this.#prefix = toCollectionPrefix(definition.kind);
    this.#cache = new DocumentCache<T | 'absent'>(deps.documents, deps.clock, ({ value }) => value as T, {
      ...THROTTLED_SETTINGS_CACHE,
      ...(definition.cachesAbsence && { absentValue: 'absent' }),
    });
  }

  /** Returns the record as of at most five seconds ago. It is the same object until the cache reads it again. */
  async getCached(name: string): Promise<T | null> {
    const record = this.#isName(name) ? await this.#cache.get(this.#prefix + name) : null;
    return record === 'absent' ? null : record;
  }

  /** Like `read`, but also refreshes the cache. */
  reload(name: string): Promise<T | null> {
    this.#cache.invalidate(this.#prefix + name);
    return this.getCached(name);
  }

  async read(name: string): Promise<T | null> {
    const document = this.#isName(name) ? await this.#deps.documents.read(this.#prefix + name) : null;
    return document && (document.value as T);
  }

  /** Like `read`. @throws DhtError DHT_ERR_NOT_FOUND */
  async require(name: string): Promise<T> {
    return (await this.read(name)) ?? this.#throwNotFound(name);
  }

  /** @throws DhtError DHT_ERR_NOT_FOUND unless every record exists. */
  async requireAll(names: readonly string[]): Promise<void> {
    for (const name of names) await this.require(name);
  }

  /** Lists the stored records in name order. */
  list(page: NamePage = {}): Promise<DocumentPage<T>> {
    return this.#deps.documents.readPage(this.#prefix, page, ({ value }) => value as T);
  }

  listNames(): Promise<readonly string[]> {
    return this.#deps.documents.listNames(this.#prefix);
  }

  /** Returns the record with its secret in plaintext. */
  decrypt(record: T): Promise<T> {
    return this.#mapSecret(record, 'decrypt');
  }

  /** @throws DhtError DHT_ERR_REQUEST_INVALID */
  requireValidName(name: string): void {
    if (!this.#isName(name))
      throw new DhtError('DHT_ERR_REQUEST_INVALID', `A ${this.kind} name must have ${this.#definition.names.rule}.`);
  }

  /**
   * Creates a record, or replaces the given fields of the existing one unless `mode` is "create".
   *
   * @param defaults - Fields that only a new record gets.
   * @throws DhtError DHT_ERR_REQUEST_INVALID for an invalid name. DHT_ERR_CONFLICT if the name is taken, if the
   *   collection is full, or if `managedBy` is given and the existing record does not have it.
   */
  async put<Default extends keyof T = never>(
    record: NamedRecord & Omit<T, Default> & Partial<T>,
    mode: SaveMode,
    defaults?: Pick<T, Default>,
  ): Promise<T> {
    const { name } = record;
    this.requireValidName(name);
    const fields = await this.#mapSecret(record, 'encrypt');
    const update = async (): Promise<T | null> =>
      mode === 'create' ? null : await this.#update(name, (existing) => mergeRecord(this.kind, existing, fields));
    // The second update applies if another request has just created the record.
    const saved = (await update()) ?? (await this.#insert({ ...defaults, ...fields } as T)) ?? (await update());
    if (saved === null) throw new DhtError('DHT_ERR_CONFLICT', `The ${this.kind} ${name} already exists.`);
    return saved;
  }

  /**
   * Changes a record atomically.
   *
   * @param change - May be called several times. It must keep the secret and the fields that it is bound to.
   * @throws DhtError DHT_ERR_NOT_FOUND
   */
  async modify(name: string, change: (record: T) => T): Promise<T> {
    return (this.#isName(name) ? await this.#update(name, change) : null) ?? this.#throwNotFound(name);
  }

  /** Stores a record that has passed the schema, regardless of `maxCount`. Returns false if the name is taken. */
  async import(record: T): Promise<boolean> {
    const { documents } = this.#deps;
    const stored = await this.#mapSecret(record, 'encrypt');
    if (await this.#writeIfAbsent(stored)) return true;
    const existing = await documents.read(this.#prefix + record.name);
    if (existing === null || !this.isPlaceholder(existing.value as T)) return false;
    return await documents.write(this.#prefix + record.name, stored, ifUnchanged(existing));
  }

  /** @see CollectionDefinition.isPlaceholder */
  isPlaceholder(record: T): boolean {
    return this.#definition.isPlaceholder?.(record) === true;
  }

  /**
   * Deleting a missing record succeeds.
   *
   * @returns False if the condition fails.
   * @throws DhtError DHT_ERR_CONFLICT if anything refers to the record.
   */
  async delete(name: string, { dryRun = false, condition = { kind: 'none' } }: DeleteOptions = {}): Promise<boolean> {
    const { documents } = this.#deps;
    const { kind, references, staysDeleted } = this.#definition;
    if (references) rejectIfInUse(`The ${kind} ${name} ${references.problem}`, await this.findReferences(name));
    if (dryRun || !this.#isName(name)) return true;
    if (staysDeleted) {
      if ((await this.read(name)) === null) {
        // An earlier or concurrent request may have deleted the record, and not have reached every node.
        await documents.invalidate(this.#prefix + name);
        return condition.kind !== 'version';
      }
      // Written first, so that an import that finds no record cannot miss the revocation.
      await documents.write(toRevocation(kind, name), {}, { kind: 'absent' }, { freesSpace: true });
    }
    return await documents.remove(this.#prefix + name, condition);
  }

  /** Whether a record of this name has ever been deleted. Always false without `staysDeleted`. */
  async isRevoked(name: string): Promise<boolean> {
    return (await this.#deps.documents.read(toRevocation(this.kind, name))) !== null;
  }

  /** Returns the names of the documents that refer to a record. Reads every document that could. */
  async findReferences(name: string, isClientWaiting?: IsClientWaiting): Promise<readonly string[]> {
    return (await this.listReferences(isClientWaiting)).get(name) ?? [];
  }

  /** Returns the result of `findReferences` for each name that is referred to. */
  async listReferences(isClientWaiting?: IsClientWaiting): Promise<ReadonlyMap<string, readonly string[]>> {
    const { documents } = this.#deps;
    const references = new Map<string, string[]>();
    for (const { prefix, label, getNames } of this.#definition.references?.from ?? []) {
      const read = async (referrer: string): Promise<readonly [string, ReadonlySet<string>]> => {
        throwIfDisconnected(isClientWaiting);
        // If a lost referrer returns, a policy or group that it misses denies everything.
        const document = await documents.read(prefix + referrer).catch(ignoreLost);
        return [label ? `${label} ${referrer}` : referrer, new Set(document && getNames(document.value as object))];
      };
      const referrers = await pMap(await documents.listNames(prefix), read, { concurrency: READ_CONCURRENCY });
      for (const [referrer, names] of referrers)
        for (const name of names) {
          if (!references.has(name)) references.set(name, []);
          references.get(name)?.push(referrer);
        }
    }
    return references;
  }

  #isName(name: string): boolean {
    return this.#definition.names.pattern.test(name);
  }

  async #mapSecret<Fields extends object>(record: Fields, direction: 'encrypt' | 'decrypt'): Promise<Fields> {
    const { secret } = this.#definition;
    const fields = record as Readonly<Record<PropertyKey, unknown>>;
    const text = secret && fields[secret.field];
    if (secret === undefined || typeof text !== 'string') return record;
    const context = [`\0${this.kind}`, ...secret.boundTo.map((field) => fields[field])].join('/');
    return { ...record, [secret.field]: await this.#deps.keyring[direction](text, context) };
  }

  async #update(name: string, change: (record: T) => T): Promise<T | null> {
    const apply = ({ value }: Document): T => change(value as T);
    return (await this.#deps.documents.update(this.#prefix + name, apply)) as T | null;
  }

  async #insert(record: T): Promise<T | null> {
    const { kind, maxCount } = this.#definition;
    const names = await this.#deps.documents.listNames(this.#prefix, { limit: maxCount });
    if (names.includes(record.name)) return null;
    if (names.length >= maxCount)
      throw new DhtError('DHT_ERR_CONFLICT', `Cannot create another ${kind} (limit ${maxCount}).`);
    return (await this.#writeIfAbsent(record)) ? record : null;
  }

  #writeIfAbsent(record: T): Promise<boolean> {
    return this.#deps.documents.write(this.#prefix + record.name, record, { kind: 'absent' });
  }

  #throwNotFound(name: string): never {
    const label = this.kind.charAt(0).toUpperCase() + this.kind.slice(1);
    throw new DhtError('DHT_ERR_NOT_FOUND', `${label} ${name} does not exist.`);
  }
}

/** @throws DhtError DHT_ERR_CONFLICT if a declaration would take over a record that it did not create. */
export function mergeRecord<T extends NamedRecord>(label: string, existing: T, fields: Partial<T>): T {
  if (fields.managedBy !== undefined && existing.managedBy !== fields.managedBy)
    throw new DhtError('DHT_ERR_CONFLICT', `The ${label} ${existing.name} was not created by a declaration.`);
  return { ...existing, ...fields };
}

/** @throws DhtError DHT_ERR_CONFLICT, naming the first few of `holders`, unless there are none. */
export function rejectIfInUse(problem: string, holders: readonly string[]): void {
  if (holders.length > 0) throw new DhtError('DHT_ERR_CONFLICT', `${problem}: ${abbreviateList(holders, 5)}.`);
}

/** For a write that other nodes or requests make too, so that losing the race is not an error. */
export async function ignoreConflict(write: Promise<unknown>): Promise<void> {
  try {
    await write;
  } catch (error) {
    if (!(error instanceof DhtError) || error.code !== 'DHT_ERR_CONFLICT') throw error;
  }
}
