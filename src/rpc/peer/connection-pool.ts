/**
 * The connections to one address for one channel (control, data or body traffic), with a FIFO queue of waiting calls. A
 * pool with a single connection preserves call order, which the chunks of a large body rely on.
 */
import { crc32 } from 'node:zlib';
import { getChannel, getOrderingKey, type Channel, type PeerRequest } from '../protocol/message.ts';
import type { ClientConnection } from './client-connection.ts';
import type { PendingCall } from './pending-call.ts';
import type { PeerOptions } from './peer-options.ts';

export interface ConnectionPool {
  readonly channel: Channel;
  readonly connectionsMax: number;
  readonly connections: Set<ClientConnection>;
  readonly waiting: Set<PendingCall>;
}

export type PoolsByChannel = Readonly<Record<Channel, readonly [ConnectionPool, ...ConnectionPool[]]>>;

/** Creates one control connection, one multi-connection data pool, and several single-connection body pools. */
export function createConnectionPools({ dataConnectionsMax, bodyConnectionsMax }: PeerOptions): PoolsByChannel {
  const pool = (channel: Channel, connectionsMax: number): ConnectionPool => ({
    channel,
    connectionsMax,
    connections: new Set(),
    waiting: new Set(),
  });
  return {
    control: [pool('control', 1)],
    data: [pool('data', dataConnectionsMax)],
    body: [pool('body', 1), ...Array.from({ length: bodyConnectionsMax - 1 }, () => pool('body', 1))],
  };
}

/**
 * Selects a pool. Requests with the same ordering key always use the same pool. Other requests use the
 * least loaded pool, preferring one with an open connection.
 */
export function selectPool(request: PeerRequest, pools: PoolsByChannel, canOpenConnection: boolean): ConnectionPool {
  const candidates = pools[getChannel(request.kind)];
  if (candidates.length === 1) return candidates[0];
  const orderingKey = getOrderingKey(request);
  const orderedPool = orderingKey === null ? undefined : candidates[crc32(orderingKey) % candidates.length];
  if (orderedPool !== undefined) return orderedPool;
  let best: ConnectionPool | null = null;
  for (const pool of candidates) {
    const hasConnection = pool.connections.size > 0;
    if (!hasConnection && !canOpenConnection) continue;
    const loadDifference = best === null ? 1 : countCalls(best) - countCalls(pool);
    if (loadDifference > 0 || (loadDifference === 0 && hasConnection && best?.connections.size === 0)) best = pool;
  }
  return best ?? candidates[0];
}

/**
 * Returns the ready connection with the fewest calls in flight, or null. Connections that are not busy take precedence.
 */
export function findLeastLoaded(pool: ConnectionPool): ClientConnection | null {
  let best: ClientConnection | null = null;
  for (const connection of pool.connections) {
    if (!connection.isReady) continue;
    if (
      best === null ||
      (connection.isBusy === best.isBusy ? connection.inFlightCount < best.inFlightCount : best.isBusy)
    )
      best = connection;
  }
  return best;
}

function countCalls(pool: ConnectionPool): number {
  let calls = pool.waiting.size;
  for (const { inFlightCount } of pool.connections) calls += inFlightCount;
  return calls;
}
