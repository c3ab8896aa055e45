/**
 * Queries other replicas for a key's accepted Paxos ballot. Queries to the same node within one event-loop tick are
 * batched into one RPC, which the replica serves from its index.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { getReply, type PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { MAX_BALLOT_KEYS } from '../../rpc/protocol/register-messages.ts';

interface BallotQuery {
  readonly key: ObjectKey;
  readonly done: (accepted: Ballot | null) => void;
}

/** Queries for one node in one epoch. */
interface QueryBatch {
  readonly target: PeerTarget;
  readonly epoch: Epoch;
  readonly queries: BallotQuery[];
}

/** How long to stop querying a node that is unreachable. */
const COOLDOWN_MS = 10_000;

export class AcceptedBallots {
  readonly #clock: Clock;
  readonly #caller: PeerCaller;
  readonly #timeoutMs: number;
  #batches: QueryBatch[] = [];
  /** Time of the last failed send, by node. */
  readonly #failedAt = new Map<NodeId | null, MonotonicMs>();

  constructor(clock: Clock, caller: PeerCaller, timeoutMs: number) {
    this.#clock = clock;
    this.#caller = caller;
    this.#timeoutMs = timeoutMs;
  }

  /** Returns false if the caller should send a full READ instead. */
  canQuery(nodeId: NodeId): boolean {
    const failedAt = this.#failedAt.size === 0 ? undefined : this.#failedAt.get(nodeId);
    return failedAt === undefined || elapsedMs(failedAt, this.#clock.monotonicNow()) >= COOLDOWN_MS;
  }

  /** Calls `done` once, asynchronously, with the ballot or with null if the node did not report one. */
  query(target: PeerTarget, epoch: Epoch, key: ObjectKey, done: BallotQuery['done']): void {
    if (this.#batches.length === 0) this.#clock.after(0, () => this.#send());
    let batch = this.#batches.find(
      (other) =>
        other.target.nodeId === target.nodeId && other.epoch === epoch && other.queries.length < MAX_BALLOT_KEYS,
    );
    if (batch === undefined) this.#batches.push((batch = { target, epoch, queries: [] }));
    batch.queries.push({ key, done });
  }

  #send(): void {
    const batches = this.#batches;
    this.#batches = [];
    for (const { target, epoch, queries } of batches) {
      const request = { kind: 'ballots', epoch, keys: queries.map(({ key }) => key) } as const;
      void this.#caller.call<'ballots'>(target, request, this.#timeoutMs).then((outcome) => {
        if (outcome.kind === 'not-sent') this.#failedAt.set(target.nodeId, this.#clock.monotonicNow());
        else if (this.#failedAt.size > 0) this.#failedAt.delete(target.nodeId);
        const reply = getReply(outcome, 'ballots-reply');
        queries.forEach(({ done }, i) => {
          done(reply?.accepted[i] ?? null);
        });
      });
    }
  }
}
