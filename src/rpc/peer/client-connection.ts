/**
 * An outbound connection to a peer. Multiplexes requests and matches replies by request ID. A call completes when its
 * reply arrives, its deadline passes, or the connection closes.
 */
import { getErrorMessage } from '../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { isSameAddress, type NodeAddress } from '../../common/domain/cluster/node-address.ts';
import { SlotMap } from '../../common/domain/slot-map.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import { decodeMessage } from '../protocol/codec.ts';
import type { Frame } from '../protocol/frame.ts';
import { isReplyTo, type Channel } from '../protocol/message.ts';
import type { DialBackRequester } from './dial-backs.ts';
import type { Dialer } from './dialer.ts';
import { FrameStream, type CloseReason, type FrameStreamEvents, type FrameStreamOptions } from './frame-stream.ts';
import type { LocalNode } from './local-node.ts';
import type { CallDeadlines, PendingCall } from './pending-call.ts';
import type { ConnectionFailure, PeerMeters } from './peer-meters.ts';
import type { PeerOptions } from './peer-options.ts';

export interface ClientConnectionDeps {
  readonly dialer: Dialer;
  readonly clock: Clock;
  readonly local: LocalNode;
  readonly meters: PeerMeters;
  readonly deadlines: CallDeadlines;
}

export interface ClientConnectionEvents {
  onReady(connection: ClientConnection): void;
  onDrain(connection: ClientConnection): void;
  /** Called once. `wasReady` is false if no handshake with the intended peer completed. */
  onClosed(connection: ClientConnection, reason: CloseReason, wasReady: boolean): void;
  /** The final event, emitted once the underlying socket has been released. */
  onReleased(connection: ClientConnection): void;
}

/** The part of `dialTimeoutMs` for which a dial-back is awaited. The rest remains for dialing the peer. */
const DIAL_BACK_TIME_SHARE = 0.25;

export class ClientConnection {
  readonly channel: Channel;
  readonly #deps: ClientConnectionDeps;
  readonly #options: PeerOptions;
  readonly #events: ClientConnectionEvents;
  #frames: FrameStream | null = null;
  #isClosed = false;
  #wasReady = false;
  #dialed = '';
  #isStale = false;
  #handshakeTimer: Timer | null = null;
  #calls = new SlotMap<PendingCall>();
  #lastUsedAt: MonotonicMs;
  /** Start of the current wait for a reply. Null if no reply is outstanding. */
  #awaitingReplySince: MonotonicMs | null = null;

  constructor(deps: ClientConnectionDeps, options: PeerOptions, channel: Channel, events: ClientConnectionEvents) {
    this.#deps = deps;
    this.#options = options;
    this.channel = channel;
    this.#events = events;
    this.#lastUsedAt = deps.clock.monotonicNow();
  }

  get isReady(): boolean {
    return this.#frames !== null && this.#frames.isReady;
  }

