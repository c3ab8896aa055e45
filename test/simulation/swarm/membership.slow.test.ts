/**
 * Randomized membership simulation. Checks that at most one cluster forms, that all nodes agree on the layout (members
 * and replica placement) of each epoch, and that every join and leave completes.
 */
import { expect, test } from '@jest/globals';
import { runBootstrapStress } from '../harness/membership/bootstrap-stress.ts';
import { runMembershipStress } from '../harness/membership/membership-stress.ts';
import { runRejoinStress } from '../harness/membership/rejoin-stress.ts';
import { scaled } from '../../support/long-run.ts';

const SEEDS = scaled(30, 120);
const CODED_SEEDS = scaled(6, 25);
const BOOTSTRAP_SEEDS = scaled(100, 400);
const REJOIN_SEEDS = scaled(15, 60);

test(`${SEEDS} randomized runs converge to one ring with correct ring neighbors and no pending join or leave`, () => {
  const totals: Record<string, number> = {};
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { violations, counts } = runMembershipStress(seed);
    if (violations.length > 0) throw new Error(`seed ${seed}: ${violations.join('; ')}`);
    for (const [name, count] of Object.entries(counts)) totals[name] = (totals[name] ?? 0) + count;
  }
  for (const name of ['crashes', 'wipes', 'losses', 'joins', 'leaves', 'partitions', 'epochs'])
    expect(totals[name]).toBeGreaterThan(SEEDS / 6);
}, 60_000);

test('coded clusters converge too, and no replica changes its slot', () => {
  for (let seed = 1; seed <= CODED_SEEDS; seed++)
    expect({ seed, violations: runMembershipStress(seed, true).violations }).toEqual({ seed, violations: [] });
}, 60_000);

test('both nodes of a wiped first host rejoin their cluster', () => {
  for (let seed = 1; seed <= REJOIN_SEEDS; seed++)
    expect({ seed, violations: runRejoinStress(seed) }).toEqual({ seed, violations: [] });
}, 60_000);

test('three initial nodes bootstrap at most one cluster despite partitions, crashes and up to two wiped disks', () => {
  const totals = { bootstraps: 0, wipes: 0 };
  for (let seed = 1; seed <= BOOTSTRAP_SEEDS; seed++) {
    const { clusters, wipes } = runBootstrapStress(seed);
    if (clusters > 1) throw new Error(`seed ${seed}: ${clusters} clusters`);
    totals.bootstraps += clusters;
    totals.wipes += wipes;
  }
  expect(totals.bootstraps).toBeGreaterThan(BOOTSTRAP_SEEDS / 4);
  expect(totals.wipes).toBeGreaterThan(BOOTSTRAP_SEEDS);
}, 60_000);
