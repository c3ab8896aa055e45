/**
 * The full-node simulation must find a violation when a protocol rule about object bodies is disabled. These
 * rules need body files, so the in-memory simulation in register-rules.slow.test.ts cannot cover all of them. The R
 * numbers cite docs/internals/protocol.
 */
import { describe, test } from '@jest/globals';
import { expectViolation, type RuleTest } from './expect-violation.ts';
import { CASE_TIMEOUT_MS } from './stored-case.ts';

describe('the full-node simulation finds a violation with a body rule disabled:', () => {
  const cases: readonly RuleTest[] = [
    {
      title: 'R6, a record is accepted without its body',
      rule: 'acceptNeedsBody',
      expected: /without holding its body|can't be read|different bytes|don't hold/,
      faults: [0, 2000, 4000].map((atMs) => ({ atMs, fault: { kind: 'delay-spike', delayMs: 100, durationMs: 1900 } })),
      config: { bodies: { stagingTtlMs: 50 } },
    },
    {
      title: 'R7, an overwritten body is deleted before the new record is durable',
      rule: 'unlinkAfterAccept',
      expected: /without holding its body|can't be read|different bytes/,
      faults: [
        { atMs: 0, fault: { kind: 'slow-disk', victim: 0, syncMs: 50, durationMs: 6000 } },
        ...[1000, 2000, 3000, 4000, 5000].map((atMs) => ({
          atMs,
          fault: { kind: 'body-crash', victim: 0, operation: 'remove', downMs: 100 } as const,
        })),
      ],
    },
    {
      title: 'R10, repair stores a record without its body or below the promised ballot',
      rule: 'repairRespectsPromise',
      expected: /without holding its body|can't be read|linearizable|at the end|regressed on/,
      faults: [1000, 3000, 5000].map((atMs) => ({ atMs, fault: { kind: 'crash', victim: 0, downMs: 1200 } })),
    },
  ];
  for (const ruleTest of cases) test(ruleTest.title, () => expectViolation(ruleTest), CASE_TIMEOUT_MS);
});
