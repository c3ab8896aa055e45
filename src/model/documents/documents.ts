/**
 * Small JSON documents, such as bucket settings and user permissions. Each is stored as an object under a reserved
 * name, so updates are atomic and reads are linearizable.
 */
import type { Ballot } from '../../common/domain/ballot.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { MAX_LIST_PAGE_SIZE } from '../../common/domain/limits.ts';
import type { ObjectService, WriteCondition } from '../../common/domain/object-operation.ts';

export interface Document {
  readonly value: unknown;
  /** The Paxos ballot of the last write, used for compare-and-swap. */
  readonly version: Ballot;
  readonly createdMs: number;
  /** Length of the stored JSON. */
  readonly byteCount: number;
}

export type DocumentObjects = Pick<ObjectService, 'get' | 'put' | 'delete' | 'list'>;

const JSON_TYPE = 'application/json';
/** Maximum attempts of one compare-and-swap update. */
const MAX_UPDATE_ATTEMPTS = 16;

export class Documents {
  readonly #objects: DocumentObjects;

  constructor(objects: DocumentObjects) {
    this.#objects = objects;
  }

  /**
   * Returns the document, or null if it does not exist.
   *
   * @throws DhtError if no quorum is available.
   */
  async read(name: string): Promise<Document | null> {
    const found = await this.#objects.get({ name, consistency: 'linearizable', wantBody: true });
    if (found.kind === 'absent') return null;
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    const { version, createdMs } = found.record;
    const body = found.body ?? Buffer.alloc(0);
    return { value: JSON.parse(body.toString('utf8')) as unknown, version, createdMs, byteCount: body.length };
  }

  /**
   * Writes the document. Returns false, without writing, if the condition fails.
   *
   * @throws DhtError
   */
  async write(name: string, value: unknown, condition: WriteCondition): Promise<boolean> {
    const outcome = await this.#objects.put({
      name,
      body: Buffer.from(JSON.stringify(value)),
      contentType: JSON_TYPE,
      meta: [],
      condition,
      opId: null,
    });
    if (outcome.kind === 'stored') return true;
    if (outcome.kind === 'precondition-failed') return false;
    throw new DhtError(outcome.code, outcome.detail);
  }

  /**
   * Updates a document with a compare-and-swap loop.
   *
   * @param change - Returns the new value, or null to keep the current one. May be called several times.
   * @returns The resulting value, or null if the document does not exist.
   */
  async update<T>(name: string, change: (document: Document) => T | null): Promise<unknown> {
    for (let i = 0; i < MAX_UPDATE_ATTEMPTS; i++) {
      const document = await this.read(name);
      if (document === null) return null;
      const newValue = change(document);
      if (newValue === null) return document.value;
      if (await this.write(name, newValue, { kind: 'version', versions: [document.version] })) return newValue;
    }
    throw new DhtError('DHT_ERR_OVERLOADED', 'Too many concurrent updates to the same settings.');
  }

  /** Deletes the document. Returns false if the condition fails. */
  async remove(name: string, condition: WriteCondition): Promise<boolean> {
    const outcome = await this.#objects.delete({ name, condition, opId: null });
    if (outcome.kind === 'deleted') return true;
    if (outcome.kind === 'precondition-failed') return false;
    throw new DhtError(outcome.code, outcome.detail);
  }

  /** Lists the names that start with `prefix`, in order and with the prefix removed. */
  async listNames(prefix: string): Promise<readonly string[]> {
    const names: string[] = [];
    let cursor: string | null = null;
    do {
      const page = await this.#objects.list({ prefix, delimiter: null, limit: MAX_LIST_PAGE_SIZE, cursor });
      if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
      names.push(...page.objects.map(({ name }) => name.slice(prefix.length)));
      cursor = page.cursor;
    } while (cursor !== null);
    return names;
  }
}
