/** Node-level and cluster-level counters. Each component registers its own counters separately. */
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { declareLabels, type Counter, type Meter } from '../../../common/ports/meter.ts';
import { UnderReplicationTimer } from '../../status/health/time-at-risk.ts';

export interface NodeCounters {
  /** Detected corruptions. The `stage` label is the activity that found the corruption: read, scrub or startup. */
  readonly corruptions: Counter;
  /** Records the result of scrubbing one object. */
  readonly onScrubbed: (result: 'ok' | 'corrupt' | 'error') => void;
  /** Counts the membership changes in a new cluster layout (the versioned membership and token assignment). */
  readonly onLayout: (layout: Layout) => void;
  readonly underReplicationTimer: UnderReplicationTimer;
}

export function registerNodeCounters(meter: Meter): NodeCounters {
  const corruptions = meter.counter({
    name: 'dht_storage_corruptions_total',
    help: 'Corruptions detected in stored data.',
    ...declareLabels({ stage: ['read', 'scrub', 'startup'] }),
  });
  const scrubResults = meter.counter({
    name: 'dht_storage_scrubbed_objects_total',
    help: 'Objects verified by the scrub. Verifying the checkpoint files adds one to the count.',
    ...declareLabels({ result: ['ok', 'corrupt', 'error'] }),
  });
  return {
    corruptions,
    onScrubbed: (result) => {
      scrubResults.add(1, { result });
      if (result === 'corrupt') corruptions.add(1, { stage: 'scrub' });
    },
    underReplicationTimer: new UnderReplicationTimer(meter),
    onLayout: registerLayoutCounters(meter),
  };
}

const CHANGES = ['join', 'leave', 'replace', 'remove', 'recover'] as const;

/** Counts each membership change once, when its rebalance finishes (the layout goes from `moving` to `stable`). */
function registerLayoutCounters(meter: Meter): (layout: Layout) => void {
  const changes = meter.counter({
    name: 'dht_ring_changes_total',
    help:
      'Membership changes in the layouts that this node adopted. "remove" means that the member was removed while ' +
      'down.',
    ...declareLabels({ change: CHANGES }),
  });
  const layouts = meter.counter({
    name: 'dht_ring_layouts_total',
    help: 'Layouts adopted by this node since it started.',
  });
  let previous: Layout | null = null;
  return (layout) => {
    layouts.add(1);
    if (previous !== null && layout.recoveries.length > previous.recoveries.length)
      changes.add(1, { change: 'recover' });
    if (previous !== null && previous.phase === 'moving' && layout.phase === 'stable') {
      const { members } = previous;
      const isStillMember = (nodeId: NodeId): boolean => layout.members.some((member) => member.nodeId === nodeId);
      for (const { nodeId, name, state } of members) {
        const isReplaced = members.some((other) => other.name === name && other.state === 'joining');
        if (state === 'joining' && isStillMember(nodeId))
          changes.add(1, {
            change: members.some((other) => other.name === name && other.nodeId !== nodeId) ? 'replace' : 'join',
          });
        else if (state !== 'joining' && !isStillMember(nodeId) && !isReplaced)
          changes.add(1, { change: state === 'lost' ? 'remove' : 'leave' });
      }
    }
    previous = layout;
  };
}
