/**
 * Disaster recovery scenario. Enough machines are lost during writes that quorum is permanently gone. The operator
 * follows docs/operations/recovery.md: wait, do a dry run, accept the data loss, and add a node. One lost machine may
 * return later with its disk.
 *
 * The scenario checks the documented guarantees. The dry run changes nothing. After recovery, each key reads as the
 * newest version on any survivor. An acknowledged write survives if a majority of its replicas survived. The survivors
 * record the recovery, converge on one layout, and accept joins and writes. A returning machine rejoins without
 * resurrecting old data. A coded value with fewer than k surviving shards keeps its record and those shards.
 *
 * It runs after all other checks, because histories that span a recovery are not linearizable.
 */
import { hash } from 'node:crypto';
import { compareBallots } from '../../../src/common/domain/registers/ballot.ts';
import { getOperationPrefix, type BodyId, type NodeId, type OpId } from '../../../src/common/domain/ids.ts';
import type { Layout } from '../../../src/common/domain/cluster/layout.ts';
import type { ObjectKey } from '../../../src/common/domain/cluster/ring-position.ts';
import type { RecoverOutcome } from '../../../src/node/status/node-service.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { getNamePosition, objectKey } from '../../../src/common/domain/cluster/hasher.ts';
import { getAllReplicaSets, findReplicaSets } from '../../../src/cluster/ring/placement.ts';
import { checkDurability } from './checkers/durability.ts';
import { generateBody } from './client-body.ts';
import type { Disaster } from './fault-plan.ts';
import type { History } from './history.ts';
import type { SimCluster } from './sim-cluster.ts';
import { SEGMENT_SUFFIX } from './sim-disk.ts';
import type { SimNode } from './sim-node.ts';
import { pick } from './sim-random.ts';
import type { Simulation } from './simulation.ts';
import { getWriteId, type Workload } from './workload.ts';
import { peek } from '../../support/peek.ts';

export interface DisasterDeps {
  readonly sim: Simulation;
  readonly random: Random;
  readonly cluster: SimCluster;
  readonly history: History;
  readonly workload: Workload;
  readonly names: readonly string[];
  readonly addNode: () => void;
}

/** The documented wait after the last failure. */
const FAILURE_WAIT_MS = 15_000;
/** Virtual milliseconds between the operator's attempts. */
const RETRY_INTERVAL_MS = 5_000;
const RECOVERY_TIMEOUT_MS = 120_000;
const QUIESCE_TIMEOUT_MS = 120_000;
const START_TIMEOUT_MS = 30_000;

/** The newest value of a key on the surviving nodes. `isCertain` is false if its data may be unreadable. */
interface SurvivingValue {
  readonly writeId: string | null;
  readonly isCertain: boolean;
  /** Set if the body has fewer than k shards. */
  readonly remains?: { readonly key: ObjectKey; readonly bodyId: BodyId; readonly shards: ReadonlySet<number> };
}

export class DisasterRun {
  readonly #deps: DisasterDeps;
  /** ID of the last write to each key. The outcome of that write may be unknown. */
  readonly #lastWriteIds = new Map<string, string>();

  constructor(deps: DisasterDeps) {
    this.#deps = deps;
  }

