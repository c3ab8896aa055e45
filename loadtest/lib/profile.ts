/**
 * A profile sets the load and the performance thresholds of each scenario, so that the thresholds can be relaxed on
 * shared machines. Correctness thresholds are fixed (see thresholds.ts).
 *
 * Field names match the JSON profiles. Times are in milliseconds unless the name has a unit. A `Share` is a fraction
 * from 0 to 1, a `Max` is a threshold, and `users` are k6 virtual users.
 */
export const SCENARIOS = [
  'smoke',
  'steady',
  'ramp',
  'spike',
  'soak',
  'large',
  'mixed-sizes',
  'hot-keys',
  'read-your-writes',
  'list-head-conditional',
  'during-chaos',
  'scale-out',
  'verify',
] as const;
export type ScenarioName = (typeof SCENARIOS)[number];

/** An open-model load: `rate` requests per second, regardless of response times. */
export interface ArrivalRate {
  readonly rate: number;
  readonly seconds: number;
}

export interface OperationLimits {
  readonly failedShareMax: number;
  readonly getP95Max: number;
  readonly getP99Max: number;
  readonly putP95Max: number;
  readonly putP99Max: number;
}

export interface ScenarioProfiles {
  readonly smoke: { readonly iterations: number; readonly p95Max: number };
  readonly steady: ArrivalRate & OperationLimits & { readonly droppedMax: number };
  readonly ramp: {
    readonly rates: readonly number[];
    readonly stepSeconds: number;
    readonly failedShareMax: number;
    readonly p99Max: number;
  };
  readonly spike: {
    readonly rate: number;
    readonly peakRate: number;
    readonly baselineSeconds: number;
    readonly peakSeconds: number;
    readonly recoverySeconds: number;
    readonly p95AfterMax: number;
  };
  readonly soak: ArrivalRate & {
    readonly failedShareMax: number;
    readonly residentMibMax: number;
    readonly residentMibPerHourMax: number;
    readonly eventLoopP99Max: number;
  };
  readonly large: {
    readonly users: number;
    readonly mib: number;
    readonly seconds: number;
    /** Time to first byte, which k6 calls "waiting". */
    readonly waitingP95Max: number;
    readonly residentMibMax: number;
  };
  readonly 'mixed-sizes': {
    readonly users: number;
    readonly seconds: number;
    readonly failedShareMax: number;
    readonly p95Max: Readonly<Record<string, number>>;
  };
  readonly 'hot-keys': ArrivalRate & {
    readonly keys: number;
    readonly exponent: number;
    readonly p99RatioMax: number;
    /** A p99 up to this value passes even if it exceeds `p99RatioMax` times the baseline. */
    readonly p99Floor: number;
  };
  readonly 'read-your-writes': { readonly users: number; readonly iterations: number; readonly p95Max: number };
  readonly 'list-head-conditional': { readonly users: number; readonly seconds: number };
  readonly 'during-chaos': ArrivalRate & { readonly unavailableShareMax: number; readonly outageMax: number };
  readonly 'scale-out': ArrivalRate & {
    readonly baselineSeconds: number;
    readonly failedShareMax: number;
    readonly p99RatioMax: number;
    readonly p99Floor: number;
  };
  readonly verify: { readonly users: number; readonly secondsMax: number };
}

export interface Profile {
  /** Number of preloaded objects. */
  readonly keys: number;
  readonly bodyBytes: number;
  /** Share of reads in a mixed workload. */
  readonly getShare: number;
  readonly warmupSeconds: number;
  readonly timeout: number;
  /** Preallocated and maximum virtual users for open-model loads. Each user has one request in flight at a time. */
  readonly users: number;
  readonly usersMax: number;
  readonly scenarios: ScenarioProfiles;
}

export interface Overrides {
  readonly rate: number | null;
  readonly seconds: number | null;
}

/** Returns a scenario's settings with the RATE and DURATION overrides applied where the scenario supports them. */
export function getScenarioSettings<N extends ScenarioName>(
  profile: Profile,
  name: N,
  overrides: Overrides,
): ScenarioProfiles[N] {
  const settings = profile.scenarios[name];
  return {
    ...settings,
    ...(overrides.rate !== null && 'rate' in settings && { rate: overrides.rate }),
    ...(overrides.seconds !== null && 'seconds' in settings && { seconds: overrides.seconds }),
  };
}
