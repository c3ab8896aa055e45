/** The saved form of a comparison, and its statistics. */
import { median } from '../median.ts';

/** The names of the systems whose CPU use the chart describes. */
export const ONE_DRIVE = { dht: 'dht, 1 node', minio: 'MinIO, 1 node' } as const;

export interface Results {
  /** YYYY-MM-DD. */
  readonly date: string;
  readonly machine: string;
  readonly rounds: number;
  readonly seconds: number;
  /** The number of objects in each store, if the page cache was dropped before each row. */
  readonly coldObjects?: number | undefined;
  /** Determines the sizes of the seeded rows. */
  readonly seed?: string;
  /** Of every dht system. */
  readonly s3Profile: string;
  readonly systems: readonly SystemDescription[];
  readonly rows: readonly ResultRow[];
}

export interface SystemDescription {
  readonly name: string;
  /** Null if the system was not measured. */
  readonly version: string | null;
  readonly configuration: string;
  /** The results include the ratios of this system to the named ones. */
  readonly comparedWith?: readonly string[] | undefined;
}

export interface ResultRow {
  /** As in `--rows`. Absent in the row of memory. */
  readonly id?: string;
  readonly label: string;
  readonly isPublished?: boolean | undefined;
  /** Absent in the row of memory, whose values are MiB instead of operations per second. */
  readonly concurrency?: number;
  /** The number of objects or listing pages that the row cycles through. */
  readonly distinctReads?: number | undefined;
  /** One sample per round, by system name. */
  readonly samples: Record<string, Sample[]>;
}

export interface Sample {
  readonly value: number;
  /** The client's fraction of the CPU time of client and servers. */
  readonly clientCpuShare?: number;
  /** Per operation, in all processes of the system. It excludes the kernel's own threads. */
  readonly serverCpuMs?: number;
  /** The part of that time in the busiest event loop. Only dht has one. */
  readonly loopCpuMs?: number;
  /** The part of that time in the busiest thread. */
  readonly threadCpuMs?: number;
}

export type Metric = keyof Sample;

/** The median and the extremes of the rounds. */
export interface Spread {
  readonly median: number;
  readonly min: number;
  readonly max: number;
}

export interface Summary extends Spread {
  /** The servers' CPU time per operation, and per second. */
  readonly cpu: { readonly ms: number; readonly cores: number } | null;
}

/** Returns null if no sample has the metric. */
export function summarizeValues(samples: readonly Sample[], metric: Metric): Spread | null {
  const values = samples.flatMap((sample) => sample[metric] ?? []);
  return values.length === 0 ? null : { median: median(values), min: Math.min(...values), max: Math.max(...values) };
}

/** Returns null if the system was not measured. */
export function summarize(row: ResultRow, system: string): Summary | null {
  const samples = row.samples[system] ?? [];
  const [values, times] = [summarizeValues(samples, 'value'), summarizeValues(samples, 'serverCpuMs')];
  const cores = samples.flatMap(({ value, serverCpuMs }) =>
    serverCpuMs === undefined ? [] : (value * serverCpuMs) / 1000,
  );
  return values && { ...values, cpu: times && { ms: times.median, cores: median(cores) } };
}

/**
 * Divides the medians of `system` by those of `other`, and returns the geometric mean of the rows. The extremes are
 * those of the same calculation for each round. Returns null if either system lacks a value.
 */
export function compareSamples(
  rows: readonly ResultRow[],
  system: string,
  other: string,
  metric: Metric,
): Spread | null {
  const computeMean = (read: (samples: readonly Sample[]) => number | undefined): number => {
    const logs = rows.map(({ samples }) =>
      Math.log((read(samples[system] ?? []) ?? NaN) / (read(samples[other] ?? []) ?? NaN)),
    );
    return Math.exp(logs.reduce((sum, log) => sum + log, 0) / logs.length);
  };
  const ratio = computeMean((samples) => summarizeValues(samples, metric)?.median);
  const rounds = (rows[0]?.samples[system] ?? []).map((_, round) => computeMean((samples) => samples[round]?.[metric]));
  return Number.isNaN(ratio) ? null : { median: ratio, min: Math.min(...rounds), max: Math.max(...rounds) };
}

/** Returns the names of each measured system and of a measured system that it is compared with. */
export function listPairs({ systems }: Results): [system: string, other: string][] {
  const measured = systems.filter(({ version }) => version !== null);
  return measured.flatMap(({ name, comparedWith = [] }) =>
    measured.filter((other) => comparedWith.includes(other.name)).map((other): [string, string] => [name, other.name]),
  );
}

export function formatValue(value: number): string {
  return value >= 99.95 ? Math.round(value).toLocaleString('en-US') : value.toFixed(value >= 9.995 ? 1 : 2);
}

export function describeRun({ rounds, seconds, machine, date, s3Profile }: Results): string {
  const count = rounds === 1 ? '1 round' : `${rounds} rounds`;
  return `${count} of ${seconds} s per row on ${machine}, ${date}, S3 profile ${s3Profile}`;
}
