/**
 * Asks every replica to stage a hard link to a large body that it already stores. One link is enough to proceed,
 * because the other replicas can download the body from that node when they receive the ACCEPT (R6).
 *
 * Of a coded body, each replica links its shard. The round counts these links, and restages the body if they are too
 * few (C1). Source: protocol#large-bodies.
 */
import type { FailureDomain } from '../../../common/domain/cluster/domain-survival.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { findMember, toTarget, type ReplicaSets } from '../../../cluster/ring/placement.ts';
import type { LinkRequest } from '../../../rpc/protocol/message.ts';
import { getReply } from '../../../rpc/peer/peer-caller.ts';
import { JointQuorum } from '../../register/joint-quorum.ts';
import { createShardQuorum } from '../../register/shard-count.ts';
import { buildOutOfSpaceRejection, parseOutOfSpace, type WriteRejection } from '../rejection.ts';
import type { UploadFanOutDeps } from './upload-fan-out.ts';

type LinkFanOutDeps = Pick<UploadFanOutDeps, 'caller' | 'sleeper' | 'rules'>;

export interface LinkFanOutOptions {
  readonly callTimeoutMs: number;
  /** How long to wait for a quorum after the first link, or for a link after a quorum has made none. */
  readonly graceMs: number;
  /** Replicas that are asked, but not waited for during that time. */
  readonly suspected: ReadonlySet<NodeId>;
  /** The hosts and zones outside each of which k shards must be linked. */
  readonly domains: readonly FailureDomain[];
}

export class LinkFanOut {
  /** The replicas that store the link. Grows as slower replicas reply. */
  readonly holders: NodeId[] = [];
  readonly #deps: LinkFanOutDeps;
  readonly #options: LinkFanOutOptions;
  readonly #layout: Layout;
  readonly #sets: ReplicaSets;
  readonly #request: LinkRequest;
  readonly #calls = new Map<NodeId, Promise<void>>();
  readonly #linked: JointQuorum;
  readonly #withSpace: JointQuorum;
  readonly #withoutSource: JointQuorum;
  readonly #graceStart = Promise.withResolvers<void>();
  readonly #quorumLinked = Promise.withResolvers<void>();
  #outOfSpace: WriteRejection | null = null;

  constructor(
    deps: LinkFanOutDeps,
    options: LinkFanOutOptions,
    layout: Layout,
    sets: ReplicaSets,
    request: LinkRequest,
    dataShards = 1,
  ) {
    this.#deps = deps;
    this.#options = options;
    this.#layout = layout;
    this.#sets = sets;
    this.#request = request;
    // A copy needs no wait here, because a replica accepts the record only once it has the body.
    this.#linked = createShardQuorum(sets, dataShards, deps.rules, dataShards === 1 ? [] : options.domains);
    this.#withSpace = new JointQuorum(sets);
    this.#withoutSource = new JointQuorum(sets);
  }

  /** Resolves to null if the body can be committed. Otherwise, removes the links that were made. Never rejects. */
  async run(): Promise<WriteRejection | null> {
    for (const nodeId of this.#sets.all) this.#calls.set(nodeId, this.#link(nodeId));
    await Promise.race([this.#graceStart.promise, Promise.all(this.#calls.values())]);
    const { graceMs, suspected } = this.#options;
    const awaited = Promise.all([...this.#calls].flatMap(([id, call]) => (suspected.has(id) ? [] : call)));
    await this.#deps.sleeper.withTimeout(Promise.race([this.#quorumLinked.promise, awaited]), graceMs);
    if (this.holders.length > 0 && !this.#withSpace.isImpossible()) return null;
    this.abort();
    return this.#outOfSpace ?? { code: 'DHT_ERR_NO_QUORUM', detail: 'no reachable replica has the data to be copied' };
  }

  /** Removes the links. Each request waits for the replica's reply to the link, so that it cannot overtake it. */
  abort(): void {
    const { name, bodyId } = this.#request;
    const request = { kind: 'stage-abort', name, bodyId } as const;
    for (const [nodeId, call] of this.#calls)
      void call.then(() =>
        this.#deps.caller.call<'stage-abort'>(toTarget(this.#layout, nodeId), request, this.#options.callTimeoutMs),
      );
  }

  async #link(nodeId: NodeId): Promise<void> {
    const { callTimeoutMs } = this.#options;
    const outcome = await this.#deps.caller.call<'link'>(toTarget(this.#layout, nodeId), this.#request, callTimeoutMs);
    const reply = getReply(outcome);
    const outOfSpace = parseOutOfSpace(reply);
    if (outOfSpace !== null) {
      this.#withSpace.recordFailure(nodeId);
      this.#outOfSpace = buildOutOfSpaceRejection(findMember(this.#layout, nodeId)?.name ?? nodeId, outOfSpace);
    }
    if (reply?.kind !== 'link-reply') return;
    if (!reply.isStored) {
      // The source has probably been replaced, and the key's other writes wait until the caller finds that out.
      this.#withoutSource.recordVote(nodeId);
      if (this.#withoutSource.isReached) this.#graceStart.resolve();
      return;
    }
    this.holders.push(nodeId);
    this.#linked.recordVote(nodeId);
    this.#graceStart.resolve();
    if (this.#linked.isReached) this.#quorumLinked.resolve();
  }
}
