/** A running cluster needs no DNS, and reports the connections that it cannot open (protocol#name-resolution). */
import { describe, expect, test } from '@jest/globals';
import { ALL_RULES, type Rules } from '../../../../src/common/domain/rules.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { Scenario } from '../../../support/scenario.ts';
import type { LookupFault } from '../../harness/sim-network.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { SIM_BODIES } from '../../harness/sim-tuning.ts';

const TUNING = { bodies: SIM_BODIES, peer: { ...NODE_TUNING.peer, idleMs: 4_000 } };
/** Exceeds the idle timeout and the lifetime of an address. */
const OUTAGE_MS = 8_000;
const LARGE = generateText('x');

type Nodes = readonly [SimNode, SimNode, SimNode];

async function run(scenario: Scenario, steps: (nodes: Nodes) => Promise<void>): Promise<void> {
  const violations = await scenario.run(async () => {
    const nodes = (await scenario.bootstrap(['a:1', 'b:1', 'c:1'])) as Nodes;
    await scenario.waitUntilHealthy(nodes[0]);
    await steps(nodes);
  });
  expect(violations).toEqual([]);
}

function createScenario(rules: Partial<Rules> = {}): Scenario {
  return new Scenario({ ...ALL_RULES, ...rules }, TUNING);
}

async function startOutage(scenario: Scenario, fault: LookupFault): Promise<void> {
  scenario.network.setLookupFault(fault);
  await scenario.sleep(OUTAGE_MS);
}

test.each<LookupFault>(['servfail', 'nxdomain', 'hang', 3_000])('lookup fault %s fails no request', async (fault) => {
  const scenario = new CodedScenario('2+1', { tuning: TUNING });
  await run(scenario, async ([a, b]) => {
    await startOutage(scenario, fault);
    expect(await scenario.put(a, 'large', LARGE)).toBe('stored');
    expect(await scenario.get(b, 'large')).toBe(LARGE);
    expect((await scenario.getStatus(a)).health).toBe('healthy');
  });
});

test('a node that restarts during an outage rejoins', async () => {
  const scenario = createScenario();
  await run(scenario, async ([a, , c]) => {
    await startOutage(scenario, 'hang');
    c.crash();
    c.start();
    await scenario.sleep(OUTAGE_MS);
    expect(await scenario.put(c, 'large', LARGE)).toBe('stored');
    await scenario.waitUntilHealthy(a);
  });
});

test.each([
  ['no listener', undefined, null],
  ['another member', 'b', null],
  ['another member, and lookups are slow', 'b', 1_000],
])('a new address is found promptly if the old one leads to %s', async (_, successor, fault) => {
  const scenario = createScenario();
  await run(scenario, async ([a, b, c]) => {
    scenario.network.setLookupFault(fault);
    scenario.network.moveHost('c', 'new-c', successor);
    scenario.network.resetConnections(c.name);
    await scenario.sleep(3_000);
    b.crash();
    expect(await scenario.put(a, 'large', LARGE)).toBe('stored');
  });
});

describe('with established connections, but no new ones', () => {
  async function failLargePut(scenario: Scenario, coordinator: SimNode): Promise<void> {
    await startOutage(scenario, 'servfail');
    expect(await scenario.put(coordinator, 'large', LARGE)).not.toBe('stored');
  }

  test('every node reports it, no member is suspected, and health returns without a request', async () => {
    const scenario = createScenario({ keepLastAddress: false });
    await run(scenario, async (nodes) => {
      await failLargePut(scenario, nodes[0]);
      await scenario.sleep(OUTAGE_MS);
      for (const node of nodes) {
        const { causes, members } = await scenario.getStatus(node);
        expect(causes.map(({ code }) => code)).toContain('partial-partition');
        expect(members.map(({ liveness }) => liveness)).toEqual(['alive', 'alive', 'alive']);
      }
      expect((await scenario.getStatus(nodes[0])).tolerance.isAvailable).toBe(false);
      scenario.network.setLookupFault(null);
      await scenario.waitUntilHealthy(nodes[1]);
    });
  });

  test('status does not say that all data is available if a node is down too', async () => {
    const scenario = createScenario({ keepLastAddress: false });
    await run(scenario, async ([a, , c]) => {
      c.crash();
      await failLargePut(scenario, a);
      const { causes } = await scenario.getStatus(a);
      expect(causes.map(({ code }) => code)).toContain('node-down');
      expect(causes.map(({ summary }) => summary).join()).not.toContain('data is available');
    });
  });

  test('without reportFailedDials, status does not show it', async () => {
    const scenario = createScenario({ keepLastAddress: false, reportFailedDials: false });
    await run(scenario, async ([a]) => {
      await failLargePut(scenario, a);
      expect((await scenario.getStatus(a)).causes.map(({ code }) => code)).not.toContain('partial-partition');
    });
  });
});
