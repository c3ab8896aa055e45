/**
 * Checks that, after faults stop, all replicas of a key converge and no repair work remains (invariant I20). Runs
 * before any read, because read repair would hide divergence.
 *
 * Replicas can confirm different times, so under clock skew one replica may keep a tombstone for hours. A
 * replica counts as having purged a tombstone if its watermark (highest purged ballot) is at or above the tombstone's
 * ballot.
 */
import { formatBallot, compareBallots, type Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import { getNamePosition, objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { findReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import type { NodeInstance } from '../sim-node.ts';
import { peek } from '../../../support/peek.ts';

interface ReplicaState {
  readonly address: string;
  /** Null if the replica holds no value. */
  readonly accepted: Ballot | null;
  readonly isTombstone: boolean;
  readonly watermark: Ballot;
}

/**
 * @param nodes - All running nodes of a quiescent cluster.
 * @param hadClockFault - Whether any wall clock was skewed during the run.
 * @returns A description of the divergence, or null if the replicas have converged.
 */
export function checkConvergence(
  names: readonly string[],
  nodes: readonly NodeInstance[],
  hadClockFault: boolean,
): string | null {
  const layout = nodes[0]?.layout() ?? null;
  if (layout === null) return 'no layout';
  for (const name of names) {
    const key = objectKey(name, layout.keyBits);
    const replicas = findReplicaSets(layout, getNamePosition(name, layout.keyBits)).new.map(String);
    const states = nodes
      .filter((node) => replicas.includes(node.status().nodeId))
      .map(({ service, store }): ReplicaState => {
        const summary = peek(store).getSummary(key);
        const { host, port } = service.view();
        return {
          address: `${host}:${port}`,
          accepted: summary === null || summary.kind === 'none' ? null : summary.accepted,
          isTombstone: summary?.kind === 'tombstone',
          watermark: store.registers.watermark(key),
        };
      });
    if (new Set(states.map(formatAccepted)).size > 1 && !(hadClockFault && isBeingPurged(states))) {
      const details = states.map((state) => `${state.address} has ${formatAccepted(state)}`);
      return `the replicas of "${name}" differ: ${details.join(', ')}`;
    }
  }
  for (const { service } of nodes) {
    const { repair } = service.ring();
    // `comparisonsLeft` is the API's field name for pending anti-entropy comparisons.
    if (
      [repair.underReplicatedObjects, repair.comparisonsLeft, repair.hintsQueued, repair.keysPending].every(
        (n) => n === 0,
      )
    )
      continue;
    const { host, port } = service.view();
    return `${host}:${port} reports: ${repair.summary}`;
  }
  return null;
}

const formatAccepted = ({ accepted }: ReplicaState): string => (accepted === null ? 'nothing' : formatBallot(accepted));

/** Whether every replica either holds the same tombstone or has purged it. */
function isBeingPurged(states: readonly ReplicaState[]): boolean {
  const tombstone = states.find(({ accepted }) => accepted !== null)?.accepted ?? null;
  return (
    tombstone !== null &&
    states.every(({ accepted, isTombstone, watermark }) =>
      accepted === null
        ? compareBallots(watermark, tombstone) >= 0
        : isTombstone && compareBallots(accepted, tombstone) === 0,
    )
  );
}
