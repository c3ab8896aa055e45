/**
 * Keeps this node's address and failure domain in the layout equal to its settings. While they differ, the node
 * repeats an update request to the voters. Source: protocol L13.
 */
import { isAtOrAfter, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { EMPTY_UPDATE, isSameLocation, type MemberLocation } from '../layout/layout-update.ts';
import { findMember } from '../ring/placement.ts';
import type { LayoutLeader } from './layout-leader.ts';
import type { LayoutState } from './layout-state.ts';
import type { MembershipOptions } from './membership-options.ts';

export interface LocationSyncDeps {
  readonly options: MembershipOptions;
  readonly layoutState: LayoutState;
  readonly leader: LayoutLeader;
}

export class LocationSync {
  readonly #deps: LocationSyncDeps;
  readonly #location: MemberLocation;
  #nextAttemptAt: MonotonicMs | null = null;

  constructor(deps: LocationSyncDeps) {
    this.#deps = deps;
    const { self, zone, machine } = deps.options;
    this.#location = { advertise: self.advertise, zone, machine };
  }

  /** A request is valid for one epoch, so a new layout makes the next one due. */
  onLayoutChanged(): void {
    this.#nextAttemptAt = null;
  }

  tick(now: MonotonicMs): void {
    const { layoutState, leader, options } = this.#deps;
    const { layout } = layoutState;
    const { nodeId } = options.self;
    const ownEntry = layout === null ? undefined : findMember(layout, nodeId);
    if (layout === null || ownEntry === undefined || isSameLocation(ownEntry, this.#location)) return;
    if (this.#nextAttemptAt !== null && !isAtOrAfter(now, this.#nextAttemptAt)) return;
    this.#nextAttemptAt = plusMs(now, options.times.retryMs);
    leader.requestUpdate(layout.epoch, { ...EMPTY_UPDATE, locations: [{ nodeId, ...this.#location }] }, now);
  }
}
