/** What happens at this node and to its ring, counted. Counters of single parts are with those parts. */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';
import type { Counter, Meter } from '../../common/ports/meter.ts';
import { TimeAtRisk } from '../status/time-at-risk.ts';

export interface NodeCounters {
  /** Stored bytes that weren't what was written; label `stage`. */
  readonly corruptions: Counter;
  /** The scrub read a register. */
  readonly scrubbed: (result: 'ok' | 'corrupt' | 'error') => void;
  /** A layout was adopted: counts what it changed. */
  readonly onLayout: (layout: Layout) => void;
  readonly timeAtRisk: TimeAtRisk;
}

export function registerNodeCounters(meter: Meter): NodeCounters {
  const corruptions = meter.counter({
    name: 'dht_storage_corruptions_total',
    help: 'Stored bytes that were not what was written.',
    labelNames: ['stage'],
    initial: ['read', 'scrub', 'startup'].map((stage) => ({ stage })),
  });
  const scrubbed = meter.counter({
    name: 'dht_storage_scrubbed_objects_total',
    help: 'Objects verified in the background; the checkpoints count as one.',
    labelNames: ['result'],
    initial: ['ok', 'corrupt', 'error'].map((result) => ({ result })),
  });
  return {
    corruptions,
    scrubbed: (result) => {
      scrubbed.add(1, { result });
      if (result === 'corrupt') corruptions.add(1, { stage: 'scrub' });
    },
    timeAtRisk: new TimeAtRisk(meter),
    onLayout: layoutCounters(meter),
  };
}

const CHANGES = ['join', 'leave', 'replace', 'remove', 'recover'] as const;

/** Counts each change once, with the layout that ends it: by the members that came and went, and as what they went. */
function layoutCounters(meter: Meter): (layout: Layout) => void {
  const changes = meter.counter({
    name: 'dht_ring_changes_total',
    help: 'Membership changes in the layouts this node adopted. remove: removed because it was down.',
    labelNames: ['change'],
    initial: CHANGES.map((change) => ({ change })),
  });
  const layouts = meter.counter({
    name: 'dht_ring_layouts_total',
    help: 'Layouts that this node adopted since it started.',
  });
  let before: Layout | null = null;
  return (layout) => {
    layouts.add(1);
    if (before !== null && layout.recoveries.length > before.recoveries.length) changes.add(1, { change: 'recover' });
    if (before !== null && before.phase === 'moving' && layout.phase === 'stable') {
      const { members } = before;
      const stays = (nodeId: NodeId): boolean => layout.members.some((member) => member.nodeId === nodeId);
      for (const { nodeId, name, state } of members) {
        const isReplaced = members.some((other) => other.name === name && other.state === 'joining');
        if (state === 'joining' && stays(nodeId))
          changes.add(1, {
            change: members.some((other) => other.name === name && other.nodeId !== nodeId) ? 'replace' : 'join',
          });
        else if (state !== 'joining' && !stays(nodeId) && !isReplaced)
          changes.add(1, { change: state === 'lost' ? 'remove' : 'leave' });
      }
    }
    before = layout;
  };
}
