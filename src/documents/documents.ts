/**
 * Small JSON documents, such as bucket settings and user permissions. Each is the body of one register, so updates are
 * atomic and reads are linearizable.
 */
import pMap, { pMapSkip } from 'p-map';
import { equalBallots, type Ballot } from '../common/domain/registers/ballot.ts';
import { DhtError } from '../common/domain/errors/error-catalog.ts';
import { MAX_INLINE_BODY_BYTES, MAX_LIST_PAGE_SIZE } from '../common/domain/limits.ts';
import { isDataLost } from '../common/domain/registers/lost-record.ts';
import {
  KEEP,
  type RegisterChange,
  type Registers,
  type RegisterState,
  type RegisterWrite,
  type UpdateRequest,
} from '../common/domain/registers/register-update.ts';
import { throwIfDisconnected, type IsClientWaiting } from '../common/domain/registers/object-operation.ts';
import type { CachePeers, Invalidation, InvalidationHandler } from '../common/ports/cache-invalidation.ts';
import { isAnnounced } from './reserved-names.ts';

export interface Document {
  readonly value: unknown;
  /** The Paxos ballot of the last write, used for compare-and-swap. */
  readonly version: Ballot;
  /** Length of the stored JSON. */
  readonly byteCount: number;
}

export type DocumentCondition =
  | { readonly kind: 'none' | 'absent' }
  | { readonly kind: 'version'; readonly versions: readonly Ballot[] };

/** Holds until the document is written or deleted. */
export function ifUnchanged({ version }: Document): DocumentCondition {
  return { kind: 'version', versions: [version] };
}

export interface DocumentWriteOptions {
  /** Omits the document from `listNames`. */
  readonly isHidden?: boolean;
  /** The write frees space or revokes access, so a full disk must accept it. Implied unless the document may be new. */
  readonly freesSpace?: boolean;
}

/** Selects the first `limit` names that follow `after`. By default, all names are selected. */
export interface NamePage {
  /** `readPage` names lost documents instead of failing. Only for display: a decision must not ignore them. */
  readonly skipsLost?: boolean;
  readonly after?: string | null | undefined;
  readonly limit?: number | undefined;
  /** The listing fails once this returns false. */
  readonly isClientWaiting?: IsClientWaiting | undefined;
}

export interface DocumentPage<T> {
  readonly items: readonly T[];
  /** The names of the lost documents. Absent if there are none. */
  readonly lost?: readonly string[];
  /** The `after` of the next page, or null if there is none. */
  readonly next: string | null;
}

/** A listing that is not paginated. */
export type DocumentList<T> = Omit<DocumentPage<T>, 'next'>;

export type DocumentRegisters = Pick<Registers, 'get' | 'list' | 'stage' | 'update' | 'serialize'>;

/** The record of a document, whose JSON is the staged body. */
export const DOCUMENT_RECORD: RegisterWrite = {
  kind: 'write',
  value: '',
  contentType: 'application/json',
  meta: [],
  body: 'staged',
  hasWork: false,
  isHidden: false,
};

/** Attempts of a compare-and-swap update under contention. */
const MAX_UPDATE_ATTEMPTS = 16;
const READ_CONCURRENCY = 16;

/** The node confirms the invalidation once the result has resolved, and does not if it rejects with a DhtError. */
type InvalidationListener = (invalidation: Invalidation) => Promise<void> | void;

const NO_PEERS: CachePeers = { broadcast: () => Promise.resolve(false), isOutsideLayout: () => false };

/**
 * A change returns after it has invalidated the caches of all reachable nodes. Every method that accesses a document
 * throws DhtError if no quorum is available.
 */
export class Documents {
  readonly #registers: DocumentRegisters;
  readonly #peers: CachePeers;
  readonly #listeners: InvalidationListener[] = [];

  /** @param peers - By default, the caches of other nodes only expire. */
  constructor(registers: DocumentRegisters, peers = NO_PEERS) {
    this.#registers = registers;
    this.#peers = peers;
  }

