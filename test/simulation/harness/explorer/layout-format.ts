import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';

/**
 * Returns a string that uniquely identifies the cluster layout.
 */
export function serializeLayout(layout: Layout): string {
  const ranges = layout.ranges.map((range) => ({
    ...range,
    replicaStartEpochs: [...range.replicaStartEpochs].map(([nodeId, epoch]) => `${nodeId} ${epoch}`).sort(),
  }));
  return JSON.stringify({ ...layout, ranges });
}

/** Formats a layout for traces, e.g. `layout 2 moving (A B C D*; voters A B C)`. `*` is joining and `-` is leaving. */
export function formatLayoutLabel({ epoch, phase, members, voters }: Layout): string {
  const toLetter = (id: string): string => id.charAt(0).toUpperCase();
  const stateSuffixes = { joining: '*', leaving: '-', member: '', lost: '' };
  const memberLabels = members.map(({ nodeId, state }) => `${toLetter(nodeId)}${stateSuffixes[state]}`);
  return `layout ${epoch} ${phase} (${memberLabels.join(' ')}; voters ${voters.map(toLetter).join(' ')})`;
}