  /** Whether the peer advertises another address than the one that was dialed. That is normal only for a seed. */
  get isAlias(): boolean {
    return !isSameAddress(this.#frames?.peer?.advertise ?? this.#dialed, this.#dialed);
  }

  /** Whether a stream was opened, whatever became of its handshake. */
  get hasConnected(): boolean {
    return this.#frames !== null;
  }

  get inFlightCount(): number {
    return this.#calls.size;
  }

  /** Whether the stream is applying backpressure. `onDrain` fires when it stops. */
  get isBlocked(): boolean {
    return this.#frames?.isBlocked === true;
  }

  /** Whether new calls should prefer another connection. */
  get isBusy(): boolean {
    return this.isBlocked || this.#calls.size >= this.#options.busyCallThreshold;
  }

  /**
   * Starts connecting to `address`, the parsed form of `dialed`. Call once.
   *
   * @param requestDialBack - If given, this node dials only if the peer does not dial back.
   */
  open(address: NodeAddress, dialed: string, requestDialBack?: DialBackRequester): void {
    const { dialTimeoutMs } = this.#options;
    this.#dialed = dialed;
    this.#handshakeTimer = this.#deps.clock.after(dialTimeoutMs, () => {
      if (this.#frames !== null) this.#deps.meters.handshakeFailures.add('timeout', 1);
      this.close({ kind: 'timeout', code: null, detail: `no HELLO within ${dialTimeoutMs} ms` });
    });
    const options = { side: 'outbound', channel: this.channel, dialed } as const;
    if (requestDialBack === undefined) return this.#dial(address, options);
    requestDialBack(dialed, dialTimeoutMs * DIAL_BACK_TIME_SHARE, (frames) => {
      if (frames !== null) {
        this.#frames = frames;
        frames.reverse(options, this.#createFrameEvents());
        if (this.#isClosed) frames.close({ kind: 'ended', code: null, detail: 'no longer needed' });
      } else if (this.#isClosed) this.#events.onReleased(this);
      else this.#dial(address, options);
    });
  }

  #dial(address: NodeAddress, options: FrameStreamOptions): void {
    const { dialer, local, clock, meters } = this.#deps;
    void dialer.dial(address, this.#options.dialTimeoutMs, this.channel === 'body').then((result) => {
      const { stream, isStale } = result;
      this.#isStale = isStale;
      if (result.stream === null) this.#failDial(result.error);
      if (stream === null) return;
      if (this.#isClosed) {
        stream.start({ onBytes: () => {}, onDrain: () => {}, onClose: () => this.#events.onReleased(this) });
        stream.destroy();
        return;
      }
      const events = this.#createFrameEvents();
      this.#frames = new FrameStream({ stream, local, clock, meters }, { ...options, isStale }, events);
      this.#frames.start();
    });
  }

  #failDial(error: unknown): void {
    const detail = getErrorMessage(error);
    const isAuthFailure = error instanceof DhtError && error.code === 'DHT_ERR_PEER_UNAUTHENTICATED';
    if (isAuthFailure) this.#deps.meters.handshakeFailures.add('auth', 1);
    this.#deps.meters.connectionFailures.add(classifyDialError(error, isAuthFailure), 1);
    this.#handleClose({ kind: 'network', code: isAuthFailure ? 'DHT_ERR_PEER_UNAUTHENTICATED' : null, detail });
    this.#events.onReleased(this);
  }

  #createFrameEvents(): FrameStreamEvents {
    return {
      onReady: () => {
        this.#handshakeTimer?.cancel();
        this.#wasReady = true;
        this.#lastUsedAt = this.#deps.clock.monotonicNow();
        this.#events.onReady(this);
      },
      onFrame: (frame) => {
        this.#handleFrame(frame);
      },
      onDrain: () => {
        this.#events.onDrain(this);
      },
      onClosed: (reason) => {
        this.#handleClose(reason);
      },
      onReleased: () => {
        this.#events.onReleased(this);
      },
    };
  }

  /** Sends the call, or settles it with a failure if it cannot be sent. */
  send(call: PendingCall): void {
    const frames = this.#frames;
    const { clock, deadlines } = this.#deps;
    if (frames === null || !frames.isReady) {
      deadlines.fail(call, 'the connection is not open');
      return;
    }
    if (call.nodeId !== null && frames.peer !== null && call.nodeId !== frames.peer.nodeId) {
      const detail = `the node at ${frames.peer.advertise} has ID ${frames.peer.nodeId}`;
      deadlines.complete(call, { kind: 'wrong-node', detail });
      // The name led to an outdated address. An open connection would keep the peer from being found at its new one.
      if (this.isAlias && this.#calls.size === 0) {
        this.#wasReady = false;
        this.close({ kind: 'rejected', code: null, detail });
      }
      return;
    }
    if (frames.queuedBytes > this.#options.queuedBytesMax) {
      deadlines.fail(call, 'the send queue is full');
      return;
    }
    const id = this.#calls.add(call);
    const outcome = frames.send(call.request, id, deadlines.remainingMs(call));
    if (outcome.kind === 'not-sent') {
      this.#calls.delete(id);
      deadlines.complete(call, outcome);
      return;
    }
    this.#lastUsedAt = clock.monotonicNow();
    this.#awaitingReplySince ??= this.#lastUsedAt;
    call.state = 'sent';
    call.detach = (isExpired) => {
      this.#calls.delete(id);
      if (isExpired) this.#closeIfUnresponsive();
    };
  }

  /** Call periodically. */
  closeIfIdleOrStalled(now: MonotonicMs): void {
    const frames = this.#frames;
    if (frames === null || !frames.isReady) return;
    if (this.#calls.size === 0 && elapsedMs(this.#lastUsedAt, now) >= this.#options.idleMs) {
      this.close({ kind: 'ended', code: null, detail: 'idle' });
    } else if (frames.isStalled(now, this.#options.stallMs)) {
      this.#deps.meters.connectionFailures.add('stalled', 1);
      this.close({ kind: 'timeout', code: null, detail: 'the peer stopped reading' });
    }
  }

  close(reason: CloseReason): void {
    if (this.#frames !== null) this.#frames.close(reason);
    else this.#handleClose(reason);
  }

  #closeIfUnresponsive(): void {
    const { clock, meters } = this.#deps;
    if (
      this.#awaitingReplySince === null ||
      elapsedMs(this.#awaitingReplySince, clock.monotonicNow()) < this.#options.unresponsiveMs
    )
      return;
    meters.connectionFailures.add('timeout', 1);
    this.close({ kind: 'timeout', code: null, detail: 'the peer is not responding' });
  }

  #handleFrame(frame: Frame): void {
    const { clock, deadlines, meters } = this.#deps;
    const call = this.#calls.get(frame.reqId);
    if (call === undefined) {
      if (frame.reqId > this.#calls.lastId)
        this.#closeWithProtocolError(`received a reply to unknown request ${frame.reqId}`);
      else meters.drops.add('late_reply', 1);
      return;
    }
    this.#calls.delete(frame.reqId);
    this.#awaitingReplySince = this.#calls.size === 0 ? null : clock.monotonicNow();
    const outcome = decodeMessage(frame);
    if (outcome.kind === 'malformed') {
      meters.drops.add('malformed', 1);
      deadlines.fail(call, outcome.detail);
    } else if (isReplyTo(call.request.kind, outcome.message)) {
      const from = this.#frames?.peer?.nodeId;
      if (from !== undefined) deadlines.complete(call, { kind: 'reply', from, reply: outcome.message });
    } else {
      deadlines.fail(call, `invalid reply ${outcome.message.kind} to request ${call.request.kind}`);
      this.#closeWithProtocolError(`invalid reply ${outcome.message.kind} to request ${call.request.kind}`);
    }
  }

  #closeWithProtocolError(detail: string): void {
    this.close({ kind: 'protocol', code: 'DHT_ERR_PEER_PROTOCOL', detail });
  }

  #handleClose(reason: CloseReason): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#handshakeTimer?.cancel();
    if (this.#frames !== null) this.#recordFailure(reason);
    const calls = this.#calls.values();
    this.#calls = new SlotMap();
    // A rejection from a stale address says nothing about the peer, such as that it has another secret or cluster.
    this.#events.onClosed(this, this.#isStale ? { ...reason, code: null } : reason, this.#wasReady);
    for (const call of calls) this.#deps.deadlines.fail(call, reason.detail);
  }

  #recordFailure(reason: CloseReason): void {
    const { meters } = this.#deps;
    if (reason.kind === 'network') meters.connectionFailures.add('reset', 1);
    if (reason.kind === 'protocol') meters.connectionFailures.add('protocol', 1);
    if (reason.kind === 'protocol' && !this.#wasReady) meters.handshakeFailures.add('protocol', 1);
  }
}

function classifyDialError(error: unknown, isAuthFailure: boolean): ConnectionFailure {
  if (isAuthFailure) return 'tls';
  switch (error instanceof Error && 'code' in error ? error.code : '') {
    case 'ENOTFOUND':
    case 'EAI_AGAIN':
    case 'ENODATA':
    case 'ESERVFAIL':
      return 'dns';
    case 'ECONNREFUSED':
      return 'refused';
    case 'ETIMEDOUT':
      return 'timeout';
    default:
      return 'reset';
  }
}
