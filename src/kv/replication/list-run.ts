/**
 * Produces one page of a listing. Reads keys in order until the page is full, returning each live object or its common
 * prefix. Keys on which the replicas disagree are resolved with linearizable reads, in batches.
 *
 * If the cluster layout changes or a quorum is temporarily unavailable, the scan resumes after the last resolved key.
 * At the deadline, it returns a partial page with a cursor, or fails if no key was resolved.
 */
import { formatBallot, getBallotWallMs } from '../../common/domain/ballot.ts';
import type { ErrorCode } from '../../common/domain/error-catalog.ts';
import { isAtOrAfter, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import { compareNames } from '../../common/domain/name-order.ts';
import type { ListedObject, ListOutcome, ListRequest } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { ListedEntry } from '../../rpc/protocol/message.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import {
  getResumeBound,
  findCommonPrefix,
  encodeCursor,
  parseCursor,
  type ListPosition,
} from '../../common/domain/list-cursor.ts';
import { takeBackoffDelayMs, getRemainingMs, type OperationContext } from './operation-context.ts';
import { loadListedRecords, type ReadRecordByName } from './listed-records.ts';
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

/** Limit on records being loaded by all listings on a node. With user metadata, each takes up to 100 KiB of heap. */
const MAX_LOADING_RECORDS = 2000;
const recordLoadSemaphores = new WeakMap<OperationContext, FairSemaphore>();

/** Returns one page. Never rejects. Failure codes: DHT_ERR_REQUEST_INVALID, DHT_ERR_NOT_READY, DHT_ERR_NO_QUORUM. */
export async function listNames(
  context: OperationContext,
  read: ReadRecordByName,
  request: ListRequest,
  deadline: MonotonicMs,
): Promise<ListOutcome> {
  const { prefix, delimiter, cursor } = request;
  if (!isValidKeyPart(prefix))
    return toFailure('DHT_ERR_REQUEST_INVALID', `the prefix must be valid UTF-8 of at most ${MAX_NAME_BYTES} bytes`);
  if (delimiter !== null && (delimiter === '' || !isValidKeyPart(delimiter)))
    return toFailure('DHT_ERR_REQUEST_INVALID', `the delimiter must be valid UTF-8 of 1 to ${MAX_NAME_BYTES} bytes`);
  const startPosition = cursor === null ? null : parseCursor(cursor);
  if (cursor !== null && startPosition === null) return toFailure('DHT_ERR_REQUEST_INVALID', 'the cursor is invalid');
  return await new PageLister(context, read, request, startPosition, deadline).run();
}

class PageLister {
  readonly #context: OperationContext;
  readonly #readName: ReadRecordByName;
  readonly #request: ListRequest;
  readonly #deadline: MonotonicMs;
  readonly #start: ListPosition | null;
  /** The last resolved key or common prefix, even if it was not added to the page. */
  #position: ListPosition | null;
  readonly #objects: ListedEntry[] = [];
  readonly #commonPrefixes: string[] = [];

  constructor(
    context: OperationContext,
    readName: ReadRecordByName,
    request: ListRequest,
    start: ListPosition | null,
    deadline: MonotonicMs,
  ) {
    this.#context = context;
    this.#readName = readName;
    this.#request = request;
    this.#start = start;
    this.#position = start;
    this.#deadline = deadline;
  }

