/**
 * Runs the randomized simulation of complete nodes on many seeds, in child processes. Also checks that every
 * run has a crash and a layout change, and in the long form that every kind of fault was injected.
 */
import { spawn } from 'node:child_process';
import path from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { createCaseRun, seedToCase } from '../harness/swarm-run.ts';
import type { SwarmTotals } from '../harness/swarm-summary.ts';
import { findCoverageGaps, formatTotals } from '../harness/swarm-summary.ts';
import { IS_LONG_RUN, scaled } from '../../support/long-run.ts';

const HARNESS_DIRECTORY = path.resolve(import.meta.dirname, '../harness');
/** About 45 seeds inject every kind of fault; only the long form has enough margin to assert that. */
const SEEDS = scaled(4, 150);
const JOBS = scaled(1, 2);
/** To check determinism, every Nth seed runs twice and the digests of the two traces are compared. */
const REPEAT_EVERY = scaled(4, 20);
const SWARM_TIMEOUT_MS = 900_000;

/** Runs a simulator script and returns its exit code and stdout lines. */
function runProgram(
  file: string,
  args: readonly string[],
  onLine: (line: string) => void,
): Promise<{ readonly exitCode: number | null; readonly lines: readonly string[] }> {
  const child = spawn(process.execPath, [path.join(HARNESS_DIRECTORY, file), ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const lines: string[] = [];
  let partialLine = '';
  child.stdout.setEncoding('utf8');
  child.stdout.on('data', (text: string) => {
    const parts = (partialLine + text).split('\n');
    partialLine = parts.pop() ?? '';
    for (const line of parts) {
      lines.push(line);
      onLine(line);
    }
  });
  return new Promise((resolve, reject) => {
    child.on('error', reject);
    child.on('close', (exitCode) => resolve({ exitCode, lines }));
  });
}

describe('the full-node simulation', () => {
  test(
    `satisfies every invariant on ${SEEDS} seeds`,
    async () => {
      const startedMs = Date.now();
      const printProgress = (line: string): void => {
        if (!line.startsWith('{')) process.stderr.write(`${line}\n`);
      };
      const { exitCode, lines } = await runProgram(
        'swarm-main.ts',
        ['--seeds', String(SEEDS), '--jobs', String(JOBS), '--twice', String(REPEAT_EVERY), '--json'],
        printProgress,
      );
      expect(lines.filter((line) => line.includes('FAILED'))).toEqual([]);
      expect(exitCode).toBe(0);
      const { totals } = JSON.parse(lines.at(-1) ?? '{}') as { totals: SwarmTotals };
      process.stderr.write(`${formatTotals(totals)}\n${Math.round((Date.now() - startedMs) / 1000)} s\n`);
      expect(totals.seeds).toBe(SEEDS);
      expect(totals.counts['runs with a crash']).toBe(SEEDS);
      expect(totals.counts['runs with a layout change']).toBe(SEEDS);
      expect(totals.counts['runs with all index events']).toBe(SEEDS);
      if (IS_LONG_RUN) expect(findCoverageGaps(totals)).toEqual([]);
    },
    SWARM_TIMEOUT_MS,
  );

  test(
    'produces the same digest for a seed in separate processes',
    async () => {
      const computeDigest = async (seed: number): Promise<string> =>
        (await createCaseRun(seedToCase(seed, []), 0).run()).digest;
      const { lines } = await runProgram('main.ts', ['--seed', '3', '--lines', '0'], () => {});
      const digest = await computeDigest(3);
      expect(lines).toContain(`digest ${digest}`);
      expect(await computeDigest(4)).not.toBe(digest);
    },
    SWARM_TIMEOUT_MS,
  );
});
