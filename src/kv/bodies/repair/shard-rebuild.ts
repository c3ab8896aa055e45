/**
 * Produces the bytes of this node's shard for a download, as a copy of the same shard or from any k others.
 *
 * A shard has no digest of its own. Decoding therefore reads the whole body and verifies its digest, so that a shard
 * that is wrong despite its checksums never spreads to another. Source: docs/internals/erasure-coding/reads.md#rebuild.
 */
import { LRUCache } from 'lru-cache';
import { allocateBuffer, allocateChunk, freeBody } from '../../../common/domain/bodies/body-memory.ts';
import { getShardSize, type ShardId, type ShardSpec } from '../../../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { BodyId, NodeId } from '../../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { BodyReader } from '../../../common/domain/registers/object-operation.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { Cell } from '../../../common/encoding/reed-solomon.ts';
import {
  auditBody,
  createWrongCellTest,
  type HeldCell,
  type WrongCellTest,
} from '../../../common/encoding/shard-audit.ts';
import { ShardDecoder } from '../../../common/encoding/shard-decoder.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { DecoderStream, DecoderWorkers } from '../../../common/ports/byte-workers.ts';
import type { ClusterView, ViewSource } from '../../../cluster/ring/cluster-view.ts';
import { findReplicasOf, isRemoved } from '../../../cluster/ring/placement.ts';
import type { BodyIdentity } from '../../../storage/io/store.ts';
import type { ChunkSource, RemoteBodyReaderOptions } from '../read/body-reader.ts';
import { freeCells, type CellFetcher } from '../read/cell-fetcher.ts';
import type { Substitutes } from '../read/stripe-source.ts';

/** How a download ended. `mismatch`: the cells were intact by their checksums, but are not the body. */
export type RebuildOutcome = 'stored' | 'failed' | 'unavailable' | 'lost' | 'mismatch';

/** Pool chunks would be written with direct I/O, apart from the trailer, which costs a small shard a second seek. */
const MAX_CACHED_SHARD_BYTES = 4 * 2 ** 20;
const MAX_SEARCH_DELAY_MS = 86_400_000;
/** Forgetting a failure only costs another search. */
const MAX_FAILED_SEARCHES = 100_000;

/** Returns the shard that this node must store of a body, or null if it is not coded or this node has no slot. */
export function findOwnShard(view: ClusterView | null, key: ObjectKey, { dataShards }: BodyIdentity): ShardId | null {
  if (view === null || dataShards === undefined) return null;
  const index = findReplicasOf(view.layout, key).slots?.get(view.self);
  return index === undefined ? null : { dataShards, index };
}

/** Lists the other live replicas with this slot: during a rebalance, its previous or next holder. */
export function listSlotPeers({ layout, self, unreachable }: ClusterView, key: ObjectKey, slot: number): NodeId[] {
  const { all, slots } = findReplicasOf(layout, key);
  return all.filter((id) => id !== self && slots?.get(id) === slot && !unreachable.has(id) && !isRemoved(layout, id));
}

/** Supplies one shard's file. It never waits for a node, because decoding is the alternative. */
export function createShardSource(
  fetcher: CellFetcher,
  index: number,
  { chunkBytes, callTimeoutMs }: RemoteBodyReaderOptions,
): ChunkSource {
  return {
    plan: (offset, end) => [Math.min(chunkBytes, end - offset)],
    fetch: async (offset, [length = 0], isCanceled) => {
      const request = { wanted: [index], offset, length, timeoutMs: callTimeoutMs, isExact: true, isCanceled };
      const { cells } = await fetcher.fetch(request);
      if (cells === null) return { isMissingEverywhere: false, shouldWait: false };
      freeCells(cells.filter((cell) => cell.index !== index));
      return cells.filter((cell) => cell.index === index).map(({ bytes }) => bytes);
    },
  };
}

/** Returns the size of a coded body with the padding of its last stripe. */
export function getPaddedSize({ size, dataShards = 1 }: BodyIdentity): number {
  return getShardSize(size, dataShards) * dataShards;
}

/**
 * Turns the cells of a padded body into the cells of one shard, in a worker thread if one is available. The caller must
 * free them with `freeBody`, and must read to the end or cancel.
 */
export class ShardEncoder implements BodyReader {
  readonly #cells: BodyReader;
  readonly #substitutes: Substitutes;
  readonly #spec: ShardSpec;
  readonly #decoder: DecoderStream | ShardDecoder;

  constructor(cells: BodyReader, substitutes: Substitutes, spec: ShardSpec, workers: DecoderWorkers | undefined) {
    this.#cells = cells;
    this.#substitutes = substitutes;
    this.#spec = spec;
    this.#decoder = workers?.openDecoder(spec) ?? new ShardDecoder(spec);
  }

