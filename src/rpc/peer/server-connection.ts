/**
 * An inbound connection. Passes requests to the handler and sends the replies in completion order.
 *
 * Reading pauses when too many requests or bytes are in flight, or when replies cannot be flushed. This propagates
 * backpressure to the sender through TCP. Expired requests are dropped unprocessed. Every other request gets exactly
 * one reply, which may be a `fault`.
 *
 * Source: protocol#overload.
 */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { ByteStream } from '../../common/ports/byte-network.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { freeBody } from '../../common/domain/bodies/body-memory.ts';
import { CHUNK_BYTES } from '../../common/domain/limits.ts';
import { sumLengths } from '../../common/encoding/bytes.ts';
import { decodeMessage } from '../protocol/codec.ts';
import type { Frame } from '../protocol/frame.ts';
import {
  findFreeableBody,
  getChannel,
  canFreeBody,
  isRequest,
  buildFault,
  type PeerReply,
  type PeerRequest,
  type RequestKind,
} from '../protocol/message.ts';
import type { DialBacks } from './dial-backs.ts';
import { FrameStream, type CloseReason } from './frame-stream.ts';
import type { LocalNode } from './local-node.ts';
import type { PeerIdentity, RequestHandler } from './peer-caller.ts';
import type { PeerMeters } from './peer-meters.ts';
import { SERVER_IDLE_FACTOR, type PeerOptions } from './peer-options.ts';

export interface ServerConnectionDeps {
  readonly clock: Clock;
  readonly local: LocalNode;
  readonly meters: PeerMeters;
  readonly handler: RequestHandler;
  readonly dialBacks?: DialBacks;
}

export interface ServerConnectionEvents {
  onReady(connection: ServerConnection): void;
  onClosed(connection: ServerConnection, reason: CloseReason): void;
  /** Called after `onClosed`, once the socket has been released or has become an outbound connection. */
  onReleased(connection: ServerConnection): void;
}

export class ServerConnection {
  readonly remoteAddress: string;
  readonly #deps: ServerConnectionDeps;
  readonly #options: PeerOptions;
  readonly #frames: FrameStream;
  readonly #acceptedAt: MonotonicMs;
  #requestsInFlight = 0;
  #bytesInFlight = 0;

  constructor(deps: ServerConnectionDeps, options: PeerOptions, stream: ByteStream, events: ServerConnectionEvents) {
    this.#deps = deps;
    this.#options = options;
    this.remoteAddress = stream.remote;
    this.#acceptedAt = deps.clock.monotonicNow();
    const { local, clock, meters } = deps;
    this.#frames = new FrameStream(
      { stream, local, clock, meters },
      { side: 'inbound', channel: 'data' },
      {
        onReady: () => events.onReady(this),
        onFrame: (frame) => {
          this.#handleFrame(frame);
        },
        onDrain: () => {
          this.#resumeIfBelowLimits();
        },
        onClosed: (reason) => {
          events.onClosed(this, reason);
        },
        onReleased: () => {
          events.onReleased(this);
        },
        onDialBack: (token) => {
          if (deps.dialBacks?.settle(token, this.#frames) === true) {
            events.onClosed(this, { kind: 'ended', code: null, detail: 'reversed' });
            events.onReleased(this);
          } else {
            this.close({ kind: 'ended', code: null, detail: 'the dial-back is not awaited' });
          }
        },
      },
    );
  }

  get peer(): PeerIdentity | null {
    return this.#frames.peer;
  }

  start(): void {
    this.#frames.start();
  }

  close(reason: CloseReason): void {
    this.#frames.close(reason);
  }

  rejectIfForeign(): void {
    this.#frames.rejectIfForeign();
  }

