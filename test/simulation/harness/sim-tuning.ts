/** Settings that the simulations of complete nodes share. */
import type { BodyLimits } from '../../../src/common/domain/body-limits.ts';
import { getCodeWidth, type ErasureCode } from '../../../src/common/domain/erasure-code.ts';
import { STAGING_TTL_MS } from '../../../src/common/domain/limits.ts';
import type { RingOptions } from '../../../src/node/lifecycle/node-options.ts';
import type { NodeTuning } from '../../../src/node/lifecycle/node-tuning.ts';

/** Bodies of a few kilobytes count as large, and a replica is dropped from an upload when it lags by a few chunks. */
export const SIM_BODIES: BodyLimits = {
  inlineBytesMax: 8192,
  chunkBytes: 16_384,
  lagBytesMax: 49_152,
  progressTimeoutMs: 5_000,
  lingerMs: 1_000,
  stagingTtlMs: STAGING_TTL_MS,
  handlesMax: 64,
};

/** Makes sweeps race with writes and faults. */
export const FAST_SWEEPERS = {
  bodySweeper: { intervalMs: 500, intervalMaxMs: 2_000, callTimeoutMs: 3_000 },
  shardSweeper: { intervalMs: 250, ageMinMs: 500, retentionMs: 1_000, retryMaxMs: 2_000 },
} satisfies Partial<NodeTuning>;

/** Returns the options that bootstrap a cluster with the code, or with three copies if it is null. */
export function toRingOptions(code: ErasureCode | null): Pick<RingOptions, 'replicas' | 'code'> {
  return code === null ? { replicas: 3 } : { replicas: getCodeWidth(code), code };
}
