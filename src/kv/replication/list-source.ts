/**
 * Replica side of a listing: returns this replica's keys in order. The coordinator counts each reply toward a quorum,
 * so a replica replies only if the request has its layout epoch, and only after all earlier writes are durable.
 *
 * Tombstones and hidden records do not count against the limit, so a short page skips them as fast as a full one. They
 * are never omitted: only the coordinator can tell whether they are chosen, and whether they supersede another record.
 *
 * Keys that this node no longer replicates are omitted, except that the last scanned key is returned to mark the scan
 * position. With a delimiter, the keys after the first visible one of each common prefix are skipped by a seek.
 * Source: protocol R1, R3.
 */
import { equalBallots } from '../../common/domain/registers/ballot.ts';
import type { Epoch } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import {
  isVisibleEntry,
  MAX_DESCRIBE_REPLY_BYTES,
  measureDescribedRecord,
  MAX_LIST_REPLY_BYTES,
  measureListedEntry,
} from '../../rpc/protocol/list-messages.ts';
import type {
  DescribeReply,
  DescribeRequest,
  ListedEntry,
  ListReply,
  PeerListRequest,
  StaleEpochReply,
} from '../../rpc/protocol/message.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { objectKey } from '../../common/domain/cluster/hasher.ts';
import { findReplicasOf } from '../../cluster/ring/placement.ts';
import type { NamedEntry, RegisterStore } from '../../storage/register-store.ts';
import type { StoreOperationMetrics } from '../../storage/store-operations.ts';
import { getResumeBound, findCommonPrefix, type ListLowerBound } from '../../common/domain/registers/list-cursor.ts';

export interface ListSourceDeps {
  readonly store: Pick<RegisterStore, 'scanNames' | 'waitForFlush' | 'getSummary' | 'load'>;
  readonly views: ViewSource;
  readonly operations: StoreOperationMetrics;
}

export interface ListSourceOptions {
  /** Maximum entries per reply, visible or not. */
  readonly entriesMax: number;
  /** Maximum keys scanned per reply. Higher values need fewer replies but block the event loop longer. */
  readonly scanLimit: number;
}

/**
 * Bounds on the read-ahead: extra keys scanned per batch to pass invisible keys, or to reach the next common prefix,
 * without a seek. A scanned key costs about 1 µs and a seek 3 µs. The read-ahead doubles after each batch that did not
 * end in a skipped common prefix, and otherwise resets.
 */
const MIN_READ_AHEAD = 1;
const MAX_READ_AHEAD = 64;
const LOAD_CONCURRENCY = 64;

export class ListSource {
  readonly #deps: ListSourceDeps;
  readonly #options: ListSourceOptions;

  constructor(deps: ListSourceDeps, options: ListSourceOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Returns the next keys, or `stale-epoch` if the epochs differ. */
  async list(request: PeerListRequest): Promise<ListReply | StaleEpochReply> {
    const { store, views, operations } = this.#deps;
    for (let barrier = views.layoutBarrier(); barrier !== null; barrier = views.layoutBarrier()) await barrier;
    const view = views.current();
    if (view?.layout.epoch !== request.epoch) return buildStaleEpochReply(view?.layout ?? null, request.epoch);
    const isReplicatedHere = ({ key }: NamedEntry): boolean => findReplicasOf(view.layout, key).all.includes(view.self);
    const startedAt = operations.begin();
    const page = this.#collectPage(request, isReplicatedHere);
    await store.waitForFlush();
    operations.end('list', startedAt, true);
    return { kind: 'list-reply', epoch: request.epoch, ...page };
  }

  /**
   * Returns the given versions of records, without their operation histories. No epoch check is needed, because a
   * version identifies one value. A replaced or unreadable record is returned as null, and the caller falls back to a
   * quorum read.
   */
  async describe({ entries }: DescribeRequest): Promise<DescribeReply> {
    const { store, views } = this.#deps;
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
      for (const record of await Promise.all(entries.slice(offset, offset + LOAD_CONCURRENCY).map(load))) {
        const summary = record === null ? null : withoutHistory(record);
        bytesLeft -= measureDescribedRecord(summary);
        if (bytesLeft < 0) return { kind: 'describe-reply', records };
        records.push(summary);
      }
    }
    return { kind: 'describe-reply', records };
  }

  #collectPage(
    { prefix, from, limit, delimiter, includesHidden }: PeerListRequest,
    isReplicatedHere: (entry: NamedEntry) => boolean,
  ): Pick<ListReply, 'entries' | 'isLast'> {
    const entries: ListedEntry[] = [];
    let visibleLeft = Math.max(limit, 1);
    let bytesLeft = MAX_LIST_REPLY_BYTES;
    let scanBudget = this.#options.scanLimit;
    /** The common prefix of the last visible entry, if it has one. */
    let skippedPrefix: string | null = null;
    /** The last omitted entry, or null if an entry was returned after it. */
    let lastOmitted: NamedEntry | null = null;
    let nextBound: ListLowerBound = from;
    let readAhead = MIN_READ_AHEAD;
    for (;;) {
      const batchSize = Math.min(scanBudget, (delimiter === null ? visibleLeft : 1) + readAhead);
      const batch = this.#deps.store.scanNames(prefix, nextBound, batchSize);
      let isSkippingPrefix = false;
      for (const entry of batch.entries) {
        scanBudget -= 1;
        nextBound = { name: entry.name, isInclusive: false };
        isSkippingPrefix = skippedPrefix !== null && entry.name.startsWith(skippedPrefix);
        if (isSkippingPrefix) continue;
        lastOmitted = isReplicatedHere(entry) ? null : entry;
        if (lastOmitted !== null) continue;
        const listEntry = toListedEntry(entry);
        bytesLeft -= measureListedEntry(listEntry);
        if (bytesLeft < 0) return { entries, isLast: false };
        entries.push(listEntry);
        if (isVisibleEntry(listEntry, includesHidden)) {
          visibleLeft -= 1;
          skippedPrefix = findCommonPrefix(entry.name, prefix, delimiter);
        }
        if (visibleLeft === 0 || entries.length === this.#options.entriesMax)
          return { entries, isLast: batch.isLast && entry === batch.entries.at(-1) };
      }
      readAhead = isSkippingPrefix ? MIN_READ_AHEAD : Math.min(2 * readAhead, MAX_READ_AHEAD);
      if (isSkippingPrefix && skippedPrefix !== null && !batch.isLast)
        nextBound = getResumeBound({ kind: 'prefix', text: skippedPrefix });
      if (batch.isLast || nextBound === null) return { entries, isLast: true };
      if (scanBudget <= 0) break;
    }
    if (lastOmitted !== null && measureListedEntry(lastOmitted) <= bytesLeft) entries.push(toListedEntry(lastOmitted));
    return { entries, isLast: false };
  }
}

function withoutHistory(record: ObjectRecord): ObjectRecord {
  return record.kind === 'object'
    ? { ...record, ops: [], body: { ...record.body, chunkCrcs: [] } }
    : { ...record, ops: [] };
}

function toListedEntry({ name, accepted, version, kind, size, isHidden }: NamedEntry): ListedEntry {
  return { name, accepted, version, recordKind: isHidden ? 'hidden' : kind, size };
}

function buildStaleEpochReply(layout: Layout | null, epoch: Epoch): StaleEpochReply {
  return {
    kind: 'stale-epoch',
    epoch: layout?.epoch ?? 0,
    layout: layout !== null && layout.epoch > epoch ? layout : null,
  };
}
