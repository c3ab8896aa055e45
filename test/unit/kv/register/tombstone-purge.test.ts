import { describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { getBallotToExceed, type AcceptorState } from '../../../../src/kv/register/acceptor.ts';
import { decidePurge, PurgeTally, compareTombstone } from '../../../../src/kv/register/tombstone-purge.ts';
import type { VotingSets } from '../../../../src/kv/register/joint-quorum.ts';
import { ballot, nodeId } from '../../../support/register-replica.ts';

const TOMBSTONE_BALLOT = ballot(5);
const LOWER_BALLOT = ballot(4);
const HIGHER_BALLOT = ballot(6);
const [a, b, c] = [nodeId('a'), nodeId('b'), nodeId('c')];
const STABLE_REPLICA_SETS: VotingSets = { old: [a, b, c], new: [a, b, c], isMoving: false };

/** Builds a replica's Paxos state for one key. `watermark` bounds the ballots of purged tombstones. */
const buildState = (promised: Ballot, accepted: Ballot, watermark: Ballot = ZERO_BALLOT): AcceptorState => ({
  promised,
  accepted,
  watermark,
});

describe('tombstone comparison and purge decision', () => {
  test.each([
    ['the replica stores the same tombstone', buildState(TOMBSTONE_BALLOT, TOMBSTONE_BALLOT), 'equal', 'purge'],
    [
      'the replica stores the tombstone and inherited an equal watermark during catch-up',
      buildState(TOMBSTONE_BALLOT, TOMBSTONE_BALLOT, TOMBSTONE_BALLOT),
      'equal',
      'purge',
    ],
    [
      'the replica has already purged the tombstone',
      buildState(ZERO_BALLOT, ZERO_BALLOT, TOMBSTONE_BALLOT),
      'equal',
      'keep',
    ],
    [
      'the replica purged the tombstone and then promised a higher ballot',
      buildState(HIGHER_BALLOT, ZERO_BALLOT, TOMBSTONE_BALLOT),
      'equal',
      'keep',
    ],
    [
      'the replica has no value and a lower watermark',
      buildState(ZERO_BALLOT, ZERO_BALLOT, LOWER_BALLOT),
      'differs',
      'keep',
    ],
    [
      'the replica promised the tombstone ballot but has not accepted the tombstone',
      buildState(TOMBSTONE_BALLOT, ZERO_BALLOT, LOWER_BALLOT),
      'differs',
      'keep',
    ],
    [
      'the replica stores the tombstone and has promised a higher ballot',
      buildState(HIGHER_BALLOT, TOMBSTONE_BALLOT),
      'differs',
      'keep',
    ],
    ['the replica stores an older value', buildState(LOWER_BALLOT, LOWER_BALLOT), 'differs', 'keep'],
    ['the replica stores a newer value', buildState(HIGHER_BALLOT, HIGHER_BALLOT), 'differs', 'keep'],
    [
      'the replica stores an older value and an equal watermark',
      buildState(LOWER_BALLOT, LOWER_BALLOT, TOMBSTONE_BALLOT),
      'differs',
      'keep',
    ],
  ] as const)('%s', (_title, replicaState, comparison, decision) => {
    expect([compareTombstone(replicaState, TOMBSTONE_BALLOT), decidePurge(replicaState, TOMBSTONE_BALLOT)]).toEqual([
      comparison,
      decision,
    ]);
  });
  test('an empty replica does not purge at the zero ballot', () => {
    expect(decidePurge(buildState(ZERO_BALLOT, ZERO_BALLOT), ZERO_BALLOT)).toBe('keep');
  });
});

describe('purge tally', () => {
  test('purges only when every replica matches, not just a majority', () => {
    const tally = new PurgeTally(STABLE_REPLICA_SETS, ALL_RULES);
    expect([tally.add(a, 'equal'), tally.add(b, 'equal'), tally.add(b, 'equal'), tally.add(c, 'equal')]).toEqual([
      'wait',
      'wait',
      'wait',
      'purge',
    ]);
  });
  test('reconciles when all replicas reply and one differs', () => {
    const tally = new PurgeTally(STABLE_REPLICA_SETS, ALL_RULES);
    expect([tally.add(a, 'equal'), tally.add(b, 'differs'), tally.add(c, 'equal')]).toEqual([
      'wait',
      'wait',
      'reconcile',
    ]);
  });
  test('aborts when any replica does not reply', () => {
    const tally = new PurgeTally(STABLE_REPLICA_SETS, ALL_RULES);
    expect([tally.add(a, 'equal'), tally.add(b, 'equal'), tally.fail(c)]).toEqual(['wait', 'wait', 'abort']);
    expect(tally.fail(a)).toBe('abort');
  });
  test('aborts while the token range is being rebalanced', () => {
    const moving: VotingSets = { old: [a, b, c], new: [b, c, nodeId('d')], isMoving: true };
    const tally = new PurgeTally(moving, ALL_RULES);
    for (const id of [a, b, c]) tally.add(id, 'equal');
    expect(tally.decision).toBe('abort');
  });
  test('ignores nodes outside the replica set', () => {
    const tally = new PurgeTally(STABLE_REPLICA_SETS, ALL_RULES);
    for (const id of [a, b, nodeId('d'), nodeId('e')]) tally.add(id, 'equal');
    expect(tally.decision).toBe('wait');
  });
  test('purges on a single vote in a one-node cluster', () => {
    expect(new PurgeTally({ old: [a], new: [a], isMoving: false }, ALL_RULES).add(a, 'equal')).toBe('purge');
  });
});

describe('the ballot reported in a rejection', () => {
  test('includes the watermark if the key has no value', () => {
    expect(getBallotToExceed(buildState(LOWER_BALLOT, ZERO_BALLOT, TOMBSTONE_BALLOT))).toEqual(TOMBSTONE_BALLOT);
    expect(getBallotToExceed(buildState(HIGHER_BALLOT, ZERO_BALLOT, TOMBSTONE_BALLOT))).toEqual(HIGHER_BALLOT);
    expect(getBallotToExceed(buildState(LOWER_BALLOT, LOWER_BALLOT, TOMBSTONE_BALLOT))).toEqual(LOWER_BALLOT);
  });
});
