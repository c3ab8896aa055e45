/**
 * Replays cases that once failed. Each lists its faults explicitly, so it is unaffected by changes to how seeds
 * generate them.
 */
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { parseCase } from '../harness/run-case.ts';
import { createCaseRun } from '../harness/swarm-run.ts';

const CASES = path.join(import.meta.dirname, 'cases');

test.each(readdirSync(CASES))(
  '%s',
  async (file) => {
    const run = createCaseRun(parseCase(readFileSync(path.join(CASES, file), 'utf8')), 0);
    expect((await run.run()).violations).toEqual([]);
  },
  60_000,
);
