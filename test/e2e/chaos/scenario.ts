/**
 * A scenario injects faults into a healthy cluster under load, and may add its own assertions to the standard checks in
 * oracle.ts. It runs on any driver (local processes or Kubernetes) that has the required capabilities.
 */
import type { ErasureCode } from '../../../src/common/domain/bodies/erasure-code.ts';
import type { Availability } from './probe.ts';
import type { Api, Target } from '../histories/target.ts';
import type { SimRandom } from '../../simulation/harness/sim-random.ts';
import type { Capability, ChaosCluster } from './chaos-cluster.ts';

/** The code of runs with `--coded`. No other one fits the three nodes that most scenarios have. */
export const CHAOS_CODE: ErasureCode = { dataShards: 2, parityShards: 1 };

export interface ScenarioContext {
  /** The API and credentials of this run. */
  readonly target: Target;
  readonly random: SimRandom;
  readonly isCoded: boolean;
  /** Whether `reportLimitExceeded` fails the run. */
  readonly enforcesTiming: boolean;
  /** Adds an action to the timeline. */
  logAction(text: string): void;
  /** Adds a measurement to the report. */
  report(text: string): void;
  /** Records a violation. */
  fail(text: string): void;
  /** Records an exceeded timing or availability limit. It is a violation only if `enforcesTiming` is set. */
  reportLimitExceeded(text: string): void;
  /** Runs the availability probe during `action`, reports its statistics and checks them against `limits`. */
  measureAvailability(text: string, action: () => Promise<void>, limits?: AvailabilityLimits): Promise<Availability>;
  sleep(ms: number): Promise<void>;
}

/** Limits for the availability probe. Null means unlimited. */
export interface AvailabilityLimits {
  readonly maxErrorRate: number | null;
  readonly maxOutageMs: number | null;
}

/** For faults that preserve every quorum, with a margin for a loaded machine. */
export const LOOSE_LIMITS: AvailabilityLimits = { maxErrorRate: 0.1, maxOutageMs: 10_000 };
/** The documented availability target, for an otherwise idle machine. */
export const STRICT_LIMITS: AvailabilityLimits = { maxErrorRate: 0.01, maxOutageMs: 5_000 };
export const NO_LIMITS: AvailabilityLimits = { maxErrorRate: null, maxOutageMs: null };

export interface Scenario {
  /** The number in the README's table. */
  readonly number: number;
  readonly name: string;
  readonly description: string;
  readonly replicas: number;
  readonly requiredCapabilities: readonly Capability[];
  /** Set if the scenario works with only one API. */
  readonly api?: Api;
  /** Whether the scenario belongs to the short set that CI runs. */
  readonly isShort?: boolean;
  /** Exit codes that the scenario may cause. For example, a decommissioned node exits with 0. */
  readonly allowedExitCodes?: readonly number[];
  readonly steps: (cluster: ChaosCluster, context: ScenarioContext) => Promise<void>;
}
