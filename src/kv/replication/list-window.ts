/**
 * Reads a window of a listing: an interval of names, for which each replica returns its visible keys and only digests
 * of its tombstones and hidden records. A reply is confirmed if a quorum shares each of its digests, which proves that
 * every omitted record is chosen. Other replies are discarded, such as that of a replica that has missed deletes.
 *
 * Nodes that store different keys stop at different names, so a second round gives them all the same bounds. If they
 * still disagree, the window shrinks toward the first difference, which the caller then reads key by key.
 *
 * Source: protocol R18.
 */
import { hasQuorum } from '../../common/domain/cluster/quorum.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { findCommonPrefix } from '../../common/domain/registers/list-cursor.ts';
import { compareNames } from '../../common/domain/registers/name-order.ts';
import type { Timer } from '../../common/ports/clock.ts';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { findReplicasOfName, getAllReplicaSets, toTarget } from '../../cluster/ring/placement.ts';
import { getReply } from '../../rpc/peer/peer-caller.ts';
import { MAX_WINDOW_SAMPLES } from '../../rpc/protocol/list-messages.ts';
import type { ListWindowReply, ListWindowRequest, PeerListRequest } from '../../rpc/protocol/message.ts';
import type { NameSelection } from './name-stream.ts';
import type { OperationContext } from './operation-context.ts';
import type { RingQuorum } from './ring-quorum.ts';

type Replies = ReadonlyMap<NodeId, ListWindowReply>;
type Requests = ReadonlyMap<NodeId, PeerListRequest>;
type Bounds = Pick<ListWindowRequest, 'until' | 'samples'>;

export interface ListWindow {
  /** The confirmed replies, which include a quorum of every token range. */
  readonly replies: Replies;
  /** The last name that all of them cover, or null if they cover the rest of the listing. */
  readonly end: string | null;
  /** The replies do not cover the names that follow one of these within its common prefix. */
  readonly samples: readonly string[];
}

interface Round {
  readonly replies: Replies;
  readonly window: ListWindow | null;
}

/** See `NameWalk.budget`. */
const MAX_SCAN_LIMIT = 2048;
const MIN_SCAN_LIMIT = 32;
const SHRINK_FACTOR = 4;
/** Multiplies the limits of the second round, so that every node reaches the bound. */
const ALIGNMENT_HEADROOM = 2;
/** How long the remaining nodes are awaited if the first quorum disagrees. */
const STRAGGLER_WAIT_MS = 100;
/** A node that falls further behind is left out, so it neither builds up a backlog nor delays every round. */
const MAX_CALLS_PER_NODE = 2;

export class WindowReader {
  readonly #context: OperationContext;
  readonly #view: ClusterView;
  readonly #quorum: RingQuorum;
  /** Includes the nodes in another epoch. */
  readonly #failedNodes: Set<NodeId>;
  readonly #callsInFlight = new Map<NodeId, number>();
  #scanLimit = MAX_SCAN_LIMIT;

  constructor(context: OperationContext, view: ClusterView, quorum: RingQuorum) {
    this.#context = context;
    this.#view = view;
    this.#quorum = quorum;
    this.#failedNodes = new Set(view.unreachable);
  }

