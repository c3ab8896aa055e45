/** Runs each kind of row of the comparison once against real servers. Needs a build. */
import { parseArgs } from 'node:util';
import { expect, test } from '@jest/globals';
import { ROOT } from '../../bench/compare/builds.ts';
import { measureRounds } from '../../bench/compare/measure.ts';
import { COMPARE_FLAGS, parseCompareOptions } from '../../bench/compare/options.ts';
import type { ResultRow } from '../../bench/compare/results.ts';
import { scaled } from '../../support/long-run.ts';

function measure(...flags: string[]): Promise<ResultRow[]> {
  const args = ['--topologies=single', '--rounds=1', '--seconds=0.05', ...flags];
  return measureRounds(parseCompareOptions(parseArgs({ args, options: COMPARE_FLAGS }).values), () => undefined);
}

test('every kind of row measures throughput, CPU time and the event loop', async () => {
  const ids = scaled(
    'start,range-1mb,get-1mb-cli',
    'start,range-1mb,copy-1mb,put-3mb-mc,multipart-aws-cli,get-1mb-v1,get-1mb-cli',
  );
  const rows = (await measure('--systems=dht', `--rows=${ids}`)).slice(0, -1);
  expect(rows.map(({ id }) => id)).toEqual(ids.split(','));
  for (const { samples } of rows) {
    const [sample] = samples['dht, 1 node'] ?? [];
    expect(sample?.value).toBeGreaterThan(0);
    expect(sample?.serverCpuMs).toBeGreaterThan(0);
    expect(sample?.loopCpuMs).toBeGreaterThan(0);
  }
});

test('a baseline gets its own arguments, and its failure fails the run', async () => {
  const baseline = [`--baseline=${ROOT}`, '--baseline-args=--hash-threads -1'];
  const run = measure('--systems=dht,baseline', '--rows=put-1mb-v1', ...baseline);
  await expect(run).rejects.toThrow('Failed to measure baseline, 1 node');
});