  /** Returns false if the cluster is too small for the scenario. */
  async run(disaster: Disaster): Promise<boolean> {
    const { sim, cluster, names } = this.#deps;
    const layoutBeforeLoss = cluster.newestLayout();
    const lost = layoutBeforeLoss === null ? [] : selectNodesToLose(layoutBeforeLoss, cluster.nodes(), disaster.first);
    if (layoutBeforeLoss === null || lost.length === 0) return false;
    const survivors = cluster.nodes().filter((node) => !lost.includes(node));
    const survivorIds = new Set(survivors.flatMap((node) => node.currentId() ?? []));
    // These small values would replace every coded one.
    const overwritten = names.filter((_, i) => layoutBeforeLoss.code === undefined || i % 2 === 0);
    for (const name of overwritten) void this.#write(name, pick(this.#deps.random, survivors));
    await sim.clock.sleep(disaster.failureDelayMs);
    for (const [i, node] of lost.entries()) {
      if (i === 0 && disaster.hasReturningNode) node.crash();
      else node.destroyPermanently();
    }
    const recoveryNode = survivors[disaster.survivorIndex % survivors.length] as SimNode;
    // A node with a corrupt log correctly fails to start here, because the cluster may need its data.
    if (disaster.isSurvivorRestarted && !recoveryNode.disk.hasCorruptFile(SEGMENT_SUFFIX))
      await this.#restart(recoveryNode);
    await sim.clock.sleep(FAILURE_WAIT_MS);
    const epoch = recoveryNode.instance()?.layout()?.epoch;
    if (
      !(await this.#recoverUntil(
        recoveryNode,
        false,
        (outcome) => outcome.kind === 'failed' && outcome.detail.includes('Members to remove permanently'),
      ))
    )
      return true;
    if (recoveryNode.instance()?.layout()?.epoch !== epoch) sim.fail('a recovery dry run changed the layout');
    const survivingValues = new Map<string, SurvivingValue>();
    for (const name of names)
      survivingValues.set(name, await this.#findSurvivingValue(name, layoutBeforeLoss, survivors));
    // A large cluster may already have removed some of the lost nodes automatically.
    const members = new Set(
      recoveryNode
        .instance()
        ?.layout()
        ?.members.map(({ name }) => name),
    );
    if (!(await this.#recoverUntil(recoveryNode, true, (outcome) => outcome.kind === 'recovered'))) return true;
    await this.#verifyReads('immediately', survivingValues, layoutBeforeLoss, survivorIds);
    this.#checkRecoveryRecord(
      survivors,
      lost.filter(({ name }) => members.has(name)),
    );
    for (const node of lost) node.start();
    await this.#waitForQuiescence('after a recovery');
    this.#deps.addNode();
    await this.#waitForQuiescence('with a new node after a recovery');
    if (sim.hasFailed()) return true;
    for (const [name, value] of survivingValues) await this.#verifyRemains(name, value);
    await this.#verifyReads('in steady state', survivingValues, layoutBeforeLoss, survivorIds);
    for (const name of names) {
      if (!(await this.#deps.workload.putSmall('checker', name, this.#deps.random)))
        sim.fail(`"${name}" can't be written after a recovery`);
    }
    return true;
  }

  /** Sends one put without retrying, so its outcome may stay unknown. */
  async #write(name: string, node: SimNode): Promise<void> {
    const { history, random } = this.#deps;
    const gateway = node.gateway();
    if (gateway === null) return;
    const opId = random.hex(16) as OpId;
    const writeId = getOperationPrefix(opId);
    const body = generateBody(writeId, 100);
    history.recordDigest(writeId, hash('sha256', body));
    this.#lastWriteIds.set(name, writeId);
    const condition = { kind: 'none' } as const;
    const entryId = history.invoke('last client', name, { kind: 'put', writeId, condition });
    const outcome = await gateway.objects.put({
      name,
      contentType: 'text/plain',
      meta: [],
      condition,
      opId,
      body: Buffer.from(body),
    });
    if (outcome.kind === 'stored') history.recordResult(entryId, { kind: 'stored', isCreated: outcome.isCreated });
  }

  async #restart(node: SimNode): Promise<void> {
    node.crash();
    node.start();
    await this.#deps.sim.waitUntil(() => node.instance() !== null, START_TIMEOUT_MS, 50);
  }

  /** Repeats `dht recover` until it returns the expected outcome. */
  async #recoverUntil(
    node: SimNode,
    acceptDataLoss: boolean,
    isExpected: (outcome: RecoverOutcome) => boolean,
  ): Promise<boolean> {
    const { sim } = this.#deps;
    const endMs = sim.clock.nowMs() + RECOVERY_TIMEOUT_MS;
    for (;;) {
      const outcome = await node.instance()?.service.recover(acceptDataLoss, acceptDataLoss);
      const formatted = outcome?.kind === 'failed' ? outcome.detail : String(outcome?.kind);
      sim.note('operator', `dht recover${acceptDataLoss ? ' --accept-data-loss' : ''} at ${node.name}: ${formatted}`);
      if (outcome !== undefined && isExpected(outcome)) return true;
      if (sim.clock.nowMs() >= endMs) {
        sim.fail(`the survivors can't be recovered within ${RECOVERY_TIMEOUT_MS} ms: ${formatted}`);
        return false;
      }
      await sim.clock.sleep(RETRY_INTERVAL_MS);
    }
  }

