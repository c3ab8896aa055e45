/** Under each fault, all running nodes give the same truthful verdict, and it returns to healthy by itself. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { Scenario } from '../../../support/scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes, runOnThreeNodes } from '../run-scenario.ts';
import { peek } from '../../../support/peek.ts';

/** Covers failure detection, the disk usage sample and the grace period of repairs. */
const SETTLE_MS = 8_000;

/** Asserts that the nodes agree, and returns the verdict followed by the codes of its causes. */
async function getVerdict(scenario: Scenario, nodes: readonly SimNode[]): Promise<readonly string[]> {
  const statuses = await Promise.all(nodes.map((node) => scenario.getStatus(node)));
  const { health, causes, safety } = assertDefined(statuses[0], 'a status');
  for (const status of statuses) expect(status).toMatchObject({ health, causes, safety });
  return [health, ...causes.map(({ code }) => code)];
}

/** Asserts that, as soon as the first of three nodes reports health, all three hold the same records with bodies. */
async function expectRecovery(scenario: Scenario, nodes: readonly SimNode[]): Promise<void> {
  await scenario.waitUntilHealthy(assertDefined(nodes[0], 'a node'));
  const records = nodes.map((node) => peek(scenario.getInstance(node).store).describeAccepted());
  expect(new Set(records).size).toBe(1);
  for (const node of nodes) await scenario.checkBodies(node);
  await scenario.sleep(1_000);
  expect(await getVerdict(scenario, nodes)).toEqual(['healthy']);
}

async function putMany(scenario: Scenario, coordinator: SimNode, prefix: string, size = 10): Promise<void> {
  const puts = Array.from({ length: 20 }, (_, i) => scenario.put(coordinator, `${prefix} ${i}`, 'x'.repeat(size)));
  expect(new Set(await Promise.all(puts))).toEqual(new Set(['stored']));
}

test('stays healthy under load and during a rebalance, and reports the storage of every member', async () => {
  await runOnThreeNodes(async (scenario, nodes) => {
    for (let round = 0; round < 12; round++) {
      const requests = nodes.flatMap((node) => [scenario.put(node, `key ${round}`, 'x'), scenario.get(node, 'key 0')]);
      expect(await getVerdict(scenario, nodes)).toEqual(['healthy']);
      await Promise.all([...requests, scenario.sleep(600)]);
    }
    const joiner = scenario.addNode('node:4', ['node:1'], 0);
    await scenario.waitUntilQuiescent();
    await scenario.sleep(100);
    expect(await getVerdict(scenario, [...nodes, joiner])).toEqual(['healthy']);
    const { members } = await scenario.getStatus(joiner);
    expect(members.map(({ storage }) => storage?.totalBytes)).toEqual(Array(4).fill(2 ** 30));
  });
});

test('is degraded with one node down, unavailable with two, and healthy only once they have caught up', async () => {
  await runOnThreeNodes(async (scenario, [a, b, c]) => {
    c.crash();
    await putMany(scenario, a, 'missed');
    await scenario.sleep(SETTLE_MS);
    expect(await getVerdict(scenario, [a, b])).toEqual(['degraded', 'node-down']);
    b.crash();
    await scenario.sleep(SETTLE_MS);
    expect(await getVerdict(scenario, [a])).toEqual(['unavailable', 'no-quorum', 'no-voter-quorum']);
    a.crash();
    a.start();
    await scenario.sleep(SETTLE_MS);
    expect(await getVerdict(scenario, [a])).toEqual(['unavailable', 'no-quorum', 'no-voter-quorum']);
    for (const node of [b, c]) node.start();
    await expectRecovery(scenario, [a, b, c]);
  });
});

test('is not healthy while a member does not report, even before it is suspected', async () => {
  await runOnThreeNodes(async (scenario, [a, b, c]) => {
    c.crash();
    expect((await getVerdict(scenario, [a, b]))[0]).toBe('degraded');
  });
});

test('is degraded while a node is full, and until it has the writes that it missed', async () => {
  await runOnThreeNodes(async (scenario, [a, b, c]) => {
    await putMany(scenario, a, 'old', 50_000);
    c.fillVolume(0.98);
    await scenario.sleep(SETTLE_MS);
    await putMany(scenario, a, 'missed');
    // Long enough for the repair backoff to exceed SETTLE_MS.
    await scenario.sleep(70_000);
    expect(await getVerdict(scenario, [a, b, c])).toEqual(['degraded', 'node-full', 'catching-up']);
    b.fillVolume(0.93);
    await scenario.sleep(SETTLE_MS);
    expect(await getVerdict(scenario, [a, b, c])).toEqual([
      'unavailable',
      'writes-rejected',
      'node-full',
      'catching-up',
    ]);
    for (const node of [b, c]) node.disk.setCapacity(2 ** 30);
    await scenario.sleep(SETTLE_MS);
    expect(scenario.getInstance(c).service.ring().repair.keysPending).toBe(0);
    await expectRecovery(scenario, [a, b, c]);
  });
});

