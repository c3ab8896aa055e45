import { describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT } from '../../../../src/common/domain/ballot.ts';
import { withFingerprint } from '../../../../src/common/domain/ids.ts';
import type { WriteCondition } from '../../../../src/common/domain/object-operation.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { OPS_KEPT_MAX, type ObjectRecord, type OpResult } from '../../../../src/common/domain/stored-object.ts';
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
const NOBODY = new Set<typeof A>();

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
const promised = (accepted: AcceptedValue | null = null): PromiseReport => ({
  state: 'promised',
  promised: ballot(10),
  accepted,
  watermark: ZERO_BALLOT,
  isStaged: true,
});
const refused = (hlc: number): PromiseReport => ({ ...promised(), state: 'refused', promised: ballot(hlc) });

function begun(of: WriteIntent, doubtful = NOBODY): WriteOperation {
  const operation = new WriteOperation(of, ALL_RULES);
  operation.begin(ballot(10), SETS, doubtful);
  return operation;
}

describe('a round', () => {
  test('proposes at a quorum of promises and ends at a quorum of acceptances', () => {
    const operation = begun(intent());
    expect(operation.onPrepareReply(A, promised())).toEqual({ kind: 'wait' });
    expect(operation.onPrepareReply(B, promised())).toMatchObject({
      kind: 'accept',
      holders: [A, B],
      record: { version: ballot(10) },
    });
    expect(operation.onPrepareReply(C, promised())).toEqual({ kind: 'wait' });
    expect(operation.onAcceptReply(C, 'accepted', ballot(10))).toEqual({ kind: 'wait' });
    expect(operation.onAcceptReply(A, 'accepted', ballot(10))).toMatchObject({
      kind: 'finished',
      result: { kind: 'applied', op: { kind: 'created' } },
    });
    operation.onAcceptReply(B, 'accepted', ballot(10));
    expect(operation.chosenBy).toEqual([C, A, B]);
  });
  test('builds on the highest accepted value of the promises, never on that of a refusal', () => {
    const operation = begun(intent());
    operation.onPrepareReply(A, { ...refused(20), accepted: value(15) });
    operation.onPrepareReply(B, promised(value(3)));
    const step = operation.onPrepareReply(C, promised(value(5)));
    expect(step).toMatchObject({ kind: 'accept', record: { ops: [{ kind: 'replaced' }] } });
  });
  test('is given up for a higher ballot when refusals leave no quorum', () => {
    const operation = begun(intent());
    expect(operation.onPrepareReply(A, refused(20))).toEqual({ kind: 'wait' });
    expect(operation.onPrepareReply(B, refused(25))).toEqual({ kind: 'retry', refused: ballot(25) });
  });
  test('after a refusal does not wait for a node that is probably down', () => {
    const operation = begun(intent(), new Set([C]));
    expect(operation.onPrepareReply(A, refused(20))).toEqual({ kind: 'retry', refused: ballot(20) });
  });
  test('of an absent key goes above a watermark before anything is proposed', () => {
    const operation = begun(intent());
    operation.onPrepareReply(A, { ...promised(), watermark: ballot(30) });
    expect(operation.onPrepareReply(B, promised())).toEqual({ kind: 'retry', refused: ballot(30) });
    expect(operation.hasProposed).toBe(false);
    operation.begin(ballot(31), SETS, NOBODY);
    operation.onPrepareReply(A, { ...promised(), watermark: ballot(30) });
    expect(operation.onPrepareReply(B, promised())).toMatchObject({ kind: 'accept', record: { version: ballot(31) } });
  });
  test('of a key that has a value minds no watermark', () => {
    const operation = begun(intent());
    operation.onPrepareReply(A, { ...promised(value(5)), watermark: ballot(30) });
    expect(operation.onPrepareReply(B, promised(value(5)))).toMatchObject({ kind: 'accept' });
  });
  test('a late failure of PREPARE does not count against ACCEPT', () => {
    const operation = begun(intent());
    operation.onPrepareReply(A, promised());
    operation.onPrepareReply(B, promised());
    expect(operation.onPrepareFailure(C)).toEqual({ kind: 'wait' });
    expect(operation.onAcceptFailure(A)).toEqual({ kind: 'wait' });
    operation.onAcceptReply(B, 'accepted', ballot(10));
    expect(operation.onAcceptReply(C, 'accepted', ballot(10))).toMatchObject({ kind: 'finished' });
  });
});

