/**
 * Decides who takes part in a restore from volume snapshots, and builds the layout that they continue with. Pure.
 *
 * The snapshots can have different layouts, and a rebalance between them can leave the only copy of a record on a node
 * that the newest layout no longer lists. The restore therefore needs the members of all of these layouts. Its layout
 * is stable from the start, because every replica reads every member before it serves a request.
 *
 * The exception is an outdated layout, one that is older than a layout whose quorums are present. Its volume may be
 * months old, and hold records whose tombstones have been purged.
 * Source: protocol#snapshot-restore.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../common/domain/cluster/layout.ts';
import { MAX_RECOVERIES } from '../../common/domain/limits.ts';
import { SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import { formatRestoreAuthor } from '../../common/domain/cluster/restore.ts';
import type { TokenRange } from '../../common/domain/cluster/ring-position.ts';
import { findMember, findReplicaSets } from '../ring/placement.ts';
import { filterRanges } from '../ring/replicated-ranges.ts';
import { compareByNodeId } from './initial-layout.ts';
import { computeRestoreRanges } from './layout-ranges.ts';
import { compareLineage, inheritRecoveries, isRecoveryLayout } from './lineage.ts';
import { chooseInitialVoters } from './voter-selection.ts';

/** What a node reports about its snapshot. */
export interface Snapshot {
  /** Null if the node had not joined yet. */
  readonly layout: Layout | null;
  readonly advertise: string;
  /** Unix milliseconds, or 0 if the node has no records. */
  readonly lastWriteMs: number;
  /** The names of the members that the operator has given up on. */
  readonly without: readonly string[];
}

type LocalSnapshot = Snapshot & { readonly nodeId: NodeId; readonly layout: Layout };

export interface RestorePlan {
  readonly kind: 'ready';
  readonly newest: Layout;
  /** Sorted by node ID, with their current addresses. */
  readonly members: readonly LayoutMember[];
  readonly skipped: readonly LayoutMember[];
  /** No snapshot is older than this, in Unix milliseconds. 0 if no node has records. */
  readonly firstSnapshotMs: number;
  readonly hasDifferentLayouts: boolean;
}

export type RestoreDecision =
  | RestorePlan
  | { readonly kind: 'waiting'; readonly members: readonly LayoutMember[] }
  /** These members must first adopt `layout`, and discard the token ranges that it does not assign to them. */
  | { readonly kind: 'outdated'; readonly members: readonly LayoutMember[]; readonly layout: Layout }
  | { readonly kind: 'blocked'; readonly detail: string };

/** @param snapshots - Of the nodes that have replied, including `self`. */
export function planRestore(self: LocalSnapshot, snapshots: ReadonlyMap<NodeId, Snapshot>): RestoreDecision {
  const layouts = collectLayouts(self, snapshots);
  const [newest = self.layout] = layouts;
  const base = layouts.find((layout) => hasQuorums(layout, snapshots, self.without));
  const baseEpoch = base?.epoch ?? 0;
  const known = listMembers(layouts.filter(({ epoch }) => epoch >= baseEpoch));
  const skipped = known.filter(({ name }) => self.without.includes(name));
  // A reply with the member's ID and no layout proves that its snapshot predates its join. An empty disk has a new ID.
  const wanted = known.filter((member) => !skipped.includes(member) && snapshots.get(member.nodeId)?.layout !== null);
  const present = wanted.flatMap((member) => {
    const snapshot = snapshots.get(member.nodeId);
    return snapshot === undefined ? [] : [{ member, snapshot }];
  });
  const dissenter = present.find(({ snapshot }) => !isSameSet(snapshot.without, self.without));
  if (dissenter !== undefined)
    return { kind: 'blocked', detail: `--restore-without differs on ${dissenter.member.name}` };
  if (present.length < wanted.length)
    return { kind: 'waiting', members: wanted.filter(({ nodeId }) => !snapshots.has(nodeId)) };
  const detail = findObstacle(layouts, known, self.without);
  if (detail !== null) return { kind: 'blocked', detail };
  const outdated = present.filter(({ snapshot }) => (snapshot.layout?.epoch ?? 0) < baseEpoch);
  if (base !== undefined && outdated.length > 0)
    return { kind: 'outdated', members: outdated.map(({ member }) => member), layout: base };
  const writeTimes = present.map(({ snapshot }) => snapshot.lastWriteMs).filter((ms) => ms > 0);
  return {
    kind: 'ready',
    newest,
    members: present
      .map(({ member, snapshot }): LayoutMember => ({ ...member, advertise: snapshot.advertise, state: 'member' }))
      .sort(compareByNodeId),
    skipped,
    firstSnapshotMs: writeTimes.length === 0 ? 0 : Math.min(...writeTimes),
    hasDifferentLayouts: layouts.some(({ epoch }) => epoch !== newest.epoch),
  };
}

/**
 * Returns the member that builds the layout. It must be in the newest one: a node that was removed while down finds
 * itself in its own plan only, and would make its stale volume a replica again.
 */
