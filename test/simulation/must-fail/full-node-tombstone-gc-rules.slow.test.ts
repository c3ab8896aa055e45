/**
 * The randomized full-node simulation must find a violation when a tombstone GC or node identity rule is disabled. The
 * R numbers cite docs/internals/protocol.md.
 *
 * `purgeRaisesWatermark` is tested in explorer-rules.slow.test.ts instead, because only one seed in several hundred
 * detects that it is disabled.
 */
import { describe, test } from '@jest/globals';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { expectViolation } from './expect-violation.ts';

describe('the full-node simulation finds a violation with a tombstone GC or identity rule disabled:', () => {
  const cases: readonly (readonly [string, keyof Rules, RegExp])[] = [
    [
      'R13, a tombstone is purged when only a majority holds it',
      'purgeRequiresAllReplicas',
      /not linearizable|was absent|never purged|at the end|not repaired/,
    ],
    [
      'R13, a replica purges a key without rechecking that it is still a tombstone',
      'purgeRechecksTombstone',
      /regressed on|of its \d replicas don't hold/,
    ],
    ['R16, a wiped node keeps its node ID', 'emptyDiskGetsNewId', /regressed on|data directory was probably cloned/],
    ['R13, divergent tombstones are not reconciled', 'purgeReconcilesReplicas', /never purged/],
  ];
  test.each(cases)('%s', (_title, rule, message) => expectViolation(rule, message), 240_000);
});
