/** Clusters whose live data fits, but whose volumes are full of data that is stale or in the wrong place. */
import { describe, expect, jest, test } from '@jest/globals';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import { ReplicaCleanup } from '../../../../src/kv/repair/replica-cleanup.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { limitVolume } from '../../../support/limit-volume.ts';
import { scaled } from '../../../support/long-run.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { FAST_RECODER, SMALL_CACHES } from '../../harness/sim-tuning.ts';

type Kind = 'coded' | 'replicated';
type Nodes = readonly [SimNode, SimNode, SimNode, SimNode];

const TEXT = generateText('body', 16_000);
const COUNT = 48;
/** A case with a disabled rule waits this long for a recovery that never comes. */
const RECOVERY_SECONDS = scaled(15, 25);
/** Keeps the volumes small enough for their reserve to be a fraction of their size. */
const SCALE = 2 ** 12;
/** Simulated transfers are so fast that they would fill a volume between two ordinary samples. */
const space = { ...NODE_TUNING.store.space, sampleMs: 40, ballastBytes: 0 };
/** Index blocks of the real size would take a large part of these scaled volumes. */
const tables = { blockBytes: 256, fileBytes: 2 ** 16, mergeWidth: 8 };
const TUNING = {
  ...FAST_RECODER,
  store: { ...NODE_TUNING.store, ...SMALL_CACHES, segmentBytes: 2 ** 20, space, tables },
  membership: { ...NODE_TUNING.membership, abortAfterMs: 3_000, minObservedDownMs: 1_000 },
  scrub: NODE_TUNING.scrub,
  rangeConcurrency: 1,
  repairRetryMs: 2_000,
  transferTimeoutMs: 1_000,
};

class FullCluster extends CodedScenario {
  readonly #names = new Set<string>();

  constructor(kind: Kind, rules: Partial<Rules> = {}, nodeCount = 4) {
    const isReplicated = kind === 'replicated';
    super('2+1', { rules, nodeCount, isReplicated, tuning: TUNING, tokensPerNode: 4, outAfterMs: 2_000 });
  }

