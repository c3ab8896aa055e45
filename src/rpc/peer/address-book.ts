/**
 * Finds members whose address differs from the one in the layout, and decides which addresses to trust.
 *
 * A moved node cannot be told apart from a copy of its data directory: both have the cluster's ID and secret. Only the
 * operator knows which peers belong together, and says so with --join. An address is therefore *trusted* if it is a
 * seed, or if this node or a peer has completed a handshake with it. Two rules keep a copy away from its original:
 *
 * - A member is accepted at a new address only if one side of the connection trusts the other side's address.
 * - A node that has moved dials trusted addresses only. If its previous address still replies with its node ID, the
 *   node is a copy, and avoids all previous addresses even if they are seeds.
 *
 * Only a handshake changes where a node ID is dialed, so stale gossip has no effect. Nothing is persisted; each moved
 * node has the layout updated (membership/location-sync.ts). Source: protocol#address-changes.
 */
import { hasNodeMoved } from '../../common/domain/cluster/address-change.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { MAX_MEMBERS } from '../../common/domain/limits.ts';
import type { PeerIdentity, PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import { INTRODUCTION_FEATURE, type Hello, type HelloRejection } from '../protocol/hello.ts';

/** Leaves room for seeds and former members. */
const MAX_ENTRIES = 2 * MAX_MEMBERS;

export interface AddressBookDeps {
  readonly self: PeerIdentity;
  readonly getLayout: () => Layout | null;
  /** Called when a handshake is rejected because of an address, which suggests that a member has moved. */
  readonly onAddressRejected: () => void;
}

interface Contact {
  readonly advertise: string;
  readonly bootCount: number;
  /** The peer's address in the layout at the time of the handshake. */
  readonly layoutAddress: string | undefined;
}

export class AddressBook {
  /** This node's address in the layout at startup, if it has moved since. Otherwise null. */
  readonly previousAddress: string | null;
  readonly #deps: AddressBookDeps;
  readonly #seeds: ReadonlySet<string>;
  /** Addresses that peers have reported and that this node is about to try. */
  readonly #referrals = new Set<string>();
  /** The peers with which this process has completed a handshake, least recent first. */
  readonly #contacts = new Map<NodeId, Contact>();
  /** The member addresses at startup, for as long as this node may be a copy. */
  #avoided: ReadonlySet<string> = new Set();
  /** Whether the node had moved at startup. Decides for as long as the layout does not list it. */
  readonly #hadMoved: boolean;
  #isCopy = false;
  #index: { readonly layout: Layout | null; readonly addresses: ReadonlyMap<NodeId, string> } | null = null;

  constructor(deps: AddressBookDeps, seeds: readonly string[]) {
    this.#deps = deps;
    this.#seeds = new Set(seeds);
    const listed = this.#layoutAddresses.get(deps.self.nodeId);
    this.#hadMoved =
      hasNodeMoved(deps.getLayout(), deps.self.nodeId, deps.self.advertise) ?? this.#hasOnlyUnlistedSeeds();
    this.previousAddress = (this.#hadMoved && listed) || null;
    if (this.previousAddress !== null) this.#avoided = new Set(this.#layoutAddresses.values());
  }

  /** Whether the layout lists this node under another address, or the node was removed and may have moved. */
  get hasMoved(): boolean {
    const { nodeId, advertise } = this.#deps.self;
    return hasNodeMoved(this.#deps.getLayout(), nodeId, advertise) ?? this.#hadMoved;
  }

  /** Whether another process with this node's ID has responded at `previousAddress`. */
  get isCopy(): boolean {
    return this.#isCopy;
  }

  get seeds(): readonly string[] {
    return [...this.#seeds].filter((seed) => seed !== this.#deps.self.advertise);
  }

  /** Trusts addresses that a peer has reported, in place of the previous ones. */
  setReferrals(addresses: Iterable<string>): void {
    this.#referrals.clear();
    for (const address of addresses) this.#referrals.add(address);
  }

  /** Call after trying `previousAddress`. Unless the original replied, the previous addresses may be dialed again. */
  finishCopyCheck(): void {
    if (!this.#isCopy) this.#avoided = new Set();
  }

  /** Returns the other members with which this process has completed a handshake. */
  listContacts(): readonly (PeerTarget & { readonly nodeId: NodeId })[] {
    return [...this.#layoutAddresses]
      .filter(([nodeId]) => this.#contacts.has(nodeId))
      .map(([nodeId, advertise]) => ({ nodeId, advertise: this.resolve({ nodeId, advertise }) }))
      .filter(({ nodeId, advertise }) => this.#contacts.get(nodeId)?.advertise === advertise);
  }

  /** Returns the addresses at which this node would dial the other members. */
  listMemberAddresses(): readonly string[] {
    return [...this.#layoutAddresses]
      .filter(([nodeId]) => nodeId !== this.#deps.self.nodeId)
      .map(([nodeId, advertise]) => this.resolve({ nodeId, advertise }))
      .filter((address) => address !== '' && this.mayDial(address));
  }

  /** Returns the address to dial. The latest handshake takes precedence until the layout changes the address. */
  resolve({ nodeId, advertise }: PeerTarget): string {
    if (nodeId === null) return advertise;
    const contact = this.#contacts.get(nodeId);
    const listed = this.#layoutAddresses.get(nodeId);
    if (contact === undefined || listed === undefined || contact.advertise === advertise) return advertise;
    return listed === '' || listed === contact.layoutAddress || listed === contact.advertise
      ? contact.advertise
      : listed;
  }

  mayDial(address: string): boolean {
    return this.isTrusted(address) || !(this.hasMoved || this.#avoided.has(address));
  }

  isTrusted(address: string): boolean {
    if (this.#avoided.has(address)) return false;
    if (this.#seeds.has(address) || this.#referrals.has(address)) return true;
    for (const contact of this.#contacts.values()) if (contact.advertise === address) return true;
    return false;
  }

  /**
   * Checks the address in a peer's first HELLO.
   *
   * @param dialed - The address that this node dialed, or null if the connection is inbound.
   * @returns The rejection to send, or null if the peer is accepted.
   */
  check(hello: Hello, dialed: string | null): HelloRejection | null {
    const { self } = this.#deps;
    const peer = hello.identity;
    if (peer.nodeId === self.nodeId) return peer.advertise === self.advertise ? null : rejectDuplicate(peer, self);
    if (this.#isCopy && this.#avoided.has(peer.advertise)) return rejectAddress(self, peer);
    if (dialed !== null && !this.mayDial(dialed)) return rejectAddress(self, peer);
    const listed = this.#layoutAddresses.get(peer.nodeId);
    if (listed === undefined) return null;
    const known = this.resolve({ nodeId: peer.nodeId, advertise: listed });
    if (peer.advertise === known) return null;
    // A move requires a restart, which increases the boot count.
    const contact = this.#contacts.get(peer.nodeId);
    if (contact !== undefined && contact.advertise !== peer.advertise && peer.bootCount <= contact.bootCount)
      return rejectDuplicate(peer, contact);
    const isIntroduced =
      (hello.features & INTRODUCTION_FEATURE) !== 0 || dialed === known || this.isTrusted(dialed ?? peer.advertise);
    if (isIntroduced || peer.advertise === listed) return null;
    this.#deps.onAddressRejected();
    return rejectAddress(peer, self);
  }

  /** Records the address of a peer whose HELLO was accepted. */
  record({ nodeId, advertise, bootCount }: PeerIdentity): void {
    if (nodeId === this.#deps.self.nodeId || bootCount < (this.#contacts.get(nodeId)?.bootCount ?? 0)) return;
    this.#contacts.delete(nodeId);
    this.#contacts.set(nodeId, { advertise, bootCount, layoutAddress: this.#layoutAddresses.get(nodeId) });
    const [oldest] = this.#contacts.keys();
    if (oldest !== undefined && this.#contacts.size > MAX_ENTRIES) this.#contacts.delete(oldest);
  }

  /** Records that the node at `dialed` rejected this node's HELLO. */
  recordRejection(dialed: string | null, { code }: HelloRejection): void {
    if (code === 'DHT_ERR_PEER_DUPLICATE' && dialed !== null && dialed === this.previousAddress) this.#isCopy = true;
  }

  /** A removed node has no previous address to compare with, so seeds outside its layout are the sign of a move. */
  #hasOnlyUnlistedSeeds(): boolean {
    const addresses = [...this.#layoutAddresses.values()];
    return addresses.length > 0 && this.seeds.length > 0 && !addresses.some((address) => this.#seeds.has(address));
  }

  get #layoutAddresses(): ReadonlyMap<NodeId, string> {
    const layout = this.#deps.getLayout();
    if (this.#index?.layout !== layout)
      this.#index = { layout, addresses: new Map(layout?.members.map((member) => [member.nodeId, member.advertise])) };
    return this.#index.addresses;
  }
}

function rejectDuplicate(peer: PeerIdentity, other: { readonly advertise: string }): HelloRejection {
  const detail = `${peer.name} at ${peer.advertise} has the same node ID as the process at ${other.advertise}`;
  return { code: 'DHT_ERR_PEER_DUPLICATE', detail };
}

function rejectAddress(moved: PeerIdentity, other: PeerIdentity): HelloRejection {
  const detail =
    `${moved.name} has a new address, ${moved.advertise}, and --join does not connect it to ${other.name} at ` +
    `${other.advertise}. If it has moved, add the address of either node to --join on the other`;
  return { code: 'DHT_ERR_PEER_ADDRESS', detail };
}
