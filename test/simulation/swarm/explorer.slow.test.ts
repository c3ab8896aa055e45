/**
 * Exhaustively model checks small configurations (scopes) of the per-key register and cluster layout Paxos protocols.
 */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { search } from '../harness/explorer/search.ts';
import { SMALL_TARGETS } from '../harness/explorer/targets.ts';

const MAX_STATES = 200_000;

describe('no reachable state violates an invariant:', () => {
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
      expect(isComplete).toBe(true);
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
