/**
 * Injects faults that destroy disk contents. The cluster tolerates one lost or corrupt disk per replica set, so each
 * fault waits until the previous loss is repaired and all nodes serve in the same layout. A corrupt body file counts as
 * repaired once it is rewritten. A corrupt log segment is never rewritten, so log corruption is the last loss of a run.
 * In a coded cluster, each fault also waits until every body has a spare shard.
 *
 * Nodes gossip how far their logs extend. Peers detect that a disk was rolled back to a snapshot only if they have
 * recorded a later log position for that node (R16). A snapshot is therefore restored only after the log has grown and
 * the cluster has been quiescent for a while.
 */
import type { FaultByKind } from './fault.ts';
import type { SimCluster } from './sim-cluster.ts';
import type { DiskSnapshot } from './sim-disk.ts';
import { SEGMENT_SUFFIX } from './sim-disk.ts';
import type { SimNode } from './sim-node.ts';
import type { Simulation } from './simulation.ts';

/** Smallest cluster that survives a disk loss. With two members, losing one disk loses the quorum. */
const MIN_MEMBERS_FOR_DISK_LOSS = 3;
/** Virtual milliseconds to wait for a fault's precondition before skipping it. */
const PRECONDITION_TIMEOUT_MS = 15_000;
/** Virtual milliseconds until every peer has durably recorded a node's log position. */
const POSITION_GOSSIP_MS = 4000;
/** Smallest cluster that still has three replicas after permanently losing a node. */
const MIN_MEMBERS_FOR_NODE_LOSS = 4;
/** Virtual milliseconds to wait for a loss to be repaired. */
const REPAIR_TIMEOUT_MS = 30_000;
const POLL_MS = 100;

export interface DiskLossInjectorDeps {
  readonly sim: Simulation;
  readonly cluster: SimCluster;
  readonly pickRunningNode: (index: number) => SimNode | null;
  readonly isFinished: () => boolean;
  /** Whether losses must wait, because the cluster is being backed up or restored. */
  readonly isSuspended: () => boolean;
  readonly sleep: (delayMs: number) => Promise<unknown>;
}

type Loss = FaultByKind<
  'wipe' | 'wipe-during-rebalance' | 'old-snapshot' | 'body-corruption' | 'log-corruption' | 'loss'
>;

export class DiskLossInjector {
  readonly #deps: DiskLossInjectorDeps;
  #hasUnrepairedLoss = false;
  /** Whether the last corrupted file is intact again. Until then only one other disk may hold its data. */
  #isFileRepaired: () => boolean = () => true;

  constructor(deps: DiskLossInjectorDeps) {
    this.#deps = deps;
  }

  hasUnrepairedLoss(): boolean {
    return this.#hasUnrepairedLoss;
  }

