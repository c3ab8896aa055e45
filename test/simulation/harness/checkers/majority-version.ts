/**
 * Checks that, right after a read in a quiescent cluster, a majority of the key's replicas store the same version
 * (protocol invariant I14). Their Paxos ballots may differ, because read repair rewrites a version at a higher ballot.
 * A minority may store a newer value that was never committed. A replica whose tombstone GC watermark covers a
 * tombstone counts as storing that tombstone.
 */
import { formatBallot, compareBallots, type Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import { getNamePosition, objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { findReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import type { NodeInstance } from '../sim-node.ts';
import { peek } from '../../../support/peek.ts';

/**
 * @param nodes - All nodes of a quiescent cluster.
 * @returns The violation, or null.
 */
export async function checkMajorityVersion(name: string, nodes: readonly NodeInstance[]): Promise<string | null> {
  const layout = nodes[0]?.layout() ?? null;
  if (layout === null) return 'no layout';
  const key = objectKey(name, layout.keyBits);
  const replicas = findReplicaSets(layout, getNamePosition(name, layout.keyBits)).new.map(String);
  const states: { readonly version: string; readonly tombstone: Ballot | null; readonly watermark: Ballot }[] = [];
  for (const node of nodes) {
    const { store } = node;
    if (!replicas.includes(node.status().nodeId)) continue;
    const summary = peek(store).getSummary(key);
    const loaded = summary === null ? null : await store.registers.load(key, summary);
    const tombstone = summary?.kind === 'tombstone' ? summary.accepted : null;
    states.push({
      version: loaded === null ? 'nothing' : formatBallot(loaded.record.version),
      tombstone,
      watermark: store.registers.watermark(key),
    });
  }
  const isOnMajority = ({ version, tombstone }: (typeof states)[number]): boolean => {
    const matchingReplicas = states.filter(
      (other) =>
        other.version === version ||
        (tombstone !== null && other.version === 'nothing' && compareBallots(other.watermark, tombstone) >= 0),
    );
    return 2 * matchingReplicas.length > replicas.length;
  };
  if (states.some(isOnMajority)) return null;
  return (
    `no version of "${name}" is on a majority of its ${replicas.length} replicas: ` +
    `${states.map(({ version }) => version).join(', ')}`
  );
}
