/**
 * A serializable description of one full-node simulation run. A seed alone produces another run whenever a generator
 * changes. A case lists its configuration, faults and client operations, so it can be shrunk, read, edited and kept as
 * a regression test.
 *
 * The seed determines only the choices that are made during the run, such as IDs, latencies and client retries.
 */
import type { BodyLimits } from '../../../src/common/domain/bodies/body-limits.ts';
import type { ErasureCode } from '../../../src/common/domain/bodies/erasure-code.ts';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import type { IndexTuning } from '../../../src/storage/index/index-tables.ts';
import type { RunScript } from './run-script.ts';

/** The node settings that differ between runs. */
export interface ClusterConfig {
  readonly keyBits: number;
  readonly tokensPerNode: number;
  /** The code at bootstrap, or null for copies. */
  readonly code: ErasureCode | null;
  /** Virtual milliseconds before a down node is removed automatically. */
  readonly removalDelayMs: number;
  readonly tombstoneAgeMs: number;
  /** Overrides `SIM_BODIES`. */
  readonly bodies: Partial<BodyLimits>;
  readonly index: IndexTuning;
}

export interface RunCase extends RunScript {
  readonly seed: number;
  readonly config: ClusterConfig;
  /** Protocol rules to disable in order to inject a bug. */
  readonly dropped: readonly (keyof Rules)[];
}

export function getCaseRules({ dropped }: RunCase): Rules {
  return { ...ALL_RULES, ...Object.fromEntries(dropped.map((rule) => [rule, false])) };
}
