import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import type { KeyIndex } from '../../../src/storage/index/key-index.ts';
import type { LocalStore } from '../../../src/storage/local-store.ts';
import { peekRows } from '../../support/peek.ts';
import { Scenario } from '../../support/scenario.ts';

function findViolations(misuse: (store: LocalStore) => unknown): Promise<readonly string[]> {
  const scenario = new Scenario(ALL_RULES);
  return scenario.run(async () => {
    const node = assertDefined((await scenario.bootstrap(['node:1']))[0], 'a node');
    await scenario.put(node, 'file', 'content');
    await scenario.sleep(1_000);
    misuse(scenario.getInstance(node).store as LocalStore);
    scenario.cluster.finishChecks();
  });
}

test.each<[string, (index: KeyIndex) => unknown]>([
  ['the name table', ({ tables }) => tables.tables[1]?.remove(Buffer.from('file'), 4)],
  ['the totals', ({ totals }) => totals.logBytes++],
  ['the hash tree', ({ tree }) => tree.toggle(0, Uint32Array.of(1, 1), 0)],
])('an error in %s fails the run', async (part, corrupt) => {
  expect(await findViolations(({ state }) => corrupt(state.index))).toEqual([expect.stringContaining(part)]);
});

test('a read without a hold fails the run, even if its error is caught', async () => {
  const violations = await findViolations((store) => {
    for (const { key } of peekRows(store, 'keys')) expect(() => store.registers.getSummary(key)).toThrow();
  });
  expect(violations[0]).toMatch(/^an assertion failed: .*the key must be held/);
});
