/**
 * Tests the register's acceptor and proposer against each rule in the CASPaxos paper ("The protocol", "Optimizations").
 * Test titles follow the paper's wording; F is the number of tolerated failures, so F + 1 is a majority.
 */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { Ballot } from '../../../src/common/domain/registers/ballot.ts';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import type { WriteIntent } from '../../../src/kv/register/proposal.ts';
import { WriteOperation, type WriteStep } from '../../../src/kv/register/write-operation.ts';
import { ballot, buildPutIntent, nodeId, opId, RegisterReplica } from '../../support/register-replica.ts';

const NODE_IDS = ['a', 'b', 'c'].map(nodeId);
const REPLICA_SETS = { old: NODE_IDS, new: [], isMoving: false };

class AcceptorSet {
  readonly replicas = NODE_IDS.map(() => new RegisterReplica());

  prepare(operation: WriteOperation, proposalBallot: Ballot, indexes: readonly number[]): WriteStep {
    operation.begin(proposalBallot, REPLICA_SETS, new Set());
    let step: WriteStep = { kind: 'wait' };
    for (const i of indexes) {
      const next = operation.onPrepareReply(
        assertDefined(NODE_IDS[i], 'id'),
        assertDefined(this.replicas[i], 'replica').prepare(proposalBallot),
      );
      if (next.kind !== 'wait') step = next;
    }
    return step;
  }

  accept(operation: WriteOperation, proposalBallot: Ballot, step: WriteStep, indexes: readonly number[]): WriteStep {
    if (step.kind !== 'accept') throw new Error(step.kind);
    let result: WriteStep = { kind: 'wait' };
    for (const i of indexes) {
      const replica = assertDefined(this.replicas[i], 'replica');
      const next = operation.onAcceptReply(
        assertDefined(NODE_IDS[i], 'id'),
        replica.accept(proposalBallot, step.record),
        replica.promised,
      );
      if (next.kind !== 'wait') result = next;
    }
    return result;
  }

  run(intent: WriteIntent, proposalBallot: Ballot, indexes: readonly number[] = [0, 1]): WriteStep {
    const operation = new WriteOperation(intent, ALL_RULES);
    return this.accept(operation, proposalBallot, this.prepare(operation, proposalBallot, indexes), indexes);
  }
}

describe('an acceptor', () => {
  test('returns a conflict if it already saw a greater ballot number', () => {
    const replica = new RegisterReplica();
    replica.prepare(ballot(5));
    expect(replica.prepare(ballot(4))).toMatchObject({ state: 'rejected', promised: ballot(5) });
  });
  test('persists the ballot number as a promise and confirms with the accepted value', () => {
    const acceptors = new AcceptorSet();
    acceptors.run(buildPutIntent(opId('1')), ballot(5));
    const report = assertDefined(acceptors.replicas[0], 'replica').prepare(ballot(6));
    expect(report).toMatchObject({ state: 'promised', accepted: { ballot: ballot(5) } });
  });
  test('rejects an accept with a ballot below its promise', () => {
    const acceptors = new AcceptorSet();
    const slowWrite = new WriteOperation(buildPutIntent(opId('1')), ALL_RULES);
    const step = acceptors.prepare(slowWrite, ballot(5), [0, 1]);
    acceptors.run(buildPutIntent(opId('2')), ballot(6));
    expect(acceptors.accept(slowWrite, ballot(5), step, [0, 1])).toEqual({
      kind: 'retry',
      conflictingBallot: ballot(6),
    });
  });
});

describe('a proposer', () => {
  test('waits for F + 1 confirmations before it applies the change function', () => {
    const operation = new WriteOperation(buildPutIntent(opId('1')), ALL_RULES);
    expect(new AcceptorSet().prepare(operation, ballot(5), [0])).toEqual({ kind: 'wait' });
  });
  test('treats the current state as empty when all confirmations are empty', () => {
    expect(new AcceptorSet().run(buildPutIntent(opId('1')), ballot(5))).toMatchObject({
      result: { op: { kind: 'created' } },
    });
  });
  test('otherwise applies the change to the value of the tuple with the highest ballot number', () => {
    const acceptors = new AcceptorSet();
    acceptors.run(buildPutIntent(opId('1')), ballot(5), [0, 1]);
    acceptors.run(buildPutIntent(opId('2')), ballot(6), [1, 2]);
    const third = new WriteOperation(buildPutIntent(opId('3')), ALL_RULES);
    const step = acceptors.prepare(third, ballot(7), [0, 2]);
    expect(step.kind === 'accept' && step.record.ops.map((op) => op.opId)).toEqual([opId('1'), opId('2'), opId('3')]);
  });
  test('returns after F + 1 acceptors confirmed the new value', () => {
    const acceptors = new AcceptorSet();
    const operation = new WriteOperation(buildPutIntent(opId('1')), ALL_RULES);
    const step = acceptors.prepare(operation, ballot(5), [0, 1, 2]);
    expect(acceptors.accept(operation, ballot(5), step, [0])).toEqual({ kind: 'wait' });
    expect(acceptors.accept(operation, ballot(5), step, [2])).toMatchObject({ kind: 'finished' });
  });
  test('retries after a conflict with a ballot above the conflicting one', () => {
    const acceptors = new AcceptorSet();
    acceptors.run(buildPutIntent(opId('1')), ballot(9));
    const lateWrite = new WriteOperation(buildPutIntent(opId('2')), ALL_RULES);
    expect(acceptors.prepare(lateWrite, ballot(5), [0, 1])).toEqual({ kind: 'retry', conflictingBallot: ballot(9) });
    const step = acceptors.prepare(lateWrite, ballot(10), [0, 1]);
    expect(acceptors.accept(lateWrite, ballot(10), step, [0, 1])).toMatchObject({
      kind: 'finished',
      result: { kind: 'applied' },
    });
  });
});

describe('safety', () => {
  test('every acknowledged change is in the history of every later change', () => {
    const acceptors = new AcceptorSet();
    const pairs = [
      [0, 1],
      [1, 2],
      [0, 2],
      [0, 1],
      [1, 2],
    ];
    pairs.forEach((indexes, i) => {
      expect(acceptors.run(buildPutIntent(opId(`${i + 1}`)), ballot(i + 1), indexes)).toMatchObject({
        kind: 'finished',
      });
    });
    const reader = new WriteOperation({ kind: 'identity' }, ALL_RULES);
    const step = acceptors.prepare(reader, ballot(50), [0, 2]);
    expect(step.kind === 'accept' && step.record.ops.map((op) => op.version.hlc)).toEqual([1, 2, 3, 4, 5]);
  });
  test('a read commits a value that only a minority had accepted', () => {
    const acceptors = new AcceptorSet();
    const partialWrite = new WriteOperation(buildPutIntent(opId('1')), ALL_RULES);
    acceptors.accept(partialWrite, ballot(5), acceptors.prepare(partialWrite, ballot(5), [0, 1]), [0]);
    expect(acceptors.run({ kind: 'identity' }, ballot(6), [0, 2])).toMatchObject({
      result: { kind: 'unchanged', current: { ballot: ballot(6) } },
    });
    expect(assertDefined(acceptors.replicas[2], 'replica').accepted?.record.version).toEqual(ballot(5));
  });
});
