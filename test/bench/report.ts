export interface Row {
  readonly label: string;
  readonly concurrency?: number;
  /** Operations per second, unless `label` gives another unit. */
  readonly value: number;
  readonly p50Ms?: number;
  readonly p99Ms?: number;
  readonly failures?: number;
  /** Ratio to the baseline measured in the same run. */
  readonly ratioToBaseline?: number;
  /** The lowest and the highest ratio among the rounds. */
  readonly ratioRange?: readonly [number, number];
  /** Design target, in the same unit as the result. */
  readonly budget?: number;
}

export type Report = (row: Row) => void;

export function formatRow(row: Row): string {
  const cells = [
    row.label.padEnd(52),
    (row.concurrency === undefined ? '' : `x${row.concurrency}`).padStart(5),
    format(row.value).padStart(12),
    (row.p50Ms === undefined ? '' : `p50 ${row.p50Ms.toFixed(2)} ms`).padStart(14),
    (row.p99Ms === undefined ? '' : `p99 ${row.p99Ms.toFixed(2)} ms`).padStart(15),
    (row.ratioToBaseline === undefined ? '' : `${row.ratioToBaseline.toFixed(3)} of baseline`).padStart(20),
    row.ratioRange === undefined ? '' : `  (${row.ratioRange.map((ratio) => ratio.toFixed(2)).join(' to ')})`,
    row.budget === undefined ? '' : `  budget ${row.budget}`,
    row.failures === undefined || row.failures === 0 ? '' : `  ${row.failures} FAILED`,
  ];
  return cells.join('');
}

function format(value: number): string {
  return value >= 100 ? Math.round(value).toLocaleString('en-US') : value.toFixed(3);
}
