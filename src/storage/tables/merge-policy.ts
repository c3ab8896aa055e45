/**
 * Size-tiered merging. Runs are listed newest first, and only adjacent runs merge. A tier extends from the oldest
 * remaining run to the newest one whose size is close to the largest, so small runs between large ones do not pile up.
 */
import { estimateDistinctKeys } from './key-sketch.ts';
import { countRunPages, createEmptyRun, isEmptyRun, type Run, sumBy, trimRun } from './run.ts';
import type { TableTuning } from './table-types.ts';

/** Either of these forces a merge of all runs. */
const MAX_MARKER_SHARE = 1 / 4;
const MAX_ROWS_PER_KEY = 1.5;
/** Sizes in a tier differ by at most the merge width to this power. Below 1, so that the output leaves its tier. */
const TIER_EXPONENT = 0.75;
const MAX_UNFINISHED_MERGES = 4;
/** A merge frees only whole files, so a run needs several, and they must be small on a full disk. */
const FILES_PER_RUN = 8;
const FILES_PER_SPARE_SPACE = 128;
const MIN_FILE_PAGES = 32;

export interface Merge {
  readonly inputs: readonly Run[];
  /** Listed after the inputs once its `mergeInputs` is set. */
  readonly output: Run;
}

/** Returns the size limit of a file in a run of about `runPages`. */
export function chooseFilePages({ fileBytes, blockBytes }: TableTuning, runPages: number, sparePages: number): number {
  const maxPages = fileBytes / blockBytes;
  const preferred = Math.min(Math.max(runPages, maxPages) / FILES_PER_RUN, sparePages / FILES_PER_SPARE_SPACE);
  return Math.ceil(Math.min(maxPages, Math.max(MIN_FILE_PAGES, preferred)));
}

export function listUnfinishedMerges(runs: readonly Run[]): Merge[] {
  return runs.flatMap((output, i) =>
    output.mergeInputs === 0 ? [] : [{ inputs: runs.slice(i - output.mergeInputs, i), output }],
  );
}

/** Returns the merges that could start, best first. They may overlap. More than `maxRows` force a full merge. */
export function listDueMerges(runs: readonly Run[], mergeWidth: number, maxRows = Infinity): Merge[] {
  const tiers = listTiers(runs, mergeWidth).filter(({ length }) => length >= mergeWidth);
  return (needsFullMerge(runs, maxRows) ? [runs, ...tiers] : tiers).map((inputs) => ({
    inputs,
    output: createEmptyRun(),
  }));
}

/**
 * Returns the merge if it fits, or else that of the most adjacent inputs that does, or null. Each input adds to the
 * space that a merge needs, so runs that pile up on a full disk could otherwise never be merged again.
 */
export function narrowMerge(merge: Merge, fits: (merge: Merge) => boolean): Merge | null {
  if (fits(merge)) return merge;
  let best: Merge | null = null;
  for (let start = 0, count = 2; start + count <= merge.inputs.length;) {
    const candidate = { ...merge, inputs: merge.inputs.slice(start, start + count) };
    if (fits(candidate)) [best, count] = [candidate, count + 1];
    else start++;
  }
  return best;
}

export function isFarBehind(runs: readonly Run[], mergeWidth: number): boolean {
  if (listUnfinishedMerges(runs).length >= MAX_UNFINISHED_MERGES) return true;
  return listTiers(runs, mergeWidth).some(({ length }) => length >= 2 * mergeWidth);
}

/** Estimates how many pages a new merge writes before it has freed as many: those from one file of each input. */
export function estimateExtraPages({ inputs }: Merge, runs: readonly Run[], filePages: number): number {
  const droppedKeys = inputs.at(-1) === runs.at(-1) ? sumBy(inputs, (run) => run.markerCount) : 0;
  const survivors = Math.max(0, countKeys(inputs) - droppedKeys);
  const share = Math.min(1, survivors / Math.max(1, countRows(inputs)));
  const heldPages = sumBy(inputs, ({ files }) => files.reduce((max, file) => Math.max(max, file.pageCount), 0));
  return Math.min(share * heldPages + filePages, share * sumBy(inputs, countRunPages));
}

/** Returns the runs after a step that has moved the rows below `next`, or all if it is null, to `output`. */
export function applyMergeStep(runs: readonly Run[], merge: Merge, output: Run, next: Buffer | null): Run[] {
  const { inputs } = merge;
  const replacement =
    next === null
      ? [{ ...output, mergeInputs: 0 }].filter((run) => !isEmptyRun(run))
      : [...inputs.map((run) => trimRun(run, next)), { ...output, mergeInputs: inputs.length }];
  const others = runs.filter((run) => run !== merge.output);
  return others.toSpliced(others.indexOf(inputs[0] as Run), inputs.length, ...replacement);
}

function countRows(runs: readonly Run[]): number {
  return sumBy(runs, (run) => run.rowCount);
}

function countKeys(runs: readonly Run[]): number {
  return estimateDistinctKeys(runs.map((run) => run.sketch));
}

function needsFullMerge(runs: readonly Run[], maxRows: number): boolean {
  const rowCount = countRows(runs);
  if (rowCount === 0 || runs.some((run) => run.mergeInputs > 0)) return false;
  if (sumBy(runs, (run) => run.markerCount) >= rowCount * MAX_MARKER_SHARE) return true;
  return runs.length > 1 && (rowCount > maxRows || rowCount >= countKeys(runs) * MAX_ROWS_PER_KEY);
}

/** Groups the runs that are newer than every unfinished merge. Returns the oldest tier first. */
function listTiers(runs: readonly Run[], mergeWidth: number): Run[][] {
  const firstBusy = listUnfinishedMerges(runs)[0]?.inputs[0];
  const remaining = runs.slice(0, firstBusy === undefined ? runs.length : runs.indexOf(firstBusy));
  const tiers = [];
  while (remaining.length > 0) {
    const sizes = remaining.map(countRunPages);
    const minSize = Math.max(...sizes) / mergeWidth ** TIER_EXPONENT;
    tiers.push(remaining.splice(sizes.findIndex((size) => size >= minSize)));
  }
  return tiers;
}
