/**
 * A HyperLogLog sketch of a run's keys, with a standard error of 5%. It tells overwrites from new keys without a read,
 * so a table that only grows is never rewritten to reclaim space. Source: Flajolet et al., "HyperLogLog" (2007).
 */
export const SKETCH_BYTES = 512;

const BIAS_CORRECTION = 0.72;

export function addToSketch(sketch: Buffer, hash: number, secondHash: number): void {
  const register = hash & (SKETCH_BYTES - 1);
  sketch[register] = Math.max(sketch[register] as number, Math.clz32(secondHash) + 1);
}

/** Estimates the size of the union. */
export function estimateDistinctKeys(sketches: readonly Buffer[]): number {
  let sum = 0;
  let emptyRegisters = 0;
  for (let register = 0; register < SKETCH_BYTES; register++) {
    let rank = 0;
    for (const sketch of sketches) rank = Math.max(rank, sketch[register] as number);
    sum += 1 / (1 << Math.min(rank, 30));
    if (rank === 0) emptyRegisters++;
  }
  const estimate = (BIAS_CORRECTION * SKETCH_BYTES ** 2) / sum;
  const isSparse = estimate <= 2.5 * SKETCH_BYTES && emptyRegisters > 0;
  return isSparse ? SKETCH_BYTES * Math.log(SKETCH_BYTES / emptyRegisters) : estimate;
}