  /** @throws DhtError DHT_ERR_DATA_DAMAGED, in place of the last cell, if the cells were not the body. */
  async next(): Promise<Buffer | null> {
    const { size, shard } = this.#spec;
    const stripe: Cell[] = [];
    try {
      while (stripe.length < shard.dataShards) {
        const bytes = await this.#cells.next();
        if (bytes === null) return this.#close();
        stripe.push({ index: this.#substitutes.get(bytes) ?? stripe.length, bytes });
      }
      const allocate = size / shard.dataShards > MAX_CACHED_SHARD_BYTES ? allocateChunk : allocateBuffer;
      const output = allocate(stripe[0]?.bytes.length ?? 0);
      if (await this.#decoder.decode(stripe, output)) return output;
      freeBody(output);
      throw new DhtError('DHT_ERR_DATA_DAMAGED', 'the shards do not decode to the object data');
    } finally {
      freeCells(stripe);
    }
  }

  cancel(): void {
    this.#cells.cancel();
    this.#close();
  }

  #close(): null {
    if (!(this.#decoder instanceof ShardDecoder)) this.#decoder.close();
    return null;
  }
}

type SearchResult = Exclude<RebuildOutcome, 'mismatch'>;

/** The steps of one search. */
interface SearchSteps {
  /** Decodes the shard and stores it. */
  readonly decode: (isWrong?: WrongCellTest) => Promise<RebuildOutcome>;
  /** Usually `findWrongCells`. */
  readonly audit: () => Promise<WrongCellTest | Exclude<SearchResult, 'stored'>>;
}

/** Consecutive searches that read a whole body in vain. */
interface FailedSearch {
  readonly result: SearchResult;
  /** The epoch and the unreachable members. */
  readonly sources: string;
  readonly firstStartedAt: MonotonicMs;
  readonly endedAt: MonotonicMs;
}

/** Looks for k cells of each stripe that decode to a body. */
export class CellSearch {
  readonly #views: ViewSource;
  readonly #clock: Clock;
  readonly #failures = new LRUCache<BodyId, FailedSearch>({ maxSize: MAX_FAILED_SEARCHES, sizeCalculation: () => 1 });

  constructor(views: ViewSource, clock: Clock) {
    this.#views = views;
    this.#clock = clock;
  }

  /**
   * No cheap probe tells whether a wrong shard has become right. A failure therefore stands for as long as the body has
   * been failing, unless the members that can be asked change.
   */
  async run(bodyId: BodyId, { decode, audit }: SearchSteps): Promise<SearchResult> {
    const view = this.#views.current();
    const sources = [view?.layout.epoch, ...[...(view?.unreachable ?? [])].sort()].join();
    const startedAt = this.#clock.monotonicNow();
    const last = this.#failures.get(bodyId);
    const { firstStartedAt, endedAt } =
      last?.sources === sources ? last : { firstStartedAt: startedAt, endedAt: startedAt };
    const delayMs = Math.min(elapsedMs(firstStartedAt, endedAt), MAX_SEARCH_DELAY_MS);
    if (last !== undefined && elapsedMs(endedAt, startedAt) < delayMs) return last.result;
    this.#failures.delete(bodyId);
    const first = await decode();
    if (first !== 'mismatch') return first;
    const finding = await audit();
    const second = typeof finding === 'function' ? await decode(finding) : finding;
    // After another mismatch, the cells are no longer those of the audit.
    const result = second === 'mismatch' ? 'unavailable' : second;
    if (result === 'lost' || result === 'unavailable')
      this.#failures.set(bodyId, { result, sources, firstStartedAt, endedAt: this.#clock.monotonicNow() });
    return result;
  }
}

/**
 * Compares all cells of a body that has failed to decode. The result is `lost` only if every node has replied.
 *
 * @param throttle - Receives the bytes that are transferred or hashed, whichever are more. Returns false to give up.
 */
export async function findWrongCells(
  fetcher: CellFetcher,
  { chunkBytes, callTimeoutMs }: RemoteBodyReaderOptions,
  throttle: (bytes: number) => Promise<boolean>,
): ReturnType<SearchSteps['audit']> {
  const { body, dataShards } = fetcher;
  const silent = new Set<NodeId>();
  let cells: readonly HeldCell<string>[] = [];
  let isCanceled = false;
  const wrong = await auditBody({ ...body, dataShards }, chunkBytes, async (stripe, decodingCount) => {
    freeCells(cells);
    cells = await fetcher.fetchAll({ offset: stripe.cellOffset, length: stripe.cellBytes }, callTimeoutMs, silent);
    isCanceled = !(await throttle(Math.max(cells.length * stripe.cellBytes, decodingCount * stripe.length)));
    return isCanceled ? [] : cells;
  });
  freeCells(cells);
  if (wrong !== null) return createWrongCellTest(wrong);
  return isCanceled ? 'failed' : silent.size > 0 ? 'unavailable' : 'lost';
}
