/**
 * Checks that, right after a read in a quiescent cluster, a majority of the key's replicas hold the same version (I14).
 * Their ballots may differ, because read repair rewrites a version at a higher ballot. A minority may hold a newer
 * value that was never committed. A replica that has purged a tombstone counts as holding it.
 */
import { formatBallot, compareBallots, type Ballot } from '../../../../src/common/domain/ballot.ts';
import { hasher, objectKey } from '../../../../src/common/domain/hasher.ts';
import { findReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import type { NodeProgram } from '../sim-node.ts';

/**
 * @param programs - All nodes of a quiescent cluster.
 * @returns The violation, or null.
 */
export async function checkMajorityVersion(name: string, programs: readonly NodeProgram[]): Promise<string | null> {
  const layout = programs[0]?.layout() ?? null;
  if (layout === null) return 'no layout';
  const key = objectKey(name, layout.keyBits);
  const replicas = findReplicaSets(layout, hasher(name, layout.keyBits)).new.map(String);
  const states: { readonly version: string; readonly tombstone: Ballot | null; readonly watermark: Ballot }[] = [];
  for (const program of programs) {
    const { store } = program;
    if (!replicas.includes(program.status().nodeId)) continue;
    const head = store.head(key);
    const loaded = head === null ? null : await store.load(key, head);
    const tombstone = head?.kind === 'tombstone' ? head.accepted : null;
    states.push({
      version: loaded === null ? 'nothing' : formatBallot(loaded.record.version),
      tombstone,
      watermark: store.watermark(key),
    });
  }
  const isOnMajority = ({ version, tombstone }: (typeof states)[number]): boolean => {
    const holders = states.filter(
      (other) =>
        other.version === version ||
        (tombstone !== null && other.version === 'nothing' && compareBallots(other.watermark, tombstone) >= 0),
    );
    return 2 * holders.length > replicas.length;
  };
  if (states.some(isOnMajority)) return null;
  return (
    `no version of "${name}" is on a majority of its ${replicas.length} replicas: ` +
    `${states.map(({ version }) => version).join(', ')}`
  );
}
