import { existsSync, readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { ProcessRing } from './process-ring.ts';
import { ExerciseSteps, STEP_TITLES } from './exercise-steps.ts';

const STEP_MS_MAX = 60_000;

describe('the assignment with real processes, M = 16, one token a node', () => {
  let ring: ProcessRing;
  let story: ExerciseSteps;
  let failed: string | null = null;

  beforeAll(async () => {
    ring = await ProcessRing.open();
    story = new ExerciseSteps(ring);
  });
  afterAll(() => ring.close(), STEP_MS_MAX);

  test.each(STEP_TITLES.map((title, index) => [title, index] as const))(
    '%s',
    async (title, index) => {
      if (failed !== null) throw new Error(`not tried, because this failed: ${failed}`);
      try {
        await story.steps[index]?.run();
      } catch (error) {
        failed = title;
        throw new Error(`${String(error)}\n${ring.tailLogs()}`, { cause: error });
      }
    },
    STEP_MS_MAX,
  );

  test(
    'the command line gets a stored file, and ends with code 4 for an absent one',
    async () => {
      if (failed !== null) throw new Error(`not tried, because this failed: ${failed}`);
      const stored = ring.resolveTempPath('stored');
      const { exitCode, output } = await ring.runGetCommand(story.files[0] ?? '', stored);
      expect({ exitCode, output }).toMatchObject({ exitCode: 0 });
      expect(readFileSync(stored, 'utf8')).toContain(`the content of ${story.files[0]}`);
      const absent = ring.resolveTempPath('absent');
      expect((await ring.runGetCommand('never-stored.txt', absent)).exitCode).toBe(4);
      expect(existsSync(absent)).toBe(false);
    },
    STEP_MS_MAX,
  );
});
