/** A copy of the built program with tiny storage sizes, which shows what its storage engine is doing. */
import assert from 'node:assert/strict';
import { globSync, readFileSync, writeFileSync } from 'node:fs';
import path from 'node:path';
import { createScaledBuild, SIZE_DIVISOR } from '../../bench/aging/scaled-build.ts';

export type Phase = 'flush' | 'merge' | 'compaction';

/** Short enough for the garbage collectors to run between two cuts. */
const DAY_MS = 2_000;

/** Returns the launcher of a scaled copy of a built checkout. */
export function scaleBuild(checkout: string, target: string): string {
  createScaledBuild(checkout, target, DAY_MS);
  return path.join(target, 'bin/dht.js');
}

/** Like `scaleBuild`. While a phase runs, the directory `markers` has a file with its name. */
export function createTracedBuild(checkout: string, target: string, markers: string): string {
  const launcher = scaleBuild(checkout, target);
  const trace = (phase: Phase, condition = 'true'): string => {
    const [fs, marker] = ['process.getBuiltinModule("fs")', JSON.stringify(path.join(markers, phase))];
    const remove = `{ [Symbol.dispose]: () => ${fs}.rmSync(${marker}, { force: true }) }`;
    return `$& using marker = ${condition} ? (${fs}.writeFileSync(${marker}, ""), ${remove}) : null;`;
  };
  const edits = new Map([
    [/async flush\(getState\d*\) \{/, trace('flush')],
    [/async #step\(table, merge, .*\{/, trace('merge')],
    [/async function compactSegments\(deps, segments\) \{/, trace('compaction', 'segments.length > 0')],
    // A merge then commits in several steps, and flushes are frequent.
    [/TABLE_TUNING = \{.* fileBytes: [\d *]+/, `$& / ${SIZE_DIVISOR}`],
    [/MAX_MEMTABLE_BYTES = [\d *]+/, `$& / ${SIZE_DIVISOR}`],
  ]);
  const bundles = globSync(path.join(target, 'dist/app/*.js'));
  for (const [pattern, replacement] of edits) {
    const files = bundles.filter((file) => pattern.test(readFileSync(file, 'utf8')));
    assert(files.length > 0, `The build does not contain ${pattern}.`);
    for (const file of files) writeFileSync(file, readFileSync(file, 'utf8').replace(pattern, replacement));
  }
  return launcher;
}
