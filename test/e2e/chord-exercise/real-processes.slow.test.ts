import { existsSync, readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { ProcessRing } from './process-ring.ts';
import { ExerciseSteps, STEP_TITLES } from './exercise-steps.ts';

const STEP_TIMEOUT_MS = 60_000;

// The steps share one cluster and depend on each other, so the first failure also fails all later steps.
describe('Chord acceptance tests on real processes (16 key bits, one token per node)', () => {
  let cluster: ProcessRing;
  let acceptanceSteps: ExerciseSteps;
  let failedStep: string | null = null;

  beforeAll(async () => {
    cluster = await ProcessRing.open();
    acceptanceSteps = new ExerciseSteps(cluster);
  });
  afterAll(() => cluster.close(), STEP_TIMEOUT_MS);

  test.each(STEP_TITLES.map((title, index) => [title, index] as const))(
    '%s',
    async (title, index) => {
      if (failedStep !== null) throw new Error(`Skipped because an earlier step failed: ${failedStep}`);
      try {
        await acceptanceSteps.steps[index]?.run();
      } catch (error) {
        failedStep = title;
        throw new Error(`${String(error)}\n${cluster.tailLogs()}`, { cause: error });
      }
    },
    STEP_TIMEOUT_MS,
  );

  test(
    'dht get downloads a stored file and exits with code 4 for a missing one',
    async () => {
      if (failedStep !== null) throw new Error(`Skipped because an earlier step failed: ${failedStep}`);
      const downloadPath = cluster.resolveTempPath('stored');
      const { exitCode, output } = await cluster.runGetCommand(acceptanceSteps.files[0] ?? '', downloadPath);
      expect({ exitCode, output }).toMatchObject({ exitCode: 0 });
      expect(readFileSync(downloadPath, 'utf8')).toContain(`the content of ${acceptanceSteps.files[0]}`);
      const missingPath = cluster.resolveTempPath('absent');
      expect((await cluster.runGetCommand('never-stored.txt', missingPath)).exitCode).toBe(4);
      expect(existsSync(missingPath)).toBe(false);
    },
    STEP_TIMEOUT_MS,
  );
});
