/** Nodes join in one rebalance, and only if the data fits on them. Source: protocol L16. */
import { describe, expect, jest, test } from '@jest/globals';
import { ALL_RULES, type Rules } from '../../../../src/common/domain/rules.ts';
import type { NodeOptions } from '../../../../src/node/lifecycle/node-options.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { generateText } from '../../../support/coded-scenario.ts';
import { limitVolume } from '../../../support/limit-volume.ts';
import { Scenario } from '../../../support/scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { FAST_SWEEPERS, SIM_BODIES, SMALL_CACHES } from '../../harness/sim-tuning.ts';

const TEXT = generateText('body', 16_000);
const COUNT = 64;
const DATA_BYTES = COUNT * TEXT.length;
/** Each byte is reported as this many. */
const SCALE = 2 ** 11;
const WAIT_MS = 20_000;
const TUNING = {
  ...FAST_SWEEPERS,
  bodies: SIM_BODIES,
  store: {
    ...NODE_TUNING.store,
    ...SMALL_CACHES,
    segmentBytes: 2 ** 20,
    space: { ...NODE_TUNING.store.space, sampleMs: 40, ballastBytes: 0 },
    tables: { blockBytes: 256, fileBytes: 2 ** 16, mergeWidth: 8 },
  },
  membership: { ...NODE_TUNING.membership, abortAfterMs: 3_000, listedNodeWaitMs: WAIT_MS },
  scrub: NODE_TUNING.scrub,
  rangeConcurrency: 1,
  repairRetryMs: 2_000,
  transferTimeoutMs: 1_000,
};
const THREE_HOSTS = ['a:1', 'a:2', 'b:1', 'b:2', 'c:1', 'c:2'];

/** Starts with `a:1`, whose volume is half full. Sizes are multiples of the data. */
class Growth extends Scenario {
  readonly rules;
  /** How much of its real size each object is reported to have. */
  reportedFraction = 1;
  /** What the nodes that start from now on list. */
  listed: readonly string[];
  #writeCount = 0;

  constructor(listed: readonly string[], disabled: Partial<Rules> = {}) {
    const rules = { ...ALL_RULES, ...disabled };
    super(rules, TUNING, { tokensPerNode: 8, candidatesPerToken: 4 });
    this.rules = rules;
    this.listed = listed;
  }

  get first(): SimNode {
    return this.getNode('a:1');
  }

  /** The member counts of the layouts so far, without repetitions in a row. */
  get sizes(): number[] {
    return this.cluster.layoutSizes.filter((size, i, sizes) => size !== sizes[i - 1]);
  }

  async check(script: () => Promise<void>): Promise<void> {
    const violations = await this.run(async () => {
      await this.add('a:1', 2.4);
      await this.waitUntilQuiescent();
      for (let i = 0; i < COUNT; i++) expect(await this.put(this.first, `file ${i}`, TEXT)).toBe('stored');
      await script();
      await this.sleep(1_000);
      for (let i = 0; i < COUNT; i++) expect(await this.get(this.first, `file ${i}`)).toBe(TEXT);
    });
    expect(violations).toEqual([]);
  }

  async add(name: string, size: number, weight: NodeOptions['weight'] = 'default-size'): Promise<SimNode> {
    const [host = ''] = name.split(':');
    this.locations.set(name, { zone: '', machine: host });
    const drive = { host, path: '/data', directoryCount: 1 };
    const { listed } = this;
    this.drives.set(name, { drive, weight, listPlannedNodes: () => listed });
    const node = this.addNode(name, name === 'a:1' ? [] : ['a:1'], 0);
    this.resize(node, size);
    await this.#scaleObjects(node);
    return node;
  }

  async growToThree(): Promise<void> {
    for (const name of ['b:1', 'c:1']) await this.add(name, 2.4);
    expect(await this.hasGrownTo(3)).toBe(true);
    await this.waitUntilQuiescent();
  }

  async restart(node: SimNode): Promise<void> {
    node.crash();
    node.start();
    await this.#scaleObjects(node);
  }

  resize(node: SimNode, size: number): void {
    limitVolume(node, Math.round(size * DATA_BYTES), SCALE);
  }

  async #scaleObjects(node: SimNode): Promise<void> {
    await this.waitUntil(() => node.instance() !== null, `${node.name} has started`);
    const { store } = this.getInstance(node);
    const totals = store.totals.bind(store);
    jest.spyOn(store, 'totals').mockImplementation(() => {
      const real = totals();
      return { ...real, bodyBytes: Math.round(this.reportedFraction * SCALE * real.bodyBytes) };
    });
  }

  async acceptsWrites(): Promise<boolean> {
    return (await this.put(this.first, `probe ${this.#writeCount++}`, 'text')) === 'stored';
  }

  async getWarnings(node = this.first): Promise<string> {
    return (await this.getStatus(node)).warnings.join('\n');
  }

  hasGrownTo(memberCount: number, timeoutMs = 30_000): Promise<boolean> {
    const hasGrown = (): boolean => {
      const layout = this.cluster.newestLayout();
      return layout?.phase === 'stable' && layout.members.length === memberCount;
    };
    return this.sim.waitUntil(hasGrown, timeoutMs, 100);
  }
}

