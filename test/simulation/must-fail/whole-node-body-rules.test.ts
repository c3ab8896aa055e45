/**
 * The randomized full-node simulation must find a violation when a protocol rule about object bodies is disabled. These
 * rules need body files, so the in-memory simulation in register-rules.test.ts cannot cover all of them. The R numbers
 * cite docs/internals/protocol.md.
 */
import { describe, expect, test } from '@jest/globals';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { createSwarmRun } from '../harness/swarm-run.ts';

const MAX_SEEDS = 200;

async function findFirstViolation(rules: Rules): Promise<{ readonly seed: number; readonly violation: string } | null> {
  for (let seed = 1; seed <= MAX_SEEDS; seed++) {
    const { violations } = await createSwarmRun({ seed, linesMax: 0, rules }).run();
    if (violations[0] !== undefined) return { seed, violation: violations[0] };
  }
  return null;
}

describe('the full-node simulation finds a violation with a body rule disabled:', () => {
  const cases: readonly (readonly [string, keyof Rules, RegExp])[] = [
    [
      'R6, a record is accepted without its body',
      'acceptNeedsBody',
      /without holding its body|can't be read|different bytes|don't hold/,
    ],
    [
      'R7, an overwritten body is deleted before the new record is durable',
      'unlinkAfterAccept',
      /without holding its body|can't be read|different bytes/,
    ],
    [
      'R10, repair stores a record without its body or below the promised ballot',
      'repairRespectsPromise',
      /without holding its body|can't be read|linearizable|at the end|regressed on/,
    ],
  ];
  test.each(cases)(
    '%s',
    async (_title, rule, message) => {
      const failure = await findFirstViolation({ ...ALL_RULES, [rule]: false });
      expect(failure?.violation).toMatch(message);
      console.log(`${rule} disabled: caught by seed ${failure?.seed}: ${failure?.violation}`);
    },
    240_000,
  );
});
