/** C2: no record without its shard. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';

/** One replica misses the upload, but receives the ACCEPT. */
function missUpload(rules: Partial<Rules>): Promise<readonly string[]> {
  const scenario = new CodedScenario('2+2', { rules });
  return scenario.runOnCluster(async (nodes) => {
    const [coordinator, replica] = [assertDefined(nodes[0], 'a node'), assertDefined(nodes[3], 'a node')];
    scenario.hold(({ kind }, _, to) => to === replica.name && kind === 'stage');
    expect(await scenario.put(coordinator, 'x', generateText('x'))).toBe('stored');
    await scenario.waitUntil(() => scenario.getSummary(replica, 'x')?.kind === 'object', 'the replica has accepted');
    await scenario.checkBodies(replica);
  });
}

test('a replica that has missed the upload rebuilds its shard before it accepts', async () => {
  expect(await missUpload({})).toEqual([]);
});

test('without acceptNeedsShard, it has a record without its shard', async () => {
  expect((await missUpload({ acceptNeedsShard: false }))[0]).toMatch(/accepted "x" without holding its/);
});

/** One replica misses the whole write, and learns of the record only through repair. */
function missWrite(rules: Partial<Rules>): Promise<readonly string[]> {
  const scenario = new CodedScenario('2+2', { rules });
  return scenario.runOnCluster(async (nodes) => {
    const [coordinator, replica] = [assertDefined(nodes[0], 'a node'), assertDefined(nodes[3], 'a node')];
    scenario.hold(({ kind }, _, to) => to === replica.name && ['stage', 'accept'].includes(kind));
    expect(await scenario.put(coordinator, 'x', generateText('x'))).toBe('stored');
    await scenario.waitUntil(() => scenario.getSummary(replica, 'x')?.kind === 'object', 'the replica has copied');
    await scenario.checkBodies(replica);
  });
}

test('a replica rebuilds its shard before it copies a record, but not without repairRespectsPromise', async () => {
  expect(await missWrite({})).toEqual([]);
  expect((await missWrite({ repairRespectsPromise: false }))[0]).toMatch(/accepted "x" without holding its/);
});
