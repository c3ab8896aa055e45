/** A listing omits only deleted keys whose tombstones are chosen (rule R18). */
import { expect, test } from '@jest/globals';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { Scenario } from '../../support/scenario.ts';
import { runOnThreeNodes } from '../cluster/run-scenario.ts';

/**
 * Node b has missed an object, and only node a has accepted its deletion. Lists through a and b, neither of which has
 * the object, and then reads it through b and c.
 */
async function listThenRead(rules: Rules): Promise<unknown> {
  let result: unknown;
  await runOnThreeNodes(
    async (scenario, [a, b, c]) => {
      for (const peer of [a, c]) scenario.partition(b, peer);
      await scenario.put(a, 'file', 'content');
      void scenario.remove(a, 'file');
      const { store } = scenario.getInstance(a);
      await scenario.waitUntil(() => store.totals().tombstones > 0, 'node a has accepted the tombstone');
      scenario.partition(a, c);
      await scenario.sleep(50);
      // The restart discards the messages in flight and the hints.
      a.crash();
      a.start();
      scenario.heal(a, b);
      await scenario.waitUntil(() => a.instance()?.service.view().state === 'serving', 'node a is serving');
      const page = await scenario
        .getInstance(b)
        .service.objects.list({ prefix: 'f', delimiter: null, limit: 9, cursor: null });
      scenario.partition(a, b);
      scenario.heal(b, c);
      result = { listed: page.kind === 'page' ? page.objects : page.detail, read: await scenario.get(c, 'file') };
    },
    new Scenario(rules, { listing: { entriesMax: 3, scanLimit: 5 } }),
  );
  return result;
}

test('an object returns after a listing has shown it as deleted, unless the digests are compared', async () => {
  expect(await listThenRead(ALL_RULES)).toEqual({ listed: [], read: null });
  expect(await listThenRead({ ...ALL_RULES, listSkipsOnlyChosen: false })).toEqual({ listed: [], read: 'content' });
});
