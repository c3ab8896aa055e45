/** Computes the minimum number of bytes that a membership change must stream to new replicas. */
import type { NodeId } from '../../src/common/domain/ids.ts';
import type { Position } from '../../src/common/domain/ring-position.ts';
import type { RingView } from '../../src/node/status/node-service.ts';
import { hasher } from '../../src/common/domain/hasher.ts';
import { preferenceList } from '../../src/cluster/ring/preference-list.ts';
import { tokenRing } from '../../src/cluster/ring/token-ring.ts';

export interface Sized {
  readonly name: string;
  readonly size: number;
}

/** Returns the object's replica set after all pending range movements have finished. */
export function replicasOf(ring: RingView, name: string): NodeId[] {
  const tokens = tokenRing(
    ring.members
      .filter((m) => m.state !== 'leaving')
      .map((m) => ({ nodeId: m.nodeId as NodeId, tokens: m.tokens as Position[], zone: m.zone })),
  );
  return preferenceList(tokens, hasher(name, ring.M), ring.replicationFactor);
}

export function lackedBytes(before: RingView, after: RingView, objects: readonly Sized[]): number {
  let bytes = 0;
  for (const { name, size } of objects) {
    const previousReplicas = new Set(replicasOf(before, name));
    bytes += size * replicasOf(after, name).filter((id) => !previousReplicas.has(id)).length;
  }
  return bytes;
}

/**
 * Returns the worst-case minimum when intermediate layouts were not observed. A range movement takes two epochs, so a
 * larger gap means several movements in an unknown order.
 */
export function lackedBytesAtMost(before: RingView, after: RingView, objects: readonly Sized[]): number {
  const idsBefore = new Set(before.members.map(({ nodeId }) => nodeId));
  const idsAfter = new Set(after.members.map(({ nodeId }) => nodeId));
  const changed = [
    ...before.members.filter(({ nodeId }) => !idsAfter.has(nodeId)),
    ...after.members.filter(({ nodeId }) => !idsBefore.has(nodeId)),
  ];
  if (after.epoch - before.epoch <= 2 || changed.length < 2) return lackedBytes(before, after, objects);
  return Math.max(
    ...changed.map((member) => {
      const members = idsBefore.has(member.nodeId)
        ? before.members.filter(({ nodeId }) => nodeId !== member.nodeId)
        : [...before.members, member];
      const intermediate = { ...before, members };
      return (
        lackedBytes(before, intermediate, objects) +
        lackedBytesAtMost({ ...intermediate, epoch: before.epoch + 2 }, after, objects)
      );
    }),
  );
}
