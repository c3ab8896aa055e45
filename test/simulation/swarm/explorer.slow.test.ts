/**
 * Exhaustively model checks small configurations (scopes) of the per-key register and cluster layout Paxos protocols.
 * The short form searches only the states that are closest to the initial one.
 */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { IS_LONG_RUN, scaled } from '../../support/long-run.ts';
import { search } from '../harness/explorer/search.ts';
import { SMALL_TARGETS } from '../harness/explorer/targets.ts';

const MAX_STATES = scaled(10_000, 200_000);

describe(`no invariant is violated in a search of up to ${MAX_STATES} states:`, () => {
  test.each(SMALL_TARGETS.map(({ name, createSpace }) => [name, createSpace] as const))(
    '%s',
    (name, createSpace) => {
      const start = performance.now();
      const { states, transitions, isComplete, violation } = search(createSpace(), MAX_STATES);
      const seconds = (performance.now() - start) / 1000;
      console.log(
        `explorer, ${name}: ${states} states, ${transitions} transitions, ${Math.round(states / seconds)} states/s`,
      );
      expect(violation).toBeNull();
      if (IS_LONG_RUN) expect(isComplete).toBe(true);
      // Guard against a vacuous search.
      expect(states).toBeGreaterThan(20);
    },
    60_000,
  );
});

test.each(['register: two cond', 'layout Paxos: the only', 'stale ranges: two'])(
  'the search is deterministic: %s',
  (start) => {
    const { createSpace } = assertDefined(
      SMALL_TARGETS.find(({ name }) => name.startsWith(start)),
      'the scope',
    );
    expect(search(createSpace(), MAX_STATES)).toEqual(search(createSpace(), MAX_STATES));
  },
);
