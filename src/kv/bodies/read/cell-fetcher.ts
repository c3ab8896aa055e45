/**
 * Fetches the same byte range of several shards of one body: the wanted shards if they respond in time, and otherwise
 * any k. Every range is fetched independently, so a damaged file still supplies its intact cells.
 *
 * A slot only predicts which shard a node has; the reply decides. Members without a slot, such as previous replicas,
 * are asked when the replicas do not suffice, and so are the displaced shards that replies name. A node that fails to
 * supply a cell is avoided for this body, and a slow one for all bodies (peer-latencies.ts).
 *
 * Source: docs/internals/erasure-coding/reads.md#reads.
 */
import { freeBody } from '../../../common/domain/bodies/body-memory.ts';
import { getShardSize } from '../../../common/domain/bodies/erasure-code.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { ByteRange } from '../../../common/domain/registers/object-operation.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { Cell } from '../../../common/encoding/reed-solomon.ts';
import type { HeldCell, WrongCellTest } from '../../../common/encoding/shard-audit.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';
import type { Timer } from '../../../common/ports/clock.ts';
import type { ClusterView, ViewSource } from '../../../cluster/ring/cluster-view.ts';
import { findMember, findReplicasOf, isRemoved, type ReplicaSets } from '../../../cluster/ring/placement.ts';
import { fetchChunks, type ChunkFetchReply } from '../../../rpc/peer/chunk-fetches.ts';
import { fetchNodeCells, findUsableIndex } from '../../../rpc/peer/node-cells.ts';
import { getReply, type CallOutcome, type PeerCaller, type PeerTarget } from '../../../rpc/peer/peer-caller.ts';
import type { BodyIdentity } from '../../../storage/io/store.ts';
import type { DirectReader } from './direct-reads.ts';
import { PeerLatencies } from './peer-latencies.ts';
import { isOverloaded } from '../rejection.ts';

export interface CellFetcherDeps {
  readonly caller: PeerCaller;
  readonly sleeper: Sleeper;
  readonly views: ViewSource;
  /** If absent, the fetcher learns only from its own calls. */
  readonly latencies?: PeerLatencies;
}

export interface CellFetcherTask {
  readonly key: ObjectKey;
  readonly body: BodyIdentity;
  /** Nodes that may have a shard. Unless they are replicas, they need not reply. */
  readonly holders?: readonly NodeId[];
  /** If set, no other nodes are asked. */
  readonly isEligible?: (nodeId: NodeId) => boolean;
  /** These cells count as absent. Only whole cells can be recognized. */
  readonly isWrong?: WrongCellTest | undefined;
  /** If absent, every cell is fetched from its node. */
  readonly directReader?: DirectReader | undefined;
  /** They replace the first fetch's calls to the same nodes, if that is for the same range. */
  readonly sentAhead?: SentCalls | undefined;
}

export interface CellRequest {
  /** Shard numbers. */
  readonly wanted: readonly number[];
  /** In the shard files. A length of 0 only probes for them. */
  readonly offset: number;
  readonly length: number;
  readonly timeoutMs: number;
  /** Other shards are no substitute for the wanted ones. */
  readonly isExact?: boolean;
  /** Fills up with bytes whose checksum is lost, once every node has been asked. A probe accepts a damaged file. */
  readonly acceptsUnverified?: boolean;
  readonly isCanceled?: () => boolean;
}

export interface SentCalls {
  readonly calls: ReadonlyMap<NodeId, Promise<CallOutcome<'chunk-fetch'>>>;
  /** No call was sent before this. */
  readonly createdAt: MonotonicMs;
  /** In the shard files. */
  readonly range: ByteRange;
}

export interface CellResult {
  /** Includes the wanted shards, or else k distinct ones. The caller must free them. Null if there are too few. */
  readonly cells: readonly Cell[] | null;
  /** The number of distinct shards that supplied the range. */
  readonly foundCount: number;
  /** The nodes that may have the range but did not reply. Complete only if `cells` is null. */
  readonly silent: readonly NodeId[];
}

interface Candidate {
  readonly nodeId: NodeId;
  /** The expected shard number. */
  readonly index: number | undefined;
  readonly rank: number;
  /** Whether its silence leaves the existence of a cell in doubt. */
  readonly mustReply: boolean;
  /** Whether it stands for a displaced shard of the node, instead of its own file. */
  readonly isDisplaced?: boolean;
}

interface Round {
  readonly request: CellRequest;
  readonly sent: SentCalls | undefined;
  /** Best first. */
  readonly untried: Candidate[];
  /** The hedge timer of each call in flight, or null once the call is overdue. */
  readonly calls: Map<Candidate, Timer | null>;
  readonly cells: Map<number, Cell>;
  /** Cells without a checksum, the most plausible first. */
  readonly unverified: Cell[];
  readonly silent: NodeId[];
  /** Null once the round has ended. */
  resolve: ((result: CellResult) => void) | null;
}

