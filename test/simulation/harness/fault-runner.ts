/**
 * Executes a fault plan on a cluster. Faults overlap freely, with two limits that keep the checks valid: disks are lost
 * one at a time (disk-losses.ts), and the cluster never shrinks below the planned minimum. No node leaves or
 * loses its disk between the snapshots of `restore-all`, because that can move data off every snapshot.
 *
 * `finish` heals the network and disks, then resumes or restarts every node.
 */
import { assertNever } from '../../../src/common/domain/errors/assert.ts';
import { DhtError } from '../../../src/common/domain/errors/error-catalog.ts';
import type { TopologyRequest } from '../../../src/node/status/node-service.ts';
import { restoreCluster, type ClusterRestoreDeps } from './cluster-restore.ts';
import { DiskLossInjector } from './disk-losses.ts';
import type { Fault, FaultKind, FaultByKind } from './fault.ts';
import { formatFault } from './fault.ts';
import type { FaultPlan, PlannedFault } from './fault-plan.ts';
import { injectNetworkFault } from './network-faults.ts';
import { corruptInlineBody, corruptRecord } from './record-damage.ts';
import type { SimNetwork } from './sim-network.ts';
import { HEALTHY_NETWORK } from './sim-network.ts';
import type { SimNode } from './sim-node.ts';

/** Some crashes are triggered by a disk operation. If none occurs within this virtual time, the crash is skipped. */
const OPERATION_WAIT_MS = 15_000;
/** Downtime of the extra crash that is injected if no planned crash happened, in virtual milliseconds. */
const FALLBACK_DOWNTIME_MS = 1000;
const COMMAND_WAIT_MS = 20_000;
const LEAVE_WAIT_MS = 5000;
const REBALANCE_WAIT_MS = 60_000;

export interface FaultRunnerDeps extends ClusterRestoreDeps {
  readonly network: SimNetwork;
  /** Starts a new node that joins the cluster. */
  readonly addNode: () => void;
}

type TopologyFault = FaultByKind<'set-code' | 'set-replicas' | 'set-weight'>;

export class FaultRunner {
  /** The nodes whose clock has been wrong at some time. */
  readonly wrongClocks = new Set<SimNode>();
  /** Number of injected faults by kind. */
  readonly counts = new Map<FaultKind, number>();
  readonly #deps: FaultRunnerDeps;
  #membersMin = 1;
  readonly #diskLosses: DiskLossInjector;
  #isFinished = false;
  #hasRequestedLeave = false;
  #restoreState: 'none' | 'in-progress' | 'restarted' = 'none';

