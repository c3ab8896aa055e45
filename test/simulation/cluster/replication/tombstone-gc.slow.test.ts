/**
 * A tombstone is purged only after every replica stores it, and the deleted value never reappears. Each replica keeps a
 * watermark: the highest Paxos ballot among the tombstones that it has purged.
 */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { getBallotWallMs, ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { KEY_BITS, Scenario } from '../../../support/scenario.ts';
import { runOnNodes, runOnThreeNodes, type ThreeNodeSteps } from '../run-scenario.ts';
import { peek } from '../../../support/peek.ts';

const NODE_NAMES = ['node:1', 'node:2', 'node:3'];
const GRACE_PERIOD_MS = 2_000;
const KEY = objectKey('file', KEY_BITS);
const tombstoneGc = {
  ...NODE_TUNING.tombstoneGc,
  ageMs: GRACE_PERIOD_MS,
  minSinceAcceptMs: 500,
  staggerMs: 1_000,
  passDurationMs: 300,
  stepMs: 5,
};

function runScenario(steps: ThreeNodeSteps): Promise<void> {
  return runOnThreeNodes(steps, new Scenario(ALL_RULES, { tombstoneGc }));
}

const countTombstones = (scenario: Scenario, nodes: readonly SimNode[]): readonly number[] =>
  nodes.map((node) => scenario.getInstance(node).store.totals().tombstones);
const arePurged = (scenario: Scenario, nodes: readonly SimNode[]) => (): boolean =>
  countTombstones(scenario, nodes).every((count) => count === 0);

describe('a tombstone', () => {
  test('is purged from all replicas after the grace period, and not before', async () => {
    await runScenario(async (scenario, nodes) => {
      await scenario.put(nodes[0], 'file', 'gone soon');
      await scenario.remove(nodes[1], 'file');
      await scenario.sleep(GRACE_PERIOD_MS - 100);
      expect(countTombstones(scenario, nodes)).toEqual([1, 1, 1]);
      await scenario.waitUntil(arePurged(scenario, nodes), 'the tombstone is purged');
      for (const node of nodes) {
        expect(peek(scenario.getInstance(node).store).getSummary(KEY)).toBe(null);
        expect(await scenario.get(node, 'file')).toBe(null);
      }
      await scenario.put(nodes[2], 'file', 'again');
      expect(await scenario.get(nodes[0], 'file')).toBe('again');
    });
  });

  test.each([0, 1, 2])('is not purged early when the clock of replica %d is ten days ahead', async (skewedIndex) => {
    await runScenario(async (scenario, nodes) => {
      await scenario.put(nodes[0], 'file', 'gone soon');
      await scenario.remove(nodes[0], 'file');
      const { skew } = assertDefined(nodes[skewedIndex], 'node');
      skew.skewMs = 10 * 86_400_000;
      await scenario.sleep(GRACE_PERIOD_MS / 2 - 100);
      expect(countTombstones(scenario, nodes)).toEqual([1, 1, 1]);
      await scenario.waitUntil(arePurged(scenario, nodes), 'the tombstone is purged');
      skew.skewMs = 0;
      for (const node of nodes) expect(await scenario.put(node, 'file', 'again')).toBe('stored');
    });
  });

  test('is not purged early when it was written by a node whose clock is ten days behind', async () => {
    await runScenario(async (scenario, nodes) => {
      await scenario.sleep(3_000);
      nodes[0].skew.skewMs = -10 * 86_400_000;
      await scenario.put(nodes[0], 'file', 'gone soon');
      await scenario.sleep(2 * GRACE_PERIOD_MS);
      await scenario.remove(nodes[0], 'file');
      await scenario.sleep(GRACE_PERIOD_MS - 100);
      expect(countTombstones(scenario, nodes)).toEqual([1, 1, 1]);
    });
  });

  test('is kept while a replica with the old value is down, so the value is not resurrected', async () => {
    await runScenario(async (scenario, nodes) => {
      const [a, b, c] = nodes;
      await scenario.put(a, 'file', 'old');
      await scenario.sleep(50);
      c.crash();
      await scenario.remove(a, 'file');
      await scenario.sleep(10 * GRACE_PERIOD_MS);
      expect(countTombstones(scenario, [a, b])).toEqual([1, 1]);
      c.start();
      await scenario.waitUntilQuiescent();
      await scenario.waitUntil(arePurged(scenario, nodes), 'the tombstone is purged');
      for (const node of nodes) expect(await scenario.get(node, 'file')).toBe(null);
      scenario.partition(a, c);
      expect(await scenario.get(b, 'file')).toBe(null);
    });
  });

  test('is purged when it remains on only one replica, and the watermarks survive a restart', async () => {
    await runScenario(async (scenario, nodes) => {
      const [a, b, c] = nodes;
      await scenario.put(a, 'file', 'x');
      await scenario.remove(a, 'file');
      await scenario.sleep(50);
      const ballot = assertDefined(peek(scenario.getInstance(a).store).getSummary(KEY), 'tombstone').accepted;
      // Simulate a lost purge message to the third replica.
      for (const node of [a, b])
        expect(await scenario.getInstance(node).store.registers.purgeTombstones([{ key: KEY, ballot }])).toBe(1);
      expect(countTombstones(scenario, nodes)).toEqual([0, 0, 1]);
      await scenario.waitUntil(arePurged(scenario, nodes), 'the tombstone is purged');
      await scenario.sleep(50);
      await scenario.restartAll(nodes);
      for (const node of nodes) expect(scenario.getInstance(node).store.registers.watermark(KEY)).toEqual(ballot);
      expect(await scenario.get(c, 'file')).toBe(null);
    });
  });

  test('left on a leaving node does not block its exit once the other replicas have purged the key', async () => {
    await runScenario(async (scenario, nodes) => {
      const d = scenario.addNode('node:4', NODE_NAMES, 1);
      await scenario.waitUntil(() => d.instance()?.layout()?.phase === 'stable', 'the node has joined');
      for (let i = 0; i < 20; i++) {
        await scenario.put(nodes[0], `file ${i}`, 'x');
        await scenario.remove(nodes[0], `file ${i}`);
      }
      expect(scenario.getInstance(d).store.totals().tombstones).toBeGreaterThan(0);
      await scenario.getInstance(d).service.leave();
      await scenario.waitUntil(
        () =>
          scenario.getInstance(nodes[0]).layout()?.phase === 'stable' &&
          scenario.getInstance(nodes[0]).layout()?.members.length === 3,
        'the node is removed from the layout',
      );
      // Partition the leaving node before it can finish its cleanup, so that only its peers purge the tombstones.
      for (const node of nodes) scenario.partition(node, d);
      await scenario.waitUntil(arePurged(scenario, nodes), 'the other nodes have purged the tombstones');
      expect(scenario.getInstance(d).store.totals().tombstones).toBeGreaterThan(0);
      scenario.network.healAll();
      await scenario.waitUntil(() => d.instance() === null, 'the leaving node has exited');
    });
  });
});

describe('after a clock that was two years ahead is corrected', () => {
  const YEARS_MS = 730 * 86_400_000;

  test.each([
    [1, 1, true],
    [1, 1, false],
    [3, 3, true],
    [3, 3, false],
    [3, 1, true],
  ])('on %i nodes (%i wrong, crashed: %s), ballots recover and tombstones are purged', (count, wrongCount, crashes) => {
    const steps: Parameters<typeof runOnNodes>[1] = async (scenario, nodes) => {
      const [node, wrong] = [assertDefined(nodes[0], 'node'), nodes.slice(0, wrongCount)];
      const getStore = () => scenario.getInstance(node).store;
      await scenario.sleep(3_000);
      for (const { skew } of wrong) skew.skewMs = YEARS_MS;
      await scenario.sleep(3_000);
      await scenario.put(node, 'file', 'x');
      if (crashes) for (const victim of wrong) victim.crash();
      for (const { skew } of wrong) skew.skewMs = 0;
      if (crashes) for (const victim of wrong) victim.start();
      await scenario.sleep(5_000);
      const { epoch } = assertDefined(scenario.getInstance(node).layout(), 'layout');

      await scenario.put(node, 'new', 'x');
      const { version } = assertDefined(peek(getStore()).getSummary(objectKey('new', KEY_BITS)), 'record');
      expect(getBallotWallMs(version)).toBeLessThan(scenario.sim.clock.wallNow() + 5_000);

      await scenario.remove(node, 'file');
      await scenario.sleep(GRACE_PERIOD_MS - 100);
      expect(countTombstones(scenario, nodes)).toEqual(nodes.map(() => 1));
      await scenario.waitUntil(arePurged(scenario, nodes), 'the tombstone is purged');
      expect(getBallotWallMs(getStore().registers.watermark(KEY))).toBeLessThan(scenario.sim.clock.wallNow());
      expect(await scenario.get(node, 'file')).toBe(null);
      // A minority of clocks moves no ballot, so it costs no layout change.
      expect(scenario.getInstance(node).layout()?.epoch).toBe(epoch + Number(wrongCount === count));
      if (wrongCount < count)
        expect(getBallotWallMs(getStore().registers.recoveredPromiseCeiling)).toBeLessThan(
          scenario.sim.clock.wallNow(),
        );
    };
    return runOnNodes(count, steps, new Scenario(ALL_RULES, { tombstoneGc }));
  });
});

describe('the promise of an empty register', () => {
  test('is purged after the grace period, and the watermark keeps it across a restart', async () => {
    await runScenario(async (scenario, nodes) => {
      const listStores = () => nodes.map((node) => scenario.getInstance(node).store);
      await scenario.remove(nodes[0], 'file');
      await scenario.sleep(GRACE_PERIOD_MS - 100);
      expect(listStores().map((store) => peek(store).getSummary(KEY)?.kind)).toEqual(['none', 'none', 'none']);
      const promises = listStores().map((store) => peek(store).getSummary(KEY)?.promised);
      await scenario.sleep(GRACE_PERIOD_MS);
      await scenario.restartAll(nodes);
      expect(listStores().map((store) => peek(store).getSummary(KEY))).toEqual([null, null, null]);
      expect(listStores().map((store) => store.registers.watermark(KEY))).toEqual(promises);
      expect(await scenario.put(nodes[1], 'file', 'new')).toBe('stored');
    });
  });

  test('is kept while another replica has a value', async () => {
    await runScenario(async (scenario, nodes) => {
      await scenario.put(nodes[0], 'template', '');
      await scenario.sleep(2 * GRACE_PERIOD_MS);
      const { store } = scenario.getInstance(nodes[2]);
      const templateKey = objectKey('template', KEY_BITS);
      const summary = assertDefined(peek(store).getSummary(templateKey), 'summary');
      const { record } = assertDefined(await store.registers.load(templateKey, summary), 'record');
      const { accepted } = summary;
      // Simulate a write whose ACCEPT reached only one replica.
      await scenario.getInstance(nodes[0]).store.registers.accept(KEY, 'file', accepted, record);
      await store.registers.promise(KEY, 'file', accepted, null);
      await scenario.sleep(GRACE_PERIOD_MS);
      expect(store.registers.watermark(KEY)).toEqual(ZERO_BALLOT);
    });
  });
});
