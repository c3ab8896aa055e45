import { expect } from '@jest/globals';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { createSwarmRun } from '../harness/swarm-run.ts';

const MAX_SEEDS = 200;
/** Where to start the search for the rules that few seeds detect. */
const KNOWN_SEEDS: Partial<Record<keyof Rules, number>> = {
  acceptNeedsBody: 4,
  unlinkAfterAccept: 218,
  repairRespectsPromise: 17,
  purgeRequiresAllReplicas: 53,
  purgeRechecksTombstone: 43,
  purgeReconcilesReplicas: 71,
  emptyDiskGetsNewId: 10,
};

/** Asserts that the full-node simulation finds a violation with the rule disabled, and that the first one matches. */
export async function expectViolation(rule: keyof Rules, message: RegExp): Promise<void> {
  const firstSeed = KNOWN_SEEDS[rule] ?? 1;
  for (let seed = firstSeed; seed < firstSeed + MAX_SEEDS; seed++) {
    const { violations } = await createSwarmRun({ seed, linesMax: 0, rules: { ...ALL_RULES, [rule]: false } }).run();
    if (violations[0] === undefined) continue;
    expect(violations[0]).toMatch(message);
    console.log(`${rule} disabled: caught by seed ${seed}: ${violations[0].slice(0, 200)}`);
    return;
  }
  throw new Error(`No violation found in ${MAX_SEEDS} seeds`);
}
