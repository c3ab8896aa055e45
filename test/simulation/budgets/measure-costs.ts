/** Measures what each kind of S3 request costs a simulated cluster, from the HTTP parser to the disk interface. */
import type { ErasureCode } from '../../../src/common/domain/bodies/erasure-code.ts';
import type { Clock } from '../../../src/common/ports/clock.ts';
import { runAtScale, type ScaleCluster } from '../scale/scale-cluster.ts';
import type { Amounts } from './budget-table.ts';
import { isSync, watchCopies, watchDisk } from './counters.ts';
import { SimGateway } from './sim-gateway.ts';

export const CATEGORIES = ['peer messages', 'file calls', 'syncs', 'KiB copied'] as const;
type Category = (typeof CATEGORIES)[number];

/** The amounts by category, and then by kind of message, disk method or copying file. */
export type Costs = Amounts<Category> & { readonly peerBytes: number };

/** Each key is written once and read once, so a GET finds no open body file. */
type Send = (gateway: SimGateway, key: string) => Promise<unknown>;

/** Object sizes by label. */
type Sizes = Readonly<Record<string, number>>;

const SIZES: Sizes = { '4K': 4 * 1024, '64K': 64 * 1024, '256K': 256 * 1024, '2M': 2 * 2 ** 20 };
const PAGE_KEYS = 100;
/** Fixed, so that the order of replies does not depend on random numbers. */
const LATENCY_MS = 0.1;
const STARTUP_MS = 1_000;
/** Longer timers drive background work or are timeouts. */
const FROZEN_DELAY_MS = 50;
/** Expires the cached values that background work has loaded, so that none expires during a measurement. */
const EXPIRY_MS = 2_000;
/** Lets the replicas outside the quorum finish. */
const SETTLE_MS = 5;

function put(body: Buffer): Send {
  return (gateway, key) => gateway.send({ method: 'PUT', path: `/data/${body.length}-${key}`, body });
}

function get(body: Buffer): Send {
  return async (gateway, key) => {
    const received = await gateway.send({ method: 'GET', path: `/data/${body.length}-${key}` });
    if (!received.equals(body)) throw new Error('GET returned the wrong content');
  };
}

const list: Send = async (gateway) => {
  const page = await gateway.send({ method: 'GET', path: '/listed', query: `list-type=2&max-keys=${PAGE_KEYS}` });
  if (!page.includes(`<KeyCount>${PAGE_KEYS}<`)) throw new Error('The listing page is not full');
};

function listRequests(sizes: Sizes): ReadonlyMap<string, Send> {
  const bodies = Object.entries(sizes).map(([label, size]) => [label, Buffer.alloc(size, 'budget')] as const);
  return new Map([
    ...bodies.map(([label, body]) => [`PUT ${label}`, put(body)] as const),
    ...bodies.map(([label, body]) => [`GET ${label}`, get(body)] as const),
    [`LIST ${PAGE_KEYS}`, list],
  ]);
}

/**
 * Returns the costs in the whole cluster, by request. Each is the mean of one request to every node, which makes it
 * independent of where the shards are placed.
 */
export function measureCosts(nodeCount: number, code: ErasureCode | null, sizes = SIZES): Promise<Map<string, Costs>> {
  const meter = new CostMeter();
  const steps = async (cluster: ScaleCluster): Promise<Map<string, Costs>> => {
    const { clock } = cluster.sim;
    const gateways = cluster.nodes.map(({ services }) => new SimGateway(services));
    cluster.network.setFaults({ latencyMinMs: LATENCY_MS, latencyMaxMs: LATENCY_MS });
    cluster.startBackgroundWork();
    await clock.sleep(STARTUP_MS);
    await createBuckets(gateways[0] as SimGateway);
    await clock.sleep(STARTUP_MS);
    meter.freezeBackgroundWork();
    await clock.sleep(EXPIRY_MS);
    const sendToAll = async (send: Send, prefix: string): Promise<void> => {
      for (const [i, gateway] of gateways.entries()) {
        await send(gateway, `${prefix}-${i}`);
        await clock.sleep(SETTLE_MS);
      }
    };
    const costs = new Map<string, Costs>();
    for (const [label, send] of listRequests(sizes)) {
      await sendToAll(send, 'warm-up');
      costs.set(label, await meter.measure(cluster, nodeCount, () => sendToAll(send, 'measured')));
    }
    return costs;
  };
  return runAtScale(nodeCount, steps, {
    code,
    // The warm-up then opens every connection, whichever body IDs it draws.
    peer: { bodyConnectionsMax: 1 },
    wrapClock: (clock) => meter.wrapClock(clock),
    wrapDisk: (disk) => watchDisk(disk, ({ method }) => meter.recordFileCall(method)),
  });
}

async function createBuckets(gateway: SimGateway): Promise<void> {
  for (const path of ['/data', '/listed']) await gateway.send({ method: 'PUT', path });
  for (let i = 0; i <= PAGE_KEYS; i++) await gateway.send({ method: 'PUT', path: `/listed/${i}` });
}

class CostMeter {
  #isFrozen = false;
  #record: ((category: Category, kind: string, amount: number) => void) | null = null;

  freezeBackgroundWork(): void {
    this.#isFrozen = true;
  }

  wrapClock(clock: Clock): Clock {
    return {
      monotonicNow: () => clock.monotonicNow(),
      wallNow: () => clock.wallNow(),
      after: (delayMs, fn) =>
        clock.after(delayMs, () => {
          if (!this.#isFrozen || delayMs < FROZEN_DELAY_MS) fn();
        }),
    };
  }

  recordFileCall(method: string): void {
    this.#record?.(isSync(method) ? 'syncs' : 'file calls', method, 1);
  }

  /** Returns the costs of `run`, divided by `requestCount`. */
  async measure(cluster: ScaleCluster, requestCount: number, run: () => Promise<void>): Promise<Costs> {
    const entries = CATEGORIES.map((category) => [category, new Map<string, number>()]);
    const costs = Object.fromEntries(entries) as Omit<Costs, 'peerBytes'>;
    const record = (category: Category, kind: string, amount: number): void =>
      void costs[category].set(kind, (costs[category].get(kind) ?? 0) + amount / requestCount);
    this.#record = record;
    const traffic = await watchCopies(
      (file, bytes) => record('KiB copied', file, bytes / 1024),
      () => cluster.count(run),
    );
    this.#record = null;
    for (const [kind, { messages }] of traffic.byKind) record('peer messages', kind, messages);
    return { ...costs, peerBytes: traffic.sum().bytes / requestCount };
  }
}
