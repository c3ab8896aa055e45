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

const confirmedAt = (version: number, next = version + 1): Expectation => ({
  ...INITIAL_EXPECTATION,
  confirmed: version,
  next,
});

function read(expectation: Expectation, version: number, nowMs = 0): readonly [Expectation, ReadCheck['kind']] {
  const { expectation: after, check } = checkRead(expectation, version, nowMs, THRESHOLDS);
  return [after, check.kind];
}

/** Repeats an anomalous read until it is confirmed, and returns its classification. */
function confirmAnomaly(expectation: Expectation, version: number): ReadCheck['kind'] {
  const [afterOneRead, first] = read(expectation, version, 0);
  const [afterTwoReads, second] = read(afterOneRead, version, 500);
  expect([first, second]).toEqual(['anomalous', 'anomalous']);
  return read(afterTwoReads, version, 1000)[1];
}

function beginPut(expectation: Expectation): readonly [Expectation, CanaryWrite] {
  const { expectation: after, write } = beginWrite(expectation, 'put');
  return [after, write];
}

describe('the expectation for an object', () => {
  test('accepts any version on the first read', () => {
    expect(read(INITIAL_EXPECTATION, 7)).toEqual([{ ...confirmedAt(7), anomaly: null }, 'expected']);
    expect(read(INITIAL_EXPECTATION, ABSENT)[1]).toBe('expected');
    expect(isWritable(INITIAL_EXPECTATION)).toBe(false);
  });

  test('expects only the acknowledged version', () => {
    const [writing, write] = beginPut(confirmedAt(1));
    const after = acknowledgeWrite(writing, write);
    expect(getValidVersions(after)).toEqual(new Set([2]));
    expect(confirmAnomaly(after, 1)).toBe('lost');
    expect(confirmAnomaly(after, ABSENT)).toBe('lost');
  });

  test('allows the old or new version until a write with an unknown outcome is observed', () => {
    const [unknown] = beginPut(confirmedAt(1));
    expect(getValidVersions(unknown)).toEqual(new Set([1, 2]));
    const [afterNewRead] = read(unknown, 2);
    expect(getValidVersions(afterNewRead)).toEqual(new Set([2]));
    // After reading the old version, the write may still apply.
    const [afterOldRead] = read(unknown, 1);
    expect(getValidVersions(afterOldRead)).toEqual(new Set([1, 2]));
  });

  test('drops a pending write once another write has replaced its base version', () => {
    const [unknown] = beginPut(confirmedAt(1));
    const [second, write] = beginPut(unknown);
    const after = acknowledgeWrite(second, write);
    expect(getValidVersions(after)).toEqual(new Set([3]));
    expect(confirmAnomaly(after, 2)).toBe('lost');
  });

  test('ignores a rejected write', () => {
    const [writing, write] = beginPut(confirmedAt(1));
    expect(getValidVersions(discardWrite(writing, write))).toEqual(new Set([1]));
  });

  test('keeps the first of two identical deletes pending when the second is rejected', () => {
    const { expectation: unknown } = beginWrite(confirmedAt(1), 'delete');
    const { expectation: deleting, write } = beginWrite(read(unknown, 1)[0], 'delete');
    expect(getValidVersions(discardWrite(deleting, write))).toEqual(new Set([1, ABSENT]));
  });

  test('classifies a persistent read of a deleted version as resurrected', () => {
    const { expectation, write } = beginWrite(confirmedAt(1), 'delete');
    const deleted = acknowledgeWrite(expectation, write);
    expect(getValidVersions(deleted)).toEqual(new Set([ABSENT]));
    expect(confirmAnomaly(deleted, 1)).toBe('resurrected');
  });

  test('allows a pending create to apply once after a later delete', () => {
    const [unknown] = beginPut({ ...confirmedAt(ABSENT), next: 1 });
    const [secondCreate, create] = beginPut(unknown);
    const created = acknowledgeWrite(secondCreate, create);
    expect(getValidVersions(created)).toEqual(new Set([2]));
    const { expectation: deleting, write } = beginWrite(created, 'delete');
    const deleted = acknowledgeWrite(deleting, write);
    expect(getValidVersions(deleted)).toEqual(new Set([ABSENT, 1]));
    const [late, check] = read(deleted, 1);
    expect(check).toBe('expected');
    const { expectation: deletingAgain, write: secondDelete } = beginWrite(late, 'delete');
    expect(confirmAnomaly(acknowledgeWrite(deletingAgain, secondDelete), 1)).toBe('resurrected');
  });

  test('classifies anomalous reads as stale when a valid read follows', () => {
    const [afterOneRead] = read(confirmedAt(5), 4, 0);
    const [afterTwoReads] = read(afterOneRead, ABSENT, 200);
    expect(checkRead(afterTwoReads, 5, 400, THRESHOLDS).check).toEqual({ kind: 'stale', reads: 2 });
  });

  test('confirms an anomaly only after the minimum duration, and counts it once', () => {
    let expectation = confirmedAt(5);
    for (let i = 0; i < 10; i++) expectation = checkRead(expectation, ABSENT, i * 10, THRESHOLDS).expectation;
    expect(expectation.anomaly?.reads).toBe(10);
    expect(isWritable(expectation)).toBe(false);
    const [after, check] = read(expectation, ABSENT, 1000);
    expect(check).toBe('lost');
    expect(read(after, ABSENT, 1001)[1]).toBe('expected');
  });

  test('reports a version that it never wrote as unexpected, and continues from it', () => {
    const [after, check] = read(confirmedAt(5), 9);
    expect(check).toBe('unexpected');
    expect(beginWrite(after, 'put').write).toEqual({ result: 10, replaces: 9 });
  });

  test('blocks writes at the limit of pending writes', () => {
    let expectation: Expectation = { ...confirmedAt(ABSENT), next: 1 };
    for (let i = 0; i < MAX_PENDING_WRITES; i++) expectation = beginWrite(expectation, 'put').expectation;
    expect(isWritable(expectation)).toBe(false);
  });
});
