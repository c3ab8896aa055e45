/**
 * Assembly: a node's core between its log on disk and its connections, once, before anything runs. The peer client also
 * serves calls to this node itself, so the core is looked up when it is needed.
 */
import { must } from '../../common/domain/assert.ts';
import { addressText, type NodeAddress } from '../../common/domain/node-address.ts';
import type { RingMember } from '../../cluster/membership/driver/ring-member.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { PeerCaller, RequestHandler } from '../../rpc/peer/peer-caller.ts';
import { PeerMeters } from '../../rpc/peer/peer-meters.ts';
import type { CapacityReply, CapacitySample } from '../../rpc/protocol/message.ts';
import type { Coordinator } from '../../kv/replication/coordinator.ts';
import { capacityReply } from '../status/capacity.ts';
import { CapacityHistory } from '../status/capacity-history.ts';
import { EventLog } from '../status/event-log.ts';
import type { ObjectStore } from '../../storage/object-store.ts';
import { Scrub } from '../../storage/scrub.ts';
import type { DiskWatch } from '../../storage/volume/disk-watch.ts';
import { buildCore, type NodeCore } from './node-core.ts';
import type { NodeEvents } from './node-events.ts';
import type { NodeCounters } from './node-counters.ts';
import type { NodeDeps, NodeOptions } from './node-options.ts';
import { connectPeers } from './node-peers.ts';
import { Removals } from './removals.ts';
import { nodeDirectory, openStorage, type NodeStorage } from './node-storage.ts';

export interface NodeParts extends Omit<NodeCore, 'replication' | 'router'> {
  readonly address: NodeAddress;
  readonly store: ObjectStore;
  readonly diskWatch: DiskWatch;
  readonly scrub: Scrub;
  readonly coordinator: Coordinator;
  readonly caller: PeerCaller;
  readonly eventLog: EventLog;
  readonly removals: Removals;
  readonly history: CapacityHistory;
  /** Closes connections and the store. */
  readonly close: () => Promise<void>;
}

export async function assembleNode(
  deps: NodeDeps,
  options: NodeOptions,
  counters: NodeCounters,
  events: NodeEvents,
): Promise<NodeParts> {
  const address = await concreteAddress(deps, options);
  const names = { name: addressText(address), advertise: options.advertise ?? addressText(address) };
  const meters = new PeerMeters(deps.meter);
  const late: { core?: NodeCore } = {};

  const onCorrupt = (key: ObjectKey): void => late.core?.repair.corrupt(key);
  const storage = await openStorage(deps, options, address, { counters, events, meters, onCorrupt });
  const { store, diskWatch, operations } = storage;
  const handler: RequestHandler = {
    handle: (from, request, deadlineMs, epoch) =>
      must(late.core ?? null, 'the core').router.handle(from, request, deadlineMs, epoch),
  };
  const member = (): RingMember | null => late.core?.member ?? null;
  const peers = connectPeers(deps, options, names, { meters, store, handler, member });
  const { caller } = peers;
  const { onReleased } = events;
  const directory = nodeDirectory(options.dataDirectory, address);
  const measure = (): Omit<CapacitySample, 'atMs'> => {
    const { totalBytes, freeBytes } = store.spaceView();
    return { usedBytes: totalBytes - freeBytes, bodyBytes: store.totals().bodyBytes };
  };
  const history = new CapacityHistory({ clock: deps.clock, disk: deps.disk, directory, measure });
  const capacity = (): Promise<CapacityReply> =>
    capacityReply(store, must(late.core ?? null, 'the core').repair, history);
  const core = buildCore({ ...deps, store, operations, caller, events, onReleased, capacity }, options, names);
  late.core = core;
  const { replication, repair } = core;
  const scrub = new Scrub(
    { disk: diskWatch.disk, clock: deps.clock, store, onVerified: counters.scrubbed, onCorrupt: repair.corrupt },
    { ...options.tuning.scrub, directory },
  );

  await peers.server.listen(options.listenHost, address.port).catch(async (error: unknown) => {
    await closeStorage(storage);
    throw error;
  });
  repair.start();
  return {
    ...core,
    address,
    store,
    diskWatch,
    scrub,
    caller,
    coordinator: replication.coordinator,
    eventLog: new EventLog(store.incarnation),
    removals: new Removals(core.member.driver),
    history,
    close: async () => {
      // On a full volume others here wait for the log.
      await store.endWaiting();
      await Promise.all([caller.stop(), peers.server.stop(), replication.close()]);
      await Promise.all([scrub.stop(), history.close()]);
      await closeStorage(storage);
    },
  };
}

async function closeStorage({ store, diskWatch }: NodeStorage): Promise<void> {
  await store.close();
  await diskWatch.stop();
}

/** Port 0 becomes a free one: the port is part of the node's name, so it has to be known before the store is opened. */
async function concreteAddress({ network }: NodeDeps, { address, listenHost }: NodeOptions): Promise<NodeAddress> {
  if (address.port !== 0) return address;
  const probe = await network.listen(listenHost, 0, (stream) => {
    stream.destroy();
  });
  await probe.close();
  return { host: address.host, port: probe.port };
}
