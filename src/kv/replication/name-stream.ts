/**
 * An ordered stream of one node's object keys for a listing. It buffers one reply at a time.
 *
 * With a delimiter, the node returns only a sample of each common prefix: its keys up to the first visible one. Once
 * the sample is consumed, the caller must either skip the prefix or refill the stream.
 */
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { isVisibleEntry } from '../../rpc/protocol/list-messages.ts';
import type { ListedEntry, ListReply, PeerListRequest } from '../../rpc/protocol/message.ts';
import { getResumeBound, findCommonPrefix, type ListLowerBound } from '../../common/domain/registers/list-cursor.ts';

export interface NameSelection {
  readonly prefix: string;
  readonly delimiter: string | null;
  readonly includesHidden: boolean;
}

/** Margin over the node's expected share of the keys, so that random variation rarely costs another round trip. */
const OVERFETCH_KEYS = 16;
const OVERFETCH_FACTOR = 1.2;

export class NameStream {
  readonly nodeId: NodeId;
  readonly #selection: NameSelection;
  /** Fraction of the listed keys that the node holds, from 0 to 1. */
  readonly #keyFraction: number;
  #entries: readonly ListedEntry[] = [];
  #index = 0;
  #isLastPage = false;
  /** Start position of the next request. */
  #from: ListLowerBound;
  #isSampling: boolean;
  /** Whether the reply may omit further keys of the current common prefix. */
  #isPrefixTruncated: boolean;

  constructor(
    nodeId: NodeId,
    keyFraction: number,
    selection: NameSelection,
    from: ListLowerBound,
    isPrefixTruncated = false,
  ) {
    this.#isPrefixTruncated = isPrefixTruncated;
    this.nodeId = nodeId;
    this.#keyFraction = keyFraction;
    this.#selection = selection;
    this.#from = from;
    this.#isSampling = selection.delimiter !== null;
  }

  get isPrefixTruncated(): boolean {
    return this.#isPrefixTruncated;
  }

  get needsRefill(): boolean {
    return this.#isPrefixTruncated || (this.#index === this.#entries.length && !this.#isLastPage);
  }

  /** The next entry, or null if the stream has ended or needs a refill. */
  get nextEntry(): ListedEntry | null {
    return this.#isPrefixTruncated ? null : (this.#entries[this.#index] ?? null);
  }

  /** Builds a request sized for this node's share of the next `keyCount` visible keys. */
  buildRequest(epoch: number, keyCount: number): PeerListRequest {
    // If the sampled keys did not prove that the prefix exists, read it without sampling.
    this.#isSampling = this.#selection.delimiter !== null && !this.#isPrefixTruncated;
    const { prefix, includesHidden } = this.#selection;
    const delimiter = this.#isSampling ? this.#selection.delimiter : null;
    const limit = Math.ceil(Math.min(1, this.#keyFraction * OVERFETCH_FACTOR) * keyCount) + OVERFETCH_KEYS;
    return { kind: 'list', epoch, prefix, from: this.#from, limit, includesHidden, delimiter };
  }

  /** Buffers a reply. Returns false if the reply is invalid, in which case the node must be dropped. */
  fill({ entries, isLast }: Pick<ListReply, 'entries' | 'isLast'>): boolean {
    let previous = this.#from;
    for (const { name } of entries) {
      const order = previous === null ? 1 : compareNames(name, previous.name);
      if (!name.startsWith(this.#selection.prefix) || order < 0 || (order === 0 && previous?.isInclusive !== true))
        return false;
      previous = { name, isInclusive: false };
    }
    if (entries.length === 0 && !isLast) return false;
    this.#entries = entries;
    this.#index = 0;
    this.#isLastPage = isLast;
    this.#isPrefixTruncated = false;
    return true;
  }

  advance(): void {
    const entry = this.nextEntry;
    if (entry === null) return;
    this.#index += 1;
    this.#from = { name: entry.name, isInclusive: false };
    const { prefix, delimiter, includesHidden } = this.#selection;
    this.#isPrefixTruncated =
      this.#isSampling &&
      isVisibleEntry(entry, includesHidden) &&
      findCommonPrefix(entry.name, prefix, delimiter) !== null;
  }

  /** Skips all keys with the common prefix. The next entry must be within or after that prefix. */
  skipPrefix(commonPrefix: string): void {
    while (this.#entries[this.#index]?.name.startsWith(commonPrefix) === true) this.#index += 1;
    this.#isPrefixTruncated = false;
    const next = getResumeBound({ kind: 'prefix', text: commonPrefix });
    if (next === null) this.#isLastPage = true;
    else if (this.#from === null || compareNames(next.name, this.#from.name) > 0) this.#from = next;
  }
}