describe('a write that its client may have sent to another node before', () => {
  const others = (from: number, count = OPS_KEPT_MAX): readonly OpResult[] =>
    Array.from({ length: count }, (_, i) => ({
      opId: opId(`a${from + i}`),
      version: ballot(from + i),
      kind: 'replaced' as const,
    }));
  const written = (ops: readonly OpResult[], historyWatermark = ZERO_BALLOT): AcceptedValue => {
    const latest = ops.at(-1)?.version ?? ZERO_BALLOT;
    return value(latest.hlc, { ...live(latest), ops, historyWatermark });
  };
  function prepared(
    accepted: AcceptedValue | null,
    firstSent: FirstSent | null,
    of = intent(),
    watermark = ZERO_BALLOT,
  ): readonly [WriteOperation, WriteStep] {
    const operation = new WriteOperation(of, ALL_RULES);
    operation.begin(ballot(100), SETS, NOBODY, firstSent);
    operation.onPrepareReply(A, { ...promised(accepted), watermark });
    return [operation, operation.onPrepareReply(B, { ...promised(accepted), watermark })];
  }
  const sentAt = (hlc: number): FirstSent => ({ hlc, isCertain: true });

  test.each([
    ['reaches back to when it was first sent', written(others(5)), sentAt(5), 'accept'],
    ['is complete', written(others(5, OPS_KEPT_MAX - 1)), sentAt(1), 'accept'],
    ['does not matter, as nobody else was asked', written(others(5)), null, 'accept'],
  ])('is proposed where the history %s', (_, accepted, firstSent, kind) => {
    expect(prepared(accepted, firstSent)[1].kind).toBe(kind);
  });
  test('asks the replicas for more when the record has forgotten that time, and is unknown when they have too', () => {
    const [operation, step] = prepared(written(others(5)), sentAt(4));
    expect(step).toEqual({ kind: 'ask-history' });
    expect(operation.onPrepareReply(C, promised())).toEqual({ kind: 'wait' });
    expect(operation.onHistories([[], others(5)])).toEqual({
      kind: 'finished',
      result: { kind: 'earlier-try-unknown' },
    });
    expect(operation.hasProposed).toBe(false);
  });
  test('is proposed when a replica remembers every write since', () => {
    const [operation] = prepared(written(others(5)), sentAt(4));
    expect(operation.onHistories([[], others(3, 8)])).toMatchObject({
      kind: 'accept',
      record: { version: ballot(100) },
    });
  });
  test('is answered as before when a replica remembers it', () => {
    const first = { opId: opId('1'), version: ballot(4), kind: 'created' as const };
    const [operation] = prepared(written(others(5)), sentAt(4));
    expect(operation.onHistories([[first, ...others(5)]])).toMatchObject({
      kind: 'finished',
      result: { kind: 'applied', op: first },
    });
  });
  test('is unknown when the history was erased since', () => {
    expect(prepared(written(others(50, 1), ballot(40)), sentAt(30))[1]).toEqual({
      kind: 'finished',
      result: { kind: 'earlier-try-unknown' },
    });
    expect(prepared(null, sentAt(30), intent(), ballot(40))[1]).toEqual({
      kind: 'finished',
      result: { kind: 'earlier-try-unknown' },
    });
    expect(prepared(null, sentAt(41), intent(), ballot(40))[1].kind).toBe('accept');
  });
  test('is unknown rather than refused when its condition fails and it may be why', () => {
    const [operation] = prepared(written(others(5)), sentAt(4), intent({ kind: 'absent' }));
    expect(operation.onHistories([])).toEqual({ kind: 'finished', result: { kind: 'earlier-try-unknown' } });
  });
  test('whose client does not say when looks further back, and is proposed when nobody remembers it', () => {
    const [operation, step] = prepared(written(others(5)), { hlc: 99, isCertain: false });
    expect(step).toEqual({ kind: 'ask-history' });
    expect(operation.onHistories([others(5)]).kind).toBe('accept');
  });
  test('is refused when the same name was given to another write', () => {
    const [, step] = prepared(
      written([{ opId: withFingerprint(opId('1'), '2'.repeat(8)), version: ballot(5), kind: 'created' }]),
      sentAt(4),
    );
    expect(step).toEqual({ kind: 'finished', result: { kind: 'key-reused' } });
  });
  test('a delete that finds nothing has nothing to ask', () => {
    const remove: WriteIntent = { kind: 'delete', opId: opId('1'), condition: { kind: 'none' } };
    expect(prepared(null, sentAt(30), remove, ballot(40))[1]).toMatchObject({ result: { kind: 'unchanged' } });
  });
});

