/**
 * A simulated machine running one node. Its name, disk and wall clock persist across restarts. Each process gets its
 * own adapters (clock, disk, network, random, log). One ProcessGate pauses or cancels all of their callbacks.
 *
 * The states are down, starting, up, paused, and gone (permanently left the cluster or destroyed).
 */
import { assert } from '../../../src/common/domain/errors/assert.ts';
import type { BodyId, NodeId } from '../../../src/common/domain/ids.ts';
import type { WallMs } from '../../../src/common/domain/instant.ts';
import type { Layout } from '../../../src/common/domain/cluster/layout.ts';
import type { ObjectKey } from '../../../src/common/domain/cluster/ring-position.ts';
import type { LostItems } from '../../../src/common/domain/status/lost-items.ts';
import type { NodeOptions } from '../../../src/node/lifecycle/node-options.ts';
import type { NodeService, NodeView } from '../../../src/node/status/node-service.ts';
import type { ByteNetwork } from '../../../src/common/ports/byte-network.ts';
import type { Clock } from '../../../src/common/ports/clock.ts';
import type { Disk } from '../../../src/common/ports/disk.ts';
import type { Log } from '../../../src/common/ports/log.ts';
import type { Meter } from '../../../src/common/ports/meter.ts';
import type { PipeEndpoint, Pipes } from '../../../src/common/ports/pipes.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { isInlineShard } from '../../../src/storage/index/staged-bodies.ts';
import type { Store } from '../../../src/storage/io/store.ts';
import { checkBodies } from './checkers/bodies.ts';
import type { StoredShard } from './checkers/shards.ts';
import { findInlineShard } from './inline-shards.ts';
import { ProcessGate } from './process-gate.ts';
import type { WallSkew } from './process-clock.ts';
import { ProcessClock } from './process-clock.ts';
import { ProcessDisk } from './process-disk.ts';
import { addPipes, ProcessNetwork } from './process-network.ts';
import type { FileArea, FileOperation } from './fault.ts';
import type { DiskSnapshot, LatencyRange, SimDisk } from './sim-disk.ts';
import { SEGMENT_SUFFIX, type PathFilter } from './sim-disk.ts';
import { findShardFile, listDisplacedShards } from './shard-files.ts';
import { SimLog } from './sim-log.ts';
import { SIM_METER } from './sim-meter.ts';
import type { Simulation } from './simulation.ts';
import { formatErrorStack } from './simulation.ts';
import type { Gateway } from './workload.ts';
import type { ObjectService } from '../../support/conditional-writes.ts';
import { peekLocation } from '../../support/peek.ts';

/** The platform adapters of one process. */
export interface NodeAdapters {
  readonly clock: Clock;
  readonly disk: Disk;
  readonly network: ByteNetwork;
  readonly random: Random;
  readonly log: Log;
  readonly meter: Meter;
  /** Exits the process immediately, as after a failed fsync. */
  readonly exit: (reason: string) => void;
}

export interface SimNodeConfig {
  readonly host: string;
  readonly port: number;
  /** Addresses to join. The first `bootstrapExpect` of them bootstrap the cluster together. */
  readonly seeds: readonly string[];
  readonly bootstrapExpect: number;
  /** The host in the name of a node that has moved to this machine. */
  readonly originalHost?: string;
  /** By default, the node also gets the addresses of all other nodes. */
  readonly hasOnlySeeds?: boolean;
  readonly restore?: NodeOptions['restore'] | undefined;
  /** Keeps the node out of shared processes, whose pipes bypass the network's faults. */
  readonly hasOwnProcess?: boolean;
}

/** A running node, as seen by the checkers. */
export interface NodeInstance {
  readonly service: NodeService;
  readonly objects: ObjectService;
  readonly store: Store & { readonly isTakingInventory?: boolean };
  readonly lostItems: LostItems;
  /** The frequently polled subset of the node's view, which is cheaper to compute. */
  status(): Pick<NodeView, 'nodeId' | 'state' | 'epoch'>;
  /** The active cluster layout, or null if there is none or it is changing. */
  layout(): Layout | null;
  /** Durable log position in bytes (R16). */
  logPosition(): number;
  /** A counter that increases with every store change, durable or not. */
  getChangeCount(): number;
  stop(): Promise<void>;
}