  /** Closes the connection if its handshake timed out or it is stalled or idle. Call periodically. */
  closeIfTimedOut(now: MonotonicMs): void {
    const { dialTimeoutMs, idleMs, stallMs } = this.#options;
    const { meters } = this.#deps;
    this.#frames.freeFlushedBodies();
    if (this.#frames.peer === null) {
      if (elapsedMs(this.#acceptedAt, now) < dialTimeoutMs) return;
      meters.handshakeFailures.add('timeout', 1);
      this.close({ kind: 'timeout', code: null, detail: `no HELLO within ${dialTimeoutMs} ms` });
    } else if (this.#frames.isStalled(now, stallMs)) {
      meters.connectionFailures.add('stalled', 1);
      this.close({ kind: 'timeout', code: null, detail: 'the peer stopped reading' });
    } else if (
      this.#requestsInFlight === 0 &&
      elapsedMs(this.#frames.lastReceivedAt, now) >= idleMs * SERVER_IDLE_FACTOR
    ) {
      this.close({ kind: 'ended', code: null, detail: 'idle' });
    }
  }

  #handleFrame(frame: Frame): void {
    const { meters } = this.#deps;
    const outcome = decodeMessage(frame);
    if (outcome.kind === 'malformed') {
      meters.drops.add('malformed', 1);
      this.#reply(frame.reqId, buildFault('DHT_ERR_PEER_PROTOCOL', outcome.detail));
      return;
    }
    const request = outcome.message;
    if (!isRequest(request)) {
      this.close({
        kind: 'protocol',
        code: 'DHT_ERR_PEER_PROTOCOL',
        detail: `expected a request but received ${request.kind}`,
      });
      return;
    }
    if (!this.#frames.supports(request.kind)) {
      this.#reply(
        frame.reqId,
        buildFault('DHT_ERR_PEER_VERSION', `${request.kind} is not supported by the negotiated protocol version`),
      );
      return;
    }
    const waitedMs = elapsedMs(this.#frames.lastReceivedAt, this.#deps.clock.monotonicNow());
    // The `timeoutMs` wire field is a duration: the time that the sender is still willing to wait.
    const remainingMs = frame.timeoutMs - waitedMs;
    if (remainingMs <= 0) {
      meters.drops.add('expired', 1);
      return;
    }
    if (this.#frames.peerCluster === null && getChannel(request.kind) !== 'control') {
      this.#reply(frame.reqId, buildFault('DHT_ERR_CLUSTER_FOREIGN', 'data requests require cluster membership'));
      return;
    }
    void this.#processRequest(request, frame, remainingMs);
    if (this.#isFull()) this.#frames.pause();
  }

  async #processRequest(
    request: PeerRequest,
    { reqId, epoch, metadata, body, chunks, passed }: Frame,
    remainingMs: number,
  ): Promise<void> {
    const peer = this.#frames.peer;
    if (peer === null) return;
    const bytes = passed?.bytes ?? metadata.length + body.length + sumLengths(chunks);
    // Otherwise, messages with several chunks would multiply the memory that a slow disk can occupy.
    const weight = Math.max(1, chunks.length, Math.floor((passed?.bytes ?? 0) / CHUNK_BYTES));
    this.#requestsInFlight += weight;
    this.#bytesInFlight += bytes;
    const reply: PeerReply = await this.#deps.handler.handle<RequestKind>(peer, request, remainingMs, epoch);
    this.#requestsInFlight -= weight;
    this.#bytesInFlight -= bytes;
    if (canFreeBody(request.kind) && reply.kind !== 'fault') [body, ...chunks].forEach(freeBody);
    this.#reply(reqId, reply);
    this.#resumeIfBelowLimits();
  }

  #reply(reqId: number, reply: PeerReply): void {
    if (!this.#frames.isReady) return;
    const outcome = this.#frames.send(reply, reqId, 0);
    if (outcome.kind === 'not-sent') this.#frames.send(buildFault('DHT_ERR_INTERNAL', outcome.detail), reqId, 0);
    const body = findFreeableBody(reply);
    if (body !== null) this.#frames.freeWhenFlushed(body);
  }

  #isFull(): boolean {
    const { requestsInFlightMax, bodyRequestsInFlightMax, requestBytesInFlightMax, queuedBytesMax } = this.#options;
    const isBody = this.#frames.channel === 'body';
    if (
      this.#requestsInFlight >= (isBody ? bodyRequestsInFlightMax : requestsInFlightMax) ||
      this.#bytesInFlight >= requestBytesInFlightMax
    )
      return true;
    return this.#frames.isBlocked && (isBody || this.#frames.queuedBytes > queuedBytesMax);
  }

  #resumeIfBelowLimits(): void {
    if (!this.#isFull()) this.#frames.resume();
  }
}
