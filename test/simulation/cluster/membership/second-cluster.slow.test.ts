/** The first machine, which has no seeds, restarts on an empty disk and bootstraps a second cluster. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { StateFile } from '../../../../src/common/ports/local-replica.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import type { NodeOptions } from '../../../../src/node/lifecycle/node-options.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { buildPut } from '../../../support/builders.ts';
import { put } from '../../../support/conditional-writes.ts';
import { MachineCluster, type Machine } from '../machine-cluster.ts';

type Overrides = Partial<NodeOptions>;

const toAddress = (host: string): string => `${host}:7400`;
const listCauses = (node: DhtNode): readonly string[] => node.ring().causes.map(({ code }) => code);
const write = async (node: DhtNode): Promise<string> => (await put(node.objects, buildPut('key', 'body'))).kind;

class TestCluster extends MachineCluster {
  readonly #machines = new Map<string, Machine>();
  readonly #nodes = new Map<string, DhtNode>();
  options: Overrides = { transport: 'tls-psk' };

  node(host: string): DhtNode {
    return assertDefined(this.#nodes.get(host), 'node');
  }

  async run(host: string, seeds: readonly string[] = [], overrides: Overrides = {}, at = host): Promise<DhtNode> {
    const machine = this.#machines.get(host) ?? this.createMachine(host, 7400);
    this.#machines.set(host, machine);
    const options = { address: { host, port: 7400 }, ...this.options, ...overrides };
    const node = await this.start({ ...machine, host: at }, seeds.map(toAddress), undefined, options);
    this.#nodes.set(host, node);
    return node;
  }

  /** Only the others have a seed, `a`. */
  async form(others = ['b', 'c']): Promise<void> {
    await this.run('a');
    for (const host of others) await this.run(host, ['a']);
    await this.settle(['a', ...others]);
  }

  settle(hosts: readonly string[]): Promise<void> {
    const isSettled = (node: DhtNode): boolean =>
      node.readiness().isOk && node.ring().phase === 'stable' && node.ring().members.length === hosts.length;
    return this.waitUntil('the cluster is stable', () => hosts.every((host) => isSettled(this.node(host))));
  }

  async stop(...hosts: string[]): Promise<void> {
    await Promise.all(hosts.map((host) => this.node(host).stop()));
  }

  stopAll(): Promise<void> {
    return this.stop(...this.#nodes.keys());
  }

  async wipe(host: string): Promise<void> {
    await this.stop(host);
    this.#machines.delete(host);
  }

  /** Restarts `a` with these state files damaged. */
  async damageState(...names: StateFile[]): Promise<DhtNode> {
    await this.stop('a');
    const disk = assertDefined(this.#machines.get('a'), 'machine').disk.boot();
    for (const name of names) {
      const file = await disk.open(`/data/a_7400/${name}`, 'update');
      await file.writeDurably(0, [Buffer.from('damage')]);
      await file.close();
    }
    return this.run('a');
  }

  /** Returns the restarted `a`, after the time within which it must have been fenced. */
  async replaceFirstDisk(overrides: Overrides = {}): Promise<DhtNode> {
    await this.wipe('a');
    const node = await this.run('a', [], overrides);
    await this.sim.clock.sleep(2_000);
    return node;
  }
}

function scenario(title: string, run: (cluster: TestCluster) => Promise<void>): void {
  test(title, async () => {
    const cluster = new TestCluster();
    const { violations } = await cluster.sim.run(async () => {
      await run(cluster);
      await cluster.stopAll();
    });
    expect(violations).toEqual([]);
  });
}

describe('a new cluster at the address of a member', () => {
  scenario('rejects writes and joins, and both sides report it', async (cluster) => {
    await cluster.form();
    const second = await cluster.replaceFirstDisk();
    expect(await write(second)).toBe('not-applied');
    expect(second.readiness().isOk).toBe(false);
    expect(second.ring().causes).toMatchObject([{ code: 'split-brain', health: 'unavailable' }]);
    expect(listCauses(cluster.node('b'))).toContain('split-brain');
    expect(await write(cluster.node('b'))).toBe('stored');

    await cluster.wipe('c');
    await cluster.run('c', ['a']);
    await cluster.sim.clock.sleep(2_000);
    expect(cluster.node('c').clusterId).toBeNull();
  });

  scenario('accepts writes without the rule', async (cluster) => {
    cluster.rules = { ...ALL_RULES, fenceSecondCluster: false };
    await cluster.form();
    expect(await write(await cluster.replaceFirstDisk())).toBe('stored');
  });

  scenario('is no longer reported once the node has rejoined', async (cluster) => {
    await cluster.form();
    await cluster.replaceFirstDisk();
    await cluster.wipe('a');
    await cluster.run('a', ['b']);
    await cluster.settle(['a', 'b', 'c']);
    expect(listCauses(cluster.node('b'))).not.toContain('split-brain');
  });

  scenario('stays fenced after a restart while the others are down', async (cluster) => {
    await cluster.form();
    await cluster.replaceFirstDisk();
    await cluster.stop('a', 'b', 'c');
    const second = await cluster.run('a');
    expect(await write(second)).toBe('not-applied');
    await cluster.sim.clock.sleep(60_000);
    expect(await write(second)).toBe('not-applied');
  });

  scenario('stays fenced if one state file is damaged, and later the other', async (cluster) => {
    await cluster.form();
    await cluster.replaceFirstDisk();
    await cluster.stop('b', 'c');
    for (const name of ['cluster-conflicts', 'cluster-conflicts-copy', 'cluster-conflicts'] as const) {
      await cluster.damageState(name);
      await cluster.sim.clock.sleep(1_000);
      expect(await write(cluster.node('a'))).toBe('not-applied');
    }
  });

  scenario('is fenced and reported while DNS is down', async (cluster) => {
    await cluster.form();
    cluster.network.setLookupFault('servfail');
    await cluster.sim.clock.sleep(6_000);
    const second = await cluster.replaceFirstDisk();
    await cluster.sim.clock.sleep(2_000);
    expect(await write(second)).toBe('not-applied');
    expect(listCauses(cluster.node('b'))).toContain('split-brain');
  });

  scenario('is fenced when the others return, even after a restart', async (cluster) => {
    await cluster.form();
    await cluster.stop('b', 'c');
    await (await cluster.replaceFirstDisk()).stop();
    await cluster.run('a');
    await cluster.run('b', ['a']);
    await cluster.sim.clock.sleep(2_000);
    expect(await write(cluster.node('a'))).toBe('not-applied');
  });

  scenario('is fenced after the member was removed, even if the others have restarted', async (cluster) => {
    const membership = { ...NODE_TUNING.membership, restartGraceMs: 500, minObservedDownMs: 500 };
    const tuning = { ...NODE_TUNING, store: { ...NODE_TUNING.store, segmentBytes: 2 ** 20 }, membership };
    cluster.options = { ...cluster.options, outAfterMs: 1_000, tuning };
    const others = ['b', 'c', 'd'];
    await cluster.form(others);
    await cluster.stop('a');
    await cluster.settle(others);
    await cluster.stop(...others);
    for (const host of others) await cluster.run(host);
    const second = await cluster.replaceFirstDisk();
    expect(await write(second)).toBe('not-applied');
    await cluster.sim.clock.sleep(35_000);
    expect(await write(second)).toBe('not-applied');
    expect(listCauses(cluster.node('b'))).toContain('split-brain');
  });

  scenario('is fenced on every drive of its machine', async (cluster) => {
    await cluster.form(['b', 'c', 'd']);
    for (const host of ['a', 'b']) await cluster.wipe(host);
    await cluster.stop('c', 'd');
    for (const host of ['a', 'b']) await cluster.run(host, ['a', 'b'], { bootstrapExpect: 2, machine: 'first' });
    await cluster.settle(['a', 'b']);
    for (const host of ['c', 'd']) await cluster.run(host);
    await cluster.sim.clock.sleep(5_000);
    expect([await write(cluster.node('a')), await write(cluster.node('b'))]).toEqual(['not-applied', 'not-applied']);
  });

  scenario('accepts writes again once the member has moved elsewhere', async (cluster) => {
    await cluster.form();
    await cluster.stop('a');
    const second = await cluster.run('x', [], {}, 'a');
    await cluster.waitUntil('it is fenced', () => listCauses(second).includes('split-brain'));
    await cluster.run('a', ['b'], {}, 'elsewhere');
    await cluster.waitUntil('it is ready', () => second.readiness().isOk);
    expect(await write(second)).toBe('stored');
  });
});

describe('a node keeps accepting writes', () => {
  scenario('if peers need no secret', async (cluster) => {
    cluster.options = { transport: 'plaintext' };
    await cluster.form();
    expect(await write(await cluster.replaceFirstDisk())).toBe('stored');
  });

  scenario('if its cluster has moved to the address', async (cluster) => {
    await cluster.form();
    await cluster.run('x');
    await cluster.settle(['x']);
    await cluster.stop('a', 'x');
    const moved = await cluster.run('x', [], {}, 'a');
    await cluster.waitUntil('it reports the conflict', () => listCauses(moved).includes('split-brain'));
    expect(await write(moved)).toBe('stored');
  });

  scenario('if its cluster is more than an hour old, even with damaged state files', async (cluster) => {
    const expectWrites = async (node: DhtNode): Promise<void> => {
      await cluster.waitUntil('it reports the conflict', () => listCauses(node).includes('split-brain'));
      expect(await write(node)).toBe('stored');
    };
    await cluster.form();
    await cluster.stop('b', 'c');
    const second = await cluster.replaceFirstDisk();
    await cluster.sim.clock.sleep(3_600_000);
    await cluster.run('b');
    await expectWrites(second);
    await expectWrites(await cluster.damageState('cluster-conflicts'));
    await expectWrites(await cluster.damageState('cluster-conflicts', 'cluster-conflicts-copy'));
  });

  scenario('if it has joined an established single node from the address', async (cluster) => {
    await cluster.form();
    await cluster.stop('b', 'c');
    await cluster.run('x');
    await cluster.settle(['x']);
    await cluster.wipe('a');
    for (const host of ['b', 'c']) await cluster.run(host);
    await cluster.run('a', ['x']);
    await cluster.sim.clock.sleep(10_000);
    expect(await write(cluster.node('a'))).toBe('stored');
  });

  scenario('on Kubernetes, where a pod of the previous installation may still be terminating', async (cluster) => {
    cluster.options = { ...cluster.options, hasPlannedPeers: false };
    await cluster.form();
    expect(await write(await cluster.replaceFirstDisk())).toBe('stored');
  });

  scenario('if a node of another cluster joins it', async (cluster) => {
    await cluster.run('a');
    await cluster.run('b');
    await cluster.sim.clock.sleep(1_000);
    await cluster.node('b').join([toAddress('a')]);
    await cluster.settle(['a', 'b']);
    expect(await write(cluster.node('a'))).toBe('stored');
  });
});

scenario('with the same seeds everywhere, a wiped first node waits for the others', async (cluster) => {
  const hosts = ['a', 'b', 'c'];
  cluster.options = { ...cluster.options, bootstrapExpect: 3 };
  for (const host of hosts) await cluster.run(host, hosts);
  await cluster.settle(hosts);
  const { clusterId } = cluster.node('a');
  await cluster.stop('b', 'c');
  await cluster.wipe('a');
  for (const host of hosts) {
    await cluster.run(host, hosts);
    await cluster.sim.clock.sleep(5_000);
  }
  await cluster.settle(hosts);
  expect(cluster.node('a').clusterId).toBe(clusterId);
});