  /** Returns the document, or null if it does not exist. */
  async read(name: string): Promise<Document | null> {
    const found = await this.#registers.get({ name, wantBody: true });
    if (found.kind === 'absent') return null;
    if (found.kind === 'unavailable' && found.code === 'DHT_ERR_DATA_LOST')
      throw new DhtError(found.code, 'a system record that the request needs is lost; "dht lost" names it');
    if (found.kind === 'unavailable') throw new DhtError(found.code, found.detail);
    const body = found.body ?? Buffer.alloc(0);
    const value = JSON.parse(body.toString('utf8')) as unknown;
    return { value, version: found.record.version, byteCount: body.length };
  }

  /** Writes the document. Returns false, without writing, if the condition fails. */
  write(name: string, value: unknown, condition: DocumentCondition, options?: DocumentWriteOptions): Promise<boolean> {
    return this.#invalidateAfter(name, this.#write(name, value, condition, options));
  }

  /**
   * Updates a document with a compare-and-swap loop.
   *
   * @param change - Returns the new value, or null to keep the current one. May be called several times.
   * @returns The resulting value, or null if the document does not exist.
   */
  update<T>(name: string, change: (document: Document) => T | null): Promise<unknown> {
    const update = this.#registers.serialize(name, async (onConflict) => {
      for (let i = 0; i < MAX_UPDATE_ATTEMPTS; i++) {
        const document = await this.read(name);
        if (document === null) return null;
        const newValue = change(document);
        if (newValue === null) return document.value;
        if (await this.#write(name, newValue, ifUnchanged(document))) return newValue;
        await onConflict();
      }
      throw new DhtError('DHT_ERR_OVERLOADED', 'Too many concurrent updates to the same settings.');
    });
    // Outside `serialize`, so that a slow member does not hold up the queued updates.
    return this.#invalidateAfter(name, update);
  }

  /** Deletes the document. Returns false if the condition fails. */
  async remove(name: string, condition: DocumentCondition): Promise<boolean> {
    let isMet = false as boolean;
    const change = (state: RegisterState): RegisterChange => {
      isMet = isConditionMet(condition, state);
      return isMet && state.record?.kind === 'object' ? { kind: 'delete' } : KEEP;
    };
    const removal = this.#update({ name, change, freesSpace: true, replacesLost: condition.kind === 'none' });
    return (await this.#invalidateAfter(name, removal)) || isMet;
  }

  /** Registers a cache for the lifetime of this object. */
  subscribe(listener: InvalidationListener): void {
    this.#listeners.push(listener);
  }

  /** False while no invalidation reaches this node. */
  mayCache(): boolean {
    return !this.#peers.isOutsideLayout();
  }

  /** Drops the document from the caches of all reachable nodes. Returns whether every node confirmed. Never rejects. */
  async invalidate(name: string, { drainsWrites = false } = {}): Promise<boolean> {
    const invalidation = { name, drainsWrites };
    const confirmations = await Promise.all([
      this.invalidateLocally(invalidation),
      isAnnounced(name) && this.#peers.broadcast(invalidation),
    ]);
    return confirmations.every(Boolean);
  }

  readonly invalidateLocally: InvalidationHandler = async (invalidation) => {
    try {
      await Promise.all(this.#listeners.map(async (listener) => await listener(invalidation)));
      return true;
    } catch (error) {
      if (error instanceof DhtError) return false;
      throw error;
    }
  };

  /** Lists the names that start with `prefix`, in order and with the prefix removed. */
  async listNames(
    prefix: string,
    { after = null, limit = Infinity, isClientWaiting }: NamePage = {},
  ): Promise<readonly string[]> {
    const from = after === null ? null : { name: prefix + after, isInclusive: false };
    const names: string[] = [];
    let cursor: string | null = null;
    do {
      throwIfDisconnected(isClientWaiting);
      const pageSize = Math.min(limit - names.length, MAX_LIST_PAGE_SIZE);
      const page = await this.#registers.list({
        prefix,
        delimiter: null,
        limit: pageSize,
        cursor,
        from,
      });
      if (page.kind === 'failed') throw new DhtError(page.code, page.detail);
      names.push(...page.objects.map(({ name }) => name.slice(prefix.length)));
      cursor = page.cursor;
    } while (cursor !== null && names.length < limit);
    return names;
  }

  /** Reads and parses the documents whose names start with `prefix`, in name order. */
  async readPage<T>(prefix: string, page: NamePage, parse: (document: Document) => T): Promise<DocumentPage<T>> {
    const names = await this.listNames(prefix, page);
    const lostNames = new Set<string>();
    const items = await this.readAll(
      names.map((name) => prefix + name),
      (document) => {
        throwIfDisconnected(page.isClientWaiting);
        return parse(document);
      },
      page.skipsLost === true ? (name) => lostNames.add(name) : undefined,
    );
    const lost = names.filter((name) => lostNames.has(prefix + name));
    return {
      items,
      ...(lost.length > 0 && { lost }),
      next: names.length === page.limit ? (names.at(-1) ?? null) : null,
    };
  }

  /** Reads and parses documents with bounded concurrency. Skips missing ones and, with `onLost`, lost ones. */
  readAll<T>(
    names: readonly string[],
    parse: (document: Document) => T,
    onLost?: (name: string) => void,
  ): Promise<T[]> {
    const read = async (name: string): Promise<T | typeof pMapSkip> => {
      const document = await this.read(name).catch((error: unknown) => {
        if (onLost === undefined || !isDataLost(error)) throw error;
        onLost(name);
        return null;
      });
      return document === null ? pMapSkip : parse(document);
    };
    return pMap(names, read, { concurrency: READ_CONCURRENCY });
  }

  async #write(
    name: string,
    value: unknown,
    condition: DocumentCondition,
    { isHidden = false, freesSpace = condition.kind === 'version' }: DocumentWriteOptions = {},
  ): Promise<boolean> {
    const bytes = Buffer.from(JSON.stringify(value));
    if (bytes.length > MAX_INLINE_BODY_BYTES)
      throw new DhtError('DHT_ERR_TOO_LARGE', `The settings exceed ${MAX_INLINE_BODY_BYTES} bytes.`);
    const staged = await this.#registers.stage(name, bytes);
    if (staged.kind !== 'staged') throw new DhtError(staged.code, staged.detail);
    const record = { ...DOCUMENT_RECORD, isHidden };
    const change = (state: RegisterState): RegisterChange => (isConditionMet(condition, state) ? record : KEEP);
    return await this.#update({ name, change, body: staged.body, freesSpace, replacesLost: condition.kind === 'none' });
  }

  /** Also if nothing was written: the caller may be repeating a change that has not reached every node. */
  async #invalidateAfter<T>(name: string, change: Promise<T>): Promise<T> {
    try {
      const result = await change;
      await this.invalidate(name);
      return result;
    } catch (error) {
      // The change may have taken effect. It is not acknowledged, so the caller need not wait for the other nodes.
      void this.invalidate(name);
      throw error;
    }
  }

  async #update(request: Omit<UpdateRequest, 'opId'>): Promise<boolean> {
    const outcome = await this.#registers.update({ ...request, opId: null });
    if (outcome.kind === 'written' || outcome.kind === 'kept') return outcome.kind === 'written';
    throw new DhtError(outcome.code, outcome.detail);
  }
}

function isConditionMet(condition: DocumentCondition, { record }: RegisterState): boolean {
  if (condition.kind !== 'version') return condition.kind === 'none' || record?.kind !== 'object';
  return record?.kind === 'object' && condition.versions.some((version) => equalBallots(version, record.version));
}