  /** Returns the newest record on the key's surviving replicas, or on any survivor if no replica survived. */
  async #findSurvivingValue(name: string, layout: Layout, survivors: readonly SimNode[]): Promise<SurvivingValue> {
    const key = objectKey(name, layout.keyBits);
    const replicas = findReplicaSets(layout, getNamePosition(name, layout.keyBits)).all;
    const isReplica = (node: SimNode): boolean => replicas.some((nodeId) => nodeId === node.currentId());
    const sourceNodes = survivors.some(isReplica) ? survivors.filter(isReplica) : survivors;
    const candidates = sourceNodes.flatMap((node) => {
      const store = node.instance()?.store;
      const summary = peek(store)?.getSummary(key) ?? null;
      return store === undefined || summary === null || summary.kind === 'none' ? [] : [{ node, store, summary }];
    });
    const newest = candidates.reduce<(typeof candidates)[number] | null>(
      (a, b) => (a === null || compareBallots(b.summary.accepted, a.summary.accepted) > 0 ? b : a),
      null,
    );
    if (newest === null) return { writeId: null, isCertain: true };
    const { node, store, summary } = newest;
    const record = (await store.registers.load(key, summary))?.record;
    const { bodyId, dataShards } = summary;
    const shards = sourceNodes.flatMap((source) => (bodyId && source.findShard(bodyId, key)?.index) ?? []);
    const writeId = record?.kind === 'object' ? getWriteId(record) : null;
    if (bodyId !== null && dataShards > 1 && new Set(shards).size < dataShards)
      return { writeId, isCertain: false, remains: { key, bodyId, shards: new Set(shards) } };
    return { writeId, isCertain: bodyId === null || !node.mayHaveLostBody(bodyId) };
  }

  /** The record must stay, so that the loss is reported, and so must the shards, which a lost disk could complete. */
  async #verifyRemains(name: string, { writeId, remains }: SurvivingValue): Promise<void> {
    const { sim, cluster, random } = this.#deps;
    if (remains === undefined) return;
    const request = { name, wantBody: false } as const;
    const outcome = await pick(random, cluster.gateways()).objects.get(request);
    const foundId = outcome.kind === 'found' ? getWriteId(outcome.record) : outcome.kind;
    if (foundId === this.#lastWriteIds.get(name)) return;
    if (foundId !== writeId) sim.fail(`"${name}" lost the record of its unreadable body in a recovery: ${foundId}`);
    const present = cluster.nodes().map((node) => node.findShard(remains.bodyId, remains.key)?.index);
    for (const index of remains.shards)
      if (!present.includes(index)) sim.fail(`shard ${index} of "${name}" was deleted in a recovery`);
  }

  async #verifyReads(
    phase: string,
    survivingValues: ReadonlyMap<string, SurvivingValue>,
    layoutBeforeLoss: Layout,
    survivorIds: ReadonlySet<NodeId>,
  ): Promise<void> {
    const { sim, history, workload, random } = this.#deps;
    for (const [name, { writeId: survivingWriteId, isCertain }] of survivingValues) {
      if (!isCertain) continue;
      const writeId = await workload.get('checker', name, random, 'whole');
      const formatWriteId = (value: string | null): string => (value === null ? 'nothing' : value.slice(0, 8));
      if (writeId === undefined) sim.fail(`"${name}" can't be read ${phase} after a recovery`);
      else if (writeId !== survivingWriteId && writeId !== this.#lastWriteIds.get(name))
        sim.fail(
          `"${name}" holds ${formatWriteId(writeId)} ${phase} after a recovery, ` +
            `a survivor held ${formatWriteId(survivingWriteId)}`,
        );
      const { old: replicaSet } = findReplicaSets(layoutBeforeLoss, getNamePosition(name, layoutBeforeLoss.keyBits));
      if (writeId === undefined || !isMajority(replicaSet, survivorIds)) continue;
      const violation = checkDurability(name, history.entries(), writeId);
      if (violation !== null) sim.fail(`${violation}, though a majority of its replicas survived`);
    }
  }

  #checkRecoveryRecord(survivors: readonly SimNode[], lost: readonly SimNode[]): void {
    const expected = lost
      .map(({ name }) => name)
      .sort()
      .join(', ');
    for (const node of survivors) {
      const reported = [...(node.instance()?.service.ring().recoveries.at(-1)?.lost ?? [])].sort().join(', ');
      if (reported !== expected)
        this.#deps.sim.fail(`${node.name} reports lost nodes ${reported || 'none'}, expected ${expected}`);
    }
  }

  async #waitForQuiescence(phase: string): Promise<void> {
    const { sim, cluster } = this.#deps;
    if (await sim.waitUntil(() => sim.hasFailed() || cluster.isQuiescent(), QUIESCE_TIMEOUT_MS, 50)) return;
    sim.fail(`not quiescent ${phase} within ${QUIESCE_TIMEOUT_MS} ms: ${cluster.describeInstability() ?? ''}`);
  }
}

const isMajority = (ids: readonly NodeId[], available: ReadonlySet<NodeId>): boolean =>
  2 * ids.filter((id) => available.has(id)).length > ids.length;

/** Selects consecutive nodes from index `first` until losing them breaks a quorum. At least one node survives. */
function selectNodesToLose(layout: Layout, nodes: readonly SimNode[], first: number): readonly SimNode[] {
  const lost: SimNode[] = [];
  while (lost.length < nodes.length - 1) {
    lost.push(nodes[(first + lost.length) % nodes.length] as SimNode);
    const remaining = new Set(nodes.flatMap((node) => (lost.includes(node) ? [] : (node.currentId() ?? []))));
    if (
      !isMajority(layout.voters, remaining) ||
      getAllReplicaSets(layout).some(({ old: replicaSet }) => !isMajority(replicaSet, remaining))
    )
      return lost;
  }
  return [];
}
