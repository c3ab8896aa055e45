/**
 * Anti-entropy: compares this replica with every peer that shares a token range and pulls any missing records. A pass
 * runs immediately after a restart, partition or process pause, and otherwise every `intervalMs`. Peers are compared
 * one at a time, in random order, and failed comparisons are retried with exponential backoff.
 *
 * A comparison descends a two-level Merkle tree. The root has 256 children, called pages, and each page has 256 hash
 * buckets. RangeSync then compares the keys in each differing hash bucket. Token ranges that are being rebalanced are
 * skipped, except that a precautionary pass of a coded cluster merges them from a quorum. A new cluster layout restarts
 * the pass.
 *
 * It is safe to pull from a single peer instead of a quorum, because a lagging node has not lost any Paxos state.
 *
 * Cost: about 100 bytes per identical peer; otherwise 2 KiB, plus 2 KiB per differing page and 92 bytes per key of a
 * differing hash bucket, which is read in batches.
 *
 * Source: [Dynamo07] "Handling permanent failures: Replica synchronization"; protocol#anti-entropy, R12.
 */
import { DhtError, ignoreDhtError } from '../../common/domain/errors/error-catalog.ts';
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import type { Standby } from '../../common/ports/standby.ts';
import { MAX_DIGEST_PAGES } from '../../rpc/protocol/repair-messages.ts';
import { findReplicaPeers, findSharedRanges } from '../../cluster/ring/replicated-ranges.ts';
import { findMember, getAllReplicaSets, toTarget, type ReplicaSets } from '../../cluster/ring/placement.ts';
import { BUCKETS_PER_PAGE } from '../../storage/index/hash-tree.ts';
import { isMajority, majoritySize } from '../../common/domain/cluster/quorum.ts';
import { RangeSync, type RangeSyncDeps, type RangeSyncOptions, type RangeSyncTask } from './range-sync.ts';
import type { SyncOutcome } from './range-sync.ts';
import { splitWrappingRange } from './split-wrapping-range.ts';
import { mapBucketsToRanges } from './bucket-ranges.ts';
import { findDifferingDigests, computeRootDigest } from './digest-source.ts';

export interface AntiEntropyDeps extends RangeSyncDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly standby?: Standby | undefined;
  readonly onRun: (result: 'ok' | 'failed', seconds: number) => void;
  readonly onPass: () => void;
}

export interface AntiEntropyOptions extends RangeSyncOptions {
  /** Interval between passes, plus up to 25% jitter. Higher values reduce traffic but delay repair. */
  readonly intervalMs: number;
  /** Initial backoff after a failed comparison. Doubles up to `retryMaxMs`. */
  readonly retryMs: number;
  readonly retryMaxMs: number;
  /** Number of differing key ranges repaired concurrently. */
  readonly rangeConcurrency: number;
}

export class AntiEntropy {
  readonly #deps: AntiEntropyDeps;
  readonly #options: AntiEntropyOptions;
  /** Peers not yet compared in this pass. */
  readonly #pendingPeers = new Set<NodeId>();
  #epoch: Epoch = 0;
  /** Incremented to invalidate the pass in progress. */
  #passId = 0;
  #timer: Timer | null = null;
  #retryMs: number;
  /** True after an outage, while this node may be missing writes. */
  #isRecovering = false;
  #isPrecaution = false;
  #followsOutage = false;
  /** Whether this pass has been compared with a quorum of each range. */
  #hasQuorum = true;
  /** The moving ranges of a coded layout that this pass has not merged. */
  #movingRanges: readonly ReplicaSets[] = [];
  #passStartedAt: MonotonicMs | null = null;
  #syncedAt: MonotonicMs | null = null;
  #isStopped = false;

  constructor(deps: AntiEntropyDeps, options: AntiEntropyOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#retryMs = options.retryMs;
  }

  /** Returns the number of peers still to compare after an outage, or null if the node is not known to be behind. */
  progress(): { readonly peersLeft: number } | null {
    return this.#isRecovering && this.#pendingPeers.size > 0 ? { peersLeft: this.#pendingPeers.size } : null;
  }

  /** Whether a pass that `startAfterOutage` began has yet to reach a quorum. Peers that are down need not reply. */
  get isAwaitingQuorum(): boolean {
    return this.#isRecovering && !this.#hasQuorum;
  }

  /** Whether this node has had an outage since `syncedAt`. */
  get followsOutage(): boolean {
    return this.#followsOutage;
  }

  /** Start time of the last pass that reached a quorum, or null. This replica has every write chosen before then. */
  get syncedAt(): MonotonicMs | null {
    return this.#syncedAt;
  }

