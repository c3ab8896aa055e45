/** Generates the faults and client operations of a full-node run before it starts. */
import type { BodyLimits } from '../../../src/common/domain/bodies/body-limits.ts';
import type { ErasureCode } from '../../../src/common/domain/bodies/erasure-code.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { createFaultPlan, drawDisaster, type FaultPlan, type FaultPlanOptions } from './fault-plan.ts';
import { chance, pick, SimRandom } from './sim-random.ts';

/** `unchanged` requires the version that any client read last, or an absent key if there is none. */
export type PlannedCondition = 'absent' | 'present' | 'unchanged';

/** `key` is an index into the run's keys. */
type PlannedRequest =
  | { readonly kind: 'get'; readonly key: number }
  | {
      readonly kind: 'put';
      readonly key: number;
      readonly bytes: number;
      readonly condition?: PlannedCondition;
      /** A body that is too large to be inline is always streamed. */
      readonly isStreamed?: boolean;
    }
  | { readonly kind: 'failing-upload'; readonly key: number; readonly bytes: number }
  | { readonly kind: 'delete'; readonly key: number; readonly condition?: PlannedCondition }
  | { readonly kind: 'list' };

export type PlannedOperation = PlannedRequest & {
  readonly client: number;
  /** Virtual milliseconds after cluster startup, not counting the time that the client has waited for responses. */
  readonly atMs: number;
  /** The only node that receives the request. By default, each attempt goes to a random node. */
  readonly gateway?: string;
};

export interface RunScript {
  /** Varies the behavior of the network and the disks. */
  readonly salt: number;
  readonly setup: {
    /** Whether the initial nodes bootstrap together. Otherwise, each joins through an earlier one. */
    readonly isJointBootstrap: boolean;
    readonly keyCount: number;
    readonly hasIndexFaults: boolean;
  };
  readonly plan: FaultPlan;
  /** In order of `atMs`. */
  readonly operations: readonly PlannedOperation[];
}

export interface OperationOptions {
  readonly clients: number;
  readonly operationsPerClient: number;
  /** Maximum virtual milliseconds between a client's operations. */
  readonly thinkMsMax: number;
  readonly bodies: BodyLimits;
  /** Adds body sizes around the code's stripe boundaries. */
  readonly code: ErasureCode | null;
}

const KEY_COUNTS = [4, 5, 6, 7, 8];
/** Fraction of operations on the hot key, in normal and in high-contention runs. */
const HOT_KEY_SHARE = 0.3;
const HIGH_CONTENTION_SHARE = 0.85;

export function drawRunScript(seed: number, faults: FaultPlanOptions, operations: OperationOptions): RunScript {
  const random = new SimRandom(`seed ${seed}`);
  const keyCount = pick(random, KEY_COUNTS);
  return {
    salt: 0,
    setup: { isJointBootstrap: chance(random, 0.5), keyCount, hasIndexFaults: chance(random, 0.5) },
    plan: {
      ...createFaultPlan(random.fork('faults'), faults),
      disaster: drawDisaster(random.fork('disaster'), faults.disasterShare),
    },
    operations: drawOperations(random.fork('operations'), keyCount, operations),
  };
}

function drawOperations(random: Random, keyCount: number, options: OperationOptions): PlannedOperation[] {
  const hotShare = chance(random, 0.3) ? HIGH_CONTENTION_SHARE : HOT_KEY_SHARE;
  const operations: PlannedOperation[] = [];
  for (let client = 0; client < options.clients; client++) {
    let atMs = 0;
    for (let i = 0; i < options.operationsPerClient; i++) {
      atMs += 1 + random.intBelow(options.thinkMsMax);
      const key = chance(random, hotShare) ? 0 : random.intBelow(keyCount);
      operations.push({ atMs, client, ...drawRequest(random, key, options) });
    }
  }
  return operations.sort((a, b) => a.atMs - b.atMs);
}

function drawRequest(random: Random, key: number, options: OperationOptions): PlannedRequest {
  const roll = random.float();
  if (roll < 0.38) return { kind: 'get', key };
  if (roll < 0.43) return { kind: 'list' };
  if (roll < 0.58) return { kind: 'delete', key, ...drawCondition(random) };
  const bytes = drawSize(random, options);
  if (bytes > 0 && chance(random, 0.1)) return { kind: 'failing-upload', key, bytes };
  return { kind: 'put', key, bytes, ...drawCondition(random), ...(chance(random, 0.3) && { isStreamed: true }) };
}

function drawCondition(random: Random): { readonly condition?: PlannedCondition } {
  if (chance(random, 0.6)) return {};
  return { condition: chance(random, 0.7) ? 'unchanged' : pick(random, ['absent', 'present'] as const) };
}

function drawSize(random: Random, options: OperationOptions): number {
  const sizes = getBodySizes(options);
  let roll = random.intBelow(sizes.reduce((sum, [, weight]) => sum + weight, 0));
  for (const [bytes, weight] of sizes) {
    roll -= weight;
    if (roll < 0) return bytes;
  }
  return 0;
}

/** Returns weighted body sizes, concentrated around the size limits at which the storage path changes. */
function getBodySizes(options: OperationOptions): readonly (readonly [bytes: number, weight: number])[] {
  const { inlineBytesMax, chunkBytes, lagBytesMax } = options.bodies;
  const stripeBytes = (options.code?.dataShards ?? 0) * chunkBytes;
  return [
    [0, 2],
    [1, 2],
    [100, 5],
    [inlineBytesMax >> 1, 2],
    [inlineBytesMax, 1],
    [inlineBytesMax + 1, 2],
    [chunkBytes, 1],
    [chunkBytes + 1, 1],
    [3 * chunkBytes + 7, 3],
    [2 * lagBytesMax, 2],
    [stripeBytes, stripeBytes === 0 ? 0 : 2],
    [2 * stripeBytes + 1, stripeBytes === 0 ? 0 : 3],
  ];
}
