/**
 * Calls between nodes of one process: no frames, no connections, only what may happen to a message. It is late, lost,
 * delivered twice, or cut off in one direction. Whoever is called hears who calls, as by a HELLO.
 */
import type { ClusterId, Epoch } from '../../../../src/common/domain/ids.ts';
import type { PeerIdentity, PeerTarget } from '../../../../src/common/domain/peer-identity.ts';
import type { CallOutcome, PeerCaller, RequestHandler } from '../../../../src/rpc/peer/peer-caller.ts';
import type { RequestKind, RequestOf } from '../../../../src/rpc/protocol/message.ts';
import type { Lifeline } from '../lifeline.ts';
import { chance, type SimRandom } from '../sim-random.ts';
import type { SimClock } from '../sim-clock.ts';

/** A process that can be called, and calls. */
export interface Peer {
  readonly identity: PeerIdentity;
  readonly lifeline: Lifeline;
  readonly handler: RequestHandler;
  clusterId(): ClusterId | null;
  epoch(): Epoch;
  /** That process is there, and in this epoch. */
  saw(peer: PeerIdentity, epoch: Epoch): void;
}

export interface MessageFaults {
  /** Chance that a message is lost. */
  lossRate: number;
  /** Chance that it arrives twice. */
  doubleRate: number;
  /** Whole milliseconds that it takes at most. */
  delayMsMax: number;
  /** Chance that it takes up to a second all the same. */
  slowRate: number;
}

export class MemoryNetwork {
  readonly #clock: SimClock;
  readonly #random: SimRandom;
  readonly faults: MessageFaults;
  /** By address; only those that run. */
  readonly peers = new Map<string, Peer>();
  /** Directions in which nothing passes, `from>to`. */
  readonly cuts = new Set<string>();
  /** Requests so far, by kind. */
  readonly requests = new Map<RequestKind, number>();

  constructor(clock: SimClock, random: SimRandom, faults: MessageFaults) {
    this.#clock = clock;
    this.#random = random;
    this.faults = faults;
  }

  callerOf(self: () => Peer): PeerCaller {
    return { call: (target, request, timeoutMs) => this.#call(self(), target, request, timeoutMs) };
  }

  /** Carries something from one machine to another, if it arrives. */
  carry(from: string, to: string, arrive: () => void): void {
    const { lossRate, doubleRate, slowRate } = this.faults;
    const delayMsMax = slowRate > 0 && chance(this.#random, slowRate) ? 1_000 : this.faults.delayMsMax;
    if ((this.cuts.size > 0 && this.cuts.has(`${from}>${to}`)) || chance(this.#random, lossRate)) return;
    this.#clock.after(1 + this.#random.below(delayMsMax), arrive);
    if (chance(this.#random, doubleRate)) this.#clock.after(1 + this.#random.below(3 * delayMsMax), arrive);
  }

  #call<K extends RequestKind>(
    caller: Peer,
    { advertise, nodeId }: PeerTarget,
    request: RequestOf<K> & { readonly kind: K },
    timeoutMs: number,
  ): Promise<CallOutcome<K>> {
    const { identity: from } = caller;
    this.requests.set(request.kind, (this.requests.get(request.kind) ?? 0) + 1);
    if (nodeId === from.nodeId)
      return caller.handler.handle(from, request, timeoutMs, caller.epoch()).then((reply) => ({
        kind: 'reply',
        from: from.nodeId,
        reply,
      }));
    const epoch = caller.epoch();
    const clusterId = caller.clusterId();
    return new Promise((resolve) => {
      const timer = this.#clock.after(timeoutMs, () => {
        caller.lifeline.deliver(() => {
          resolve({ kind: 'no-answer', detail: 'timed out' });
        });
      });
      const answer = (outcome: CallOutcome<K>, by: Peer | null): void => {
        const present = by?.epoch() ?? 0;
        this.carry(advertise, from.advertise, () => {
          caller.lifeline.deliver(() => {
            timer.cancel();
            if (by !== null) caller.saw(by.identity, present);
            resolve(outcome);
          });
        });
      };
      this.carry(from.advertise, advertise, () => {
        const peer = this.peers.get(advertise);
        if (peer === undefined) {
          answer({ kind: 'not-sent', detail: 'connection refused' }, null);
          return;
        }
        const present = peer.clusterId();
        const isForeign = present !== null && clusterId !== null && present !== clusterId;
        if (isForeign || (nodeId !== null && nodeId !== peer.identity.nodeId)) {
          answer({ kind: 'wrong-node', detail: 'somebody else lives there' }, null);
          return;
        }
        peer.saw(from, epoch);
        void peer.handler.handle(from, request, timeoutMs, epoch).then((reply) => {
          if (!peer.lifeline.isDead()) answer({ kind: 'reply', from: peer.identity.nodeId, reply }, peer);
        });
      });
    });
  }
}
