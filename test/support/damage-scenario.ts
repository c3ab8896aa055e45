/** Scenarios with corrupt records on complete simulated nodes. */
import { NODE_TUNING, type NodeTuning } from '../../src/node/lifecycle/node-tuning.ts';
import { ALL_RULES, type Rules } from '../../src/common/domain/rules.ts';
import type { SimNode } from '../simulation/harness/sim-node.ts';
import { Scenario } from './scenario.ts';

/** Has no caches, so that damage takes effect at once. */
export function createDamageScenario(rules: Rules = ALL_RULES, tuning: Partial<NodeTuning> = {}): Scenario {
  const space = { ...NODE_TUNING.store.space, ballastBytes: 4096, ballastChunkBytes: 1024 };
  const maintenance = { ...NODE_TUNING.store.maintenance, checkpointBytes: 2 ** 20 };
  return new Scenario(rules, {
    ...tuning,
    store: { ...NODE_TUNING.store, segmentBytes: 2 ** 20, recordCacheBytes: 0, bodyCacheBytes: 0, space, maintenance },
  });
}

/** Returns the body as text, "absent", or the error code. */
export async function readOrFail(scenario: Scenario, node: SimNode, name: string): Promise<string> {
  const outcome = await scenario.getInstance(node).service.objects.get({ name, wantBody: true });
  return outcome.kind === 'found' ? String(outcome.body) : outcome.kind === 'absent' ? 'absent' : outcome.code;
}
