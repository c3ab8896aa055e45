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
  /** Of every dht system. Absent in the results of releases without profiles. */
  readonly s3Profile?: string;
  readonly systems: readonly SystemDescription[];
  readonly rows: readonly ResultRow[];
}

export interface SystemDescription {
  readonly name: string;
  /** Null if the system was not measured. */
  readonly version: string | null;
  readonly configuration: string;
  /** Makes this system a baseline, whose results include its ratios to the named systems. */
  readonly comparedWith?: readonly string[] | undefined;
}

export interface ResultRow {
  readonly label: string;
  /** Absent in the row of memory, whose values are MiB instead of operations per second. */
  readonly concurrency?: number;
  /** The number of objects or listing pages that the row cycles through. */
  readonly distinctReads?: number | undefined;
  /** One sample per round, by system name. */
  readonly samples: Record<string, Sample[]>;
}

export interface Sample {
  readonly value: number;
  /** Failed operations, including those of the warm-up. */
  readonly failures?: number;
  /** The client's fraction of the CPU time of client and servers. */
  readonly clientCpuShare?: number;
  /** Per successful operation, in all processes of the system. It excludes the kernel's own threads. */
  readonly serverCpuMs?: number;
}

export interface Summary {
  readonly median: number;
  readonly min: number;
  readonly max: number;
  readonly failures: number;
  readonly clientCpuShare: number | null;
  /** The servers' CPU time per operation, and per second. */
  readonly cpu: { readonly ms: number; readonly cores: number } | null;
}

/** Returns null if the system was not measured. */
export function summarize(row: ResultRow, system: string): Summary | null {
  const samples = row.samples[system] ?? [];
  if (samples.length === 0) return null;
  const values = samples.map(({ value }) => value);
  const shares = samples.flatMap(({ clientCpuShare }) => clientCpuShare ?? []);
  const times = samples.flatMap(({ serverCpuMs }) => serverCpuMs ?? []);
  const cores = samples.flatMap(({ value, serverCpuMs }) =>
    serverCpuMs === undefined ? [] : (value * serverCpuMs) / 1000,
  );
  return {
    median: median(values),
    min: Math.min(...values),
    max: Math.max(...values),
    failures: samples.reduce((sum, { failures = 0 }) => sum + failures, 0),
    clientCpuShare: shares.length === 0 ? null : median(shares),
    cpu: times.length === 0 ? null : { ms: median(times), cores: median(cores) },
  };
}

/** Adds the systems of an earlier run that `results` lacks, if both runs had the same conditions and rows. */
export function mergeResults(earlier: Results | null, results: Results): Results {
  const describeConditions = ({ machine, rounds, seconds, coldObjects, s3Profile, rows }: Results): string =>
    JSON.stringify([
      machine,
      rounds,
      seconds,
      coldObjects,
      s3Profile,
      rows.map(({ label, concurrency }) => [label, concurrency]),
    ]);
  if (earlier === null || describeConditions(earlier) !== describeConditions(results)) return results;
  const measured = results.systems.filter(({ version }) => version !== null);
  const systems = new Map([...earlier.systems, ...measured].map((system) => [system.name, system]));
  const rows = results.rows.map((row, i) => ({ ...row, samples: { ...earlier.rows[i]?.samples, ...row.samples } }));
  return { ...results, systems: [...systems.values()], rows };
}

export function formatValue(value: number): string {
  return value >= 99.95 ? Math.round(value).toLocaleString('en-US') : value.toFixed(value >= 9.995 ? 1 : 2);
}

export function describeRun({ rounds, seconds, machine, date, s3Profile }: Results): string {
  const profile = s3Profile === undefined ? 'release 0.6.0, which had no S3 profiles' : `S3 profile ${s3Profile}`;
  return `${rounds} ${rounds === 1 ? 'round' : 'rounds'} of ${seconds} s per row on ${machine}, ${date}, ${profile}`;
}
