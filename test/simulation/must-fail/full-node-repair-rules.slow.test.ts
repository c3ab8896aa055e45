/**
 * Anti-entropy must repair a replica that has promised a higher Paxos ballot, by proposing above that promise (rule
 * R12). With the rule disabled, the replicas must fail to converge.
 */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { equalBallots, HLC_STEPS_PER_MS } from '../../../src/common/domain/registers/ballot.ts';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { objectKey } from '../../../src/common/domain/cluster/hasher.ts';
import { KEY_BITS, Scenario } from '../../support/scenario.ts';
import { peek } from '../../support/peek.ts';

/** Far ahead of every clock in the run. */
const FUTURE_OFFSET_MS = 3_600_000;

/** One replica promises a ballot an hour in the future, so it rejects writes that the others accept. */
async function runWithFuturePromise(rules: Rules): Promise<readonly string[]> {
  const scenario = new Scenario(rules);
  return scenario.run(async () => {
    const [a, , c] = await scenario.bootstrap(['node:1', 'node:2', 'node:3']);
    const [first, third] = [assertDefined(a, 'a'), assertDefined(c, 'c')];
    await scenario.put(first, 'file', 'before');
    await scenario.sleep(100);
    const key = objectKey('file', KEY_BITS);
    const { store } = scenario.getInstance(third);
    const initialSummary = assertDefined(peek(store).getSummary(key), 'the record');
    await store.registers.promise(
      key,
      'file',
      { ...initialSummary.accepted, hlc: initialSummary.accepted.hlc + FUTURE_OFFSET_MS * HLC_STEPS_PER_MS },
      null,
    );
    expect(await scenario.put(first, 'file', 'after')).toBe('stored');
    await scenario.sleep(20_000);
    const ballots = [first, third].map(
      (node) => assertDefined(peek(scenario.getInstance(node).store).getSummary(key), 'the record').accepted,
    );
    if (!equalBallots(assertDefined(ballots[0], 'a ballot'), assertDefined(ballots[1], 'a ballot')))
      scenario.sim.fail('a replica still lacks the record');
  });
}

describe('repair', () => {
  test('updates a replica with a far-future promise only if anti-entropy uses a higher ballot', async () => {
    expect(await runWithFuturePromise(ALL_RULES)).toEqual([]);
    expect((await runWithFuturePromise({ ...ALL_RULES, antiEntropyRaisesBallot: false })).join('\n')).toMatch(
      /still lacks the record/,
    );
  });
});