  /**
   * @param requests - By node. They must differ only in their limits.
   * @returns Null if the next keys must be read individually.
   */
  async read(requests: Requests, selection: NameSelection, getTimeoutMs: () => number): Promise<ListWindow | null> {
    for (;;) {
      let round = await this.#runRound(requests, null, getTimeoutMs());
      if (round?.window === null)
        round = await this.#runRound(requests, this.#align(round.replies, selection), getTimeoutMs());
      if (round === null) return null;
      if (round.window !== null) {
        this.#scanLimit = Math.min(2 * this.#scanLimit, MAX_SCAN_LIMIT);
        return round.window;
      }
      if (this.#scanLimit === MIN_SCAN_LIMIT) return null;
      this.#scanLimit = Math.max(this.#scanLimit / SHRINK_FACTOR, MIN_SCAN_LIMIT);
    }
  }

  /** Resolves to null if no quorum replies. */
  #runRound(requests: Requests, bounds: Bounds | null, timeoutMs: number): Promise<Round | null> {
    const pending = new Map([...requests].filter(([nodeId]) => this.#isAvailable(nodeId)));
    if (timeoutMs === 0 || pending.size === 0 || !this.#isQuorum(pending)) return Promise.resolve(null);
    const { promise, resolve } = Promise.withResolvers<Round | null>();
    const replies = new Map<NodeId, ListWindowReply>();
    let timer: Timer | undefined;
    const finish = (round: Round | null): void => {
      timer?.cancel();
      pending.clear();
      resolve(round);
    };
    const onReply = (nodeId: NodeId, reply: ListWindowReply | null): void => {
      if (!pending.delete(nodeId)) return;
      if (reply !== null) replies.set(nodeId, reply);
      if (!this.#isQuorum(replies, pending)) return finish(null);
      if (!this.#isQuorum(replies)) return;
      const round = { replies, window: this.#confirm(replies, bounds?.samples ?? []) };
      if (round.window !== null || pending.size === 0) return finish(round);
      timer ??= this.#context.timers.after(STRAGGLER_WAIT_MS, () => finish(round));
    };
    for (const [nodeId, request] of pending)
      void this.#call(nodeId, this.#buildRequest(request, bounds), timeoutMs).then((reply) => onReply(nodeId, reply));
    return promise;
  }

  #buildRequest(request: PeerListRequest, bounds: Bounds | null): ListWindowRequest {
    const headroom = bounds === null ? 1 : ALIGNMENT_HEADROOM;
    const limits = { limit: headroom * request.limit, scanLimit: headroom * this.#scanLimit };
    return { ...request, kind: 'list-window', until: null, samples: [], ...bounds, ...limits };
  }

  async #call(nodeId: NodeId, request: ListWindowRequest, timeoutMs: number): Promise<ListWindowReply | null> {
    const { layout } = this.#view;
    this.#callsInFlight.set(nodeId, (this.#callsInFlight.get(nodeId) ?? 0) + 1);
    const outcome = await this.#context.caller.call<'list-window'>(toTarget(layout, nodeId), request, timeoutMs);
    this.#callsInFlight.set(nodeId, (this.#callsInFlight.get(nodeId) ?? 1) - 1);
    const reply = getReply(outcome, 'list-window-reply');
    if (reply?.epoch === layout.epoch) return reply;
    this.#failedNodes.add(nodeId);
    return null;
  }

  #isAvailable(nodeId: NodeId): boolean {
    return !this.#failedNodes.has(nodeId) && (this.#callsInFlight.get(nodeId) ?? 0) < MAX_CALLS_PER_NODE;
  }

  #isQuorum(...nodes: readonly ReadonlyMap<NodeId, unknown>[]): boolean {
    return this.#quorum.watch(new Set(nodes.flatMap((byNode) => [...byNode.keys()])))();
  }

  #confirm(replies: Replies, samples: readonly string[]): ListWindow | null {
    const confirmed = new Map(replies);
    if (this.#context.rules.listSkipsOnlyChosen) for (const id of this.#findDissenters(replies)) confirmed.delete(id);
    if (!this.#isQuorum(confirmed)) return null;
    const [end = null] = Array.from(confirmed.values(), (reply) => reply.end).sort(compareEnds);
    return { replies: confirmed, end, samples: samples.filter((name) => compareEnds(name, end) <= 0) };
  }

  /** Yields the nodes with a digest that no quorum of its replica group shares. Omitting nothing is a digest too. */
  *#findDissenters(replies: Replies): Generator<NodeId> {
    const byGroup = new Map<number, Map<NodeId, string>>();
    for (const [nodeId, { digests }] of replies) {
      for (const { group, high, low } of digests)
        byGroup.set(group, (byGroup.get(group) ?? new Map<NodeId, string>()).set(nodeId, `${high}:${low}`));
    }
    for (const [group, digests] of byGroup) {
      const sets = getAllReplicaSets(this.#view.layout)[group];
      const isShared = (nodeId: NodeId): boolean =>
        sets !== undefined && hasQuorum(sets, (id) => replies.has(id) && digests.get(id) === digests.get(nodeId));
      yield* (sets?.all ?? [...digests.keys()]).filter((nodeId) => !isShared(nodeId));
    }
  }

  /** Returns the furthest bounds that a quorum has reached. They affect only whether the digests can match. */
  #align(replies: Replies, selection: NameSelection): Bounds {
    const nodes = new Set<NodeId>();
    const isQuorum = this.#quorum.watch(nodes);
    let until: string | null = null;
    for (const [nodeId, { end }] of [...replies].sort(([, a], [, b]) => compareEnds(b.end, a.end))) {
      until = end;
      nodes.add(nodeId);
      if (isQuorum()) break;
    }
    const samples = this.#findSamples(replies, selection).filter((name) => compareEnds(name, until) <= 0);
    return { until: samples[MAX_WINDOW_SAMPLES - 1] ?? until, samples: samples.slice(0, MAX_WINDOW_SAMPLES) };
  }

  /** Returns, in order, the first key of each common prefix that a quorum has listed. */
  #findSamples(replies: Replies, { prefix, delimiter }: NameSelection): string[] {
    const getPrefix = (name: string): string | null => findCommonPrefix(name, prefix, delimiter);
    const holders = new Map<string, NodeId[]>();
    for (const [nodeId, { entries }] of replies) {
      for (const { name } of entries)
        if (getPrefix(name) !== null) holders.set(name, [...(holders.get(name) ?? []), nodeId]);
    }
    return [...holders]
      .filter(([name, ids]) => hasQuorum(findReplicasOfName(this.#view.layout, name), (id) => ids.includes(id)))
      .map(([name]) => name)
      .sort(compareNames)
      .filter((name, i, names) => getPrefix(name) !== getPrefix(names[i - 1] ?? ''));
  }
}

/** Null follows every name. */
function compareEnds(a: string | null, b: string | null): number {
  return a === null || b === null ? Number(a === null) - Number(b === null) : compareNames(a, b);
}
