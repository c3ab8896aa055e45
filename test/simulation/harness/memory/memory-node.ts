/**
 * Runs the production node core on a MemoryStore and a MemoryNetwork. The log survives a crash; timers and in-flight
 * replies do not.
 */
import type { Layout } from '../../../../src/common/domain/layout.ts';
import type { Epoch, NodeId } from '../../../../src/common/domain/ids.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import { buildCore, type NodeCore, type NodeCoreOptions } from '../../../../src/node/lifecycle/node-core.ts';
import { StoreOperationMetrics } from '../../../../src/storage/store-operations.ts';
import { ProcessGate } from '../process-gate.ts';
import { ProcessClock } from '../process-clock.ts';
import { SimLog } from '../sim-log.ts';
import { SIM_METER } from '../sim-meter.ts';
import type { Simulation } from '../simulation.ts';
import type { MemoryNetwork, Peer } from './memory-network.ts';
import { MemoryLog, MemoryStore } from './memory-store.ts';

export interface MemoryNodeDeps {
  readonly sim: Simulation;
  readonly network: MemoryNetwork;
  readonly rules: Rules;
  /** Called when a newer layout is durable and active. */
  readonly onLayout: (nodeId: NodeId, layout: Layout) => void;
  /** Called on process start to join or confirm membership. */
  readonly onStart: (core: NodeCore) => void;
}

export interface MemoryNodeOptions extends NodeCoreOptions {
  /** Maximum sync latency, in whole milliseconds. */
  readonly syncMsMax: number;
}

interface NodeProcess {
  readonly gate: ProcessGate;
  readonly store: MemoryStore;
  readonly core: NodeCore;
}

export class MemoryNode {
  readonly name: string;
  readonly #deps: MemoryNodeDeps;
  readonly #options: MemoryNodeOptions;
  readonly skew = { skewMs: 0 };
  log: MemoryLog;
  /** Null while the node is down. */
  process: NodeProcess | null = null;
  #startCount = 0;

  constructor(deps: MemoryNodeDeps, options: MemoryNodeOptions, name: string) {
    this.#deps = deps;
    this.#options = options;
    this.name = name;
    this.log = new MemoryLog(deps.sim.random.fork(name).hex(16) as NodeId);
  }

  start(): void {
    if (this.process !== null) return;
    const { sim, network, rules, onLayout, onStart } = this.#deps;
    const { ring, tuning, syncMsMax } = this.#options;
    const gate = new ProcessGate(sim.clock);
    const clock = new ProcessClock(sim.clock, gate, this.skew);
    const random = sim.random.fork(`${this.name}, life ${this.#startCount++}`);
    const syncRandom = random.fork('syncs');
    const store = new MemoryStore(this.log, clock, {
      keyBits: ring.keyBits,
      bodies: tuning.bodies,
      rules,
      syncMs: () => 1 + syncRandom.intBelow(syncMsMax),
    });
    const { nodeId } = store;
    const names = { name: this.name, advertise: this.name };
    const peerEpochs = new Map<NodeId, Epoch>();
    const ignore = (): void => {};
    const core: NodeCore = buildCore(
      {
        clock,
        random,
        rules,
        store,
        authorizeBootstrap: null,
        listPeers: () => ({ kind: 'peers-reply', addresses: [] }),
        getSystemRecords: () => ({
          isRestorePending: () => false,
          handle: () => Promise.reject(new Error('in-memory nodes keep no copy of the system records')),
        }),
        log: new SimLog(ignore, {}),
        meter: SIM_METER,
        operations: new StoreOperationMetrics(SIM_METER, clock),
        caller: network.createCaller(() => peer),
        events: {
          onLayout: (layout) => {
            core.repair.onLayout(layout);
            onLayout(nodeId, layout);
          },
          onIdentityLost: (detail) => {
            sim.fail(`${this.name} exited unexpectedly: ${detail}`);
          },
          onDiskFailed: (error) => {
            sim.fail(`the disk of ${this.name} failed: ${String(error)}`);
          },
          onView: ignore,
          onJoinAttempted: ignore,
          onJoined: ignore,
          onJoinFailed: ignore,
          onLeft: ignore,
          onRecovered: ignore,
          onRecoveryRejected: ignore,
        },
        onCleanupDone: ignore,
        health: {
          report: () => Promise.reject(new Error('no status reports')),
          listLost: () => [],
          collect: () => Promise.resolve([]),
        },
        capacity: () => {
          throw new Error('the simulated store does not report capacity');
        },
      },
      this.#options,
      names,
    );
    const peer: Peer = {
      identity: { ...names, nodeId, bootCount: store.bootCount },
      gate,
      handler: core.router,
      clusterId: () => store.layout()?.clusterId ?? null,
      epoch: () => core.member.driver.current()?.layout.epoch ?? 0,
      onPeerSeen: (other, epoch) => {
        if (peerEpochs.get(other.nodeId) === epoch) return;
        peerEpochs.set(other.nodeId, epoch);
        core.member.driver.onPeerSeen(other, epoch);
      },
    };
    network.peers.set(this.name, peer);
    this.process = { gate, store, core };
    onStart(core);
    core.repair.start();
    core.clockMonitor.start();
    const layout = store.layout();
    if (layout !== null) core.repair.resume(layout);
  }

  crash(): void {
    if (this.process === null) return;
    this.process.gate.kill();
    this.process = null;
    this.#deps.network.peers.delete(this.name);
    const random = this.#deps.sim.random.fork(`${this.name}, crash ${this.#startCount}`);
    this.log.crash((unsynced) => random.intBelow(unsynced + 1));
  }
}
