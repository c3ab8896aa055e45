/**
 * A replica group consists of the token ranges that have the same replicas. Its number is the index of its first range
 * in the layout, so all nodes agree on it within an epoch.
 */
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { alignPosition } from '../../common/domain/cluster/ring-position.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import { getAllReplicaSets } from '../../cluster/ring/placement.ts';
import type { ListWindowReply } from '../../rpc/protocol/message.ts';

/** The ring as runs of adjacent ranges of one group. If every node stores every key, there is only one run. */
interface GroupRuns {
  /** The exclusive end of each run but the last, as a position scaled to 48 bits. */
  readonly ends: Float64Array;
  readonly groups: Uint32Array;
}

const cache = new WeakMap<Layout, GroupRuns>();

/** Combines the digests of records by replica group. */
export class GroupDigests {
  readonly #layout: Layout;
  readonly #runs: GroupRuns;
  readonly #high: Uint32Array;
  readonly #low: Uint32Array;

  constructor(layout: Layout) {
    this.#layout = layout;
    this.#runs = cache.get(layout) ?? computeRuns(layout);
    cache.set(layout, this.#runs);
    this.#high = new Uint32Array(getAllReplicaSets(layout).length);
    this.#low = new Uint32Array(this.#high.length);
  }

  /** See `NameWalk.onSkip`. */
  readonly add = (position: number, high: number, low: number): void => {
    const { ends, groups } = this.#runs;
    let first = 0;
    for (let last = ends.length; first < last;) {
      const middle = (first + last) >>> 1;
      if ((ends[middle] as number) <= position) first = middle + 1;
      else last = middle;
    }
    const group = groups[first] as number;
    this.#high[group] = (this.#high[group] as number) ^ high;
    this.#low[group] = (this.#low[group] as number) ^ low;
  };

  /** Returns the nonzero digests of the groups that the node replicates. */
  list(nodeId: NodeId): ListWindowReply['digests'] {
    return getAllReplicaSets(this.#layout).flatMap(({ all }, group) => {
      const digest = { group, high: this.#high[group] as number, low: this.#low[group] as number };
      return (digest.high | digest.low) !== 0 && all.includes(nodeId) ? [digest] : [];
    });
  }
}

function computeRuns(layout: Layout): GroupRuns {
  const numbers = new Map<string, number>();
  const ranges = getAllReplicaSets(layout).map((sets, index) => {
    const members = `${sets.old.toSorted().join()}/${sets.new.toSorted().join()}`;
    if (!numbers.has(members)) numbers.set(members, index);
    return { group: numbers.get(members) ?? index, end: alignPosition(sets.end + 1, layout.keyBits) };
  });
  // The first range wraps around, so group 0 also follows the last range.
  const runs = ranges.filter(({ group }, index) => group !== (ranges[index + 1]?.group ?? 0));
  return {
    ends: Float64Array.from(runs, ({ end }) => end),
    groups: Uint32Array.from([...runs.map(({ group }) => group), 0]),
  };
}
