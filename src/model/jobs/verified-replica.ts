/**
 * Gives a `LocalSource` the chosen records instead of the local ones. A quorum lists the names and versions, which
 * takes only the indexes. A version identifies one value, so this node's log supplies those that it has, in one pass.
 * A listing with records would cost a hard disk one seek for each.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { equalBallots, ZERO_BALLOT } from '../../common/domain/registers/ballot.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { ListedObject } from '../../common/domain/registers/object-operation.ts';
import type { Registers } from '../../common/domain/registers/register-update.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { LocalEntry, LocalPage, LocalRecord, LocalReplica } from '../../common/ports/local-replica.ts';
import { readPage } from '../records/scan.ts';
import type { RecordStore } from './local-source.ts';

const SAMPLE_SIZE = 256;
const LOCAL_PAGE_SIZE = 256;
/** Every other record takes a quorum read, which costs several times as much as listing it. */
const MIN_LOCAL_FRACTION = 0.9;
const READ_CONCURRENCY = 32;

/** Serves one count. Every method throws DhtError if a token range lacks a quorum. */
export class VerifiedReplica implements RecordStore {
  readonly #registers: Pick<Registers, 'list' | 'get'>;
  readonly #local: Pick<LocalReplica, 'scanNames' | 'readRecords'>;
  /** By prefix. */
  readonly #lastPages = new Map<string, LocalPage>();

  constructor(registers: Pick<Registers, 'list' | 'get'>, local: Pick<LocalReplica, 'scanNames' | 'readRecords'>) {
    this.#registers = registers;
    this.#local = local;
  }

  /** Estimates from the first names whether this node has nearly all records under the prefix. */
  async isMostlyLocal(prefix: string): Promise<boolean> {
    const { entries } = await this.scanNames(prefix, null, SAMPLE_SIZE);
    return entries.filter(({ location }) => location !== undefined).length > MIN_LOCAL_FRACTION * entries.length;
  }

  /** An entry whose chosen version is not local has only its name. For each prefix, `after` must not decrease. */
  async scanNames(prefix: string, after: string | null, limit: number): Promise<LocalPage> {
    const last = this.#lastPages.get(prefix);
    const isAhead = (name: string): boolean => compareNames(name, after ?? '') > 0;
    // A listing passes any number of tombstones to fill its page, so repeating it could take quadratic time.
    if (last !== undefined && (last.next === null || isAhead(last.next)))
      return { entries: last.entries.filter(({ name }) => isAhead(name)), next: last.next };
    const page = await this.#listPage(prefix, after, limit);
    this.#lastPages.set(prefix, page);
    return page;
  }

  /** Omits the records that turn out to be deleted, and yields none as null. */
  async *readRecords(...args: Parameters<LocalReplica['readRecords']>): AsyncGenerator<LocalRecord, void> {
    const batch: LocalRecord[] = [];
    for await (const local of this.#local.readRecords(...args))
      if (batch.push(local) === READ_CONCURRENCY) yield* await this.#loadMissing(batch.splice(0));
    yield* await this.#loadMissing(batch);
  }

  async load(name: string): Promise<LiveRecord | null> {
    const found = await this.#registers.get({ name, wantBody: false });
    if (found.kind !== 'unavailable') return found.kind === 'found' ? found.record : null;
    if (found.lostRecord === undefined) throw new DhtError(found.code, found.detail);
    return found.lostRecord;
  }

  async #listPage(prefix: string, after: string | null, limit: number): Promise<LocalPage> {
    const from = after === null ? null : { name: after, isInclusive: false };
    const request = { prefix, from, limit, delimiter: null, includesHidden: true, includesCorrupt: true };
    for (let cursor: string | null = null; ;) {
      const page = await readPage(this.#registers, { ...request, cursor });
      const entries = await this.#locate(prefix, after, page.objects);
      const next = page.cursor === null ? null : entries.at(-1)?.name;
      if (next !== undefined) return { entries, next };
      cursor = page.cursor;
    }
  }

  /** Joins the listed objects with the local entries, which have the same order. */
  async #locate(prefix: string, after: string | null, objects: readonly ListedObject[]): Promise<LocalEntry[]> {
    const located: LocalEntry[] = [];
    let page: LocalPage | null = null;
    let byName = new Map<string, LocalEntry>();
    for (const { name, version } of objects) {
      if (page === null || (page.next !== null && compareNames(name, page.next) > 0)) {
        page = await this.#local.scanNames(prefix, located.at(-1)?.name ?? after, LOCAL_PAGE_SIZE);
        byName = new Map(page.entries.map((entry) => [entry.name, entry]));
      }
      // A seek passes any number of tombstones.
      const local = byName.get(name) ?? (await this.#local.scanNames(name, null, 1)).entries[0];
      const isChosen = local?.name === name && equalBallots(local.version, version);
      located.push(isChosen ? local : { name, position: 0, version: ZERO_BALLOT });
    }
    return located;
  }

  async #loadMissing(batch: readonly LocalRecord[]): Promise<LocalRecord[]> {
    const loaded = await Promise.all(
      batch.map(async (local) => ({ ...local, record: local.record ?? (await this.load(local.name)) })),
    );
    return loaded.filter(({ record }) => record !== null);
  }
}
