import { describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT } from '../../../../src/common/domain/ballot.ts';
import { withFingerprint } from '../../../../src/common/domain/ids.ts';
import type { WriteCondition } from '../../../../src/common/domain/object-operation.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { MAX_OP_HISTORY, type ObjectRecord, type OpResult } from '../../../../src/common/domain/stored-object.ts';
import type { WriteIntent } from '../../../../src/kv/register/proposal.ts';
import type { AcceptedValue } from '../../../../src/kv/register/read-decision.ts';
import {
  WriteOperation,
  type FirstSent,
  type PromiseReport,
  type WriteStep,
} from '../../../../src/kv/register/write-operation.ts';
import { ballot, live, nodeId, opId } from '../../../support/register-replica.ts';

const [A, B, C] = [nodeId('a'), nodeId('b'), nodeId('c')];
const SETS = { old: [A, B, C], new: [], isMoving: false };
const NO_NODES = new Set<typeof A>();

const intent = (condition: WriteCondition = { kind: 'none' }): WriteIntent => ({
  kind: 'put',
  opId: opId('1'),
  condition,
  contentType: '',
  meta: [],
  body: { bodyId: 'd'.repeat(32) as never, size: 1, sha256: '', where: 'inline', chunkCrcs: [] },
});
const value = (hlc: number, record: ObjectRecord = live(ballot(hlc))): AcceptedValue => ({
  ballot: ballot(hlc),
  record,
});
const promiseReport = (accepted: AcceptedValue | null = null): PromiseReport => ({
  state: 'promised',
  promised: ballot(10),
  accepted,
  watermark: ZERO_BALLOT,
  isStaged: true,
});
const rejectedReport = (hlc: number): PromiseReport => ({
  ...promiseReport(),
  state: 'rejected',
  promised: ballot(hlc),
});

function startOperation(writeIntent: WriteIntent, suspected = NO_NODES): WriteOperation {
  const operation = new WriteOperation(writeIntent, ALL_RULES);
  operation.begin(ballot(10), SETS, suspected);
  return operation;
}

describe('a Paxos round', () => {
  test('proposes after a quorum of promises and finishes after a quorum of acceptances', () => {
    const operation = startOperation(intent());
    expect(operation.onPrepareReply(A, promiseReport())).toEqual({ kind: 'wait' });
    expect(operation.onPrepareReply(B, promiseReport())).toMatchObject({
      kind: 'accept',
      holders: [A, B],
      record: { version: ballot(10) },
    });
    expect(operation.onPrepareReply(C, promiseReport())).toEqual({ kind: 'wait' });
    expect(operation.onAcceptReply(C, 'accepted', ballot(10))).toEqual({ kind: 'wait' });
    expect(operation.onAcceptReply(A, 'accepted', ballot(10))).toMatchObject({
      kind: 'finished',
      result: { kind: 'applied', op: { kind: 'created' } },
    });
    operation.onAcceptReply(B, 'accepted', ballot(10));
    expect(operation.chosenBy).toEqual([C, A, B]);
  });
  test('builds on the highest value among the promises and ignores values in rejections', () => {
    const operation = startOperation(intent());
    operation.onPrepareReply(A, { ...rejectedReport(20), accepted: value(15) });
    operation.onPrepareReply(B, promiseReport(value(3)));
    const step = operation.onPrepareReply(C, promiseReport(value(5)));
    expect(step).toMatchObject({ kind: 'accept', record: { ops: [{ kind: 'replaced' }] } });
  });
  test('retries with a higher ballot when rejections make a quorum impossible', () => {
    const operation = startOperation(intent());
    expect(operation.onPrepareReply(A, rejectedReport(20))).toEqual({ kind: 'wait' });
    expect(operation.onPrepareReply(B, rejectedReport(25))).toEqual({ kind: 'retry', conflictingBallot: ballot(25) });
  });
  test('does not wait for a suspected node after a rejection', () => {
    const operation = startOperation(intent(), new Set([C]));
    expect(operation.onPrepareReply(A, rejectedReport(20))).toEqual({ kind: 'retry', conflictingBallot: ballot(20) });
  });
  test('retries above the watermark of an absent key before proposing', () => {
    const operation = startOperation(intent());
    operation.onPrepareReply(A, { ...promiseReport(), watermark: ballot(30) });
    expect(operation.onPrepareReply(B, promiseReport())).toEqual({ kind: 'retry', conflictingBallot: ballot(30) });
    expect(operation.hasProposed).toBe(false);
    operation.begin(ballot(31), SETS, NO_NODES);
    operation.onPrepareReply(A, { ...promiseReport(), watermark: ballot(30) });
    expect(operation.onPrepareReply(B, promiseReport())).toMatchObject({
      kind: 'accept',
      record: { version: ballot(31) },
    });
  });
  test('ignores the watermark if the key has a value', () => {
    const operation = startOperation(intent());
    operation.onPrepareReply(A, { ...promiseReport(value(5)), watermark: ballot(30) });
    expect(operation.onPrepareReply(B, promiseReport(value(5)))).toMatchObject({ kind: 'accept' });
  });
  test('does not count a late PREPARE failure against ACCEPT', () => {
    const operation = startOperation(intent());
    operation.onPrepareReply(A, promiseReport());
    operation.onPrepareReply(B, promiseReport());
    expect(operation.onPrepareFailure(C)).toEqual({ kind: 'wait' });
    expect(operation.onAcceptFailure(A)).toEqual({ kind: 'wait' });
    operation.onAcceptReply(B, 'accepted', ballot(10));
    expect(operation.onAcceptReply(C, 'accepted', ballot(10))).toMatchObject({ kind: 'finished' });
  });
});

