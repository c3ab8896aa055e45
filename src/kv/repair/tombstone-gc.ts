/**
 * Tombstone GC: scans this node's tombstones page by page and purges those that are old enough and identical on all
 * replicas. If the replicas differ, a write-back (a Paxos round that re-proposes the current value) reconciles them for
 * a later pass. If a replica does not reply, the tombstone is skipped.
 *
 * The first replica of a token range normally does the work. Each later replica waits an additional `staggerMs`, so it
 * takes over only if the first replica's purge requests (wire name `erase`) were lost.
 *
 * The minimum age exists only so that a client retry can find its earlier result (R9). The age is measured with the
 * confirmed time, and an error in it causes an unknown outcome, never data loss. However, a retry whose
 * `Idempotency-Key` has no timestamp is applied as a new write after the purge.
 *
 * Purging a tombstone whose ballot is far ahead would raise the watermark to that time, and make every retry in its
 * range ambiguous. It is first written back in a later epoch, where a ballot with the right time outranks it.
 *
 * A round that writes nothing, such as the delete of a missing key, leaves a register that holds only a promise. Each
 * replica purges its own after the same time, and the watermark then keeps the promise.
 *
 * Source: protocol R13, protocol#time.
 */
import { getBallotWallMs, isFarAhead, ZERO_BALLOT, type Ballot } from '../../common/domain/registers/ballot.ts';
import { DhtError, ignoreDhtError } from '../../common/domain/errors/error-catalog.ts';
import type { Epoch } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { TokenRange } from '../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import { getReply, type PeerCaller } from '../../rpc/peer/peer-caller.ts';
import { getDeletedMs, PurgeTally } from '../register/tombstone-purge.ts';
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { getAllReplicaSets, toTarget, type ReplicaSets } from '../../cluster/ring/placement.ts';
import type { KeyBallot, TombstoneEntry, Store } from '../../storage/io/store.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import { NO_CONFIRMED_TIME, type ClusterTime } from '../../common/ports/cluster-time.ts';
import type { Standby } from '../../common/ports/standby.ts';
import { getScanPauseMs } from './scan-pacing.ts';
import { splitWrappingRange } from './split-wrapping-range.ts';

export interface TombstoneGcDeps {
  readonly caller: PeerCaller;
  readonly store: Pick<Store, 'registers' | 'scanner' | 'totals'>;
  readonly views: ViewSource;
  readonly rules: Rules;
  readonly sleeper: Sleeper;
  readonly clusterTime: ClusterTime;
  readonly standby?: Standby | undefined;
  readonly writeBack: (name: string, above: Ballot) => Promise<boolean>;
  /** A snapshot restore infers deletions from the watermarks, so they must not rise until it is complete. */
  readonly isRestoring: () => boolean;
}

export interface TombstoneGcOptions {
  /** Minimum time since the delete. During this time, a retried delete or earlier write can still find its result. */
  readonly ageMs: number;
  /**
   * Minimum time since the tombstone's last Paxos accept. Must exceed the duration of any operation; otherwise a write
   * that is still in flight during the purge would end with an unknown outcome.
   */
  readonly minSinceAcceptMs: number;
  /** Additional delay for each position in the replica set, so that the first replica normally purges. */
  readonly staggerMs: number;
  readonly passDurationMs: number;
  /** Delay between the batches of a pass. Higher values use less CPU but scan more slowly. */
  readonly stepMs: number;
  readonly scanBatchSize: number;
  /** Maximum write-backs per pass. */
  readonly maxWriteBacksPerPass: number;
  readonly callTimeoutMs: number;
}

export class TombstoneGc {
  readonly #deps: TombstoneGcDeps;
  readonly #options: TombstoneGcOptions;
  #writeBacksLeft = 0;
  #blockedEpoch: { readonly epoch: Epoch; readonly at: number } | null = null;

