/**
 * Collects one reply to a listing from the local index, with a bounded amount of work. The reply is not a snapshot,
 * and need not be: the coordinator decides each key separately.
 *
 * Keys that this node no longer replicates are omitted. With a delimiter, the keys after the first visible one of each
 * common prefix are skipped by a seek.
 */
import { ZERO_BALLOT } from '../../common/domain/registers/ballot.ts';
import { findCommonPrefix, getResumeBound } from '../../common/domain/registers/list-cursor.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import { yieldIfDue } from '../../common/pacing/time-slice.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { findReplicasOf } from '../../cluster/ring/placement.ts';
import {
  isVisibleEntry,
  MAX_LIST_REPLY_BYTES,
  MAX_LISTED_ENTRY_BYTES,
  measureListedEntry,
} from '../../rpc/protocol/list-messages.ts';
import type {
  ListedEntry,
  ListReply,
  ListWindowReply,
  ListWindowRequest,
  PeerListRequest,
} from '../../rpc/protocol/message.ts';
import type { NamedEntry, NameWalk, NameWalkResult, Store } from '../../storage/io/store.ts';
import { GroupDigests } from './replica-groups.ts';

interface ListCollectorDeps {
  readonly clock: Clock;
  readonly store: Pick<Store, 'scanner'>;
}

export interface ListSourceOptions {
  /** Maximum entries per reply, visible or not. */
  readonly entriesMax: number;
  /** Maximum work per reply (see `NameWalk.budget`). Higher values need fewer replies but block the loop longer. */
  readonly scanLimit: number;
}

/** A reply is sparse once its invisible entries exceed these shares of `entriesMax` and of the visible ones, summed. */
const SPARSE_SHARE_OF_MAX = 1 / 32;
const SPARSE_SHARE_OF_VISIBLE = 1 / 8;
/** On a busy node, yielding before every seek would cost a turn of the event loop per common prefix. */
const SEEKS_PER_STEP = 128;

export class ListCollector {
  readonly #deps: ListCollectorDeps;
  readonly #view: ClusterView;
  readonly #options: ListSourceOptions;
  readonly #request: PeerListRequest | ListWindowRequest;
  readonly #entries: ListedEntry[] = [];
  #visibleCount = 0;
  #seekCount = 0;
  #bytesLeft = MAX_LIST_REPLY_BYTES;

  constructor(
    deps: ListCollectorDeps,
    view: ClusterView,
    options: ListSourceOptions,
    request: PeerListRequest | ListWindowRequest,
  ) {
    this.#deps = deps;
    this.#view = view;
    this.#options = options;
    this.#request = request;
  }

  collect(): Promise<ListReply | ListWindowReply> {
    return this.#request.kind === 'list' ? this.#collectAll() : this.#collectWindow(this.#request);
  }

  async #collectAll(): Promise<ListReply> {
    const entries = this.#entries;
    const end = await this.#scan({ until: null, samples: [], scanLimit: Infinity }, null);
    // Only an entry can tell the scan position. The zero ballot states that this node has no record of the name.
    if (end !== null && entries.length === 0)
      entries.push({ name: end, accepted: ZERO_BALLOT, version: ZERO_BALLOT, recordKind: 'tombstone', size: 0 });
    const isSparse = end !== null && (this.#isSparse || this.#visibleCount === 0);
    return { kind: 'list-reply', epoch: this.#request.epoch, entries, isLast: end === null, isSparse };
  }

  async #collectWindow(request: ListWindowRequest): Promise<ListWindowReply> {
    const { layout, self } = this.#view;
    const skipped = new GroupDigests(layout);
    const end = await this.#scan(request, skipped.add);
    const digests = skipped.list(self);
    return { kind: 'list-window-reply', epoch: request.epoch, entries: this.#entries, end, digests };
  }

  /** Returns the name up to which the scan is complete, or null if no name follows. */
  async #scan(
    bounds: Pick<ListWindowRequest, 'until' | 'samples' | 'scanLimit'>,
    onSkip: NameWalk['onSkip'],
  ): Promise<string | null> {
    const { prefix, delimiter, includesHidden } = this.#request;
    let { from } = this.#request;
    let budget = Math.min(bounds.scanLimit, this.#options.scanLimit);
    let sampleIndex = 0;
    do {
      const sample = bounds.samples[sampleIndex];
      const until = sample ?? bounds.until;
      // A walk that ends at a sample must not pass it.
      const visit: NameWalk['visit'] = (entry) => this.#add(entry, sample === undefined);
      const walk = { prefix, from, until, includesHidden, budget, onSkip, visit };
      const { stoppedAt, cost } = await this.#walk(walk);
      const last = stoppedAt ?? sample;
      if (last === undefined) break;
      budget -= Math.max(cost, 1);
      const commonPrefix = findCommonPrefix(last, prefix, delimiter);
      if (commonPrefix === null || budget <= 0 || this.#isFull) return last;
      if (sample?.startsWith(commonPrefix) === true) sampleIndex++;
      from = getResumeBound({ kind: 'prefix', text: commonPrefix });
    } while (from !== null && (bounds.until === null || compareNames(from.name, bounds.until) <= 0));
    return bounds.until;
  }

  async #walk(walk: NameWalk): Promise<NameWalkResult> {
    if (++this.#seekCount % SEEKS_PER_STEP === 0) await yieldIfDue(this.#deps.clock, walk.prefix);
    return await this.#deps.store.scanner.walkNames(walk);
  }

  /** Stops the walk if the reply is full. At the first visible key of a common prefix, it skips the others or stops. */
  #add(location: NamedEntry, maySkip: boolean): ReturnType<NameWalk['visit']> {
    const { name, key, accepted, version, kind, size, isHidden } = location;
    const { prefix, delimiter, includesHidden } = this.#request;
    if (!findReplicasOf(this.#view.layout, key).all.includes(this.#view.self)) return 'continue';
    const entry: ListedEntry = { name, accepted, version, recordKind: isHidden ? 'hidden' : kind, size, location };
    const isVisible = isVisibleEntry(entry, includesHidden);
    this.#entries.push(entry);
    this.#bytesLeft -= measureListedEntry(entry);
    if (isVisible) this.#visibleCount++;
    if (this.#isFull) return 'stop';
    const commonPrefix = isVisible ? findCommonPrefix(name, prefix, delimiter) : null;
    if (commonPrefix === null) return 'continue';
    return maySkip ? { skipPrefix: commonPrefix } : 'stop';
  }

  get #isFull(): boolean {
    const request = this.#request;
    return (
      this.#visibleCount >= Math.max(request.limit, 1) ||
      this.#entries.length >= this.#options.entriesMax ||
      this.#bytesLeft < MAX_LISTED_ENTRY_BYTES ||
      (request.kind === 'list' && request.stopsIfSparse === true && this.#isSparse)
    );
  }

  get #isSparse(): boolean {
    const allowance = SPARSE_SHARE_OF_MAX * this.#options.entriesMax + SPARSE_SHARE_OF_VISIBLE * this.#visibleCount;
    return this.#entries.length - this.#visibleCount > allowance;
  }
}
