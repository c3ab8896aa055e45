/**
 * Reads a coded body of one stripe whole, like an inline one. A coordinator that is a replica knows the body from its
 * index, so it requests the shards during the quorum read, and each reply also carries the sender's ballot. Under
 * a supervisor, the probes that permit direct reads of a larger body travel the same way. So does a short range.
 *
 * Source: docs/internals/erasure-coding/writes.md#small-bodies.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { BodyLimits } from '../../common/domain/bodies/body-limits.ts';
import { allocateBuffer, freeBody } from '../../common/domain/bodies/body-memory.ts';
import { findInShard, getShardSize } from '../../common/domain/bodies/erasure-code.ts';
import { objectKey } from '../../common/domain/cluster/hasher.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { ByteRange, GetRequest } from '../../common/domain/registers/object-operation.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import { computeCell, type Cell } from '../../common/encoding/reed-solomon.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { toTarget, type ReplicaSets } from '../../cluster/ring/placement.ts';
import { findUsableIndex } from '../../rpc/peer/node-cells.ts';
import { getReply, type CallOutcome } from '../../rpc/peer/peer-caller.ts';
import { isShortRange } from '../bodies/direct-reads.ts';
import type { OperationContext } from './operation-context.ts';

/** Whether the lookup of a coded body fetches its data. A stream may hold one chunk outside the read-ahead budget. */
export function isFetchedWhole(limits: BodyLimits, size: number, readsWhole: boolean): boolean {
  return size <= (readsWhole ? limits.chunkBytes : limits.inlineBytesMax);
}

/** Decoding a small cell costs less than fetching one, so the local shard is used even if it is parity. */
export function selectShards(dataShards: number, ownIndex = 0): readonly number[] {
  const indexes: number[] = [];
  for (let index = 0; index < dataShards - 1; index++) indexes.push(index);
  indexes.push(Math.max(ownIndex, dataShards - 1));
  return indexes;
}

/** Decodes a body of `size` bytes from exactly k whole shards. */
export function joinShards(cells: readonly Cell[], size: number): Buffer {
  const shardBytes = getShardSize(size, cells.length);
  const bytes = allocateBuffer(shardBytes * cells.length);
  for (let index = 0; index < cells.length; index++) {
    const cell = cells.find((each) => each.index === index);
    if (cell !== undefined) bytes.set(cell.bytes, index * shardBytes);
    else computeCell(cells, index, bytes.subarray(index * shardBytes, (index + 1) * shardBytes));
  }
  return bytes.length === size ? bytes : bytes.subarray(0, size);
}

/** Returns the place of a short range in its data shard, or null unless one cell has all of it. */
function findShortRange(
  { chunkBytes }: BodyLimits,
  { size, dataShards }: { readonly size: number; readonly dataShards: number },
  range: ByteRange | null | undefined,
): { readonly index: number; readonly range: ByteRange } | null {
  if (!range || !isShortRange(chunkBytes, range)) return null;
  const { index, offset, restBytes } = findInShard(size, dataShards, chunkBytes, range.offset);
  return range.length > restBytes ? null : { index, range: { offset, length: range.length } };
}

interface PrefetchPlan {
  readonly view: ClusterView;
  readonly key: ObjectKey;
  readonly body: { readonly bodyId: BodyId; readonly size: number; readonly dataShards: number };
  readonly isProbe: boolean;
  /** See `shard-read`. */
  readonly range: ByteRange | undefined;
  /** The nodes whose shards are requested. */
  readonly sources: readonly NodeId[];
  /** This node, and then the other sources. */
  readonly holders: readonly NodeId[];
}

export class ShardPrefetch {
  /** For a `CellFetcher` to continue with, if some shard is late or unusable. */
  readonly calls = new Map<NodeId, Promise<CallOutcome<'chunk-fetch'>>>();
  readonly createdAt: MonotonicMs;
  readonly #context: OperationContext;
  readonly #plan: PrefetchPlan;
  readonly #cells: Cell[] = [];

