/** Requests while a quorum is up, but fewer than k shards are reachable. */
import { expect, test } from '@jest/globals';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { authorizeOwner } from '../../../support/object-model-factory.ts';
import { BUCKET } from '../../../support/store-fixture.ts';
import { SIM_BODIES } from '../../harness/sim-tuning.ts';
import { Fixture, toCode } from '../model-fixture.ts';

test('requests that need the data fail as early as without a quorum', async () => {
  const { progressTimeoutMs } = NODE_TUNING.bodies;
  const scenario = new CodedScenario('4+1', { tuning: { bodies: { ...SIM_BODIES, progressTimeoutMs } } });
  const violations = await scenario.runOnCluster(async (nodes) => {
    const fixture = await new Fixture(scenario, nodes[0]).createBucket('enabled');
    const version = await fixture.put('a', generateText('a'));
    await scenario.waitUntilComplete(`${BUCKET}/a`);
    for (const node of nodes.slice(3)) node.crash();
    await scenario.sleep(12_000);
    const requests = {
      read: () => fixture.read('a'),
      overwrite: () => fixture.put('a', 'newer').catch(toCode),
      delete: () => fixture.model.objects.delete(authorizeOwner(BUCKET, 'a'), {}).catch(toCode),
    };
    const results = [];
    for (const [name, request] of Object.entries(requests)) {
      const startedAt = scenario.sim.clock.monotonicNow();
      const result = await request();
      const ms = scenario.sim.clock.monotonicNow() - startedAt;
      results.push([name, result, ms < 12_000 || ms]);
    }
    expect(results).toEqual(Object.keys(requests).map((name) => [name, 'DHT_ERR_NO_QUORUM', true]));
    for (const node of nodes.slice(3)) node.start();
    await scenario.sleep(5_000);
    expect(await fixture.read('a', version)).toBe(generateText('a'));
  });
  expect(violations).toEqual([]);
});
