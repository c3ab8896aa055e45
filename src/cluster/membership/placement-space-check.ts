/**
 * Holds back a rebalance that changes only the placement, as after a pod has changed hosts, while its data would fill a
 * member. That member would be behind until it has room, so the present replicas are the better ones.
 *
 * A member may both gain and lose ranges in such a rebalance, and only the net gain must fit. The check therefore also
 * reports the members that cannot keep their old ranges until the end. Source: protocol L13, L15.
 *
 * Cost: one request per member, voter and interval, and only while such a rebalance is due or running.
 */
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import { isAtOrAfter, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { runSlice, type Steps } from '../../common/domain/steps.ts';
import { isPlacedAsWanted } from '../layout/layout-ranges.ts';
import { previewRemoval } from '../layout/next-layout.ts';
import { findOverfilledMembers, isFilling, type MemberVolume } from '../layout/rebalance-space.ts';
import { getPollIntervalMs, pollCapacity } from './capacity-poll.ts';
import type { RemovalSpaceCheckDeps } from './removal-space-check.ts';

/** The state for one epoch. */
interface Check {
  readonly epoch: Epoch;
  nextPollAt: MonotonicMs;
  /** Set while the replies of the latest poll are being evaluated. */
  deciding: Steps<readonly string[]> | null;
  /** The names of the members that would run out of space. Null until the first poll has been evaluated. */
  overfilled: readonly string[] | null;
  filling: readonly NodeId[];
}

export class PlacementSpaceCheck {
  readonly #deps: RemovalSpaceCheckDeps;
  #check: Check | null = null;

  constructor(deps: RemovalSpaceCheckDeps) {
    this.#deps = deps;
  }

  /** Why the rebalance waits and what to do, or null. */
  get explanation(): string | null {
    const names = this.#check?.overfilled ?? [];
    return names.length === 0
      ? null
      : `A rebalance waits, because ${names.join(', ')} would run out of space. ` +
          'Expand the volume, add a node, or delete objects; the rebalance then starts by itself.';
  }

  /** Whether the rebalance that is due in this epoch is known to fit. */
  fits(epoch: Epoch): boolean {
    return this.#check?.epoch === epoch && this.#check.overfilled?.length === 0;
  }

  /** Returns the members whose volumes may fill before the rebalance of this epoch ends. */
  listFilling(epoch: Epoch): readonly NodeId[] {
    return this.#check?.epoch === epoch ? this.#check.filling : [];
  }

  tick(layout: Layout, now: MonotonicMs): void {
    if (this.#check?.epoch !== layout.epoch) this.#check = null;
    if (isPlacedAsWanted(layout) || layout.members.some(({ state }) => state !== 'member')) return;
    this.#check ??= { epoch: layout.epoch, nextPollAt: now, deciding: null, overfilled: null, filling: [] };
    const check = this.#check;
    if (check.deciding !== null) return continueDeciding(check);
    if (!isAtOrAfter(now, check.nextPollAt)) return;
    check.nextPollAt = plusMs(now, getPollIntervalMs(layout));
    const members = layout.members.filter(({ nodeId }) => this.#deps.isUp(nodeId));
    pollCapacity(this.#deps.effectTracker, members, (volumes) => {
      if (layout.phase === 'stable') check.deciding = decideBySpace(layout, volumes);
      else check.filling = [...volumes].filter(([, volume]) => isFilling(volume)).map(([nodeId]) => nodeId);
      continueDeciding(check);
    });
  }
}

function continueDeciding(check: Check): void {
  const result = check.deciding && runSlice(check.deciding);
  if (result === null) return;
  check.deciding = null;
  check.overfilled = result.value;
}

/**
 * A round of drains restarts every member in turn, so one that does not report is assumed to be like the fullest of the
 * others. Waiting for it would let one failed member block every change.
 */
function* decideBySpace(layout: Layout, volumes: ReadonlyMap<NodeId, MemberVolume>): Steps<readonly string[]> {
  const moving = yield* previewRemoval(layout, []);
  const [fullest] = [...volumes.values()].sort((a, b) => a.freeBytes - b.freeBytes);
  return moving === null ? [] : findOverfilledMembers(moving, volumes, fullest).sort();
}
