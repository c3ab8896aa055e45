/**
 * Replica side of a listing: returns this replica's keys in order. The coordinator counts each reply toward a quorum,
 * so a replica replies only if the request has its layout epoch, and only after all earlier writes are durable.
 *
 * Tombstones and hidden records do not count against the limit, so a short page skips them as fast as a full one. They
 * are returned or covered by a digest, because only the coordinator can tell whether they are chosen.
 *
 * Source: protocol R1, R3, R18.
 */
import { equalBallots } from '../../common/domain/registers/ballot.ts';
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
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { objectKey } from '../../common/domain/cluster/hasher.ts';
import { runInSlice, yieldIfDue } from '../../common/pacing/time-slice.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { RegisterStore } from '../../storage/register-store.ts';
import type { StoreOperationMetrics } from '../../storage/store-operations.ts';
import { ListCollector, type ListSourceOptions } from './list-collector.ts';

export interface ListSourceDeps {
  readonly clock: Clock;
  readonly store: Pick<RegisterStore, 'walkNames' | 'waitForFlush' | 'getSummary' | 'load'>;
  readonly views: ViewSource;
  readonly operations: StoreOperationMetrics;
}

const LOAD_CONCURRENCY = 64;

export class ListSource {
  readonly #deps: ListSourceDeps;
  readonly #options: ListSourceOptions;

  constructor(deps: ListSourceDeps, options: ListSourceOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Returns the next keys, or `stale-epoch` if the epochs differ. */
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
    const reply = new ListCollector(store, view, this.#options, request).collect();
    await store.waitForFlush();
    operations.end('list', startedAt, true);
    return reply;
  }

  /**
   * Returns the given versions of records, without their operation histories. No epoch check is needed, because a
   * version identifies one value. A replaced or unreadable record is returned as null, and the caller falls back to a
   * quorum read.
   */
  async describe({ entries }: DescribeRequest): Promise<DescribeReply> {
    const { clock, store, views } = this.#deps;
    const layout = views.current()?.layout;
    if (layout === undefined) return { kind: 'describe-reply', records: [] };
    const load = async ({ name, version }: DescribeRequest['entries'][number]): Promise<ObjectRecord | null> => {
      const key = objectKey(name, layout.keyBits);
      const metadata = store.getSummary(key);
      if (metadata === null || !equalBallots(metadata.version, version)) return null;
      return (await store.load(key, metadata).catch(() => null))?.record ?? null;
    };
    const records: (ObjectRecord | null)[] = [];
    let bytesLeft = MAX_DESCRIBE_REPLY_BYTES;
    for (let offset = 0; offset < entries.length; offset += LOAD_CONCURRENCY) {
      await yieldIfDue(clock);
      for (const record of await Promise.all(entries.slice(offset, offset + LOAD_CONCURRENCY).map(load))) {
        const summary = record === null ? null : withoutHistory(record);
        bytesLeft -= measureDescribedRecord(summary);
        if (bytesLeft < 0) return { kind: 'describe-reply', records };
        records.push(summary);
      }
    }
    return { kind: 'describe-reply', records };
  }
}

function withoutHistory(record: ObjectRecord): ObjectRecord {
  return record.kind === 'object'
    ? { ...record, ops: [], body: { ...record.body, chunkCrcs: [] } }
    : { ...record, ops: [] };
}

function buildStaleEpochReply(layout: Layout | null, epoch: Epoch): StaleEpochReply {
  return {
    kind: 'stale-epoch',
    epoch: layout?.epoch ?? 0,
    layout: layout !== null && layout.epoch > epoch ? layout : null,
  };
}
