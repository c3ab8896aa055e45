/**
 * Decides which of the nodes that ask to join do so in the next rebalance. Source: protocol L16.
 *
 * The share of a joining node depends on which others join with it. The first of five new drives of a single server
 * would receive all data on its own, but only half of it together with the others. Nodes that list each other therefore
 * join together. They proceed without a missing or refused one only after a wait, or to relieve a full cluster.
 */
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { normalizeAddress } from '../../common/domain/cluster/node-address.ts';
import { getUnusableBytes, MIN_RESERVE_BYTES } from '../../common/domain/drives/space-level.ts';
import { formatBytes } from '../../common/domain/formatting/byte-text.ts';
import { formatDuration } from '../../common/domain/formatting/duration-text.ts';
import { abbreviateList } from '../../common/domain/formatting/list-text.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Steps } from '../../common/domain/steps.ts';
import { sumShares } from '../ring/shares.ts';
import type { JoiningNode } from './initial-layout.ts';
import { previewJoins } from './next-layout.ts';
import { estimateAfterCleanup, estimateReplicaBytes, isVolumeFull, type MemberVolume } from './rebalance-space.ts';

export interface JoinCandidate {
  readonly node: JoiningNode;
  /** The names or addresses of the nodes that are configured to be members together with this one. */
  readonly listed: readonly string[];
  /** Whether it may still wait for listed nodes that are missing or refused. */
  readonly awaitsListed: boolean;
  /** Candidates with the same value share file systems, `directoryCount` of them each. */
  readonly volumeId: string;
  readonly directoryCount: number;
  /** The `getRoomRatio` that did not suffice, if an earlier join has filled its volume. */
  readonly failedRatio?: number | undefined;
}

/** `full` and `unproven` follow a rollback: the volume is still full, or has hardly more room than it had then. */
export type JoinDecision =
  | { readonly kind: 'admitted'; readonly roomRatio: number }
  | { readonly kind: 'too-small'; readonly neededBytes: number; readonly roomBytes: number }
  | { readonly kind: 'awaiting' | 'silent' | 'full' | 'unproven' | 'listed-with-refused' };

type Volumes = ReadonlyMap<NodeId, MemberVolume>;

/** By this factor a volume needs more room, or a smaller share, than when it filled. */
const RETRY_MARGIN = 1.2;
/** Less room than this may not hold the next object. */
const MIN_ROOM_BYTES = 16 * 2 ** 20;
const MAX_NAMES = 3;

/**
 * @param candidates - Not replacements, which restore redundancy and so never wait.
 * @param volumes - Of the members and the candidates that have reported.
 */
export function* decideJoins(
  layout: Layout,
  candidates: readonly JoinCandidate[],
  volumes: Volumes,
): Steps<Map<NodeId, JoinDecision>> {
  const decisions = new Map<NodeId, JoinDecision>();
  const missing = findMissing(layout, candidates);
  const members = layout.members.filter(({ state }) => state !== 'joining');
  // With fewer members, a part of the nodes frees no space, and each of them may be needed for a quorum.
  const hasAllReplicas = members.length >= layout.replicas;
  const needsRelief =
    hasAllReplicas && members.flatMap(({ nodeId }) => volumes.get(nodeId) ?? []).some((it) => isVolumeFull(it));
  const mayWait = ({ awaitsListed }: JoinCandidate): boolean => awaitsListed && !needsRelief;
  for (const candidate of candidates) {
    const { node, listed } = candidate;
    if (!volumes.has(node.nodeId)) decisions.set(node.nodeId, { kind: 'silent' });
    else if (mayWait(candidate) && listed.some((name) => missing.has(name)))
      decisions.set(node.nodeId, { kind: 'awaiting' });
  }
  // Without the refused candidates, the others have larger shares and must be checked again.
  for (;;) {
    const remaining = refuseListedTogether(candidates, decisions, (it) => !hasAllReplicas || mayWait(it));
    if (remaining.length === 0) return decisions;
    const nodes = remaining.map(({ node }) => node);
    const checked = checkJoins(yield* previewJoins(layout, nodes), remaining, volumes);
    const refused = [...checked].filter(([, { kind }]) => kind !== 'admitted');
    for (const [nodeId, decision] of refused.length > 0 ? refused : checked) decisions.set(nodeId, decision);
    if (refused.length === 0) return decisions;
  }
}

