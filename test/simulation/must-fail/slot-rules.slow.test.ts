import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';

const NAMES = Array.from({ length: 12 }, (_, i) => `object ${i}`);

/** A node joins a 2+1 cluster, but cannot fetch any shard for longer than a majority needs to catch up. */
function runSlowJoin(rules: Partial<Rules>): Promise<readonly string[]> {
  const scenario = new CodedScenario('2+1', { rules });
  return scenario.runOnCluster(async ([first]) => {
    for (const name of NAMES) {
      await scenario.put(assertDefined(first, 'a node'), name, generateText(name));
      await scenario.waitUntilComplete(name);
    }
    const hold = scenario.hold((message, from) => message.kind === 'chunk-fetch' && from === 'node:4');
    const joiner = scenario.join('node:4');
    await scenario.sleep(6_000);
    hold.release();
    await scenario.waitUntilQuiescent();
    for (const name of NAMES) expect(await scenario.get(joiner, name)).toBe(generateText(name));
  });
}

test('a slow join keeps every shard', async () => {
  expect(await runSlowJoin({})).toEqual([]);
});

test('the simulator detects that a new replica takes the slot of a retained one', async () => {
  expect((await runSlowJoin({ inheritSlot: false })).join()).toContain('duplicate slot');
});

test('the simulator detects that a rebalance completes before a new replica has its shards', async () => {
  expect((await runSlowJoin({ awaitNewcomer: false }))[0]).toMatch(/^I33/);
});
