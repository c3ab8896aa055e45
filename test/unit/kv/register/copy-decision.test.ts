import { describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/ballot.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { AcceptorState } from '../../../../src/kv/register/acceptor.ts';
import { decideCatchUp, decideCopy, decideRepair } from '../../../../src/kv/register/copy-decision.ts';
import { ballot } from '../../../support/register-replica.ts';

const OFFERED = ballot(5);
const state = (promised: Ballot, accepted: Ballot, watermark: Ballot): AcceptorState => ({
  promised,
  accepted,
  watermark,
});

describe('repair outside a rebalance', () => {
  test.each([
    ['copies a record for an absent key', state(ZERO_BALLOT, ZERO_BALLOT, ZERO_BALLOT), 'object', { kind: 'copy' }],
    ['copies a record above the watermark', state(ZERO_BALLOT, ZERO_BALLOT, ballot(4)), 'object', { kind: 'copy' }],
    [
      're-proposes instead of copying an object below the tombstone GC watermark, since it may have been deleted',
      state(ZERO_BALLOT, ZERO_BALLOT, ballot(7)),
      'object',
      { kind: 'write-back', above: ballot(7) },
    ],
    [
      'skips a tombstone at or below the watermark',
      state(ballot(9), ZERO_BALLOT, OFFERED),
      'tombstone',
      { kind: 'skip' },
    ],
    [
      'replaces an older value regardless of the watermark',
      state(ballot(3), ballot(3), ballot(7)),
      'object',
      { kind: 'copy' },
    ],
    [
      're-proposes instead of copying if a higher ballot was promised',
      state(ballot(6), ballot(3), ballot(7)),
      'object',
      { kind: 'write-back', above: ballot(7) },
    ],
    [
      'ignores a record that is already accepted',
      state(OFFERED, OFFERED, ZERO_BALLOT),
      'tombstone',
      { kind: 'already-higher' },
    ],
  ] as const)('%s', (_title, local, kind, decision) => {
    expect(decideRepair(local, OFFERED, kind, ALL_RULES)).toEqual(decision);
  });
  test('ignores the watermark during a rebalance, when nothing is purged', () => {
    expect(decideCopy(state(ZERO_BALLOT, ZERO_BALLOT, ballot(7)), OFFERED, ALL_RULES)).toBe('copy');
  });
  test('copies below the watermark if the rule is disabled', () => {
    expect(
      decideRepair(state(ZERO_BALLOT, ZERO_BALLOT, ballot(7)), OFFERED, 'object', {
        ...ALL_RULES,
        watermarkStopsRepair: false,
      }),
    ).toEqual({ kind: 'copy' });
  });
});

describe('catch-up in epoch 2', () => {
  const EMPTY_REGISTER = state(ZERO_BALLOT, ZERO_BALLOT, ballot(7));
  const remoteState = (
    promised: Ballot,
    accepted: Ballot,
  ): { readonly promised: Ballot; readonly accepted: Ballot } => ({
    promised,
    accepted,
  });
  test.each([
    [
      'copies a record if no higher ballot was promised, regardless of the watermark',
      EMPTY_REGISTER,
      remoteState(OFFERED, OFFERED),
      { kind: 'copy' },
    ],
    [
      're-proposes if the source promised a higher ballot',
      EMPTY_REGISTER,
      remoteState(ballot(6), OFFERED),
      { kind: 'write-back', above: ballot(6) },
    ],
    [
      're-proposes if this node promised a higher ballot',
      state(ballot(8), ballot(3), ZERO_BALLOT),
      remoteState(ballot(6), OFFERED),
      { kind: 'write-back', above: ballot(8) },
    ],
    [
      're-proposes a local record if the source promised a higher ballot',
      state(OFFERED, OFFERED, ZERO_BALLOT),
      remoteState(ballot(6), OFFERED),
      { kind: 'write-back', above: ballot(6) },
    ],
    [
      'copies a record that was written during this rebalance',
      EMPTY_REGISTER,
      remoteState(ballot(9, 2), ballot(8, 2)),
      { kind: 'copy' },
    ],
    [
      'ignores a record that is already accepted',
      state(OFFERED, OFFERED, ZERO_BALLOT),
      remoteState(OFFERED, OFFERED),
      { kind: 'already-higher' },
    ],
    [
      'copies only the promise if there is no record',
      EMPTY_REGISTER,
      remoteState(ballot(6), ZERO_BALLOT),
      { kind: 'promise', ballot: ballot(6) },
    ],
    [
      'skips a promise below the local promise',
      state(ballot(8), ZERO_BALLOT, ZERO_BALLOT),
      remoteState(ballot(6), ZERO_BALLOT),
      { kind: 'skip' },
    ],
  ] as const)('%s', (_title, local, remote, decision) => {
    expect(decideCatchUp(local, remote, 2, ALL_RULES)).toEqual(decision);
  });
});