/** Returns the listed nodes that are neither members nor candidates. */
function findMissing({ members }: Layout, candidates: readonly JoinCandidate[]): ReadonlySet<string> {
  const present = new Set([...members, ...candidates.map(({ node }) => node)].flatMap(listNames));
  const listed = new Set(candidates.flatMap((candidate) => candidate.listed));
  return new Set(listed.values().filter((name) => !present.has(normalizeAddress(name))));
}

/** Adds to `decisions`, which so far only hold back, and returns the candidates that are left. */
function refuseListedTogether(
  candidates: readonly JoinCandidate[],
  decisions: Map<NodeId, JoinDecision>,
  needsListed: (candidate: JoinCandidate) => boolean,
): readonly JoinCandidate[] {
  for (;;) {
    const held = candidates.filter(({ node }) => decisions.has(node.nodeId));
    const remaining = candidates.filter(({ node }) => !decisions.has(node.nodeId));
    const heldNames = new Set(held.flatMap(({ node }) => listNames(node)));
    if (heldNames.size === 0) return remaining;
    const linked = remaining
      .filter(needsListed)
      .filter(({ listed }) => listed.some((name) => heldNames.has(normalizeAddress(name))));
    if (linked.length === 0) return remaining;
    for (const { node } of linked) decisions.set(node.nodeId, { kind: 'listed-with-refused' });
  }
}

/** Decides for the candidates that join in this transitional layout, and have reported their volumes. */
export function checkJoins(
  moving: Layout,
  candidates: readonly JoinCandidate[],
  volumes: Volumes,
): Map<NodeId, JoinDecision> {
  const shares = estimateJoinBytes(moving, volumes);
  const joining = candidates.filter(({ node }) => shares.has(node.nodeId));
  const decisions = new Map<NodeId, JoinDecision>();
  for (const group of Map.groupBy(joining, ({ volumeId }) => volumeId).values()) {
    const volumeCount = Math.ceil(group.length / (group[0]?.directoryCount ?? 1));
    const sum = (getBytes: (nodeId: NodeId) => number | undefined): number =>
      group.reduce((total, { node }) => total + (getBytes(node.nodeId) ?? 0), 0) / volumeCount;
    const neededBytes = sum((nodeId) => shares.get(nodeId));
    // What a node has kept from an earlier membership is reused or deleted.
    const keptBytes = sum((nodeId) => volumes.get(nodeId)?.bodyBytes);
    for (const { node, failedRatio } of group) {
      const volume = volumes.get(node.nodeId);
      if (volume === undefined) continue;
      const roomBytes = Math.max(0, volume.freeBytes + keptBytes - getUnusableBytes(volume));
      const roomRatio = getRoomRatio(roomBytes, neededBytes);
      const decide = (): JoinDecision => {
        if (volume.totalBytes > 0 && roomRatio < 1) return { kind: 'too-small', neededBytes, roomBytes };
        if (failedRatio !== undefined && isVolumeFull(volume)) return { kind: 'full' };
        return roomRatio < RETRY_MARGIN * (failedRatio ?? 0) ? { kind: 'unproven' } : { kind: 'admitted', roomRatio };
      };
      decisions.set(node.nodeId, decide());
    }
  }
  return decisions;
}

/** Returns the bytes that each joining node of a transitional layout will store. */
export function estimateJoinBytes(moving: Layout, volumes: Volumes): ReadonlyMap<NodeId, number> {
  const [before, after] = [sumShares(moving, 'old'), sumShares(moving, 'new')];
  const holders = [...volumes].filter(([nodeId]) => before.has(nodeId));
  const stored = holders.map(([id, volume]) => [id, limitToUsedBytes(estimateAfterCleanup(volume))] as const);
  const replicaBytes = estimateReplicaBytes(moving, new Map(stored));
  const joining = moving.members.filter(({ state }) => state === 'joining');
  return new Map(joining.map(({ nodeId }) => [nodeId, Math.round((after.get(nodeId) ?? 0) * replicaBytes)]));
}