  async run(): Promise<ListOutcome> {
    const { clock, options, views } = this.#context;
    const retryDeadline = plusMs(clock.monotonicNow(), options.unreachableTimeoutMs);
    for (let attempt = 1; ; attempt++) {
      const view = views.current();
      if (view === null) return toFailure('DHT_ERR_NOT_READY', 'this node has not joined a cluster yet');
      const scan = await this.#scan(view);
      if (scan.kind === 'more' || scan.kind === 'end') return await this.#buildPage(scan.kind);
      if (this.#remainingMs === 0 || (scan.kind === 'failed' && isAtOrAfter(clock.monotonicNow(), retryDeadline))) {
        if (this.#position !== this.#start) return await this.#buildPage('more');
        return toFailure(
          'DHT_ERR_NO_QUORUM',
          scan.kind === 'failed' ? scan.detail : 'the cluster layout changed repeatedly during the listing',
        );
      }
      if (scan.kind === 'failed') await this.#backOff(attempt);
    }
  }

  async #scan(view: ClusterView): Promise<ScanResult> {
    const { prefix, delimiter, limit } = this.#request;
    const from = this.#position === null ? (this.#request.from ?? null) : getResumeBound(this.#position);
    const isBeforePrefix = from !== null && compareNames(from.name, prefix) < 0;
    const isPastPrefix = from === null ? this.#position !== null : !isBeforePrefix && !from.name.startsWith(prefix);
    if (isPastPrefix) return { kind: 'end' };
    const merger = new KeyMerger(this.#context, view, { prefix, delimiter }, isBeforePrefix ? null : from);
    for (;;) {
      while (!merger.needsRefill) {
        const { batch, isLast } = this.#takeBatch(merger);
        const readError = batch.every(({ isResolved }) => isResolved) ? '' : await this.#resolveBatch(batch);
        for (const next of batch) {
          if (!next.isResolved) return { kind: 'failed', detail: readError };
          if (this.#addToPage(merger, next) === 'page-full') return { kind: 'more' };
        }
        if (isLast) return { kind: 'end' };
      }
      if (this.#entryCount === limit) return { kind: 'more' };
      if (this.#remainingMs === 0) return { kind: 'failed', detail: 'too few nodes replied before the deadline' };
      const fillOutcome = await merger.fill(
        limit - this.#entryCount + 1,
        Math.min(this.#context.options.callTimeoutMs, this.#remainingMs),
      );
      if (fillOutcome.kind !== 'filled') return fillOutcome;
    }
  }

  /**
   * Takes the next batch of keys. A batch ends at a key with a common prefix: if that key is live, the remaining keys
   * with that prefix are skipped.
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
      if (!next.isResolved || next.entry?.recordKind === 'object') projectedCount += 1;
      if (findCommonPrefix(next.name, prefix, delimiter) !== null) break;
    }
    return { batch, isLast: false };
  }

  /** Resolves the batch's unresolved keys in place. Returns an error message if a read failed, and otherwise ''. */
  async #resolveBatch(batch: MergedKey[]): Promise<string> {
    let readError = '';
    await Promise.all(
      batch.map(async ({ name, isResolved }, i) => {
        if (isResolved) return;
        const outcome = await this.#readName(name, this.#deadline);
        if (outcome.kind === 'unavailable') readError = `cannot read "${name}": ${outcome.detail}`;
        else
          batch[i] = {
            name,
            entry: outcome.kind === 'found' ? toListedEntry(name, outcome.record) : null,
            isResolved: true,
          };
      }),
    );
    return readError;
  }

  /** Adds the key or its common prefix to the page, or skips the key if it is not a live object. */
  #addToPage(merger: KeyMerger, { name, entry }: MergedKey): 'processed' | 'page-full' {
    const { prefix, delimiter, limit } = this.#request;
    if (entry?.recordKind !== 'object') {
      this.#position = { kind: 'name', text: name };
      return 'processed';
    }
    if (this.#entryCount === limit) return 'page-full';
    const commonPrefix = findCommonPrefix(name, prefix, delimiter);
    if (commonPrefix === null) {
      this.#objects.push(entry);
      this.#position = { kind: 'name', text: name };
    } else {
      this.#commonPrefixes.push(commonPrefix);
      this.#position = { kind: 'prefix', text: commonPrefix };
      merger.skipPrefix(commonPrefix);
    }
    return 'processed';
  }

  get #entryCount(): number {
    return this.#objects.length + this.#commonPrefixes.length;
  }

  get #remainingMs(): number {
    return getRemainingMs(this.#context, this.#deadline);
  }

  async #buildPage(kind: 'more' | 'end'): Promise<ListOutcome> {
    const cursor = kind === 'end' || this.#position === null ? null : encodeCursor(this.#position);
    const { records = 'none' } = this.#request;
    const entriesToLoad = this.#objects.filter(({ size }) => records === 'all' || (records === 'empty' && size === 0));
    const loadedRecords = entriesToLoad.length === 0 ? new Map<string, null>() : await this.#loadRecords(entriesToLoad);
    if (typeof loadedRecords === 'string') return toFailure('DHT_ERR_NO_QUORUM', loadedRecords);
    const objects = this.#objects.flatMap((entry) => {
      const record = loadedRecords.get(entry.name);
      if (record === undefined) return [toListedObject(entry)];
      // Null means that the object was deleted after the scan.
      return record === null ? [] : [{ ...toListedObject(toListedEntry(entry.name, record)), record }];
    });
    return { kind: 'page', objects, commonPrefixes: this.#commonPrefixes, cursor };
  }

  #loadRecords(entries: readonly ListedEntry[]): ReturnType<typeof loadListedRecords> {
    const semaphore =
      recordLoadSemaphores.get(this.#context) ?? new FairSemaphore(this.#context.clock, MAX_LOADING_RECORDS);
    recordLoadSemaphores.set(this.#context, semaphore);
    // Queue fairly by prefix, so that many listings of one prefix cannot starve the listings of others.
    return semaphore.run(this.#request.prefix, entries.length, () =>
      loadListedRecords(this.#context, this.#readName, entries, this.#deadline),
    );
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

function toListedEntry(name: string, { version, body }: LiveRecord): ListedEntry {
  return { name, accepted: version, version, recordKind: 'object', size: body.size };
}

function toListedObject({ name, size, version }: ListedEntry): ListedObject {
  return { name, size, etag: `"${formatBallot(version)}"`, modified: new Date(getBallotWallMs(version)).toISOString() };
}

function toFailure(code: ErrorCode, detail: string): ListOutcome {
  return { kind: 'failed', code, detail };
}
