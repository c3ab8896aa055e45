/** Settings that the simulations of complete nodes share. */
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { BODY_LIMITS, type BodyLimits } from '../../../src/common/domain/bodies/body-limits.ts';
import {
  CODE_SYNTAX,
  getCodeWidth,
  parseCode,
  type ErasureCode,
} from '../../../src/common/domain/bodies/erasure-code.ts';
import { MAX_INLINE_BODY_BYTES, MIN_CODED_BODY_BYTES, STAGING_TTL_MS } from '../../../src/common/domain/limits.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import type { RingOptions } from '../../../src/node/lifecycle/node-options.ts';
import type { NodeTuning } from '../../../src/node/lifecycle/node-tuning.ts';
import type { IndexTuning } from '../../../src/storage/index/index-tables.ts';
import { pick, SimRandom } from './sim-random.ts';

/** Small codes are drawn more often, because they run faster and have the least to spare. */
const RANDOM_CODES = ['2+1', '2+1', '2+1', '2+2', '2+2', '3+2', '3+2', '4+2', '4+2', '6+2', '6+3'];
const TARGET_CODES = ['2+1', '2+2', '3+1', '3+2', '4+2', '6+2', '6+3'];
/**
 * Seeds from here on also vary the smallest coded size and the limit on damage marks. The cases of the component
 * simulations do not store these settings, so a change to this number can change their runs.
 */
const EXTENDED_SEED_MIN = 10_000_000;
/** Likewise, most seeds from here on store the shards or copies of any one stripe in the log. */
const LOGGED_STRIPES_SEED_MIN = 20_000_000;
/** Likewise, most seeds from here on run several nodes in one process. */
const SHARED_PROCESS_SEED_MIN = 40_000_000;
/** Likewise, half of the nodes from here on fetch as with byte threads. */
const BYTE_THREADS_SEED_MIN = 50_000_000;

/** Bodies of a few kilobytes count as large, and a replica is dropped from an upload when it lags by a few chunks. */
export const SIM_BODIES: BodyLimits = {
  inlineBytesMax: 8192,
  codedBytesMin: BODY_LIMITS.codedBytesMin,
  loggedBodies: 'small',
  chunkBytes: 16_384,
  lagBytesMax: 49_152,
  progressTimeoutMs: 5_000,
  lingerMs: 1_000,
  stagingTtlMs: STAGING_TTL_MS,
  handlesMax: 64,
  damageMarksMax: BODY_LIMITS.damageMarksMax,
  inventoryFilesMax: 4,
  inventoryOrphansMax: 1_000,
  inventoryPauseMs: 0,
};

/** Stores all shards in files, which is how an upgraded cluster holds those of its older small bodies. */
export const SHARD_FILES = { loggedBodies: 'small-copies' } satisfies Partial<BodyLimits>;

/** Uses no gated format, so that the nodes do not raise the layout's minimum version beyond their own. */
export const UNGATED_TUNING = { bodies: { ...BODY_LIMITS, loggedBodies: 'small' } } as const;

export const NEW_CLUSTER = { s3Profile: 'aws' } satisfies Partial<RingOptions>;

/** Each start of a node allocates its caches. At their usual size, a few starts cause a full garbage collection. */
export const SMALL_CACHES = { recordCacheBytes: 2 ** 19, bodyCacheBytes: 2 ** 20 };

/**
 * Returns an index so small that every run flushes, merges and evicts.
 *
 * @param scale - At 1, a memtable holds about two keys. Workloads with many keys use more, to stay fast.
 */
export function drawTinyIndex(seed: number, scale = 1): IndexTuning {
  const random = new SimRandom(`seed ${seed}`).fork('index');
  const blockBytes = pick(random, [512, 1024]);
  const tables = { blockBytes, fileBytes: Math.ceil(scale) * blockBytes, mergeWidth: pick(random, [2, 2, 3]) };
  return { indexBytesMax: scale * 3072, tables };
}

/** Makes sweeps race with writes and faults. */
export const FAST_SWEEPERS = {
  bodySweeper: { intervalMs: 500, intervalMaxMs: 2_000, callTimeoutMs: 3_000 },
  shardSweeper: { intervalMs: 250, ageMinMs: 500, retentionMs: 1_000, retryMaxMs: 2_000 },
  // Recoding advances a register's version, which workloads on plain registers would take for a foreign write.
  recoder: { intervalMs: 500, intervalMaxMs: 2_000, concurrency: 0 },
} satisfies Partial<NodeTuning>;

