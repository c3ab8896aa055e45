/**
 * Keeps this node's name, address and failure domain in the layout equal to its settings. While they differ, the node
 * repeats an update request to the voters. Source: protocol L13.
 *
 * If no connected member is at its old address, the cluster may be a restored copy whose original still runs there. The
 * update then replaces every address, so that no later layout leads to the original. Source: protocol#address-changes.
 */
import { hasNodeMoved } from '../../common/domain/cluster/address-change.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { isAtOrAfter, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { PeerIdentity } from '../../common/domain/cluster/peer-identity.ts';
import { EMPTY_UPDATE, isSameLocation, type LayoutUpdate, type MemberLocation } from '../layout/layout-update.ts';
import { isMajority } from '../../common/domain/cluster/quorum.ts';
import { findMember } from '../ring/placement.ts';
import type { LayoutLeader } from './layout-leader.ts';
import type { LayoutState } from './layout-state.ts';
import type { MembershipOptions } from './membership-options.ts';

/** Time for the other members to connect after a move, so that one update covers them all. */
const CONNECT_WAIT_MS = 1_000;

export interface LocationSyncDeps {
  readonly options: MembershipOptions;
  readonly layoutState: LayoutState;
  readonly leader: LayoutLeader;
}

export class LocationSync {
  readonly #deps: LocationSyncDeps;
  readonly #location: MemberLocation;
  #nextAttemptAt: MonotonicMs | null = null;
  /** The addresses at which other members have connected. */
  readonly #peerAddresses = new Map<NodeId, string>();
  #connectDeadline: MonotonicMs | null = null;

  constructor(deps: LocationSyncDeps) {
    this.#deps = deps;
    const { self, zone, machine } = deps.options;
    this.#location = { advertise: self.advertise, zone, machine };
  }

  /** Whether the layout lists this node under another address. */
  get hasMoved(): boolean {
    const { layoutState, options } = this.#deps;
    return hasNodeMoved(layoutState.layout, options.self.nodeId, options.self.advertise) ?? false;
  }

  /** A request is valid for one epoch, so a new layout makes the next one due. */
  onLayoutChanged(): void {
    this.#nextAttemptAt = null;
    for (const nodeId of this.#peerAddresses.keys()) if (!this.#isMember(nodeId)) this.#peerAddresses.delete(nodeId);
  }

  onPeerSeen({ nodeId, advertise }: PeerIdentity): void {
    if (this.#isMember(nodeId)) this.#peerAddresses.set(nodeId, advertise);
  }

  tick(now: MonotonicMs): void {
    const { layoutState, leader, options } = this.#deps;
    const { layout } = layoutState;
    const { nodeId, name } = options.self;
    const ownEntry = layout === null ? undefined : findMember(layout, nodeId);
    if (layout === null || ownEntry === undefined) return;
    const isRenamed = ownEntry.name !== name;
    if (!isRenamed && isSameLocation(ownEntry, this.#location)) return;
    if (this.#nextAttemptAt !== null && !isAtOrAfter(now, this.#nextAttemptAt)) return;
    const others = this.hasMoved ? this.#listMovedPeers(layout, now) : [];
    if (others === null) return;
    this.#nextAttemptAt = plusMs(now, options.times.retryMs);
    const locations = [{ nodeId, ...this.#location }, ...others];
    const rename = isRenamed && { renames: [{ nodeId, name, machine: options.machine }] };
    leader.requestUpdate(layout.epoch, { ...EMPTY_UPDATE, locations, ...rename }, now);
  }

  /** Returns the other locations to update along with this node's address, or null if it is too early to tell. */
  #listMovedPeers(layout: Layout, now: MonotonicMs): LayoutUpdate['locations'] | null {
    const self = this.#deps.options.self.nodeId;
    const others = layout.members.filter(({ nodeId }) => nodeId !== self);
    if (others.some(({ nodeId, advertise }) => this.#peerAddresses.get(nodeId) === advertise)) return [];
    if (!isMajority(layout.voters, (voter) => voter === self || this.#peerAddresses.has(voter))) return null;
    this.#connectDeadline ??= plusMs(now, CONNECT_WAIT_MS);
    if (this.#peerAddresses.size < others.length && !isAtOrAfter(now, this.#connectDeadline)) return null;
    return others.map(({ nodeId, zone, machine }) => ({
      nodeId,
      zone,
      machine,
      advertise: this.#peerAddresses.get(nodeId) ?? '',
    }));
  }

  #isMember(nodeId: NodeId): boolean {
    const { layout } = this.#deps.layoutState;
    return layout !== null && findMember(layout, nodeId) !== undefined;
  }
}
