/** The requests of a catch-up must grow with ranges × width, although every replica compares every moving range. */
import { expect, jest, test } from '@jest/globals';
import { getAllReplicaSets } from '../../../src/cluster/ring/placement.ts';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { isInTokenRange } from '../../../src/common/domain/cluster/ring-position.ts';
import type { LocalStore } from '../../../src/storage/local-store.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';
import { scaled } from '../../support/long-run.ts';

jest.setTimeout(300_000);

/** Returns the requests that replacing one drive costs, divided by moving ranges × width. */
async function measureReplacement(code: string, nodeCount: number): Promise<{ page: number; caught: number }> {
  const scenario = new CodedScenario(code, { nodeCount, tokensPerNode: 4 });
  const counts = { page: 0, caught: 0 };
  let replicaCount = 0;
  const violations = await scenario.runOnCluster(async (nodes) => {
    await scenario.put(assertDefined(nodes[0], 'a node'), 'a', generateText('a'));
    const replaced = assertDefined(scenario.listReplicas('a')[1], 'a replica');
    replicaCount = getAllReplicaSets(assertDefined(scenario.cluster.newestLayout(), 'a layout'))
      .filter(({ old }) => old.some((nodeId) => nodeId === replaced.currentId()))
      .reduce((sum, { old }) => sum + old.length, 0);
    scenario.hold(({ kind }) => {
      if (kind === 'page' || kind === 'caught') counts[kind]++;
      return false;
    });
    replaced.wipe(nodes.flatMap(({ name }) => (name === replaced.name ? [] : name)));
    replaced.start();
    await scenario.waitUntilQuiescent();
    await scenario.waitUntilComplete('a');
  });
  expect(violations).toEqual([]);
  return { page: counts.page / replicaCount, caught: counts.caught / replicaCount };
}

test('8+4 on 12 drives: a replacement stays within its request budget', async () => {
  const { page, caught } = await measureReplacement('8+4', 12);
  expect(page).toBeLessThan(2);
  expect(caught).toBeLessThan(0.5);
});

test('a range that cannot be compared does not hold up the others of its batch', async () => {
  const scenario = new CodedScenario('2+2', { tokensPerNode: 4 });
  const violations = await scenario.runOnCluster(async (nodes) => {
    const [retained, replaced] = [assertDefined(nodes[0], 'a node'), assertDefined(nodes[1], 'a node')];
    const { ranges } = assertDefined(scenario.cluster.newestLayout(), 'a layout');
    const { end } = assertDefined(ranges[5], 'a range');
    scenario.hold((message) => message.kind === 'page' && isInTokenRange(end, message.from, message.to));
    replaced.wipe([retained.name]);
    replaced.start();
    await scenario.sleep(20_000);
    const store = scenario.getInstance(retained).store as LocalStore;
    expect(ranges.filter((range) => !store.node.caughtUpRanges().has(range.end))).toMatchObject([{ end }]);
  });
  expect(violations).toEqual([]);
});

test('a replacement stays within its budget if the ranges have different replicas', async () => {
  const { page, caught } = await measureReplacement(scaled('4+2', '12+4'), scaled(9, 32));
  expect(page).toBeLessThan(3.5);
  expect(caught).toBeLessThan(2.5);
});
