/** Test harness that runs real peer clients and servers on a simulated clock and network. */
import { PROTOCOL_VERSIONS, type VersionSpan } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import type { ClusterId, NodeId } from '../../../../src/common/domain/ids.ts';
import type { ByteNetwork } from '../../../../src/common/ports/byte-network.ts';
import type { PeerIdentity } from '../../../../src/common/domain/cluster/peer-identity.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { Dialer } from '../../../../src/rpc/peer/dialer.ts';
import { DialBacks } from '../../../../src/rpc/peer/dial-backs.ts';
import type { LocalNode } from '../../../../src/rpc/peer/local-node.ts';
import type { RequestHandler } from '../../../../src/rpc/peer/peer-caller.ts';
import { PeerClient } from '../../../../src/rpc/peer/peer-client.ts';
import { PeerMeters } from '../../../../src/rpc/peer/peer-meters.ts';
import type { PeerOptions } from '../../../../src/rpc/peer/peer-options.ts';
import { PeerServer } from '../../../../src/rpc/peer/peer-server.ts';
import type { PeerReply, PeerRequest } from '../../../../src/rpc/protocol/message.ts';
import { HEALTHY_NETWORK, SimNetwork, type NetworkFaults } from '../../../simulation/harness/sim-network.ts';
import { Simulation } from '../../../simulation/harness/simulation.ts';
import { RecordingLog } from '../../../support/recording-log.ts';
import { RecordingMeter } from '../../../support/recording-meter.ts';

export const PEER_OPTIONS: PeerOptions = {
  dialTimeoutMs: 2000,
  dialBackoffMinMs: 50,
  dialBackoffMaxMs: 500,
  dataConnectionsMax: 8,
  bodyConnectionsMax: 4,
  busyCallThreshold: 64,
  callsPerConnectionMax: 1000,
  queuedBytesMax: 4 * 1024 * 1024,
  unresponsiveMs: 3000,
  stallMs: 10_000,
  idleMs: 60_000,
  acceptedConnectionsMax: 100,
  requestsInFlightMax: 64,
  bodyRequestsInFlightMax: 8,
  requestBytesInFlightMax: 8 * 1024 * 1024,
  sweepIntervalMs: 1000,
};

export const CLUSTER_ID = 'c'.repeat(32) as ClusterId;

export type FakeHandler = (from: PeerIdentity, request: PeerRequest, remainingMs: number) => Promise<PeerReply>;

export interface PeerNode {
  readonly client: PeerClient;
  readonly server: PeerServer;
  readonly meter: RecordingMeter;
  readonly log: RecordingLog;
  /** Each `onPeerSeen` call: the peer, its layout epoch, and its boot count and log position. */
  readonly peerContacts: {
    readonly peer: PeerIdentity;
    readonly epoch: number;
    readonly bootPosition: { readonly bootCount: number; readonly position: number };
  }[];
  /** The state that the node presents to its peers. Tests may change it at any time. */
  readonly self: {
    identity: PeerIdentity;
    clusterId: ClusterId | null;
    epoch: number;
    versions: VersionSpan;
    isMember: boolean;
    memberCount: number;
  };
  readonly local: LocalNode;
  readonly endpoint: ByteNetwork;
  handle: FakeHandler;
  dialBack: PeerServer['dialBack'];
  stop(): Promise<void>;
}

export interface PeerSimulation {
  readonly sim: Simulation;
  readonly network: SimNetwork;
  sleep(ms: number): Promise<void>;
  /** Drops the connections of a node without stopping it cleanly. */
  crash(name: string): void;
  /** Starts a node that listens on `name` (`host:port`). Its node ID is `idDigit` repeated 32 times. */
  startNode(name: string, idDigit: string, options?: Partial<PeerOptions>): Promise<PeerNode>;
}