  constructor(deps: FaultRunnerDeps) {
    this.#deps = deps;
    this.#diskLosses = new DiskLossInjector({
      ...deps,
      pickRunningNode: (index) => this.#pickRunningNode(index),
      isFinished: () => this.#isFinished,
      isSuspended: () => this.#restoreState === 'in-progress',
      sleep: (delayMs) => this.#sleep(delayMs),
    });
  }

  /** Resolves when all planned faults have ended. */
  async run(plan: FaultPlan): Promise<void> {
    this.#deps.network.setFaults(plan.network);
    if (plan.faults.some(({ fault }) => fault.kind === 'repeat')) this.#deps.network.recordRequests();
    this.#membersMin = plan.membersMin;
    const backupMs = plan.faults.find(({ fault }) => fault.kind === 'restore-all')?.atMs ?? Infinity;
    const earlier = plan.faults.filter(({ atMs }) => atMs < backupMs);
    const later = plan.faults.filter(({ atMs }) => atMs >= backupMs);
    await Promise.all([...this.#schedule(earlier, 0), this.#scheduleFromBackup(later, backupMs)]);
    if (!plan.addsFallbackFaults) return;
    // Every run needs a crash and a layout change, even if the planned ones were skipped.
    if (!this.wasAnyInjected('crash', 'crash-all'))
      await this.#injectAndCount({ kind: 'crash-all', downMs: FALLBACK_DOWNTIME_MS });
    if (!this.wasAnyInjected('join', 'leave')) await this.#injectAndCount({ kind: 'join' });
  }

  finish(): void {
    this.#isFinished = true;
    const { cluster, network } = this.#deps;
    network.healAll();
    network.setFaults(HEALTHY_NETWORK);
    for (const node of cluster.nodes()) {
      node.disk.clearFaults();
      node.resume();
      node.start();
    }
  }

  wasAnyInjected(...kinds: readonly FaultKind[]): boolean {
    return kinds.some((kind) => this.counts.has(kind));
  }

  #schedule(faults: readonly PlannedFault[], elapsedMs: number): Promise<void>[] {
    return faults.map(async ({ atMs, fault }) => {
      await this.#deps.sim.clock.sleep(atMs - elapsedMs);
      await this.#injectAndCount(fault);
    });
  }

  /** The backup waits for leaves and disk replacements. Later faults wait too, so that they still overlap with it. */
  async #scheduleFromBackup(faults: readonly PlannedFault[], backupMs: number): Promise<void> {
    if (faults.length === 0) return;
    const { sim, cluster } = this.#deps;
    await sim.clock.sleep(backupMs);
    this.#restoreState = 'in-progress';
    const isReady = (): boolean =>
      !this.#diskLosses.hasUnrepairedLoss() && (!this.#hasRequestedLeave || cluster.isQuiescent());
    // A leaving node is still a serving member for a moment.
    if (this.#hasRequestedLeave) await sim.clock.sleep(LEAVE_WAIT_MS);
    if (!(await sim.waitUntil(isReady, REBALANCE_WAIT_MS, 50)))
      sim.abort(`the rebalance before the backup does not end: ${cluster.describeInstability() ?? ''}`);
    await Promise.all(this.#schedule(faults, backupMs));
  }

  async #injectAndCount(fault: Fault): Promise<void> {
    const wasInjected = await this.#inject(fault);
    if (wasInjected) this.counts.set(fault.kind, (this.counts.get(fault.kind) ?? 0) + 1);
    else this.#deps.sim.note('fault', `skipped: ${formatFault(fault)}`);
  }

  /** Returns false if the fault had no eligible target. */
  async #inject(fault: Fault): Promise<boolean> {
    switch (fault.kind) {
      case 'crash':
      case 'long-outage':
        return await this.#crash(this.#pickRunningNode(fault.victim), fault, fault.downMs);
      case 'kill':
        return await this.#kill(this.#pickRunningNode(fault.victim), fault);
      case 'body-crash':
      case 'log-crash':
      case 'log-kill':
        return await this.#crashAtOperation(this.#pickRunningNode(fault.victim), fault);
      case 'crash-all':
        return await this.#crashAll(fault, fault.downMs);
      case 'wipe':
      case 'wipe-during-rebalance':
      case 'old-snapshot':
      case 'body-corruption':
      case 'log-corruption':
      case 'loss':
        return await this.#diskLosses.inject(fault, (node) => {
          this.#logFault(fault, node);
        });
      case 'object-corruption':
        return await this.#corruptObject(this.#pickRunningNode(fault.victim), fault);
      case 'restore-all':
        this.#logFault(fault);
        await restoreCluster(this.#deps, fault);
        this.#restoreState = 'restarted';
        return true;
      case 'join':
        this.#logFault(fault);
        this.#deps.addNode();
        return true;
      case 'leave':
        return await this.#leave(fault, fault.victim);
      case 'set-code':
      case 'set-replicas':
      case 'set-weight':
        return await this.#changeTopology(this.#pickRunningNode(fault.victim), fault);
      case 'partition':
      case 'partial-partition':
      case 'one-way-partition':
      case 'delay-spike':
      case 'reset':
      case 'repeat':
        this.#logFault(fault);
        return await injectNetworkFault({ ...this.#deps, sleep: (delayMs) => this.#sleep(delayMs) }, fault);
      case 'clock-skew': {
        const node = this.#pickNode(fault.victim);
        if (node === null) return false;
        this.#logFault(fault, node);
        this.wrongClocks.add(node);
        node.skew.skewMs = fault.skewMs;
        return true;
      }
      case 'slow-disk':
        return await this.#injectSlowDisk(fault, this.#pickNode(fault.victim), fault.syncMs, fault.durationMs);
      case 'clock-jump':
        return await this.#injectClockJump(this.#pickNode(fault.victim), fault);
      case 'disk-full':
        return await this.#injectDiskFull(this.#pickNode(fault.victim), fault);
      case 'disk-error':
        return this.#failDisk(fault, (node) => {
          node.failDisk('sync', fault.area, 'EIO', fault.skip);
        });
      case 'read-error':
        return this.#failDisk(fault, (node) => {
          node.failDisk('read', fault.area, 'EIO', fault.skip);
        });
      case 'staging-error':
        return this.#failDisk(fault, (node) => {
          node.failDisk(fault.operation, 'staging', fault.code, fault.skip);
        });
      case 'no-space':
        return this.#failDisk(fault, (node) => {
          node.failDisk(fault.operation, fault.area, 'ENOSPC', fault.skip);
        });
      case 'pause':
        return await this.#pause(fault, this.#pickRunningNode(fault.victim), fault.durationMs);
      default:
        return assertNever(fault);
    }
  }

  async #crash(node: SimNode | null, fault: Fault, downMs: number): Promise<boolean> {
    if (node === null) return false;
    this.#logFault(fault, node);
    const nodes = this.#listProcess(node);
    for (const each of nodes) each.crash();
    await this.#sleep(downMs);
    for (const each of nodes) each.start();
    return true;
  }

  async #kill(node: SimNode | null, fault: FaultByKind<'kill'>): Promise<boolean> {
    if (node === null) return false;
    this.#logFault(fault, node);
    const nodes = this.#listProcess(node);
    for (const each of nodes) each.kill();
    await this.#sleep(fault.downMs);
    for (const each of nodes) each.start();
    return true;
  }

  /** Returns the running nodes of this node's process. The other faults end a node alone, as a failed drive does. */
  #listProcess(node: SimNode): readonly SimNode[] {
    return this.#deps.cluster.nodes().filter((other) => other.sharesProcessWith(node) && other.isUp());
  }

  async #crashAtOperation(
    node: SimNode | null,
    fault: FaultByKind<'body-crash' | 'log-crash' | 'log-kill'>,
  ): Promise<boolean> {
    if (node === null) return false;
    this.#logFault(fault, node);
    const { operation } = fault;
    const bodyArea = operation === 'remove' || operation === 'sync-directory' ? 'bodies' : 'staging';
    node.crashAfter(
      operation,
      fault.kind === 'body-crash' ? bodyArea : 'log',
      fault.kind === 'log-kill' ? 'kill' : 'crash',
    );
    const wasInjected = await this.#deps.sim.waitUntil(() => this.#isFinished || !node.isUp(), OPERATION_WAIT_MS, 20);
    node.disk.watchNext(null);
    if (wasInjected && fault.kind === 'log-kill') {
      node.start();
      await this.#sleep(fault.upMs);
      if (!this.#isFinished) node.crash();
    }
    await this.#sleep(fault.downMs);
    node.start();
    return wasInjected;
  }

  async #corruptObject(node: SimNode | null, fault: FaultByKind<'object-corruption'>): Promise<boolean> {
    if (node === null) return false;
    this.#logFault(fault, node);
    return fault.part === 'record'
      ? corruptRecord(node, fault.name) !== null
      : await corruptInlineBody(node, fault.name);
  }

  async #crashAll(fault: Fault, downMs: number): Promise<boolean> {
    const nodes = this.#deps.cluster.nodes();
    this.#logFault(fault);
    for (const node of nodes) node.crash();
    await this.#sleep(downMs);
    for (const node of nodes) node.start();
    return true;
  }

  async #leave(fault: Fault, victim: number): Promise<boolean> {
    if (this.#restoreState === 'in-progress') return false;
    const node = this.#pickRunningNode(victim);
    // A leaving node is still in the `serving` state. Exclude such nodes from the count, or every node could leave.
    const leaving = new Set<string>(
      this.#deps.cluster
        .newestLayout()
        ?.members.flatMap((member) => (member.state === 'leaving' ? [member.nodeId] : [])),
    );
    const remainingCount = this.#deps.cluster
      .views()
      .filter(({ state, nodeId }) => state === 'serving' && !leaving.has(nodeId)).length;
    // Skip the leave while a lost disk is being replaced, because too few nodes might remain to restore its replicas.
    if (node === null || remainingCount <= this.#membersMin || this.#diskLosses.hasUnrepairedLoss()) return false;
    this.#logFault(fault, node);
    this.#hasRequestedLeave = true;
    const outcome = await Promise.race([node.instance()?.service.leave(), this.#deps.sim.clock.sleep(LEAVE_WAIT_MS)]);
    return outcome?.kind === 'leaving';
  }

  async #changeTopology(node: SimNode | null, fault: TopologyFault): Promise<boolean> {
    const service = node?.instance()?.service;
    if (node === null || service === undefined) return false;
    this.#logFault(fault, node);
    const request = { ...toTopologyRequest(fault, node), acceptFewerReplicas: true };
    const change = service.changeTopology(request).catch((error: unknown) => {
      if (!(error instanceof DhtError)) throw error;
      this.#deps.sim.note('fault', error.message);
    });
    // The call never returns if the node crashes.
    return (await Promise.race([change, this.#deps.sim.clock.sleep(COMMAND_WAIT_MS)]))?.outcome === 'applied';
  }

  async #injectSlowDisk(fault: Fault, node: SimNode | null, syncMs: number, durationMs: number): Promise<boolean> {
    if (node === null) return false;
    this.#logFault(fault, node);
    node.setDiskLatency(syncMs);
    await this.#sleep(durationMs);
    node.setDiskLatency(null);
    return true;
  }

  async #pause(fault: Fault, node: SimNode | null, durationMs: number): Promise<boolean> {
    if (node === null) return false;
    this.#logFault(fault, node);
    node.pause();
    await this.#sleep(durationMs);
    node.resume();
    return true;
  }

  async #injectClockJump(node: SimNode | null, fault: FaultByKind<'clock-jump'>): Promise<boolean> {
    if (node === null) return false;
    this.#logFault(fault, node);
    this.wrongClocks.add(node);
    node.skew.skewMs += fault.jumpMs;
    await this.#sleep(fault.durationMs);
    node.skew.skewMs -= fault.jumpMs;
    return true;
  }

  async #injectDiskFull(node: SimNode | null, fault: FaultByKind<'disk-full'>): Promise<boolean> {
    if (node === null) return false;
    this.#logFault(fault, node);
    node.disk.setCapacity(node.disk.usedBytes() + fault.freeBytes);
    await this.#sleep(fault.durationMs);
    node.disk.clearFaults();
    return true;
  }

  #failDisk(fault: Fault & { readonly victim: number }, fail: (node: SimNode) => void): boolean {
    const node = this.#pickNode(fault.victim);
    if (node === null) return false;
    this.#logFault(fault, node);
    fail(node);
    return true;
  }

  #sleep(delayMs: number): Promise<boolean> {
    return this.#deps.sim.waitUntil(() => this.#isFinished, delayMs, 100);
  }

  #pickRunningNode(index: number): SimNode | null {
    // The merge of a restore is part of a node's startup, and faults must be able to interrupt it.
    const isRunning = (node: SimNode): boolean =>
      this.#restoreState === 'none' ? node.instance() !== null : node.isUp();
    const nodes = this.#deps.cluster.nodes().filter((node) => isRunning(node) && !node.isPaused());
    return nodes[index % nodes.length] ?? null;
  }

  #pickNode(index: number): SimNode | null {
    const nodes = this.#deps.cluster.nodes();
    return nodes[index % nodes.length] ?? null;
  }

  #logFault(fault: Fault, node: SimNode | null = null): void {
    this.#deps.sim.note('fault', node === null ? formatFault(fault) : `${formatFault(fault)}: ${node.name}`);
  }
}

function toTopologyRequest(fault: TopologyFault, node: SimNode): TopologyRequest {
  if (fault.kind === 'set-code') return { code: fault.code };
  return fault.kind === 'set-replicas'
    ? { replicationFactor: fault.replicas }
    : { weights: { [node.name]: fault.weight } };
}
