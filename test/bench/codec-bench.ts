/** Measures the Reed-Solomon code in megabytes of body per CPU second, which other load barely affects. */
import { randomFillSync } from 'node:crypto';
import { allocateChunk, freeBody } from '../../src/common/domain/bodies/body-memory.ts';
import { CHUNK_BYTES } from '../../src/common/domain/limits.ts';
import { checkCodec, computeCell } from '../../src/common/encoding/reed-solomon.ts';
import type { Report } from './report.ts';

const CPU_MICROSECONDS = 300_000;
/** Enough that the sources are not in the second-level cache. */
const STRIPES = 8;

export function runCodecBench(report: Report): void {
  const implementation = checkCodec();
  const run = (label: string, sources: number[], targets: number[], allocate = allocateChunk): void => {
    const budget = label === 'encode 4+2' && { budget: 2000 };
    report({ label: `${label}, ${implementation} (MB/CPU s)`, value: measure(sources, targets, allocate), ...budget });
  };
  run('encode 2+1', [0, 1], [2]);
  run('encode 4+2', [0, 1, 2, 3], [4, 5]);
  run('encode 6+3', [0, 1, 2, 3, 4, 5], [6, 7, 8]);
  run('encode 4+2 outside the pool', [0, 1, 2, 3], [4, 5], (bytes) => Buffer.alloc(bytes));
  run('decode 4+2 without one shard', [1, 2, 3, 4], [0]);
}

function measure(sources: readonly number[], targets: readonly number[], allocate: typeof allocateChunk): number {
  const stripes = Array.from({ length: STRIPES }, () =>
    sources.map((index) => ({ index, bytes: randomFillSync(allocate(CHUNK_BYTES)) })),
  );
  const output = allocate(CHUNK_BYTES);
  const start = process.cpuUsage();
  let [bytes, microseconds] = [0, 0];
  while (microseconds < CPU_MICROSECONDS) {
    for (const cells of stripes) for (const target of targets) computeCell(cells, target, output);
    bytes += STRIPES * sources.length * CHUNK_BYTES;
    const { user, system } = process.cpuUsage(start);
    microseconds = user + system;
  }
  for (const cell of stripes.flat()) freeBody(cell.bytes);
  freeBody(output);
  return bytes / microseconds;
}
