import { describe, expect, test } from '@jest/globals';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import { RetryBudget, type RetryBudgetOptions } from '../../../../src/kv/replication/retry-budget.ts';

const OPTIONS: RetryBudgetOptions = { tokensPerSuccess: 0.1, perSecond: 10, burst: 5, waitMsMax: 1_000 };
const toMonotonicMs = (ms: number): MonotonicMs => ms as MonotonicMs;

/** Takes `count` retry tokens and returns the delay in milliseconds before each retry. */
function takeMany(budget: RetryBudget, count: number, now: number): number[] {
  return Array.from({ length: count }, () => Math.round(budget.take(toMonotonicMs(now))));
}

describe('RetryBudget', () => {
  test('allows a burst, then spaces retries at the constant rate', () => {
    expect(takeMany(new RetryBudget(toMonotonicMs(0), OPTIONS), 8, 0)).toEqual([0, 0, 0, 0, 0, 100, 200, 300]);
  });

  test('caps the wait, however many retries are over budget', () => {
    const budget = new RetryBudget(toMonotonicMs(0), OPTIONS);
    expect(Math.max(...takeMany(budget, 1_000, 0))).toBe(1_000);
    expect(takeMany(budget, 1, 1_100)).toEqual([0]);
  });

  test('adds a tenth of a retry token for each successful request', () => {
    const budget = new RetryBudget(toMonotonicMs(0), OPTIONS);
    takeMany(budget, 5, 0);
    for (let i = 0; i < 21; i++) budget.recordSuccess();
    expect(takeMany(budget, 3, 0)).toEqual([0, 0, 90]);
  });

  test('accumulates no more than the burst size', () => {
    const budget = new RetryBudget(toMonotonicMs(0), OPTIONS);
    for (let i = 0; i < 1_000; i++) budget.recordSuccess();
    expect(takeMany(budget, 6, 1_000_000)).toEqual([0, 0, 0, 0, 0, 100]);
  });

  test('refills over time without any successes', () => {
    const budget = new RetryBudget(toMonotonicMs(0), OPTIONS);
    takeMany(budget, 100, 0);
    for (let second = 3; second < 10; second++) expect(takeMany(budget, 5, second * 1_000)).toEqual([0, 0, 0, 0, 0]);
  });
});
