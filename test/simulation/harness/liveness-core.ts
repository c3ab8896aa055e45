/**
 * Liveness mode: after the fault phase, only a subset of the nodes (the "core") is healed. The core contains a majority
 * of the layout voters, and the other nodes stay faulty. Within a bounded virtual time, every key that has a quorum
 * inside the core must be readable and writable. If at most one member is outside the core, a new node must also be
 * able to join.
 *
 * Healing every node would hide bugs that need a permanently missing node, such as a rebalance that waits forever for a
 * joining node or a quorum counted over the wrong set. Source: [VOPR] "Liveness"; protocol#tests.
 */
import type { NodeId } from '../../../src/common/domain/ids.ts';
import type { Layout } from '../../../src/common/domain/cluster/layout.ts';
import { getNamePosition, objectKey } from '../../../src/common/domain/cluster/hasher.ts';
import { getAllReplicaSets, findReplicaSets, type ReplicaSets } from '../../../src/cluster/ring/placement.ts';
import type { PermanentFault, LivenessPlan } from './fault-plan.ts';
import type { SimCluster } from './sim-cluster.ts';
import type { SimNetwork } from './sim-network.ts';
import type { SimNode } from './sim-node.ts';
import type { Simulation } from './simulation.ts';

export interface CoreDeps {
  readonly sim: Simulation;
  readonly cluster: SimCluster;
  readonly network: SimNetwork;
}

const isMajority = (count: number, total: number): boolean => 2 * count > total;

export class LivenessCore {
  readonly #deps: CoreDeps;
  readonly #coreNodes: Set<SimNode>;
  readonly #faultyNodes: readonly (readonly [SimNode, PermanentFault])[];

  private constructor(
    deps: CoreDeps,
    nodes: readonly SimNode[],
    faultyNodes: readonly (readonly [SimNode, PermanentFault])[],
  ) {
    this.#deps = deps;
    this.#coreNodes = new Set(nodes);
    this.#faultyNodes = faultyNodes;
  }

  /** Selects the nodes outside the core. Returns null if there is no layout or every remaining voter is needed. */
  static choose(deps: CoreDeps, { first, states }: LivenessPlan): LivenessCore | null {
    const layout = deps.cluster.newestLayout();
    const nodes = deps.cluster.nodes();
    if (layout === null || nodes.length < 2) return null;
    const faultyNodes: (readonly [SimNode, PermanentFault])[] = [];
    for (const [i, state] of states.entries()) {
      const candidate = nodes[(first + i) % nodes.length] as SimNode;
      if (faultyNodes.some(([node]) => node === candidate)) break;
      const core = nodes.filter((node) => node !== candidate && !faultyNodes.some(([other]) => other === node));
      if (!hasVoterMajority(layout, core)) break;
      faultyNodes.push([candidate, state]);
    }
    return faultyNodes.length === 0
      ? null
      : new LivenessCore(
          deps,
          nodes.filter((node) => !faultyNodes.some(([other]) => other === node)),
          faultyNodes,
        );
  }

  /** Whether clients may connect to this node. Only core members qualify; a node that is still joining is not ready. */
  acceptsClients(name: string): boolean {
    const isMember = this.#deps.cluster.newestLayout()?.members.some((member) => member.name === name) ?? false;
    return isMember && [...this.#coreNodes].some((node) => node.name === name);
  }

  /** Adds a new node to the core. */
  add(joiningNode: SimNode): void {
    this.injectOutsideFaults(joiningNode);
    this.#coreNodes.add(joiningNode);
  }

  /** Applies the permanent faults to the non-core nodes. Given `joiningNode`, only blocks their links to that node. */
  injectOutsideFaults(joiningNode: SimNode | null): void {
    const { cluster, network, sim } = this.#deps;
    for (const [node, state] of this.#faultyNodes) {
      if (joiningNode === null) sim.note('fault', `permanent fault: ${node.name} ${state}`);
      const others = joiningNode === null ? cluster.nodes().filter((other) => other !== node) : [joiningNode];
      for (const other of others) {
        if (state === 'partitioned' || state === 'outbound-blocked') network.block(node.name, other.name);
        if (state === 'partitioned' || state === 'inbound-blocked') network.block(other.name, node.name);
      }
      if (joiningNode !== null) continue;
      if (state === 'down') node.crash();
      if (state === 'paused') node.pause();
      if (state === 'disk-full') node.disk.setCapacity(node.disk.usedBytes());
    }
  }

  /** Whether the core contains a majority of each of the key's active replica sets, and k of its shards. */
  hasQuorumFor(name: string): boolean {
    const layout = this.#deps.cluster.newestLayout();
    if (layout === null) return false;
    const coreIds = this.#getCoreNodeIds();
    if (this.#deps.cluster.shards.findUnreadableKeys(coreIds).has(objectKey(name, layout.keyBits))) return false;
    const { old, new: newSet } = findReplicaSets(layout, getNamePosition(name, layout.keyBits));
    return [old, newSet].every((set) => isMajority(set.filter((id) => coreIds.has(id)).length, set.length));
  }

  /** Whether a join must succeed: at most one member is outside the core, and every range has a quorum in the core. */
  mustAcceptJoin(): boolean {
    const layout = this.#deps.cluster.newestLayout();
    if (layout === null) return false;
    const coreIds = this.#getCoreNodeIds();
    const hasQuorum = ({ old, new: newSet }: ReplicaSets): boolean =>
      [old, newSet].every((set) => isMajority(set.filter((id) => coreIds.has(id)).length, set.length));
    return (
      layout.members.filter(({ nodeId }) => !coreIds.has(nodeId)).length <= 1 &&
      getAllReplicaSets(layout).every(hasQuorum) &&
      this.#deps.cluster.shards.findUnreadableKeys(coreIds).size === 0
    );
  }

  /** Returns why the core has not reached a stable layout that includes the new node, or null if it has. */
  describeInstability(joiningNode: SimNode): string | null {
    const programs = [...this.#coreNodes].map((node) => [node, node.instance()] as const);
    const layout = this.#deps.cluster.newestLayout();
    if (layout === null) return 'no layout';
    if (layout.phase !== 'stable') return `the layout of epoch ${layout.epoch} is transitional`;
    for (const [node, instance] of programs) {
      if (node.isGone()) continue;
      if (instance === null) return `${node.name} is not up`;
      const { state } = instance.status();
      // A removed node stays in `leaving` until all new replicas acknowledge its data, and faulty replicas never do.
      if (state === 'leaving' && !layout.members.some(({ nodeId }) => nodeId === node.currentId())) continue;
      if (state !== 'serving' && state !== 'left')
        return `${node.name} is ${state}: ${instance.service.view().stateDetail}`;
      if (state === 'serving' && instance.layout()?.epoch !== layout.epoch)
        return `${node.name} is in epoch ${instance.layout()?.epoch ?? 0}, another in ${layout.epoch}`;
    }
    return layout.members.some(({ name }) => name === joiningNode.name) ? null : `${joiningNode.name} is not a member`;
  }

  #getCoreNodeIds(): ReadonlySet<NodeId> {
    return new Set([...this.#coreNodes].flatMap((node) => node.currentId() ?? []));
  }
}

function hasVoterMajority(layout: Layout, core: readonly SimNode[]): boolean {
  const ids = new Set(core.flatMap((node) => node.currentId() ?? []));
  return isMajority(layout.voters.filter((id) => ids.has(id)).length, layout.voters.length);
}
