/**
 * Describes a layout by its differences from the previous one. A layout grows with the cluster and every member needs
 * it, so announcing it whole would cost the proposer O(members²) bytes. A join changes a fixed number of token ranges.
 *
 * A delta carries the hash of the encoded result, so applying it yields exactly the decided layout or nothing.
 */
import { hash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { Layout, LayoutDelta } from '../../common/domain/cluster/layout.ts';
import { MAX_LAYOUT_LIST_LENGTH, serializeLayout, tryDecodeLayout } from '../../rpc/protocol/message-fields.ts';
import { compareByNodeId } from '../layout/initial-layout.ts';
import { isEqualRange } from '../layout/layout-ranges.ts';

/** A range in a delta names its replicas by ID instead of by index, which makes it about this many times larger. */
const RANGE_SIZE_FACTOR = 3;
/** With 16 replicas, this many ranges and all members still fit in a frame. */
const MAX_CHANGED_RANGES = 800;

/** Returns null if the delta would be no smaller than `next`, or cannot express it (a new replication factor). */
export function computeLayoutDelta(base: Layout, next: Layout): LayoutDelta | null {
  if (!serializeSettings(base).equals(serializeSettings(next))) return null;
  const members = diffItems(base.members, next.members, ({ nodeId }) => nodeId, isDeepStrictEqual);
  const ranges = diffItems(base.ranges, next.ranges, ({ end }) => end, isEqualRange);
  if (ranges.changed.length * RANGE_SIZE_FACTOR >= next.ranges.length) return null;
  if (ranges.changed.length > MAX_CHANGED_RANGES) return null;
  const sha256 = hash('sha256', serializeLayout(next), 'hex');
  return { sha256, phase: next.phase, voters: next.voters, members, ranges };
}

/** Encodes the fields that a delta cannot change. */
function serializeSettings(layout: Layout): Buffer {
  return serializeLayout({ ...layout, epoch: 0, phase: 'stable', voters: [], members: [], ranges: [] });
}

/** Returns the successor of `base`, or null if the delta is invalid or was computed from another layout. */
export function applyLayoutDelta(base: Layout, { sha256, phase, voters, members, ranges }: LayoutDelta): Layout | null {
  const changes: Layout = {
    ...base,
    epoch: base.epoch + 1,
    phase,
    voters,
    members: patchItems(base.members, members, ({ nodeId }) => nodeId).sort(compareByNodeId),
    ranges: ranges.changed,
  };
  try {
    // Decoding validates the changes. A node that persisted an undecodable layout could not restart.
    const decoded = tryDecodeLayout(serializeLayout(changes));
    if (decoded === null) return null;
    const patched = patchItems(base.ranges, { ...ranges, changed: decoded.ranges }, ({ end }) => end);
    if (patched.length > MAX_LAYOUT_LIST_LENGTH) return null;
    const next = { ...decoded, ranges: patched.sort((a, b) => a.end - b.end) };
    return hash('sha256', serializeLayout(next), 'hex') === sha256 ? next : null;
  } catch (error) {
    // Encoding throws RangeError if the result refers to a node that is not a member.
    if (error instanceof RangeError) return null;
    throw error;
  }
}

interface Patch<Item, Key> {
  readonly changed: readonly Item[];
  readonly removed: readonly Key[];
}

function diffItems<Item, Key>(
  before: readonly Item[],
  after: readonly Item[],
  getKey: (item: Item) => Key,
  isEqual: (a: Item, b: Item) => boolean,
): Patch<Item, Key> {
  const previous = new Map(before.map((item) => [getKey(item), item]));
  const keys = new Set(after.map(getKey));
  return {
    changed: after.filter((item) => {
      const earlier = previous.get(getKey(item));
      return earlier === undefined || (item !== earlier && !isEqual(item, earlier));
    }),
    removed: [...previous.keys()].filter((key) => !keys.has(key)),
  };
}

function patchItems<Item, Key>(before: readonly Item[], patch: Patch<Item, Key>, getKey: (item: Item) => Key): Item[] {
  const items = new Map([...before, ...patch.changed].map((item) => [getKey(item), item]));
  for (const key of patch.removed) items.delete(key);
  return [...items.values()];
}
