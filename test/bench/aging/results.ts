/** The measurements of an aging run, and the test of whether they are flat. */

export const RETENTION_DAYS = 30;
/** The first retention period ends when its first objects have expired and their tombstones are purged. */
export const FIRST_STEADY_DAY = RETENTION_DAYS + 5;
export const MAX_GROWTH = 0.2;

export const QUANTITIES = {
  memory: { label: 'Memory', unit: 'MiB resident' },
  space: { label: 'Disk space', unit: 'MiB' },
  files: { label: 'Files', unit: 'including directories' },
  descriptors: { label: 'File descriptors', unit: 'including sockets' },
  start: { label: 'Start time', unit: 'seconds after a crash' },
  backgroundIo: { label: 'Background I/O', unit: 'MiB per day' },
  cpu: { label: 'CPU time per request', unit: 'ms, with background work' },
} as const;

export type Quantity = keyof typeof QUANTITIES;
export type Point = readonly [day: number, value: number];
export type Series = Readonly<Record<Quantity, Point[]>>;

export interface AgingRun {
  /** Such as "4 drives". */
  readonly name: string;
  readonly days: number;
  readonly restartDays: readonly number[];
  readonly series: Series;
}

export const QUANTITY_IDS = Object.keys(QUANTITIES) as Quantity[];

/** Returns the mean day and value of each retention period after the first. A median would miss bursts of work. */
export function summarizePeriods(points: readonly Point[]): Point[] {
  const steady = points.filter(([day]) => day > FIRST_STEADY_DAY);
  const periods = Map.groupBy(steady, ([day]) => Math.ceil((day - FIRST_STEADY_DAY) / RETENTION_DAYS));
  return [...periods.values()].map((period) => [
    average(period.map(([day]) => day)),
    average(period.map(([, value]) => value)),
  ]);
}

/**
 * Returns the fraction by which the highest later period exceeds the first steady one, or NaN without two periods.
 * Comparing only the last period would miss a leak that a restart has reset.
 */
export function computeGrowth(points: readonly Point[]): number {
  const [first = NaN, ...later] = summarizePeriods(points).map(([, value]) => value);
  return later.length === 0 ? NaN : Math.max(...later) / first - 1;
}

/** False also if there are too few points to tell. */
export function isFlat(points: readonly Point[]): boolean {
  return computeGrowth(points) <= MAX_GROWTH;
}

export function formatGrowth(points: readonly Point[]): string {
  const percent = Math.round(100 * computeGrowth(points));
  return `${percent > 0 ? '+' : ''}${percent}%`;
}

function average(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}
