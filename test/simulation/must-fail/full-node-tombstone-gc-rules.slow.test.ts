/**
 * The full-node simulation must find a violation when a tombstone GC or node identity rule is disabled. The
 * R numbers cite docs/internals/protocol.
 *
 * `purgeRaisesWatermark` is tested in explorer-rules.slow.test.ts instead, because only one seed in several hundred
 * detects that it is disabled.
 */
import { describe, test } from '@jest/globals';
import { expectViolation, type RuleTest } from './expect-violation.ts';
import { CASE_TIMEOUT_MS } from './stored-case.ts';

describe('the full-node simulation finds a violation with a tombstone GC or identity rule disabled:', () => {
  const cases: readonly RuleTest[] = [
    {
      title: 'R13, a tombstone is purged when only a majority holds it',
      rule: 'purgeRequiresAllReplicas',
      expected: /not linearizable|was absent|never purged|at the end|not repaired/,
      faults: [{ atMs: 3000, fault: { kind: 'crash', victim: 0, downMs: 25_000 } }],
    },
    {
      title: 'R13, a replica purges a key without rechecking that it is still a tombstone',
      rule: 'purgeRechecksTombstone',
      expected: /regressed on|of its \d replicas don't hold/,
      faults: [
        // Only requests on new connections can be repeated.
        { atMs: 0, fault: { kind: 'reset', victim: 0 } },
        ...[2000, 4000].map((atMs) => ({ atMs, fault: { kind: 'repeat', victim: 0, delayMs: 3000 } as const })),
      ],
    },
    {
      title: 'R16, a wiped node keeps its node ID',
      rule: 'emptyDiskGetsNewId',
      expected: /regressed on|data directory was probably cloned/,
      faults: [{ atMs: 2000, fault: { kind: 'wipe', victim: 0, downMs: 100 } }],
    },
    {
      title: 'R13, divergent tombstones are not reconciled',
      rule: 'purgeReconcilesReplicas',
      expected: /never purged/,
      // The writes alone make replicas differ from a tombstone while it ages.
      faults: [],
      config: { tombstoneAgeMs: 3000 },
    },
  ];
  for (const ruleTest of cases) test(ruleTest.title, () => expectViolation(ruleTest), CASE_TIMEOUT_MS);
});
