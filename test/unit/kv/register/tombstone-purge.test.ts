import { describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/ballot.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { getBallotToExceed, type AcceptorState } from '../../../../src/kv/register/acceptor.ts';
import { decidePurge, PurgeTally, compareTombstone } from '../../../../src/kv/register/tombstone-purge.ts';
import type { ReplicaSets } from '../../../../src/kv/register/joint-quorum.ts';
import { ballot, nodeId } from '../../../support/register-replica.ts';

const TOMBSTONE_BALLOT = ballot(5);
const LOWER = ballot(4);
const HIGHER = ballot(6);
const [a, b, c] = [nodeId('a'), nodeId('b'), nodeId('c')];
const STABLE: ReplicaSets = { old: [a, b, c], new: [a, b, c], isMoving: false };

const state = (promised: Ballot, accepted: Ballot, watermark: Ballot = ZERO_BALLOT): AcceptorState => ({
  promised,
  accepted,
  watermark,
});

describe('tombstone comparison on a replica', () => {
  test.each([
    ['that holds the same tombstone', state(TOMBSTONE_BALLOT, TOMBSTONE_BALLOT), 'equal', 'purge'],
    [
      'that holds it with an equal watermark inherited during catch-up',
      state(TOMBSTONE_BALLOT, TOMBSTONE_BALLOT, TOMBSTONE_BALLOT),
      'equal',
      'purge',
    ],
    ['that has already purged it', state(ZERO_BALLOT, ZERO_BALLOT, TOMBSTONE_BALLOT), 'equal', 'keep'],
    [
      'that has purged it and then promised a higher ballot',
      state(HIGHER, ZERO_BALLOT, TOMBSTONE_BALLOT),
      'equal',
      'keep',
    ],
    ['that has no value and a lower watermark', state(ZERO_BALLOT, ZERO_BALLOT, LOWER), 'differs', 'keep'],
    [
      'that has promised its ballot but not accepted it',
      state(TOMBSTONE_BALLOT, ZERO_BALLOT, LOWER),
      'differs',
      'keep',
    ],
    ['that holds it and has promised a higher ballot', state(HIGHER, TOMBSTONE_BALLOT), 'differs', 'keep'],
    ['that holds an older value', state(LOWER, LOWER), 'differs', 'keep'],
    ['that holds a newer value', state(HIGHER, HIGHER), 'differs', 'keep'],
    ['that holds an older value and an equal watermark', state(LOWER, LOWER, TOMBSTONE_BALLOT), 'differs', 'keep'],
  ] as const)('%s', (_title, replicaState, comparison, decision) => {
    expect([compareTombstone(replicaState, TOMBSTONE_BALLOT), decidePurge(replicaState, TOMBSTONE_BALLOT)]).toEqual([
      comparison,
      decision,
    ]);
  });
  test('that is empty does not purge at the zero ballot', () => {
    expect(decidePurge(state(ZERO_BALLOT, ZERO_BALLOT), ZERO_BALLOT)).toBe('keep');
  });
});

describe('purge tally', () => {
  test('purges only when every replica matches, not just a majority', () => {
    const tally = new PurgeTally(STABLE, ALL_RULES);
    expect([tally.add(a, 'equal'), tally.add(b, 'equal'), tally.add(b, 'equal'), tally.add(c, 'equal')]).toEqual([
      'wait',
      'wait',
      'wait',
      'purge',
    ]);
  });
  test('reconciles when all replicas reply and one differs', () => {
    const tally = new PurgeTally(STABLE, ALL_RULES);
    expect([tally.add(a, 'equal'), tally.add(b, 'differs'), tally.add(c, 'equal')]).toEqual([
      'wait',
      'wait',
      'reconcile',
    ]);
  });
  test('aborts when any replica does not reply', () => {
    const tally = new PurgeTally(STABLE, ALL_RULES);
    expect([tally.add(a, 'equal'), tally.add(b, 'equal'), tally.fail(c)]).toEqual(['wait', 'wait', 'abort']);
    expect(tally.fail(a)).toBe('abort');
  });
  test('aborts while the token range is moving', () => {
    const moving: ReplicaSets = { old: [a, b, c], new: [b, c, nodeId('d')], isMoving: true };
    const tally = new PurgeTally(moving, ALL_RULES);
    for (const id of [a, b, c]) tally.add(id, 'equal');
    expect(tally.decision).toBe('abort');
  });
  test('ignores nodes outside the replica set', () => {
    const tally = new PurgeTally(STABLE, ALL_RULES);
    for (const id of [a, b, nodeId('d'), nodeId('e')]) tally.add(id, 'equal');
    expect(tally.decision).toBe('wait');
  });
  test('purges on a single vote in a one-node cluster', () => {
    expect(new PurgeTally({ old: [a], new: [a], isMoving: false }, ALL_RULES).add(a, 'equal')).toBe('purge');
  });
});

describe('the ballot reported in a rejection', () => {
  test('includes the watermark if the key has no value', () => {
    expect(getBallotToExceed(state(LOWER, ZERO_BALLOT, TOMBSTONE_BALLOT))).toEqual(TOMBSTONE_BALLOT);
    expect(getBallotToExceed(state(HIGHER, ZERO_BALLOT, TOMBSTONE_BALLOT))).toEqual(HIGHER);
    expect(getBallotToExceed(state(LOWER, LOWER, TOMBSTONE_BALLOT))).toEqual(LOWER);
  });
});
