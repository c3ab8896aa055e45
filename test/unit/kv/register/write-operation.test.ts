import { describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import { withFingerprint } from '../../../../src/common/domain/ids.ts';
import { MAX_RECORD_VALUE_BYTES } from '../../../../src/common/domain/limits.ts';
import type { RegisterChange } from '../../../../src/common/domain/registers/register-update.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import {
  MAX_OP_HISTORY,
  type ObjectRecord,
  type OpResult,
} from '../../../../src/common/domain/registers/stored-object.ts';
import type { UpdateIntent, WriteIntent } from '../../../../src/kv/register/proposal.ts';
import type { AcceptedValue } from '../../../../src/kv/register/read-decision.ts';
import {
  WriteOperation,
  type FirstAttemptTime,
  type PromiseReport,
  type WriteStep,
} from '../../../../src/kv/register/write-operation.ts';
import {
  ballot,
  buildDeleteIntent,
  buildPutIntent,
  createLiveRecord,
  nodeId,
  opId,
} from '../../../support/register-replica.ts';
import type { WriteCondition } from '../../../support/conditional-writes.ts';

const [A, B, C] = [nodeId('a'), nodeId('b'), nodeId('c')];
// `old` is the current replica set. `new` applies only during a rebalance.
const REPLICA_SETS = { old: [A, B, C], new: [], isMoving: false };
const NO_NODES = new Set<typeof A>();

const buildIntent = (condition?: WriteCondition): UpdateIntent => buildPutIntent(opId('1'), condition);
const buildAcceptedValue = (
  timestamp: number,
  record: ObjectRecord = createLiveRecord(ballot(timestamp)),
): AcceptedValue => ({
  ballot: ballot(timestamp),
  record,
});
const buildPromise = (accepted: AcceptedValue | null = null): PromiseReport => ({
  state: 'promised',
  promised: ballot(10),
  accepted,
  watermark: ZERO_BALLOT,
  isStaged: true,
});
const buildRejection = (timestamp: number): PromiseReport => ({
  ...buildPromise(),
  state: 'rejected',
  promised: ballot(timestamp),
});

function startOperation(writeIntent: WriteIntent, suspected = NO_NODES): WriteOperation {
  const operation = new WriteOperation(writeIntent, ALL_RULES);
  operation.begin(ballot(10), REPLICA_SETS, suspected);
  return operation;
}

describe('a Paxos round', () => {
  test('proposes after a quorum of promises and finishes after a quorum of acceptances', () => {
    const operation = startOperation(buildIntent());
    expect(operation.onPrepareReply(A, buildPromise())).toEqual({ kind: 'wait' });
    expect(operation.onPrepareReply(B, buildPromise())).toMatchObject({
      kind: 'accept',
      holders: [A, B],
      record: { version: ballot(10) },
    });
    expect(operation.onPrepareReply(C, buildPromise())).toEqual({ kind: 'wait' });
    expect(operation.onAcceptReply(C, 'accepted', ballot(10))).toEqual({ kind: 'wait' });
    expect(operation.onAcceptReply(A, 'accepted', ballot(10))).toMatchObject({
      kind: 'finished',
      result: { kind: 'applied', op: { kind: 'created' } },
    });
    operation.onAcceptReply(B, 'accepted', ballot(10));
    expect(operation.chosenBy).toEqual([C, A, B]);
  });
  test('builds on the highest value among the promises and ignores values in rejections', () => {
    const operation = startOperation(buildIntent());
    operation.onPrepareReply(A, { ...buildRejection(20), accepted: buildAcceptedValue(15) });
    operation.onPrepareReply(B, buildPromise(buildAcceptedValue(3)));
    const step = operation.onPrepareReply(C, buildPromise(buildAcceptedValue(5)));
    expect(step).toMatchObject({ kind: 'accept', record: { ops: [{ kind: 'replaced' }] } });
  });
  test('retries with a higher ballot when rejections make a quorum impossible', () => {
    const operation = startOperation(buildIntent());
    expect(operation.onPrepareReply(A, buildRejection(20))).toEqual({ kind: 'wait' });
    expect(operation.onPrepareReply(B, buildRejection(25))).toEqual({ kind: 'retry', conflictingBallot: ballot(25) });
  });
  test('does not wait for a suspected node after a rejection', () => {
    const operation = startOperation(buildIntent(), new Set([C]));
    expect(operation.onPrepareReply(A, buildRejection(20))).toEqual({ kind: 'retry', conflictingBallot: ballot(20) });
  });
  test('retries above the highest purged tombstone ballot (the watermark) if the key is absent', () => {
    const operation = startOperation(buildIntent());
    operation.onPrepareReply(A, { ...buildPromise(), watermark: ballot(30) });
    expect(operation.onPrepareReply(B, buildPromise())).toEqual({ kind: 'retry', conflictingBallot: ballot(30) });
    expect(operation.hasProposed).toBe(false);
    operation.begin(ballot(31), REPLICA_SETS, NO_NODES);
    operation.onPrepareReply(A, { ...buildPromise(), watermark: ballot(30) });
    expect(operation.onPrepareReply(B, buildPromise())).toMatchObject({
      kind: 'accept',
      record: { version: ballot(31) },
    });
  });
  test('ignores the watermark if the key has a value', () => {
    const operation = startOperation(buildIntent());
    operation.onPrepareReply(A, { ...buildPromise(buildAcceptedValue(5)), watermark: ballot(30) });
    expect(operation.onPrepareReply(B, buildPromise(buildAcceptedValue(5)))).toMatchObject({ kind: 'accept' });
  });
  test('does not count a late PREPARE failure as an ACCEPT failure', () => {
    const operation = startOperation(buildIntent());
    operation.onPrepareReply(A, buildPromise());
    operation.onPrepareReply(B, buildPromise());
    expect(operation.onPrepareFailure(C)).toEqual({ kind: 'wait' });
    expect(operation.onAcceptFailure(A)).toEqual({ kind: 'wait' });
    operation.onAcceptReply(B, 'accepted', ballot(10));
    expect(operation.onAcceptReply(C, 'accepted', ballot(10))).toMatchObject({ kind: 'finished' });
  });
});

