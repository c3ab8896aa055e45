/** Two chaos scenarios: a Kubernetes API outage, and a random sequence of the other scenarios. */
import { pick } from '../../simulation/harness/sim-random.ts';
import { CRASH_SCENARIOS } from './scenarios-failures.ts';
import { FAULT_SCENARIOS } from './scenarios-faults.ts';
import { MEMBERSHIP_SCENARIOS } from './scenarios-membership.ts';
import type { Scenario } from './scenario.ts';

const HEALTHY_TIMEOUT_MS = 300_000;
const API_OUTAGE_MS = 15_000;

export const API_OUTAGE: Scenario = {
  number: 28,
  name: 'api-outage',
  description: 'the Kubernetes API hangs or returns 410 or 500; the running cluster is unaffected',
  replicas: 3,
  requiredCapabilities: ['api-faults'],
  steps: async (cluster, context) => {
    await context.measureAvailability('API outage', async () => {
      for (const fault of ['hang', 410, 500] as const) {
        context.logAction(`API fault ${String(fault)}`);
        await cluster.setApiFault(fault);
        await context.sleep(API_OUTAGE_MS / 3);
        if (fault === 'hang') await cluster.kill([1]);
      }
      await cluster.waitUntilReady([0, 1, 2], HEALTHY_TIMEOUT_MS);
      await cluster.setApiFault(null);
    });
  },
};

/** Excluded from the random sequence. */
const SLOW_SCENARIOS = ['cold-start', 'kill-leaving-node', 'kill-leaving-nodes'];

export function createLocalRandomScenario(minutes: number): Scenario {
  const candidates = [...CRASH_SCENARIOS, ...MEMBERSHIP_SCENARIOS, ...FAULT_SCENARIOS, API_OUTAGE].filter(
    ({ name }) => !SLOW_SCENARIOS.includes(name),
  );
  return {
    number: 30,
    name: 'random',
    description: `runs randomly chosen scenarios for ${minutes} minutes`,
    replicas: 3,
    requiredCapabilities: [],
    allowedExitCodes: [1],
    steps: async (cluster, context) => {
      const supported = candidates.filter(
        ({ requiredCapabilities }) =>
          requiredCapabilities.every((capability) => cluster.capabilities.has(capability)) &&
          !requiredCapabilities.includes('full-disk'),
      );
      const deadline = performance.now() + minutes * 60_000;
      const counts = new Map<string, number>();
      while (performance.now() < deadline) {
        const scenario = pick(context.random, supported);
        counts.set(scenario.name, (counts.get(scenario.name) ?? 0) + 1);
        context.logAction(`${scenario.name}:`);
        if (cluster.replicas !== scenario.replicas) {
          context.logAction(`scale to ${scenario.replicas}`);
          await cluster.scale(scenario.replicas);
          await cluster.waitUntilHealthy(HEALTHY_TIMEOUT_MS);
        }
        await scenario.steps(cluster, context);
        await cluster.heal();
        await cluster.waitUntilHealthy(HEALTHY_TIMEOUT_MS);
      }
      context.report(`scenarios: ${[...counts].map(([name, count]) => `${name} ${count}`).join(', ')}`);
    },
  };
}