describe('a write that the client may have sent through another node', () => {
  const otherOps = (from: number, count = MAX_OP_HISTORY): readonly OpResult[] =>
    Array.from({ length: count }, (_, i) => ({
      opId: opId(`a${from + i}`),
      version: ballot(from + i),
      kind: 'replaced' as const,
    }));
  const valueWithHistory = (ops: readonly OpResult[], historyWatermark = ZERO_BALLOT): AcceptedValue => {
    const latest = ops.at(-1)?.version ?? ZERO_BALLOT;
    return value(latest.hlc, { ...live(latest), ops, historyWatermark });
  };
  function runPrepare(
    accepted: AcceptedValue | null,
    firstSent: FirstSent | null,
    writeIntent = intent(),
    watermark = ZERO_BALLOT,
  ): readonly [WriteOperation, WriteStep] {
    const operation = new WriteOperation(writeIntent, ALL_RULES);
    operation.begin(ballot(100), SETS, NO_NODES, firstSent);
    operation.onPrepareReply(A, { ...promiseReport(accepted), watermark });
    return [operation, operation.onPrepareReply(B, { ...promiseReport(accepted), watermark })];
  }
  const sentAt = (hlc: number): FirstSent => ({ hlc, isCertain: true });

  test.each([
    ['reaches back to the first attempt', valueWithHistory(otherOps(5)), sentAt(5), 'accept'],
    ['is complete', valueWithHistory(otherOps(5, MAX_OP_HISTORY - 1)), sentAt(1), 'accept'],
    ['is irrelevant because no other node received the write', valueWithHistory(otherOps(5)), null, 'accept'],
  ])('is proposed if the history %s', (_, accepted, firstSent, kind) => {
    expect(runPrepare(accepted, firstSent)[1].kind).toBe(kind);
  });
  test('fetches longer histories from the replicas if needed, and ends as unknown if they are still too short', () => {
    const [operation, step] = runPrepare(valueWithHistory(otherOps(5)), sentAt(4));
    expect(step).toEqual({ kind: 'fetch-history' });
    expect(operation.onPrepareReply(C, promiseReport())).toEqual({ kind: 'wait' });
    expect(operation.onHistories([[], otherOps(5)])).toEqual({
      kind: 'finished',
      result: { kind: 'earlier-attempt-unknown' },
    });
    expect(operation.hasProposed).toBe(false);
  });
  test('is proposed if an extended history covers every write since the first attempt', () => {
    const [operation] = runPrepare(valueWithHistory(otherOps(5)), sentAt(4));
    expect(operation.onHistories([[], otherOps(3, 8)])).toMatchObject({
      kind: 'accept',
      record: { version: ballot(100) },
    });
  });
  test('returns the original result if it is in an extended history', () => {
    const first = { opId: opId('1'), version: ballot(4), kind: 'created' as const };
    const [operation] = runPrepare(valueWithHistory(otherOps(5)), sentAt(4));
    expect(operation.onHistories([[first, ...otherOps(5)]])).toMatchObject({
      kind: 'finished',
      result: { kind: 'applied', op: first },
    });
  });
  test('is unknown if the history was purged after the first attempt', () => {
    expect(runPrepare(valueWithHistory(otherOps(50, 1), ballot(40)), sentAt(30))[1]).toEqual({
      kind: 'finished',
      result: { kind: 'earlier-attempt-unknown' },
    });
    expect(runPrepare(null, sentAt(30), intent(), ballot(40))[1]).toEqual({
      kind: 'finished',
      result: { kind: 'earlier-attempt-unknown' },
    });
    expect(runPrepare(null, sentAt(41), intent(), ballot(40))[1].kind).toBe('accept');
  });
  test('is unknown if its own earlier attempt could have caused the precondition to fail', () => {
    const [operation] = runPrepare(valueWithHistory(otherOps(5)), sentAt(4), intent({ kind: 'absent' }));
    expect(operation.onHistories([])).toEqual({ kind: 'finished', result: { kind: 'earlier-attempt-unknown' } });
  });
  test('checks longer histories before proposing if the client supplied no timestamp', () => {
    const [operation, step] = runPrepare(valueWithHistory(otherOps(5)), { hlc: 99, isCertain: false });
    expect(step).toEqual({ kind: 'fetch-history' });
    expect(operation.onHistories([otherOps(5)]).kind).toBe('accept');
  });
  test('is rejected if its idempotency key was used for a different write', () => {
    const [, step] = runPrepare(
      valueWithHistory([{ opId: withFingerprint(opId('1'), '2'.repeat(8)), version: ballot(5), kind: 'created' }]),
      sentAt(4),
    );
    expect(step).toEqual({ kind: 'finished', result: { kind: 'key-reused' } });
  });
  test('needs no history if it deletes an absent key', () => {
    const remove: WriteIntent = { kind: 'delete', opId: opId('1'), condition: { kind: 'none' } };
    expect(runPrepare(null, sentAt(30), remove, ballot(40))[1]).toMatchObject({ result: { kind: 'unchanged' } });
  });
});