  /** Afterward, every object must be readable. */
  async check(script: (nodes: Nodes) => Promise<void>): Promise<void> {
    const violations = await this.runOnCluster(async (nodes) => {
      await script(nodes as Nodes);
      for (const name of this.#names) expect(await this.get(this.getNode('node:1'), name)).toBe(TEXT);
    });
    expect(violations).toEqual([]);
  }

  async write(prefix: string, count = COUNT): Promise<void> {
    const names = Array.from({ length: count }, (_, i) => `${prefix} ${i}`);
    for (const name of names) {
      expect(await this.put(this.getNode('node:1'), name, TEXT)).toBe('stored');
      this.#names.add(name);
    }
  }

  async delete(prefix: string): Promise<void> {
    for (const name of [...this.#names].filter((each) => each.startsWith(prefix))) {
      expect(await this.remove(this.getNode('node:1'), name)).toBe('deleted');
      this.#names.delete(name);
    }
  }

  /** Resizes the volume so that this fraction is used. */
  fill(node: SimNode, fraction: number): void {
    limitVolume(node, Math.round(node.disk.usedBytes() / fraction), SCALE);
  }

  /** Estimates compare the size of the objects with the free space, so both need the same scale. */
  scaleObjects(node: SimNode): void {
    const { store } = this.getInstance(node);
    const totals = store.totals.bind(store);
    jest.spyOn(store, 'totals').mockImplementation(() => ({ ...totals(), bodyBytes: SCALE * totals().bodyBytes }));
  }

  hasAmpleSpace(node: SimNode): boolean {
    return node.instance()?.service.view().storage.level === 'ample';
  }

  isFull(node: SimNode): boolean {
    return ['full', 'read-only'].includes(node.instance()?.service.view().storage.level ?? 'full');
  }

  isIn(phase: 'stable' | 'moving', memberCount: number): boolean {
    const layout = this.getNode('node:1').instance()?.layout();
    return layout?.phase === phase && layout.members.length === memberCount;
  }

  eventually(condition: () => boolean, timeoutMs = 30_000): Promise<boolean> {
    return this.sim.waitUntil(condition, timeoutMs, 100);
  }

  /** Keeps one range that two nodes receive from finishing, until the hold is dropped. */
  stallRange(): ReturnType<CodedScenario['hold']> {
    const isStalled = (end: number): boolean => {
      const ranges = this.cluster.newestLayout()?.ranges ?? [];
      return ranges.findLast((range) => range.new.filter((id) => !range.old.includes(id)).length > 1)?.end === end;
    };
    return this.hold((request) => request.kind === 'page' && isStalled(request.to));
  }

  /** Restarts a removed node. Its join starts before it can clean up, as it does on any volume of a realistic size. */
  async rejoin(node: SimNode): Promise<void> {
    const hold = this.hold(({ kind }, from) => kind === 'receipts' && from === node.name);
    node.start();
    const isJoining = (): boolean =>
      node
        .instance()
        ?.layout()
        ?.members.some(({ state }) => state === 'joining') === true;
    expect(await this.sim.waitUntil(isJoining, 30_000, 5)).toBe(true);
    hold.drop();
  }

  /** Resolves to whether the cluster becomes stable and healthy with this many members. */
  async heals(memberCount: number, maxSeconds = 25): Promise<boolean> {
    for (let seconds = 0; seconds < maxSeconds; seconds++) {
      await this.sleep(1_000);
      if (this.isIn('stable', memberCount) && (await this.getStatus(this.getNode('node:1'))).isSafe) return true;
    }
    return false;
  }
}

type Case = [kind: Kind, rules: Partial<Rules>, expected: boolean];

/** The short form checks a coded cluster, with and without the rules. */
function listCases(disabled: Partial<Rules>): Case[] {
  const cases: Case[] = [
    ['coded', {}, true],
    ['coded', disabled, false],
    ['replicated', {}, true],
  ];
  return scaled(cases.slice(0, 2), cases);
}

describe('a node that returns with stale data', () => {
  test.each(listCases({ sweepUnsettled: false }))(
    'after its removal rejoins (%s, %j): %s',
    async (kind, rules, heals) => {
      const cluster = new FullCluster(kind, rules);
      await cluster.check(async ([, , , away]) => {
        await cluster.write('old');
        cluster.fill(away, 0.75);
        away.crash();
        expect(await cluster.heals(3)).toBe(true);
        await cluster.delete('old');
        await cluster.write('new');
        await cluster.rejoin(away);
        expect(await cluster.heals(4, RECOVERY_SECONDS)).toBe(heals);
      });
    },
  );

  test.each(scaled<Kind[]>(['coded'], ['coded', 'replicated']))(
    'before its removal has completed rejoins (%s)',
    async (kind) => {
      const cluster = new FullCluster(kind);
      await cluster.check(async ([, , , away]) => {
        await cluster.write('old');
        cluster.fill(away, 0.6);
        const hold = cluster.hold(({ kind: request }) => request === 'caught');
        away.crash();
        expect(await cluster.eventually(() => cluster.isIn('moving', 4))).toBe(true);
        await cluster.delete('old');
        await cluster.write('new');
        away.start();
        await cluster.sleep(3_000);
        hold.drop();
        expect(await cluster.heals(4)).toBe(true);
      });
    },
  );

  test.each(listCases({ repairWhenFull: false }))(
    'to a full volume, without a removal, catches up (%s, %j): %s',
    async (kind, rules, heals) => {
      const cluster = new FullCluster(kind, rules, 3);
      await cluster.check(async ([, , away]) => {
        await cluster.write('old', 16);
        cluster.fill(away, 0.98);
        away.crash();
        await cluster.delete('old');
        await cluster.write('new', 4);
        away.start();
        expect(await cluster.heals(3, RECOVERY_SECONDS)).toBe(heals);
      });
    },
  );

  test('keeps, while its join is stalled, exactly the shards that a body may need', async () => {
    const cluster = new FullCluster('coded');
    await cluster.check(async ([node, , , away]) => {
      await cluster.write('deleted', 8);
      await cluster.write('live', 8);
      const live = Array.from({ length: 8 }, (_, i) => cluster.findShard(away, `live ${i}`) ?? []).flat();
      away.crash();
      expect(await cluster.heals(3)).toBe(true);
      await cluster.delete('deleted');
      const hold = cluster.hold(({ kind }, from) => kind === 'page' && from === away.name);
      await cluster.rejoin(away);
      await cluster.sleep(5_000);
      const isNeeded = (bodyId: string): boolean =>
        Array.from({ length: 8 }, (_, i) => `live ${i}`).some(
          (name) => cluster.getSummary(node, name)?.bodyId === bodyId && cluster.listReplicas(name).includes(away),
        );
      const needed = live.map(({ bodyId }) => bodyId).filter(isNeeded);
      expect(needed).not.toEqual([]);
      expect(cluster.isIn('moving', 4)).toBe(true);
      expect(new Set(cluster.listShards(away).map(({ bodyId }) => bodyId))).toEqual(new Set(needed));
      hold.drop();
    });
  });
});

describe('a full cluster', () => {
  test('accepts writes again after a brief peak, although the data only just fits', async () => {
    const cluster = new FullCluster('coded', {}, 3);
    await cluster.check(async (nodes) => {
      await cluster.write('file', 4);
      for (const freeBytes of [0.6e9, 1.15e9]) {
        const usage = { totalBytes: 1e12, freeBytes, totalInodes: 0, freeInodes: 0 };
        for (const { disk } of nodes) jest.spyOn(disk, 'space').mockReturnValue(usage);
        await cluster.sleep(1_000);
      }
      expect(cluster.isFull(nodes[0])).toBe(true);
      expect(await cluster.heals(3)).toBe(true);
    });
  });

  test.each(listCases({ commitRanges: false, sweepUnsettled: false }))(
    'applies automatic weights (%s, %j): %s',
    async (kind, rules, heals) => {
      const cluster = new FullCluster(kind, rules, 6);
      await cluster.check(async (nodes) => {
        await cluster.write('file', 2 * COUNT);
        for (const [i, node] of nodes.entries()) cluster.fill(node, i < 4 ? 0.975 : 0.25);
        await cluster.sleep(1_000);
        const weights = Object.fromEntries(nodes.map(({ name }) => [name, 'auto' as const]));
        await cluster.getInstance(nodes[0]).service.changeTopology({ weights });
        expect(await cluster.heals(6, RECOVERY_SECONDS)).toBe(heals);
      });
    },
  );

  test.each(listCases({ commitRanges: false }))(
    'accepts writes before the rebalance to new nodes ends (%s, %j): %s',
    async (kind, rules, accepts) => {
      const cluster = new FullCluster(kind, rules, 3);
      await cluster.check(async (nodes) => {
        await cluster.write('file');
        for (const node of nodes) cluster.fill(node, 0.93);
        await cluster.sleep(1_000);
        const hold = cluster.stallRange();
        const batch = cluster.hold(({ kind }) => kind === 'layout-prepare');
        for (const name of ['node:4', 'node:5', 'node:6']) cluster.join(name);
        await cluster.sleep(2_000);
        batch.drop();
        expect(
          await cluster.eventually(() => nodes.every((node) => cluster.hasAmpleSpace(node)), scaled(10_000, 20_000)),
        ).toBe(accepts);
        expect(cluster.isIn('moving', 6)).toBe(true);
        await cluster.sleep(2_000);
        if (accepts) await cluster.write('more', 8);
        hold.drop();
        expect(await cluster.heals(6)).toBe(true);
      });
    },
  );
});

test('a member that is low on space deletes the ranges that it has handed over before the rebalance ends', async () => {
  const cluster = new FullCluster('replicated', {}, 6);
  await cluster.check(async ([node, low]) => {
    await cluster.write('file');
    const usage = { totalBytes: 1e12, freeBytes: 5e9, totalInodes: 0, freeInodes: 0 };
    jest.spyOn(low.disk, 'space').mockReturnValue(usage);
    await cluster.sleep(1_000);
    const getStoredBytes = (): number => cluster.getInstance(low).store.totals().bodyBytes;
    const storedBytes = getStoredBytes();
    const hold = cluster.stallRange();
    await cluster
      .getInstance(node)
      .service.changeTopology({ weights: { 'node:1': 0.2, 'node:2': 0.2, 'node:3': 0.2 } });
    expect(await cluster.eventually(() => getStoredBytes() < 0.7 * storedBytes, 15_000)).toBe(true);
    expect([cluster.isIn('moving', 6), cluster.isFull(low)]).toEqual([true, false]);
    hold.drop();
    expect(await cluster.heals(6)).toBe(true);
  });
});

describe('a join that waits for a node that is too small, until it is rolled back', () => {
  const NO_ROLLBACK = { joinChecksSpace: false };

  async function stallJoin(cluster: FullCluster, nodes: Nodes): Promise<void> {
    await cluster.write('file');
    const volumeBytes = 2 * nodes[0].disk.usedBytes();
    for (const node of nodes) limitVolume(node, volumeBytes, SCALE);
    const small = cluster.join(`node:${nodes.length + 1}`);
    limitVolume(small, Math.round(volumeBytes / 4), SCALE);
    await cluster.sleep(10_000);
    expect([cluster.isIn('moving', nodes.length + 1), cluster.isFull(small)]).toEqual([true, true]);
  }

  // The fifth member comes with more replicas of the system records.
  test.each(scaled([5], [4, 5]))('gives way to new weights for node %i', async (count) => {
    const cluster = new FullCluster('coded', NO_ROLLBACK, count - 1);
    await cluster.check(async (nodes) => {
      await stallJoin(cluster, nodes);
      for (const node of cluster.cluster.nodes()) cluster.scaleObjects(node);
      const weights = { [`node:${count}`]: 0.1 };
      expect((await cluster.getInstance(nodes[0]).service.changeTopology({ weights })).outcome).toBe('applied');
      expect(await cluster.heals(count)).toBe(true);
    });
  });

  test('gives way to further joins', async () => {
    const cluster = new FullCluster('coded', NO_ROLLBACK, 3);
    await cluster.check(async (nodes) => {
      await stallJoin(cluster, nodes);
      cluster.join('node:5');
      expect(await cluster.eventually(() => cluster.isIn('moving', 5), 15_000)).toBe(true);
    });
  });
});

describe('automatic removal', () => {
  const additions: [kind: Kind, usedFraction: number, addedCount: number][] = [
    ['coded', 0.93, 4],
    ['replicated', 0.93, 4],
  ];

  test.each(scaled(additions.slice(0, 1), additions))(
    'proceeds once new nodes make the data fit, although cleanup waits for the dead one (%s, %d, %d)',
    async (kind, usedFraction, addedCount) => {
      const { progress } = ReplicaCleanup.prototype as {
        progress: (this: unknown) => ReturnType<ReplicaCleanup['progress']>;
      };
      const spy = jest.spyOn(ReplicaCleanup.prototype, 'progress').mockImplementation(function (this: unknown) {
        const left = progress.call(this);
        return left && { ...left, bytesLeft: SCALE * left.bytesLeft };
      });
      const cluster = new FullCluster(kind);
      await cluster
        .check(async (nodes) => {
          await cluster.write('file', 2 * COUNT);
          for (const node of nodes) {
            cluster.fill(node, usedFraction);
            cluster.scaleObjects(node);
          }
          nodes[3].crash();
          await cluster.sleep(10_000);
          expect(cluster.isIn('stable', 4)).toBe(true);
          for (let i = 0; i < addedCount; i++) {
            const added = cluster.join(`node:${5 + i}`);
            limitVolume(added, 4 * nodes[0].disk.usedBytes(), SCALE);
            await cluster.eventually(() => added.instance() !== null);
            cluster.scaleObjects(added);
          }
          const isDeadRemoved = (): boolean =>
            nodes[0]
              .instance()
              ?.layout()
              ?.members.some(({ name }) => name === nodes[3].name) === false;
          expect(await cluster.eventually(isDeadRemoved, 50_000)).toBe(true);
          expect(await cluster.heals(3 + addedCount)).toBe(true);
        })
        .finally(() => spy.mockRestore());
    },
  );

  test.each(listCases({ removalChecksSpace: false }))(
    'waits until the data fits (%s, %j): %s',
    async (kind, rules, waits) => {
      const cluster = new FullCluster(kind, rules);
      await cluster.check(async ([node, small, , dead]) => {
        await cluster.write('file');
        limitVolume(small, Math.round(small.disk.usedBytes() / 0.88), 1);
        dead.crash();
        await cluster.sleep(15_000);
        const { members } = await cluster.getStatus(node);
        const trouble = members.find(({ name }) => name === dead.name)?.trouble ?? '';
        expect(trouble.includes('will not be removed: its data would fill node:2.')).toBe(waits);
        limitVolume(small, 2 ** 30, 1);
        expect(await cluster.heals(3)).toBe(true);
      });
    },
  );
});
