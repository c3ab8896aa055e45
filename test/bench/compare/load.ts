/** A closed-loop load generator. */

export interface LoadLimits {
  readonly concurrency: number;
  /** No operation starts after this time, unless fewer than `minOperations` have started. */
  readonly seconds: number;
  readonly minOperations: number;
  readonly maxOperations: number;
}

export interface LoadOutcome {
  readonly operations: number;
  /** Until the last operation has finished. */
  readonly seconds: number;
}

/** @throws The first error of an operation, after which no other starts. */
export async function runClosedLoop(
  operate: () => Promise<unknown>,
  limits: LoadLimits,
  nowMs: () => number = () => performance.now(),
): Promise<LoadOutcome> {
  const startMs = nowMs();
  let started = 0;
  const hasTime = (): boolean => nowMs() - startMs < limits.seconds * 1000;
  const work = async (): Promise<void> => {
    try {
      while (started < limits.maxOperations && (started < limits.minOperations || hasTime())) {
        started += 1;
        await operate();
      }
    } catch (error) {
      started = Infinity;
      throw error;
    }
  };
  await Promise.all(Array.from({ length: limits.concurrency }, work));
  return { operations: started, seconds: (nowMs() - startMs) / 1000 };
}
