/**
 * The randomized full-node simulation must find a violation when a tombstone GC or node identity rule is disabled. The
 * R numbers cite docs/internals/protocol.md.
 *
 * `purgeRaisesWatermark` is tested in explorer-rules.test.ts instead, because only one seed in several hundred detects
 * that it is disabled.
 */
import { describe, expect, test } from '@jest/globals';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { createSwarmRun } from '../harness/swarm-run.ts';

const MAX_SEEDS = 200;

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
      /regressed on/,
    ],
    ['R16, a wiped node keeps its node ID', 'emptyDiskGetsNewId', /regressed on|data directory was probably cloned/],
    ['R13, divergent tombstones are not reconciled', 'purgeReconcilesReplicas', /never purged/],
  ];
  test.each(cases)(
    '%s',
    async (_title, rule, message) => {
      for (let seed = 1; seed <= MAX_SEEDS; seed++) {
        const { violations } = await createSwarmRun({
          seed,
          linesMax: 0,
          rules: { ...ALL_RULES, [rule]: false },
        }).run();
        if (violations[0] === undefined) continue;
        expect(violations[0]).toMatch(message);
        console.log(`${rule} disabled: caught by seed ${seed}: ${violations[0].slice(0, 200)}`);
        return;
      }
      throw new Error(`No violation found in ${MAX_SEEDS} seeds`);
    },
    240_000,
  );
});
