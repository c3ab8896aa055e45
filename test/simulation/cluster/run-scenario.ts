/** Runs test steps on a newly bootstrapped simulated cluster and asserts that no invariant was violated. */
import { expect } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { Scenario } from '../../support/scenario.ts';
import type { SimNode } from '../harness/sim-node.ts';

export type ThreeNodeSteps = (scenario: Scenario, nodes: readonly [SimNode, SimNode, SimNode]) => Promise<void>;

/** Runs `steps` on `count` nodes named `node:1`, `node:2`, and so on. */
export async function runOnNodes(
  count: number,
  steps: (scenario: Scenario, nodes: readonly SimNode[]) => Promise<void>,
  scenario = new Scenario(ALL_RULES),
): Promise<void> {
  const names = Array.from({ length: count }, (_, i) => `node:${i + 1}`);
  const violations = await scenario.run(async () => {
    await steps(scenario, await scenario.bootstrap(names));
  });
  expect(violations).toEqual([]);
}

export function runOnThreeNodes(steps: ThreeNodeSteps, scenario = new Scenario(ALL_RULES)): Promise<void> {
  return runOnNodes(
    3,
    (_, [a, b, c]) => steps(scenario, [assertDefined(a, 'a'), assertDefined(b, 'b'), assertDefined(c, 'c')]),
    scenario,
  );
}
