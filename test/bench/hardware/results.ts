/** The results of the hardware benchmarks, their targets, and their table. */
import { renderTable } from '../compare/tables.ts';

/** The limits apply to dht. */
export interface Metric {
  readonly label: string;
  readonly max?: number;
  readonly min?: number;
}

/** A value is absent if it was not measured. */
export interface ResultRow extends Metric {
  readonly dht?: number | undefined;
  readonly minio?: number | undefined;
}

export interface Run {
  /** The versions, the machine and the date. */
  readonly description: string;
  readonly rows: readonly ResultRow[];
}

export function missesTarget({ dht = NaN, min = 0, max = Infinity }: ResultRow): boolean {
  return !(Number.isFinite(dht) && dht >= min && dht <= max);
}

export function renderRun({ description, rows }: Run): string {
  const cells = rows.map((row) => {
    const target = row.max === undefined ? (row.min === undefined ? '' : `at least ${row.min}`) : `at most ${row.max}`;
    return [row.label, ...formatValues(row), target + (missesTarget(row) ? ', MISSED' : '')];
  });
  return `${description}.\n\n${renderTable(['', 'dht', 'MinIO', 'Target'], cells)}`;
}

function formatValues({ dht, minio }: ResultRow): string[] {
  return [dht, minio].map((value) => String(value ?? '-'));
}
