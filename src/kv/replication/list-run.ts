/**
 * Produces one page of a listing. Reads keys in order until the page is full, returning each visible object or its
 * common prefix. Keys on which the replicas disagree are resolved with linearizable reads, in batches.
 *
 * If the cluster layout changes or a quorum is temporarily unavailable, the scan resumes after the last resolved key.
 * At the deadline, it returns a partial page with a cursor, or fails if no key was resolved.
 */
import { equalBallots } from '../../common/domain/registers/ballot.ts';
import type { ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import { findPartitionPosition } from '../../common/domain/cluster/hasher.ts';
import { isAtOrAfter, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type {
  ListedObject,
  ListOutcome,
  ListRequest,
  SkippedRange,
} from '../../common/domain/registers/object-operation.ts';
import { isPartitionPrefix } from '../../common/domain/registers/partition.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import { runInSlice } from '../../common/pacing/time-slice.ts';
import { isVisibleEntry } from '../../rpc/protocol/list-messages.ts';
import type { ListedEntry } from '../../rpc/protocol/message.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { findReplicaSets } from '../../cluster/ring/placement.ts';
import { JointQuorum } from '../register/joint-quorum.ts';
import {
  getResumeBound,
  findCommonPrefix,
  encodeCursor,
  parseCursor,
  type ListLowerBound,
  type ListPosition,
} from '../../common/domain/registers/list-cursor.ts';
import { isCorruptCopy, isLostRecord, RECORD_LOST, toLostRecord } from '../../common/domain/registers/lost-record.ts';
import { getRemainingMs } from '../bodies/body-context.ts';
import { takeBackoffDelayMs, type OperationContext } from './operation-context.ts';
import { getListedRecord, loadListedRecords, type ReadRecordByName, type RecordRef } from './listed-records.ts';
import { ListQueue } from './list-queue.ts';
import { KeyMerger, type MergedKey } from './key-merger.ts';

/**
 * `more`: the page is full and more keys may follow. `end`: the listing is complete. `superseded`: the cluster layout
 * changed during the scan.
 */
type ScanResult =
  | { readonly kind: 'more' }
  | { readonly kind: 'end' }
  | { readonly kind: 'superseded' }
  | { readonly kind: 'failed'; readonly detail: string };

/** Maximum concurrent linearizable reads for keys on which the replicas disagree. */
const READ_CONCURRENCY = 32;

/** The queue's client for range reads that are expected to fail. No valid prefix equals a lone surrogate. */
const UNREACHABLE_CLIENT = '\ud800';

export class Lister {
  readonly #context: OperationContext;
  readonly #readName: ReadRecordByName;
  readonly #clusterWideQueue: ListQueue;
  /** Single-object operations use range reads, so these must not wait behind cluster-wide listings. */
  readonly #rangeReadQueue: ListQueue;

  /** @param listingsMax - Maximum running cluster-wide listings, and also maximum running range reads. */
  constructor(context: OperationContext, readName: ReadRecordByName, listingsMax: number) {
    this.#context = context;
    this.#readName = readName;
    this.#clusterWideQueue = new ListQueue(context, listingsMax);
    this.#rangeReadQueue = new ListQueue(context, listingsMax);
  }

  /**
   * Returns one page. Never rejects. Failure codes: DHT_ERR_REQUEST_INVALID, DHT_ERR_OVERLOADED, DHT_ERR_NOT_READY,
   * DHT_ERR_NO_QUORUM, DHT_ERR_DATA_LOST.
   */
  async list(request: ListRequest, deadline: MonotonicMs): Promise<ListOutcome> {
    const { prefix, delimiter, cursor } = request;
    if (!isValidKeyPart(prefix))
      return toFailure('DHT_ERR_REQUEST_INVALID', `the prefix must be valid UTF-8 of at most ${MAX_NAME_BYTES} bytes`);
    if (delimiter !== null && (delimiter === '' || !isValidKeyPart(delimiter)))
      return toFailure('DHT_ERR_REQUEST_INVALID', `the delimiter must be valid UTF-8 of 1 to ${MAX_NAME_BYTES} bytes`);
    const start = cursor === null ? null : parseCursor(cursor);
    if (cursor !== null && start === null) return toFailure('DHT_ERR_REQUEST_INVALID', 'the cursor is invalid');
    const queue = isPartitionPrefix(prefix) ? this.#rangeReadQueue : this.#clusterWideQueue;
    return await new PageLister(this.#context, this.#readName, queue, request, start, deadline).run();
  }
}

class PageLister {
  readonly #context: OperationContext;
  readonly #readName: ReadRecordByName;
  readonly #queue: ListQueue;
  readonly #request: ListRequest;
  readonly #deadline: MonotonicMs;
  readonly #start: ListPosition | null;
  /** The last resolved key or common prefix, even if it was not added to the page. */
  #position: ListPosition | null;
  readonly #objects: (ListedObject & RecordRef)[] = [];
  readonly #commonPrefixes: string[] = [];
  /** Of all attempts, by the end of the range. */
  readonly #skippedRanges = new Map<number, SkippedRange>();

  constructor(
    context: OperationContext,
    readName: ReadRecordByName,
    queue: ListQueue,
    request: ListRequest,
    start: ListPosition | null,
    deadline: MonotonicMs,
  ) {
    this.#context = context;
    this.#readName = (name, until) => readName(name, until, request.includesUnavailable);
    this.#queue = queue;
    this.#request = request;
    this.#start = start;
    this.#position = start;
    this.#deadline = deadline;
  }

  /** Each attempt queues separately, so a listing that waits for a quorum does not occupy a slot. */
  async run(): Promise<ListOutcome> {
    const { clock, options } = this.#context;
    const retryDeadline = plusMs(clock.monotonicNow(), options.unreachableTimeoutMs);
    for (let attempt = 1; ; attempt++) {
      const result = await this.#queue.run(this.#getClient(), this.#remainingMs, () => this.#attempt(retryDeadline));
      if (result === null) return toFailure('DHT_ERR_OVERLOADED', 'too many concurrent listings');
      if (result === 'back-off') await this.#backOff(attempt);
      else if (result !== 'retry') return result;
    }
  }

  /**
   * Listings share the queue fairly by prefix. Range reads whose replicas are unreachable count as one client, so their
   * timeouts cannot delay the reads of other partitions.
   */
  #getClient(): string {
    const { prefix } = this.#request;
    const view = this.#context.views.current();
    if (view === null || view.unreachable.size === 0) return prefix;
    const position = findPartitionPosition(prefix, view.layout.keyBits);
    const isUnreachable =
      position !== null && new JointQuorum(findReplicaSets(view.layout, position)).isImpossible(view.unreachable);
    return isUnreachable ? UNREACHABLE_CLIENT : prefix;
  }

  async #attempt(retryDeadline: MonotonicMs): Promise<ListOutcome | 'retry' | 'back-off'> {
    const { clock, views } = this.#context;
    const view = views.current();
    if (view === null) return toFailure('DHT_ERR_NOT_READY', 'this node has not joined a cluster yet');
    const scan = await this.#scan(view);
    if (scan.kind === 'more' || scan.kind === 'end') return await this.#buildPage(scan.kind);
    if (this.#remainingMs > 0 && scan.kind === 'superseded') return 'retry';
    if (this.#remainingMs > 0 && !isAtOrAfter(clock.monotonicNow(), retryDeadline)) return 'back-off';
    if (this.#position !== this.#start) return await this.#buildPage('more');
    return toFailure(
      'DHT_ERR_NO_QUORUM',
      scan.kind === 'failed' ? scan.detail : 'the cluster layout changed repeatedly during the listing',
    );
  }

  async #scan(view: ClusterView): Promise<ScanResult> {
    const { prefix, delimiter, limit, includesHidden = false, skipsUnavailable } = this.#request;
    const from = this.#position === null ? truncateBound(this.#request.from ?? null) : getResumeBound(this.#position);
    const isBeforePrefix = from !== null && compareNames(from.name, prefix) < 0;
    const isPastPrefix = from === null ? this.#position !== null : !isBeforePrefix && !from.name.startsWith(prefix);
    if (isPastPrefix) return { kind: 'end' };
    const selection = { prefix, delimiter, includesHidden };
    const merger = new KeyMerger(this.#context, view, selection, isBeforePrefix ? null : from, skipsUnavailable);
    for (const [end, range] of merger.skippedRanges) this.#skippedRanges.set(end, range);
    const getTimeoutMs = (): number => Math.min(this.#context.options.callTimeoutMs, this.#remainingMs);
    for (;;) {
      const result = await runInSlice(this.#context.clock, () => this.#consumeBuffered(merger), prefix);
      if (result !== null) return result;
      if (this.#entryCount === limit) return { kind: 'more' };
      if (this.#remainingMs === 0) return { kind: 'failed', detail: 'too few nodes replied before the deadline' };
      const fillOutcome = await merger.fill(limit - this.#entryCount + 1, getTimeoutMs);
      if (fillOutcome.kind !== 'filled') return fillOutcome;
    }
  }

  /** Adds the merger's buffered keys to the page. Returns null if the merger needs a refill. */
  async #consumeBuffered(merger: KeyMerger): Promise<ScanResult | null> {
    while (!merger.needsRefill) {
      const { batch, isLast } = this.#takeBatch(merger);
      const needsReads = batch.some(({ isResolved }) => !isResolved);
      if (needsReads && this.#entryCount === this.#request.limit) return { kind: 'more' };
      const readError = needsReads ? await this.#resolveBatch(batch) : '';
      for (const next of batch) {
        if (!next.isResolved) return { kind: 'failed', detail: readError };
        if (this.#addToPage(merger, next) === 'page-full') return { kind: 'more' };
      }
      if (isLast) return { kind: 'end' };
    }
    return null;
  }

  /**
   * Takes the next batch of keys. A batch ends at a key with a common prefix: if that key is visible, the remaining
   * keys with that prefix are skipped.
   */
  #takeBatch(merger: KeyMerger): { readonly batch: MergedKey[]; readonly isLast: boolean } {
    const { prefix, delimiter, limit } = this.#request;
    const batch: MergedKey[] = [];
    let projectedCount = this.#entryCount;
    let readCount = 0;
    while (!merger.needsRefill && projectedCount <= limit && readCount < READ_CONCURRENCY) {
      const next = merger.next();
      if (next === null) return { batch, isLast: true };
      batch.push(next);
      if (!next.isResolved) readCount += 1;
      if (next.entry !== null && this.#isVisible(next.entry)) projectedCount += 1;
      if (findCommonPrefix(next.name, prefix, delimiter) !== null) break;
    }
    return { batch, isLast: false };
  }

  /** Resolves the batch's unresolved keys in place. Returns an error message if a read failed, and otherwise ''. */
  async #resolveBatch(batch: MergedKey[]): Promise<string> {
    let readError = '';
    await Promise.all(
      batch.map(async ({ name, entry: listed, holders, isResolved }, i) => {
        if (isResolved) return;
        const outcome = await this.#readName(name, this.#deadline);
        const record = getListedRecord(outcome);
        // Nothing shows that a corrupt copy was chosen, so it must not hide the key.
        const isUnknown = record === null || (isCorruptCopy(record) && !this.#isVisible(toListedEntry(name, record)));
        if (outcome.kind === 'unavailable' && isUnknown) readError = `cannot read "${name}": ${outcome.detail}`;
        else {
          const entry = record && toListedEntry(name, record);
          const isAsListed = entry !== null && listed !== null && equalBallots(entry.version, listed.version);
          batch[i] = { name, entry, holders: isAsListed ? holders : [], isResolved: true };
        }
      }),
    );
    return readError;
  }

  /** Adds the key or its common prefix to the page, or skips the key if it is not visible. */
  #addToPage(merger: KeyMerger, { name, entry, holders }: MergedKey): 'processed' | 'page-full' {
    const { prefix, delimiter, limit } = this.#request;
    if (entry === null || !this.#isVisible(entry)) {
      this.#position = { kind: 'name', text: name };
      return 'processed';
    }
    if (this.#entryCount === limit) return 'page-full';
    const commonPrefix = findCommonPrefix(name, prefix, delimiter);
    if (commonPrefix === null) {
      this.#objects.push({ name, size: entry.size, version: entry.version, location: entry.location, holders });
      this.#position = { kind: 'name', text: name };
    } else {
      this.#commonPrefixes.push(commonPrefix);
      this.#position = { kind: 'prefix', text: commonPrefix };
      merger.skipPrefix(commonPrefix);
    }
    return 'processed';
  }

  #isVisible(entry: ListedEntry): boolean {
    return isVisibleEntry(entry, this.#request.includesHidden ?? false);
  }

  get #entryCount(): number {
    return this.#objects.length + this.#commonPrefixes.length;
  }

  get #remainingMs(): number {
    return getRemainingMs(this.#context, this.#deadline);
  }

  async #buildPage(kind: 'more' | 'end'): Promise<ListOutcome> {
    const cursor = kind === 'end' || this.#position === null ? null : encodeCursor(this.#position);
    const skipped = this.#skippedRanges.size > 0 && { skippedRanges: [...this.#skippedRanges.values()] };
    const page = { kind: 'page', commonPrefixes: this.#commonPrefixes, cursor, ...skipped } as const;
    if (this.#request.records !== 'all' || this.#objects.length === 0)
      return { ...page, objects: this.#objects.map(({ name, size, version }) => ({ name, size, version })) };
    const records = await this.#queue.recordLoads.run(this.#request.prefix, this.#objects.length, () =>
      loadListedRecords(this.#context, this.#readName, this.#objects, this.#deadline),
    );
    if (records instanceof Error) return toFailure(records.code, records.message);
    const objects: ListedObject[] = [];
    for (const { name } of this.#objects) {
      const record = records.get(name) ?? null;
      // An object may have been deleted or hidden after the scan.
      if (record !== null && this.#isVisible(toListedEntry(name, record))) objects.push(toListedObject(name, record));
    }
    // See `takeAll`.
    records.clear();
    const lost = this.#request.includesCorrupt === true ? undefined : objects.find(({ lostRecord }) => lostRecord);
    if (lost !== undefined) return toFailure(RECORD_LOST.code, `cannot read "${lost.name}": ${RECORD_LOST.detail}`);
    return { ...page, objects };
  }

  #backOff(attempt: number): Promise<void> {
    return new Promise((resolve) => {
      this.#context.timers.after(
        Math.min(takeBackoffDelayMs(this.#context, attempt, 'list'), this.#remainingMs),
        resolve,
      );
    });
  }
}

function isValidKeyPart(text: string): boolean {
  return text.isWellFormed() && Buffer.byteLength(text) <= MAX_NAME_BYTES;
}

/** A client's marker can be longer than any name, and replicas reject a message that contains such a bound. */
function truncateBound(from: ListLowerBound): ListLowerBound {
  if (from === null || Buffer.byteLength(from.name) <= MAX_NAME_BYTES) return from;
  const { read } = new TextEncoder().encodeInto(from.name, new Uint8Array(MAX_NAME_BYTES));
  return { name: from.name.slice(0, read), isInclusive: false };
}

function toListedEntry(name: string, { version, body, isHidden }: LiveRecord): ListedEntry {
  return { name, accepted: version, version, recordKind: isHidden === true ? 'hidden' : 'object', size: body.size };
}

function toListedObject(name: string, record: LiveRecord): ListedObject {
  const { version } = record;
  const { size } = record.body;
  if (isCorruptCopy(record)) return { name, size, version, lostRecord: toLostRecord(record), isUnavailable: true };
  return isLostRecord(record) ? { name, size, version, lostRecord: record } : { name, size, version, record };
}

function toFailure(code: ErrorCode, detail: string): ListOutcome {
  return { kind: 'failed', code, detail };
}
