/**
 * The connections to one peer address. Control, data and body traffic use separate connections (channels) to avoid
 * head-of-line blocking. Connections are opened on demand and closed when idle.
 *
 * A call uses the least loaded connection. If that connection is busy, another is opened. Calls are queued until the
 * first connection of their channel is ready. If dialing fails, the queued calls fail as `not-sent`, and new calls fail
 * immediately during the backoff. The backoff is short, so that a restarted peer is reachable again within a second.
 */
import { elapsedMs, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { parseAddress, type NodeAddress } from '../../common/domain/cluster/node-address.ts';
import type { Random } from '../../common/ports/random.ts';
import type { Channel } from '../protocol/message.ts';
import { ClientConnection, type ClientConnectionDeps } from './client-connection.ts';
import {
  createConnectionPools,
  findLeastLoaded,
  fitPoolSizes,
  resizePools,
  selectPool,
  type ConnectionPool,
  type PoolsByChannel,
} from './connection-pool.ts';
import type { DialBackRequester } from './dial-backs.ts';
import type { FailedDials } from './failed-dials.ts';
import type { CloseReason } from './frame-stream.ts';
import type { PendingCall } from './pending-call.ts';
import type { CallFailure } from './peer-caller.ts';
import type { PeerOptions } from './peer-options.ts';
import type { HandshakeFailures } from './handshake-failures.ts';

export interface RemotePeerDeps extends ClientConnectionDeps {
  readonly random: Random;
  readonly handshakeFailures: HandshakeFailures;
  readonly failedDials: FailedDials;
  readonly requestDialBack: DialBackRequester | undefined;
}

export class RemotePeer {
  readonly #deps: RemotePeerDeps;
  readonly #options: PeerOptions;
  readonly #advertise: string;
  readonly #address: NodeAddress | null;
  readonly #pools: PoolsByChannel;
  /** The pools that take new calls, and the cluster size that they fit. */
  #active: { readonly pools: PoolsByChannel; readonly memberCount: number };
  readonly #allPools: readonly ConnectionPool[];
  /** Closed connections whose stream has not been released yet. */
  readonly #closingConnections = new Set<ClientConnection>();
  #dialFailureCount = 0;
  #dialNotBefore: MonotonicMs | null = null;
  #lastFailure: CallFailure = { kind: 'not-sent', detail: '' };
  readonly #onEmpty: () => void;

  constructor(deps: RemotePeerDeps, options: PeerOptions, advertise: string, onEmpty: () => void) {
    this.#deps = deps;
    this.#options = options;
    this.#onEmpty = onEmpty;
    this.#advertise = advertise;
    this.#address = parseAddress(advertise);
    this.#pools = createConnectionPools(options);
    this.#active = { pools: this.#pools, memberCount: 0 };
    this.#allPools = Object.values(this.#pools).flat();
  }

  /** Whether there are no open or closing connections, and therefore no queued calls. */
  get isEmpty(): boolean {
    return this.#closingConnections.size === 0 && this.#allPools.every(({ connections }) => connections.size === 0);
  }

  /** Sends the call, queues it until a connection is ready, or fails it. */
  submit(call: PendingCall): void {
    const pool = selectPool(call.request, this.#getActivePools(), this.#mayDial('body'));
    const leastLoaded = findLeastLoaded(pool);
    // This call cannot overtake queued calls, because calls are queued only while no connection can accept them.
    if (leastLoaded !== null && canAcceptCall(pool, leastLoaded)) {
      this.#sendOn(leastLoaded, pool, call);
      return;
    }
    if (pool.connections.size === 0 && !this.#dial(pool)) {
      this.#deps.deadlines.complete(call, this.#lastFailure);
      return;
    }
    if (pool.waiting.size >= this.#options.callsPerConnectionMax) {
      this.#deps.deadlines.fail(call, 'too many calls are waiting for a connection');
      return;
    }
    pool.waiting.add(call);
    call.detach = () => {
      pool.waiting.delete(call);
    };
  }

  #getActivePools(): PoolsByChannel {
    const memberCount = this.#deps.local.countMembers?.() ?? 0;
    if (memberCount !== this.#active.memberCount) {
      const pools = resizePools(this.#pools, fitPoolSizes(this.#options, memberCount));
      if (pools !== null) this.#active = { pools, memberCount };
    }
    return this.#active.pools;
  }

  #sendOn(connection: ClientConnection, pool: ConnectionPool, call: PendingCall): void {
    if (connection.inFlightCount >= this.#options.callsPerConnectionMax) {
      this.#deps.deadlines.fail(call, 'too many calls in flight to this peer');
      return;
    }
    connection.send(call);
    if (connection.isBusy) this.#dialAnother(pool);
  }

  /** Sends queued calls in order while a connection can accept them. */
  #sendWaiting(pool: ConnectionPool): void {
    for (const call of pool.waiting) {
      const leastLoaded = findLeastLoaded(pool);
      if (leastLoaded === null || !canAcceptCall(pool, leastLoaded)) return;
      pool.waiting.delete(call);
      this.#sendOn(leastLoaded, pool, call);
    }
  }

  /** Whether a connection is being opened on a channel whose latest dial failed. */
  get isRedialing(): boolean {
    return this.#deps.failedDials.listChannels(this.#advertise).some((channel) => this.#isDialing(channel));
  }

  /** Repeats the failed dials, which no call may do for a long time. */
  redial(): void {
    const { failedDials } = this.#deps;
    for (const channel of failedDials.listChannels(this.#advertise)) {
      if (this.#isDialing(channel)) continue;
      const pool = this.#pools[channel].find(({ connections, connectionsMax }) => connections.size < connectionsMax);
      if (pool === undefined) failedDials.delete(this.#advertise, channel);
      else this.#dial(pool, true);
    }
  }

  #isDialing(channel: Channel): boolean {
    return this.#pools[channel].some(({ connections }) => [...connections].some(({ isReady }) => !isReady));
  }

  /** Whether the peer has no connections and no backoff state worth keeping. */
  isEvictable(now: MonotonicMs): boolean {
    return (
      this.isEmpty &&
      (this.#dialNotBefore === null || elapsedMs(this.#dialNotBefore, now) >= this.#options.dialBackoffMaxMs)
    );
  }

  closeIdleOrStalled(now: MonotonicMs): void {
    for (const { connections } of this.#allPools) {
      for (const connection of [...connections]) connection.closeIfIdleOrStalled(now);
    }
  }

  close(detail: string): void {
    for (const { connections } of this.#allPools) {
      for (const connection of [...connections]) connection.close({ kind: 'ended', code: null, detail });
    }
  }

  /** Opens an additional connection, unless the pool is full or one is already being opened. */
  #dialAnother(pool: ConnectionPool): void {
    const { connections, connectionsMax } = pool;
    if (connections.size >= connectionsMax) return;
    for (const connection of connections) if (!connection.isReady) return;
    this.#dial(pool);
  }

  #mayDial(channel: Channel): boolean {
    // Failures of other channels alone must not cause a missed ping.
    if (channel === 'control' && !this.#deps.failedDials.listChannels(this.#advertise).includes(channel)) return true;
    return this.#dialNotBefore === null || elapsedMs(this.#deps.clock.monotonicNow(), this.#dialNotBefore) <= 0;
  }

  /** Returns false during backoff or if the address is invalid. */
  #dial(pool: ConnectionPool, ignoresBackoff = false): boolean {
    if (this.#address === null) {
      this.#lastFailure = { kind: 'not-sent', detail: 'invalid peer address; expected host:port' };
      return false;
    }
    if (!ignoresBackoff && !this.#mayDial(pool.channel)) return false;
    const { dialer, failedDials } = this.#deps;
    const address = this.#address;
    const connection = new ClientConnection(this.#deps, this.#options, pool.channel, {
      onReady: () => {
        this.#dialFailureCount = 0;
        this.#dialNotBefore = null;
        this.#deps.handshakeFailures.record(this.#advertise, null);
        // The peer may have dialed an upload connection, which does not show that this node can dial.
        if (!pool.isUpload && !connection.isAlias) failedDials.delete(this.#advertise, pool.channel);
        this.#sendWaiting(pool);
      },
      onDrain: () => {
        this.#sendWaiting(pool);
      },
      onClosed: (_closed, reason, wasReady) => {
        pool.connections.delete(connection);
        this.#closingConnections.add(connection);
        if (!wasReady) {
          this.#backOff(reason);
          failedDials.add(this.#advertise, pool.channel);
          if (connection.hasConnected) dialer.invalidate(address);
        }
        if (pool.connections.size === 0) this.#failWaiting(pool, reason);
      },
      onReleased: () => {
        this.#closingConnections.delete(connection);
        if (this.isEmpty) this.#onEmpty();
      },
    });
    pool.connections.add(connection);
    const isDialedBack = pool.isUpload || (pool.channel === 'body' && this.#deps.dialer.offloadsBulk(address));
    connection.open(address, this.#advertise, isDialedBack ? this.#deps.requestDialBack : undefined);
    return true;
  }

  #backOff(reason: CloseReason): void {
    const { dialBackoffMinMs, dialBackoffMaxMs } = this.#options;
    const { clock, random } = this.#deps;
    const backoffMs =
      Math.min(dialBackoffMaxMs, dialBackoffMinMs * 2 ** Math.min(this.#dialFailureCount++, 20)) *
      (0.5 + random.float() / 2);
    this.#dialNotBefore = plusMs(clock.monotonicNow(), backoffMs);
    this.#lastFailure = toDialFailure(reason);
    this.#deps.handshakeFailures.record(this.#advertise, reason.code);
  }

  #failWaiting({ waiting }: ConnectionPool, reason: CloseReason): void {
    const { deadlines } = this.#deps;
    const calls = [...waiting];
    waiting.clear();
    for (const call of calls) {
      if (reason.code === 'DHT_ERR_CLUSTER_FOREIGN')
        deadlines.complete(call, { kind: 'wrong-node', detail: reason.detail });
      else deadlines.complete(call, toDialFailure(reason));
    }
  }
}

/**
 * A connection on the body channel accepts no calls during backpressure. The other channels carry small messages, which
 * are buffered in the send queue instead.
 */
function canAcceptCall({ channel }: ConnectionPool, connection: ClientConnection): boolean {
  return channel !== 'body' || !connection.isBlocked;
}

function toDialFailure({ code, detail }: CloseReason): CallFailure {
  return code === null ? { kind: 'not-sent', detail } : { kind: 'not-sent', detail: `${code}: ${detail}`, code };
}
