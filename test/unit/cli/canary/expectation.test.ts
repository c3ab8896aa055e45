import { describe, expect, test } from '@jest/globals';
import {
  ABSENT,
  INITIAL_EXPECTATION,
  MAX_PENDING_WRITES,
  acknowledgeWrite,
  beginWrite,
  isWritable,
  checkRead,
  getValidVersions,
  discardWrite,
  type Expectation,
  type ReadCheck,
  type CanaryWrite,
} from '../../../../src/cli/canary/expectation.ts';

const THRESHOLDS = { minReads: 3, minDurationMs: 1000 };

const createExpectation = (version: number, next = version + 1): Expectation => ({
  ...INITIAL_EXPECTATION,
  confirmed: version,
  next,
});

function applyRead(expectation: Expectation, version: number, nowMs = 0): readonly [Expectation, ReadCheck['kind']] {
  const { expectation: updatedExpectation, check } = checkRead(expectation, version, nowMs, THRESHOLDS);
  return [updatedExpectation, check.kind];
}

/** Repeats an anomalous read until it is confirmed, and returns its classification. */
function confirmAnomaly(expectation: Expectation, version: number): ReadCheck['kind'] {
  const [afterOneRead, first] = applyRead(expectation, version, 0);
  const [afterTwoReads, second] = applyRead(afterOneRead, version, 500);
  expect([first, second]).toEqual(['anomalous', 'anomalous']);
  return applyRead(afterTwoReads, version, 1000)[1];
}

function beginPut(expectation: Expectation): readonly [Expectation, CanaryWrite] {
  const { expectation: updatedExpectation, write } = beginWrite(expectation, 'put');
  return [updatedExpectation, write];
}

describe("the canary's model of which versions a read may return", () => {
  test('accepts any version on the first read', () => {
    expect(applyRead(INITIAL_EXPECTATION, 7)).toEqual([{ ...createExpectation(7), anomaly: null }, 'expected']);
    expect(applyRead(INITIAL_EXPECTATION, ABSENT)[1]).toBe('expected');
    expect(isWritable(INITIAL_EXPECTATION)).toBe(false);
  });

  test('expects only the acknowledged version', () => {
    const [duringWrite, write] = beginPut(createExpectation(1));
    const updatedExpectation = acknowledgeWrite(duringWrite, write);
    expect(getValidVersions(updatedExpectation)).toEqual(new Set([2]));
    expect(confirmAnomaly(updatedExpectation, 1)).toBe('lost');
    expect(confirmAnomaly(updatedExpectation, ABSENT)).toBe('lost');
  });

  test('allows the old or new version until a write with an unknown outcome is observed', () => {
    const [withPendingWrite] = beginPut(createExpectation(1));
    expect(getValidVersions(withPendingWrite)).toEqual(new Set([1, 2]));
    const [afterNewRead] = applyRead(withPendingWrite, 2);
    expect(getValidVersions(afterNewRead)).toEqual(new Set([2]));
    // After reading the old version, the write may still apply.
    const [afterOldRead] = applyRead(withPendingWrite, 1);
    expect(getValidVersions(afterOldRead)).toEqual(new Set([1, 2]));
  });

  test('drops a pending conditional write once another write has replaced the version that it expects', () => {
    const [withPendingWrite] = beginPut(createExpectation(1));
    const [second, write] = beginPut(withPendingWrite);
    const updatedExpectation = acknowledgeWrite(second, write);
    expect(getValidVersions(updatedExpectation)).toEqual(new Set([3]));
    expect(confirmAnomaly(updatedExpectation, 2)).toBe('lost');
  });

  test('ignores a rejected write', () => {
    const [duringWrite, write] = beginPut(createExpectation(1));
    expect(getValidVersions(discardWrite(duringWrite, write))).toEqual(new Set([1]));
  });

  test('keeps the first of two identical deletes pending when the second is rejected', () => {
    const { expectation: withPendingWrite } = beginWrite(createExpectation(1), 'delete');
    const { expectation: duringDelete, write } = beginWrite(applyRead(withPendingWrite, 1)[0], 'delete');
    expect(getValidVersions(discardWrite(duringDelete, write))).toEqual(new Set([1, ABSENT]));
  });

  test('classifies a persistent read of a deleted version as resurrected', () => {
    const { expectation, write } = beginWrite(createExpectation(1), 'delete');
    const afterDelete = acknowledgeWrite(expectation, write);
    expect(getValidVersions(afterDelete)).toEqual(new Set([ABSENT]));
    expect(confirmAnomaly(afterDelete, 1)).toBe('resurrected');
  });

  test('allows a pending create to take effect after a later delete, but only once', () => {
    const [withPendingWrite] = beginPut({ ...createExpectation(ABSENT), next: 1 });
    const [secondCreate, create] = beginPut(withPendingWrite);
    const afterCreate = acknowledgeWrite(secondCreate, create);
    expect(getValidVersions(afterCreate)).toEqual(new Set([2]));
    const { expectation: duringDelete, write } = beginWrite(afterCreate, 'delete');
    const afterDelete = acknowledgeWrite(duringDelete, write);
    expect(getValidVersions(afterDelete)).toEqual(new Set([ABSENT, 1]));
    const [afterLateCreate, check] = applyRead(afterDelete, 1);
    expect(check).toBe('expected');
    const { expectation: duringSecondDelete, write: secondDelete } = beginWrite(afterLateCreate, 'delete');
    expect(confirmAnomaly(acknowledgeWrite(duringSecondDelete, secondDelete), 1)).toBe('resurrected');
  });

  test('classifies anomalous reads as stale when a valid read follows', () => {
    const [afterOneRead] = applyRead(createExpectation(5), 4, 0);
    const [afterTwoReads] = applyRead(afterOneRead, ABSENT, 200);
    expect(checkRead(afterTwoReads, 5, 400, THRESHOLDS).check).toEqual({ kind: 'stale', reads: 2 });
  });

  test('confirms an anomaly only after the minimum duration, and counts it once', () => {
    let expectation = createExpectation(5);
    for (let i = 0; i < 10; i++) expectation = checkRead(expectation, ABSENT, i * 10, THRESHOLDS).expectation;
    expect(expectation.anomaly?.reads).toBe(10);
    expect(isWritable(expectation)).toBe(false);
    const [updatedExpectation, check] = applyRead(expectation, ABSENT, 1000);
    expect(check).toBe('lost');
    expect(applyRead(updatedExpectation, ABSENT, 1001)[1]).toBe('expected');
  });

  test('reports a version that the canary never wrote as unexpected, and bases the next write on that version', () => {
    const [updatedExpectation, check] = applyRead(createExpectation(5), 9);
    expect(check).toBe('unexpected');
    expect(beginWrite(updatedExpectation, 'put').write).toEqual({ result: 10, replaces: 9 });
  });

  test('blocks new writes once MAX_PENDING_WRITES are pending', () => {
    let expectation: Expectation = { ...createExpectation(ABSENT), next: 1 };
    for (let i = 0; i < MAX_PENDING_WRITES; i++) expectation = beginWrite(expectation, 'put').expectation;
    expect(isWritable(expectation)).toBe(false);
  });
});
