/**
 * Small JSON documents in the ring: the settings of a bucket, the rights of a user. Each is an object under a reserved
 * name, so that a change is atomic and a read sees the last one.
 */
import type { Ballot } from '../../common/domain/ballot.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import { LIST_PAGE_MAX } from '../../common/domain/limits.ts';
import type { ObjectService, WriteCondition } from '../../common/domain/object-operation.ts';

export interface Document {
  readonly value: unknown;
  /** Changes with each write. */
  readonly version: Ballot;
  readonly createdMs: number;
  /** Length of the stored JSON. */
  readonly byteCount: number;
}

export type DocumentObjects = Pick<ObjectService, 'get' | 'put' | 'delete' | 'list'>;

const JSON_TYPE = 'application/json';
/** Tries of a change that others get ahead of. */
const CHANGES_MAX = 16;

export class Documents {
  readonly #objects: DocumentObjects;

  constructor(objects: DocumentObjects) {
    this.#objects = objects;
  }

  /** Null: there is none. Rejects with a DhtError when the ring can't tell. */
  async read(name: string): Promise<Document | null> {
    const found = await this.#objects.get({ name, consistency: 'linearizable', wantBody: true });
    if (found.kind === 'absent') return null;
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    const { version, createdMs } = found.record;
    const body = found.body ?? Buffer.alloc(0);
    return { value: JSON.parse(body.toString('utf8')) as unknown, version, createdMs, byteCount: body.length };
  }

  /** False: the condition doesn't hold, and nothing was changed. Rejects with a DhtError. */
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
   * Reads, changes and writes until nobody else was in between. `change` returns the new value, or null to leave it.
   * Returns what is there then; null: there is no such document.
   */
  async change<T>(name: string, change: (document: Document) => T | null): Promise<unknown> {
    for (let i = 0; i < CHANGES_MAX; i++) {
      const document = await this.read(name);
      if (document === null) return null;
      const changed = change(document);
      if (changed === null) return document.value;
      if (await this.write(name, changed, { kind: 'version', versions: [document.version] })) return changed;
    }
    throw new DhtError('DHT_ERR_OVERLOADED', 'others keep changing the same settings');
  }

  /** False: the condition doesn't hold. */
  async remove(name: string, condition: WriteCondition): Promise<boolean> {
    const outcome = await this.#objects.delete({ name, condition, opId: null });
    if (outcome.kind === 'deleted') return true;
    if (outcome.kind === 'precondition-failed') return false;
    throw new DhtError(outcome.code, outcome.detail);
  }

  /** Names behind the prefix, in order, without it. */
  async names(prefix: string): Promise<readonly string[]> {
    const names: string[] = [];
    let cursor: string | null = null;
    do {
      const page = await this.#objects.list({ prefix, delimiter: null, limit: LIST_PAGE_MAX, cursor });
      if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
      names.push(...page.objects.map(({ name }) => name.slice(prefix.length)));
      cursor = page.cursor;
    } while (cursor !== null);
    return names;
  }
}
