/**
 * Damages body files on any number of replicas in a cluster of one to four full nodes, while nodes crash, disks fill up
 * and a node joins. Each object has several copies, which share its file. The invariants:
 *
 * - Wrong bytes are never returned.
 * - An object whose chunks are each intact somewhere is readable before it is repaired, and then becomes intact on
 *   every replica.
 * - If a chunk is intact nowhere, the other chunks stay readable, and the object recovers when the chunk returns.
 * - Undamaged objects are unaffected, and joins, leaves and disk replacements complete with lost bodies present.
 * - After repair, a join or a disk replacement, the copies of an object share one file on each node.
 *
 * Source: protocol#corruption.
 */
import { assertDefined } from '../../../src/common/domain/assert.ts';
import { BODY_LIMITS } from '../../../src/common/domain/body-limits.ts';
import { DhtError } from '../../../src/common/domain/error-catalog.ts';
import { getNamePosition, objectKey } from '../../../src/common/domain/hasher.ts';
import { getLinkPrefix } from '../../../src/common/domain/ids.ts';
import type { ByteRange } from '../../../src/common/domain/object-operation.ts';
import { PROTOCOL_VERSIONS } from '../../../src/common/domain/protocol-versions.ts';
import { PARTITION_KEY_END, ROW_PREFIX } from '../../../src/common/domain/partition.ts';
import type { Registers, StageOutcome } from '../../../src/common/domain/register-update.ts';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { findReplicaSets } from '../../../src/cluster/ring/placement.ts';
import type { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { decidePut } from '../../support/conditional-writes.ts';
import {
  damageRecoverably,
  findBodyFiles,
  findBodyPaths,
  flipEverywhere,
  restoreBit,
  type DamageTarget,
} from './body-damage.ts';
import { createDhtInstance } from './dht-program.ts';
import type { SeedReport } from './memory/register-run.ts';
import { SimCluster } from './sim-cluster.ts';
import { HEALTHY_NETWORK, SimNetwork } from './sim-network.ts';
import type { SimNode } from './sim-node.ts';
import { between, chance, pick, type SimRandom } from './sim-random.ts';
import { Simulation } from './simulation.ts';

const KEY_BITS = 48;
const OBJECTS = 4;
const ROUNDS = 2;
const TIMEOUT_MS = 120_000;
/** Long enough for the scrub to find all damage and for repair to give up on it several times. */
const LOST_FOR_MS = 8_000;

interface StoredObject extends DamageTarget {
  /** The object and its copies. */
  readonly names: readonly string[];
  readonly bytes: Buffer;
  /** The offset of a byte that is corrupt on every replica. */
  lostAt: number | null;
  needsRebuild: boolean;
  /** A file that is restored while one of its links is being rebuilt ends up as two files. */
  readonly restoredNodes: Set<SimNode>;
}

export async function runDamageSimulation(seed: number): Promise<SeedReport> {
  const sim = new Simulation({ seed, linesMax: 0, durationMsMax: 900_000, eventsMax: 5_000_000 });
  const run = new DamageRun(sim);
  const { violations } = await sim.run(() => run.main());
  return { seed, violation: violations[0] ?? null, counts: run.counts };
}

class DamageRun {
  readonly counts: Record<string, number> = {};
  readonly #sim: Simulation;
  readonly #random: SimRandom;
  readonly #cluster: SimCluster;
  readonly #chunkBytes: number;
  readonly #objects: StoredObject[] = [];

  constructor(sim: Simulation) {
    this.#sim = sim;
    this.#random = sim.random.fork('damage');
    // Only the larger chunks have block checksums.
    this.#chunkBytes = pick(this.#random, [4096, 32_768]);
    this.#cluster = createCluster(sim, this.#chunkBytes);
  }

  async main(): Promise<void> {
    const seeds = Array.from({ length: pick(this.#random, [1, 2, 3, 3, 3, 4]) }, (_, i) => `node:${i + 1}`);
    this.#count(`clusters of ${seeds.length}`);
    for (let port = 1; port <= seeds.length; port++)
      this.#cluster.add({ host: 'node', port, seeds, bootstrapExpect: seeds.length });
    await this.#waitForQuiescence();
    for (let i = 0; i < OBJECTS; i++) this.#objects.push(await this.#store(`object ${i}`));
    await this.#waitForRepair();
    for (let round = 0; round < ROUNDS && !this.#sim.hasFailed(); round++) await this.#runRound();
    if (this.#cluster.nodes().length >= 3 && !this.#sim.hasFailed())
      await this.#changeMembers(() => this.#replaceDisk());
    if (this.#cluster.nodes().length === 4 && !this.#sim.hasFailed()) await this.#changeMembers(() => this.#leave());
    this.#cluster.stopChecks();
  }

  async #runRound(): Promise<void> {
    const random = this.#random;
    const hasJoin = this.#cluster.nodes().length < 4 && chance(random, 0.3);
    for (const object of this.#objects.slice(1)) {
      if (chance(random, 0.7)) {
        const replicas = this.#findReplicas(object);
        // A node rebuilds a file without checksums only while it is a replica.
        object.needsRebuild = damageRecoverably(random, replicas, object, !hasJoin, (kind) => this.#count(kind));
      } else this.#loseChunk(object);
    }
    if (chance(random, 0.7)) await this.#checkReads();
    if (hasJoin) this.#join();
    for (let faults = random.intBelow(4); faults > 0; faults--) await this.#interruptRepair();
    await this.#waitForQuiescence();
    if (this.#objects.some(({ lostAt }) => lostAt !== null)) await this.#sim.clock.sleep(LOST_FOR_MS);
    await this.#checkReads();
    await this.#waitForRepair();
    await this.#restoreLostChunks();
  }

  #loseChunk(object: StoredObject): void {
    this.#count('lost chunk');
    object.lostAt = this.#random.intBelow(object.size);
    flipEverywhere(this.#cluster.nodes(), object.bodyId, object.lostAt);
    for (const node of this.#cluster.nodes()) {
      node.expectLostBodies();
      // The partial file of an earlier rebuild would still have the chunk.
      for (const [path] of node.disk.files())
        if (path.includes(`/staging/${getLinkPrefix(object.bodyId)}`)) node.disk.loseFile(path);
    }
  }

  async #restoreLostChunks(): Promise<void> {
    for (const object of this.#objects) {
      // A new replica has no file of a lost body.
      const holders = this.#findReplicas(object).filter((node) => findBodyPaths(node, object.bodyId).length > 0);
      if (object.lostAt !== null) {
        const node = pick(this.#random, holders);
        restoreBit(node, object.bodyId, object.lostAt);
        object.restoredNodes.add(node);
      }
      object.lostAt = null;
      object.needsRebuild = false;
    }
    await this.#waitForRepair();
    await this.#checkReads();
  }

  /** Rebalancing with a lost body must complete, and leave the other objects fully replicated. */
  async #changeMembers(change: () => Promise<void> | void): Promise<void> {
    if (chance(this.#random, 0.5)) this.#loseChunk(assertDefined(this.#objects[1], 'an object'));
    await change();
    await this.#waitForQuiescence();
    await this.#waitForRepair();
    await this.#checkReads();
    await this.#restoreLostChunks();
  }

  async #leave(): Promise<void> {
    this.#count('leave');
    const node = pick(this.#random, this.#cluster.nodes());
    await node.instance()?.service.leave();
    if (!(await this.#sim.waitUntil(() => node.isGone() || node.instance()?.status().state === 'left', TIMEOUT_MS, 50)))
      throw new Error(`${node.name} has not left.`);
    await node.stopIfLeft();
  }

  #join(): void {
    this.#count('join');
    const seeds = this.#cluster.nodes().map(({ name }) => name);
    const node = this.#cluster.add({ host: 'node', port: seeds.length + 1, seeds, bootstrapExpect: 1 });
    if (this.#objects.some(({ lostAt }) => lostAt !== null)) node.expectLostBodies();
  }

  async #interruptRepair(): Promise<void> {
    const random = this.#random;
    const nodes = this.#cluster.nodes();
    const node = pick(random, nodes);
    const fault = pick(random, ['crash in a rebuild', 'crash in a rebuild', 'crash-all', 'disk-full']);
    this.#count(fault);
    if (fault === 'crash in a rebuild')
      node.crashAfter(pick(random, ['write', 'sync', 'rename', 'sync-directory']), 'staging', 'crash');
    if (fault === 'disk-full') node.failDisk('write', 'staging', 'ENOSPC', random.intBelow(3));
    await this.#sim.clock.sleep(between(random, 200, 2_500));
    node.disk.clearFaults();
    await this.#sim.clock.sleep(1);
    if (fault === 'crash-all') for (const other of nodes) other.crash();
    for (const other of nodes) other.start();
  }

  #replaceDisk(): void {
    this.#count('wipe');
    const nodes = this.#cluster.nodes();
    const node = pick(this.#random, nodes);
    node.wipe(nodes.filter((other) => other !== node).map(({ name }) => name));
    node.start();
  }

  async #store(name: string): Promise<StoredObject> {
    const chunkBytes = this.#chunkBytes;
    const size = chunkBytes + 1 + this.#random.intBelow(5 * chunkBytes);
    const bytes = Buffer.alloc(size, this.#random.hex(61));
    const registers = this.#pickRegisters();
    const commit = async (target: string, staged: StageOutcome): Promise<void> => {
      if (staged.kind !== 'staged') throw new Error(staged.detail);
      const change = () => decidePut({ condition: { kind: 'none' }, contentType: '', meta: [] }, null);
      const { kind } = await registers.update({
        name: target,
        opId: null,
        firstSentMs: null,
        body: staged.body,
        change,
      });
      if (kind !== 'written') throw new Error(`Writing "${target}" is ${kind}.`);
      // A slow replica would otherwise download each copy.
      await this.#sim.clock.sleep(100);
    };
    await commit(name, await registers.stage(name, Buffer.from(bytes)));
    const found = await registers.get({ name, consistency: 'linearizable', wantBody: false });
    if (found.kind !== 'found') throw new Error(`"${name}" is ${found.kind}.`);
    const source = { sourceName: name, source: found.record, bytes: null, freesSpace: false };
    const copies = Array.from(
      { length: this.#random.intBelow(4) },
      (_, i) => `${ROW_PREFIX}v${name}${PARTITION_KEY_END}${i}`,
    );
    for (const copy of copies) await commit(copy, await registers.copyBody({ ...source, name: copy }));
    const { bodyId } = found.record.body;
    return {
      names: [name, ...copies],
      bytes,
      bodyId,
      size,
      chunkBytes,
      lostAt: null,
      needsRebuild: false,
      restoredNodes: new Set(),
    };
  }

  async #checkReads(): Promise<void> {
    for (const object of this.#objects) {
      const { names, size, lostAt, chunkBytes } = object;
      const name = pick(this.#random, names);
      const failure = await this.#read(object, name, { offset: 0, length: size });
      if (lostAt === null) {
        if (failure !== null && !object.needsRebuild)
          this.#sim.fail(`"${name}" can't be read although each chunk is intact somewhere: ${failure}`);
        continue;
      }
      if (failure !== 'DHT_ERR_DATA_LOST') this.#sim.fail(`reading the lost "${name}" gave ${failure ?? 'no error'}`);
      const offset = lostAt < chunkBytes ? chunkBytes : 0;
      const rangeFailure = await this.#read(
        object,
        name,
        { offset, length: Math.min(chunkBytes, size - offset) },
        false,
      );
      if (rangeFailure !== null) this.#sim.fail(`an intact chunk of "${name}" can't be read: ${rangeFailure}`);
    }
  }

  /** Returns the error code, or null if the read succeeds. Fails the run on wrong bytes. */
  async #read({ bytes }: StoredObject, name: string, range: ByteRange, wantBody = true): Promise<string | null> {
    const found = await this.#pickRegisters().get({ name, consistency: 'linearizable', wantBody });
    if (found.kind !== 'found') return found.kind === 'absent' ? found.kind : found.code;
    const reader = found.open(range);
    let { offset } = range;
    try {
      for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) {
        if (!chunk.equals(bytes.subarray(offset, offset + chunk.length))) this.#sim.fail(`"${name}" has wrong bytes`);
        offset += chunk.length;
      }
    } catch (error) {
      if (error instanceof DhtError) return error.code;
      throw error;
    }
    return offset === range.offset + range.length ? null : 'too few bytes';
  }

  /** Waits until every object that has no lost chunk is intact, in one shared file, on each of its replicas. */
  async #waitForRepair(): Promise<void> {
    const findProblems = (): readonly string[] =>
      this.#objects
        .filter(({ lostAt }) => lostAt === null)
        .flatMap((object) => this.#findReplicas(object).flatMap((node) => describeProblem(node, object) ?? []));
    if (!(await this.#sim.waitUntil(() => this.#sim.hasFailed() || findProblems().length === 0, TIMEOUT_MS, 200)))
      this.#sim.fail(`not repaired: ${findProblems().join('; ')}`);
  }

  async #waitForQuiescence(): Promise<void> {
    await this.#sim.clock.sleep(1_000);
    if (!(await this.#sim.waitUntil(() => this.#cluster.isQuiescent(), TIMEOUT_MS, 50)))
      throw new Error(`The cluster is not quiescent: ${this.#cluster.describeInstability() ?? ''}`);
  }

  #findReplicas({ names: [name = ''] }: StoredObject): readonly SimNode[] {
    const layout = assertDefined(this.#cluster.newestLayout(), 'a layout');
    const { all } = findReplicaSets(layout, getNamePosition(name, KEY_BITS));
    return this.#cluster.nodes().filter((node) => all.some((nodeId) => nodeId === node.currentId()));
  }

  #pickRegisters(): Registers {
    return (pick(this.#random, this.#cluster.programs()).service as DhtNode).objects;
  }

  #count(event: string): void {
    this.counts[event] = (this.counts[event] ?? 0) + 1;
  }
}

function describeProblem(node: SimNode, { names, bodyId, restoredNodes }: StoredObject): string | null {
  const store = node.instance()?.store;
  const missingName = names.find((name) => {
    const key = objectKey(name, KEY_BITS);
    const storedId = store?.getSummary(key)?.bodyId ?? null;
    return storedId === null || store?.hasBody(key, storedId) !== true;
  });
  const paths = findBodyPaths(node, bodyId);
  const subject = `"${names[0] ?? ''}" on ${node.name}`;
  if (missingName !== undefined || paths.length < names.length) return `${subject} is incomplete`;
  if (!paths.every((path) => node.disk.isIntact(path))) return `${subject} is corrupt`;
  if (restoredNodes.has(node)) return null;
  return findBodyFiles(node, bodyId).length > 1 ? `the copies of ${subject} do not share a file` : null;
}

function createCluster(sim: Simulation, chunkBytes: number): SimCluster {
  const { store, keyRepair, corruptions } = NODE_TUNING;
  const startInstance = createDhtInstance({
    ring: { keyBits: KEY_BITS, replicas: 3, tokensPerNode: 2, candidatesPerToken: 2 },
    tuning: {
      ...NODE_TUNING,
      // A previous replica's unlinked file would still have a chunk that the run has destroyed everywhere else.
      bodies: { ...BODY_LIMITS, inlineBytesMax: 1024, chunkBytes, lingerMs: 50 },
      store: {
        ...store,
        segmentBytes: 2 ** 16,
        space: { ...store.space, ballastBytes: 4096, ballastChunkBytes: 1024 },
      },
      scrub: { passDurationMs: 4_000, chunkDelayMs: 1, saveIntervalMs: 1_000 },
      corruptions: { ...corruptions, delayMaxMs: 4_000 },
      keyRepair: { ...keyRepair, delayMaxMs: 4_000 },
      antiEntropy: { intervalMs: 10_000, retryMs: 500, retryMaxMs: 5_000 },
    },
    outAfterMs: 600_000,
    getVersions: () => PROTOCOL_VERSIONS,
    rules: ALL_RULES,
  });
  const network = new SimNetwork({ clock: sim.clock, random: sim.random.fork('network') }, HEALTHY_NETWORK);
  const diskLatencies = { syncLatency: { minMs: 0.2, maxMs: 3 }, otherLatency: { minMs: 0, maxMs: 0.5 } };
  return new SimCluster({ sim, network, startInstance }, { disk: { capacityBytes: 2 ** 30, ...diskLatencies } });
}
