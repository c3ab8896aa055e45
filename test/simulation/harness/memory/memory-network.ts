/**
 * In-memory RPC without frames or connections. Messages may be delayed, lost, duplicated, or blocked in one direction.
 * The callee receives the caller's identity, as it would from the connection handshake.
 */
import type { ClusterId, Epoch } from '../../../../src/common/domain/ids.ts';
import type { PeerIdentity, PeerTarget } from '../../../../src/common/domain/cluster/peer-identity.ts';
import type { CallOutcome, PeerCaller, RequestHandler } from '../../../../src/rpc/peer/peer-caller.ts';
import type { PeerRequest, RequestKind, RequestOf } from '../../../../src/rpc/protocol/message.ts';
import type { ProcessGate } from '../process-gate.ts';
import { chance, type SimRandom } from '../sim-random.ts';
import type { SimClock } from '../sim-clock.ts';

/** A process that sends and receives RPCs. Its `gate` blocks callbacks while the process is paused or dead. */
export interface Peer {
  readonly identity: PeerIdentity;
  readonly gate: ProcessGate;
  readonly handler: RequestHandler;
  clusterId(): ClusterId | null;
  epoch(): Epoch;
  /** Called when a message arrives from `peer`, with that peer's layout epoch. */
  onPeerSeen(peer: PeerIdentity, epoch: Epoch): void;
}

export interface MessageFaults {
  /** Probability that a message is lost. */
  lossRate: number;
  /** Probability that a message is duplicated. */
  duplicateRate: number;
  /** Maximum normal delay, in whole milliseconds. */
  delayMsMax: number;
  /** Probability that a message is instead delayed by up to a second. */
  slowRate: number;
}

/** Returns true if a request between these addresses is lost. */
export type RequestFilter = (request: PeerRequest, from: string, to: string) => boolean;

export class MemoryNetwork {
  readonly #clock: SimClock;
  readonly #random: SimRandom;
  readonly faults: MessageFaults;
  /** Running peers by address. */
  readonly peers = new Map<string, Peer>();
  /** Blocked directions, as `from>to`. */
  readonly blockedLinks = new Set<string>();
  /** Also apply to the requests that a node sends to itself. */
  readonly filters = new Set<RequestFilter>();
  /** Number of requests by kind. */
  readonly requestCounts = new Map<RequestKind, number>();

  constructor(clock: SimClock, random: SimRandom, faults: MessageFaults) {
    this.#clock = clock;
    this.#random = random;
    this.faults = faults;
  }

  createCaller(getSelf: () => Peer): PeerCaller {
    return { call: (target, request, timeoutMs) => this.#call(getSelf(), target, request, timeoutMs) };
  }

  /** Calls `onArrival` for each delivery of one message: zero, one or two times. */
  transmit(from: string, to: string, onArrival: () => void): void {
    const { lossRate, duplicateRate, slowRate } = this.faults;
    const delayMsMax = slowRate > 0 && chance(this.#random, slowRate) ? 1_000 : this.faults.delayMsMax;
    if ((this.blockedLinks.size > 0 && this.blockedLinks.has(`${from}>${to}`)) || chance(this.#random, lossRate))
      return;
    this.#clock.after(1 + this.#random.intBelow(delayMsMax), onArrival);
    if (chance(this.#random, duplicateRate)) this.#clock.after(1 + this.#random.intBelow(3 * delayMsMax), onArrival);
  }

  #call<K extends RequestKind>(
    caller: Peer,
    { advertise, nodeId }: PeerTarget,
    request: RequestOf<K> & { readonly kind: K },
    timeoutMs: number,
  ): Promise<CallOutcome<K>> {
    const { identity: from } = caller;
    this.requestCounts.set(request.kind, (this.requestCounts.get(request.kind) ?? 0) + 1);
    const isLost = this.filters.values().some((filter) => filter(request, from.advertise, advertise));
    if (nodeId === from.nodeId && !isLost)
      return caller.handler.handle(from, request, timeoutMs, caller.epoch()).then((reply) => ({
        kind: 'reply',
        from: from.nodeId,
        reply,
      }));
    const epoch = caller.epoch();
    const clusterId = caller.clusterId();
    return new Promise((resolve) => {
      const timer = this.#clock.after(timeoutMs, () => {
        caller.gate.deliver(() => {
          resolve({ kind: 'no-reply', detail: 'timed out' });
        });
      });
      const sendReply = (outcome: CallOutcome<K>, responder: Peer | null): void => {
        const current = responder?.epoch() ?? 0;
        this.transmit(advertise, from.advertise, () => {
          caller.gate.deliver(() => {
            timer.cancel();
            if (responder !== null) caller.onPeerSeen(responder.identity, current);
            resolve(outcome);
          });
        });
      };
      if (isLost) return;
      this.transmit(from.advertise, advertise, () => {
        const peer = this.peers.get(advertise);
        if (peer === undefined) {
          sendReply({ kind: 'not-sent', detail: 'connection refused' }, null);
          return;
        }
        const current = peer.clusterId();
        const isForeign = current !== null && clusterId !== null && current !== clusterId;
        if (isForeign || (nodeId !== null && nodeId !== peer.identity.nodeId)) {
          sendReply({ kind: 'wrong-node', detail: 'a different node is at this address' }, null);
          return;
        }
        peer.onPeerSeen(from, epoch);
        void peer.handler.handle(from, request, timeoutMs, epoch).then((reply) => {
          if (!peer.gate.isDead()) sendReply({ kind: 'reply', from: peer.identity.nodeId, reply }, peer);
        });
      });
    });
  }
}
