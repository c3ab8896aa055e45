/** A corrupt record is neither absent nor older, and it is lost only on evidence from every replica (rule R8). */
import { expect, test } from '@jest/globals';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { createDamageScenario, readOrFail } from '../../support/damage-scenario.ts';
import { runOnThreeNodes } from '../cluster/run-scenario.ts';
import { corruptRecord } from '../harness/record-damage.ts';

/** Corrupts the record on two replicas. The third has either an older version, or a good copy while it is down. */
async function readCorruptRecord(rules: Rules, third: 'stale' | 'down'): Promise<string> {
  let result = '';
  await runOnThreeNodes(async (scenario, [a, b, c]) => {
    await scenario.put(a, 'file', 'old');
    await scenario.sleep(100);
    if (third === 'stale') c.crash();
    await scenario.put(a, 'file', 'new');
    await scenario.sleep(100);
    for (const node of [a, b]) corruptRecord(node, 'file');
    if (third === 'down') c.crash();
    else {
      c.start();
      await scenario.sleep(5_000);
    }
    result = await readOrFail(scenario, a, 'file');
  }, createDamageScenario(rules));
  return result;
}

test('a corrupt record that counts as absent makes a read return NoSuchKey or an older version', async () => {
  expect(await readCorruptRecord(ALL_RULES, 'stale')).toBe('DHT_ERR_DATA_LOST');
  expect(await readCorruptRecord({ ...ALL_RULES, corruptCopyIsNotAbsent: false }, 'stale')).toMatch(/^(absent|old)$/);
});

test('a record is declared lost although a replica has it, unless every replica must reply', async () => {
  expect(await readCorruptRecord(ALL_RULES, 'down')).toBe('DHT_ERR_NO_QUORUM');
  expect(await readCorruptRecord({ ...ALL_RULES, lossNeedsEveryReplica: false }, 'down')).toBe('DHT_ERR_DATA_LOST');
});
