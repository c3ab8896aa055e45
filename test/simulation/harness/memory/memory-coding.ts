/** What the in-memory simulations add for erasure coding: tiny stripes, and the checks of the shards (I33, I34). */
import { getCodeWidth, type ErasureCode } from '../../../../src/common/domain/bodies/erasure-code.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import type { NodeTuning } from '../../../../src/node/lifecycle/node-tuning.ts';
import { describeUnfinishedRecoding, findMissingShards, ShardChecker } from '../checkers/shards.ts';
import type { ComponentSimulation } from '../component-simulation.ts';
import { pick, type SimRandom } from '../sim-random.ts';
import type { Simulation } from '../simulation.ts';
import type { MemoryNode } from './memory-node.ts';

const CHECK_INTERVAL_MS = 20;
const REPAIR_TIMEOUT_MS = 30_000;
/** Raises that limit for codes wider than 9. With 12+4, sweeping the last pin has taken almost 40 s. */
const REPAIR_MS_PER_REPLICA = 3_300;
/** With less, hardly any coded write would commit, because its first shard must survive until the last is stored. */
const MIN_STAGING_TTL_MS = 100;

/** Makes bodies of a few bytes large, and lets sweeps and recodes race with writes. */
export function drawCodedTuning(
  sim: ComponentSimulation,
  random: SimRandom,
  tuning: NodeTuning,
  code: ErasureCode,
): NodeTuning {
  // Every replica may write a key back at once. A backoff that suits three would let nine preempt each other forever.
  const backOffMaxMs = tuning.operations.backOffMaxMs * (getCodeWidth(code) - 2);
  const ageMinMs = sim.choose('min pin age ms', pick(random, [1, 100, 500]));
  const bodies = { ...tuning.bodies, stagingTtlMs: Math.max(tuning.bodies.stagingTtlMs, MIN_STAGING_TTL_MS) };
  return {
    ...tuning,
    bodies: { ...bodies, inlineBytesMax: 8, chunkBytes: 32, lagBytesMax: 256, progressTimeoutMs: 300 },
    operations: { ...tuning.operations, backOffMaxMs, senderRetryTimeoutMs: 400, senderRetryMs: 30 },
    staging: { ...tuning.staging, contendedIdleTimeoutMs: 100 },
    pendingDownloads: { ...tuning.pendingDownloads, waitMs: 50 },
    antiEntropy: { ...tuning.antiEntropy, intervalMs: 3_000 },
    tombstoneGc: { ...tuning.tombstoneGc, passDurationMs: 400 },
    shardSweeper: { intervalMs: 100, ageMinMs, retentionMs: ageMinMs, retryMaxMs: 500 },
    recoder: { intervalMs: 200, intervalMaxMs: 1_000, concurrency: 1 },
  };
}

export class MemoryCoding {
  readonly #sim: Simulation;
  readonly #checker: ShardChecker;
  readonly #getCluster: () => { readonly nodes: readonly MemoryNode[]; readonly layout: Layout };

  /** @param getCluster - Returns all machines, and the newest layout that has been decided. */
  constructor(
    sim: Simulation,
    getCluster: () => { readonly nodes: readonly MemoryNode[]; readonly layout: Layout },
    intervalMs = CHECK_INTERVAL_MS,
  ) {
    this.#sim = sim;
    this.#checker = new ShardChecker((violation) => sim.fail(violation));
    this.#getCluster = getCluster;
    this.#scheduleCheck(intervalMs);
  }

  get coverage(): ShardChecker['coverage'] {
    return this.#checker.coverage;
  }

  /** Whether every body survives the loss of a disk. */
  hasSpareShards(): boolean {
    this.check();
    return this.#checker.hasSpareShards;
  }

  check(): void {
    const { nodes, layout } = this.#getCluster();
    this.#checker.observe(nodes, layout);
    const reporter = nodes.find(({ process }) => (process?.core.lostItems.count ?? 0) > 0);
    if (reporter !== undefined) this.#sim.abort(`${reporter.name} reports a lost body, but every body had k shards`);
  }

  /** A short staging TTL is a fault: if it is less than an upload takes, no recode ever commits. */
  stopExpiry(): void {
    for (const node of this.#getCluster().nodes) node.resetStagingTtl();
  }

  /** Fails the run unless every body reaches the layout's code on all its replicas, and every pin is swept. */
  async waitForRepair(): Promise<void> {
    const timeoutMs = Math.max(REPAIR_TIMEOUT_MS, REPAIR_MS_PER_REPLICA * this.#getCluster().layout.replicas);
    if (!(await this.#sim.waitUntil(() => this.#describePending() === undefined, timeoutMs, 100)))
      this.#sim.fail(`not repaired within ${timeoutMs} ms: ${this.#describePending() ?? ''}`);
  }

  #describePending(): string | undefined {
    const { nodes, layout } = this.#getCluster();
    if (layout.phase !== 'stable') return `the layout of epoch ${layout.epoch} is transitional`;
    const members = nodes.filter(({ log }) => layout.members.some(({ nodeId }) => nodeId === log.nodeId));
    const pinning = members.find(({ process }) => process?.store.totals().pinnedShards !== 0);
    if (pinning !== undefined) return `${pinning.name} has a pinned shard`;
    const processes = members.flatMap(({ process }) => process ?? []);
    return describeUnfinishedRecoding(layout, processes) ?? findMissingShards(members)[0];
  }

  #scheduleCheck(intervalMs: number): void {
    this.#sim.clock.after(intervalMs, () => {
      this.#scheduleCheck(intervalMs);
      this.check();
    });
  }
}
