/**
 * Asks other replicas which ballot they accepted for a key. What the reads of one turn of the event loop ask of a node
 * goes to it in one message, and for the answer the node looks at nothing but its index.
 */
import type { Ballot } from '../../common/domain/ballot.ts';
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { PeerTarget } from '../../common/domain/peer-identity.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { BALLOT_KEYS_MAX } from '../../rpc/protocol/register-messages.ts';

interface Question {
  readonly key: ObjectKey;
  readonly done: (accepted: Ballot | null) => void;
}

/** What goes to one address in one epoch. */
interface Gathered {
  readonly target: PeerTarget;
  readonly epoch: Epoch;
  readonly questions: Question[];
}

/** Milliseconds for which a node that couldn't be asked isn't asked again: it is too old, or not reached. */
const SILENT_MS = 10_000;

export class AcceptedBallots {
  readonly #clock: Clock;
  readonly #caller: PeerCaller;
  readonly #timeoutMs: number;
  #gathered: Gathered[] = [];
  /** Nodes that couldn't be asked, since when. */
  readonly #refusedAt = new Map<NodeId | null, MonotonicMs>();

  constructor(clock: Clock, caller: PeerCaller, timeoutMs: number) {
    this.#clock = clock;
    this.#caller = caller;
    this.#timeoutMs = timeoutMs;
  }

  /** False: ask the node for its record instead. */
  mayAsk(nodeId: NodeId): boolean {
    const refusedAt = this.#refusedAt.size === 0 ? undefined : this.#refusedAt.get(nodeId);
    return refusedAt === undefined || elapsedMs(refusedAt, this.#clock.monotonicNow()) >= SILENT_MS;
  }

  /** Calls `done` once, later; with null when the node didn't say. */
  ask(target: PeerTarget, epoch: Epoch, key: ObjectKey, done: Question['done']): void {
    if (this.#gathered.length === 0) this.#clock.after(0, () => this.#send());
    let gathered = this.#gathered.find(
      (other) =>
        other.target.nodeId === target.nodeId && other.epoch === epoch && other.questions.length < BALLOT_KEYS_MAX,
    );
    if (gathered === undefined) this.#gathered.push((gathered = { target, epoch, questions: [] }));
    gathered.questions.push({ key, done });
  }

  #send(): void {
    const messages = this.#gathered;
    this.#gathered = [];
    for (const { target, epoch, questions } of messages) {
      const request = { kind: 'ballots', epoch, keys: questions.map(({ key }) => key) } as const;
      void this.#caller.call<'ballots'>(target, request, this.#timeoutMs).then((outcome) => {
        if (outcome.kind === 'not-sent') this.#refusedAt.set(target.nodeId, this.#clock.monotonicNow());
        else if (this.#refusedAt.size > 0) this.#refusedAt.delete(target.nodeId);
        const reply = outcome.kind === 'reply' && outcome.reply.kind === 'ballots-reply' ? outcome.reply : null;
        questions.forEach(({ done }, i) => {
          done(reply?.accepted[i] ?? null);
        });
      });
    }
  }
}
