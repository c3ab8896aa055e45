import { describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { AcceptorState } from '../../../../src/kv/register/acceptor.ts';
import { decideCatchUp, decideCopy, decideRepair } from '../../../../src/kv/register/copy-decision.ts';
import { ballot } from '../../../support/register-replica.ts';

const INCOMING_BALLOT = ballot(5);
const buildAcceptorState = (promised: Ballot, accepted: Ballot, watermark: Ballot): AcceptorState => ({
  promised,
  accepted,
  watermark,
});

describe('repair of a lagging replica (the watermark is the highest ballot purged by tombstone GC)', () => {
  test.each([
    [
      'copies a record for an absent key',
      buildAcceptorState(ZERO_BALLOT, ZERO_BALLOT, ZERO_BALLOT),
      'object',
      { kind: 'copy' },
    ],
    [
      'copies a record above the watermark',
      buildAcceptorState(ZERO_BALLOT, ZERO_BALLOT, ballot(4)),
      'object',
      { kind: 'copy' },
    ],
    [
      're-proposes an object below the watermark through Paxos, because it may have been deleted',
      buildAcceptorState(ZERO_BALLOT, ZERO_BALLOT, ballot(7)),
      'object',
      { kind: 'write-back', above: ballot(7) },
    ],
    [
      'skips a tombstone at or below the watermark',
      buildAcceptorState(ballot(9), ZERO_BALLOT, INCOMING_BALLOT),
      'tombstone',
      { kind: 'skip' },
    ],
    [
      'replaces an older value regardless of the watermark',
      buildAcceptorState(ballot(3), ballot(3), ballot(7)),
      'object',
      { kind: 'copy' },
    ],
    [
      're-proposes instead of copying if a higher ballot was promised',
      buildAcceptorState(ballot(6), ballot(3), ballot(7)),
      'object',
      { kind: 'write-back', above: ballot(7) },
    ],
    [
      'ignores a record that is already accepted',
      buildAcceptorState(INCOMING_BALLOT, INCOMING_BALLOT, ZERO_BALLOT),
      'tombstone',
      { kind: 'already-higher' },
    ],
  ] as const)('%s', (_title, local, kind, decision) => {
    expect(decideRepair(local, INCOMING_BALLOT, kind, ALL_RULES)).toEqual(decision);
  });
  test('ignores the watermark during a rebalance, because tombstone GC is suspended', () => {
    expect(decideCopy(buildAcceptorState(ZERO_BALLOT, ZERO_BALLOT, ballot(7)), INCOMING_BALLOT, ALL_RULES)).toBe(
      'copy',
    );
  });
  test('copies a record below the watermark if `watermarkStopsRepair` is disabled', () => {
    expect(
      decideRepair(buildAcceptorState(ZERO_BALLOT, ZERO_BALLOT, ballot(7)), INCOMING_BALLOT, 'object', {
        ...ALL_RULES,
        watermarkStopsRepair: false,
      }),
    ).toEqual({ kind: 'copy' });
  });
});

describe('streaming to a new replica during a rebalance in epoch 2', () => {
  const EMPTY_REGISTER = buildAcceptorState(ZERO_BALLOT, ZERO_BALLOT, ballot(7));
  const buildRemoteState = (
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
      buildRemoteState(INCOMING_BALLOT, INCOMING_BALLOT),
      { kind: 'copy' },
    ],
    [
      're-proposes if the source promised a higher ballot',
      EMPTY_REGISTER,
      buildRemoteState(ballot(6), INCOMING_BALLOT),
      { kind: 'write-back', above: ballot(6) },
    ],
    [
      're-proposes if this node promised a higher ballot',
      buildAcceptorState(ballot(8), ballot(3), ZERO_BALLOT),
      buildRemoteState(ballot(6), INCOMING_BALLOT),
      { kind: 'write-back', above: ballot(8) },
    ],
    [
      're-proposes a local record if the source promised a higher ballot',
      buildAcceptorState(INCOMING_BALLOT, INCOMING_BALLOT, ZERO_BALLOT),
      buildRemoteState(ballot(6), INCOMING_BALLOT),
      { kind: 'write-back', above: ballot(6) },
    ],
    [
      'copies a record that was written during this rebalance',
      EMPTY_REGISTER,
      buildRemoteState(ballot(9, 2), ballot(8, 2)),
      { kind: 'copy' },
    ],
    [
      'ignores a record that is already accepted',
      buildAcceptorState(INCOMING_BALLOT, INCOMING_BALLOT, ZERO_BALLOT),
      buildRemoteState(INCOMING_BALLOT, INCOMING_BALLOT),
      { kind: 'already-higher' },
    ],
    [
      'copies only the promise if there is no record',
      EMPTY_REGISTER,
      buildRemoteState(ballot(6), ZERO_BALLOT),
      { kind: 'promise', ballot: ballot(6) },
    ],
    [
      'skips a promise below the local promise',
      buildAcceptorState(ballot(8), ZERO_BALLOT, ZERO_BALLOT),
      buildRemoteState(ballot(6), ZERO_BALLOT),
      { kind: 'skip' },
    ],
  ] as const)('%s', (_title, local, remote, decision) => {
    expect(decideCatchUp(local, remote, 2, ALL_RULES)).toEqual(decision);
  });
});
