/**
 * Replays simulation runs that once failed. Each case file lists its faults explicitly, so changes to the random fault
 * generator do not affect it.
 */
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { parseCase } from '../harness/run-case.ts';
import { createCaseRun } from '../harness/swarm-run.ts';

const CASES_DIRECTORY = path.join(import.meta.dirname, 'cases');

test.each(readdirSync(CASES_DIRECTORY))(
  '%s',
  async (file) => {
    const caseRun = createCaseRun(parseCase(readFileSync(path.join(CASES_DIRECTORY, file), 'utf8')), 0);
    expect((await caseRun.run()).violations).toEqual([]);
  },
  60_000,
);
