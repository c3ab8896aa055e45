/** Takes a file backup of a running cluster, as docs/operations/backup.md describes the procedure. */
import { DhtError } from '../../../src/common/domain/errors/error-catalog.ts';
import type { BackupJson } from '../../../src/common/domain/http/backup-types.ts';
import type { BackupCoordinator } from '../../../src/node/status/node-service.ts';
import type { ClusterRestoreDeps } from './cluster-restore.ts';
import type { FileBackupPlan } from './fault.ts';
import { copyFiles } from './file-copier.ts';
import type { DiskSnapshot } from './sim-disk.ts';
import type { SimNode } from './sim-node.ts';
import { pick, shuffled, type SimRandom } from './sim-random.ts';

export interface ClusterCopy {
  /** Lacks the nodes that have joined since the start, and those in `without`. */
  readonly volumes: Map<SimNode, DiskSnapshot>;
  readonly without: readonly string[];
}

const MAX_ATTEMPTS = 30;
const RETRY_DELAY_MS = 2_000;
/** Limits the previous backup and the repetitions, so that a run has only one long copy. */
const SHORT_COPY_MS = 2_000;
const EXPIRY_MARGIN_MS = 60_000;
const ABANDONED_BACKUP = /dht backup end --failed ([\w-]+)/;

/** Repeats the backup until the command says that the copy is restorable. */
export function backUpCluster(deps: ClusterRestoreDeps, plan: FileBackupPlan): Promise<ClusterCopy> {
  return new ClusterBackup(deps, plan).run();
}

class ClusterBackup {
  readonly #deps: ClusterRestoreDeps;
  readonly #plan: FileBackupPlan;
  readonly #random: SimRandom;
  readonly #copies = new Map<SimNode, DiskSnapshot>();

  constructor(deps: ClusterRestoreDeps, plan: FileBackupPlan) {
    this.#deps = deps;
    this.#plan = plan;
    this.#random = deps.sim.random.fork('file backup');
  }

  async run(): Promise<ClusterCopy> {
    const { sim } = this.#deps;
    const { durationMs, overwritesPrevious } = this.#plan;
    if (overwritesPrevious) {
      await this.#attempt(SHORT_COPY_MS);
      await sim.clock.sleep(RETRY_DELAY_MS);
    }
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const copy = await this.#attempt(attempt === 0 ? durationMs : Math.min(durationMs, SHORT_COPY_MS));
      if (copy !== null) return copy;
      sim.note('backup', 'is repeated');
      await sim.clock.sleep(RETRY_DELAY_MS);
    }
    throw new Error(`None of ${MAX_ATTEMPTS} backups was restorable`);
  }

  /** Returns null unless the copy is restorable. */
  async #attempt(durationMs: number): Promise<ClusterCopy | null> {
    const { sim, cluster, restoreObserver } = this.#deps;
    const nodes = cluster.nodes();
    restoreObserver?.onFirstSnapshot();
    if (this.#plan.omitsCommand === true) {
      await this.#copyDrives(nodes, durationMs);
      return { volumes: this.#copies, without: [] };
    }
    const started = await this.#send((backups) => backups.begin(durationMs + EXPIRY_MARGIN_MS, false));
    if (started === null) return null;
    await this.#copyDrives(nodes, durationMs);
    const verdict = await this.#send((backups) => backups.end(started.id, true));
    sim.note('backup', `ends with ${JSON.stringify(verdict)}`);
    if (verdict?.isRestorable !== 'yes') return null;
    const isUsable = ({ name }: SimNode): boolean =>
      verdict.drives.includes(name) && !verdict.restoreWithout.includes(name);
    return { volumes: new Map([...this.#copies].filter(([node]) => isUsable(node))), without: verdict.restoreWithout };
  }

  async #copyDrives(nodes: readonly SimNode[], totalMs: number): Promise<void> {
    const { order, isConcurrent, overwritesPrevious } = this.#plan;
    const durationMs = isConcurrent ? totalMs : totalMs / nodes.length;
    const copyDrive = async (node: SimNode): Promise<void> => {
      const deps = { clock: this.#deps.sim.clock, random: this.#random, disk: node.disk };
      const previous = overwritesPrevious ? this.#copies.get(node) : undefined;
      this.#copies.set(node, await copyFiles(deps, { order, durationMs, previous }));
    };
    if (isConcurrent) await Promise.all(nodes.map(copyDrive));
    else for (const node of shuffled(this.#random, nodes)) await copyDrive(node);
  }

  /** Sends a step to any node. Returns null if it fails, after canceling the abandoned backup that the error names. */
  async #send(step: (backups: BackupCoordinator) => Promise<BackupJson>): Promise<BackupJson | null> {
    const { sim, cluster } = this.#deps;
    const nodes = cluster.nodes().filter((node) => node.gateway() !== null);
    if (nodes.length === 0) return null;
    const node = pick(this.#random, nodes);
    const [instance, gateway] = [node.instance(), node.gateway()];
    if (instance === null || gateway === null) return null;
    try {
      // A request never ends if its process dies.
      return await Promise.race([step(instance.service.backups), gateway.exited.then(() => null)]);
    } catch (error) {
      if (!(error instanceof DhtError)) throw error;
      sim.note('backup', error.message);
      const abandonedId = ABANDONED_BACKUP.exec(error.message)?.[1];
      if (abandonedId !== undefined) await this.#send((backups) => backups.end(abandonedId, false));
      return null;
    }
  }
}
