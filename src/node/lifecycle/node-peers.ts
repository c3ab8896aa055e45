/** Creates the node's peer client and peer server, and the identity that both present to peers. */
import type { PeerIdentity } from '../../common/domain/cluster/peer-identity.ts';
import { AddressDiscovery } from '../../cluster/membership/driver/address-discovery.ts';
import type { RingMember } from '../../cluster/membership/driver/ring-member.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { getMinVersion } from '../../common/domain/cluster/protocol-versions.ts';
import type { Meter } from '../../common/ports/meter.ts';
import { AddressBook } from '../../rpc/peer/address-book.ts';
import { DialBacks } from '../../rpc/peer/dial-backs.ts';
import { Dialer } from '../../rpc/peer/dialer.ts';
import { FailedDials } from '../../rpc/peer/failed-dials.ts';
import { buildFault, type PeersReply } from '../../rpc/protocol/message.ts';
import type { LocalNode } from '../../rpc/peer/local-node.ts';
import type { RequestHandler } from '../../rpc/peer/peer-caller.ts';
import { PeerClient } from '../../rpc/peer/peer-client.ts';
import { PeerMeters } from '../../rpc/peer/peer-meters.ts';
import { PeerServer } from '../../rpc/peer/peer-server.ts';
import type { LocalStore } from '../../storage/local-store.ts';
import { ProfileUpgrade } from '../../upgrade/profile/profile-upgrade.ts';
import { ClusterConflicts, type ClusterConflictsDeps } from './monitoring/cluster-conflicts.ts';
import { CLIENT_ONLY_HANDLER, createDetachedNode } from './startup/detached-node.ts';
import type { NodeDeps, NodeOptions } from './node-options.ts';

/** No peer dials this address or has this ID, so a handshake with it changes nothing that a peer trusts. */
const ANONYMOUS = { nodeId: '0'.repeat(32) as NodeId, name: 'anonymous.invalid:1', advertise: 'anonymous.invalid:1' };
const ignore = (): void => undefined;
/** A removed member is expected to be unreachable, so the polls of its address must not raise alerts. */
const NO_METER: Meter = {
  counter: () => ({ add: ignore }),
  gauge: () => ({ set: ignore, remove: ignore }),
  histogram: () => ({ observe: ignore }),
  onScrape: ignore,
};

export interface NodePeers {
  readonly caller: PeerClient;
  readonly server: PeerServer;
  readonly addressBook: AddressBook;
  readonly discovery: AddressDiscovery;
  readonly listPeers: (from: PeerIdentity) => PeersReply;
  readonly conflicts: ClusterConflicts;
  readonly profileUpgrade: ProfileUpgrade | undefined;
  /** Closes all connections. */
  readonly close: () => Promise<void>;
}

export interface NodePeersDeps extends Pick<ClusterConflictsDeps, 'files' | 'onFenced'> {
  readonly meters: PeerMeters;
  readonly store: LocalStore;
  readonly handler: RequestHandler;
  /** Returns this node's membership and replication component, or null while the node is starting. */
  readonly member: () => RingMember | null;
}