test.each([
  [0, 1],
  [1, 2],
  [2, 0],
])('all nodes report the broken link from node %i to node %i', async (from, to) => {
  await runOnThreeNodes(async (scenario, nodes) => {
    const [source, target] = [assertDefined(nodes[from], 'source'), assertDefined(nodes[to], 'target')];
    scenario.network.block(source.name, target.name);
    await scenario.sleep(SETTLE_MS);
    await putMany(scenario, source, 'missed');
    await scenario.sleep(SETTLE_MS);
    for (let i = 0; i < 5; i++) {
      expect((await getVerdict(scenario, nodes)).slice(0, 2)).toEqual(['degraded', 'partial-partition']);
      await scenario.sleep(1_300);
    }
    scenario.heal(source, target);
    await expectRecovery(scenario, nodes);
  });
});

test.each(['a crash', 'an overflow'])(
  'is not healthy while writes are missing whose hints %s has lost',
  async (loss) => {
    const hints = { ...NODE_TUNING.hints, ...(loss === 'an overflow' && { entriesMax: 0 }) };
    await runOnThreeNodes(
      async (scenario, [a, b, c]) => {
        await scenario.waitUntilHealthy(b);
        // The partition is too short for the failure detector, so only the coordinator knows of the missed writes.
        scenario.network.block(a.name, c.name);
        await putMany(scenario, a, 'missed');
        if (loss === 'a crash') a.crash();
        scenario.network.resetConnections(c.name);
        scenario.heal(a, c);
        if (loss === 'a crash') a.start();
        await scenario.sleep(SETTLE_MS);
        await expectRecovery(scenario, [b, a, c]);
      },
      new Scenario(ALL_RULES, { hints }),
    );
  },
);

test('is degraded until a corrupt replica is repaired', async () => {
  const corruptions = { ...NODE_TUNING.corruptions, delayMinMs: 10_000 };
  await runOnThreeNodes(
    async (scenario, [a, b, c]) => {
      const body = 'easy to find in the log '.repeat(20);
      await scenario.put(a, 'file', body);
      await scenario.sleep(1_000);
      for (const [path, bytes] of c.disk.snapshot())
        if (bytes.includes(body)) c.disk.flipBit(path, bytes.indexOf(body), 2);
      while (scenario.getInstance(c).service.view().storage.scrub.corrupt === 0) await scenario.sleep(500);
      expect(await getVerdict(scenario, [a, b, c])).toEqual(['degraded', 'corrupt-replicas']);
      await expectRecovery(scenario, [a, b, c]);
    },
    new Scenario(ALL_RULES, { corruptions }),
  );
});

test('nodes that share no token range with a failed node report it too', async () => {
  await runOnNodes(7, async (scenario, [failed, ...others]) => {
    assertDefined(failed, 'a node').crash();
    await scenario.sleep(SETTLE_MS);
    expect(await getVerdict(scenario, others)).toEqual(['degraded', 'node-down']);
  });
});

test('a single node is healthy, unless it is what remains of a cluster', async () => {
  const scenario = new Scenario(ALL_RULES);
  const violations = await scenario.run(async () => {
    const first = scenario.addNode('node:1', [], 1);
    await scenario.waitUntilQuiescent();
    expect(await getVerdict(scenario, [first])).toEqual(['healthy']);
    const second = scenario.addNode('node:2', ['node:1'], 0);
    await scenario.waitUntilQuiescent();
    await scenario.getInstance(second).service.leave();
    await scenario.sleep(SETTLE_MS);
    first.crash();
    first.start();
    await scenario.sleep(SETTLE_MS);
    expect((await scenario.getStatus(first)).members).toHaveLength(1);
    expect(await getVerdict(scenario, [first])).toEqual(['degraded', 'too-few-replicas']);
    await scenario.getInstance(first).service.changeTopology({ replicationFactor: 1, acceptFewerReplicas: true });
    await scenario.sleep(1_000);
    expect(await getVerdict(scenario, [first])).toEqual(['healthy']);
  });
  expect(violations).toEqual([]);
});