  /** Returns null unless the local record has such a coded body, and the replicas of its best shards are healthy. */
  static plan(
    context: OperationContext,
    view: ClusterView,
    name: string,
    sets: ReplicaSets,
    { readsWhole = false, predictRange }: Pick<GetRequest, 'readsWhole' | 'predictRange'>,
  ): ShardPrefetch | null {
    const { self, unreachable, overload } = view;
    const ownIndex = sets.slots?.get(self);
    if (ownIndex === undefined) return null;
    const key = objectKey(name, view.layout.keyBits);
    const summary = context.getLocalSummary(key);
    if (summary?.kind !== 'object' || summary.bodyId === null) return null;
    const { bodyId, size, dataShards } = summary;
    const isProbe = !isFetchedWhole(context.options.bodies, size, readsWhole);
    if (dataShards === 1) return null;
    const short = isProbe ? findShortRange(context.options.bodies, summary, predictRange?.(size)) : null;
    if (isProbe && short === null && context.directReads === undefined) return null;
    const wanted = short === null ? selectShards(dataShards, isProbe ? 0 : ownIndex) : [short.index];
    const sources: NodeId[] = [];
    const slow = context.latencies.listSlow();
    for (const [id, index] of sets.slots ?? []) {
      if (!wanted.includes(index) || unreachable.has(id) || overload.slow.has(id) || slow.has(id)) continue;
      if (id === self) sources.unshift(id);
      else if (context.acceptedBallots.canQuery(id)) sources.push(id);
    }
    const holders = sources[0] === self ? sources : [self, ...sources];
    // Without a spare replica, the read has no hedge timer to request the ballots that a slow disk delays.
    if (sources.length !== wanted.length || sets.all.length <= holders.length) return null;
    return new ShardPrefetch(context, {
      view,
      key,
      body: { bodyId, size, dataShards },
      isProbe,
      range: short?.range,
      sources,
      holders,
    });
  }

  private constructor(context: OperationContext, plan: PrefetchPlan) {
    this.#context = context;
    this.#plan = plan;
    this.createdAt = context.clock.monotonicNow();
  }

  get holders(): readonly NodeId[] {
    return this.#plan.holders;
  }

  get range(): ByteRange | null {
    return this.#plan.range ?? null;
  }

  /** Requests the shards. Calls `onBallot` once for each source, with null if it did not report its ballot. */
  start(timeoutMs: number, onBallot: (nodeId: NodeId, accepted: Ballot | null) => void): void {
    const { view, key, body, isProbe, range, sources } = this.#plan;
    const { bodyId, size, dataShards } = body;
    const { caller } = this.#context;
    const shardBytes = getShardSize(size, dataShards);
    const request = { kind: 'shard-read', epoch: view.layout.epoch, key, bodyId, shardBytes, isProbe, range } as const;
    for (const nodeId of sources) {
      const target = toTarget(view.layout, nodeId);
      const call = caller.call<'shard-read'>(target, request, timeoutMs);
      this.calls.set(nodeId, call);
      void call.then((outcome) => {
        const reply = getReply(outcome, 'chunk-fetch-reply');
        const index = reply && findUsableIndex(reply, dataShards, shardBytes, false);
        if (reply !== null && index !== null && !this.#cells.some((cell) => cell.index === index))
          this.#cells.push({ index, bytes: reply.body });
        onBallot(nodeId, reply?.accepted ?? null);
      });
    }
  }

  /** Whether the shards were requested for this body. The local record may not have been the chosen one. */
  isFor({ bodyId }: RecordBody): boolean {
    return bodyId === this.#plan.body.bodyId;
  }

  /** Returns a body of inline size if all shards have arrived, and frees them. */
  take(): Buffer | null {
    const { size, dataShards } = this.#plan.body;
    if (this.#cells.length < dataShards || size > this.#context.options.bodies.inlineBytesMax) return null;
    const bytes = joinShards(this.#cells, size);
    for (const cell of this.#cells.splice(0)) freeBody(cell.bytes);
    return bytes;
  }
}
