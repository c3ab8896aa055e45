/**
 * The randomized full-node simulation must find a violation when a protocol rule about object bodies is disabled. These
 * rules need body files, so the in-memory simulation in register-rules.slow.test.ts cannot cover all of them. The R
 * numbers cite docs/internals/protocol.md.
 */
import { describe, test } from '@jest/globals';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { expectViolation } from './expect-violation.ts';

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
  test.each(cases)('%s', (_title, rule, message) => expectViolation(rule, message), 240_000);
});