// Each record stores a bounded history of recent operation IDs, which deduplicates retries. Replicas keep an extended
// history. `hlc` is a hybrid logical clock timestamp.
describe('a write that the client may have sent through another node', () => {
  const otherOps = (from: number, count = MAX_OP_HISTORY): readonly OpResult[] =>
    Array.from({ length: count }, (_, i) => ({
      opId: opId(`a${from + i}`),
      version: ballot(from + i),
      kind: 'replaced' as const,
    }));
  const buildValueWithHistory = (ops: readonly OpResult[], historyWatermark = ZERO_BALLOT): AcceptedValue => {
    const latest = ops.at(-1)?.version ?? ZERO_BALLOT;
    return buildAcceptedValue(latest.hlc, { ...createLiveRecord(latest), ops, historyWatermark });
  };
  function runPrepare(
    accepted: AcceptedValue | null,
    firstSent: FirstAttemptTime | null,
    writeIntent = buildIntent(),
    watermark = ZERO_BALLOT,
  ): readonly [WriteOperation, WriteStep] {
    const operation = new WriteOperation(writeIntent, ALL_RULES);
    operation.begin(ballot(100), REPLICA_SETS, NO_NODES, firstSent);
    operation.onPrepareReply(A, { ...buildPromise(accepted), watermark });
    return [operation, operation.onPrepareReply(B, { ...buildPromise(accepted), watermark })];
  }
  const sentAt = (timestamp: number): FirstAttemptTime => ({ hlc: timestamp, isFromClient: true });

  test.each([
    ['covers the time of the first attempt', buildValueWithHistory(otherOps(5)), sentAt(5), 'accept'],
    ['has never been truncated', buildValueWithHistory(otherOps(5, MAX_OP_HISTORY - 1)), sentAt(1), 'accept'],
    ['is not needed, because no other node received the write', buildValueWithHistory(otherOps(5)), null, 'accept'],
  ])('is proposed if the history %s', (_, accepted, firstSent, kind) => {
    expect(runPrepare(accepted, firstSent)[1].kind).toBe(kind);
  });
  test('fetches extended histories from the replicas, and has an unknown outcome if they are too short', () => {
    const [operation, step] = runPrepare(buildValueWithHistory(otherOps(5)), sentAt(4));
    expect(step).toEqual({ kind: 'fetch-history' });
    expect(operation.onPrepareReply(C, buildPromise())).toEqual({ kind: 'wait' });
    expect(operation.onHistories([[], otherOps(5)])).toEqual({
      kind: 'finished',
      result: { kind: 'earlier-attempt-unknown' },
    });
    expect(operation.hasProposed).toBe(false);
  });
  test('is proposed if an extended history covers every write since the first attempt', () => {
    const [operation] = runPrepare(buildValueWithHistory(otherOps(5)), sentAt(4));
    expect(operation.onHistories([[], otherOps(3, 8)])).toMatchObject({
      kind: 'accept',
      record: { version: ballot(100) },
    });
  });
  test('returns the original result if it is in an extended history', () => {
    const first = { opId: opId('1'), version: ballot(4), kind: 'created' as const };
    const [operation] = runPrepare(buildValueWithHistory(otherOps(5)), sentAt(4));
    expect(operation.onHistories([[first, ...otherOps(5)]])).toMatchObject({
      kind: 'finished',
      result: { kind: 'applied', op: first },
    });
  });
  test('has an unknown outcome if the history was purged after the first attempt', () => {
    expect(runPrepare(buildValueWithHistory(otherOps(50, 1), ballot(40)), sentAt(30))[1]).toEqual({
      kind: 'finished',
      result: { kind: 'earlier-attempt-unknown' },
    });
    expect(runPrepare(null, sentAt(30), buildIntent(), ballot(40))[1]).toEqual({
      kind: 'finished',
      result: { kind: 'earlier-attempt-unknown' },
    });
    expect(runPrepare(null, sentAt(41), buildIntent(), ballot(40))[1].kind).toBe('accept');
  });
  test('has an unknown outcome if an earlier attempt could have caused the precondition to fail', () => {
    const [operation] = runPrepare(buildValueWithHistory(otherOps(5)), sentAt(4), buildIntent({ kind: 'absent' }));
    expect(operation.onHistories([])).toEqual({ kind: 'finished', result: { kind: 'earlier-attempt-unknown' } });
  });
  test('checks extended histories before proposing if the client supplied no timestamp', () => {
    const [operation, step] = runPrepare(buildValueWithHistory(otherOps(5)), { hlc: 99, isFromClient: false });
    expect(step).toEqual({ kind: 'fetch-history' });
    expect(operation.onHistories([otherOps(5)]).kind).toBe('accept');
  });
  test('is rejected if its idempotency key was used for a different write', () => {
    const [, step] = runPrepare(
      buildValueWithHistory([{ opId: withFingerprint(opId('1'), '2'.repeat(8)), version: ballot(5), kind: 'created' }]),
      sentAt(4),
    );
    expect(step).toEqual({ kind: 'finished', result: { kind: 'key-reused' } });
  });
  test('needs no history if it deletes an absent key', () => {
    const deleteIntent = buildDeleteIntent(opId('1'));
    expect(runPrepare(null, sentAt(30), deleteIntent, ballot(40))[1]).toMatchObject({ result: { kind: 'unchanged' } });
  });
});