const RANKS = { healthy: 0, slow: 1, failed: 2, withoutSlot: 3, unreachable: 4 } as const;
/** How long a node is avoided after it has failed to supply a cell of this body. */
const FAILURE_MEMORY_MS = 10_000;
/** After this many hedge delays, or half its timeout, a call counts as hung and is hedged regardless of the limit. */
const MAX_HEDGE_DELAYS = 5;

export class CellFetcher {
  readonly body: BodyIdentity;
  readonly dataShards: number;
  /** Whether any node has been too busy to read its cell. */
  hasSeenOverload = false;
  readonly #deps: CellFetcherDeps;
  readonly #task: CellFetcherTask;
  /** The shard number in each node's latest reply. */
  readonly #indexes = new Map<NodeId, number>();
  readonly #failedAt = new Map<NodeId, MonotonicMs>();
  readonly #latencies: PeerLatencies;
  #sentAhead: SentCalls | undefined;

  constructor(deps: CellFetcherDeps, task: CellFetcherTask) {
    this.body = task.body;
    this.dataShards = task.body.dataShards ?? 1;
    this.#deps = deps;
    this.#task = task;
    this.#sentAhead = task.sentAhead;
    this.#latencies = deps.latencies ?? new PeerLatencies(deps.sleeper.clock);
  }

  /** Never rejects. */
  fetch(request: CellRequest): Promise<CellResult> {
    const sent = this.#sentAhead;
    // A reply must have only one owner.
    this.#sentAhead = undefined;
    const isSent = sent?.range.offset === request.offset && sent.range.length === request.length;
    const isUnwanted = ({ index }: Candidate): number => Number(!request.wanted.includes(index ?? -1));
    const slow = this.#latencies.listSlow(request.wanted.length < this.dataShards);
    const getLatency = ({ nodeId }: Candidate): number => slow.get(nodeId) ?? 0;
    const untried = this.#listCandidates(slow).sort(
      (a, b) => a.rank - b.rank || getLatency(a) - getLatency(b) || isUnwanted(a) - isUnwanted(b),
    );
    return new Promise((resolve) => {
      const round: Round = {
        request,
        sent: isSent ? sent : undefined,
        untried,
        calls: new Map(),
        cells: new Map(),
        unverified: [],
        silent: [],
        resolve,
      };
      this.#advance(round);
      if (slow.size === 0 || request.length === 0 || round.resolve === null) return;
      // An avoided node must be able to show that it has recovered.
      const avoided = untried.find(({ nodeId, rank }) => rank === RANKS.slow && this.#latencies.tryRefresh(nodeId));
      if (avoided !== undefined) this.#start(round, avoided, false);
    });
  }

  /**
   * Fetches one chunk of every file, even if its checksum is lost. Never rejects.
   *
   * @param silent - The nodes that are not asked again. Receives those that may have a cell but do not reply.
   */
  async fetchAll(range: ByteRange, timeoutMs: number, silent: Set<NodeId>): Promise<HeldCell<string>[]> {
    const request = { key: this.#task.key, body: this.body, ...range, timeoutMs, acceptsUnverified: true };
    const fetches = this.#listCandidates().map(async ({ nodeId, mustReply }) => {
      const cells = silent.has(nodeId) ? [] : await fetchNodeCells(this.#deps.caller, this.#resolve(nodeId), request);
      if (cells === null && mustReply) silent.add(nodeId);
      return cells ?? [];
    });
    return (await Promise.all(fetches)).flat();
  }

  /** Estimates how many distinct shards exist. A new replica counts only once it has supplied a cell. */
  countShards(): number {
    const view = this.#deps.views.current();
    const old = view === null ? [] : this.#findSets(view).old;
    const holders = this.#listCandidates().filter(
      ({ nodeId, rank }) =>
        rank === RANKS.healthy && nodeId !== view?.self && (this.#indexes.has(nodeId) || old.includes(nodeId)),
    );
    return new Set(holders.map(({ index }) => index)).size;
  }

