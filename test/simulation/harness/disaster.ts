/**
 * A disaster at the end of a run: in the middle of writes so many machines are gone at once that no vote can help any
 * more. The operator does what docs/operations/recovery.md says: waits, asks what a recovery would
 * cost, accepts it, and starts a
 * new node. One of the machines may turn up later, with its disk.
 *
 * What that page promises is checked:
 * - a question changes nothing;
 * - from the recovery on each name reads as the newest version that a survivor holds;
 * - where a majority of a name's replicas survived, every acknowledged write did;
 * - the survivors say for good what happened, come to rest in one ring, take new nodes in and take writes;
 * - a machine that turns up joins again and brings nothing old back.
 * Comes after all other checks: histories across it aren't linearizable, which is its very meaning.
 */
import { hash } from 'node:crypto';
import { compareBallots } from '../../../src/common/domain/ballot.ts';
import { operationOf, type NodeId, type OpId } from '../../../src/common/domain/ids.ts';
import type { Layout } from '../../../src/common/domain/layout.ts';
import type { RecoverOutcome } from '../../../src/node/status/node-service.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { hasher, objectKey } from '../../../src/common/domain/hasher.ts';
import { allReplicaSets, replicaSets } from '../../../src/cluster/ring/placement.ts';
import { checkDurability } from './checkers/durability.ts';
import { bodyOf } from './client-body.ts';
import type { Disaster } from './fault-plan.ts';
import type { History } from './history.ts';
import type { SimCluster } from './sim-cluster.ts';
import { SEGMENT_SUFFIX } from './sim-disk.ts';
import type { SimNode } from './sim-node.ts';
import { pick } from './sim-random.ts';
import type { Simulation } from './simulation.ts';
import { tagOf, type Workload } from './workload.ts';

export interface DisasterDeps {
  readonly sim: Simulation;
  readonly random: Random;
  readonly cluster: SimCluster;
  readonly history: History;
  readonly workload: Workload;
  readonly names: readonly string[];
  readonly addNode: () => void;
}

/** "Wait a quarter of a minute after the last failure." */
const CERTAIN_MS = 15_000;
/** Virtual milliseconds between two questions of the operator, and until a recovery has to be possible. */
const ASK_AGAIN_MS = 5_000;
const RECOVERY_MS_MAX = 120_000;
const REST_MS_MAX = 120_000;
const START_MS_MAX = 30_000;

/** What a survivor holds of a name; `tag` as in histories. */
interface Held {
  readonly tag: string | null;
  readonly isCertain: boolean;
}

export class DisasterRun {
  readonly #deps: DisasterDeps;
  /** The last write to each name, which nobody may know the end of. */
  readonly #lastTag = new Map<string, string>();

  constructor(deps: DisasterDeps) {
    this.#deps = deps;
  }

  /** False: the ring is too small. */
  async run(disaster: Disaster): Promise<boolean> {
    const { sim, cluster, names } = this.#deps;
    const before = cluster.newestLayout();
    const lost = before === null ? [] : helplessWithout(before, cluster.nodes(), disaster.first);
    if (before === null || lost.length === 0) return false;
    const survivors = cluster.nodes().filter((node) => !lost.includes(node));
    const survivorIds = new Set(survivors.flatMap((node) => node.knownId() ?? []));
    for (const name of names) void this.#write(name, pick(this.#deps.random, survivors));
    await sim.clock.sleep(disaster.writesMs);
    for (const [i, node] of lost.entries()) {
      if (i === 0 && disaster.doesOneReturn) node.crash();
      else node.lose();
    }
    const asked = survivors[disaster.asked % survivors.length] as SimNode;
    // One that can't read its own log back is right not to start: with so many gone the ring may need what it has.
    if (disaster.isSurvivorRestarted && !asked.disk.holdsCorruption(SEGMENT_SUFFIX)) await this.#restart(asked);
    await sim.clock.sleep(CERTAIN_MS);
    const epoch = asked.program()?.layout()?.epoch;
    if (
      !(await this.#ask(
        asked,
        false,
        (outcome) => outcome.kind === 'failed' && outcome.detail.includes('Given up for good'),
      ))
    )
      return true;
    if (asked.program()?.layout()?.epoch !== epoch)
      sim.fail('a question what a recovery would cost has changed the layout');
    const held = new Map<string, Held>();
    for (const name of names) held.set(name, await this.#heldOf(name, before, survivors));
    // A large ring may have taken some of them out by itself meanwhile.
    const members = new Set(
      asked
        .program()
        ?.layout()
        ?.members.map(({ name }) => name),
    );
    if (!(await this.#ask(asked, true, (outcome) => outcome.kind === 'recovered'))) return true;
    await this.#read('at once', held, before, survivorIds);
    this.#checkRecord(
      survivors,
      lost.filter(({ name }) => members.has(name)),
    );
    for (const node of lost) node.start();
    await this.#rest('after a recovery');
    this.#deps.addNode();
    await this.#rest('with a new node after a recovery');
    if (sim.hasFailed()) return true;
    await this.#read('at rest', held, before, survivorIds);
    for (const name of names) {
      if (!(await this.#deps.workload.putSome('checker', name, this.#deps.random)))
        sim.fail(`"${name}" can't be written after a recovery`);
    }
    return true;
  }

  /** One put, without a second try: its client may never know how it ended. */
  async #write(name: string, through: SimNode): Promise<void> {
    const { history, random } = this.#deps;
    const gateway = through.gateway();
    if (gateway === null) return;
    const opId = random.hex(16) as OpId;
    const tag = operationOf(opId);
    const body = bodyOf(tag, 100);
    history.rememberDigest(tag, hash('sha256', body));
    this.#lastTag.set(name, tag);
    const condition = { kind: 'none' } as const;
    const number = history.invoke('last client', name, { kind: 'put', tag, condition });
    const outcome = await gateway.objects.put({
      name,
      contentType: 'text/plain',
      meta: [],
      condition,
      opId,
      body: Buffer.from(body),
    });
    if (outcome.kind === 'stored') history.returned(number, { kind: 'stored', isCreated: outcome.isCreated });
  }

  async #restart(node: SimNode): Promise<void> {
    node.crash();
    node.start();
    await this.#deps.sim.waitUntil(() => node.program() !== null, START_MS_MAX, 50);
  }

  /** The operator asks until the answer is the wanted one. */
  async #ask(node: SimNode, acceptDataLoss: boolean, isWanted: (outcome: RecoverOutcome) => boolean): Promise<boolean> {
    const { sim } = this.#deps;
    const endMs = sim.clock.nowMs() + RECOVERY_MS_MAX;
    for (;;) {
      const outcome = await node.program()?.service.recover(acceptDataLoss);
      const text = outcome?.kind === 'failed' ? outcome.detail : String(outcome?.kind);
      sim.note('operator', `dht recover${acceptDataLoss ? ' --accept-data-loss' : ''} at ${node.name}: ${text}`);
      if (outcome !== undefined && isWanted(outcome)) return true;
      if (sim.clock.nowMs() >= endMs) {
        sim.fail(`the survivors can't be recovered within ${RECOVERY_MS_MAX} ms: ${text}`);
        return false;
      }
      await sim.clock.sleep(ASK_AGAIN_MS);
    }
  }

