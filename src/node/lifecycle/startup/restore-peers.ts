/** The peer client and server of a node that is being restored (restore-point.ts, snapshot-restore.ts). */
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { ClusterId, NodeId } from '../../../common/domain/ids.ts';
import { MAX_MEMBERS } from '../../../common/domain/limits.ts';
import type { DirectoryReport } from '../../../common/domain/cluster/backup.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import type { PeerIdentity } from '../../../common/domain/cluster/peer-identity.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';
import type { Random } from '../../../common/ports/random.ts';
import { NO_OVERLOAD, type ViewSource } from '../../../cluster/ring/cluster-view.ts';
import { BodyDownloads } from '../../../kv/bodies/repair/download.ts';
import { serveChunkFetch } from '../../../kv/bodies/read/chunk-server.ts';
import { getDownloadOptions } from '../../../kv/bodies/repair/transfers.ts';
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

export interface DetachedPeers {
  readonly caller: PeerCaller;
  readonly server: PeerServer;
  /** The addresses of the nodes that have called this one. */
  readonly callers: ReadonlySet<string>;
  readonly close: () => Promise<void>;
}

export interface RestorePeers extends DetachedPeers {
  readonly downloads: BodyDownloads;
  readonly random: Random;
  readonly getDurableLayout: () => Layout | null;
  /** Call once the store's layout is durable. Only then may other nodes adopt it. */
  readonly publishLayout: () => void;
}

const UNTHROTTLED = { throttle: () => Promise.resolve(), onBytes: () => undefined, onSent: () => undefined };

/**
 * Creates the client and the server of a node that has not started.
 *
 * @param getDirectoryReport - Replies to the members that are selecting a restore point (restore-point.ts).
 * @param dispatch - Handles all other requests. A DhtError becomes a fault.
 */
export function createDetachedPeers(
  { deps, options, names, meters }: Omit<RestorePeersDeps, 'store'>,
  self: { readonly nodeId: NodeId; readonly clusterId: ClusterId | undefined; readonly random: Random },
  getDirectoryReport: () => DirectoryReport,
  dispatch: (from: PeerIdentity, request: PeerRequest) => Promise<PeerReply>,
): DetachedPeers {
  const { tuning, versions, restore } = options;
  const { clusterId, random } = self;
  const callers = new Set<string>();
  const respond = async (from: PeerIdentity, request: PeerRequest): Promise<PeerReply> => {
    if (callers.size < MAX_MEMBERS) callers.add(from.advertise);
    if (request.kind !== 'restore-point') return await dispatch(from, request);
    return { kind: 'restore-point-reply', restoreId: restore?.id ?? '', peers: [...callers], ...getDirectoryReport() };
  };
  const toFault = (error: unknown): PeerReply => {
    if (!(error instanceof DhtError)) throw error;
    return { kind: 'fault', code: error.code, detail: error.message };
  };
  // The request kind determines the reply kind, but the compiler cannot infer that.
  const handler: RequestHandler = {
    handle: (from, request) => respond(from, request).catch(toFault) as Promise<never>,
  };
  // Calls use a temporary ID, so that a running original of this cluster does not mistake this node for its member.
  const nodeId = random.hex(16) as NodeId;
  const sender = createDetachedNode({ ...names, nodeId }, versions, clusterId);
  const dialer = new Dialer(deps);
  const client = new PeerClient({ ...deps, dialer, random, meters, local: sender, handler }, tuning.peer);
  // This node's own snapshot is a source of shards too.
  const caller: PeerCaller = {
    call: (target, request, timeoutMs) =>
      client.call(target.nodeId === self.nodeId ? { ...target, nodeId } : target, request, timeoutMs),
  };
  const local = createDetachedNode({ ...names, nodeId: self.nodeId }, versions, clusterId);
  const server = new PeerServer({ ...deps, dialer, meters, local, handler }, tuning.peer);
  return { caller, server, callers, close: async () => void (await Promise.all([client.stop(), server.stop()])) };
}

export function createRestorePeers(
  context: RestorePeersDeps,
  sleeper: Sleeper,
  getStatus: (from: PeerIdentity) => RestoreStatus,
  getDirectoryReport: () => DirectoryReport,
): RestorePeers {
  const { deps, options, store } = context;
  const random = deps.random.fork('restore');
  let layout = store.node.layout();
  const views: ViewSource = {
    current: () => layout && { self: store.node.nodeId, layout, unreachable: new Set(), overload: NO_OVERLOAD },
    layoutBarrier: () => null,
    adopt: () => Promise.resolve(),
  };
  const self = { nodeId: store.node.nodeId, clusterId: layout?.clusterId, random };
  const dispatch = createDispatcher(context, views, sleeper, getStatus);
  const peers = createDetachedPeers(context, self, getDirectoryReport, dispatch);
  const downloadDeps = { ...UNTHROTTLED, caller: peers.caller, store, views, sleeper };
  return {
    ...peers,
    downloads: new BodyDownloads(downloadDeps, getDownloadOptions(options.tuning)),
    random,
    getDurableLayout: () => layout,
    publishLayout: () => {
      layout = store.node.layout();
    },
  };
}

function createDispatcher(
  { store, deps, options }: RestorePeersDeps,
  views: ViewSource,
  sleeper: Sleeper,
  getStatus: (from: PeerIdentity) => RestoreStatus,
): (from: PeerIdentity, request: PeerRequest) => Promise<PeerReply> {
  const source = new SyncSource({ ...UNTHROTTLED, store, views, rules: deps.rules }, options.tuning);
  const snapshot = new SnapshotSource({ store, sleeper, source });
  return async (from, request) => {
    if (request.kind === 'restore-status') return getStatus(from);
    if (request.kind === 'page') return await source.servePage(request);
    if (request.kind === 'records') return await source.serveRecords(request);
    if (request.kind === 'restore-record') return await snapshot.serveRecord(request);
    if (request.kind === 'restore-shard') return await snapshot.serveShard(request);
    if (request.kind === 'chunk-fetch')
      return await store.registers.hold(request.key, () => serveChunkFetch({ store, sleeper }, request));
    throw new DhtError('DHT_ERR_NOT_READY', 'this node is restoring a snapshot');
  };
}