/** A file system that compresses uses less than the data's size. If the new one does not, its join is rolled back. */
function limitToUsedBytes(volume: MemberVolume): MemberVolume {
  const { totalBytes, freeBytes, bodyBytes } = volume;
  return totalBytes === 0 ? volume : { ...volume, bodyBytes: Math.min(bodyBytes, Math.max(0, totalBytes - freeBytes)) };
}

/** Whether a joining node can receive no more. A small volume rejects object data long before its level is `full`. */
export function hasFilled(volume: MemberVolume): boolean {
  const { totalBytes, freeBytes, rangesLeft } = volume;
  return isVolumeFull(volume) || (totalBytes > 0 && rangesLeft > 0 && freeBytes < MIN_RESERVE_BYTES + MIN_ROOM_BYTES);
}

/** Returns how many times a node's share of the data fits into its room. */
export function getRoomRatio(roomBytes: number, neededBytes: number): number {
  return roomBytes / Math.max(1, neededBytes);
}

/**
 * Explains to the operator why nodes do not join and what to do. Returns null if all are admitted.
 *
 * @param waitMs - How long a candidate waits for listed nodes.
 */
export function describeHeldJoins(
  layout: Layout,
  candidates: readonly JoinCandidate[],
  decisions: ReadonlyMap<NodeId, JoinDecision>,
  waitMs: number,
): string | null {
  const held = candidates.flatMap(({ node: { nodeId, name } }) => {
    const decision = decisions.get(nodeId);
    return decision === undefined || decision.kind === 'admitted' ? [] : [{ ...decision, name }];
  });
  const count = held.length;
  if (count === 0) return null;
  const subject = count === 1 ? '1 node has not joined' : `${count} nodes have not joined`;
  const refusals = held.flatMap((decision) => describeRefusal(decision) ?? []).sort();
  const missing = abbreviateList([...findMissing(layout, candidates)], MAX_NAMES);
  if (refusals.length === 0)
    return (
      `${subject}: waiting for ${missing}, so that the data moves only once. ` +
      `Start all listed nodes. After ${formatDuration(waitMs / 1000)}, the others join without them if the data fits.`
    );
  const has = (kind: JoinDecision['kind']): boolean => held.some((decision) => decision.kind === kind);
  const nodes = [...layout.members, ...candidates.map(({ node }) => node)];
  const canWeight = nodes.some(
    (it) => decisions.get(it.nodeId)?.kind === 'too-small' && followsWeight(it, nodes, layout),
  );
  const autoWeights = layout.isWeightedBySize ? '' : ', or see "dht topology weights --auto --dry-run"';
  const advice = [
    ...(missing === '' ? [] : [`Start the other listed nodes: ${missing}.`]),
    has('too-small') || has('full') || has('unproven')
      ? 'Free or expand these volumes, add more drives, or delete objects; the join then starts by itself.'
      : 'Check the network and the logs.',
    ...(canWeight ? [`To give a node less data, restart it with a lower --weight${autoWeights}.`] : []),
    ...(has('unproven') ? ['To try again without more room, restart the node that filled.'] : []),
  ];
  const reasons = abbreviateList(refusals, MAX_NAMES, '; ');
  return `${subject}: ${reasons}. The cluster continues as it is. ${advice.join(' ')}`;
}

/** A host's only drive stores a full replica at any weight, unless there are more hosts than replicas. */
function followsWeight(node: JoiningNode, nodes: readonly JoiningNode[], { replicas }: Layout): boolean {
  const hosts = Map.groupBy(nodes, ({ machine, nodeId }) => machine || nodeId);
  return hosts.size > replicas || (nodes.length > replicas && (hosts.get(node.machine)?.length ?? 0) > 1);
}

function describeRefusal(decision: JoinDecision & { readonly name: string }): string | null {
  const { name } = decision;
  if (decision.kind === 'too-small') {
    const { neededBytes, roomBytes } = decision;
    return `${name} would store ${formatBytes(neededBytes)} but has room for ${formatBytes(roomBytes)}`;
  }
  if (decision.kind === 'full') return `${name} filled during its join, which was rolled back, and is still full`;
  if (decision.kind === 'unproven') return `${name} filled during its join, which was rolled back`;
  return decision.kind === 'silent' ? `${name} does not report its free space` : null;
}

function listNames({ name, advertise }: JoiningNode): string[] {
  return [name, advertise].map(normalizeAddress);
}
