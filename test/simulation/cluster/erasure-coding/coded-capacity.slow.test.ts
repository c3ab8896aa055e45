/** Coded clusters that fill up, and the changes that move shards to relieve them. */
import { expect, test } from '@jest/globals';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { limitVolume } from '../../../support/limit-volume.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes, runOnThreeNodes } from '../run-scenario.ts';

const VOLUME_BYTES = 4 * 2 ** 20;

test('a 2+1 cluster holds about twice a volume, and once full frees deleted shards without delay', async () => {
  const scenario = new CodedScenario('2+1', { tuning: { shardSweeper: NODE_TUNING.shardSweeper } });
  const text = generateText('body', 200_000);
  await runOnThreeNodes(async (_, nodes) => {
    const [node] = nodes;
    for (const each of nodes) limitVolume(each, VOLUME_BYTES);
    let count = 0;
    for (; (await scenario.put(node, `file ${count}`, text)) === 'stored'; count++) await scenario.sleep(1_000);
    expect(count * text.length).toBeGreaterThan(1.7 * VOLUME_BYTES);
    for (let i = 0; i < count; i += 3) expect(await scenario.remove(node, `file ${i}`)).toBe('deleted');
    await scenario.sleep(20_000);
    for (let i = 0; i < count / 6; i++) expect(await scenario.put(node, `new ${i}`, text)).toBe('stored');
    expect(scenario.getSummary(node, 'new 0')?.dataShards).toBe(2);
    expect(await scenario.get(node, 'file 1')).toBe(text);
  }, scenario);
});

test('a change of weights, a leave and the removal of a dead member each end with all shards in place', async () => {
  const scenario = new CodedScenario('2+1');
  const names = Array.from({ length: 20 }, (_, i) => `file ${i}`);
  await runOnNodes(
    5,
    async (_, nodes) => {
      const [node, , , leaving, dead] = nodes as [SimNode, SimNode, SimNode, SimNode, SimNode];
      const { service } = scenario.getInstance(node);
      const expectComplete = async (epoch: number): Promise<void> => {
        await scenario.waitUntil(() => service.ring().epoch >= epoch, `epoch ${epoch} begins`);
        await scenario.waitUntilHealthy(node);
        await scenario.sleep(10_000);
        for (const name of names) await scenario.waitUntilComplete(name);
        const running = nodes.filter((each) => each.instance() !== null);
        expect(running.flatMap((each) => scenario.listShards(each))).toHaveLength(3 * names.length);
      };
      for (const name of names) await scenario.put(node, name, generateText(name));
      const before = scenario.listShards(leaving).length;
      await service.changeTopology({ weights: { 'node:4': 8 } });
      await expectComplete(4);
      expect(scenario.listShards(leaving).length).toBeGreaterThan(before);
      expect(await service.remove('node:4')).toEqual({ kind: 'leaving' });
      await expectComplete(service.ring().epoch + 1);
      dead.crash();
      await scenario.sleep(15_000);
      expect(await service.remove('node:5')).toEqual({ kind: 'leaving' });
      await expectComplete(service.ring().epoch + 1);
      for (const name of names) expect(await scenario.get(node, name)).toBe(generateText(name));
    },
    scenario,
  );
});

test('a join overtakes a leave that waits for a full node, and the leave then finishes', async () => {
  const membership = { ...NODE_TUNING.membership, cleanupWaitMs: 10_000 };
  const scenario = new CodedScenario('2+1', { tuning: { membership, scrub: NODE_TUNING.scrub } });
  const names = Array.from({ length: 60 }, (_, i) => `file ${i}`);
  await runOnNodes(
    4,
    async (_, nodes) => {
      const [node, , full] = nodes as [SimNode, SimNode, SimNode];
      const { service } = scenario.getInstance(node);
      const expectMembers = async (...expected: number[]): Promise<void> => {
        const list = (): string[] => service.ring().members.map(({ name, state }) => `${name} ${state}`);
        const wanted = expected.map((i) => `node:${i} member`);
        await scenario.sim.waitUntil(() => list().sort().join() === wanted.join(), 60_000, 500);
        expect(list().sort()).toEqual(wanted);
      };
      for (const name of names) await scenario.put(node, name, generateText(name, 20_000));
      const hold = scenario.hold(({ kind }, from) => kind === 'page' && from === full.name);
      expect(await service.remove('node:4')).toEqual({ kind: 'leaving' });
      const { totalBytes, freeBytes } = full.disk.space();
      limitVolume(full, Math.round((totalBytes - freeBytes) / 0.98));
      await scenario.sleep(10_000);
      hold.drop();
      await scenario.sleep(15_000);
      const { phase, causes } = await scenario.getStatus(node);
      expect(phase).toBe('moving');
      for (const name of ['node:5', 'node:6']) scenario.join(name);
      await expectMembers(1, 2, 3, 4, 5, 6);
      expect(causes.find(({ code }) => code === 'node-full')?.summary).toContain('The rebalance may wait for node:3');
      await expectMembers(1, 2, 3, 5, 6);
      for (const name of names) await scenario.waitUntilComplete(name);
    },
    scenario,
  );
});
