/** Response bodies that describe changes of the topology. See schema-parts.ts. */
import * as z from 'zod';
import { usableCapacity } from './cluster-types.ts';
import { boolean, int, number, string, strings, type InferJson } from './schema-parts.ts';

export const previewSchema = z.object({
  /** The node to add or remove. */
  name: string,
  refusal: string.nullable().describe('Why the change would be rejected.'),
  command: string.nullable().describe('The command that performs the change, if the cluster cannot do so itself.'),
  isElsewhere: boolean.optional().describe('Whether the new node runs on another machine.'),
  ranges: int.describe('Number of token ranges that would move.'),
  /** Estimated total bytes to transfer. */
  bytes: number,
  receivers: z.array(z.object({ name: string, ranges: int, bytes: number })),
  seconds: number,
  /** Streaming rate used to estimate `seconds`. If `isPaceMeasured` is false, this is an assumed default. */
  bytesPerSecond: number,
  isPaceMeasured: boolean.describe('Whether bytesPerSecond was measured rather than assumed.'),
  /** Human-readable risks during and after the change. */
  risks: strings,
});
export type PreviewJson = InferJson<typeof previewSchema>;

const conversionSchema = z.object({
  code: string.describe('Such as "4+2", or "none" for full copies.'),
  overhead: number.describe('Stored bytes per byte of a large object.'),
  toleratedLosses: int.describe('Nodes that can be lost without losing data.'),
  toleratedOutages: int.describe('Nodes that can be down without failing requests.'),
  bytesToRewrite: int.describe('Size of the objects that must be recoded, counted once.'),
  nodes: z
    .array(z.object({ name: string, totalBytes: int, usedBytes: int, peakBytes: int, finalBytes: int }))
    .describe('The size of each volume, and its estimated use now, at the peak and after the conversion.'),
});
export type ConversionJson = InferJson<typeof conversionSchema>;

/** Apart from `outcome` and `epoch`, describes the cluster after the change, or as it is if the change is rejected. */
export const topologyChangeSchema = previewSchema.omit({ name: true, command: true, isElsewhere: true }).extend({
  outcome: z.enum(['applied', 'previewed', 'unchanged']),
  epoch: int,
  replicationFactor: int,
  members: z.array(z.object({ name: string, weight: number, heldShare: number })),
  usableCapacity,
  previousCapacity: usableCapacity.optional().describe('The usable capacity before the change.'),
  needsConfirmation: boolean.optional().describe('In a dry run, whether the change needs `acceptFewerReplicas`.'),
  conversion: conversionSchema.optional().describe('Present for a change of the code, if every member has reported.'),
});
export type TopologyChangeJson = InferJson<typeof topologyChangeSchema>;
