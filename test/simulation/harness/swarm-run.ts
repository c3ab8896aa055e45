/**
 * Configures full-node simulation runs for swarm testing, in which each seed enables a random subset of faults. Size
 * limits are scaled down so that log segments, pages and chunks fill up quickly. On one seed in four, an uploaded body
 * may expire before its write commits.
 */
import type { BodyLimits } from '../../../src/common/domain/bodies/body-limits.ts';
import { getCodeWidth, type ErasureCode } from '../../../src/common/domain/bodies/erasure-code.ts';
import { PROTOCOL_VERSIONS } from '../../../src/common/domain/cluster/protocol-versions.ts';
import { STAGING_TTL_MS } from '../../../src/common/domain/limits.ts';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import type { RunCase } from './run-case.ts';
import { getCaseRules } from './run-case.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import type { SpaceTuning } from '../../../src/storage/volume/space-guard.ts';
import { createDhtInstance } from './dht-program.ts';
import { addTopologyChanges, type FaultPlanOptions } from './fault-plan.ts';
import { SimRandom, pick } from './sim-random.ts';
import {
  drawTinyIndex,
  changesCode,
  codesSmallBodies,
  FAST_RECODER,
  FAST_SWEEPERS,
  drawBodyLimits,
  selectCode,
  SIM_BODIES,
  toRingOptions,
} from './sim-tuning.ts';
import { FullNodeRun } from './full-node-run.ts';

/** Expiry time for uploaded but uncommitted bodies that is shorter than one Paxos round on the slowest network. */
const SHORT_STAGING_TTL_MS = 400;

/** Delays before a down node is removed automatically. On half of the seeds, removal happens within the run. */
const SHORT_REMOVAL_DELAY_MS = 5_000;
const REMOVAL_DELAYS_MS: readonly number[] = [500, SHORT_REMOVAL_DELAY_MS, 600_000, 600_000];
/** Tombstone retention: minimal, moderate, or longer than the run but within the reach of a wrong clock. */
const TOMBSTONE_AGES_MS = [100, 3_000, 660_000];
const FAST_TOMBSTONE_GC = { minSinceAcceptMs: 100, staggerMs: 500, passDurationMs: 250, stepMs: 5, scanBatchSize: 3 };

/** Shrinks the ballast file (disk space reserved for emergencies) to a few kilobytes. */
const SIM_SPACE: SpaceTuning = {
  sampleMs: 500,
  ballastBytes: 4096,
  ballastChunkBytes: 1024,
  ballastPauseMs: 20,
  ballastDelayMs: 1_000,
  retryMs: 200,
};

export interface SwarmRunOptions {
  readonly seed: number;
  /** Maximum transcript lines to keep. */
  readonly linesMax: number;
  readonly rules: Rules;
  /** `K+M` or `random`. Absent for copies. */
  readonly code?: string | undefined;
}

/** Builds the reproducible test case for a seed. `dropped` names the protocol rules to disable. */
export function seedToCase(seed: number, dropped: RunCase['dropped'], code?: string): RunCase {
  return {
    seed,
    salt: 0,
    ...(code !== undefined && { code }),
    operations: null,
    dropped,
    plan: createSwarmRun({ seed, linesMax: 0, rules: ALL_RULES, code }).plan,
  };
}

/** Builds a seed's test case with online changes of the replication factor and the weights. */
export function seedToTopologyCase(seed: number): RunCase {
  const runCase = seedToCase(seed, []);
  return { ...runCase, plan: addTopologyChanges(runCase.plan, new SimRandom(`seed ${seed}`).fork('topology')) };
}

export function createCaseRun(runCase: RunCase, linesMax: number): FullNodeRun {
  return buildRun({ seed: runCase.seed, linesMax, rules: getCaseRules(runCase), code: runCase.code }, runCase);
}

export function createSwarmRun(options: SwarmRunOptions): FullNodeRun {
  return buildRun(options, null);
}

