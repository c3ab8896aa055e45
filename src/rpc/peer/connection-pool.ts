/**
 * The connections to one address for one channel (control, data or body traffic), with a FIFO queue of waiting calls. A
 * pool with a single connection preserves call order, which the chunks of a large body rely on.
 */
import { crc32 } from '../../common/encoding/crc32.ts';
import { getChannel, getOrderingKey, type Channel, type PeerRequest } from '../protocol/message.ts';
import type { ClientConnection } from './client-connection.ts';
import type { PendingCall } from './pending-call.ts';
import type { PeerOptions } from './peer-options.ts';

export interface ConnectionPool {
  readonly channel: Channel;
  connectionsMax: number;
  /** Whether the requests carry the bulk data, so that the peer should dial the connection (dial-backs.ts). */
  readonly isUpload: boolean;
  readonly connections: Set<ClientConnection>;
  readonly waiting: Set<PendingCall>;
}

export type PoolsByChannel = Readonly<Record<Channel | 'upload', readonly [ConnectionPool, ...ConnectionPool[]]>>;

/**
 * Creates one control connection, one multi-connection data pool, and several single-connection pools each for fetching
 * and for uploading bodies.
 */
export function createConnectionPools({ dataConnectionsMax, bodyConnectionsMax }: PeerOptions): PoolsByChannel {
  const pool = (channel: Channel, connectionsMax: number, isUpload = false): ConnectionPool => ({
    channel,
    connectionsMax,
    isUpload,
    connections: new Set(),
    waiting: new Set(),
  });
  return {
    control: [pool('control', 1)],
    data: [pool('data', dataConnectionsMax)],
    body: [pool('body', 1), ...Array.from({ length: bodyConnectionsMax - 1 }, () => pool('body', 1))],
    upload: [pool('body', 1, true), ...Array.from({ length: bodyConnectionsMax - 1 }, () => pool('body', 1, true))],
  };
}

export type PoolSizes = Pick<PeerOptions, 'dataConnectionsMax' | 'bodyConnectionsMax'>;

/** The rest of a node's inbound connections is left for joining nodes and for connections that are being replaced. */
const MEMBER_CONNECTION_SHARE = 0.8;

/**
 * Returns the pool sizes with which all members together stay within a peer's limit of inbound connections, which is
 * assumed to be this node's. Each kind of traffic keeps at least one connection.
 */
export function fitPoolSizes(options: PeerOptions, memberCount: number): PoolSizes {
  const { acceptedConnectionsMax, dataConnectionsMax, bodyConnectionsMax } = options;
  const withoutControl = Math.floor((MEMBER_CONNECTION_SHARE * acceptedConnectionsMax) / memberCount) - 1;
  if (withoutControl >= dataConnectionsMax + 2 * bodyConnectionsMax) return options;
  const body = Math.max(1, Math.min(bodyConnectionsMax, Math.floor(withoutControl / 4)));
  const data = Math.max(1, Math.min(dataConnectionsMax, withoutControl - 2 * body));
  return { dataConnectionsMax: data, bodyConnectionsMax: body };
}

/**
 * Returns the pools to use with these sizes. The connections beyond them close when they are idle.
 *
 * @returns Null while an upload has calls in flight, which its later calls must not overtake on another connection.
 */
export function resizePools(all: PoolsByChannel, sizes: PoolSizes): PoolsByChannel | null {
  if (all.upload.some((pool) => countCalls(pool) > 0)) return null;
  const take = ([first, ...rest]: PoolsByChannel['body']): PoolsByChannel['body'] => [
    first,
    ...rest.slice(0, sizes.bodyConnectionsMax - 1),
  ];
  all.data[0].connectionsMax = sizes.dataConnectionsMax;
  return { ...all, body: take(all.body), upload: take(all.upload) };
}

/**
 * Selects a pool. The requests of an upload have the same ordering key, and always use the same pool. A fetch uses the
 * least loaded pool, preferring one with an open connection.
 */
export function selectPool(request: PeerRequest, pools: PoolsByChannel, canOpenConnection: boolean): ConnectionPool {
  const channel = getChannel(request.kind);
  if (channel !== 'body') return pools[channel][0];
  const orderingKey = getOrderingKey(request);
  if (orderingKey !== null)
    return pools.upload[crc32(Buffer.from(orderingKey)) % pools.upload.length] ?? pools.upload[0];
  let best: ConnectionPool | null = null;
  for (const pool of pools.body) {
    const hasConnection = pool.connections.size > 0;
    if (!hasConnection && !canOpenConnection) continue;
    const loadDifference = best === null ? 1 : countCalls(best) - countCalls(pool);
    if (loadDifference > 0 || (loadDifference === 0 && hasConnection && best?.connections.size === 0)) best = pool;
  }
  return best ?? pools.body[0];
}

/**
 * Returns the ready connection with the fewest calls in flight, or null. Connections that are not busy take precedence.
 */
export function findLeastLoaded(pool: ConnectionPool): ClientConnection | null {
  let best: ClientConnection | null = null;
  let remaining = pool.connectionsMax;
  for (const connection of pool.connections) {
    if (!connection.isReady) continue;
    if (remaining-- === 0) break;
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
