/** During a rolling upgrade, large bodies are uploaded in both directions between the two releases. */
import { expect, test } from '@jest/globals';
import { PROTOCOL_VERSIONS } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { SIM_BODIES } from '../../harness/sim-tuning.ts';

test.each([
  ['shards', false, 'shard-end'],
  ['copies', true, 'stage-end'],
])('%s reach a replica of release 0.5.0 in its own messages', async (_, isReplicated, endKind) => {
  const scenario = new CodedScenario('2+1', { isReplicated });
  scenario.protocolMax.set('node:3', PROTOCOL_VERSIONS.min);
  const violations = await scenario.runOnCluster(async (nodes) => {
    const kinds = { old: new Set<string>(), new: new Set<string>() };
    scenario.hold(({ kind }, from, to) => {
      if (/^(stage|shard-end|chunk-fetch)/.test(kind) && !kind.endsWith('-reply'))
        kinds[[from, to].includes('node:3') ? 'old' : 'new'].add(kind);
      return false;
    });
    const text = generateText('x', 21 * SIM_BODIES.chunkBytes + 5);
    for (const node of nodes) expect(await scenario.put(node, node.name, text)).toBe('stored');
    await scenario.sleep(1_000);
    // No replica has had to download its part.
    expect(kinds).toEqual({ old: new Set(['stage-chunk', endKind]), new: new Set(['stage']) });
    for (const node of nodes) for (const { name } of nodes) expect(await scenario.get(node, name)).toBe(text);
  });
  expect(violations).toEqual([]);
});
