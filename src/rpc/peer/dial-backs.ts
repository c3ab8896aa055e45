/**
 * Has a peer open a body connection of this node, for either of two reasons:
 *
 * - Node.js reads into a reused buffer only on a socket that it has dialed, and receiving an upload on an accepted
 *   socket costs about half as much CPU again.
 * - A socket can move to a byte thread only before its first read. With a dial-back, both nodes know by then that it
 *   will carry bodies, so a node with threads fetches this way too.
 *
 * The client sends a random token in a `dial-back` request. The peer dials the client's advertised address and sends
 * the token, which proves that it is the process that received the request. From then on the connection is treated as
 * if the client had dialed it: the HELLO handshake, the limits and the timeouts are the same.
 *
 * Source: protocol#connections.
 */
import type { ByteNetwork } from '../../common/ports/byte-network.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Random } from '../../common/ports/random.ts';
import type { FrameStream } from './frame-stream.ts';
import type { PeerCaller } from './peer-caller.ts';

/** Receives the stream, which it must `reverse` at once, or null if the peer has not dialed back. */
export type DialBackCallback = (frames: FrameStream | null) => void;

/** See `DialBacks.request`. */
export type DialBackRequester = (advertise: string, timeoutMs: number, callback: DialBackCallback) => void;

export interface DialBacksDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly network?: Pick<ByteNetwork, 'expectBulk'>;
}

/** The dial-backs that this node awaits. Its client requests them, and its server accepts them. */
export class DialBacks {
  readonly #deps: DialBacksDeps;
  /** By token. */
  readonly #pending = new Map<string, DialBackCallback>();

  constructor(deps: DialBacksDeps) {
    this.#deps = deps;
  }

  /** Asks the node at `advertise` to dial back. Calls `callback` once, asynchronously and within `timeoutMs`. */
  request(caller: PeerCaller, advertise: string, timeoutMs: number, callback: DialBackCallback): void {
    const token = this.#deps.random.hex(16);
    const timer = this.#deps.clock.after(timeoutMs, () => void this.settle(token, null));
    const endExpectation = this.#deps.network?.expectBulk?.();
    this.#pending.set(token, (frames) => {
      endExpectation?.();
      timer.cancel();
      callback(frames);
    });
    void caller
      .call<'dial-back'>({ nodeId: null, advertise }, { kind: 'dial-back', token }, timeoutMs)
      .then((outcome) => {
        if (outcome.kind !== 'reply' || outcome.reply.kind === 'fault') this.settle(token, null);
      });
  }

  /** Returns false if the token is unknown, has been used or has expired. */
  settle(token: string, frames: FrameStream | null): boolean {
    const callback = this.#pending.get(token);
    this.#pending.delete(token);
    callback?.(frames);
    return callback !== undefined;
  }
}
