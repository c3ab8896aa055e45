/** Injects the `restore-all` fault, as docs/operations/snapshot-restore.md describes the procedure. */
import { backUpCluster, type ClusterCopy } from './cluster-backup.ts';
import type { FaultByKind } from './fault.ts';
import type { SimCluster } from './sim-cluster.ts';
import type { DiskSnapshot } from './sim-disk.ts';
import type { SimNode } from './sim-node.ts';
import { between, chance, pick, shuffled, type SimRandom } from './sim-random.ts';
import type { Simulation } from './simulation.ts';

/** Tells the workload which of its writes the restore must keep (I31). */
export interface RestoreObserver {
  /** Also called before each attempt at a file backup. */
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
const REWIND_WAIT_MS = 4_000;
const REWIND_STEPS = [
  ['rename', 'node.json'],
  ['remove', '/index'],
  ['write', '/index'],
  ['remove', '.seg'],
  ['truncate', '.seg'],
  ['remove', '/backup-'],
] as const;
const EMPTY_MEMBER = /(node:\d+) \(running with an empty data directory\)/;

export async function restoreCluster(deps: ClusterRestoreDeps, fault: FaultByKind<'restore-all'>): Promise<void> {
  const { sim, cluster, restoreObserver } = deps;
  const random = sim.random.fork('restore');
  const wasQuiescent = cluster.isQuiescent();
  const { volumes: snapshots, without: unusable } = await (fault.fileBackup === undefined
    ? takeSnapshots(deps, random, fault.maxGapMs)
    : backUpCluster(deps, fault.fileBackup));
  const nodes = cluster.nodes();
  // A rebalance and a missing snapshot together can lose a quorum.
  const victim = wasQuiescent && nodes.length === snapshots.size ? fault.missing : null;
  const missing = nodes.filter((_, i) => victim !== null && i === victim % nodes.length);
  const without = new Set([...unusable, ...missing.map(({ name }) => name)]);
  for (const node of missing) snapshots.delete(node);
  restoreObserver?.onRestore(without.size);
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
  const crashes = fault.fileBackup ? [...snapshots.keys()].map((node) => interruptRewind(sim, random, node)) : [];
  for (const node of nodes) {
    node.start();
    await sim.clock.sleep(between(random, 0, MAX_START_GAP_MS));
  }
  await Promise.all(crashes);
}

async function takeSnapshots(deps: ClusterRestoreDeps, random: SimRandom, maxGapMs: number): Promise<ClusterCopy> {
  const { sim, cluster, restoreObserver } = deps;
  restoreObserver?.onFirstSnapshot();
  const volumes = new Map<SimNode, DiskSnapshot>();
  for (const node of shuffled(random, cluster.nodes())) {
    sim.note(node.name, 'snapshot is taken');
    volumes.set(node, node.disk.takeSnapshot());
    await sim.clock.sleep(between(random, 0, maxGapMs));
  }
  return { volumes, without: [] };
}

/** May crash the node after a step of the rewind to its backup label, and restarts it. */
async function interruptRewind(sim: Simulation, random: SimRandom, node: SimNode): Promise<void> {
  if (chance(random, 0.5)) return;
  const [operation, pathFilter] = pick(random, REWIND_STEPS);
  const crash = (): void => {
    sim.note(node.name, 'rewind is interrupted');
    node.crash();
  };
  node.disk.watchNext({ operation, pathFilter, run: () => void sim.clock.after(0, crash) });
  await sim.waitUntil(() => node.instance() !== null, REWIND_WAIT_MS, 100);
  node.disk.watchNext(null);
  await sim.clock.sleep(1);
  node.start();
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
