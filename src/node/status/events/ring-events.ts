/** Derives cluster events by comparing two snapshots. A change that reverts between snapshots produces no event. */
import { assertNever } from '../../../common/domain/errors/assert.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { getAllReplicaSets } from '../../../cluster/ring/placement.ts';
import type { Liveness } from '../node-service.ts';
import type { RingEventKind } from '../../../common/domain/status/ring-events.ts';

export interface ClusterSnapshot {
  /** Null if the node has no cluster. */
  readonly layout: Layout | null;
  readonly liveness: ReadonlyMap<NodeId, Liveness>;
  /** Number of under-replicated objects plus the number of pending anti-entropy rounds. */
  readonly unrepaired: number;
}

export const EMPTY_CLUSTER_SNAPSHOT: ClusterSnapshot = { layout: null, liveness: new Map(), unrepaired: 0 };

/** A cluster event without its ID and timestamp. See `RingEventKind` for the public event names. */
export interface ClusterChange {
  readonly kind: RingEventKind;
  /** Name of the affected member, if any. */
  readonly member: string | null;
  readonly epoch: number;
  /** For `moved` (rebalance finished), the number of token ranges. For `repaired`, the previous repair backlog. */
  readonly count: number | null;
  readonly message: string;
}

export function diffSnapshots(before: ClusterSnapshot, after: ClusterSnapshot): readonly ClusterChange[] {
  return [...diffLayouts(before.layout, after.layout), ...diffLiveness(before, after), ...diffRepair(before, after)];
}

function diffLayouts(before: Layout | null, after: Layout | null): readonly ClusterChange[] {
  if (after === null || before === after || (before !== null && before.epoch === after.epoch)) return [];
  const { epoch } = after;
  const changes: ClusterChange[] = [
    {
      kind: 'layout',
      member: null,
      epoch,
      count: null,
      message:
        `Layout ${epoch} adopted: ${after.members.length} ` +
        (after.members.length === 1 ? 'member' : 'members') +
        (after.phase === 'moving' ? ', rebalance in progress.' : '.'),
    },
  ];
  // Members of the first observed layout do not produce join events.
  if (before === null) return changes;
  const membersBefore = new Map(before.members.map((member) => [member.nodeId, member]));
  const membersAfter = new Map(after.members.map((member) => [member.nodeId, member]));
  for (const { nodeId, name, state } of after.members) {
    const previous = membersBefore.get(nodeId)?.state ?? null;
    if (previous === state) continue;
    if (state === 'member' && (previous === null || previous === 'joining'))
      changes.push({ kind: 'joined', member: name, epoch, count: null, message: `${name} joined the cluster.` });
    if (state === 'joining')
      changes.push({
        kind: 'joining',
        member: name,
        epoch,
        count: null,
        message: `${name} is joining and receiving data.`,
      });
    if (state === 'leaving')
      changes.push({
        kind: 'leaving',
        member: name,
        epoch,
        count: null,
        message: `${name} is leaving and handing off its data.`,
      });
  }
  for (const { nodeId, name } of before.members) {
    if (!membersAfter.has(nodeId))
      changes.push({ kind: 'left', member: name, epoch, count: null, message: `${name} left the cluster.` });
  }
  const movedRanges =
    before.phase === 'moving' && after.phase === 'stable'
      ? getAllReplicaSets(before).filter(({ old, new: next }) => old.join() !== next.join()).length
      : 0;
  if (movedRanges > 0)
    changes.push({
      kind: 'moved',
      member: null,
      epoch,
      count: movedRanges,
      message: `Rebalance finished: ${movedRanges} token ${movedRanges === 1 ? 'range' : 'ranges'} moved.`,
    });
  return changes;
}

function diffLiveness(before: ClusterSnapshot, after: ClusterSnapshot): readonly ClusterChange[] {
  const epoch = after.layout?.epoch ?? 0;
  return (after.layout?.members ?? []).flatMap(({ nodeId, name }): readonly ClusterChange[] => {
    const previous = before.liveness.get(nodeId) ?? 'alive';
    const current = after.liveness.get(nodeId) ?? 'unknown';
    if (previous === current) return [];
    const createEvent = (kind: RingEventKind, message: string): readonly ClusterChange[] => [
      { kind, member: name, epoch, count: null, message },
    ];
    switch (current) {
      case 'suspect':
        return createEvent('suspected', `${name} is not responding.`);
      case 'down':
        return createEvent('down', `${name} is down.`);
      case 'restarting':
        return createEvent('restarting', `${name} is restarting.`);
      case 'alive':
        if (previous === 'unknown') return [];
        return previous === 'suspect'
          ? createEvent('refuted', `${name} is responding again.`)
          : createEvent('returned', `${name} is back up.`);
      case 'unknown':
        return [];
      default:
        return assertNever(current);
    }
  });
}

function diffRepair(before: ClusterSnapshot, after: ClusterSnapshot): readonly ClusterChange[] {
  if (before.unrepaired === 0 || after.unrepaired > 0) return [];
  return [
    {
      kind: 'repaired',
      member: null,
      epoch: after.layout?.epoch ?? 0,
      count: before.unrepaired,
      message: 'Repair finished: no objects are under-replicated.',
    },
  ];
}
