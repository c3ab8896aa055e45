/** Creates the node's peer client and peer server, and the identity that both present to peers. */
import type { PeerIdentity } from '../../common/domain/peer-identity.ts';
import { AddressDiscovery } from '../../cluster/membership/driver/address-discovery.ts';
import type { RingMember } from '../../cluster/membership/driver/ring-member.ts';
import type { Layout } from '../../common/domain/layout.ts';
import { getMinVersion } from '../../common/domain/protocol-versions.ts';
import { AddressBook } from '../../rpc/peer/address-book.ts';
import { DialBacks } from '../../rpc/peer/dial-backs.ts';
import { Dialer } from '../../rpc/peer/dialer.ts';
import { FailedDials } from '../../rpc/peer/failed-dials.ts';
import type { PeersReply } from '../../rpc/protocol/message.ts';
import type { LocalNode } from '../../rpc/peer/local-node.ts';
import type { RequestHandler } from '../../rpc/peer/peer-caller.ts';
import { PeerClient } from '../../rpc/peer/peer-client.ts';
import type { PeerMeters } from '../../rpc/peer/peer-meters.ts';
import { PeerServer } from '../../rpc/peer/peer-server.ts';
import type { LocalStore } from '../../storage/local-store.ts';
import type { NodeDeps, NodeOptions } from './node-options.ts';

export interface NodePeers {
  readonly caller: PeerClient;
  readonly server: PeerServer;
  readonly addressBook: AddressBook;
  readonly discovery: AddressDiscovery;
  readonly listPeers: (from: PeerIdentity) => PeersReply;
}

export interface NodePeersDeps {
  readonly meters: PeerMeters;
  readonly store: LocalStore;
  readonly handler: RequestHandler;
  /** Returns this node's membership and replication component, or null while the node is starting. */
  readonly member: () => RingMember | null;
}

export function createNodePeers(
  { clock, random, network, log, rules }: NodeDeps,
  { versions, tuning, join }: NodeOptions,
  names: Pick<PeerIdentity, 'name' | 'advertise'>,
  { meters, store, handler, member }: NodePeersDeps,
): NodePeers {
  const identity: PeerIdentity = { ...names, nodeId: store.nodeId, bootCount: store.bootCount };
  const getLayout = (): Layout | null => store.layout();
  const onAddressRejected = (): void => discovery.requestRound();
  const addressBook = new AddressBook({ self: identity, getLayout, onAddressRejected }, join);
  const local: LocalNode = {
    get versions() {
      const min = getMinVersion(getLayout());
      return min > versions.min ? { ...versions, min } : versions;
    },
    addressBook,
    identity: () => identity,
    clusterId: () => store.layout()?.clusterId ?? null,
    bootPosition: () => ({ bootCount: store.bootCount, position: member()?.position() ?? store.recoveredPosition }),
    epoch: () => member()?.driver.current()?.layout.epoch ?? 0,
    isMember: (nodeId) => store.layout()?.members.some((member) => member.nodeId === nodeId) === true,
    onPeerSeen: (peer, epoch, bootPosition) => {
      member()?.onPeerSeen(peer, epoch, bootPosition);
    },
  };
  const dialBacks = new DialBacks({ clock, random: random.fork('dial-back') });
  const dialer = new Dialer({ clock, network, rules });
  const shared = { clock, network, dialer, failedDials: new FailedDials(), meters, local, handler, dialBacks };
  const caller = new PeerClient({ ...shared, random: random.fork('peer') }, tuning.peer);
  const discovery = new AddressDiscovery({ clock, caller, book: addressBook, getLayout }, tuning.membership);
  return {
    caller,
    addressBook,
    discovery,
    listPeers: (from) => {
      // The layout may have changed the sender's address since the handshake.
      addressBook.record(from);
      const others = addressBook.listContacts().filter(({ nodeId }) => nodeId !== from.nodeId);
      return { kind: 'peers-reply', addresses: others.map(({ advertise }) => advertise) };
    },
    server: new PeerServer({ ...shared, log }, tuning.peer),
  };
}