/** Runs `main`, stops the nodes that it started, and returns the digest of the run. */
export async function runPeerSimulation(
  seed: number,
  faults: Partial<NetworkFaults>,
  main: (simulation: PeerSimulation) => Promise<void>,
): Promise<string> {
  const sim = new Simulation({ seed, durationMsMax: 3_600_000, eventsMax: 2_000_000, linesMax: 100 });
  const network = new SimNetwork(
    { clock: sim.clock, random: sim.random.fork('network') },
    { ...HEALTHY_NETWORK, ...faults },
  );
  const nodes = new Map<string, PeerNode>();
  const simulation: PeerSimulation = {
    sim,
    network,
    crash: (name) => {
      network.crash(name);
      nodes.delete(name);
    },
    sleep: (ms) => sim.clock.sleep(ms),
    startNode: async (name, idDigit, options = {}) => {
      const node = await startNode(sim, network, name, idDigit, { ...PEER_OPTIONS, ...options });
      nodes.set(name, node);
      return node;
    },
  };
  const result = await sim.run(async () => {
    await main(simulation);
    for (const node of nodes.values()) await node.stop();
  });
  if (result.violations.length > 0) throw new Error(result.violations.join('\n'));
  return result.digest;
}

async function startNode(
  sim: Simulation,
  network: SimNetwork,
  name: string,
  idDigit: string,
  options: PeerOptions,
): Promise<PeerNode> {
  const self = {
    identity: { nodeId: idDigit.repeat(32) as NodeId, name, advertise: name, bootCount: 1 } as PeerIdentity,
    clusterId: CLUSTER_ID as ClusterId | null,
    epoch: 1,
    versions: PROTOCOL_VERSIONS as VersionSpan,
    isMember: true,
    memberCount: 0,
  };
  const seen: PeerNode['peerContacts'] = [];
  const local: LocalNode = {
    get versions() {
      return self.versions;
    },
    identity: () => self.identity,
    clusterId: () => self.clusterId,
    bootPosition: () => ({ bootCount: self.identity.bootCount, position: 100 }),
    epoch: () => self.epoch,
    isMember: () => self.isMember,
    countMembers: () => self.memberCount,
    onPeerSeen: (peer, epoch, bootPosition) => {
      seen.push({ peer, epoch, bootPosition });
    },
  };
  const meter = new RecordingMeter();
  const log = new RecordingLog();
  const meters = new PeerMeters(meter);
  const handler: RequestHandler = {
    handle: (async (from: PeerIdentity, request: PeerRequest, remainingMs: number) =>
      request.kind === 'dial-back'
        ? await node.dialBack(from, request.token, remainingMs)
        : await node.handle(from, request, remainingMs)) as RequestHandler['handle'],
  };
  const { clock } = sim;
  const endpoint = network.endpoint(name);
  const dialBacks = new DialBacks({ clock, random: sim.random.fork(`${name} dial-back`) });
  const dialer = new Dialer({ network: endpoint, clock, rules: ALL_RULES });
  const shared = { network: endpoint, dialer, clock, local, meters, handler, dialBacks };
  const client = new PeerClient({ ...shared, random: sim.random.fork(name) }, options);
  const server = new PeerServer({ ...shared, log }, options);
  const node: PeerNode = {
    client,
    server,
    meter,
    log,
    peerContacts: seen,
    self,
    local,
    endpoint,
    dialBack: (...args) => server.dialBack(...args),
    handle: (_from, request) =>
      Promise.resolve(
        request.kind === 'find-successor'
          ? {
              kind: 'find-successor-reply',
              node: { nodeId: self.identity.nodeId, name, advertise: name },
              hops: request.hops + 1,
            }
          : { kind: 'fault', code: 'DHT_ERR_INTERNAL', detail: request.kind },
      ),
    stop: async () => {
      await Promise.all([client.stop(), server.stop()]);
    },
  };
  const [host, port] = name.split(':');
  await server.listen(host ?? '', Number(port));
  return node;
}
