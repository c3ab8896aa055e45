/** Nodes restart at new addresses with their disks, or run as copies beside the original cluster. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import type { NodeOptions } from '../../../../src/node/lifecycle/node-options.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { buildPut } from '../../../support/builders.ts';
import { restoreSnapshot } from '../../../support/disk-snapshot.ts';
import { SEGMENT_SUFFIX } from '../../harness/sim-disk.ts';
import { LOG_CORRUPTION_OFFSET } from '../../harness/sim-node.ts';
import { MachineCluster, type Machine } from '../machine-cluster.ts';
import { put } from '../../../support/conditional-writes.ts';

const KEYS = Array.from({ length: 8 }, (_, i) => `key ${i}`);
/** Shortens the waits for a stopped member to count as down, and between polls of lost members. */
const SHORT_WAITS: Partial<NodeOptions> = {
  tuning: {
    ...NODE_TUNING,
    store: { ...NODE_TUNING.store, segmentBytes: 2 ** 20 },
    membership: { ...NODE_TUNING.membership, restartGraceMs: 1_000, minObservedDownMs: 500, splitBrainPollMs: 300 },
  },
};

/** Node `id` is named `node-<id>:7400`, wherever it runs. */
class TestCluster extends MachineCluster {
  readonly #disks = new Map<string, Machine['disk']>();
  readonly #running = new Map<DhtNode, string>();
  options: Partial<NodeOptions> = {};