export const FAST_RECODER = { recoder: { ...FAST_SWEEPERS.recoder, concurrency: 2 } } satisfies Partial<NodeTuning>;

/** Returns the options that bootstrap a cluster with the code, or with three copies if it is null. */
export function toRingOptions(code: ErasureCode | null): Pick<RingOptions, 'replicas' | 'code'> {
  return code === null ? { replicas: 3 } : { replicas: getCodeWidth(code), code };
}

/**
 * Returns the code that a `--code` option selects for a seed, or null for copies.
 *
 * @param option - `K+M`, `random`, or undefined for copies.
 * @throws Error if the option is invalid.
 */
export function selectCode(option: string | undefined, seed: number): ErasureCode | null {
  if (option === undefined) return null;
  const code = parseCode(option === 'random' ? pick(new SimRandom(`seed ${seed}`).fork('code'), RANDOM_CODES) : option);
  if (code === null) throw new Error(`--code must be "random" or ${CODE_SYNTAX}`);
  return code;
}

/** Whether the code changes during the run of a seed. */
export function changesCode(option: string | undefined, seed: number): boolean {
  return option === 'random' && seed % 3 === 0;
}

/** Whether the run of a seed also codes bodies that could be inline. */
export function codesSmallBodies(seed: number): boolean {
  return seed >= EXTENDED_SEED_MIN && seed % 5 !== 0;
}

/**
 * Returns the options of a new cluster, which stores small shards inline. Some of the runs that have such shards
 * instead stand for an upgraded cluster, which stores them in files.
 */
export function selectClusterFormat(seed: number): Pick<RingOptions, 's3Profile'> {
  return codesSmallBodies(seed) && seed % 7 !== 0 ? NEW_CLUSTER : {};
}

/** Returns a function that assigns a node to a random one of up to three processes, or to its own. */
export function drawProcesses(seed: number): () => string | null {
  const random = new SimRandom(`seed ${seed}`).fork('processes');
  const count = seed < SHARED_PROCESS_SEED_MIN ? 0 : random.intBelow(4);
  return () => (count === 0 ? null : `process ${random.intBelow(count)}`);
}

/** Returns a function that draws whether a node behaves as if it had byte threads. */
export function drawByteThreads(seed: number): () => boolean {
  const random = new SimRandom(`seed ${seed}`).fork('byte threads');
  return () => seed >= BYTE_THREADS_SEED_MIN && random.intBelow(2) === 0;
}

/** Returns where the small shards of the cluster that `selectClusterFormat` describes are stored. */
export function selectShardFormat(seed: number): Partial<BodyLimits> {
  if (selectClusterFormat(seed) !== NEW_CLUSTER) return SHARD_FILES;
  return { loggedBodies: seed >= LOGGED_STRIPES_SEED_MIN && seed % 11 !== 0 ? 'stripes' : 'small' };
}

/**
 * In most runs, a restarted node serves for a while before its inventory of body files is complete (R17). Half of the
 * runs from `EXTENDED_SEED_MIN` move damage marks to the index.
 */
export function drawBodyLimits(
  seed: number,
): Pick<BodyLimits, 'inventoryFilesMax' | 'inventoryPauseMs' | 'damageMarksMax'> {
  const random = new SimRandom(`seed ${seed}`).fork('inventory');
  const inventoryPauseMs = pick(random, [0, 20, 100, 300]);
  const { inventoryFilesMax, damageMarksMax } = SIM_BODIES;
  const marksMax = seed < EXTENDED_SEED_MIN ? damageMarksMax : pick(random, [0, 1, damageMarksMax, damageMarksMax]);
  return { inventoryFilesMax, inventoryPauseMs, damageMarksMax: marksMax };
}

/** Returns the size of a run's nth body that is coded under the default limits. */
export function getCodedBodyBytes(seed: number, n: number): number {
  return codesSmallBodies(seed) && n % 3 !== 0 ? MIN_CODED_BODY_BYTES : MAX_INLINE_BODY_BYTES + 1;
}

/** Returns `none`, or a code of at most `widthMax` shards. */
export function drawTargetCode(random: Random, widthMax: number): string {
  const fits = (text: string): boolean => getCodeWidth(assertDefined(parseCode(text), 'a code')) <= widthMax;
  return pick(random, ['none', ...TARGET_CODES.filter(fits)]);
}
