/**
 * A simulated cluster for the Chord acceptance tests, running on virtual time. In the Chord API, `files` are the
 * objects that a node owns, and `backUpFiles` are the objects that it replicates for other owners.
 */
import { PROTOCOL_VERSIONS } from '../../../src/common/domain/cluster/protocol-versions.ts';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { createDhtInstance } from '../../simulation/harness/dht-program.ts';
import { SimCluster } from '../../simulation/harness/sim-cluster.ts';
import { HEALTHY_NETWORK, SimNetwork } from '../../simulation/harness/sim-network.ts';
import type { SimNode } from '../../simulation/harness/sim-node.ts';
import type { Simulation } from '../../simulation/harness/simulation.ts';
import type { ExerciseRing, ChordNodeState } from './exercise-ring.ts';
import { KEY_BITS } from './exercise-ring.ts';
import { buildPut } from '../../support/builders.ts';

export class SimulatedRing implements ExerciseRing {
  readonly names = Array.from({ length: 12 }, (_, i) => `localhost:${7400 + i}`);
  readonly #sim: Simulation;
  readonly #cluster: SimCluster;
  readonly #nodes = new Map<string, SimNode>();

  constructor(sim: Simulation) {
    this.#sim = sim;
    const network = new SimNetwork({ clock: sim.clock, random: sim.random.fork('network') }, HEALTHY_NETWORK);
    const startInstance = createDhtInstance({
      ring: { keyBits: KEY_BITS, replicas: 3, tokensPerNode: 1, candidatesPerToken: 1 },
      tuning: { ...NODE_TUNING, store: { ...NODE_TUNING.store, segmentBytes: 2 ** 20 } },
      outAfterMs: 600_000,
      getVersions: () => PROTOCOL_VERSIONS,
      rules: ALL_RULES,
    });
    this.#cluster = new SimCluster(
      { sim, network, startInstance },
      { disk: { capacityBytes: 2 ** 30, syncLatency: { minMs: 0.2, maxMs: 2 }, otherLatency: { minMs: 0, maxMs: 0 } } },
    );
  }

  async start(name: string, seed: string | null): Promise<void> {
    const node = this.#cluster.add({
      host: 'localhost',
      port: Number(name.split(':')[1]),
      seeds: seed === null ? [] : [seed],
      bootstrapExpect: 1,
    });
    this.#nodes.set(name, node);
    if (!(await this.#sim.waitUntil(() => node.instance() !== null, 1000, 10)))
      throw new Error(`${name} did not start`);
  }

  async getState(name: string): Promise<ChordNodeState> {
    const { service } = this.#getInstance(name);
    const { files, backUpFiles } = await service.files(null, 1000);
    return { ...service.view(), files, backUpFiles };
  }

  async put(gateway: string, file: string, body: Buffer): Promise<void> {
    const { objects } = this.#getInstance(gateway);
    const outcome = await objects.put(buildPut(file, body, { contentType: 'text/plain' }));
    if (outcome.kind !== 'stored') throw new Error(`put ${file} through ${gateway}: ${JSON.stringify(outcome)}`);
  }

  async get(gateway: string, file: string): Promise<Buffer | null> {
    const { objects } = this.#getInstance(gateway);
    const outcome = await objects.get({ name: file, wantBody: true });
    if (outcome.kind === 'unavailable') throw new Error(`get ${file} through ${gateway}: ${outcome.detail}`);
    return outcome.kind === 'found' ? outcome.body : null;
  }

  async leave(name: string): Promise<void> {
    const outcome = await this.#getInstance(name).service.leave();
    if (outcome.kind !== 'leaving') throw new Error(`${name} cannot leave: ${outcome.detail}`);
  }

  async kill(name: string): Promise<void> {
    this.#nodes.get(name)?.crash();
    await Promise.resolve();
  }

  hasExited(name: string): boolean {
    const node = this.#nodes.get(name);
    return node !== undefined && node.isGone() && !node.isUp();
  }

  async waitFor(timeoutMs: number, findProblem: () => Promise<string | null>): Promise<void> {
    const endMs = this.#sim.clock.nowMs() + timeoutMs;
    for (;;) {
      const problem = await findProblem();
      if (problem === null) return;
      if (this.#sim.clock.nowMs() > endMs) throw new Error(`${problem} (after ${timeoutMs} ms)`);
      await this.#sim.clock.sleep(20);
    }
  }

  #getInstance(name: string): NonNullable<ReturnType<SimNode['instance']>> {
    const program = this.#nodes.get(name)?.instance() ?? null;
    if (program === null) throw new Error(`${name} is not running`);
    return program;
  }
}