  /** @param id - Selects the disk. `a'` is a copy of `a`. */
  async run(id: string, host: string, seedHosts: readonly string[] = []): Promise<DhtNode> {
    const node = await this.start(
      { host, port: 7400, disk: this.#getDisk(id) },
      seedHosts.map((seed) => `${seed}:7400`),
      undefined,
      { address: { host: `node-${id.charAt(0)}`, port: 7400 }, ...this.options },
    );
    this.#running.set(node, `${host}:7400`);
    return node;
  }

  /** Starts each node `id` at `<prefix>-<id>`. */
  runAll(ids: readonly string[], prefix: string, seedHosts: readonly string[] = []): Promise<DhtNode[]> {
    return Promise.all(ids.map((id) => this.run(id, `${prefix}-${id.charAt(0)}`, seedHosts)));
  }

  async bootstrap(ids: readonly string[], prefix = 'old'): Promise<DhtNode[]> {
    const nodes: DhtNode[] = [];
    for (const id of ids) {
      nodes.push(await this.run(id, `${prefix}-${id}`, nodes.length === 0 ? [] : [`${prefix}-${ids[0] ?? ''}`]));
      await this.settle(nodes);
    }
    await this.write(nodes, 'before');
    return nodes;
  }

  async copyDisks(ids: readonly string[]): Promise<void> {
    const snapshots = ids.map((id) => [id, this.#getDisk(id).snapshot()] as const);
    for (const [id, snapshot] of snapshots) await restoreSnapshot(this.#getDisk(`${id}'`), snapshot);
  }

  async restartAll(ids: readonly string[]): Promise<DhtNode[]> {
    await this.stop();
    const nodes = await this.runAll(ids, 'old');
    await this.settle(nodes);
    return nodes;
  }

  /** Makes `survivor` the only member. */
  async recover(survivor: DhtNode): Promise<void> {
    while ((await survivor.recover(true)).kind !== 'recovered') await this.sim.clock.sleep(1_000);
    await this.settle([survivor]);
  }

  corruptLog(id: string): void {
    const disk = this.#getDisk(id);
    const [segment = ''] = [...disk.snapshot().keys()].filter((path) => path.endsWith(SEGMENT_SUFFIX)).sort();
    disk.flipBit(segment, LOG_CORRUPTION_OFFSET, 3);
  }

  async stop(nodes: readonly DhtNode[] = [...this.#running.keys()]): Promise<void> {
    await Promise.all(nodes.map((node) => node.stop()));
    for (const node of nodes) this.#running.delete(node);
  }

  /** Waits until the nodes are ready and have a stable layout with their current addresses. */
  settle(nodes: readonly DhtNode[], memberCount = nodes.length): Promise<void> {
    const isCurrent = (node: DhtNode): boolean =>
      node.readiness().isOk &&
      node.ring().phase === 'stable' &&
      node.ring().members.length === memberCount &&
      nodes.every((other) => listAddresses(node).get(other.store.node.nodeId) === this.#running.get(other));
    return this.waitUntil('every layout has the current addresses', () => nodes.every(isCurrent));
  }

  async write(nodes: readonly DhtNode[], body: string): Promise<void> {
    for (const [i, name] of KEYS.entries())
      expect((await put(at(nodes, i % nodes.length).objects, buildPut(name, body))).kind).toBe('stored');
  }

  async expectBodies(nodes: readonly DhtNode[], body: string): Promise<void> {
    for (const node of nodes)
      for (const name of KEYS) {
        const outcome = await node.objects.get({ name, wantBody: true });
        expect(outcome.kind === 'found' ? String(outcome.body) : outcome.kind).toBe(body);
      }
  }

  async expectReconnected(nodes: readonly DhtNode[]): Promise<void> {
    await this.settle(nodes);
    await this.expectBodies(nodes, 'before');
    await this.write(nodes, 'after');
    await this.expectBodies(nodes, 'after');
  }

  #getDisk(id: string): Machine['disk'] {
    const disk = this.#disks.get(id) ?? this.createMachine(id, 7400).disk;
    this.#disks.set(id, disk);
    return disk;
  }
}

const ABC = ['a', 'b', 'c'];
const FIVE = [...ABC, 'd', 'e'];
const at = (nodes: readonly DhtNode[], index: number): DhtNode => assertDefined(nodes[index], 'node');
const listAddresses = (node: DhtNode): ReadonlyMap<string, string> =>
  new Map(node.store.node.layout()?.members.map(({ nodeId, advertise }) => [nodeId, advertise]));
const listIds = (nodes: readonly DhtNode[]): readonly string[] => nodes.map((node) => node.store.node.nodeId);
const getWarnings = (node: DhtNode): string => node.ring().warnings.join('\n');

function scenario(title: string, steps: (cluster: TestCluster) => Promise<void>): void {
  test(title, async () => {
    const cluster = new TestCluster();
    const { violations } = await cluster.sim.run(async () => {
      await steps(cluster);
      await cluster.stop();
    });
    expect(violations).toEqual([]);
  });
}

describe('moved nodes', () => {
  scenario('reconnect through one seed, keep their IDs, and then restart without seeds', async (cluster) => {
    const ids = listIds(await cluster.bootstrap(FIVE));
    await cluster.stop();
    await cluster.settle([await cluster.run('a', 'new-a'), ...(await cluster.runAll(FIVE.slice(1), 'new', ['new-a']))]);
    await cluster.stop();
    const nodes = await cluster.runAll(FIVE, 'new');
    await cluster.expectReconnected(nodes);
    expect(listIds(nodes)).toEqual(ids);
  });

  scenario('one node moves twice while the others gossip about its old address', async (cluster) => {
    const nodes = await cluster.bootstrap(ABC);
    cluster.network.partition(['old-c:7400'], ['old-a:7400', 'old-b:7400']);
    await cluster.stop([at(nodes, 2)]);
    await cluster.sim.clock.sleep(8_000);
    const first = await cluster.run('c', 'new-c', ['old-b']);
    await cluster.waitUntil('the node is ready', () => first.readiness().isOk);
    await cluster.stop([first]);
    await cluster.expectReconnected([...nodes.slice(0, 2), await cluster.run('c', 'newer-c', ['old-a'])]);
  });

  scenario('swap their addresses', async (cluster) => {
    const [a, b, c] = await cluster.bootstrap(ABC);
    await cluster.stop([a, b].flatMap((node) => node ?? []));
    const swapped = [await cluster.run('a', 'old-b', ['old-a']), await cluster.run('b', 'old-a', ['old-c'])];
    await cluster.expectReconnected([...swapped, assertDefined(c, 'c')]);
  });

  scenario('ignore another cluster at their old addresses', async (cluster) => {
    await cluster.bootstrap(ABC);
    await cluster.stop();
    const others = [await cluster.run('x', 'old-a'), await cluster.run('y', 'old-b', ['old-a'])];
    await cluster.settle(others);
    await cluster.write(others, 'other');
    await cluster.expectReconnected(await cluster.runAll(ABC, 'new', ['old-a', 'new-b']));
    await cluster.expectBodies(others, 'other');
  });

  scenario('finish a rebalance that was in progress', async (cluster) => {
    const nodes = await cluster.bootstrap(ABC);
    const joiner = await cluster.run('d', 'old-d', ['old-a']);
    await cluster.sim.waitUntil(() => joiner.store.node.layout()?.phase === 'moving', 10_000, 0.2);
    const hosts = [...ABC, 'd'].map((id) => `old-${id}:7400`);
    for (const host of hosts)
      cluster.network.partition(
        [host],
        hosts.filter((other) => other !== host),
      );
    await cluster.stop();
    expect(nodes.map((node) => node.store.node.layout()?.phase)).toContain('moving');
    await cluster.expectReconnected(await cluster.runAll([...ABC, 'd'], 'new', ['new-a']));
  });

  scenario('are not removed for the time in which they could not find each other', async (cluster) => {
    cluster.options = { outAfterMs: 10_000 };
    await cluster.bootstrap(FIVE);
    const epoch = at(await cluster.stop().then(() => cluster.runAll(FIVE.slice(1), 'new', ['new-a'])), 0).view().epoch;
    await cluster.sim.clock.sleep(30_000);
    const seed = await cluster.run('a', 'new-a');
    const hasRebalanced = (): boolean => seed.store.node.layout()?.phase === 'moving';
    expect(await cluster.sim.waitUntil(hasRebalanced, 20_000, 1)).toBe(false);
    expect(seed.view().epoch).toBeGreaterThan(epoch);
    expect([...listAddresses(seed).values()].sort()).toEqual(FIVE.map((id) => `new-${id}:7400`));
  });

  scenario('a node without a seed names the flag to set', async (cluster) => {
    const nodes = await cluster.bootstrap(ABC);
    await cluster.stop([at(nodes, 0)]);
    const moved = await cluster.run('a', 'new-a');
    await cluster.waitUntil('it warns', () => getWarnings(moved).includes('Set --join to the current address'));
  });

  scenario('a member that was down during the move returns to its old address with a seed', async (cluster) => {
    await cluster.bootstrap(ABC);
    await cluster.stop();
    const moved = await cluster.runAll(['a', 'b'], 'new', ['new-a']);
    await cluster.settle(moved, 3);
    await cluster.expectReconnected([...moved, await cluster.run('c', 'old-c', ['new-b'])]);
  });
});

describe('a node that started as localhost', () => {
  const LOCALHOST = { address: { host: 'localhost', port: 7400 } };

  async function expectBlocked(cluster: TestCluster, node: DhtNode, advice: string): Promise<void> {
    await cluster.waitUntil('the join is blocked', () => node.view().stateDetail.includes(advice));
    await cluster.sim.clock.sleep(2_000);
    expect(node.store.node.layout()).toBeNull();
  }

  scenario('becomes the first of three machines, and each mistake names the flag to set', async (cluster) => {
    cluster.options = { ...LOCALHOST, advertise: null };
    const local = await cluster.run('a', 'new-a');
    await cluster.waitUntil('the node is ready', () => local.readiness().isOk);
    await cluster.write([local], 'before');
    cluster.options = {};
    const b = await cluster.run('b', 'new-b', ['new-a']);
    await expectBlocked(cluster, b, 'restart it with --advertise new-a:7400');
    await cluster.stop([local]);
    cluster.options = LOCALHOST;
    const a = await cluster.run('a', 'new-a');
    await cluster.settle([a, b]);
    await expectBlocked(cluster, await cluster.run('x', 'new-x', ['new-b']), 'a unique --host');
    cluster.options = { address: { host: 'localhost', port: 7400 }, advertise: null };
    await expectBlocked(cluster, await cluster.run('y', 'new-y', ['new-b']), 'with --host or --advertise');
    cluster.options = {};
    await cluster.expectReconnected([a, b, await cluster.run('c', 'new-c', ['new-a'])]);
    expect(a.store.node.nodeId).toBe(local.store.node.nodeId);
  });
});

describe('a copy of a running cluster', () => {
  async function copyCluster(cluster: TestCluster): Promise<DhtNode[]> {
    await cluster.bootstrap(ABC);
    await cluster.stop();
    await cluster.copyDisks(ABC);
    return await cluster.restartAll(ABC);
  }

  async function expectUndisturbed(cluster: TestCluster, originals: readonly DhtNode[], epoch: number): Promise<void> {
    await cluster.sim.clock.sleep(5_000);
    expect(originals.map((node) => [node.view().state, node.view().epoch])).toEqual(
      originals.map(() => ['serving', epoch]),
    );
    await cluster.expectBodies(originals, 'before');
    expect(cluster.logLines.join()).not.toContain('Cluster fork detected');
  }

  scenario('runs as a separate cluster, even if the seeds include the original', async (cluster) => {
    const originals = await copyCluster(cluster);
    const { epoch } = at(originals, 0).view();
    const copies = await cluster.runAll(["a'", "b'", "c'"], 'new', ['old-a', 'old-b', 'new-a']);
    await cluster.expectReconnected(copies);
    await expectUndisturbed(cluster, originals, epoch);
    await cluster.expectBodies(copies, 'after');
  });

  scenario('stays separate if it lacks a member, gains one, and an original is down', async (cluster) => {
    const originals = await copyCluster(cluster);
    const { epoch } = at(originals, 0).view();
    await cluster.stop([at(originals, 0)]);
    const copies = await cluster.runAll(["a'", "b'"], 'new', ['new-a']);
    await cluster.settle(copies, 3);
    await cluster.write(copies, 'copy');
    await cluster.run('d', 'new-d', ['new-a']);
    await expectUndisturbed(cluster, originals.slice(1), epoch);
  });

  scenario('stays separate after --restore-without, once a new node has replaced the missing one', async (cluster) => {
    const originals = await copyCluster(cluster);
    const { epoch } = at(originals, 0).view();
    cluster.options = { restore: { id: 'drill', without: ['node-c:7400'] } };
    const copies = await cluster.runAll(["a'", "b'"], 'new', ['new-a']);
    for (const copy of copies) await copy.finishRestore();
    await cluster.expectReconnected([...copies, await cluster.run('c, empty', 'new-c', ['new-a'])]);
    await cluster.sim.clock.sleep(10_000);
    await expectUndisturbed(cluster, originals, epoch);
  });

  scenario('replaces an outdated member without contacting the original', async (cluster) => {
    await cluster.bootstrap(ABC);
    await cluster.copyDisks(['c']);
    await cluster.restartAll(ABC);
    // Peers persist each other's boot counts with their next write.
    await cluster.write(await cluster.restartAll(ABC), 'before');
    await cluster.stop();
    await cluster.copyDisks(['a', 'b']);
    const originals = await cluster.restartAll(ABC);
    const { epoch } = at(originals, 0).view();
    const copies = await cluster.runAll(["a'", "b'"], 'new', ['new-a']);
    const outdated = await cluster.run("c'", 'new-c', ['new-a']);
    let termination = '';
    void outdated.whenTerminated.then(({ kind }) => (termination = kind));
    await cluster.waitUntil('it detects the rollback', () => termination === 'identity-lost', 10_000);
    await cluster.stop([outdated]);
    await cluster.expectReconnected([...copies, await cluster.run("c'", 'new-c', ['new-a'])]);
    await expectUndisturbed(cluster, originals, epoch);
  });

  scenario('replaces a corrupt member without contacting the original', async (cluster) => {
    const originals = await copyCluster(cluster);
    const { epoch } = at(originals, 0).view();
    cluster.corruptLog("c'");
    await cluster.expectReconnected(await cluster.runAll(["a'", "b'", "c'"], 'new', ['new-a']));
    expect(cluster.logLines.join()).toContain('rejoining as a new member');
    await expectUndisturbed(cluster, originals, epoch);
  });

  scenario('readmits a corrupt node that was removed, without contacting the original', async (cluster) => {
    cluster.options = { ...SHORT_WAITS, outAfterMs: 1_000 };
    const nodes = await cluster.bootstrap([...ABC, 'd']);
    const originals = nodes.slice(0, 3);
    await cluster.stop(nodes.slice(3));
    await cluster.settle(originals);
    cluster.options = {};
    const { epoch } = at(originals, 0).view();
    await cluster.copyDisks([...ABC, 'd']);
    cluster.corruptLog("d'");
    const copies = await cluster.runAll(["a'", "d'"], 'new', ['new-a']);
    await cluster.sim.clock.sleep(5_000);
    expect(at(originals, 0).view().epoch).toBe(epoch);
    await cluster.expectReconnected([...copies, ...(await cluster.runAll(["b'", "c'"], 'new', ['new-a']))]);
    await expectUndisturbed(cluster, originals, epoch);
  });

  scenario('does not poll the original for the members that its own recovery removed', async (cluster) => {
    cluster.options = SHORT_WAITS;
    const originals = await copyCluster(cluster);
    const { epoch } = at(originals, 0).view();
    await cluster.recover(await cluster.run("a'", 'new-a'));
    await cluster.stop([at(originals, 2)]);
    await cluster.run('d', 'new-d', ['new-a']);
    await expectUndisturbed(cluster, originals.slice(0, 2), epoch);
  });

  scenario('does not poll the addresses that the original reused after a recovery', async (cluster) => {
    cluster.options = SHORT_WAITS;
    const [a, ...lost] = await cluster.bootstrap(ABC);
    await cluster.stop(lost);
    await cluster.recover(assertDefined(a, 'a'));
    await cluster.copyDisks(['a']);
    const originals = [assertDefined(a, 'a'), await cluster.run('x', 'old-b', ['old-a'])];
    await cluster.settle(originals);
    const { epoch } = at(originals, 0).view();
    await cluster.settle([await cluster.run("a'", 'new-a'), await cluster.run('d', 'new-d', ['new-a'])]);
    await expectUndisturbed(cluster, originals, epoch);
  });

  for (const knowsOfRemoval of [false, true])
    scenario(`readmits a removed node that ${knowsOfRemoval ? 'knows' : 'is unaware'} of it`, async (cluster) => {
      cluster.options = { ...SHORT_WAITS, outAfterMs: 1_000 };
      const nodes = await cluster.bootstrap([...ABC, 'd']);
      const originals = nodes.slice(0, 3);
      await cluster.stop(nodes.slice(3));
      await cluster.settle(originals);
      cluster.options = {};
      const { epoch } = at(originals, 0).view();
      if (knowsOfRemoval) {
        const removed = await cluster.run('d', 'old-d');
        await cluster.sim.waitUntil(() => removed.store.node.layout()?.epoch === epoch, 10_000, 0.1);
        cluster.network.partition(['old-d:7400'], ['old-a:7400', 'old-b:7400', 'old-c:7400']);
        await cluster.stop([removed]);
      }
      await cluster.copyDisks([...ABC, 'd']);
      const copies = await cluster.runAll(["a'", "d'"], 'new', ['new-a']);
      await cluster.sim.clock.sleep(2_000);
      expect(at(originals, 0).view().epoch).toBe(epoch);
      await cluster.expectReconnected([...copies, ...(await cluster.runAll(["b'", "c'"], 'new', ['new-a']))]);
      await expectUndisturbed(cluster, originals, epoch);
    });

  scenario('does not join the original through outdated seeds', async (cluster) => {
    const originals = await copyCluster(cluster);
    const { epoch } = at(originals, 0).view();
    const copy = await cluster.run("a'", 'new-a', ['old-b']);
    await expectUndisturbed(cluster, originals, epoch);
    expect(getWarnings(copy)).toContain('is a copy of the node that is running at old-a:7400');
    expect(copy.readiness().isOk).toBe(false);
  });

  scenario('the original of a moved node cannot take its place again', async (cluster) => {
    const nodes = await cluster.bootstrap(ABC);
    await cluster.stop([at(nodes, 2)]);
    await cluster.copyDisks(['c']);
    const members = [...nodes.slice(0, 2), await cluster.run("c'", 'new-c', ['old-a'])];
    await cluster.settle(members);
    const { epoch } = at(members, 0).view();
    const original = await cluster.run('c', 'old-c', ['old-a']);
    await expectUndisturbed(cluster, members, epoch);
    expect(original.view().state).not.toBe('serving');
    await cluster.stop([original]);
    // Its boot count now exceeds that of the moved node.
    await cluster.run('c', 'old-c');
    await expectUndisturbed(cluster, members, epoch);
  });
});
