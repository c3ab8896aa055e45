/** Each node measures how long the token ranges that it replicates are under-replicated. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { Scenario } from '../../../support/scenario.ts';
import { RecordingMeter } from '../../../support/recording-meter.ts';

test.each(['crash', 'stop'] as const)('under-replicated time grows from a %s until the catch-up', async (event) => {
  const scenario = new Scenario(ALL_RULES);
  const meter = new RecordingMeter();
  scenario.createMeter = (name) => (name === 'a:1' ? meter : new RecordingMeter());
  const underReplicatedSeconds = (): number => meter.value('dht_time_below_replication_factor_seconds_total', {});
  const violations = await scenario.run(async () => {
    const [a, , c] = await scenario.bootstrap(['a:1', 'b:1', 'c:1']);
    await scenario.sleep(5_000);
    const before = underReplicatedSeconds();
    await scenario.sleep(10_000);
    expect(underReplicatedSeconds()).toBe(before);
    await assertDefined(c, 'c')[event]();
    await scenario.sleep(10_000);
    // Failure detection takes up to two seconds.
    expect(underReplicatedSeconds() - before).toBeGreaterThan(7);
    expect(underReplicatedSeconds() - before).toBeLessThanOrEqual(10.5);
    assertDefined(c, 'c').start();
    await scenario.waitUntilHealthy(assertDefined(a, 'a'));
    await scenario.sleep(1_000);
    const after = underReplicatedSeconds();
    await scenario.sleep(10_000);
    expect(underReplicatedSeconds()).toBe(after);
  });
  expect(violations).toEqual([]);
});
