/**
 * Computes the next layout (cluster map) from the current layout and one node's view of the cluster. The result is only
 * a proposal for the Paxos instance that decides the next epoch. An inaccurate view can delay a rebalance but cannot
 * lose data, because quorums and catch-up do not depend on the view.
 *
 * ```
 *            changes are pending and every moving range has live majorities
 *   stable ------------------------------------------------------------> moving
 *      ^                                                                  |  |
 *      |   a majority of each new replica set has caught up, and          |  |
 *      |   every joining node has persisted the transitional layout       |  |
 *      +------------------------------------------- complete -------------+  |
 *      +------------------------------------------- abort -------------------+
 *          after abortAfterMs: a joining node is down, a moving range has no live majority, or a member is gone;
 *          or a joining node has been full for that long; at once if the rebalance is canceled
 * ```
 * A `moving` layout is transitional: each range has an `old` (source) and a `new` (target) replica set.
 *
 * A rebalance batches all pending changes. If the batch is not feasible, only the first feasible change is
 * applied. Changes that arrive during a rebalance wait for the next one. An automatic removal (automatic-removal.ts) is
 * handled like a leave. A new nodeId with an existing name inherits that member's tokens; see weights.ts.
 * The last member cannot leave.
 * The effective replication factor is the configured one, capped at the number of members. A rebalance also starts
 * without a membership change if the present replica lists differ from the wanted ones, as they may after an update
 * (layout-update.ts). Source: protocol L3, L4, L5, L6, L11, L13, L16.
 *
 * In a coded layout, a majority of `new` is not enough; see `canTakeOver`. A full member can therefore block a
 * rebalance, which a pending join then aborts; see `waitsForSpace`. While any member is full, the ranges that have
 * caught up are handed over early, so that it can delete them; see `planCommit`.
 */