  /** Called once a newer layout is durable and in effect. */
  onLayout(layout: Layout): void {
    if (this.#isStopped || layout.epoch <= this.#epoch) return;
    const isFirst = this.#epoch === 0;
    this.#epoch = layout.epoch;
    const wasUnfinished = this.#pendingPeers.size > 0 || this.isAwaitingQuorum;
    this.#cancel();
    if (wasUnfinished) this.#startPass(this.#isRecovering);
    else if (isFirst || this.#timer === null) this.#scheduleNextPass();
  }

  /**
   * Starts a pass immediately, because the node may have missed writes while down, partitioned or paused.
   *
   * @param isPrecaution - The only reason is that another node may have lost hints.
   */
  startAfterOutage(isPrecaution = false): void {
    if (this.#isStopped) return;
    this.#isPrecaution = isPrecaution;
    this.#followsOutage ||= !isPrecaution;
    this.#cancel();
    this.#startPass(true);
  }

  /** Starts the next periodic pass now, unless one is unfinished. */
  startEarly(): void {
    if (this.#isStopped || this.#pendingPeers.size > 0 || !this.#hasQuorum) return;
    this.#cancel();
    this.#startPass(false);
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel();
    this.#pendingPeers.clear();
  }

  #cancel(): void {
    this.#passId += 1;
    this.#timer?.cancel();
    this.#timer = null;
  }

  #scheduleNextPass(): void {
    const delayMs = this.#options.intervalMs * (1 + this.#deps.random.float() / 4);
    this.#timer = this.#deps.clock.after(delayMs, () => void this.#startWhenAwake(this.#passId));
  }

  /** Both sides read the disk for the digest of a bucket that they share only partly. */
  async #startWhenAwake(passId: number): Promise<void> {
    await this.#deps.standby?.waitUntilAwake();
    if (passId === this.#passId) this.#startPass(false);
  }

  #startPass(isRecovering: boolean): void {
    const view = this.#deps.views.current();
    this.#isRecovering = isRecovering;
    this.#passStartedAt = this.#deps.clock.monotonicNow();
    this.#retryMs = this.#options.retryMs;
    this.#hasQuorum = false;
    this.#movingRanges =
      view?.layout.code === undefined
        ? []
        : getAllReplicaSets(view.layout).filter(({ isMoving, old }) => isMoving && old.includes(view.self));
    this.#pendingPeers.clear();
    for (const nodeId of view === null ? [] : findReplicaPeers(view.layout, view.self)) this.#pendingPeers.add(nodeId);
    this.#comparePendingPeers(this.#passId).catch((error: unknown) => {
      // A store failure terminates the node, so there is nothing more to do here.
      if (!(error instanceof DhtError)) throw error;
    });
  }

  async #comparePendingPeers(passId: number): Promise<void> {
    const { clock, random, onRun, onPass, log } = this.#deps;
    if (this.#isPrecaution && this.#movingRanges.length > 0) {
      const outcome = await this.#syncMovingRanges();
      if (passId !== this.#passId) return;
      if (outcome === 'done') this.#movingRanges = [];
    }
    const remainingPeers = new Set(this.#pendingPeers);
    let isPartial = false;
    while (remainingPeers.size > 0) {
      const unreachable = this.#deps.views.current()?.unreachable;
      const reachable = [...remainingPeers].filter((nodeId) => unreachable?.has(nodeId) !== true);
      if (reachable.length === 0 && !isPartial) this.#checkQuorum();
      const candidates = reachable.length > 0 ? reachable : [...remainingPeers];
      const peer = candidates[random.intBelow(candidates.length)] as NodeId;
      remainingPeers.delete(peer);
      const startedAt = clock.monotonicNow();
      const outcome = (await this.#compare(peer).catch(ignoreDhtError)) ?? 'failed';
      if (passId !== this.#passId) return;
      // After `partial`, the peer has a record that this node cannot store, so that reads may fail to write it back.
      isPartial ||= outcome === 'partial' || outcome === 'superseded';
      if (outcome === 'superseded') break;
      onRun(outcome === 'done' ? 'ok' : 'failed', elapsedMs(startedAt, clock.monotonicNow()) / 1000);
      if (outcome === 'done') this.#pendingPeers.delete(peer);
    }
    if (!isPartial) this.#checkQuorum();
    if (this.#pendingPeers.size > 0 || !this.#hasQuorum) {
      this.#timer = clock.after(this.#retryMs * (1 + random.float() / 4), () => {
        this.#retryPendingPeers();
      });
      this.#retryMs = Math.min(2 * this.#retryMs, this.#options.retryMaxMs);
      return;
    }
    if (this.#isRecovering) log.info('Anti-entropy completed with all peers', { epoch: this.#epoch });
    this.#isRecovering = false;
    onPass();
    this.#scheduleNextPass();
  }

  /** Every chosen write is on a majority, so this node has it once it forms one with the peers that it has compared. */
  #checkQuorum(): void {
    const view = this.#deps.views.current();
    if (this.#hasQuorum || (this.#isPrecaution && this.#movingRanges.length > 0)) return;
    const isCompared = ({ old, isMoving }: ReplicaSets): boolean =>
      isMoving ||
      !old.some((nodeId) => nodeId === view?.self) ||
      isMajority(old, (nodeId) => !this.#pendingPeers.has(nodeId));
    if (view !== null && !getAllReplicaSets(view.layout).every(isCompared)) return;
    if (this.#pendingPeers.size > 0 && !(this.#deps.rules.syncWithQuorum && this.#isCurrent(this.#epoch))) return;
    this.#hasQuorum = true;
    this.#isPrecaution = false;
    if (this.#movingRanges.length > 0) return;
    this.#syncedAt = this.#passStartedAt;
    this.#followsOutage = false;
  }

  /** Peers exchange no digests of moving ranges, so this reads their keys, as catch-up does. */
  async #syncMovingRanges(): Promise<SyncOutcome> {
    const view = this.#deps.views.current();
    if (view === null) return 'failed';
    const { layout, self } = view;
    const tasks = this.#movingRanges.flatMap(({ from, end, old }) =>
      splitWrappingRange({ from, to: end }, layout.keyBits).map((range) => ({
        epoch: layout.epoch,
        isRebalancing: true,
        range,
        sources: old.filter((nodeId) => nodeId !== self).map((nodeId) => toTarget(layout, nodeId)),
        requiredReplies: majoritySize(old.length) - 1,
      })),
    );
    return await this.#syncRanges(tasks);
  }

  #retryPendingPeers(): void {
    this.#comparePendingPeers(this.#passId).catch((error: unknown) => {
      if (!(error instanceof DhtError)) throw error;
    });
  }

  /** Pulls the records that are newer on `peer`. The comparison is valid only within the current epoch. */
  async #compare(peer: NodeId): Promise<SyncOutcome> {
    const { views, store } = this.#deps;
    const view = views.current();
    if (view === null || views.layoutBarrier() !== null) return 'failed';
    const { layout, self } = view;
    const member = findMember(layout, peer);
    const ranges = findSharedRanges(layout, self, peer);
    if (member === undefined || ranges.length === 0) return 'done';
    const target = { nodeId: peer, advertise: member.advertise };
    const localDigests = await store.scanner.digests(ranges, null);
    if (!this.#isCurrent(layout.epoch)) return 'superseded';
    const reply = await this.#fetchDigests(target, layout.epoch, computeRootDigest(localDigests), null);
    if (reply === 'equal') return 'done';
    const pages = reply === null ? null : findDifferingDigests([localDigests], reply);
    if (pages === null) return this.#isCurrent(layout.epoch) ? 'failed' : 'superseded';
    const buckets: number[] = [];
    for (let offset = 0; offset < pages.length; offset += MAX_DIGEST_PAGES) {
      const pageBatch = pages.slice(offset, offset + MAX_DIGEST_PAGES);
      const remoteDigests = await this.#fetchDigests(target, layout.epoch, computeRootDigest(localDigests), pageBatch);
      const localPages = await Promise.all(pageBatch.map((page) => store.scanner.digests(ranges, page)));
      if (!this.#isCurrent(layout.epoch)) return 'superseded';
      const differingChildren =
        remoteDigests === null || remoteDigests === 'equal' ? null : findDifferingDigests(localPages, remoteDigests);
      if (differingChildren === null) return 'failed';
      for (const child of differingChildren)
        buckets.push(
          (pageBatch[Math.floor(child / BUCKETS_PER_PAGE)] ?? 0) * BUCKETS_PER_PAGE + (child % BUCKETS_PER_PAGE),
        );
    }
    const task = { epoch: layout.epoch, isRebalancing: false, sources: [target], requiredReplies: 1 };
    return this.#syncRanges(mapBucketsToRanges(buckets, ranges, layout.keyBits).map((range) => ({ ...task, range })));
  }

  async #fetchDigests(
    target: PeerTarget,
    epoch: Epoch,
    root: string,
    pages: readonly number[] | null,
  ): Promise<Buffer | 'equal' | null> {
    const { caller, views } = this.#deps;
    const outcome = await caller.call<'digests'>(
      target,
      { kind: 'digests', epoch, root, pages },
      this.#options.callTimeoutMs,
    );
    if (outcome.kind !== 'reply') return null;
    const { reply } = outcome;
    if (reply.kind === 'stale-epoch' && reply.layout !== null) await views.adopt(reply.layout);
    if (reply.kind !== 'digests-reply' || reply.epoch !== epoch) return null;
    return reply.isEqual ? 'equal' : reply.body;
  }

  async #syncRanges(tasks: readonly RangeSyncTask[]): Promise<SyncOutcome> {
    const queue = [...tasks];
    const outcomes: SyncOutcome[] = [];
    const worker = async (): Promise<void> => {
      for (let task = queue.shift(); task !== undefined; task = queue.shift()) {
        const outcome = (await new RangeSync(this.#deps, this.#options, task).run().catch(ignoreDhtError)) ?? 'partial';
        outcomes.push(outcome);
        if (outcome === 'failed' || outcome === 'superseded') return;
      }
    };
    await Promise.all(Array.from({ length: Math.min(this.#options.rangeConcurrency, queue.length) }, worker));
    return (['superseded', 'failed', 'partial'] as const).find((outcome) => outcomes.includes(outcome)) ?? 'done';
  }

  #isCurrent(epoch: Epoch): boolean {
    const { views } = this.#deps;
    return views.layoutBarrier() === null && views.current()?.layout.epoch === epoch;
  }
}
