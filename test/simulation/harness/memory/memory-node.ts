/**
 * A node in memory: the core of the product's node on a MemoryStore, called through a MemoryNetwork. Its log outlives
 * the process; timers, and answers on their way, don't.
 */
import type { Layout } from '../../../../src/common/domain/layout.ts';
import type { Epoch, NodeId } from '../../../../src/common/domain/ids.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import { buildCore, type NodeCore, type NodeCoreOptions } from '../../../../src/node/lifecycle/node-core.ts';
import { StoreOperations } from '../../../../src/storage/store-operations.ts';
import { Lifeline } from '../lifeline.ts';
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
  /** A newer layout is durable there and current. */
  readonly onLayout: (nodeId: NodeId, layout: Layout) => void;
  /** A process begins: what it does about its ring. */
  readonly onStart: (core: NodeCore) => void;
}

export interface MemoryNodeOptions extends NodeCoreOptions {
  /** Whole milliseconds that a sync takes at most. */
  readonly syncMsMax: number;
}

/** One process. */
interface Life {
  readonly lifeline: Lifeline;
  readonly store: MemoryStore;
  readonly core: NodeCore;
}

export class MemoryNode {
  readonly name: string;
  readonly #deps: MemoryNodeDeps;
  readonly #options: MemoryNodeOptions;
  readonly skew = { skewMs: 0 };
  log: MemoryLog;
  /** Null: down. */
  life: Life | null = null;
  #lives = 0;

  constructor(deps: MemoryNodeDeps, options: MemoryNodeOptions, name: string) {
    this.#deps = deps;
    this.#options = options;
    this.name = name;
    this.log = new MemoryLog(deps.sim.random.fork(name).hex(16) as NodeId);
  }

  start(): void {
    if (this.life !== null) return;
    const { sim, network, rules, onLayout, onStart } = this.#deps;
    const { ring, tuning, syncMsMax } = this.#options;
    const lifeline = new Lifeline(sim.clock);
    const clock = new ProcessClock(sim.clock, lifeline, this.skew);
    const random = sim.random.fork(`${this.name}, life ${this.#lives++}`);
    const syncs = random.fork('syncs');
    const store = new MemoryStore(this.log, clock, {
      keyBits: ring.keyBits,
      bodies: tuning.bodies,
      syncMs: () => 1 + syncs.below(syncMsMax),
    });
    const { nodeId } = store;
    const names = { name: this.name, advertise: this.name };
    const epochs = new Map<NodeId, Epoch>();
    const ignore = (): void => {};
    const core: NodeCore = buildCore(
      {
        clock,
        random,
        rules,
        store,
        mayFound: null,
        log: new SimLog(ignore, {}),
        meter: SIM_METER,
        operations: new StoreOperations(SIM_METER, clock),
        caller: network.callerOf(() => peer),
        events: {
          onLayout: (layout) => {
            core.repair.onLayout(layout);
            onLayout(nodeId, layout);
          },
          onIdentityLost: (detail) => {
            sim.fail(`${this.name} ended by itself: ${detail}`);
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
          onRecoverRefused: ignore,
        },
        onReleased: ignore,
        capacity: () => {
          throw new Error('nobody asks a simulated store how full it is');
        },
      },
      this.#options,
      names,
    );
    const peer: Peer = {
      identity: { ...names, nodeId, incarnation: store.incarnation },
      lifeline,
      handler: core.router,
      clusterId: () => store.layout()?.clusterId ?? null,
      epoch: () => core.member.driver.current()?.layout.epoch ?? 0,
      saw: (other, epoch) => {
        if (epochs.get(other.nodeId) === epoch) return;
        epochs.set(other.nodeId, epoch);
        core.member.driver.peerSeen(other, epoch);
      },
    };
    network.peers.set(this.name, peer);
    this.life = { lifeline, store, core };
    onStart(core);
    core.repair.start();
    const layout = store.layout();
    if (layout !== null) core.repair.resume(layout);
  }

  crash(): void {
    if (this.life === null) return;
    this.life.lifeline.cut();
    this.life = null;
    this.#deps.network.peers.delete(this.name);
    const random = this.#deps.sim.random.fork(`${this.name}, crash ${this.#lives}`);
    this.log.crash((unsynced) => random.below(unsynced + 1));
  }
}
