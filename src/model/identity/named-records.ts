/** Stores the records of one kind, identity policies or groups, by name. */
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { Document, DocumentCondition, DocumentPage, Documents, NamePage } from '../documents/documents.ts';

/** Excludes "," and "/", which separate names in lists and paths. */
export const RECORD_NAME = /^[A-Za-z0-9][\w+=.@:-]{0,127}$/;

export interface NamedRecord {
  readonly name: string;
  /** Set when a declaration creates the record, and never changed afterward. */
  readonly managedBy?: 'declaration';
}

/** "create" fails if the record exists. */
export type SaveMode = 'create' | 'any';

export interface RecordKind {
  readonly prefix: string;
  /** In lower case, for error messages. */
  readonly label: string;
  readonly maxCount: number;
}

/** Every method bypasses caches and throws DhtError if no quorum is available. */
export class NamedRecords<T extends NamedRecord> {
  readonly #documents: Documents;
  readonly #kind: RecordKind;

  constructor(documents: Documents, kind: RecordKind) {
    this.#documents = documents;
    this.#kind = kind;
  }

  async read(name: string): Promise<T | null> {
    const document = RECORD_NAME.test(name) ? await this.#documents.read(this.#kind.prefix + name) : null;
    return document && (document.value as T);
  }

  list(page: NamePage): Promise<DocumentPage<T>> {
    return this.#documents.readPage(this.#kind.prefix, page, ({ value }) => value as T);
  }

  /** Creates the record from `defaults` and `fields`, or replaces `fields` in the existing one. */
  async save(fields: NamedRecord & Partial<T>, defaults: Omit<T, 'name'>, mode: SaveMode): Promise<T> {
    const { label } = this.#kind;
    const { name } = fields;
    if (!RECORD_NAME.test(name))
      throw new DhtError(
        'DHT_ERR_REQUEST_INVALID',
        `A ${label} name must have 1 to 128 characters: letters, digits and _ + = . @ : -.`,
      );
    const update = async (): Promise<T | null> =>
      mode === 'create' ? null : await this.update(name, (existing) => mergeRecord(label, existing, fields));
    // The second update applies if another request has just created the record.
    const saved = (await update()) ?? (await this.#insert({ ...defaults, ...fields } as T)) ?? (await update());
    if (saved === null) throw new DhtError('DHT_ERR_CONFLICT', `The ${label} ${name} already exists.`);
    return saved;
  }

  /** Returns null if the record does not exist. `change` may be called several times. */
  async update(name: string, change: (record: T) => T): Promise<T | null> {
    if (!RECORD_NAME.test(name)) return null;
    const apply = ({ value }: Document): T => change(value as T);
    return (await this.#documents.update(this.#kind.prefix + name, apply)) as T | null;
  }

  /** Returns false if the condition fails. */
  async remove(name: string, condition: DocumentCondition): Promise<boolean> {
    return !RECORD_NAME.test(name) || (await this.#documents.remove(this.#kind.prefix + name, condition));
  }

  async #insert(record: T): Promise<T | null> {
    const { prefix, label, maxCount } = this.#kind;
    const names = await this.#documents.listNames(prefix, { limit: maxCount });
    if (names.includes(record.name)) return null;
    if (names.length >= maxCount)
      throw new DhtError('DHT_ERR_CONFLICT', `Cannot create another ${label} (limit ${maxCount}).`);
    return (await this.#documents.write(prefix + record.name, record, { kind: 'absent' })) ? record : null;
  }
}

/** @throws DhtError DHT_ERR_CONFLICT if a declaration would take over a record that it did not create. */
export function mergeRecord<T extends NamedRecord>(label: string, existing: T, fields: Partial<T>): T {
  if (fields.managedBy !== undefined && existing.managedBy !== fields.managedBy)
    throw new DhtError('DHT_ERR_CONFLICT', `The ${label} ${existing.name} was not created by a declaration.`);
  return { ...existing, ...fields };
}

/**
 * Returns the sorted names after the change.
 *
 * @param label - In the plural.
 * @throws DhtError DHT_ERR_REQUEST_INVALID if there would be more than `limit`.
 */
export function changeNames(
  names: readonly string[],
  { add = [], remove = [] }: { readonly add?: readonly string[]; readonly remove?: readonly string[] },
  label: string,
  limit: number,
): readonly string[] {
  const changed = [...new Set([...names, ...add])].filter((name) => !remove.includes(name)).sort();
  if (changed.length > limit) throw new DhtError('DHT_ERR_REQUEST_INVALID', `Too many ${label} (limit ${limit}).`);
  return changed;
}

/** @throws DhtError DHT_ERR_CONFLICT, naming the first few of `holders`, unless there are none. */
export function rejectIfInUse(problem: string, holders: readonly string[]): void {
  const more = holders.length > 5 ? ` and ${holders.length - 5} more` : '';
  if (holders.length > 0)
    throw new DhtError('DHT_ERR_CONFLICT', `${problem}: ${holders.slice(0, 5).join(', ')}${more}.`);
}

/** For a write that other nodes or requests make too, so that losing the race is not an error. */
export async function ignoreConflict(write: Promise<unknown>): Promise<void> {
  try {
    await write;
  } catch (error) {
    if (!(error instanceof DhtError) || error.code !== 'DHT_ERR_CONFLICT') throw error;
  }
}
