/** C8 (docs/internals/erasure-coding.md#c8), with two shard files that an operator has swapped. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/assert.ts';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';
import type { SimNode } from '../harness/sim-node.ts';

const TEXT = generateText('x');

/** Returns the violations. One node repairs its file while the other cannot, and the third is down. */
async function repairOneOfTwo(rules: Partial<Rules>): Promise<readonly string[]> {
  const scenario = new CodedScenario('2+1', { rules });
  const violations = await scenario.runOnCluster(async () => {
    const [a, b, c] = scenario.listReplicas('x') as [SimNode, SimNode, SimNode];
    await scenario.put(a, 'x', TEXT);
    await scenario.waitUntilComplete('x');
    c.crash();
    await scenario.sleep(12_000);
    const swaps = [a, b].map((node, i) => {
      const { file } = assertDefined(scenario.findShard(node, 'x'), 'a shard');
      const other = assertDefined(scenario.findShard(i === 0 ? b : a, 'x'), 'a shard').file;
      const bytes = Buffer.from(other.read(0, other.size));
      node.expectLostBodies();
      return () => {
        node.disk.write(file, 0, bytes);
        file.markSynced(file.changeCount);
      };
    });
    for (const swap of swaps) swap();
    const hold = scenario.hold(({ kind }, from) => kind === 'shard-fetch' && from === b.name);
    await scenario.get(a, 'x');
    await scenario.waitUntil(() => scenario.findShard(a, 'x')?.index === 0, 'the first repair');
    await scenario.sleep(3_000);
    a.crash();
    a.start();
    await scenario.sleep(5_000);
    expect(await scenario.get(a, 'x')).toBe(TEXT);
    hold.drop();
    c.start();
    await scenario.waitUntilComplete('x');
    await scenario.waitUntilSwept();
  });
  // I33 does not count displaced shards.
  return violations.filter((violation) => !violation.startsWith('I33'));
}

test('a displaced shard is served, survives a crash, and is deleted once it is spare', async () => {
  expect(await repairOneOfTwo({})).toEqual([]);
});

test('without keepDisplaced, the repair destroys a needed shard', async () => {
  expect(await repairOneOfTwo({ keepDisplaced: false })).toEqual([expect.stringContaining('Cannot read')]);
});
