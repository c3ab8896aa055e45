/**
 * Replica side of a listing: returns this replica's keys in order. The coordinator counts each reply toward a quorum,
 * so a replica replies only if the request has its layout epoch, and only after all earlier writes are durable.
 * If the log is stalled, it instead replaces the ballots that are not durable (R19).
 *
 * Tombstones and hidden records do not count against the limit, so a short page skips them as fast as a full one. They
 * are returned or covered by a digest, because only the coordinator can tell whether they are chosen.
 *
 * Source: protocol R1, R3, R18.
 */
import { equalBallots, type Ballot } from '../../common/domain/registers/ballot.ts';
import type { Epoch } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import { MAX_DESCRIBE_REPLY_BYTES, measureDescribedRecord } from '../../rpc/protocol/list-messages.ts';
import type {
  DescribeReply,
  DescribeRequest,
  ListReply,
  ListWindowReply,
  ListWindowRequest,
  PeerListRequest,
  StaleEpochReply,
} from '../../rpc/protocol/message.ts';
import type { ClusterView, ViewSource } from '../../cluster/ring/cluster-view.ts';
import { findReplicasOf } from '../../cluster/ring/placement.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import { runInSlice, yieldIfDue } from '../../common/pacing/time-slice.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { NamedEntry, Store } from '../../storage/io/store.ts';
import type { StoreOperationMetrics } from '../../storage/io/store-operations.ts';
import { toUnsyncedBallot } from '../register/chosen-mark.ts';
import { ListCollector, type ListSourceOptions } from './list-collector.ts';

export interface ListSourceDeps {
  readonly clock: Clock;
  readonly store: Pick<Store, 'scanner' | 'registers'>;
  readonly views: ViewSource;
  readonly operations: StoreOperationMetrics;
}

const LOAD_CONCURRENCY = 64;
/** The work (see `NameWalk.budget`) after which a search for listed names seeks to the next one. */
const SEARCH_BUDGET = 64;

export class ListSource {
  readonly #deps: ListSourceDeps;
  readonly #options: ListSourceOptions;

  constructor(deps: ListSourceDeps, options: ListSourceOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Returns the next keys, or `stale-epoch` if the epochs differ. Rejects if the index cannot be read. */
  async list(request: PeerListRequest | ListWindowRequest): Promise<ListReply | ListWindowReply | StaleEpochReply> {
    return await runInSlice(this.#deps.clock, () => this.#list(request), request.prefix);
  }

  async #list(request: PeerListRequest | ListWindowRequest): ReturnType<ListSource['list']> {
    const { store, views, operations } = this.#deps;
    const barrier = views.layoutBarrier();
    if (barrier !== null) return await barrier.then(() => this.list(request));
    const view = views.current();
    if (view?.layout.epoch !== request.epoch) return buildStaleEpochReply(view?.layout ?? null, request.epoch);
    const startedAt = operations.begin();
    let isOk = false;
    try {
      const reply = await new ListCollector(this.#deps, view, this.#options, request).collect();
      // A layout that was adopted during the scan may have discarded keys ahead of it.
      const isCurrent = views.layoutBarrier() === null && views.current()?.layout.epoch === request.epoch;
      const { isLogStalled } = store.registers;
      const unsynced = isLogStalled && reply.kind === 'list-reply' ? this.#replaceUnsynced(view, reply) : null;
      if (unsynced === null) await store.registers.waitForFlush();
      isOk = true;
      if (isCurrent) return unsynced ?? reply;
    } finally {
      operations.end('list', startedAt, isOk);
    }
    return await this.list(request);
  }

  /** Returns null if this replica alone would be a quorum for a record that is not durable. */
  #replaceUnsynced({ layout, self }: ClusterView, reply: ListReply): ListReply | null {
    const entries = [...reply.entries];
    for (const [i, entry] of entries.entries()) {
      const key = entry.location?.key;
      if (key === undefined || this.#deps.store.registers.isKeyDurable(key)) continue;
      if (findReplicasOf(layout, key).old.length === 1) return null;
      entries[i] = { ...entry, accepted: toUnsyncedBallot(entry.accepted, self) };
    }
    return { ...reply, entries };
  }

  /**
   * Returns the given versions of records, without their operation histories. No epoch check is needed, because a
   * version identifies one value. A replaced or unreadable record is returned as null, and the caller falls back to a
   * quorum read.
   */
  async describe({ entries }: DescribeRequest): Promise<DescribeReply> {
    const records: (ObjectRecord | null)[] = [];
    let bytesLeft = MAX_DESCRIBE_REPLY_BYTES;
    for (let offset = 0; offset < entries.length; offset += LOAD_CONCURRENCY) {
      await yieldIfDue(this.#deps.clock);
      for (const record of await this.#loadRecords(entries.slice(offset, offset + LOAD_CONCURRENCY))) {
        bytesLeft -= measureDescribedRecord(record);
        if (bytesLeft < 0) return { kind: 'describe-reply', records };
        records.push(record);
      }
    }
    return { kind: 'describe-reply', records };
  }

  async #loadRecords(entries: DescribeRequest['entries']): Promise<(ObjectRecord | null)[]> {
    const known = entries.map(({ location }) => location ?? null);
    const listed = known.includes(null) ? await this.#findEntries(entries).catch(() => []) : known;
    const records = await this.#deps.store.registers.loadListed(listed);
    return entries.map(({ version }, i) => matchVersion(records[i], version));
  }

  /**
   * Returns the index entry of each version, or null. The listing has just read these blocks of the name table, whereas
   * each key would take a random read. Coordinators send the names in order; any other may be missed.
   */
  async #findEntries(wanted: DescribeRequest['entries']): Promise<(NamedEntry | null)[]> {
    const found: (NamedEntry | null)[] = [];
    const visit = (entry: NamedEntry): 'continue' | 'stop' => {
      for (let next = wanted[found.length]; next !== undefined; next = wanted[found.length]) {
        const isMatch = next.name === entry.name;
        if (!isMatch && compareNames(next.name, entry.name) > 0) return 'continue';
        found.push(isMatch ? matchVersion(entry, next.version) : null);
        if (isMatch) break;
      }
      return found.length < wanted.length ? 'continue' : 'stop';
    };
    const until = wanted.at(-1)?.name ?? null;
    const walk = { prefix: '', until, budget: SEARCH_BUDGET, includesHidden: true, onSkip: () => undefined, visit };
    for (let next = wanted[0]; next !== undefined; next = wanted[found.length]) {
      const count = found.length;
      const { stoppedAt } = await this.#deps.store.scanner.walkNames({
        ...walk,
        from: { name: next.name, isInclusive: true },
      });
      if (stoppedAt === null) break;
      if (found.length === count) found.push(null);
    }
    return found;
  }
}

function matchVersion<T extends { readonly version: Ballot }>(item: T | null | undefined, version: Ballot): T | null {
  return item && equalBallots(item.version, version) ? item : null;
}

function buildStaleEpochReply(layout: Layout | null, epoch: Epoch): StaleEpochReply {
  return {
    kind: 'stale-epoch',
    epoch: layout?.epoch ?? 0,
    layout: layout !== null && layout.epoch > epoch ? layout : null,
  };
}
