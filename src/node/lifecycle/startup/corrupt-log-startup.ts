/**
 * Decides how a node starts when its write-ahead log is corrupt. The node must never vote under its old ID again,
 * because it may have lost a Paxos promise. It also must not discard data that no other node has. It therefore fetches
 * the newest layout (the membership and token assignment) from the other members.
 *
 * The node takes a new ID if it is no longer in that layout. It also does so if the layout's Paxos voters and every
 * replica set that includes the node have a live majority without it, because such a majority holds every acknowledged
 * write. Otherwise the node retries until a timeout and then fails to start, leaving the disk unchanged.
 *
 * With the new ID and an empty log, the node joins normally and replaces its old member entry. The old log and the
 * object data files are kept. In a cluster of one or two nodes a majority needs every member, so this recovery is never
 * automatic.
 *
 * Source: protocol#log-recovery, R11, R16; [ProtocolAware18] "Safety"; [Amnesia17].
 */
import { hasNodeMoved } from '../../../common/domain/cluster/address-change.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import { elapsedMs } from '../../../common/domain/instant.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { compareLineage } from '../../../cluster/layout/lineage.ts';
import { getReply, type PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import { getAllReplicaSets } from '../../../cluster/ring/placement.ts';

export interface CorruptLogStartupDeps {
  /** Makes calls under a temporary node ID that belongs to no cluster. */
  readonly caller: PeerCaller;
  readonly clock: Clock;
}

export interface CorruptLogStartupOptions {
  /** Total time to keep retrying. */
  readonly waitMs: number;
  readonly retryMs: number;
  readonly callTimeoutMs: number;
}

export interface CorruptNode {
  readonly nodeId: NodeId;
  /** The seeds and, unless the node has moved, the member addresses from the last readable layout. */
  readonly addresses: readonly string[];
  readonly advertise: string;
  /** Whether its directory is a plain copy. */
  readonly isCopy?: boolean | undefined;
}

export type CorruptLogDecision =
  /**
   * `replace-identity`: join under a new ID through `rejoinSeeds`. `blocked`: the cluster may depend on this node's
   * data. `alone`: the node knows no other member to ask.
   */
  | { readonly kind: 'replace-identity'; readonly rejoinSeeds: readonly string[] }
  | { readonly kind: 'alone' }
  | { readonly kind: 'blocked'; readonly detail: string };

const NO_MEMBER_REACHABLE = 'no cluster member is reachable';
const CLUSTER_FORKED =
  'the reachable nodes belong to different clusters, so it is unclear which one needs this node; pass the ' +
  'addresses of only one cluster in --join, or stop the other cluster';

export async function decideCorruptLogStartup(
  deps: CorruptLogStartupDeps,
  options: CorruptLogStartupOptions,
  node: CorruptNode,
): Promise<CorruptLogDecision> {
  if (node.addresses.length === 0) return { kind: 'alone' };
  const { clock } = deps;
  const startedAt = clock.monotonicNow();
  const addresses = new Set(node.addresses);
  for (;;) {
    const { layout, liveAddresses, isForked } = await fetchLayouts(deps, options, addresses);
    const blocker = isForked
      ? CLUSTER_FORKED
      : layout === null
        ? NO_MEMBER_REACHABLE
        : (describeQuorumLoss(layout, node.nodeId, new Set(liveAddresses.keys())) ??
          (await describeIndexGaps(deps, options, layout, node, liveAddresses)));
    // A moved node may be a copy, and the addresses in the layout may then lead to the original cluster. A removed node
    // cannot tell, so it counts as moved.
    const hasMoved = layout !== null && (hasNodeMoved(layout, node.nodeId, node.advertise) ?? true);
    const others = hasMoved
      ? [...addresses, ...(await fetchPeers(deps, options, addresses))]
      : (layout?.members ?? []).filter(({ nodeId }) => nodeId !== node.nodeId).map(({ advertise }) => advertise);
    if (layout !== null && blocker === null) return { kind: 'replace-identity', rejoinSeeds: [...new Set(others)] };
    // Peers may already know this address, at which nothing listens yet.
    for (const address of others) if (address !== node.advertise) addresses.add(address);
    if (elapsedMs(startedAt, clock.monotonicNow()) >= options.waitMs) return { kind: 'blocked', detail: blocker ?? '' };
    await new Promise<void>((resolve) => {
      clock.after(options.retryMs, resolve);
    });
  }
}

/** Describes which quorum would be lost without the node. Returns null if every quorum survives. */
export function describeQuorumLoss(layout: Layout, nodeId: NodeId, liveNodeIds: ReadonlySet<NodeId>): string | null {
  if (!layout.members.some((member) => member.nodeId === nodeId)) return null;
  const hasMajority = (set: readonly NodeId[]): boolean =>
    set.filter((id) => id !== nodeId && liveNodeIds.has(id)).length > set.length / 2;
  const ranges = getAllReplicaSets(layout);
  const rangesWithoutQuorum = ranges.filter((range) =>
    [range.old, range.new].some((set) => set.includes(nodeId) && !hasMajority(set)),
  );
  const downNodeNames = layout.members
    .filter((member) => member.nodeId !== nodeId && !liveNodeIds.has(member.nodeId))
    .map((member) => member.name);
  const cause = downNodeNames.length === 0 ? 'the cluster is too small' : `down: ${downNodeNames.join(', ')}`;
  if (rangesWithoutQuorum.length > 0)
    return `${rangesWithoutQuorum.length} of ${ranges.length} token ranges have no quorum without this node (${cause})`;
  return hasMajority(layout.voters) ? null : `the layout voters have no quorum without this node (${cause})`;
}

/** A peer that has lost part of its index does not count, because this node may have the only other copy. */
async function describeIndexGaps(
  { caller }: CorruptLogStartupDeps,
  { callTimeoutMs }: CorruptLogStartupOptions,
  layout: Layout,
  { nodeId: self, isCopy }: CorruptNode,
  liveAddresses: ReadonlyMap<NodeId, string>,
): Promise<string | null> {
  const intact = new Set<NodeId>();
  const request = { kind: 'report', startsSync: false } as const;
  await Promise.all(
    [...liveAddresses].map(async ([nodeId, advertise]) => {
      const outcome = await caller.call<'report'>({ nodeId: null, advertise }, request, callTimeoutMs);
      const report = getReply(outcome, 'report-reply')?.report;
      // The peers of a copy may be copies that have yet to be rejected too (R16).
      const mayBeRolledBack = isCopy === true && report?.isServing !== true;
      if (report !== undefined && report.hasIndexGap !== true && !mayBeRolledBack) intact.add(nodeId);
    }),
  );
  return describeQuorumLoss(layout, self, intact) === null ? null : 'a peer has a damaged index, or does not report';
}

async function fetchPeers(
  { caller }: CorruptLogStartupDeps,
  { callTimeoutMs }: CorruptLogStartupOptions,
  addresses: ReadonlySet<string>,
): Promise<readonly string[]> {
  const outcomes = await Promise.all(
    [...addresses].map((advertise) =>
      caller.call<'peers'>({ nodeId: null, advertise }, { kind: 'peers' }, callTimeoutMs),
    ),
  );
  return outcomes.flatMap((outcome) => getReply(outcome, 'peers-reply')?.addresses ?? []);
}

async function fetchLayouts(
  deps: CorruptLogStartupDeps,
  options: CorruptLogStartupOptions,
  addresses: ReadonlySet<string>,
): Promise<{
  readonly layout: Layout | null;
  readonly liveAddresses: ReadonlyMap<NodeId, string>;
  readonly isForked: boolean;
}> {
  const liveAddresses = new Map<NodeId, string>();
  const layouts: Layout[] = [];
  await Promise.all(
    [...addresses].map(async (advertise) => {
      const outcome = await deps.caller.call<'layout-fetch'>(
        { nodeId: null, advertise },
        { kind: 'layout-fetch' },
        options.callTimeoutMs,
      );
      if (outcome.kind !== 'reply' || outcome.reply.kind !== 'layout-reply') return;
      liveAddresses.set(outcome.from, advertise);
      const { layout } = outcome.reply;
      if (layout !== null) layouts.push(layout);
    }),
  );
  let newest: Layout | null = null;
  let isForked = false;
  for (const layout of layouts) {
    const lineage = newest === null ? 'descendant' : compareLineage(layout, newest);
    if (lineage === 'forked' || lineage === 'foreign') isForked = true;
    else if (lineage !== 'ancestor') newest = layout;
  }
  return { layout: newest, liveAddresses, isForked };
}
