/** Checks the slots of a cluster's successive layouts (rule C5). */
import { isRecoveryLayout } from '../../../../src/cluster/layout/lineage.ts';
import { findReplicaSets, getAllReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { SYSTEM_POSITION, SYSTEM_REPLICAS } from '../../../../src/common/domain/registers/partition.ts';

export class SlotChecker {
  #previous: Layout | null = null;
  /** The largest replication factor so far. A set that has shrunk can keep a high slot. */
  #maxReplicas = 0;

  /** Returns the violations in the layout, and in the step to it if the previous call saw its predecessor. */
  check(layout: Layout): readonly string[] {
    const previous = this.#previous;
    this.#maxReplicas = Math.max(this.#maxReplicas, layout.replicas);
    if (layout.epoch > (previous?.epoch ?? 0)) this.#previous = layout;
    const previousEpoch = isRecoveryLayout(layout) ? layout.recoveries.at(-1)?.fromEpoch : layout.epoch - 1;
    const isSuccessor = previous !== null && previous.epoch === previousEpoch;
    return [...this.#findInvalidSlots(layout), ...(isSuccessor ? findChangedSlots(previous, layout) : [])].map(
      (violation) => `C5: epoch ${layout.epoch}: ${violation}`,
    );
  }

  #findInvalidSlots(layout: Layout): readonly string[] {
    return getAllReplicaSets(layout).flatMap(({ end, old, new: next, all, slots }) => {
      if (layout.code === undefined) return slots === undefined ? [] : [`the range ending at ${end} has slots`];
      const limit = Math.max(this.#maxReplicas, end === SYSTEM_POSITION ? SYSTEM_REPLICAS : 0);
      if (!all.every((nodeId) => (slots?.get(nodeId) ?? Infinity) < limit))
        return [`the range ending at ${end} has a replica without a slot below ${limit}`];
      const isDistinct = (set: readonly NodeId[]): boolean =>
        new Set(set.map((id) => slots?.get(id))).size === set.length;
      // A recovery reads from every survivor, including two that shared a slot during a rebalance.
      const isOldValid = isDistinct(old) || (isRecoveryLayout(layout) && layout.phase === 'moving');
      return isOldValid && isDistinct(next) ? [] : [`the range ending at ${end} has a duplicate slot`];
    });
  }
}

function findChangedSlots(previous: Layout, layout: Layout): readonly string[] {
  return [...previous.ranges, ...layout.ranges].flatMap(({ end }) => {
    const { slots } = findReplicaSets(layout, end);
    const before = [...(findReplicaSets(previous, end).slots ?? [])];
    const isKept = before.every(([nodeId, slot]) => slots !== undefined && (slots.get(nodeId) ?? slot) === slot);
    return isKept ? [] : [`a replica of position ${end} changed its slot`];
  });
}
