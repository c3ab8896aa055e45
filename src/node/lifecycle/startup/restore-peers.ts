/** The peer client and server of a node that is merging snapshots (snapshot-restore.ts). */
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import type { PeerIdentity } from '../../../common/domain/cluster/peer-identity.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';
import type { Random } from '../../../common/ports/random.ts';
import { NO_OVERLOAD, type ViewSource } from '../../../cluster/ring/cluster-view.ts';
import { BodyDownloads } from '../../../kv/bodies/download.ts';
import { serveChunkFetch } from '../../../kv/bodies/chunk-server.ts';
import { getDownloadOptions } from '../../../kv/bodies/transfers.ts';
import { SnapshotSource } from '../../../kv/repair/snapshot-shards.ts';
import { SyncSource } from '../../../kv/repair/sync-source.ts';
import type { PeerCaller, RequestHandler } from '../../../rpc/peer/peer-caller.ts';
import { Dialer } from '../../../rpc/peer/dialer.ts';
import { PeerClient } from '../../../rpc/peer/peer-client.ts';
import type { PeerMeters } from '../../../rpc/peer/peer-meters.ts';
import { PeerServer } from '../../../rpc/peer/peer-server.ts';
import type { PeerReply, PeerRequest, RestoreStatus } from '../../../rpc/protocol/message.ts';
import type { LocalStore } from '../../../storage/local-store.ts';
import { createDetachedNode } from './detached-node.ts';
import type { NodeDeps, NodeOptions } from '../node-options.ts';

export interface RestorePeersDeps {
  readonly deps: NodeDeps;
  readonly options: NodeOptions;
  readonly names: Pick<PeerIdentity, 'name' | 'advertise'>;
  readonly store: LocalStore;
  readonly meters: PeerMeters;
}

export interface RestorePeers {
  readonly caller: PeerCaller;
  readonly server: PeerServer;
  readonly downloads: BodyDownloads;
  readonly random: Random;
  readonly getDurableLayout: () => Layout | null;
  /** Call once the store's layout is durable. Only then may other nodes adopt it. */
  readonly publishLayout: () => void;
  readonly close: () => Promise<void>;
}

const UNTHROTTLED = { throttle: () => Promise.resolve(), onBytes: () => undefined, onSent: () => undefined };

export function createRestorePeers(
  context: RestorePeersDeps,
  sleeper: Sleeper,
  getStatus: (from: PeerIdentity) => RestoreStatus,
): RestorePeers {
  const { deps, options, names, store, meters } = context;
  const { tuning, versions } = options;
  const random = deps.random.fork('restore');
  let layout = store.node.layout();
  const views: ViewSource = {
    current: () => layout && { self: store.node.nodeId, layout, unreachable: new Set(), overload: NO_OVERLOAD },
    layoutBarrier: () => null,
    adopt: () => Promise.resolve(),
  };
  const handler = createHandler(context, views, sleeper, getStatus);
  // Calls use a temporary ID, so that a running original of this cluster does not mistake this node for its member.
  const nodeId = random.hex(16) as NodeId;
  const sender = createDetachedNode({ ...names, nodeId }, versions, layout?.clusterId);
  const dialer = new Dialer(deps);
  const client = new PeerClient({ ...deps, dialer, random, meters, local: sender, handler }, tuning.peer);
  // This node's own snapshot is a source of shards too.
  const caller: PeerCaller = {
    call: (target, request, timeoutMs) =>
      client.call(target.nodeId === store.node.nodeId ? { ...target, nodeId } : target, request, timeoutMs),
  };
  const local = createDetachedNode({ ...names, nodeId: store.node.nodeId }, versions, layout?.clusterId);
  const server = new PeerServer({ ...deps, dialer, meters, local, handler }, tuning.peer);
  const downloads = new BodyDownloads({ ...UNTHROTTLED, caller, store, views, sleeper }, getDownloadOptions(tuning));
  return {
    caller,
    server,
    downloads,
    random,
    getDurableLayout: () => layout,
    publishLayout: () => {
      layout = store.node.layout();
    },
    close: async () => {
      await Promise.all([client.stop(), server.stop()]);
    },
  };
}

function createHandler(
  { store, deps, options }: RestorePeersDeps,
  views: ViewSource,
  sleeper: Sleeper,
  getStatus: (from: PeerIdentity) => RestoreStatus,
): RequestHandler {
  const source = new SyncSource({ ...UNTHROTTLED, store, views, rules: deps.rules }, options.tuning);
  const snapshot = new SnapshotSource({ store, sleeper, source });
  const dispatch = async (from: PeerIdentity, request: PeerRequest): Promise<PeerReply> => {
    if (request.kind === 'restore-status') return getStatus(from);
    if (request.kind === 'page') return await source.servePage(request);
    if (request.kind === 'records') return await source.serveRecords(request);
    if (request.kind === 'restore-record') return await snapshot.serveRecord(request);
    if (request.kind === 'restore-shard') return await snapshot.serveShard(request);
    if (request.kind === 'chunk-fetch') return await serveChunkFetch({ store, sleeper }, request);
    throw new DhtError('DHT_ERR_NOT_READY', 'this node is restoring a snapshot');
  };
  const toFault = (error: unknown): PeerReply => {
    if (!(error instanceof DhtError)) throw error;
    return { kind: 'fault', code: error.code, detail: error.message };
  };
  // The request kind determines the reply kind, but the compiler cannot infer that.
  return { handle: (from, request) => dispatch(from, request).catch(toFault) as Promise<never> };
}