  constructor(deps: TombstoneGcDeps, options: TombstoneGcOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** An epoch that has to end before some tombstone can be purged. Changes at most once per `ageMs`. */
  get blockedEpoch(): Epoch | null {
    return this.#blockedEpoch?.epoch ?? null;
  }

  /** Runs in the background until the node shuts down. */
  start(): void {
    this.#run().catch((error: unknown) => {
      // A store failure terminates the node, so there is nothing more to do here.
      if (!(error instanceof DhtError)) throw error;
    });
  }

  async #run(): Promise<void> {
    const { sleeper, store } = this.#deps;
    let completedAt = -Infinity;
    for (;;) {
      await sleeper.wait(this.#options.passDurationMs);
      await this.#deps.standby?.waitUntilAwake();
      if (sleeper.isStopped) return;
      const { registers, tombstones, emptyRegisters } = store.totals();
      const candidates = tombstones + emptyRegisters;
      const isDue = sleeper.clock.monotonicNow() - completedAt >= getScanPauseMs(registers - candidates);
      if (candidates === 0 || !isDue || this.#deps.isRestoring()) continue;
      if (await this.#runPass()) completedAt = sleeper.clock.monotonicNow();
    }
  }

  /** Resolves to false if the pass was interrupted or has used up its write-backs. */
  async #runPass(): Promise<boolean> {
    const view = this.#deps.views.current();
    if (view?.layout.phase !== 'stable') return false;
    const { layout, self } = view;
    this.#writeBacksLeft = this.#options.maxWriteBacksPerPass;
    for (const sets of getAllReplicaSets(layout)) {
      const replicaIndex = sets.old.indexOf(self);
      // A purge requires every replica to be reachable. In a stable layout, `sets.old` is the current replica set.
      if (replicaIndex < 0 || this.#hasUnreachableReplica(sets)) continue;
      for (const range of splitWrappingRange({ from: sets.from, to: sets.end }, layout.keyBits)) {
        // An unreadable range is left to the next pass.
        if ((await this.#scanRange(layout, sets, range, replicaIndex).catch(ignoreDhtError)) === false) return false;
      }
    }
    return this.#writeBacksLeft > 0;
  }

  #hasUnreachableReplica({ old }: ReplicaSets): boolean {
    const unreachable = this.#deps.views.current()?.unreachable;
    return old.some((id) => unreachable?.has(id) !== false);
  }

  /** Resolves to false if the layout changed or the node is shutting down. */
  async #scanRange(layout: Layout, sets: ReplicaSets, range: TokenRange, replicaIndex: number): Promise<boolean> {
    const { store, sleeper } = this.#deps;
    let page = await store.scanner.scanTombstones(range, null, this.#options.scanBatchSize);
    for (;;) {
      if (!this.#isLayoutCurrent(layout)) return false;
      const dueEntries = page.entries.filter((entry) => this.#isDue(entry, replicaIndex));
      if (dueEntries.length > 0) await this.#purgeBatch(layout, sets, dueEntries);
      await this.#purgePromises(layout, sets, page.promises);
      await this.#redate(layout, page.entries, replicaIndex);
      if (!this.#isLayoutCurrent(layout)) return false;
      if (page.next === null) return true;
      await sleeper.wait(this.#options.stepMs);
      await this.#deps.standby?.waitUntilAwake();
      if (sleeper.isStopped || !this.#isLayoutCurrent(layout)) return false;
      page = await store.scanner.scanTombstones(range, page.next, this.#options.scanBatchSize);
    }
  }

  #isLayoutCurrent(layout: Layout): boolean {
    const { views } = this.#deps;
    return views.layoutBarrier() === null && views.current()?.layout.epoch === layout.epoch;
  }

  async #redate({ epoch }: Layout, entries: readonly TombstoneEntry[], replicaIndex: number): Promise<void> {
    const { clusterTime, sleeper } = this.#deps;
    if (clusterTime.getConfirmed() === NO_CONFIRMED_TIME) return;
    const [nowMs, at] = [clusterTime.getTimestamp(), sleeper.clock.monotonicNow()];
    for (const { key, accepted } of entries.filter((entry) => isFarAhead(entry.accepted, nowMs))) {
      if (accepted.epoch === epoch) {
        if (at - (this.#blockedEpoch?.at ?? -Infinity) >= this.#options.ageMs) this.#blockedEpoch = { epoch, at };
      } else if (replicaIndex === 0 && this.#writeBacksLeft > 0 && !sleeper.isStopped) {
        this.#writeBacksLeft--;
        await this.#reconcile({ key, accepted: ZERO_BALLOT });
      }
    }
  }

  #isDue({ version, accepted }: TombstoneEntry, replicaIndex: number): boolean {
    const { ageMs, minSinceAcceptMs, staggerMs } = this.#options;
    const now = this.#deps.clusterTime.getConfirmed();
    return (
      now - getDeletedMs(version, accepted, now) >= ageMs + replicaIndex * staggerMs &&
      now - getBallotWallMs(accepted) >= minSinceAcceptMs
    );
  }

  async #purgeBatch(layout: Layout, sets: ReplicaSets, dueEntries: readonly TombstoneEntry[]): Promise<void> {
    const { caller } = this.#deps;
    const { callTimeoutMs } = this.#options;
    const { epoch } = layout;
    const entries = dueEntries.map(({ key, accepted }) => ({ key, ballot: accepted }));
    const tallies = await this.#compare(layout, sets, entries);
    const purgeable = entries.filter((_, i) => tallies[i]?.decision === 'purge');
    if (purgeable.length > 0) {
      await Promise.all(
        sets.old.map((nodeId) =>
          caller.call<'erase'>(toTarget(layout, nodeId), { kind: 'erase', epoch, entries: purgeable }, callTimeoutMs),
        ),
      );
    }
    for (const [i, entry] of dueEntries.entries()) {
      if (tallies[i]?.decision !== 'reconcile') continue;
      if (this.#writeBacksLeft === 0 || this.#deps.sleeper.isStopped) return;
      this.#writeBacksLeft--;
      await this.#reconcile(entry);
    }
  }

  /** If another replica has a value, a watermark above it would make this one report it as deleted (R15). */
  async #purgePromises(layout: Layout, sets: ReplicaSets, promises: readonly KeyBallot[]): Promise<void> {
    const { store, clusterTime } = this.#deps;
    const { ageMs, minSinceAcceptMs } = this.#options;
    const latestMs = clusterTime.getConfirmed() - Math.max(ageMs, minSinceAcceptMs);
    const due = promises.filter(({ ballot }) => getBallotWallMs(ballot) <= latestMs);
    if (due.length === 0) return;
    // Only an empty register is equal to the zero ballot.
    const queries = due.map(({ key }) => ({ key, ballot: ZERO_BALLOT }));
    const tallies = await this.#compare(layout, sets, queries);
    const emptyEverywhere = due.filter((_, i) => tallies[i]?.decision === 'purge');
    const keys = emptyEverywhere.map(({ key }) => key);
    await store.registers.hold(keys, async () => {
      if (!this.#isLayoutCurrent(layout) || this.#deps.sleeper.isStopped) return;
      // The store reports a disk failure itself, and the next pass repeats anything else that failed.
      await store.registers.purgeTombstones(emptyEverywhere).catch(() => undefined);
    });
  }

  /** Asks every replica about the entries, and returns one tally for each. */
  async #compare(layout: Layout, sets: ReplicaSets, entries: readonly KeyBallot[]): Promise<PurgeTally[]> {
    const { caller, rules } = this.#deps;
    const { callTimeoutMs } = this.#options;
    const { epoch } = layout;
    const tallies = entries.map(() => new PurgeTally(sets, rules));
    await Promise.all(
      sets.old.map(async (nodeId) => {
        const outcome = await caller.call<'tombstones'>(
          toTarget(layout, nodeId),
          { kind: 'tombstones', epoch, entries },
          callTimeoutMs,
        );
        const reply = getReply(outcome, 'tombstones-reply');
        const matches = reply?.epoch === epoch ? reply.isEqual : [];
        for (const [i, tally] of tallies.entries()) {
          const isEqual = matches[i];
          if (isEqual === undefined) tally.fail(nodeId);
          else tally.add(nodeId, isEqual ? 'equal' : 'differs');
        }
      }),
    );
    return tallies;
  }

  async #reconcile({ key, accepted }: Pick<TombstoneEntry, 'key' | 'accepted'>): Promise<void> {
    const { store, writeBack } = this.#deps;
    const summary = await store.registers.readSummary(key);
    // Leave an unreadable record to corruption repair.
    const loaded = summary === null ? null : await store.registers.load(key, summary).catch(() => null);
    if (loaded !== null) await writeBack(loaded.name, accepted);
  }
}
