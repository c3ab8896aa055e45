/** A recoded body replaces only the body that it was made from (rule C7). */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { CodedScenario, generateText, isCopyEnd } from '../../support/coded-scenario.ts';
import { commitBody, readRegister, stageText } from '../../support/staged-writes.ts';
import { FAST_RECODER } from '../harness/sim-tuning.ts';

/** Overwrites an object while its recode is staged but not committed, and returns what a read then gets. */
async function overwriteDuringRecode(rules: Partial<Rules>): Promise<string | null> {
  const scenario = new CodedScenario('2+1', { rules, tuning: FAST_RECODER });
  let result: string | null = null;
  const violations = await scenario.runOnCluster(async ([node]) => {
    const [owner, other] = scenario.findReplicas('file', assertDefined(node, 'a node')).map((n) => scenario.getNode(n));
    const client = assertDefined(other, 'a replica');
    await scenario.put(client, 'file', generateText('old'));
    const hold = scenario.hold((message, from) => isCopyEnd(message) && from === owner?.name);
    await scenario.getInstance(client).service.changeTopology({ code: 'none' });
    await scenario.waitUntil(() => hold.messages.length > 0, 'the recode has sent its data');
    await scenario.put(client, 'file', generateText('new'));
    hold.release();
    await scenario.sleep(1_000);
    result = await scenario.get(client, 'file');
  });
  expect(violations).toEqual([]);
  return result;
}

test('a recode that does not compare the body ID undoes an overwrite', async () => {
  expect(await overwriteDuringRecode({})).toBe(generateText('new'));
  expect(await overwriteDuringRecode({ recodeCas: false })).toBe(generateText('old'));
});

test('a recode keeps the rest of the record', async () => {
  const scenario = new CodedScenario('2+1', { tuning: FAST_RECODER });
  const violations = await scenario.runOnCluster(async ([node]) => {
    const { service, store } = scenario.getInstance(assertDefined(node, 'a node'));
    const rest = { value: 'v', contentType: 'a/b', meta: [['a', 'b']], hasWork: true, isHidden: true } as const;
    const body = await stageText(service.objects, 'file', generateText('old'));
    await commitBody(service.objects, body, { change: () => ({ kind: 'write', body: 'staged', ...rest }) });
    await service.changeTopology({ code: 'none' });
    await scenario.waitUntil(() => store.totals().fileBodies[1]?.count === 1, 'the body is recoded');
    expect((await readRegister(service.objects, 'file')).record).toMatchObject(rest);
  });
  expect(violations).toEqual([]);
});