test('a version never has a lower clock than the one before, also in a later epoch', () => {
  const before = { ...ballot(50), epoch: 1 };
  const operation = new WriteOperation(intent(), ALL_RULES);
  operation.begin({ ...ballot(10), epoch: 2 }, SETS, NOBODY);
  const accepted = { ballot: before, record: live(before) };
  operation.onPrepareReply(A, promised(accepted));
  expect(operation.onPrepareReply(B, promised(accepted))).toEqual({ kind: 'retry', refused: before });
});

describe('a failed condition', () => {
  const absent: WriteCondition = { kind: 'absent' };
  test('is reported at once when a quorum holds the value at one ballot', () => {
    const operation = begun(intent(absent));
    operation.onPrepareReply(A, promised(value(5)));
    expect(operation.onPrepareReply(B, promised(value(5)))).toEqual({
      kind: 'finished',
      result: { kind: 'precondition-failed', current: ballot(5) },
    });
  });
  test('is reported only after the value is chosen when ballots differ', () => {
    const operation = begun(intent(absent));
    operation.onPrepareReply(A, promised(value(5)));
    const step = operation.onPrepareReply(B, promised(value(3)));
    expect(step).toMatchObject({ kind: 'accept', record: { version: ballot(5) }, holders: [A] });
    operation.onAcceptReply(A, 'accepted', ballot(10));
    expect(operation.onAcceptReply(B, 'accepted', ballot(10))).toMatchObject({
      result: { kind: 'precondition-failed', current: ballot(5) },
    });
    expect(operation.hasProposed).toBe(false);
  });
});

describe('a retry after an ACCEPT left', () => {
  function retried(of: WriteIntent = intent(), base: AcceptedValue | null = null): WriteOperation {
    const operation = begun(of);
    operation.onPrepareReply(A, promised(base));
    operation.onPrepareReply(B, promised(base));
    operation.onAcceptFailure(A);
    operation.onAcceptFailure(B);
    expect(operation.hasProposed).toBe(true);
    operation.begin(ballot(20), SETS, NOBODY);
    return operation;
  }
  test('that finds itself has its value chosen and reports the first result', () => {
    const operation = retried();
    operation.onPrepareReply(A, promised(value(10, live(ballot(10), [opId('1')]))));
    const step = operation.onPrepareReply(B, promised());
    expect(step).toMatchObject({ kind: 'accept', record: { version: ballot(10) } });
    operation.onAcceptReply(A, 'accepted', ballot(20));
    expect(operation.onAcceptReply(B, 'accepted', ballot(20))).toMatchObject({
      result: { kind: 'applied', op: { version: ballot(10) } },
    });
  });
  test('that finds its base unchanged proposes again', () => {
    const operation = retried(intent(), value(5));
    operation.onPrepareReply(A, promised(value(5)));
    expect(operation.onPrepareReply(B, promised(value(5)))).toMatchObject({
      kind: 'accept',
      record: { version: ballot(20) },
    });
  });
  test('that finds a full history without itself is unknown', () => {
    const operation = retried();
    const others = live(
      ballot(15),
      Array.from({ length: 8 }, (_, i) => opId((i + 2).toString(16))),
    );
    operation.onPrepareReply(A, promised(value(15, others)));
    expect(operation.onPrepareReply(B, promised(value(15, others)))).toEqual({
      kind: 'finished',
      result: { kind: 'unknown' },
    });
  });
  test('whose condition fails now has to bury the first try before it says so', () => {
    const operation = retried(intent({ kind: 'version', versions: [ballot(5)] }), value(5));
    operation.onPrepareReply(A, promised(value(15)));
    const step = operation.onPrepareReply(B, promised(value(15)));
    expect(step).toMatchObject({ kind: 'accept', record: { version: ballot(15) } });
  });
});

test('an operation id of an earlier request makes the end unknown until its value is chosen', () => {
  const operation = begun(intent());
  operation.onPrepareReply(A, promised(value(5, live(ballot(5), [opId('1')]))));
  operation.onPrepareReply(B, promised());
  expect(operation.hasProposed).toBe(true);
});