/** A coded cluster has at least as many members as its code has shards. */
function getClusterSizes(
  code: ErasureCode | null,
): Pick<FaultPlanOptions, 'initialNodesMin' | 'initialNodesMax' | 'membersMin'> {
  if (code === null) return { initialNodesMin: 1, initialNodesMax: 5 };
  const width = getCodeWidth(code);
  return { initialNodesMin: width, initialNodesMax: width + (width > 5 ? 1 : 2), membersMin: width };
}

function buildRun({ seed, linesMax, rules, ...options }: SwarmRunOptions, runCase: RunCase | null): FullNodeRun {
  const code = selectCode(options.code, seed);
  const converts = changesCode(options.code, seed);
  // Half of the conversions start from a cluster that has never been coded.
  const initialCode = converts && seed % 2 === 0 ? null : code;
  const random = new SimRandom(`seed ${seed}`).fork('shape of the ring');
  const tokensPerNode = pick(random, [1, 2, 4]);
  const bodies: BodyLimits = {
    ...SIM_BODIES,
    ...drawBodyLimits(seed),
    ...(codesSmallBodies(seed) && { codedBytesMin: 100 }),
    stagingTtlMs: pick(random, [STAGING_TTL_MS, STAGING_TTL_MS, STAGING_TTL_MS, SHORT_STAGING_TTL_MS]),
  };
  const removalDelayMs = pick(random, REMOVAL_DELAYS_MS);
  const keyBits = pick(random, [16, 48]);
  const tombstoneAgeMs = pick(random, TOMBSTONE_AGES_MS);
  const instance = createDhtInstance({
    ring: { keyBits, ...toRingOptions(initialCode), tokensPerNode, candidatesPerToken: tokensPerNode === 1 ? 1 : 2 },
    tuning: {
      ...NODE_TUNING,
      bodies,
      store: {
        segmentBytes: 2 ** 13,
        recordCacheBytes: 2 ** 12,
        bodyCacheBytes: 2 ** 18,
        stagedBodiesMax: 1000,
        ...drawTinyIndex(seed),
        maintenance: { checkpointBytes: 2 ** 14, minLiveFraction: 0.5, bytesPerSecond: 2 ** 24, settleMs: 500 },
        space: SIM_SPACE,
      },
      ...FAST_SWEEPERS,
      ...FAST_RECODER,
      pageEntriesMax: 3,
      recordKeysMax: 2,
      listing: { entriesMax: 3, scanLimit: 5 },
      antiEntropy: { intervalMs: 5_000, retryMs: 500, retryMaxMs: 5_000 },
      keyRepair: { ...NODE_TUNING.keyRepair, delayMaxMs: 5_000, scanEntries: 3 },
      hints: { entriesMax: 8, ageMaxMs: 20_000, intervalMs: 500 },
      tombstoneGc: { ...NODE_TUNING.tombstoneGc, ...FAST_TOMBSTONE_GC, ageMs: tombstoneAgeMs },
    },
    outAfterMs: removalDelayMs,
    getVersions: () => PROTOCOL_VERSIONS,
    rules,
  });
  return new FullNodeRun(instance, {
    simulation: { seed, linesMax, durationMsMax: 600_000, eventsMax: code === null ? 3_000_000 : 10_000_000 },
    disk: { capacityBytes: 2 ** 30, syncLatency: { minMs: 0.2, maxMs: 3 }, otherLatency: { minMs: 0, maxMs: 0 } },
    faults: {
      removesLostNodes: removalDelayMs <= SHORT_REMOVAL_DELAY_MS,
      ...getClusterSizes(code),
      changesCode: converts,
      durationMs: 20_000,
      extraFaultsMax: 14,
      livenessModeShare: 0.3,
      disasterShare: 0.15,
    },
    workload: {
      clients: 5,
      operationsPerClient: 40,
      durationMsMax: 60_000,
      thinkMsMax: 1000,
      attemptsMax: 6,
      bodies,
      code,
    },
    namesMin: 4,
    namesMax: 8,
    bootMsMax: 30_000,
    quiesceMsMax: 90_000,
    convergeMsMax: 90_000,
    runCase,
    tombstoneGcTimeoutMs: tombstoneAgeMs <= 3_000 ? 30_000 : null,
  });
}