import { getDataShardsFor, listRequiredDomains, survivesLoss } from '../../common/domain/cluster/domain-survival.ts';
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember, LayoutRange, MemberState } from '../../common/domain/cluster/layout.ts';
import { SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import type { Position } from '../../common/domain/cluster/ring-position.ts';
import { ALL_RULES, type Rules } from '../../common/domain/rules.ts';
import { isMajority } from '../../common/domain/cluster/quorum.ts';
import type { Steps } from '../../common/domain/steps.ts';
import {
  findMember,
  findReplicaSets,
  getAllReplicaSets,
  isRemoved,
  isShardRecipient,
  type ReplicaSets,
} from '../ring/placement.ts';
import { allocateTokensInSteps } from '../ring/token-allocation.ts';
import { balanceTokens, hasUnequalWeights, needsBalancing } from '../ring/token-balancing.ts';
import { isRecoveryLayout } from './lineage.ts';
import { compareByNodeId, type JoiningNode } from './initial-layout.ts';
import {
  computeCommittedRanges,
  computeStableRanges,
  computeTransitionalRanges,
  isPlacedAsWanted,
} from './layout-ranges.ts';
import { applyUpdateInSteps, type LayoutUpdate } from './layout-update.ts';
import { chooseVoters, hasWantedVoters } from './voter-selection.ts';

export interface LayoutPlanInput {
  /** Pending join requests in arrival order. Existing members are ignored. */
  readonly joins: readonly JoiningNode[];
  /** Pending forced leaves. Non-members are ignored. */
  readonly leaves: ReadonlySet<NodeId>;
  /** Pending leaves that were checked against this layout. Each check assumed that nothing else changes (L14). */
  readonly checkedLeaves?: ReadonlySet<NodeId>;
  /** Members due for automatic removal (automatic-removal.ts). Non-members are ignored. */
  readonly removals: ReadonlySet<NodeId>;
  /** The pending update, if any. It takes precedence over the other changes. */
  readonly update?: LayoutUpdate | null;
  /** Whether the change that started the current rebalance has been reverted. */
  readonly isCanceled?: boolean;
  /** Nodes that are currently up, including non-members and this node. */
  readonly live: ReadonlySet<NodeId>;
  /** Members whose volumes are known to be full. */
  readonly full?: ReadonlySet<NodeId>;
  /** Members whose volumes may fill before the running rebalance ends. */
  readonly filling?: readonly NodeId[];
  /** Whether the joining nodes of a transitional layout have room for their shares. If absent, they have. */
  readonly fits?: (moving: Layout) => boolean;
  /** Whether the members have room for a rebalance that adds and removes none. If absent, they have. */
  readonly placementFits?: boolean;
  /** How long one of `listNewcomers` has been full. Absent if none is. */
  readonly newcomerFullMs?: number | undefined;
  /** The highest epoch that each node has reported as persisted, including this node. */
  readonly reportedEpochs: ReadonlyMap<NodeId, Epoch>;
  /** For each node, including this one, the end tokens of the ranges that it has finished streaming in this epoch. */
  readonly caughtUp: ReadonlyMap<NodeId, ReadonlySet<Position>>;
  /** Time since this node adopted the current layout. */
  readonly layoutAgeMs: number;
  /** How long a majority of every new replica set has been caught up, or 0 if that is not yet the case. */
  readonly caughtUpForMs: number;
}

export interface NextLayoutOptions {
  /**
   * Age at which a blocked rebalance is aborted. A higher value tolerates longer downtime of a joining node; a lower
   * value makes joins fail under churn.
   */
  readonly abortAfterMs: number;
  /**
   * How long a rebalance that could complete waits for the remaining live replicas to catch up, so that the previous
   * replicas can be cleaned up promptly.
   */
  readonly catchUpWaitMs: number;
}

/**
 * `waiting`: in some new replica set, no majority has finished streaming. `quorum`: in every new set, a majority has
 * finished. `complete`: in addition, all live members of those sets have finished.
 */
export type RebalanceProgress = 'waiting' | 'quorum' | 'complete';

/** Returns the layout to propose for the next epoch, or null if there is nothing to propose. */
export function* planNextLayoutInSteps(
  layout: Layout,
  input: LayoutPlanInput,
  options: NextLayoutOptions,
  rules: Rules = ALL_RULES,
): Steps<Layout | null> {
  if (layout.phase === 'moving') return yield* planRebalanceEnd(layout, input, options, rules);
  const updated = input.update ? yield* applyUpdateInSteps(layout, input.update) : null;
  return updated ?? (yield* planRebalanceStart(layout, input, rules)) ?? planVoterChange(layout, input);
}

/** Whether the layout is stable and neither its replica sets nor its voters need to change. */
export function isSettled(layout: Layout): boolean {
  return isPlacedAsWanted(layout) && hasWantedVoters(layout);
}

/** Whether even a forced leave is possible. A smaller replica set cannot hold all shards of a coded body. */
export function canSpareMember({ code, members, replicas }: Layout): boolean {
  return code === undefined || members.length > replicas;
}

/** Returns the catch-up progress of a transitional layout. */
export function getRebalanceProgress(
  layout: Layout,
  input: Pick<LayoutPlanInput, 'live' | 'caughtUp' | 'full'>,
  rules: Rules = ALL_RULES,
): RebalanceProgress {
  const hasCaughtUp = (nodeId: NodeId, end: Position): boolean => input.caughtUp.get(nodeId)?.has(end) === true;
  const movingRanges = getMovingRanges(layout);
  if (!movingRanges.every((sets) => canTakeOver(layout, sets, (nodeId) => hasCaughtUp(nodeId, sets.end), rules)))
    return 'waiting';
  if (rules.countDomains && movingRanges.some((sets) => awaitsDomain(layout, sets, input))) return 'waiting';
  const isComplete = movingRanges.every((sets) =>
    sets.new.every((nodeId) => hasCaughtUp(nodeId, sets.end) || !input.live.has(nodeId)),
  );
  return isComplete ? 'complete' : 'quorum';
}

/**
 * Whether a replica would give up its data while those that have caught up do not survive the loss of a host or zone
 * (C1). Replicas that are down or full are not waited for. Unlike for a write, a domain that is down still counts: it
 * may be lost with all that it has reported, and a recovery does not read the previous replicas.
 */
function awaitsDomain(
  layout: Layout,
  sets: ReplicaSets,
  { live, caughtUp, full }: Pick<LayoutPlanInput, 'live' | 'caughtUp' | 'full'>,
): boolean {
  if (sets.old.every((id) => sets.new.includes(id) || isRemoved(layout, id))) return false;
  const hasCaughtUp = (id: NodeId): boolean => caughtUp.get(id)?.has(sets.end) === true;
  const isPending = (id: NodeId): boolean => live.has(id) && full?.has(id) !== true && !hasCaughtUp(id);
  const awaits = (dataShards: number): boolean =>
    listRequiredDomains(layout, sets.new, () => true, dataShards).some(
      (domain) => !survivesLoss(domain, hasCaughtUp, dataShards) && domain.outside.some(isPending),
    );
  return (
    awaits(getDataShardsFor(layout, sets.new.length)) ||
    (sets === findReplicaSets(layout, SYSTEM_POSITION) && awaits(1))
  );
}

/**
 * Whether enough members of `new` are ready, that is, up or caught up, for them to take over a range.
 *
 * Copies need a majority. Shards need two more conditions (C5). The shard of a departing replica that is not lost must
 * have a ready successor; otherwise every member must be ready, and thus hold a shard. And the ready members must hold
 * k shards by themselves, so that a member that was removed by mistake cannot have had an indispensable one. Repair
 * fills the remaining slots later.
 */
export function canTakeOver(
  layout: Layout,
  sets: ReplicaSets,
  isReady: (nodeId: NodeId) => boolean,
  { awaitNewcomer }: Pick<Rules, 'awaitNewcomer'> = ALL_RULES,
): boolean {
  if (!isMajority(sets.new, isReady)) return false;
  const { slots } = sets;
  if (slots === undefined || layout.code === undefined || !awaitNewcomer) return true;
  const pendingCount = sets.new.filter((nodeId) => !isReady(nodeId)).length;
  const inherited = new Set(sets.new.filter((id) => !sets.old.includes(id) && isReady(id)).map((id) => slots.get(id)));
  const isHandedOver = sets.old.every(
    (id) => sets.new.includes(id) || isRemoved(layout, id) || inherited.has(slots.get(id)),
  );
  return pendingCount <= (isHandedOver ? layout.code.parityShards : 0);
}

/**
 * Whether a rebalance needs a full member to receive data, and should give way to a join. One that adds members does so
 * only if it has a leave that can be deferred, because two joins would otherwise abort each other forever.
 */
export function waitsForSpace(layout: Layout, input: Pick<LayoutPlanInput, 'live' | 'caughtUp' | 'full'>): boolean {
  const joining = layout.members.filter(({ state }) => state === 'joining').map(({ name }) => name);
  const hasLeave = layout.members.some(({ state, name }) => state === 'leaving' && !joining.includes(name));
  return (joining.length === 0 || hasLeave) && needsFullMember(layout, input);
}

/** Whether one of the ranges cannot finish moving unless a full member receives data. */
function needsFullMember(
  layout: Layout,
  input: Pick<LayoutPlanInput, 'live' | 'caughtUp' | 'full'>,
  ranges: readonly ReplicaSets[] = getMovingRanges(layout),
): boolean {
  const { live, caughtUp, full = new Set() } = input;
  if (full.size === 0) return false;
  return ranges.some((sets) => {
    const isRecipient = (nodeId: NodeId): boolean => !sets.old.includes(nodeId) || isShardRecipient(sets, nodeId);
    const lacksSpace = (nodeId: NodeId): boolean =>
      full.has(nodeId) && isRecipient(nodeId) && caughtUp.get(nodeId)?.has(sets.end) !== true;
    return sets.new.some(lacksSpace) && !canTakeOver(layout, sets, (nodeId) => live.has(nodeId) && !lacksSpace(nodeId));
  });
}

/** Returns the transitional layout that would remove these members, after the abort of any running rebalance. */
export function* previewRemoval(layout: Layout, removals: readonly NodeId[]): Steps<Layout | null> {
  const reportedEpochs = new Map<NodeId, Epoch>();
  const stable = layout.phase === 'stable' ? layout : yield* abort(layout, reportedEpochs);
  return yield* buildTransitionalLayout(
    stable,
    { joins: [], leaves: [], removals },
    { live: new Set(), reportedEpochs },
    ALL_RULES,
  );
}

/** Returns the transitional layout that would add these nodes, after a running rebalance has given way to them. */
export function* previewJoins(layout: Layout, joins: readonly JoiningNode[]): Steps<Layout> {
  const reportedEpochs = new Map<NodeId, Epoch>();
  const stable = layout.phase === 'stable' ? layout : yield* suspend({ ...layout, members: admitJoining(layout) });
  const changes = { joins, leaves: [], removals: [] };
  const moving = yield* buildTransitionalLayout(stable, changes, { live: new Set(), reportedEpochs }, ALL_RULES);
  return assertDefined(moving, 'a layout with members');
}

/** Returns the joining members that replace no other. */
export function listNewcomers({ members }: Layout): LayoutMember[] {
  return members.filter(
    (member) => member.state === 'joining' && !members.some((other) => other !== member && other.name === member.name),
  );
}

// ----------------------------------------------------------------------------------------------- stable -> stable

/** The end of a rebalance selects voters too. This covers the cases in which no data has to move. */
function planVoterChange(layout: Layout, { live, reportedEpochs }: LayoutPlanInput): Layout | null {
  if (hasWantedVoters(layout)) return null;
  const voters = chooseVoters(layout, layout.members, live, reportedEpochs);
  const next = voters === null ? null : { ...layout, epoch: layout.epoch + 1, voters };
  return next !== null && hasWantedVoters(next) ? next : null;
}

// ----------------------------------------------------------------------------------------------- stable -> moving

interface Changes {
  readonly joins: readonly JoiningNode[];
  readonly leaves: readonly NodeId[];
  readonly removals: readonly NodeId[];
}

function* planRebalanceStart(layout: Layout, input: LayoutPlanInput, rules: Rules): Steps<Layout | null> {
  const { live } = input;
  const isMember = (nodeId: NodeId): boolean => layout.members.some((member) => member.nodeId === nodeId);
  const joins = input.joins.filter(
    (joiningNode, i) =>
      !isMember(joiningNode.nodeId) &&
      live.has(joiningNode.nodeId) &&
      input.joins.findIndex((other) => other.name === joiningNode.name && live.has(other.nodeId)) === i,
  );
  const leaves = layout.members.map((member) => member.nodeId).filter((nodeId) => input.leaves.has(nodeId));
  const removals = layout.members
    .map((member) => member.nodeId)
    .filter((nodeId) => input.removals.has(nodeId) && !input.leaves.has(nodeId));
  const changeCount = joins.length + leaves.length + removals.length;
  const candidates: Changes[] = changeCount === 0 ? [] : [limitLosses(layout, { joins, leaves, removals }, live)];
  if (changeCount > 1) {
    for (const joiningNode of joins) candidates.push({ joins: [joiningNode], leaves: [], removals: [] });
    for (const nodeId of leaves) candidates.push({ joins: [], leaves: [nodeId], removals: [] });
    for (const nodeId of removals) candidates.push({ joins: [], leaves: [], removals: [nodeId] });
  }
  for (const nodeId of input.checkedLeaves ?? [])
    if (isMember(nodeId)) candidates.push({ joins: [], leaves: [nodeId], removals: [] });
  if (!isPlacedAsWanted(layout) && input.placementFits !== false)
    candidates.push({ joins: [], leaves: [], removals: [] });
  for (const changes of candidates) {
    const moving = yield* buildTransitionalLayout(layout, changes, input, rules);
    if (moving === null) continue;
    // A coded cluster ignores forcing, because a smaller replica set cannot hold all shards.
    const isForced = [...changes.leaves, ...changes.removals].every(
      (nodeId) => input.leaves.has(nodeId) && layout.code === undefined,
    );
    if (!isForced && countRemainingMembers(moving) < layout.replicas) continue;
    if (canComplete(moving, live, rules) && input.fits?.(moving) !== false) return moving;
  }
  return null;
}

/**
 * A coded rebalance gives up at most one down member without a replacement. A body may have only k + 1 shards, and
 * would be declared lost if two of them were given up at once, although both nodes might return.
 */
function limitLosses(layout: Layout, changes: Changes, live: ReadonlySet<NodeId>): Changes {
  if (layout.code === undefined) return changes;
  const { joins, leaves, removals } = changes;
  const deferred = [...leaves.filter((nodeId) => !live.has(nodeId)), ...removals]
    .filter((nodeId) => !joins.some(({ name }) => name === findMember(layout, nodeId)?.name))
    .slice(1);
  const isIncluded = (nodeId: NodeId): boolean => !deferred.includes(nodeId);
  return { joins, leaves: leaves.filter(isIncluded), removals: removals.filter(isIncluded) };
}

function countRemainingMembers({ members }: Layout): number {
  return members.filter(({ state }) => state === 'member' || state === 'joining').length;
}

function* buildTransitionalLayout(
  layout: Layout,
  changes: Changes,
  { live, reportedEpochs }: Pick<LayoutPlanInput, 'live' | 'reportedEpochs'>,
  rules: Rules,
): Steps<Layout | null> {
  const joining: LayoutMember[] = [];
  let remaining = layout.members.filter(
    ({ nodeId }) => !changes.leaves.includes(nodeId) && !changes.removals.includes(nodeId),
  );
  for (const joiningNode of changes.joins) {
    const replacedMember = layout.members.find((member) => member.name === joiningNode.name);
    remaining = remaining.filter((member) => member !== replacedMember);
    const tokens =
      replacedMember?.tokens ?? (yield* allocateTokensCached(joiningNode, [...remaining, ...joining], layout));
    const { weight } = layout.isWeightedBySize ? joiningNode : (replacedMember ?? joiningNode);
    joining.push({ ...joiningNode, tokens, weight, state: 'joining' });
  }
  if (remaining.length + joining.length === 0) return null;
  const after = yield* balanceTokensCached([...remaining, ...joining], layout);
  const isReplaced = ({ name }: LayoutMember): boolean => joining.some((member) => member.name === name);
  // A member that is down hands nothing over, so a damaged item must not wait for its reply.
  const isGone = ({ nodeId }: LayoutMember): boolean => changes.removals.includes(nodeId) || !live.has(nodeId);
  const departing = layout.members
    .filter((member) => !remaining.includes(member))
    .map((member) => withState(member, isGone(member) && !isReplaced(member) ? 'lost' : 'leaving'));
  return {
    ...layout,
    epoch: layout.epoch + 1,
    phase: 'moving',
    members: [...after, ...departing].sort(compareByNodeId),
    ranges: yield* computeTransitionalRanges(layout, after, reportedEpochs, rules),
  };
}

/** Caches token allocations per layout, because the leader re-evaluates pending joins several times per second. */
const tokenCache = new WeakMap<Layout, Map<string, readonly Position[]>>();
const MAX_CACHED_ALLOCATIONS = 100;

function* allocateTokensCached(
  joiningNode: JoiningNode,
  current: readonly LayoutMember[],
  layout: Layout,
): Steps<readonly Position[]> {
  const cache = tokenCache.get(layout) ?? new Map<string, readonly Position[]>();
  tokenCache.set(layout, cache);
  const key = JSON.stringify([joiningNode, current.map(({ nodeId }) => nodeId)]);
  const cached = cache.get(key);
  if (cached !== undefined) return cached;
  if (cache.size >= MAX_CACHED_ALLOCATIONS) cache.clear();
  const tokens = yield* allocateTokensInSteps(joiningNode, current, layout);
  cache.set(key, tokens);
  return tokens;
}

const balancedCache = new WeakMap<Layout, Map<string, readonly LayoutMember[]>>();

/**
 * Restores the balance of a cluster that gains a name, or of a weighted one whose names or weights change. An equal
 * replacement moves only its own data. So does a removal among equal weights, to restore redundancy soon.
 */
function* balanceTokensCached(members: readonly LayoutMember[], layout: Layout): Steps<readonly LayoutMember[]> {
  const names = new Map(layout.members.map(({ name, weight }) => [name, weight]));
  const isUnchanged = members.length === names.size && members.every(({ name, weight }) => names.get(name) === weight);
  const isWeighted = hasUnequalWeights(members) || hasUnequalWeights(layout.members);
  const hasNewName = members.some(({ name }) => !names.has(name));
  if (isUnchanged || !(isWeighted || (hasNewName && needsBalancing(members, layout)))) return members;
  const cache = balancedCache.get(layout) ?? new Map<string, readonly LayoutMember[]>();
  balancedCache.set(layout, cache);
  if (cache.size >= MAX_CACHED_ALLOCATIONS) cache.clear();
  const key = JSON.stringify(members.map(({ tokens: _, ...member }) => member));
  const balanced = cache.get(key) ?? (yield* balanceTokens(members, layout));
  cache.set(key, balanced);
  return balanced;
}

// ----------------------------------------------------------------------------------------------- moving -> stable

function* planRebalanceEnd(
  layout: Layout,
  input: LayoutPlanInput,
  options: NextLayoutOptions,
  rules: Rules,
): Steps<Layout | null> {
  if (input.isCanceled === true && !isRecoveryLayout(layout)) return yield* abort(layout, input.reportedEpochs);
  const progress = getRebalanceProgress(layout, input, rules);
  // A joining node that has not persisted the transitional layout may have died after sending its join request, so
  // do not promote it to a member yet.
  const hasJoined = layout.members.every(
    (member) => member.state !== 'joining' || (input.reportedEpochs.get(member.nodeId) ?? 0) >= layout.epoch,
  );
  if (
    hasJoined &&
    (progress === 'complete' || (progress === 'quorum' && input.caughtUpForMs >= options.catchUpWaitMs))
  ) {
    const after = layout.members.filter((member) => member.state !== 'leaving' && member.state !== 'lost');
    const voters = chooseVoters(layout, after, input.live, input.reportedEpochs);
    if (voters !== null)
      return buildStableLayout(layout, after, voters, yield* computeStableRanges(layout, 'new', input.reportedEpochs));
  }
  const suspended = input.update && hasJoined ? yield* suspendForWeights(layout, input, rules) : null;
  const updated = suspended && input.update && (yield* applyUpdateInSteps(suspended, input.update));
  if (updated) return updated;
  // A disaster recovery cannot be aborted, because the previous layout has no quorum.
  if (input.layoutAgeMs < options.abortAfterMs || isRecoveryLayout(layout)) return null;
  if (isBlocked(layout, input.live, rules) || isMemberGone(layout, input))
    return yield* abort(layout, input.reportedEpochs);
  // A handover would make the full node a member, which could no longer be rolled back.
  if (input.newcomerFullMs !== undefined && progress === 'waiting')
    return input.newcomerFullMs < options.abortAfterMs ? null : yield* abort(layout, input.reportedEpochs);
  const committed =
    rules.commitRanges && hasJoined && progress === 'waiting' ? yield* planCommit(layout, input, rules) : null;
  if (committed !== null) return committed;
  // A removed member that has returned brings space back, like a join.
  const hasReturned = layout.members.some(({ nodeId, state }) => state === 'lost' && input.live.has(nodeId));
  return (input.joins.length > 0 || hasReturned) && waitsForSpace(layout, input)
    ? yield* abort(layout, input.reportedEpochs)
    : null;
}

/**
 * If the rebalance needs a full member, returns the stable layout to which new weights apply instead. It has the same
 * epoch and the old replica sets. The joining nodes are members, because their own weights may be the cause.
 *
 * The fifth member comes with more replicas of the system records, so their range is handed over with it. Until that
 * range has caught up, the result is null. If it cannot be handed over, the joining nodes have to join again.
 */
export function* suspendForWeights(
  layout: Layout,
  input: Pick<LayoutPlanInput, 'live' | 'caughtUp' | 'full'>,
  rules: Rules = ALL_RULES,
): Steps<Layout | null> {
  if (isRecoveryLayout(layout) || !needsFullMember(layout, { ...input, caughtUp: new Map() })) return null;
  const admitted = { ...layout, members: admitJoining(layout) };
  const system = findReplicaSets(layout, SYSTEM_POSITION);
  const hasJoin = admitted.members.some((member, i) => member !== layout.members[i]);
  if (!hasJoin || system.new.length <= Math.max(system.old.length, layout.replicas)) return yield* suspend(admitted);
  if (hasJoiningReplica(admitted.members, system) || needsFullMember(layout, input, [system]))
    return yield* suspend(layout);
  if (!canHandOver(layout, system, input, rules)) return null;
  return yield* suspend({
    ...admitted,
    ranges: yield* computeCommittedRanges(layout, new Set([system.end]), new Map()),
  });
}

function* suspend(moving: Layout): Steps<Layout> {
  return { ...(yield* abort(moving, new Map())), epoch: moving.epoch };
}

/** Whether the range has caught up, so that its rebalance can end before that of the others. */
function canHandOver(
  layout: Layout,
  sets: ReplicaSets,
  input: Pick<LayoutPlanInput, 'live' | 'caughtUp' | 'full'>,
  rules: Rules,
): boolean {
  return (
    canTakeOver(layout, sets, (nodeId) => input.caughtUp.get(nodeId)?.has(sets.end) === true, rules) &&
    !(rules.countDomains && awaitsDomain(layout, sets, input))
  );
}

function hasJoiningReplica(members: readonly LayoutMember[], sets: ReplicaSets): boolean {
  return members.some(({ nodeId, state }) => state === 'joining' && sets.new.includes(nodeId));
}

function* abort(layout: Layout, reportedEpochs: ReadonlyMap<NodeId, Epoch>): Steps<Layout> {
  const before = layout.members.filter((member) => member.state !== 'joining');
  return buildStableLayout(layout, before, layout.voters, yield* computeStableRanges(layout, 'old', reportedEpochs));
}

/**
 * Hands over the ranges that have caught up, if a full or filling member could then delete some of them (L15). The
 * other ranges keep moving. The joining nodes become members, because an abort must not drop them any more. That also
 * lets the rebalance give way to a further join, without the two aborting each other forever.
 *
 * A replacement shares its name with a member, and a change of the replication factor must apply to all ranges at once,
 * so neither is handed over early.
 */
function* planCommit(layout: Layout, input: LayoutPlanInput, rules: Rules): Steps<Layout | null> {
  const short = [...(input.full ?? []), ...(input.filling ?? [])];
  const moving = getMovingRanges(layout);
  if (short.length === 0 || moving.some((sets) => sets.end !== SYSTEM_POSITION && sets.old.length !== sets.new.length))
    return null;
  const members = admitJoining(layout);
  const ready = moving.filter(
    (sets) =>
      sets.new.length >= sets.old.length &&
      !hasJoiningReplica(members, sets) &&
      canHandOver(layout, sets, input, rules),
  );
  // The fifth member comes with more replicas of the system records.
  if (moving.some((sets) => sets.new.length > sets.old.length && !ready.includes(sets))) return null;
  const freesSpace = ready.some((sets) => short.some((id) => findMember(layout, id) && !sets.new.includes(id)));
  const admitsJoin =
    input.joins.length > 0 &&
    members.some((member, i) => member !== layout.members[i]) &&
    !waitsForSpace(layout, input) &&
    needsFullMember(layout, input);
  if (!freesSpace && !admitsJoin) return null;
  const ranges = yield* computeCommittedRanges(layout, new Set(ready.map(({ end }) => end)), input.reportedEpochs);
  return { ...layout, epoch: layout.epoch + 1, members, ranges };
}

/** Returns the members, with each joining node admitted unless it is a replacement. */
function admitJoining(layout: Layout): LayoutMember[] {
  const newcomers = listNewcomers(layout);
  return layout.members.map((member) => (newcomers.includes(member) ? withState(member, 'member') : member));
}

function isBlocked(layout: Layout, live: ReadonlySet<NodeId>, rules: Rules): boolean {
  return (
    layout.members.some((member) => member.state === 'joining' && !live.has(member.nodeId)) ||
    (rules.abortsWithoutMajority && !canComplete(layout, live, rules))
  );
}

/**
 * Whether a member will not return, and the next rebalance could drop it. This one may never end: a damaged item cannot
 * be declared lost while one of its replicas is merely down.
 */
function isMemberGone(layout: Layout, { joins, removals, live }: LayoutPlanInput): boolean {
  const down = layout.members.filter(({ nodeId }) => !live.has(nodeId) && !isRemoved(layout, nodeId));
  // An abort would only restart this rebalance if it has given up a member already (`limitLosses`).
  const mayRemove = layout.code === undefined || layout.members.every(({ state }) => state !== 'lost');
  const isGone = ({ nodeId, name }: LayoutMember): boolean =>
    (mayRemove && removals.has(nodeId)) || joins.some((node) => node.name === name && live.has(node.nodeId));
  return (
    down.length > 0 && down.every(isGone) && getAllReplicaSets(layout).every((sets) => hasLiveMajorities(sets, live))
  );
}

function buildStableLayout(
  { restoresSystemRecords: _, ...layout }: Layout,
  owners: readonly LayoutMember[],
  voters: readonly NodeId[],
  ranges: readonly LayoutRange[],
): Layout {
  const members = owners.map((member) => withState(member, 'member'));
  return { ...layout, epoch: layout.epoch + 1, phase: 'stable', members, voters, ranges };
}

// --------------------------------------------------------------------------------------------------------- shared

function getMovingRanges(layout: Layout): ReplicaSets[] {
  return getAllReplicaSets(layout).filter((sets) => sets.isMoving);
}

/** Whether the nodes that a transitional layout's rebalance needs are up. */
function canComplete(layout: Layout, live: ReadonlySet<NodeId>, rules: Rules): boolean {
  const isLive = (nodeId: NodeId): boolean => live.has(nodeId);
  return getMovingRanges(layout).every(
    (sets) => isMajority(sets.old, isLive) && canTakeOver(layout, sets, isLive, rules),
  );
}

/** Whether both the old and the new replica set have a live majority. */
export function hasLiveMajorities(sets: ReplicaSets, live: ReadonlySet<NodeId>): boolean {
  const isLive = (nodeId: NodeId): boolean => live.has(nodeId);
  return isMajority(sets.old, isLive) && isMajority(sets.new, isLive);
}

function withState(member: LayoutMember, state: MemberState): LayoutMember {
  return { ...member, state };
}