export function createNodePeers(
  deps: NodeDeps,
  options: NodeOptions,
  names: Pick<PeerIdentity, 'name' | 'advertise'>,
  { meters, store, handler, member, files, onFenced }: NodePeersDeps,
): NodePeers {
  const { clock, random, network, log, rules } = deps;
  const { versions, tuning, join, impliedProfile } = options;
  const identity: PeerIdentity = { ...names, nodeId: store.node.nodeId, bootCount: store.node.bootCount };
  const getLayout = (): Layout | null => store.node.layout();
  const onAddressRejected = (): void => discovery.requestRound();
  const addressBook = new AddressBook({ self: identity, getLayout, onAddressRejected }, join);
  const profileUpgrade = impliedProfile && new ProfileUpgrade(identity.nodeId, impliedProfile, getLayout);
  const local: LocalNode = {
    get versions() {
      const min = getMinVersion(getLayout());
      return min > versions.min ? { ...versions, min } : versions;
    },
    addressBook,
    helloExtension: profileUpgrade,
    get foreignClusters() {
      return conflicts;
    },
    identity: () => identity,
    clusterId: () => store.node.layout()?.clusterId ?? null,
    bootPosition: () => ({
      bootCount: store.node.bootCount,
      position: member()?.position() ?? store.node.recoveredPosition,
    }),
    epoch: () => member()?.driver.current()?.layout.epoch ?? 0,
    isMember: (nodeId) => store.node.layout()?.members.some((member) => member.nodeId === nodeId) === true,
    countMembers: () => store.node.layout()?.members.length ?? 0,
    onPeerSeen: (peer, epoch, bootPosition) => {
      conflicts.onPeerAccepted(peer.advertise);
      member()?.onPeerSeen(peer, epoch, bootPosition);
    },
  };
  const dialBacks = new DialBacks({ clock, network, random: random.fork('dial-back') });
  const dialer = new Dialer({ clock, network, rules });
  const shared = { clock, network, dialer, failedDials: new FailedDials(), meters, local, handler, dialBacks };
  const caller = new PeerClient({ ...shared, random: random.fork('peer') }, tuning.peer);
  const discovery = new AddressDiscovery({ clock, caller, book: addressBook, getLayout }, tuning.membership);
  const anonymousCaller = createAnonymousCaller(deps, options);
  // On Kubernetes, the installation already denies a second bootstrap. A claim there comes from a pod of a previous
  // installation that is terminating, and so would never be withdrawn.
  const isGuarded = options.transport === 'tls-psk' && options.hasPlannedPeers === undefined;
  const conflicts: ClusterConflicts = new ClusterConflicts(
    { clock, log, files, getLayout, caller, anonymousCaller, onFenced },
    {
      advertise: names.advertise,
      mayFence: isGuarded && rules.fenceSecondCluster,
      pollsRemovedMembers: isGuarded,
    },
  );
  const server = new PeerServer({ ...shared, log, handler: rejectJoinsIfFenced(handler, conflicts) }, tuning.peer);
  return {
    caller,
    conflicts,
    profileUpgrade,
    addressBook,
    discovery,
    listPeers: (from) => {
      // The layout may have changed the sender's address since the handshake.
      addressBook.record(from);
      const others = addressBook.listContacts().filter(({ nodeId }) => nodeId !== from.nodeId);
      return { kind: 'peers-reply', addresses: others.map(({ advertise }) => advertise) };
    },
    server,
    close: async () => {
      await Promise.all([conflicts.stop(), caller.stop(), anonymousCaller.stop(), server.stop()]);
    },
  };
}

export function createAnonymousCaller(
  { clock, network, random, rules }: Pick<NodeDeps, 'clock' | 'network' | 'random' | 'rules'>,
  options: Pick<NodeOptions, 'versions' | 'tuning'>,
): PeerClient {
  const local = createDetachedNode(ANONYMOUS, options.versions);
  const meters = new PeerMeters(NO_METER);
  const dialer = new Dialer({ clock, network, rules });
  return new PeerClient(
    { clock, dialer, random: random.fork('anonymous'), meters, local, handler: CLIENT_ONLY_HANDLER },
    options.tuning.peer,
  );
}

/** An empty node that has the address of a fenced node among its seeds must find the other cluster. */
function rejectJoinsIfFenced(handler: RequestHandler, conflicts: ClusterConflicts): RequestHandler {
  return {
    handle: (from, request, remainingMs, epoch) =>
      (request.kind === 'who-are-you' || request.kind === 'join') && conflicts.isFenced
        ? Promise.resolve(buildFault('DHT_ERR_NOT_READY', 'another cluster expects a member at this address'))
        : handler.handle(from, request, remainingMs, epoch),
  };
}
