/** Computes the minimum number of bytes that a membership change must stream to new replicas. */
import type { NodeId } from '../../src/common/domain/ids.ts';
import type { Position } from '../../src/common/domain/cluster/ring-position.ts';
import type { RingView } from '../../src/node/status/node-service.ts';
import { getNamePosition } from '../../src/common/domain/cluster/hasher.ts';
import { buildPreferenceList } from '../../src/cluster/ring/preference-list.ts';
import { buildTokenRing } from '../../src/cluster/ring/token-ring.ts';

export interface SizedObject {
  readonly name: string;
  readonly size: number;
}

/** Returns the object's replica set after all pending range movements have finished. */
export function findFinalReplicas(cluster: RingView, name: string): NodeId[] {
  const tokens = buildTokenRing(
    cluster.members
      .filter((m) => m.state !== 'leaving')
      .map((m) => ({ nodeId: m.nodeId as NodeId, tokens: m.tokens as Position[], zone: m.zone, machine: m.machine })),
  );
  // `M` is the admin API's (Chord) name for the number of key bits.
  return buildPreferenceList(tokens, getNamePosition(name, cluster.M), cluster.replicationFactor);
}

export function computeMinMovedBytes(before: RingView, after: RingView, objects: readonly SizedObject[]): number {
  let bytes = 0;
  for (const { name, size } of objects) {
    const previousReplicas = new Set(findFinalReplicas(before, name));
    bytes += size * findFinalReplicas(after, name).filter((id) => !previousReplicas.has(id)).length;
  }
  return bytes;
}

/**
 * Like `computeMinMovedBytes`, but allows for several membership changes between `before` and `after`. Each change
 * advances the layout epoch by two. If there were several changes, their order is unknown, so this returns the result
 * for the most expensive order.
 */
export function computeWorstCaseMovedBytes(before: RingView, after: RingView, objects: readonly SizedObject[]): number {
  const idsBefore = new Set(before.members.map(({ nodeId }) => nodeId));
  const idsAfter = new Set(after.members.map(({ nodeId }) => nodeId));
  const changedMembers = [
    ...before.members.filter(({ nodeId }) => !idsAfter.has(nodeId)),
    ...after.members.filter(({ nodeId }) => !idsBefore.has(nodeId)),
  ];
  if (after.epoch - before.epoch <= 2 || changedMembers.length < 2) return computeMinMovedBytes(before, after, objects);
  return Math.max(
    ...changedMembers.map((member) => {
      const members = idsBefore.has(member.nodeId)
        ? before.members.filter(({ nodeId }) => nodeId !== member.nodeId)
        : [...before.members, member];
      const intermediate = { ...before, members };
      return (
        computeMinMovedBytes(before, intermediate, objects) +
        computeWorstCaseMovedBytes({ ...intermediate, epoch: before.epoch + 2 }, after, objects)
      );
    }),
  );
}