describe('one drive grows to three hosts, none of whose drives can hold all data', () => {
  test.each([true, false])('in one rebalance, although the hosts start apart (rule: %s)', async (isEnabled) => {
    const growth = new Growth(THREE_HOSTS, { joinChecksSpace: isEnabled });
    await growth.check(async () => {
      const second = await growth.add('a:2', 1);
      await growth.sleep(7_000);
      expect(await growth.acceptsWrites()).toBe(isEnabled);
      if (!isEnabled) return growth.resize(second, 2);
      expect(await growth.getWarnings()).toContain('waiting for b:1, b:2, c:1 and 1 more');
      for (const name of ['c:2', 'c:1']) await growth.add(name, 1);
      await growth.sleep(7_000);
      for (const name of ['b:1', 'b:2']) await growth.add(name, 1);
      expect(await growth.hasGrownTo(6)).toBe(true);
      expect([growth.sizes, await growth.acceptsWrites()]).toEqual([[1, 6], true]);
    });
  });

  test('after an upgrade, if the previous release has filled the first new drive', async () => {
    const growth = new Growth(THREE_HOSTS, { joinChecksSpace: false });
    await growth.check(async () => {
      const full = await growth.add('a:2', 1);
      await growth.sleep(3_000);
      for (const name of THREE_HOSTS.slice(2)) await growth.add(name, 1);
      await growth.sleep(4_000);
      expect(await growth.acceptsWrites()).toBe(false);
      growth.rules.joinChecksSpace = true;
      for (const node of [growth.first, full]) await growth.restart(node);
      expect(await growth.hasGrownTo(6)).toBe(true);
      expect([growth.sizes, await growth.acceptsWrites()]).toEqual([[1, 2, 1, 6], true]);
    });
  });
});

test('nodes join without a listed one that never comes, and every member tells why a late one does not', async () => {
  const growth = new Growth(['a:1', 'b:1', 'c:1', 'd:1']);
  await growth.check(async () => {
    for (const name of ['b:1', 'c:1']) await growth.add(name, 2);
    expect(await growth.hasGrownTo(3, WAIT_MS - 1_000)).toBe(false);
    expect(await growth.hasGrownTo(3)).toBe(true);
    await growth.add('d:1', 0.2, 10);
    await growth.sleep(8_000);
    for (const name of ['a:1', 'b:1', 'c:1'])
      expect((await growth.getWarnings(growth.getNode(name))).match(/d:1 would store/g)).toHaveLength(1);
  });
});

test('a join that cannot fit does not start until there is room', async () => {
  const growth = new Growth(['a:1', 'b:1', 'c:1']);
  await growth.check(async () => {
    await growth.add('b:1', 2);
    const small = await growth.add('c:1', 0.8);
    await growth.sleep(12_000);
    expect([growth.sizes, await growth.acceptsWrites()]).toEqual([[1], true]);
    const reason = /2 nodes have not joined: c:1 would store 2\.0 GiB but has room for 1\.\d GiB/;
    expect(await growth.getWarnings()).toMatch(reason);
    expect(growth.getInstance(small).service.view().stateDetail).toMatch(reason);
    growth.resize(small, 2);
    expect(await growth.hasGrownTo(3)).toBe(true);
    expect(await growth.getWarnings()).not.toContain('joined');
  });
});

test('a postponed node joins with the weight that it is restarted with', async () => {
  const growth = new Growth([]);
  await growth.check(async () => {
    await growth.growToThree();
    const node = await growth.add('d:1', 0.5, 100);
    await growth.sleep(7_000);
    expect(await growth.getWarnings()).toMatch(/d:1 would store.*--weight/);
    growth.drives.set('d:1', { ...growth.drives.get('d:1'), weight: 0.3 });
    await growth.restart(node);
    expect(await growth.hasGrownTo(4)).toBe(true);
  });
});

test('a full cluster does not wait for a listed node', async () => {
  const growth = new Growth([]);
  await growth.check(async () => {
    await growth.growToThree();
    growth.resize(growth.getNode('b:1'), growth.getNode('b:1').disk.usedBytes() / DATA_BYTES / 0.95);
    growth.listed = ['b:2', 'gone:1'];
    await growth.add('b:2', 2);
    expect(await growth.hasGrownTo(4, WAIT_MS - 1_000)).toBe(true);
  });
});

describe('a join that fills its drive although the figures fit', () => {
  async function underestimate(growth: Growth): Promise<SimNode> {
    growth.reportedFraction = 0.25;
    const small = await growth.add('b:1', 0.8);
    await growth.sleep(50_000);
    expect([growth.sizes, await growth.acceptsWrites()]).toEqual([[1, 2, 1, 2, 1], true]);
    expect(await growth.getWarnings()).toContain('b:1 filled during its join, which was rolled back');
    return small;
  }

  test('is rolled back, retried only once, and proceeds on a larger volume', async () => {
    const growth = new Growth([]);
    await growth.check(async () => {
      growth.resize(await underestimate(growth), 2);
      expect(await growth.hasGrownTo(2)).toBe(true);
    });
  });

  test('is tried again after a restart of the node', async () => {
    const growth = new Growth([]);
    await growth.check(async () => {
      const small = await underestimate(growth);
      await growth.restart(small);
      await growth.waitUntil(() => growth.sizes.length === 6, 'the join starts again');
      growth.resize(small, 2);
    });
  });

  test('proceeds once another program has released the space', async () => {
    const growth = new Growth([]);
    await growth.check(async () => {
      const node = await growth.add('b:1', 2);
      await growth.waitUntil(() => growth.sizes.length === 2, 'the join starts');
      const usage = { totalBytes: 2 * DATA_BYTES * SCALE, freeBytes: SCALE, totalInodes: 0, freeInodes: 0 };
      jest.spyOn(node.disk, 'space').mockReturnValue(usage);
      await growth.sleep(25_000);
      expect([growth.sizes, await growth.acceptsWrites()]).toEqual([[1, 2, 1], true]);
      growth.resize(node, 2);
      expect(await growth.hasGrownTo(2)).toBe(true);
    });
  });
});