  /** Probes every shard, so that none of the files is closed if the body has been replaced. */
  async keepAlive(timeoutMs: number): Promise<void> {
    const holders = this.#listCandidates().filter(({ rank }) => rank <= RANKS.failed);
    await Promise.all(holders.map((holder) => this.#call(holder, { wanted: [], offset: 0, length: 0, timeoutMs })));
  }

  #findSets({ layout }: ClusterView): ReplicaSets {
    return findReplicasOf(layout, this.#task.key);
  }

  #listCandidates(slow?: ReadonlyMap<NodeId, number>): Candidate[] {
    const view = this.#deps.views.current();
    if (view === null) return [];
    const { layout, self, unreachable } = view;
    const { all, slots } = this.#findSets(view);
    const { holders = [], isEligible } = this.#task;
    const members = layout.members.map(({ nodeId }) => nodeId);
    return [...new Set([self, ...all, ...holders, ...members])].flatMap((nodeId) => {
      const isGone = isRemoved(layout, nodeId);
      const isReplica = all.includes(nodeId);
      if (isEligible?.(nodeId) === false || !members.includes(nodeId)) return [];
      if (unreachable.has(nodeId) && (isGone || !isReplica)) return [];
      const index = this.#indexes.get(nodeId) ?? (isGone ? undefined : slots?.get(nodeId));
      return { nodeId, index, rank: this.#rank(view, nodeId, index, slow?.has(nodeId) === true), mustReply: !isGone };
    });
  }

  #rank({ unreachable, overload }: ClusterView, nodeId: NodeId, index: number | undefined, isSlow: boolean): number {
    if (unreachable.has(nodeId)) return RANKS.unreachable;
    if (index === undefined) return RANKS.withoutSlot;
    const since = this.#failedAt.get(nodeId);
    const hasFailed =
      since !== undefined && elapsedMs(since, this.#deps.sleeper.clock.monotonicNow()) < FAILURE_MEMORY_MS;
    if (hasFailed || overload.slow.has(nodeId)) return RANKS.failed;
    return isSlow ? RANKS.slow : RANKS.healthy;
  }

  #advance(round: Round): void {
    const { request, cells, calls } = round;
    const needed = request.isExact === true ? Infinity : this.dataShards;
    if (cells.size >= needed || request.wanted.every((index) => cells.has(index))) return this.#end(round, true);
    if (request.isCanceled?.() === true) return this.#end(round, false);
    for (const candidate of selectCandidates(round, needed)) this.#start(round, candidate, true);
    if (calls.size > 0) return;
    for (const cell of round.unverified.splice(0)) {
      if (cells.size < needed && !cells.has(cell.index)) cells.set(cell.index, cell);
      else freeBody(cell.bytes);
    }
    this.#end(round, cells.size >= needed);
  }

  #start(round: Round, candidate: Candidate, isAwaited: boolean): void {
    const { clock } = this.#deps.sleeper;
    const { nodeId } = candidate;
    const startedAt = clock.monotonicNow();
    round.untried.splice(round.untried.indexOf(candidate), 1);
    round.calls.set(candidate, isAwaited ? this.#scheduleHedge(round, candidate, startedAt) : null);
    void this.#call(candidate, round.request, round.sent).then((reply) => {
      round.calls.get(candidate)?.cancel();
      round.calls.delete(candidate);
      const index = this.#validate(reply, round.request);
      if (index !== null)
        this.#latencies.recordReply(nodeId, elapsedMs(startedAt, clock.monotonicNow()), round.request.length === 0);
      if (candidate.isDisplaced !== true) this.#recordReply(round, candidate, index, reply?.displaced ?? []);
      if (reply === null) {
        if (candidate.mustReply) round.silent.push(nodeId);
      } else if (index === null || round.resolve === null || round.cells.has(index)) freeBody(reply.body);
      else addCell(round, { index, bytes: reply.body }, reply);
      if (round.resolve !== null) this.#advance(round);
    });
  }

  #scheduleHedge(round: Round, candidate: Candidate, startedAt: MonotonicMs): Timer {
    const { clock } = this.#deps.sleeper;
    const { calls, request } = round;
    const latencies = this.#latencies;
    const delayMs = Math.min(latencies.getHedgeDelayMs(), request.timeoutMs / 2);
    const hungMs = Math.min(MAX_HEDGE_DELAYS * delayMs, request.timeoutMs / 2);
    const onOverdue = (): void => {
      const waitedMs = elapsedMs(startedAt, clock.monotonicNow());
      if (!latencies.canHedge && waitedMs < hungMs) {
        calls.set(candidate, clock.after(Math.min(delayMs, hungMs - waitedMs), onOverdue));
        return;
      }
      latencies.recordOverdue(candidate.nodeId);
      const { size } = calls.set(candidate, null);
      this.#advance(round);
      latencies.recordHedges(calls.size - size);
    };
    return clock.after(delayMs, onOverdue);
  }

  /** @param index - The shard number of the node's own file, or null if that was of no use. */
  #recordReply({ untried }: Round, candidate: Candidate, index: number | null, displaced: readonly number[]): void {
    if (index === null) this.#failedAt.set(candidate.nodeId, this.#deps.sleeper.clock.monotonicNow());
    else this.#indexes.set(candidate.nodeId, index);
    if (displaced.length === 0) return;
    for (const other of displaced)
      untried.push({ ...candidate, index: other, rank: RANKS.withoutSlot, isDisplaced: true });
    untried.sort((a, b) => a.rank - b.rank);
  }

  /** Returns the shard number if the reply has usable bytes. */
  #validate(reply: ChunkFetchReply | null, { offset, length, acceptsUnverified = false }: CellRequest): number | null {
    if (reply === null) return null;
    const index = findUsableIndex(reply, this.dataShards, length, acceptsUnverified);
    return index === null || this.#task.isWrong?.({ index, bytes: reply.body }, offset) === true ? null : index;
  }

  #resolve(nodeId: NodeId): PeerTarget & { readonly nodeId: NodeId } {
    const layout = this.#deps.views.current()?.layout;
    return { nodeId, advertise: (layout && findMember(layout, nodeId)?.advertise) ?? '' };
  }

  async #call(candidate: Candidate, request: CellRequest, sent?: SentCalls): Promise<ChunkFetchReply | null> {
    const call = candidate.isDisplaced === true ? undefined : sent?.calls.get(candidate.nodeId);
    const name = call && request.length === 0 ? this.#findName(candidate) : undefined;
    if (call && sent && name !== undefined) this.#task.directReader?.adopt(name, call, sent.createdAt);
    const outcome = await (call ?? this.#send(candidate, request));
    this.hasSeenOverload ||= isOverloaded(outcome);
    return getReply(outcome, 'chunk-fetch-reply');
  }

  #send(candidate: Candidate, request: CellRequest): Promise<CallOutcome<'chunk-fetch'>> {
    const { directReader } = this.#task;
    const name = directReader && this.#findName(candidate);
    if (!directReader || name === undefined || candidate.isDisplaced === true || request.acceptsUnverified === true)
      return this.#sendCall(candidate, request);
    return directReader.fetch(name, request, (range, reopensFile) =>
      this.#sendCall(candidate, { ...request, ...range }, reopensFile),
    );
  }

  #findName({ nodeId }: Candidate): string | undefined {
    const layout = this.#deps.views.current()?.layout;
    return layout && findMember(layout, nodeId)?.name;
  }

  #sendCall(
    { nodeId, index, isDisplaced }: Candidate,
    request: CellRequest,
    reopensFile = false,
  ): Promise<CallOutcome<'chunk-fetch'>> {
    const { offset, length, timeoutMs, acceptsUnverified = false } = request;
    return fetchChunks(
      this.#deps.caller,
      this.#resolve(nodeId),
      {
        key: this.#task.key,
        bodyId: this.body.bodyId,
        shardBytes: getShardSize(this.body.size, this.dataShards),
        offset,
        length,
        wantsDamaged: acceptsUnverified && length > 0,
        preferredIndex: isDisplaced === true ? (index ?? null) : null,
        reopensFile,
      },
      timeoutMs,
    );
  }

  #end(round: Round, isComplete: boolean): void {
    const cells = [...round.cells.values()];
    for (const timer of round.calls.values()) timer?.cancel();
    freeCells(isComplete ? round.unverified : [...cells, ...round.unverified]);
    round.resolve?.({ cells: isComplete ? cells : null, foundCount: cells.length, silent: round.silent });
    round.resolve = null;
  }
}

