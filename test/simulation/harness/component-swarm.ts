/**
 * Runs many seeds of a single-component simulation (registers, layouts, membership or S3) in this process. Most omit
 * framing and files, so they are much faster than whole-node runs.
 */
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { runMembershipStress } from './membership/membership-stress.ts';
import { runLayouts } from './memory/layout-run.ts';
import { runRegisters } from './memory/register-run.ts';
import { runS3Ring } from './s3/s3-ring-run.ts';
import { runS3 } from './s3/s3-run.ts';

export type Part = 'registers' | 'layouts' | 'membership' | 's3' | 's3-ring';
export const PARTS: readonly Part[] = ['registers', 'layouts', 'membership', 's3', 's3-ring'];

export interface PartRun {
  /** Null if the run passed. */
  readonly violation: string | null;
  readonly counts: Readonly<Record<string, number>>;
}

export async function runPart(part: Part, seed: number): Promise<PartRun> {
  switch (part) {
    case 'registers':
      return runRegisters(seed, ALL_RULES);
    case 'layouts':
      return runLayouts(seed, ALL_RULES);
    case 's3':
      return runS3(seed, ALL_RULES);
    case 's3-ring':
      return runS3Ring(seed, ALL_RULES);
    case 'membership': {
      const { problems, counts } = runMembershipStress(seed);
      return { violation: problems.length === 0 ? null : problems.join('; '), counts: { ...counts } };
    }
  }
}

export interface PartTotals {
  readonly seeds: number;
  readonly failed: number;
  readonly counts: Readonly<Record<string, number>>;
}

export function addPartTotals(a: PartTotals, b: PartTotals): PartTotals {
  const counts: Record<string, number> = { ...a.counts };
  for (const [name, count] of Object.entries(b.counts)) counts[name] = (counts[name] ?? 0) + count;
  return { seeds: a.seeds + b.seeds, failed: a.failed + b.failed, counts };
}

export const NO_PART_TOTALS: PartTotals = { seeds: 0, failed: 0, counts: {} };

/** Runs the seeds sequentially, stopping after `failedMax` failures. */
export async function runPartSeeds(
  part: Part,
  from: number,
  seeds: number,
  failedMax: number,
  onFailed: (seed: number, violation: string) => void,
): Promise<PartTotals> {
  let totals = NO_PART_TOTALS;
  for (let seed = from; seed < from + seeds && totals.failed < failedMax; seed++) {
    const { violation, counts } = await runPart(part, seed);
    totals = addPartTotals(totals, { seeds: 1, failed: violation === null ? 0 : 1, counts });
    if (violation !== null) onFailed(seed, violation);
  }
  return totals;
}