export function findProposer({ members, newest }: RestorePlan): LayoutMember | undefined {
  return members.find(({ nodeId }) => findMember(newest, nodeId) !== undefined);
}

/** Returns the token ranges that a node does not replicate, and of which one of `members` is a replica. */
export function listForeignRanges(
  layout: Layout,
  self: NodeId,
  members: readonly LayoutMember[],
): readonly TokenRange[] {
  // An interrupted restore has not yet copied these ranges to their replicas.
  if (isRecoveryLayout(layout)) return [];
  const ids = new Set(members.map(({ nodeId }) => nodeId));
  return filterRanges(layout, ({ old, all }) => !all.includes(self) && old.some((nodeId) => ids.has(nodeId)));
}

/** @param epoch - Must exceed every epoch that the cluster may have reached after the snapshots. */
export function buildRestoreLayout(plan: RestorePlan, id: string, epoch: number): Layout {
  const { members, skipped, firstSnapshotMs: atMs } = plan;
  const { restoresSystemRecords: _, ...newest } = plan.newest;
  const lost = skipped.map(({ advertise }) => advertise);
  const record = { epoch, fromEpoch: newest.epoch, atMs, by: formatRestoreAuthor(id), lost };
  return {
    ...newest,
    epoch,
    phase: 'stable',
    members,
    voters: chooseInitialVoters(members, newest.replicas),
    ranges: computeRestoreRanges(newest, members),
    recoveries: inheritRecoveries({ ...newest, recoveries: [...newest.recoveries, record] }, members),
  };
}

/**
 * Whether each token range has a replica whose snapshot has reached this layout, and at most half that are behind it.
 * Previous replicas then have nothing that the restore needs.
 */
function hasQuorums(layout: Layout, snapshots: ReadonlyMap<NodeId, Snapshot>, without: readonly string[]): boolean {
  if (isRecoveryLayout(layout)) return false;
  const expected = layout.members.filter(({ name, state }) => state !== 'lost' && !without.includes(name));
  const isCurrent = new Map(
    expected.map(({ nodeId }) => [nodeId, (snapshots.get(nodeId)?.layout?.epoch ?? 0) >= layout.epoch]),
  );
  return layout.ranges.every(({ old }) => {
    const behind = old.filter((nodeId) => isCurrent.get(nodeId) === false);
    return 2 * behind.length <= old.length && old.some((nodeId) => isCurrent.get(nodeId));
  });
}

/** Returns the layouts of this node, of its members, of their members and so on, newest first. */
function collectLayouts(self: LocalSnapshot, snapshots: ReadonlyMap<NodeId, Snapshot>): readonly Layout[] {
  const layouts = [self.layout];
  // Every other member of an outdated layout may have been replaced.
  for (const { layout } of snapshots.values())
    if (layout !== null && layout.epoch > self.layout.epoch && findMember(layout, self.nodeId)) layouts.push(layout);
  const visited = new Set<NodeId>();
  for (const { members } of layouts) {
    for (const { nodeId, name } of members) {
      const layout = snapshots.get(nodeId)?.layout ?? null;
      if (layout !== null && !visited.has(nodeId) && !self.without.includes(name)) layouts.push(layout);
      visited.add(nodeId);
    }
  }
  return layouts.sort((a, b) => b.epoch - a.epoch);
}

/** Omits the members that were removed while down, and those whose name a newer node has taken. */
function listMembers(newestFirst: readonly Layout[]): readonly LayoutMember[] {
  const byName = new Map<string, LayoutMember>();
  for (const { members } of newestFirst)
    for (const member of members.toSorted((a, b) => Number(b.state === 'joining') - Number(a.state === 'joining')))
      if (!byName.has(member.name)) byName.set(member.name, member);
  return [...byName.values()].filter(({ state }) => state !== 'lost');
}

function findObstacle(
  layouts: readonly Layout[],
  known: readonly LayoutMember[],
  without: readonly string[],
): string | null {
  const [newest] = layouts;
  if (newest === undefined) return null;
  const names = known.map(({ name }) => name);
  const unknown = without.find((name) => !layouts.some(({ members }) => members.some((m) => m.name === name)));
  if (unknown !== undefined) return `${unknown} in --restore-without is not one of the members ${names.join(', ')}`;
  if (layouts.some((layout) => compareLineage(layout, newest) !== 'ancestor'))
    return 'the snapshots come from clusters that were recovered or restored separately';
  if (newest.restoresSystemRecords === true) return 'the snapshots were taken during a forced recovery';
  if (newest.recoveries.length >= MAX_RECOVERIES)
    return `this cluster has reached the limit of ${MAX_RECOVERIES} recoveries and restores`;
  // A missing system record would disable authentication or cause a new master key to be generated.
  const { old } = findReplicaSets(newest, SYSTEM_POSITION);
  return known.some(({ nodeId, name }) => old.includes(nodeId) && !without.includes(name))
    ? null
    : '--restore-without names every replica of the buckets, users and keyring';
}

function isSameSet(a: readonly string[], b: readonly string[]): boolean {
  return a.every((item) => b.includes(item)) && b.every((item) => a.includes(item));
}
