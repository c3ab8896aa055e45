import { existsSync, readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { ProcessRing } from './process-ring.ts';
import { ExerciseSteps, STEP_TITLES } from './exercise-steps.ts';

const STEP_TIMEOUT_MS = 60_000;

describe('Chord acceptance tests on real processes (16 key bits, one token per node)', () => {
  let ring: ProcessRing;
  let exercise: ExerciseSteps;
  let failedStep: string | null = null;

  beforeAll(async () => {
    ring = await ProcessRing.open();
    exercise = new ExerciseSteps(ring);
  });
  afterAll(() => ring.close(), STEP_TIMEOUT_MS);

  test.each(STEP_TITLES.map((title, index) => [title, index] as const))(
    '%s',
    async (title, index) => {
      if (failedStep !== null) throw new Error(`Skipped because an earlier step failed: ${failedStep}`);
      try {
        await exercise.steps[index]?.run();
      } catch (error) {
        failedStep = title;
        throw new Error(`${String(error)}\n${ring.tailLogs()}`, { cause: error });
      }
    },
    STEP_TIMEOUT_MS,
  );

  test(
    'dht get downloads a stored file and exits with code 4 for a missing one',
    async () => {
      if (failedStep !== null) throw new Error(`Skipped because an earlier step failed: ${failedStep}`);
      const stored = ring.resolveTempPath('stored');
      const { exitCode, output } = await ring.runGetCommand(exercise.files[0] ?? '', stored);
      expect({ exitCode, output }).toMatchObject({ exitCode: 0 });
      expect(readFileSync(stored, 'utf8')).toContain(`the content of ${exercise.files[0]}`);
      const absent = ring.resolveTempPath('absent');
      expect((await ring.runGetCommand('never-stored.txt', absent)).exitCode).toBe(4);
      expect(existsSync(absent)).toBe(false);
    },
    STEP_TIMEOUT_MS,
  );
});