test('version timestamps never decrease, even across epochs', () => {
  const previousBallot = { ...ballot(50), epoch: 1 };
  const operation = new WriteOperation(buildIntent(), ALL_RULES);
  operation.begin({ ...ballot(10), epoch: 2 }, REPLICA_SETS, NO_NODES);
  const accepted = { ballot: previousBallot, record: createLiveRecord(previousBallot) };
  operation.onPrepareReply(A, buildPromise(accepted));
  expect(operation.onPrepareReply(B, buildPromise(accepted))).toEqual({
    kind: 'retry',
    conflictingBallot: previousBallot,
  });
});

test.each([
  ['`above`', { above: ballot(10, 1, '0') }, ZERO_BALLOT],
  ['a purged version', {}, ballot(10, 1, '0')],
])('a version does not share its timestamp with %s, even if its node ID is higher', (_, fields, watermark) => {
  const operation = startOperation({ ...buildIntent(), ...fields });
  operation.onPrepareReply(A, { ...buildPromise(), watermark });
  expect(operation.onPrepareReply(B, buildPromise())).toEqual({ kind: 'retry', conflictingBallot: ballot(10, 1, '0') });
});

describe('a failed precondition', () => {
  const ifAbsent: WriteCondition = { kind: 'absent' };
  test('is reported immediately if a quorum holds the value at the same ballot', () => {
    const operation = startOperation(buildIntent(ifAbsent));
    operation.onPrepareReply(A, buildPromise(buildAcceptedValue(5)));
    expect(operation.onPrepareReply(B, buildPromise(buildAcceptedValue(5)))).toEqual({
      kind: 'finished',
      result: { kind: 'unchanged', current: buildAcceptedValue(5), holders: [] },
    });
  });
  test('is reported only after the value is written back to a quorum, if the ballots differ', () => {
    const operation = startOperation(buildIntent(ifAbsent));
    operation.onPrepareReply(A, buildPromise(buildAcceptedValue(5)));
    const step = operation.onPrepareReply(B, buildPromise(buildAcceptedValue(3)));
    expect(step).toMatchObject({ kind: 'accept', record: { version: ballot(5) }, holders: [A] });
    operation.onAcceptReply(A, 'accepted', ballot(10));
    expect(operation.onAcceptReply(B, 'accepted', ballot(10))).toMatchObject({
      result: { kind: 'unchanged', current: { record: { version: ballot(5) } } },
    });
    expect(operation.hasProposed).toBe(false);
  });
});