function addCell(round: Round, cell: Cell, { state, recoveredChecksums }: ChunkFetchReply): void {
  if (state === 'intact' || round.request.length === 0) round.cells.set(cell.index, cell);
  // A cell that fails the checksums of a damaged trailer is rarely intact.
  else if (recoveredChecksums.length > 0) round.unverified.push(cell);
  else round.unverified.unshift(cell);
}

/** Selects the nodes to ask now, assuming that every call that is not overdue will succeed. */
function selectCandidates({ request, untried, calls, cells }: Round, needed: number): readonly Candidate[] {
  const expected = new Set<number | NodeId>(cells.keys());
  for (const [{ index, nodeId }, timer] of calls) if (timer !== null) expected.add(index ?? nodeId);
  if (expected.size >= needed) return [];
  const direct = request.wanted
    .filter((index) => !expected.has(index))
    .map((index) => untried.find((candidate) => candidate.index === index && candidate.rank <= RANKS.slow));
  if (direct.every((candidate): candidate is Candidate => candidate?.rank === RANKS.healthy)) return direct;
  const selected: Candidate[] = [];
  for (const candidate of untried) {
    const id = candidate.index ?? candidate.nodeId;
    if (expected.has(id)) continue;
    selected.push(candidate);
    if (expected.add(id).size < needed) continue;
    // Decoding saves no time if it needs the slow nodes too.
    const isNeeded = (each: Candidate | undefined): each is Candidate => each !== undefined && selected.includes(each);
    return direct.every(isNeeded) ? direct : selected;
  }
  // The remaining nodes are expected to have duplicates, but one of them may have another shard than its slot's.
  return selected.length === 0 && expected.size === cells.size ? [...untried] : selected;
}

export function freeCells(cells: readonly Cell[]): void {
  for (const { bytes } of cells) freeBody(bytes);
}