test('version timestamps never decrease, even across epochs', () => {
  const previousBallot = { ...ballot(50), epoch: 1 };
  const operation = new WriteOperation(intent(), ALL_RULES);
  operation.begin({ ...ballot(10), epoch: 2 }, SETS, NO_NODES);
  const accepted = { ballot: previousBallot, record: live(previousBallot) };
  operation.onPrepareReply(A, promiseReport(accepted));
  expect(operation.onPrepareReply(B, promiseReport(accepted))).toEqual({
    kind: 'retry',
    conflictingBallot: previousBallot,
  });
});

describe('a failed precondition', () => {
  const absent: WriteCondition = { kind: 'absent' };
  test('is reported immediately if a quorum holds the value at the same ballot', () => {
    const operation = startOperation(intent(absent));
    operation.onPrepareReply(A, promiseReport(value(5)));
    expect(operation.onPrepareReply(B, promiseReport(value(5)))).toEqual({
      kind: 'finished',
      result: { kind: 'precondition-failed', current: ballot(5) },
    });
  });
  test('is reported only after a write-back if the ballots differ', () => {
    const operation = startOperation(intent(absent));
    operation.onPrepareReply(A, promiseReport(value(5)));
    const step = operation.onPrepareReply(B, promiseReport(value(3)));
    expect(step).toMatchObject({ kind: 'accept', record: { version: ballot(5) }, holders: [A] });
    operation.onAcceptReply(A, 'accepted', ballot(10));
    expect(operation.onAcceptReply(B, 'accepted', ballot(10))).toMatchObject({
      result: { kind: 'precondition-failed', current: ballot(5) },
    });
    expect(operation.hasProposed).toBe(false);
  });
});

describe('a retry after an ACCEPT was sent', () => {
  function startRetry(writeIntent: WriteIntent = intent(), base: AcceptedValue | null = null): WriteOperation {
    const operation = startOperation(writeIntent);
    operation.onPrepareReply(A, promiseReport(base));
    operation.onPrepareReply(B, promiseReport(base));
    operation.onAcceptFailure(A);
    operation.onAcceptFailure(B);
    expect(operation.hasProposed).toBe(true);
    operation.begin(ballot(20), SETS, NO_NODES);
    return operation;
  }
  test('writes back its own earlier proposal and reports the original result', () => {
    const operation = startRetry();
    operation.onPrepareReply(A, promiseReport(value(10, live(ballot(10), [opId('1')]))));
    const step = operation.onPrepareReply(B, promiseReport());
    expect(step).toMatchObject({ kind: 'accept', record: { version: ballot(10) } });
    operation.onAcceptReply(A, 'accepted', ballot(20));
    expect(operation.onAcceptReply(B, 'accepted', ballot(20))).toMatchObject({
      result: { kind: 'applied', op: { version: ballot(10) } },
    });
  });
  test('proposes again if the base version is unchanged', () => {
    const operation = startRetry(intent(), value(5));
    operation.onPrepareReply(A, promiseReport(value(5)));
    expect(operation.onPrepareReply(B, promiseReport(value(5)))).toMatchObject({
      kind: 'accept',
      record: { version: ballot(20) },
    });
  });
  test('ends as unknown if the operation may have been evicted from the history', () => {
    const operation = startRetry();
    const otherOps = live(
      ballot(15),
      Array.from({ length: 8 }, (_, i) => opId((i + 2).toString(16))),
    );
    operation.onPrepareReply(A, promiseReport(value(15, otherOps)));
    expect(operation.onPrepareReply(B, promiseReport(value(15, otherOps)))).toEqual({
      kind: 'finished',
      result: { kind: 'unknown' },
    });
  });
  test('supersedes its first attempt before reporting a failed precondition', () => {
    const operation = startRetry(intent({ kind: 'version', versions: [ballot(5)] }), value(5));
    operation.onPrepareReply(A, promiseReport(value(15)));
    const step = operation.onPrepareReply(B, promiseReport(value(15)));
    expect(step).toMatchObject({ kind: 'accept', record: { version: ballot(15) } });
  });
});

test('treats an earlier request with the same operation ID as its own proposal', () => {
  const operation = startOperation(intent());
  operation.onPrepareReply(A, promiseReport(value(5, live(ballot(5), [opId('1')]))));
  operation.onPrepareReply(B, promiseReport());
  expect(operation.hasProposed).toBe(true);
});