describe('a retry after an ACCEPT was sent', () => {
  function startRetry(writeIntent: WriteIntent = buildIntent(), base: AcceptedValue | null = null): WriteOperation {
    const operation = startOperation(writeIntent);
    operation.onPrepareReply(A, buildPromise(base));
    operation.onPrepareReply(B, buildPromise(base));
    operation.onAcceptFailure(A);
    operation.onAcceptFailure(B);
    expect(operation.hasProposed).toBe(true);
    operation.begin(ballot(20), REPLICA_SETS, NO_NODES);
    return operation;
  }
  test('writes back its own earlier proposal and reports the original result', () => {
    const operation = startRetry();
    operation.onPrepareReply(A, buildPromise(buildAcceptedValue(10, createLiveRecord(ballot(10), [opId('1')]))));
    const step = operation.onPrepareReply(B, buildPromise());
    expect(step).toMatchObject({ kind: 'accept', record: { version: ballot(10) } });
    operation.onAcceptReply(A, 'accepted', ballot(20));
    expect(operation.onAcceptReply(B, 'accepted', ballot(20))).toMatchObject({
      result: { kind: 'applied', op: { version: ballot(10) } },
    });
  });
  test('proposes again if no other write has changed the value', () => {
    const operation = startRetry(buildIntent(), buildAcceptedValue(5));
    operation.onPrepareReply(A, buildPromise(buildAcceptedValue(5)));
    expect(operation.onPrepareReply(B, buildPromise(buildAcceptedValue(5)))).toMatchObject({
      kind: 'accept',
      record: { version: ballot(20) },
    });
  });
  test('has an unknown outcome if the operation may have been evicted from the history', () => {
    const operation = startRetry();
    const otherOps = createLiveRecord(
      ballot(15),
      Array.from({ length: 8 }, (_, i) => opId((i + 2).toString(16))),
    );
    operation.onPrepareReply(A, buildPromise(buildAcceptedValue(15, otherOps)));
    expect(operation.onPrepareReply(B, buildPromise(buildAcceptedValue(15, otherOps)))).toEqual({
      kind: 'fetch-history',
    });
    expect(operation.onHistories([[]])).toEqual({ kind: 'finished', result: { kind: 'unknown' } });
  });
  test.each([
    ['reports the original result', { opId: opId('1'), version: ballot(10) }, { result: { kind: 'applied' } }],
    ['proposes again', { opId: opId('0'), version: ballot(9) }, { kind: 'accept', record: { version: ballot(20) } }],
  ])('%s if the extended history of a replica decides the outcome', (_, oldest, step) => {
    const operation = startRetry();
    const ops = Array.from({ length: MAX_OP_HISTORY }, (_, i) => ({
      opId: opId((i + 2).toString(16)),
      version: ballot(11 + i),
      kind: 'replaced' as const,
    }));
    const current = buildAcceptedValue(18, { ...createLiveRecord(ballot(18)), ops });
    operation.onPrepareReply(A, buildPromise(current));
    operation.onPrepareReply(B, buildPromise(current));
    expect(operation.onHistories([[{ ...oldest, kind: 'created' }, ...ops]])).toMatchObject(step);
  });
  test('has an unknown outcome if it keeps an empty register, because its first attempt may still be chosen', () => {
    const changes = [{ kind: 'delete' } as const];
    const operation = startRetry({ ...buildIntent(), opId: null, change: () => changes.pop() ?? { kind: 'keep' } });
    operation.onPrepareReply(A, buildPromise());
    expect(operation.onPrepareReply(B, buildPromise())).toEqual({ kind: 'finished', result: { kind: 'unknown' } });
  });
  test('has an unknown outcome if it is idempotent and its second change is invalid', () => {
    const write = { kind: 'write', contentType: '', meta: [], body: 'none', hasWork: false, isHidden: false } as const;
    const values = [''];
    const change = (): RegisterChange => ({ ...write, value: values.pop() ?? 'x'.repeat(MAX_RECORD_VALUE_BYTES + 1) });
    const operation = startRetry({ ...buildIntent(), opId: null, change });
    operation.onPrepareReply(A, buildPromise(buildAcceptedValue(10)));
    const step = operation.onPrepareReply(B, buildPromise(buildAcceptedValue(10)));
    expect(step).toEqual({ kind: 'finished', result: { kind: 'unknown' } });
  });
  test('supersedes its first attempt before reporting a failed precondition', () => {
    const operation = startRetry(buildIntent({ kind: 'version', versions: [ballot(5)] }), buildAcceptedValue(5));
    operation.onPrepareReply(A, buildPromise(buildAcceptedValue(15)));
    const step = operation.onPrepareReply(B, buildPromise(buildAcceptedValue(15)));
    expect(step).toMatchObject({ kind: 'accept', record: { version: ballot(15) } });
  });
});

test('recognizes a value with the same operation ID as an earlier attempt of this write', () => {
  const operation = startOperation(buildIntent());
  operation.onPrepareReply(A, buildPromise(buildAcceptedValue(5, createLiveRecord(ballot(5), [opId('1')]))));
  operation.onPrepareReply(B, buildPromise());
  expect(operation.hasProposed).toBe(true);
});
