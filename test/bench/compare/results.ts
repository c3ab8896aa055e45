/** The saved form of a comparison, and its statistics. */
import { median } from '../median.ts';

export interface Results {
  /** YYYY-MM-DD. */
  readonly date: string;
  readonly machine: string;
  readonly rounds: number;
  readonly seconds: number;
  readonly systems: readonly SystemDescription[];
  readonly rows: readonly ResultRow[];
}

export interface SystemDescription {
  readonly name: string;
  /** Null if the system was not measured. */
  readonly version: string | null;
  readonly configuration: string;
  /** Makes this system a baseline, whose table has its ratios to the named systems. */
  readonly comparedWith?: readonly string[] | undefined;
}

export interface ResultRow {
  readonly label: string;
  readonly unit: string;
  /** The number of objects that the row's GETs cycle through. */
  readonly readKeys?: number | undefined;
  /** One sample per round, by system name. */
  readonly samples: Record<string, Sample[]>;
}

export interface Sample {
  readonly value: number;
  /** Failed operations, including those of the warm-up. */
  readonly failures?: number;
  /** The client's fraction of the CPU time of client and servers. */
  readonly clientCpuShare?: number;
  /** Per successful operation, in all processes of the system. */
  readonly serverCpuMs?: number;
}

export interface Summary {
  readonly median: number;
  readonly min: number;
  readonly max: number;
  readonly failures: number;
  readonly clientCpuShare: number | null;
}

/** Returns null if the system was not measured. */
export function summarize(row: ResultRow, system: string): Summary | null {
  const samples = row.samples[system] ?? [];
  if (samples.length === 0) return null;
  const values = samples.map(({ value }) => value);
  const shares = samples.flatMap(({ clientCpuShare }) => clientCpuShare ?? []);
  return {
    median: median(values),
    min: Math.min(...values),
    max: Math.max(...values),
    failures: samples.reduce((sum, { failures = 0 }) => sum + failures, 0),
    clientCpuShare: shares.length === 0 ? null : median(shares),
  };
}

export function formatValue(value: number): string {
  return value >= 99.95 ? Math.round(value).toLocaleString('en-US') : value.toFixed(value >= 9.995 ? 1 : 2);
}

export function describeRun({ rounds, seconds, machine, date }: Results): string {
  return `${rounds} ${rounds === 1 ? 'round' : 'rounds'} of ${seconds} s per row on ${machine}, ${date}`;
}
