/** Hinted handoff and anti-entropy repair the writes that a replica missed while it was unavailable. */
import { describe, expect, test } from '@jest/globals';
import { equalBallots, ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import type { Scenario } from '../../../support/scenario.ts';
import { runOnThreeNodes } from '../run-scenario.ts';
import { peek } from '../../../support/peek.ts';

/** Counts the keys whose accepted ballots differ between two nodes. */
function countDivergentKeys(scenario: Scenario, a: SimNode, b: SimNode): number {
  const [storeA, storeB] = [scenario.getInstance(a).store, scenario.getInstance(b).store];
  const keys = new Set(
    [storeA, storeB].flatMap((store) =>
      peek(store)
        .listRegisters()
        .map(({ key }) => key),
    ),
  );
  return [...keys].filter(
    (key) =>
      !equalBallots(
        peek(storeA).getSummary(key)?.accepted ?? ZERO_BALLOT,
        peek(storeB).getSummary(key)?.accepted ?? ZERO_BALLOT,
      ),
  ).length;
}

function haveSameRecords(scenario: Scenario, ...nodes: readonly SimNode[]): boolean {
  return new Set(nodes.map((node) => peek(scenario.getInstance(node).store).describeAccepted())).size === 1;
}

async function waitForConvergence(scenario: Scenario, a: SimNode, b: SimNode, c: SimNode): Promise<void> {
  await scenario.waitUntil(
    () => haveSameRecords(scenario, a, b, c),
    () => `${countDivergentKeys(scenario, a, c)} divergent keys are repaired`,
  );
}

async function putAll(scenario: Scenario, coordinator: SimNode, count: number, body: string): Promise<void> {
  for (let offset = 0; offset < count; offset += 100) {
    await Promise.all(
      Array.from({ length: Math.min(100, count - offset) }, (_, i) =>
        scenario.put(coordinator, `file ${offset + i}`, `${body} ${offset + i}`),
      ),
    );
  }
}

/** Writes the objects while `replica` is partitioned, too briefly for the failure detector to notice. */
async function putDuringPartition(
  scenario: Scenario,
  coordinator: SimNode,
  replica: SimNode,
  names: readonly string[],
): Promise<void> {
  scenario.network.block(coordinator.name, replica.name);
  for (const name of names) await scenario.put(coordinator, name, `new ${name}`);
  scenario.network.resetConnections(replica.name);
  scenario.network.heal(coordinator.name, replica.name);
}

describe('a replica that missed individual writes', () => {
  test('is repaired within seconds by hinted handoff', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      await putAll(scenario, a, 20, 'before');
      await putDuringPartition(scenario, a, c, ['file 3', 'file 7', 'another']);
      expect(countDivergentKeys(scenario, a, c)).toBe(3);
      await waitForConvergence(scenario, a, b, c);
      const { repair } = scenario.getInstance(a).service.ring();
      expect(repair).toMatchObject({ underReplicatedObjects: 0, hintsQueued: 0, oldestUnrepairedSeconds: null });
    });
  });

  test('is reported as under-replicated until it is repaired', async () => {
    await runOnThreeNodes(async (scenario, [a, , c]) => {
      await putAll(scenario, a, 20, 'before');
      await scenario.sleep(100);
      c.crash();
      await scenario.sleep(3_000);
      await scenario.put(a, 'file 3', 'during outage');
      await scenario.sleep(3_000);
      const status = scenario.getInstance(a).service.ring();
      expect(status).toMatchObject({ isSafe: false, repair: { underReplicatedObjects: 20, hintsQueued: 1 } });
      expect(status.repair.summary).toMatch(
        /20 objects are under-replicated; the oldest repair has been pending for \d+ s/,
      );
      c.start();
      await scenario.waitUntilQuiescent();
      await scenario.waitUntilHealthy(a);
    });
  });
});

describe('a replica that was unavailable', () => {
  test('converges within seconds after missing 500 writes', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      await putAll(scenario, a, 300, 'before');
      c.crash();
      await putAll(scenario, a, 500, 'during outage');
      expect(countDivergentKeys(scenario, a, b)).toBe(0);
      c.start();
      await scenario.waitUntilQuiescent();
      const missedCount = countDivergentKeys(scenario, a, c);
      const startMs = scenario.sim.clock.nowMs();
      await waitForConvergence(scenario, a, b, c);
      expect(missedCount).toBeGreaterThan(0);
      expect(scenario.sim.clock.nowMs() - startMs).toBeLessThan(3_000);
      await scenario.checkBodies(c);
    });
  }, 120_000);

  test('converges through anti-entropy alone when all hints are lost', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      await putAll(scenario, a, 50, 'before');
      await scenario.sleep(100);
      c.crash();
      await putAll(scenario, a, 30, 'during outage');
      await scenario.sleep(3_000);
      for (const node of [a, b]) node.crash();
      for (const node of [a, b, c]) node.start();
      await scenario.waitUntilQuiescent();
      expect(scenario.getInstance(a).service.ring().repair.hintsQueued).toBe(0);
      await waitForConvergence(scenario, a, b, c);
      await scenario.waitUntilHealthy(c);
    });
  });

  test('converges after a partition heals', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      await putAll(scenario, a, 40, 'before');
      scenario.partition(a, c);
      scenario.partition(b, c);
      await scenario.sleep(5_000);
      await putAll(scenario, a, 60, 'during outage');
      scenario.heal(a, c);
      scenario.heal(b, c);
      expect(countDivergentKeys(scenario, a, c)).toBe(60);
      await waitForConvergence(scenario, a, b, c);
    });
  });
});