export type StartInstance = (adapters: NodeAdapters, nodeConfig: SimNodeConfig) => Promise<NodeInstance>;

export interface NetworkAttachment {
  readonly endpoint: ByteNetwork;
  /** Closes all of the machine's connections and listeners. */
  disconnect(): void;
}

export interface DiskLatencies {
  readonly syncLatency: { minMs: number; maxMs: number };
  readonly otherLatency: { minMs: number; maxMs: number };
}

export interface SimNodeDeps {
  readonly sim: Simulation;
  readonly disk: SimDisk;
  /** Mutable; the disk reads these on every operation. */
  readonly latencies: DiskLatencies;
  readonly attachment: NetworkAttachment;
  /** The same object for the nodes that share a process. */
  readonly pipes?: Pipes | undefined;
  readonly startInstance: StartInstance;
  /** Returns the names of all current nodes, as DNS would. */
  readonly listNodeNames: () => readonly string[];
}

/** Delay before restarting a process that exited, as Kubernetes would. */
const RESTART_MS = 1000;

/** The paths of each file area. */
const AREA_PATHS: Readonly<Record<FileArea, PathFilter>> = {
  log: '/log',
  // Uploads are staged at their final path.
  staging: /\/(staging|bodies)\//,
  bodies: '/bodies/',
  any: '',
};

/** An offset inside the first record, after the segment and batch headers. */
export const LOG_CORRUPTION_OFFSET = 64 + 48 + 12;

interface NodeProcess {
  /** Number of disk faults before this process started. An exit is expected only after a further fault. */
  readonly faultsBefore: number;
  readonly gate: ProcessGate;
  readonly pipes: PipeEndpoint | undefined;
  readonly exited: Promise<void>;
  readonly onExit: () => void;
  instance: NodeInstance | null;
  acceptsRequests: boolean;
}

export class SimNode {
  readonly name: string;
  readonly disk: SimDisk;
  readonly skew: WallSkew = { skewMs: 0 };
  readonly #deps: SimNodeDeps;
  #config: SimNodeConfig;
  readonly #defaultLatencies: { readonly syncLatency: LatencyRange; readonly otherLatency: LatencyRange };
  #process: NodeProcess | null = null;
  #startCount = 0;
  #isGone = false;
  #isPaused = false;
  /**
   * The node's ID when its disk was rolled back by a snapshot restore or corruption. When the node detects the
   * rollback, it abandons that ID and exits.
   */
  #rolledBackId: string | null = null;
  #lastNodeId: string | null = null;
  /** Durable log position when the last process ended. */
  #previousLogPosition = 0;
  #mayExit = false;
  #expectsLostBodies = false;
  readonly #inlineShards = new WeakMap<Store, Map<BodyId, StoredShard>>();

