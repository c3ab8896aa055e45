/** Injects the `restore-all` fault, as docs/operations/snapshot-restore.md describes the procedure. */
import type { FaultByKind } from './fault.ts';
import type { SimCluster } from './sim-cluster.ts';
import type { DiskSnapshot } from './sim-disk.ts';
import type { SimNode } from './sim-node.ts';
import { between, shuffled } from './sim-random.ts';
import type { Simulation } from './simulation.ts';

/** Tells the workload which of its writes the restore must keep (I31). */
export interface RestoreObserver {
  onFirstSnapshot(): void;
  onRestore(missingSnapshots: number): void;
}

export interface ClusterRestoreDeps {
  readonly sim: Simulation;
  readonly cluster: SimCluster;
  readonly restoreObserver?: RestoreObserver;
}

const EMPTY_VOLUME: DiskSnapshot = { directories: [], files: [] };
const MAX_START_GAP_MS = 300;
const OPERATOR_DELAY_MS = 500;
const EMPTY_MEMBER = /(node:\d+) \(running with an empty data directory\)/;

export async function restoreCluster(deps: ClusterRestoreDeps, fault: FaultByKind<'restore-all'>): Promise<void> {
  const { sim, cluster, restoreObserver } = deps;
  const random = sim.random.fork('restore');
  const wasQuiescent = cluster.isQuiescent();
  restoreObserver?.onFirstSnapshot();
  const snapshots = new Map<SimNode, DiskSnapshot>();
  for (const node of shuffled(random, cluster.nodes())) {
    sim.note(node.name, 'snapshot is taken');
    snapshots.set(node, node.disk.takeSnapshot());
    await sim.clock.sleep(between(random, 0, fault.maxGapMs));
  }
  const nodes = cluster.nodes();
  // A rebalance and a missing snapshot together can lose a quorum.
  const victim = wasQuiescent && nodes.length === snapshots.size ? fault.missing : null;
  const missing = nodes.filter((_, i) => victim !== null && i === victim % nodes.length);
  const without = new Set(missing.map(({ name }) => name));
  for (const node of missing) snapshots.delete(node);
  restoreObserver?.onRestore(missing.length);
  const replaceVolumes = (): void => {
    const restore = { id: 'backup', without: [...without] };
    for (const node of nodes) node.restoreBackup(snapshots.get(node) ?? EMPTY_VOLUME, restore);
  };
  watchEmptyMembers(sim, (name) => {
    if (without.has(name)) return;
    without.add(name);
    sim.clock.after(OPERATOR_DELAY_MS, () => {
      replaceVolumes();
      for (const node of nodes) node.start();
    });
  });
  replaceVolumes();
  for (const node of nodes) {
    node.start();
    await sim.clock.sleep(between(random, 0, MAX_START_GAP_MS));
  }
}

/**
 * A snapshot from before a node's first start lacks its ID. If another snapshot lists that node, the restore waits
 * until the operator reads the log and names it in `--restore-without`.
 */
function watchEmptyMembers(sim: Simulation, onFound: (name: string) => void): void {
  sim.transcript.watch((_atMs, _source, text) => {
    const name = EMPTY_MEMBER.exec(text)?.[1];
    if (name !== undefined) onFound(name);
  });
}