  /** Injects the fault. Returns false if its precondition was not met in time. */
  async inject(fault: Loss, onInject: (node: SimNode) => void): Promise<boolean> {
    switch (fault.kind) {
      case 'wipe':
        return await this.#injectLoss(
          () => this.#isIntact(),
          fault.victim,
          onInject,
          (node) => this.#wipe(node, fault.downMs),
        );
      case 'wipe-during-rebalance':
        return await this.#injectLoss(
          () => this.#isRebalancing(),
          fault.victim,
          onInject,
          (node) => this.#wipe(node, fault.downMs),
        );
      case 'old-snapshot':
        return await this.#restoreSnapshot(fault, onInject);
      case 'body-corruption':
        return await this.#injectLoss(
          () => this.#isIntact(),
          fault.victim,
          onInject,
          (node) => this.#corruptBody(node, fault.position),
        );
      case 'log-corruption':
        return await this.#corruptLog(fault, onInject);
      case 'loss': {
        const { cluster } = this.#deps;
        const { code, replicas = 0 } = cluster.shards.layout ?? {};
        const membersMin = code === undefined ? MIN_MEMBERS_FOR_NODE_LOSS : replicas + 1;
        const isReady = (): boolean => this.#isIntact() && cluster.nodes().length >= membersMin;
        return await this.#injectLoss(isReady, fault.victim, onInject, (node) => {
          node.destroyPermanently();
          return Promise.resolve(true);
        });
      }
    }
  }

  async #injectLoss(
    isReady: () => boolean,
    victim: number,
    onInject: (node: SimNode) => void,
    applyLoss: (node: SimNode) => Promise<boolean>,
  ): Promise<boolean> {
    const { sim, cluster, pickRunningNode, isFinished } = this.#deps;
    if (!(await sim.waitUntil(() => isFinished() || isReady(), PRECONDITION_TIMEOUT_MS, POLL_MS)) || isFinished())
      return false;
    const node = pickRunningNode(victim);
    if (node === null) return false;
    onInject(node);
    this.#hasUnrepairedLoss = true;
    const wasInjected = await applyLoss(node);
    const isRepaired = (): boolean => cluster.isQuiescent() && this.#isFileRepaired();
    await sim.waitUntil(() => isFinished() || isRepaired(), REPAIR_TIMEOUT_MS, POLL_MS);
    this.#hasUnrepairedLoss = !isRepaired();
    return wasInjected;
  }

  async #wipe(node: SimNode, downMs: number): Promise<boolean> {
    node.wipe(this.#getPeerNames(node));
    await this.#deps.sleep(downMs);
    node.start();
    return true;
  }

  async #restoreSnapshot(
    { victim, ageMs, downMs }: FaultByKind<'old-snapshot'>,
    onInject: (node: SimNode) => void,
  ): Promise<boolean> {
    const { sim, pickRunningNode, sleep, isFinished } = this.#deps;
    if (
      !(await sim.waitUntil(() => isFinished() || this.#isIntact(), PRECONDITION_TIMEOUT_MS, POLL_MS)) ||
      isFinished()
    )
      return false;
    const node = pickRunningNode(victim);
    const nodeProcess = node?.instance() ?? null;
    if (node === null || nodeProcess === null) return false;
    const snapshot: DiskSnapshot = node.disk.takeSnapshot();
    const { nodeId } = nodeProcess.status();
    const snapshotPosition = nodeProcess.logPosition();
    await sleep(ageMs);
    const laterPosition = node.instance()?.logPosition() ?? 0;
    if (!(await this.#waitForPositionGossip(node, nodeId)) || isFinished() || laterPosition <= snapshotPosition)
      return false;
    return await this.#injectLoss(
      () => this.#isIntact(),
      victim,
      onInject,
      async (current) => {
        if (current !== node) return false;
        node.restore(snapshot, this.#getPeerNames(node));
        await sleep(downMs);
        node.start();
        return true;
      },
    );
  }

  /**
   * Waits until peers have recorded the node's current log position. Returns false if the cluster did not stay
   * quiescent.
   */
  async #waitForPositionGossip(node: SimNode, nodeId: string): Promise<boolean> {
    for (let waitedMs = 0; waitedMs < POSITION_GOSSIP_MS; waitedMs += POLL_MS) {
      await this.#deps.sleep(POLL_MS);
      if (!this.#isIntact() || node.instance()?.status().nodeId !== nodeId) return false;
    }
    return true;
  }

  /** Flips one bit in a log segment, after waiting until peers have recorded a later log position for the node. */
  async #corruptLog(
    { victim, position }: FaultByKind<'log-corruption'>,
    onInject: (node: SimNode) => void,
  ): Promise<boolean> {
    const { sim, pickRunningNode, isFinished } = this.#deps;
    if (
      !(await sim.waitUntil(() => isFinished() || this.#isIntact(), PRECONDITION_TIMEOUT_MS, POLL_MS)) ||
      isFinished()
    )
      return false;
    const node = pickRunningNode(victim);
    const nodeId = node?.currentId() ?? null;
    if (node === null || nodeId === null) return false;
    const segments = node.disk.files().filter(([path, bytes]) => path.endsWith(SEGMENT_SUFFIX) && bytes > 0);
    const file = segments[position % Math.max(1, segments.length)];
    if (file === undefined || !(await this.#waitForPositionGossip(node, nodeId)) || isFinished()) return false;
    const [path, bytes] = file;
    return await this.#injectLoss(
      () => this.#isIntact(),
      victim,
      onInject,
      (current) => {
        if (current !== node || !node.disk.files().some(([other]) => other === path)) return Promise.resolve(false);
        this.#flipBit(node, path, position % bytes, position % 8);
        return Promise.resolve(true);
      },
    );
  }

  #corruptBody(node: SimNode, position: number): Promise<boolean> {
    const bodies = node.disk.files().filter(([path, bytes]) => path.includes('/bodies/') && bytes > 0);
    const file = bodies[position % Math.max(1, bodies.length)];
    if (file === undefined) return Promise.resolve(false);
    const [path, bytes] = file;
    this.#flipBit(node, path, position % bytes, position % 8);
    return Promise.resolve(true);
  }

  #flipBit(node: SimNode, path: string, position: number, bit: number): void {
    this.#deps.sim.note(node.name, `bit flip in ${path}`);
    node.disk.flipBit(path, position, bit);
    this.#isFileRepaired = () => node.disk.isIntact(path);
  }

  #getPeerNames(node: SimNode): readonly string[] {
    return this.#deps.cluster
      .nodes()
      .filter((other) => other !== node)
      .map(({ name }) => name);
  }

  #isIntact(): boolean {
    const { cluster, isSuspended } = this.#deps;
    if (isSuspended() || !cluster.shards.hasSpareShards) return false;
    return !this.#hasUnrepairedLoss && cluster.nodes().length >= MIN_MEMBERS_FOR_DISK_LOSS && cluster.isQuiescent();
  }

  /**
   * Whether a rebalance is in progress, all nodes are serving, and every range has at least three replicas both before
   * and after the rebalance. In a smaller cluster only one node votes on layouts, and its loss would require manual
   * recovery.
   */
  #isRebalancing(): boolean {
    const { cluster, isSuspended } = this.#deps;
    if (this.#hasUnrepairedLoss || isSuspended() || !cluster.shards.hasSpareShards) return false;
    const nodes = cluster.nodes();
    const layouts = cluster.programs().flatMap((instance) => instance.layout() ?? []);
    const firstLayout = layouts[0];
    if (firstLayout === undefined || layouts.length !== nodes.length || firstLayout.phase !== 'moving') return false;
    const areAllServing =
      layouts.every(({ epoch }) => epoch === firstLayout.epoch) &&
      cluster.views().every(({ state }) => state === 'serving');
    return (
      areAllServing &&
      firstLayout.ranges.every((range) => Math.min(range.old.length, range.new.length) >= MIN_MEMBERS_FOR_DISK_LOSS)
    );
  }
}