  constructor(deps: SimNodeDeps, nodeConfig: SimNodeConfig) {
    this.#deps = deps;
    this.#config = nodeConfig;
    this.disk = deps.disk;
    this.#defaultLatencies = {
      syncLatency: { ...deps.latencies.syncLatency },
      otherLatency: { ...deps.latencies.otherLatency },
    };
    this.name = `${nodeConfig.host}:${nodeConfig.port}`;
  }

  /** Whether a process exists, even if it is still starting. */
  isUp(): boolean {
    return this.#process !== null;
  }

  /** Whether the node has permanently left the cluster. */
  isGone(): boolean {
    return this.#isGone;
  }

  isPaused(): boolean {
    return this.#isPaused;
  }

  /** Returns the node's current ID, or null if it is not running or its disk was rolled back. */
  currentId(): NodeId | null {
    const status = this.instance()?.status();
    return status === undefined || this.isRolledBack() ? null : (status.nodeId as NodeId);
  }

  /** Whether the disk was rolled back and the node has not detected it yet. */
  isRolledBack(): boolean {
    return (
      this.#rolledBackId !== null && (this.instance()?.status().nodeId ?? this.#rolledBackId) === this.#rolledBackId
    );
  }

  /** Returns null while the node is down or starting. */
  instance(): NodeInstance | null {
    return this.#process?.instance ?? null;
  }

  gateway(): Gateway | null {
    const process = this.#process;
    if (process === null || process.instance === null || !process.acceptsRequests || this.#isPaused) return null;
    return {
      name: this.name,
      objects: process.instance.objects,
      exited: process.exited,
      date: () => (this.#deps.sim.clock.wallNow() + this.skew.skewMs) as WallMs,
      deliver: (run) => {
        process.gate.deliver(run);
      },
    };
  }

  /** Starts a process in the background. Does nothing if one is running or the node has left. */
  start(): void {
    if (this.#process !== null || this.#isGone) return;
    const { sim, attachment } = this.#deps;
    const gate = new ProcessGate(sim.clock);
    const clock = new ProcessClock(sim.clock, gate, this.skew);
    const network = new ProcessNetwork(attachment.endpoint, gate);
    const pipes = this.#deps.pipes?.connect(clock);
    const { promise: exited, resolve: onExit } = Promise.withResolvers<void>();
    const process: NodeProcess = {
      faultsBefore: this.disk.faultCount(),
      gate,
      pipes,
      exited,
      onExit,
      instance: null,
      acceptsRequests: true,
    };
    this.#process = process;
    const adapters: NodeAdapters = {
      clock,
      disk: Object.assign(new ProcessDisk(this.disk.boot(), gate), { peek: this.disk.peek.bind(this.disk) }),
      network: pipes === undefined ? network : addPipes(network, pipes, this.name),
      random: sim.random.fork(`${this.name}, life ${this.#startCount++}`),
      log: new SimLog((level, text) => sim.note(this.name, level === 'info' ? text : `${level}: ${text}`), {}),
      meter: SIM_METER,
      exit: (reason) => {
        if (this.#process === process) this.#handleExit(process, reason);
      },
    };
    sim.note(this.name, 'process starts');
    this.#deps.startInstance(adapters, this.#resolveConfig()).then(
      (instance) => {
        if (this.#process !== process) return;
        process.instance = instance;
        // Recovery truncates a corrupt final batch that looks like a torn write, so only peers can detect the loss.
        const { nodeId } = instance.status();
        const isLogTruncated = nodeId === this.#lastNodeId && instance.logPosition() < this.#previousLogPosition;
        if (isLogTruncated && this.disk.hasCorruptFile(SEGMENT_SUFFIX)) this.#rolledBackId = nodeId;
        this.#lastNodeId = nodeId;
        void this.#checkBodies(process, instance);
      },
      (error: unknown) => {
        if (this.#process !== process) return;
        if (this.#isExitExpected(process)) this.#handleExit(process, String(error));
        else sim.abort(`${this.name} can't start: ${formatErrorStack(error)}`);
      },
    );
  }

  /** Adds all current nodes to the join addresses, unless this node bootstraps a cluster alone. */
  #resolveConfig(): SimNodeConfig {
    const { seeds } = this.#config;
    if (seeds.length === 0 || this.#config.hasOnlySeeds === true) return this.#config;
    const others = this.#deps.listNodeNames().filter((name) => name !== this.name && !seeds.includes(name));
    return { ...this.#config, seeds: [...seeds, ...others] };
  }

  sharesProcessWith(other: SimNode): boolean {
    return this === other || (this.#deps.pipes !== undefined && this.#deps.pipes === other.#deps.pipes);
  }

  crash(): void {
    if (this.#process === null) return;
    this.#deps.sim.note(this.name, 'power failure');
    this.#terminate();
    this.disk.crash();
  }

  /** Kills the process but keeps the page cache. */
  kill(): void {
    if (this.#process === null) return;
    this.#deps.sim.note(this.name, 'process is killed');
    this.#terminate();
    this.disk.kill();
  }

  /** Crashes or kills the process right after the next matching disk operation. */
  crashAfter(operation: FileOperation, area: FileArea, exitKind: 'crash' | 'kill'): void {
    const { sim } = this.#deps;
    const run = (): void => {
      sim.clock.after(0, () => {
        if (exitKind === 'crash') this.crash();
        else this.kill();
      });
    };
    this.disk.watchNext({ operation, pathFilter: AREA_PATHS[area], run });
  }

  /**
   * Crashes the node and wipes its disk. The node rejoins through `seeds`, because its original settings might
   * bootstrap a second cluster.
   */
  wipe(seeds: readonly string[]): void {
    this.crash();
    this.#config = { ...this.#config, seeds, bootstrapExpect: 1 };
    this.#deps.sim.note(this.name, 'disk is wiped');
    this.disk.wipe();
  }

  /** Permanently removes the machine and its disk. */
  destroyPermanently(): void {
    this.crash();
    this.#isGone = true;
    this.#deps.sim.note(this.name, 'machine is permanently lost');
    this.disk.wipe();
  }

  /** Crashes the node and restores its disk from the snapshot. */
  restore(snapshot: DiskSnapshot, seeds: readonly string[]): void {
    this.#rolledBackId = this.instance()?.status().nodeId ?? null;
    this.crash();
    this.#config = { ...this.#config, seeds, bootstrapExpect: 1 };
    this.#deps.sim.note(this.name, 'disk is restored from an old snapshot');
    this.disk.restore(snapshot);
  }

  /** Crashes the node and replaces its disk, as part of a restore of all nodes with this --restore setting. */
  restoreBackup(snapshot: DiskSnapshot, restore: SimNodeConfig['restore']): void {
    this.crash();
    this.#config = { ...this.#config, restore };
    this.#deps.sim.note(this.name, 'disk is restored from a backup');
    this.disk.restore(snapshot);
  }

  pause(): void {
    if (this.#process === null) return;
    this.#deps.sim.note(this.name, 'process is paused');
    this.#isPaused = true;
    this.#process.gate.pause();
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#deps.sim.note(this.name, 'process resumes');
    this.#isPaused = false;
    this.#process?.gate.resume();
  }

  /** Fails one matching operation in the file area, after `skip` successful ones. */
  failDisk(operation: FileOperation | 'read', area: FileArea, code: 'EIO' | 'ENOSPC', skip: number): void {
    this.disk.failNext(operation, code, skip, AREA_PATHS[area]);
  }

  /** Flips a bit in the first log record of a stopped node. Returns false if there is no log. */
  corruptLog(): boolean {
    const segment = [...this.disk.snapshot().keys()].filter((path) => path.endsWith(SEGMENT_SUFFIX)).sort()[0];
    if (segment === undefined) return false;
    this.#deps.sim.note(this.name, 'log is corrupted');
    this.disk.flipBit(segment, LOG_CORRUPTION_OFFSET, 3);
    return true;
  }

  /** Declares that the stopped node has lost acknowledged state under its last ID. */
  expectStateLoss(): void {
    this.#rolledBackId = this.#lastNodeId;
  }

  /** Sets whether the process is allowed to exit or fail to start. */
  expectExits(areExpected: boolean): void {
    this.#mayExit = areExpected;
  }

  /** Resizes the volume so that `usedFraction` of it is used (1 is full). Null restores the original capacity. */
  fillVolume(usedFraction: number | null): void {
    this.#deps.sim.note(
      this.name,
      usedFraction === null
        ? 'the volume has free space again'
        : `the volume is ${Math.round(usedFraction * 100)} % full`,
    );
    this.disk.setUsedFraction(usedFraction);
  }

  /**
   * Sets the fsync latency to `syncMs` and the latency of other operations to a quarter of that. Null restores the
   * defaults.
   */
  setDiskLatency(syncMs: number | null): void {
    const { syncLatency, otherLatency } = this.#deps.latencies;
    Object.assign(syncLatency, syncMs === null ? this.#defaultLatencies.syncLatency : { minMs: syncMs, maxMs: syncMs });
    Object.assign(
      otherLatency,
      syncMs === null ? this.#defaultLatencies.otherLatency : { minMs: syncMs / 4, maxMs: syncMs / 4 },
    );
  }

  /** Shuts the process down gracefully and checks for leaked resources. */
  async stop(): Promise<void> {
    const process = this.#process;
    if (process === null) return;
    assert(process.instance !== null && !this.#isPaused, 'only a running node can be stopped');
    process.acceptsRequests = false;
    await Promise.race([process.instance.stop(), process.exited]);
    // Let events due at this instant run.
    await this.#deps.sim.clock.sleep(1);
    if (this.#process !== process) return;
    const leaks = process.gate.listOpenResources();
    if (leaks.length > 0) this.#deps.sim.fail(`${this.name} leaked resources on shutdown: ${leaks.join(', ')}`);
    this.#deps.sim.note(this.name, 'process exits');
    this.#terminate();
  }

  /** Stops the process once it has left the cluster, as `main` does. */
  async stopIfLeft(): Promise<void> {
    if (this.#isGone || this.#isPaused || this.instance()?.status().state !== 'left') return;
    this.#isGone = true;
    this.#deps.sim.note(this.name, 'has left');
    await this.stop();
  }

  /** Allows records without their body, which a node copies if the body is lost on the other replicas. */
  expectLostBodies(): void {
    this.#expectsLostBodies = true;
  }

  /** Whether injected corruption may have destroyed this body, in its own file or inline in the log. */
  mayHaveLostBody(bodyId: BodyId): boolean {
    return this.#expectsLostBodies || this.disk.isCorrupt(bodyId) || this.disk.hasCorruptFile(SEGMENT_SUFFIX);
  }

  /** Returns the body's shard. While the node is down, an inline one may be a shard that it has deleted. */
  findShard(bodyId: BodyId, key: ObjectKey): StoredShard | null {
    const file = findShardFile(this.disk, bodyId);
    const store = this.instance()?.store;
    if (file !== null || store === undefined) return file ?? findInlineShard(this.disk, bodyId);
    const location = peekLocation(store, key, bodyId);
    if (location === null || !isInlineShard(location)) return null;
    // Searching the log is too slow for every sample. A bit flip may have hit the shard since, however.
    const shards = this.#inlineShards.get(store) ?? new Map<BodyId, StoredShard>();
    const known = this.disk.hasCorruptFile(SEGMENT_SUFFIX) ? undefined : shards.get(bodyId);
    // The node may have stored the shard of another slot before.
    const shard =
      known?.index === location.shard?.index ? known : findInlineShard(this.disk, bodyId, location.shard?.index);
    if (!shard) return null;
    this.#inlineShards.set(store, shards.set(bodyId, shard));
    return shard;
  }

  listDisplacedShards(bodyId: BodyId): readonly number[] {
    return listDisplacedShards(this.disk, bodyId);
  }

  get diskGeneration(): number {
    return this.disk.generation;
  }

  async #checkBodies(process: NodeProcess, { store }: NodeInstance): Promise<void> {
    const isMissing = (bodyId: BodyId): boolean => !this.disk.files().some(([path]) => path.endsWith(bodyId));
    const violations = await checkBodies(this.name, store, (bodyId) => this.mayHaveLostBody(bodyId), isMissing);
    if (this.#process === process) violations.forEach((violation) => this.#deps.sim.fail(violation));
  }

  /** Whether an exit is expected: it was explicitly allowed, or the disk failed or was rolled back. */
  #isExitExpected(process: NodeProcess): boolean {
    return this.#mayExit || this.isRolledBack() || this.disk.faultCount() > process.faultsBefore;
  }

  /** Handles a process exit. Unsynced writes stay in the page cache. */
  #handleExit(process: NodeProcess, reason: string): void {
    this.#deps.sim.note(this.name, `process exits: ${reason}`);
    if (!this.#isExitExpected(process)) this.#deps.sim.fail(`${this.name} exited unexpectedly: ${reason}`);
    this.#terminate();
    this.disk.kill();
    this.#deps.sim.clock.after(RESTART_MS, () => this.start());
  }

  #terminate(): void {
    const process = this.#process;
    if (process === null) return;
    this.#previousLogPosition = process.instance?.logPosition() ?? this.#previousLogPosition;
    this.#process = null;
    this.#isPaused = false;
    process.gate.kill();
    process.pipes?.close();
    this.#deps.attachment.disconnect();
    process.onExit();
  }
}