  /** The newest record of the name on its replicas that are left; where none is, on any survivor. */
  async #heldOf(name: string, layout: Layout, survivors: readonly SimNode[]): Promise<Held> {
    const key = objectKey(name, layout.keyBits);
    const replicas = replicaSets(layout, hasher(name, layout.keyBits)).all;
    const isReplica = (node: SimNode): boolean => replicas.some((nodeId) => nodeId === node.knownId());
    const holders = survivors.some(isReplica) ? survivors.filter(isReplica) : survivors;
    const copies = holders.flatMap((node) => {
      const store = node.program()?.store;
      const head = store?.head(key) ?? null;
      return store === undefined || head === null || head.kind === 'none' ? [] : [{ node, store, head }];
    });
    const newest = copies.reduce<(typeof copies)[number] | null>(
      (a, b) => (a === null || compareBallots(b.head.accepted, a.head.accepted) > 0 ? b : a),
      null,
    );
    if (newest === null) return { tag: null, isCertain: true };
    const { node, store, head } = newest;
    const record = (await store.load(key, head))?.record;
    return {
      tag: record?.kind === 'object' ? tagOf(record) : null,
      isCertain: head.bodyId === null || !node.mayHaveLost(head.bodyId),
    };
  }

  async #read(
    when: string,
    held: ReadonlyMap<string, Held>,
    before: Layout,
    survivorIds: ReadonlySet<NodeId>,
  ): Promise<void> {
    const { sim, history, workload, random } = this.#deps;
    for (const [name, { tag: heldTag, isCertain }] of held) {
      if (!isCertain) continue;
      const tag = await workload.get('checker', name, random, 'whole');
      const text = (value: string | null): string => (value === null ? 'nothing' : value.slice(0, 8));
      if (tag === undefined) sim.fail(`"${name}" can't be read ${when} after a recovery`);
      else if (tag !== heldTag && tag !== this.#lastTag.get(name))
        sim.fail(`"${name}" holds ${text(tag)} ${when} after a recovery, a survivor held ${text(heldTag)}`);
      const { old } = replicaSets(before, hasher(name, before.keyBits));
      if (tag === undefined || !isMajority(old, survivorIds)) continue;
      const wrong = checkDurability(name, history.entries(), tag);
      if (wrong !== null) sim.fail(`${wrong}, though a majority of its replicas survived`);
    }
  }

  #checkRecord(survivors: readonly SimNode[], lost: readonly SimNode[]): void {
    const expected = lost
      .map(({ name }) => name)
      .sort()
      .join(', ');
    for (const node of survivors) {
      const given = [...(node.program()?.service.ring().recoveries.at(-1)?.lost ?? [])].sort().join(', ');
      if (given !== expected)
        this.#deps.sim.fail(`${node.name} shows that ${given || 'nobody'} was given up, it was ${expected}`);
    }
  }

  async #rest(what: string): Promise<void> {
    const { sim, cluster } = this.#deps;
    if (await sim.waitUntil(() => sim.hasFailed() || cluster.isQuiet(), REST_MS_MAX, 50)) return;
    sim.fail(`no rest ${what} within ${REST_MS_MAX} ms: ${cluster.unrest() ?? ''}`);
  }
}

const isMajority = (ids: readonly NodeId[], of: ReadonlySet<NodeId>): boolean =>
  2 * ids.filter((id) => of.has(id)).length > ids.length;

/** So many nodes, from `first` on, that the others can't decide something any more; at least one is left. */
function helplessWithout(layout: Layout, nodes: readonly SimNode[], first: number): readonly SimNode[] {
  const lost: SimNode[] = [];
  while (lost.length < nodes.length - 1) {
    lost.push(nodes[(first + lost.length) % nodes.length] as SimNode);
    const left = new Set(nodes.flatMap((node) => (lost.includes(node) ? [] : (node.knownId() ?? []))));
    if (!isMajority(layout.voters, left) || allReplicaSets(layout).some(({ old }) => !isMajority(old, left)))
      return lost;
  }
  return [];
}
