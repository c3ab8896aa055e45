/** Reports which nodes replicate an object, why they were chosen, and what each of them has on disk. */
import type { NodeId } from '../../../common/domain/ids.ts';
import { formatBallot } from '../../../common/domain/registers/ballot.ts';
import { getShardSize } from '../../../common/domain/bodies/erasure-code.ts';
import { objectKey } from '../../../common/domain/cluster/hasher.ts';
import type { Position } from '../../../common/domain/cluster/ring-position.ts';
import { getReply, type PeerCaller, type PeerTarget } from '../../../rpc/peer/peer-caller.ts';
import type { InspectReply } from '../../../rpc/protocol/message.ts';
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import { findNextOwner, findOwner } from '../../../cluster/ring/owner.ts';
import {
  findMember,
  findOrdinaryReplicas,
  findReplicaSets,
  toTarget,
  type ReplicaSets,
} from '../../../cluster/ring/placement.ts';
import type { ExplainView, Liveness } from '../node-service.ts';
import { fetchCells } from './shard-check.ts';

export interface ExplainDeps {
  readonly caller: PeerCaller;
  readonly view: ClusterView;
  readonly liveness: (nodeId: NodeId) => Liveness;
  /** SHA-256 of the object key in hex. `position` is the corresponding ring position. */
  readonly hash: string;
  readonly position: Position;
}

export interface ExplainOptions {
  readonly callTimeoutMs: number;
}

type ReplicaState = NonNullable<ExplainView['preferenceList'][number]['holds']>;

export async function explain(deps: ExplainDeps, options: ExplainOptions, name: string): Promise<ExplainView> {
  const { view, caller, position } = deps;
  const sets = findReplicaSets(view.layout, position);
  const ordinaryCount = findOrdinaryReplicas(view.layout, position).old.length;
  const findMemberName = (nodeId: NodeId | null): string | null =>
    nodeId === null ? null : (findMember(view.layout, nodeId)?.name ?? nodeId);
  const preferenceList = await Promise.all(
    sets.all.map(async (nodeId) => {
      const member = findMember(view.layout, nodeId);
      const target = toTarget(view.layout, nodeId);
      const outcome = await caller.call<'inspect'>(target, { kind: 'inspect', name }, options.callTimeoutMs);
      const reply = getReply(outcome, 'inspect-reply');
      return {
        node: member?.name ?? nodeId,
        nodeId,
        reason: explainPlacement(sets, ordinaryCount, nodeId, deps.liveness(nodeId)),
        liveness: deps.liveness(nodeId),
        holds: reply === null ? null : { ...toReplicaState(reply), ...(await findShard(deps, target, name, reply)) },
      };
    }),
  );
  return {
    name,
    hash: deps.hash,
    key: position,
    range: { from: sets.from, to: sets.end },
    epoch: view.layout.epoch,
    owner: findMemberName(findOwner(view, position)),
    preferenceList,
    nextOwner: findMemberName(findNextOwner(view, position)),
    repairsPending: countPendingRepairs(preferenceList),
  };
}

/** Asks a replica of a coded body which shard it has. */
async function findShard(
  { caller, view }: ExplainDeps,
  target: PeerTarget & { readonly nodeId: NodeId },
  name: string,
  { accepted }: InspectReply,
): Promise<Pick<ReplicaState, 'shard'> | null> {
  const body = accepted?.record.kind === 'object' ? accepted.record.body : null;
  if (body?.dataShards === undefined) return null;
  const { size, dataShards } = body;
  const cells = await fetchCells(caller, target, objectKey(name, view.layout.keyBits), body);
  const index = cells?.find(({ holder }) => holder === target.nodeId)?.index ?? null;
  return { shard: { index, dataShards, size: getShardSize(size, dataShards) } };
}

function toReplicaState(reply: InspectReply): ReplicaState {
  const record = reply.accepted?.record ?? null;
  return {
    version: record === null ? null : formatBallot(record.version),
    kind: record?.kind ?? 'none',
    size: record?.kind === 'object' ? record.body.size : 0,
    sha256: reply.sha256,
    durable: reply.isDurable,
  };
}

/** Counts the responding replicas whose version differs from the most common one, or that lack their shard. */
function countPendingRepairs(list: ExplainView['preferenceList']): number {
  const states = list.map((replica) => replica.holds).filter((holds) => holds !== null);
  const versions = states.filter(({ shard }) => shard?.index !== null).map(({ version }) => version ?? '');
  const counts = new Map<string, number>();
  for (const version of versions) counts.set(version, (counts.get(version) ?? 0) + 1);
  return states.length - Math.max(0, ...counts.values());
}

function describeRank(rank: number, ordinaryCount: number): string {
  if (rank < 0) return 'gains the token range when the rebalance finishes';
  if (rank === 0) return 'owner: first node clockwise from the key';
  if (rank < ordinaryCount) return `replica ${rank + 1}: next distinct node clockwise`;
  return `replica ${rank + 1}: the key shares its position with the system records, which have additional replicas`;
}

function explainPlacement(sets: ReplicaSets, ordinaryCount: number, nodeId: NodeId, liveness: Liveness): string {
  const rank = sets.old.indexOf(nodeId);
  const placement = describeRank(rank, ordinaryCount);
  const movementNote =
    sets.isMoving && rank >= 0 && !sets.new.includes(nodeId)
      ? '; loses the token range when the rebalance finishes'
      : '';
  const livenessNote = liveness === 'alive' ? '' : `; ${liveness}, skipped for ownership until it returns`;
  return `${placement}${movementNote}${livenessNote}`;
}
