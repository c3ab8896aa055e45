/** A closed-loop load generator. */
import { WrongBodyError } from './s3-client.ts';

export interface LoadLimits {
  readonly concurrency: number;
  /** No operation starts after this time, unless fewer than `minOperations` have started. */
  readonly seconds: number;
  readonly minOperations: number;
  readonly maxOperations: number;
}

export interface LoadOutcome {
  readonly successes: number;
  readonly failures: number;
  readonly firstError: string | null;
  /** Until the last operation has finished. */
  readonly seconds: number;
}

/** @throws WrongBodyError from an operation, or Error if no operation succeeds. */
export async function runClosedLoop(
  operate: () => Promise<unknown>,
  limits: LoadLimits,
  nowMs: () => number = () => performance.now(),
): Promise<LoadOutcome> {
  const startMs = nowMs();
  const outcome = { successes: 0, failures: 0, firstError: null as string | null };
  let started = 0;
  const hasTime = (): boolean => nowMs() - startMs < limits.seconds * 1000;
  const work = async (): Promise<void> => {
    while (started < limits.maxOperations && (started < limits.minOperations || hasTime())) {
      started += 1;
      try {
        await operate();
        outcome.successes += 1;
      } catch (error) {
        if (error instanceof WrongBodyError) {
          started = Infinity;
          throw error;
        }
        outcome.failures += 1;
        outcome.firstError ??= String(error);
      }
    }
  };
  await Promise.all(Array.from({ length: limits.concurrency }, work));
  if (outcome.successes === 0) throw new Error(`All ${outcome.failures} operations failed: ${outcome.firstError}`);
  return { ...outcome, seconds: (nowMs() - startMs) / 1000 };
}
