/**
 * Framing and the HELLO handshake on top of a byte stream, for both inbound and outbound connections.
 *
 * After a node joins a cluster, it resends HELLO before its next frame, and the receiver validates the new HELLO. A
 * connection that was opened before the join is therefore closed if the two nodes end up in different clusters.
 * Likewise, it is closed once the node requires a higher protocol version than the one that was negotiated.
 *
 * Within one process, the most frequent messages are passed by reference instead of being encoded. They go through the
 * same handshake and checks.
 *
 * Invariants: no frame is delivered before HELLO is accepted (I23) or after the stream is closed. Malformed input can
 * at worst close this connection. Source: protocol#hello.
 */
import { freeBody } from '../../common/domain/bodies/body-memory.ts';
import type { ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import type { ClusterId, Epoch } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { isSameAddress } from '../../common/domain/cluster/node-address.ts';
import type { PeerIdentity } from '../../common/domain/cluster/peer-identity.ts';
import type { ByteStream } from '../../common/ports/byte-network.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { encodeMessage, FRAME_LIMITS, findMembershipKind, passMessage } from '../protocol/codec.ts';
import { FRAME_HEADER_BYTES, FrameDecoder, type Envelope, type Frame } from '../protocol/frame.ts';
import {
  decodeHello,
  encodeHello,
  encodeRejection,
  isHandshakeType,
  negotiateHello,
  IDENTIFY_FEATURE,
  type Hello,
  type HelloRejection,
} from '../protocol/hello.ts';
import type { Channel, PeerMessage } from '../protocol/message.ts';
import { getMinProtocolVersion } from '../protocol/message.ts';
import { buildHello, type LocalNode } from './local-node.ts';
import type { Direction, PeerMeters } from './peer-meters.ts';
import { MIN_PROGRESS_BYTES } from './peer-options.ts';

export type CloseKind =
  /** Closed by the peer or by a network error. */
  | 'network'
  /** One side rejected the other's HELLO. */
  | 'rejected'
  | 'protocol'
  /** The handshake timed out or the connection stalled. */
  | 'timeout'
  /** Closed locally because it is no longer needed. */
  | 'ended';

export interface CloseReason {
  readonly kind: CloseKind;
  readonly code: ErrorCode | null;
  readonly detail: string;
}

export interface FrameStreamEvents {
  onReady(): void;
  onFrame(frame: Frame): void;
  onDrain(): void;
  /** Called once. No frames are delivered afterward. */
  onClosed(reason: CloseReason): void;
  /** Called once, after `onClosed`, when the underlying stream has been released. */
  onReleased(): void;
  /** Called if an inbound stream starts with DIAL_BACK. The callee must `reverse` or close the stream. */
  onDialBack?(token: string): void;
}

export interface FrameStreamDeps {
  readonly stream: ByteStream;
  readonly local: LocalNode;
  readonly clock: Clock;
  readonly meters: PeerMeters;
}

export interface FrameStreamOptions {
  /** Whether this node sends the requests or serves them, regardless of which node dialed. */
  readonly side: 'outbound' | 'inbound';
  /** Channel of an outbound stream. An inbound stream uses the channel in the peer's HELLO. */
  readonly channel: Channel;
  /** The `host:port` that an outbound stream is connected to. */
  readonly dialed?: string;
  /** Whether no recent lookup confirms that the stream leads to `dialed` (dialer.ts). */
  readonly isStale?: boolean;
}

export type SendOutcome = { readonly kind: 'sent' } | { readonly kind: 'not-sent'; readonly detail: string };
const SENT: SendOutcome = { kind: 'sent' };

export class FrameStream {
  readonly #deps: FrameStreamDeps;
  #options: FrameStreamOptions;
  #events: FrameStreamEvents;
  readonly #decoder = new FrameDecoder(FRAME_LIMITS);
  #state: 'handshaking' | 'ready' | 'closed' | 'released' = 'handshaking';
  #peerHello: Hello | null = null;
  /** Negotiated protocol version; 0 before the handshake. */
  #version = 0;
  #seenEpoch: Epoch = -1;
  /** Cluster ID in the last HELLO sent; undefined before the first one. */
  #announcedClusterId: ClusterId | null | undefined = undefined;
  #isPaused = false;
  #isBlocked = false;
  #lastReceivedAt: MonotonicMs;
  #writtenBytes = 0;
  /** The bodies to free, oldest first, each with the value of `#writtenBytes` at its end. */
  readonly #sentBodies: { readonly body: Uint8Array; readonly endBytes: number }[] = [];
  /** Baseline for stall detection: the time and the flushed byte count at the last progress. */
  #progress: { readonly at: MonotonicMs; readonly flushedBytes: number };

  constructor(deps: FrameStreamDeps, options: FrameStreamOptions, events: FrameStreamEvents) {
    this.#deps = deps;
    this.#options = options;
    this.#events = events;
    this.#lastReceivedAt = deps.clock.monotonicNow();
    this.#progress = { at: this.#lastReceivedAt, flushedBytes: 0 };
  }

  /** Starts reading. Call once, in the same tick in which the byte stream was received. */
  start(): void {
    const { stream, meters } = this.#deps;
    meters.recordOpen(this.#direction);
    stream.start({
      onBytes: (bytes) => {
        this.#receive(bytes);
      },
      onPassed: (frame) => {
        if (this.#state !== 'ready') return;
        this.#lastReceivedAt = this.#deps.clock.monotonicNow();
        meters.frames.add('in', 1);
        this.#handleFrame(frame as Frame);
      },
      onDrain: () => {
        this.#isBlocked = false;
        if (this.#state === 'ready') this.#events.onDrain();
      },
      onClose: (error) => {
        meters.recordClose(this.#direction);
        this.#handleClose({
          kind: 'network',
          code: null,
          detail: error === null ? 'the connection was closed' : error.message,
        });
        this.#state = 'released';
        this.#events.onReleased();
      },
    });
    if (this.#options.side === 'outbound') this.#sendHello();
  }

  /** Turns an inbound stream that has reported `onDialBack` into an outbound one. Its previous events end here. */
  reverse(options: FrameStreamOptions & { readonly side: 'outbound' }, events: FrameStreamEvents): void {
    this.#deps.meters.recordClose(this.#direction);
    this.#options = options;
    this.#events = events;
    this.#deps.meters.recordOpen(this.#direction);
    this.#sendHello();
  }

  get #direction(): Direction {
    return this.#options.side === 'outbound' ? 'out' : 'in';
  }

  get isReady(): boolean {
    return this.#state === 'ready';
  }

  /** The peer's identity; null before the handshake. */
  get peer(): PeerIdentity | null {
    return this.#peerHello?.identity ?? null;
  }

  get peerCluster(): ClusterId | null {
    return this.#peerHello?.clusterId ?? null;
  }

  /** The channel chosen by the side that opened the connection. */
  get channel(): Channel {
    return this.#options.side === 'outbound'
      ? this.#options.channel
      : (this.#peerHello?.channel ?? this.#options.channel);
  }

  /** Whether the negotiated protocol version includes this message kind. */
  supports(kind: PeerMessage['kind']): boolean {
    return getMinProtocolVersion(kind) <= this.#version;
  }

  get isBlocked(): boolean {
    return this.#isBlocked;
  }

  get queuedBytes(): number {
    return this.#deps.stream.queuedBytes();
  }

  get lastReceivedAt(): MonotonicMs {
    return this.#lastReceivedAt;
  }

  /** Sends one message. `not-sent` guarantees that no byte of it was written. */
  send(message: PeerMessage, reqId: number, remainingMs: number): SendOutcome {
    if (this.#state !== 'ready') return { kind: 'not-sent', detail: 'the connection is not open' };
    if (!this.supports(message.kind))
      return {
        kind: 'not-sent',
        detail: `${message.kind} is not supported by negotiated protocol version ${this.#version}`,
      };
    const { stream, local, meters } = this.#deps;
    const envelope: Envelope = { reqId, epoch: local.epoch(), timeoutMs: remainingMs };
    const outcome = (stream.pass && passMessage(message, envelope)) ?? encodeMessage(message, envelope);
    if (outcome.kind === 'too-large') return { kind: 'not-sent', detail: outcome.detail };
    if (local.clusterId() !== this.#announcedClusterId) this.#sendHello();
    meters.frames.add('out', 1);
    if (outcome.kind === 'frame') {
      this.#writtenBytes += outcome.passed.bytes;
      if (stream.pass?.(outcome, outcome.passed.bytes) === false) this.#isBlocked = true;
      return SENT;
    }
    meters.gossip.record('out', message.kind, outcome.bytes);
    this.#write(outcome.chunks, outcome.bytes);
    return SENT;
  }

  /** Frees the body of the reply that was just sent, once the stream no longer needs it. */
  freeWhenFlushed(body: Uint8Array): void {
    // A body that was passed now belongs to the receiver.
    if (this.#deps.stream.pass !== undefined) return;
    this.freeFlushedBodies();
    this.#sentBodies.push({ body, endBytes: this.#writtenBytes });
  }

  /** Call periodically. A closed stream may still reference its bodies, so they are left to the garbage collector. */
  freeFlushedBodies(): void {
    if (this.#state !== 'ready') return;
    const flushedBytes = this.#writtenBytes - this.queuedBytes;
    while (this.#sentBodies[0] !== undefined && this.#sentBodies[0].endBytes <= flushedBytes) {
      freeBody(this.#sentBodies[0].body);
      this.#sentBodies.shift();
    }
  }

  /** Pauses reading and frame delivery until `resume`. */
  pause(): void {
    if (this.#isPaused) return;
    this.#isPaused = true;
    this.#deps.stream.pause();
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#deps.stream.resume();
    this.#processFrames();
  }

  /** Rejects a peer of another cluster that was accepted while this node had none. */
  rejectIfForeign(): void {
    if (this.#state !== 'ready' || this.#peerHello === null || this.peerCluster === null) return;
    if (this.peerCluster !== this.#deps.local.clusterId()) this.#validateHello(this.#peerHello);
  }

  /** Closes immediately, discarding queued writes. */
  close(reason: CloseReason): void {
    if (this.#state === 'released') return;
    this.#handleClose(reason);
    this.#deps.stream.destroy();
  }

  /** Whether data is queued and fewer than `MIN_PROGRESS_BYTES` were flushed within `stallMs`. Call periodically. */
  isStalled(now: MonotonicMs, stallMs: number): boolean {
    const queuedBytes = this.queuedBytes;
    const flushedBytes = this.#writtenBytes - queuedBytes;
    if (queuedBytes === 0 || flushedBytes - this.#progress.flushedBytes >= MIN_PROGRESS_BYTES) {
      this.#progress = { at: now, flushedBytes };
      return false;
    }
    return elapsedMs(this.#progress.at, now) >= stallMs;
  }

  #write(chunks: readonly Uint8Array[], bytes: number): void {
    this.#writtenBytes += bytes;
    this.#deps.meters.bytes.add('out', bytes);
    if (!this.#deps.stream.write(chunks)) this.#isBlocked = true;
  }

  #sendHello(): void {
    const hello = buildHello(this.#deps.local, this.channel, this.#options.dialed, this.#options.isStale);
    this.#announcedClusterId = hello.clusterId;
    const bytes = encodeHello(hello);
    this.#write([bytes], bytes.length);
  }

  #receive(bytes: Buffer): void {
    if (this.#state === 'closed' || this.#state === 'released') return;
    this.#lastReceivedAt = this.#deps.clock.monotonicNow();
    this.#deps.meters.bytes.add('in', bytes.length);
    this.#decoder.push(bytes);
    this.#processFrames();
    this.#decoder.detach();
    const missingBytes = this.#decoder.getMissingBytes();
    if (missingBytes !== null) this.#deps.stream.readInto?.(missingBytes);
  }

  #processFrames(): void {
    while (!this.#isPaused && (this.#state === 'handshaking' || this.#state === 'ready')) {
      const result = this.#decoder.next();
      switch (result.kind) {
        case 'need-more':
          return;
        case 'invalid':
          this.close({ kind: 'protocol', code: 'DHT_ERR_PEER_PROTOCOL', detail: result.detail });
          return;
        case 'frame':
          this.#deps.meters.frames.add('in', 1);
          this.#handleFrame(result);
      }
    }
  }

  #handleFrame(frame: Frame): void {
    if (this.#peerHello === null || isHandshakeType(frame.type)) {
      this.#handleHelloFrame(frame);
      return;
    }
    if (this.#version < this.#deps.local.versions.min) {
      this.#validateHello(this.#peerHello);
      return;
    }
    if (frame.epoch !== this.#seenEpoch) {
      this.#seenEpoch = frame.epoch;
      this.#deps.local.addressBook?.record(this.#peerHello.identity);
      this.#deps.local.onPeerSeen(this.#peerHello.identity, frame.epoch, this.#peerHello.position);
    }
    const kind = findMembershipKind(frame.type);
    if (kind !== null)
      this.#deps.meters.gossip.record('in', kind, FRAME_HEADER_BYTES + frame.metadata.length + frame.body.length);
    this.#events.onFrame(frame);
  }

  #handleHelloFrame(frame: Frame): void {
    const outcome = decodeHello(frame);
    switch (outcome.kind) {
      case 'malformed':
        this.close({ kind: 'protocol', code: 'DHT_ERR_PEER_PROTOCOL', detail: outcome.detail });
        return;
      case 'rejection':
        this.#deps.meters.recordRejection(outcome.rejection.code);
        this.#deps.local.addressBook?.recordRejection(this.#options.dialed ?? null, outcome.rejection);
        this.close({ kind: 'rejected', ...outcome.rejection });
        return;
      case 'dial-back':
        if (this.#peerHello === null && this.#events.onDialBack !== undefined) this.#events.onDialBack(outcome.token);
        else this.close({ kind: 'protocol', code: 'DHT_ERR_PEER_PROTOCOL', detail: 'unexpected DIAL_BACK' });
        return;
      case 'hello':
        this.#validateHello(outcome.hello);
    }
  }

  #validateHello(remote: Hello): void {
    const { local } = this.#deps;
    const previous = this.#peerHello;
    if (previous !== null && previous.identity.nodeId !== remote.identity.nodeId) {
      this.close({
        kind: 'protocol',
        code: 'DHT_ERR_PEER_PROTOCOL',
        detail: `the peer changed its node ID from ${previous.identity.nodeId} to ${remote.identity.nodeId}`,
      });
      return;
    }
    const { dialed = '', isStale = false } = this.#options;
    if (isStale && !isSameAddress(remote.identity.advertise, dialed)) {
      const detail = `the last known address of ${dialed} now belongs to ${remote.identity.advertise}`;
      this.close({ kind: 'network', code: null, detail });
      return;
    }
    const result = negotiateHello(buildHello(local, this.channel), remote);
    if (result.kind === 'rejected') {
      if (result.rejection.code === 'DHT_ERR_CLUSTER_FOREIGN') this.#reportForeignHello(remote);
      this.#reject(result.rejection);
      return;
    }
    const rejection = previous === null ? local.addressBook?.check(remote, this.#options.dialed ?? null) : null;
    if (rejection) {
      this.#reject(rejection);
      return;
    }
    local.addressBook?.record(remote.identity);
    this.#peerHello = remote;
    this.#version = result.version;
    this.#seenEpoch = remote.epoch;
    local.helloExtension?.onHello(remote);
    local.onPeerSeen(remote.identity, remote.epoch, remote.position);
    if (previous !== null) return;
    if (this.#options.side === 'inbound') this.#sendHello();
    this.#state = 'ready';
    this.#events.onReady();
  }

  /** A rejection names no address, so at a stale one only a HELLO shows that another cluster has the dialed name. */
  #reportForeignHello(remote: Hello): void {
    const { side, dialed, isStale = false } = this.#options;
    const { foreignClusters } = this.#deps.local;
    if (side === 'inbound') {
      foreignClusters?.onForeignHello(remote);
      if ((remote.features & IDENTIFY_FEATURE) !== 0) this.#sendHello();
    } else if (isStale && dialed !== undefined) foreignClusters?.onForeignRejection(dialed);
  }

  /** Sends the reason for the rejection, then closes gracefully. */
  #reject(rejection: HelloRejection): void {
    this.#deps.meters.recordRejection(rejection.code);
    const bytes = encodeRejection(rejection);
    this.#write([bytes], bytes.length);
    this.#handleClose({ kind: 'rejected', ...rejection });
    this.#deps.stream.end();
  }

  #handleClose(reason: CloseReason): void {
    if (this.#state === 'closed' || this.#state === 'released') return;
    this.#state = 'closed';
    if (reason.code === 'DHT_ERR_CLUSTER_FOREIGN' && this.#options.dialed !== undefined && !this.#options.isStale)
      this.#deps.local.foreignClusters?.onForeignRejection(this.#options.dialed);
    this.#events.onClosed(reason);
  }
}
