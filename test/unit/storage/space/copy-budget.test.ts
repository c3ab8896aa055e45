import { expect, test } from '@jest/globals';
import { CopyBudget } from '../../../../src/storage/space/copy-budget.ts';

/** Records a sample with a floor of 100 bytes, and returns the bytes that copies can then take. */
function drain(budget: CopyBudget, availableBytes: number, isUnderPressure = true): number {
  budget.recordSample({ availableBytes, floorBytes: 100, isUnderPressure });
  let bytes = 0;
  while (bytes < availableBytes && budget.tryTake(1)) bytes++;
  return bytes;
}

test('copies leave the floor, even if a sample misses the latest of them', () => {
  const budget = new CopyBudget();
  expect([drain(budget, 1000), drain(budget, 1000), budget.isExhausted]).toEqual([900, 0, false]);
  expect([drain(budget, 100), budget.isExhausted]).toEqual([0, true]);
  expect(drain(budget, 150)).toBe(50);
});

test('below the floor, copies get half of the space, once per period of pressure', () => {
  const budget = new CopyBudget();
  expect([80, 40, 40, 40].map((bytes) => drain(budget, bytes))).toEqual([40, 0, 0, 0]);
  expect(drain(budget, 40, false)).toBe(20);
});

test('a rejected copy is not charged', () => {
  const budget = new CopyBudget();
  budget.recordSample({ availableBytes: 1000, floorBytes: 100, isUnderPressure: true });
  expect([budget.tryTake(901), budget.tryTake(900)]).toEqual([false, true]);
});
