/**
 * Releases pinned shards (C4). A pin ends once a ballot is chosen whose record does not reference the shard, and which
 * is at least what this node had promised when it last pinned the shard. No round that counted the shard can be chosen
 * after that. Safety depends neither on clocks nor on reaching every replica.
 *
 * Usually this node's own accepted ballot qualifies, and a batched query shows that a quorum has it. Otherwise the
 * sweeper settles the key with a write-back.
 *
 * A pinned record without a shard serves only a snapshot restore (C9), so its age alone decides.
 *
 * Cost: nothing while there are no pins. Source: erasure-coding.md#c4.
 */
import type { ClusterView, ViewSource } from '../../cluster/ring/cluster-view.ts';
import { findMember, findReplicasOf, toTarget, type ReplicaSets } from '../../cluster/ring/placement.ts';
import { compareBallots, equalBallots, maxBallot, ZERO_BALLOT, type Ballot } from '../../common/domain/ballot.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { isLostRecord } from '../../common/domain/lost-record.ts';
import { isReservedName } from '../../common/domain/reserved-name.ts';
import { holdsVersionWithId, PART_PREFIX, VERSION_PREFIX } from '../../common/domain/restore.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { SpaceLevel } from '../../common/domain/space-level.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import type { LocalStore } from '../../storage/local-store.ts';
import type { RegisterStore, RegisterSummary, ShardPin } from '../../storage/register-store.ts';
import { JointQuorum } from '../register/joint-quorum.ts';
import { isNoOpVersion } from '../register/proposal.ts';
import { getBodyId } from '../register/read-decision.ts';
import type { AcceptedBallots } from './accepted-ballots.ts';
import type { Coordinator } from './coordinator.ts';

export interface ShardSweeperDeps {
  readonly store: RegisterStore &
    Pick<LocalStore, 'loadPinnedRecord'> & { spaceView(): { readonly level: SpaceLevel } };
  readonly coordinator: Pick<Coordinator, 'settle'> & { readonly acceptedBallots: Pick<AcceptedBallots, 'query'> };
  readonly views: ViewSource;
  readonly sleeper: Sleeper;
  readonly rules: Rules;
  /** Whether a restore from snapshots is unfinished. */
  readonly isRestoring: () => boolean;
}

export interface ShardSweeperOptions {
  /** The delay between passes. */
  readonly intervalMs: number;
  /** The age at which a pin is checked. Until then, its round is probably still in flight. */
  readonly ageMinMs: number;
  /** How long a replaced shard is kept for readers and snapshots, unless disk space or pins run short. */
  readonly retentionMs: number;
  /** The delay before a key is checked again doubles up to this value. */
  readonly retryMaxMs: number;
}

/** The due pins of one key, and the state of its register at a time when all of them existed. */
interface Candidate {
  readonly key: ObjectKey;
  readonly name: string;
  readonly pins: readonly ShardPin[];
  readonly view: ClusterView;
  readonly sets: ReplicaSets;
  readonly summary: RegisterSummary | null;
  /** The lowest ballot that can release the pins. */
  readonly minBallot: Ballot;
}

interface Retry {
  readonly since: MonotonicMs;
  readonly delayMs: number;
}

/** Keys whose ballots are queried together. */
const BATCH_KEYS = 256;
/** Yields to client requests, and limits the sweeper to 25,600 keys per second. */
const BATCH_DELAY_MS = 10;
const WRITE_BACK_CONCURRENCY = 8;

export class ShardSweeper {
  readonly #deps: ShardSweeperDeps;
  readonly #options: ShardSweeperOptions;
  /** The keys that a check has failed to release. */
  readonly #retries = new Map<ObjectKey, Retry>();
  /** The keys that wait for a write-back, oldest first. It runs outside the passes, so that it cannot delay them. */
  readonly #queue = new Map<ObjectKey, Candidate>();
  readonly #settling = new Set<ObjectKey>();
  /** The pins of deleted version rows that a restore may need. */
  readonly #restorableRows = new WeakSet<ShardPin>();
  #isRunning = false;

  constructor(deps: ShardSweeperDeps, options: ShardSweeperOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Sweeps whenever there are pins, until the sleeper stops. */
  start(): void {
    const { store } = this.#deps;
    store.setPinListener(() => void this.#run());
    if (store.totals().pinnedShards > 0) void this.#run();
  }

  async #run(): Promise<void> {
    if (this.#isRunning) return;
    const { store, sleeper } = this.#deps;
    this.#isRunning = true;
    do {
      await sleeper.wait(this.#options.intervalMs);
      await this.#sweep();
    } while (!sleeper.isStopped && store.totals().pinnedShards > 0);
    this.#isRunning = false;
  }

  /** Returns null while a chosen value may still be rolled back, or this node may have lost promises (R16). */
  #getUsableView(): ClusterView | null {
    const { views, isRestoring, sleeper } = this.#deps;
    const view = views.current();
    if (view === null || sleeper.isStopped || isRestoring() || views.layoutBarrier() !== null) return null;
    // A forced recovery may have left the last shards on a node that is no longer a member.
    return findMember(view.layout, view.self) === undefined ? null : view;
  }

  async #sweep(): Promise<void> {
    const { store, sleeper } = this.#deps;
    for (const key of this.#retries.keys()) if (store.getPinnedName(key) === null) this.#retries.delete(key);
    const { copies = [], shards = [] } = Object.groupBy(this.#listDuePins(), ({ shard }) =>
      shard ? 'shards' : 'copies',
    );
    await this.#sweepCopies(copies);
    const due = [...Map.groupBy(shards, ({ key }) => key)];
    for (let start = 0; start < due.length; start += BATCH_KEYS) {
      if (start > 0) await sleeper.wait(BATCH_DELAY_MS);
      const view = this.#getUsableView();
      if (view === null) return;
      const candidates = due.slice(start, start + BATCH_KEYS).flatMap(([key, pins]) => this.#inspect(view, key, pins));
      await Promise.all(candidates.map((candidate) => this.#check(candidate)));
    }
  }

  async #sweepCopies(pins: readonly ShardPin[]): Promise<void> {
    const { store, sleeper } = this.#deps;
    for (const [i, pin] of pins.entries()) {
      if (i % BATCH_KEYS === BATCH_KEYS - 1) await sleeper.wait(BATCH_DELAY_MS);
      const isYoung = elapsedMs(pin.pinnedAt, sleeper.clock.monotonicNow()) < this.#getRetentionMs();
      // The pins were listed while they ran short, and no longer do.
      if (isYoung && this.#isRetained(pin)) continue;
      if (isYoung && (await this.#isRestorableRow(pin))) this.#restorableRows.add(pin);
      else if (this.#getUsableView() === null) return;
      else if (this.#isCurrent(pin)) store.releasePin(pin.key, pin.bodyId, 'delete').catch(() => undefined);
    }
  }

  /** A version with an ID is only ever deleted explicitly, which no restore undoes. Its space returns at once. */
  async #isRestorableRow({ key, ballot }: ShardPin): Promise<boolean> {
    const pinned = await this.#deps.store.loadPinnedRecord(key, ballot, 'inclusive').catch(() => null);
    return !(pinned?.record && holdsVersionWithId(pinned.record));
  }

  *#listDuePins(): Iterable<ShardPin> {
    const { store, sleeper } = this.#deps;
    const now = sleeper.clock.monotonicNow();
    const retentionMs = this.#getRetentionMs();
    for (const pin of store.listPins()) {
      const ageMs = elapsedMs(pin.pinnedAt, now);
      if (ageMs < this.#options.ageMinMs) return;
      if (ageMs < retentionMs && this.#isRetained(pin)) continue;
      const retry = this.#retries.get(pin.key);
      const isWaiting = retry !== undefined && elapsedMs(retry.since, now) < retry.delayMs;
      if (!isWaiting && !this.#queue.has(pin.key) && !this.#settling.has(pin.key)) yield pin;
    }
  }

  #isRetained(pin: ShardPin): boolean {
    // Every pass visits all pins, and an index lookup for each would block the event loop for tens of milliseconds.
    if (pin.wasAccepted && !isReservedName(pin.name)) return true;
    const summary = this.#deps.store.getSummary(pin.key);
    // The collector has already waited for readers and snapshots, and a restore does not undo the deletion of a part.
    if (summary?.kind === 'tombstone' && pin.name.startsWith(PART_PREFIX)) return false;
    if (summary?.kind === 'tombstone' && !pin.shard && pin.name.startsWith(VERSION_PREFIX))
      return this.#restorableRows.has(pin);
    return pin.wasAccepted || this.#isOverwritten(pin, summary);
  }

  #getRetentionMs(): number {
    const { store } = this.#deps;
    const isUrgent = store.spaceView().level !== 'ample' || 2 * store.totals().pinnedShards >= store.pinsMax;
    return isUrgent ? 0 : this.#options.retentionMs;
  }

  /** Whether a later write exists. The shard may then be of a write whose ACCEPT this node has missed (C9). */
  #isOverwritten({ wasAccepted, ballot }: ShardPin, value: { readonly version: Ballot } | null | undefined): boolean {
    if (wasAccepted || !value || !this.#deps.rules.retainMissedShard) return false;
    return compareBallots(value.version, ballot) > 0 && !isNoOpVersion(value.version);
  }

  #inspect(view: ClusterView, key: ObjectKey, pins: readonly ShardPin[]): Candidate[] {
    const { store, rules } = this.#deps;
    const name = store.getPinnedName(key);
    if (name === null) return [];
    const sets = findReplicasOf(view.layout, key);
    const summary = store.getSummary(key);
    const promised = maxBallot(summary?.promised ?? ZERO_BALLOT, store.recoveredPromiseCeiling);
    return [{ key, name, pins, view, sets, summary, minBallot: rules.sweepPromise ? promised : ZERO_BALLOT }];
  }

  async #check(candidate: Candidate): Promise<void> {
    const { key, view, sets } = candidate;
    // The shards of a previous replica no longer count, but may complete a lost body. The body sweeper decides (C8).
    if (!sets.all.includes(view.self)) {
      if (view.layout.phase === 'stable') this.#release(candidate, candidate.pins, 'retain');
      return;
    }
    if (new JointQuorum(sets).isImpossible(view.unreachable)) return;
    if (await this.#isDamaged(candidate)) return this.#backOff(key);
    if (await this.#isAcceptedBallotChosen(candidate)) return this.#release(candidate, candidate.pins);
    // The replicas take turns, because the write-back of one serves them all.
    const turn = sets.all.indexOf(view.self);
    if (turn > 0 && !this.#retries.has(key)) return this.#retryAfter(key, turn * this.#options.intervalMs);
    this.#queue.set(key, candidate);
    if (this.#settling.size < WRITE_BACK_CONCURRENCY) void this.#drainQueue();
  }

  /** The placeholder of a damaged record may not know which body the record references. */
  async #isDamaged({ key, summary }: Candidate): Promise<boolean> {
    if (summary?.kind !== 'object') return false;
    const loaded = await this.#deps.store.load(key, summary).catch(() => null);
    return loaded === null || isLostRecord(loaded.record);
  }

  /** This node's accepted record references none of its pinned shards, so the ballot alone decides. */
  async #isAcceptedBallotChosen({
    key,
    view: { layout, unreachable },
    sets,
    summary,
    minBallot,
  }: Candidate): Promise<boolean> {
    const { coordinator, rules } = this.#deps;
    if (summary === null || summary.kind === 'none' || compareBallots(summary.accepted, minBallot) < 0) return false;
    if (!rules.sweepChosen) return true;
    const quorum = new JointQuorum(sets);
    const replicas = sets.all.filter((nodeId) => !unreachable.has(nodeId));
    let pendingCount = replicas.length;
    return await new Promise((resolve) => {
      for (const nodeId of replicas) {
        const target = toTarget(layout, nodeId);
        coordinator.acceptedBallots.query(target, layout.epoch, key, (accepted) => {
          if (accepted !== null && equalBallots(accepted, summary.accepted)) quorum.recordVote(nodeId);
          if (--pendingCount === 0 || quorum.isReached) resolve(quorum.isReached);
        });
      }
    });
  }

  async #drainQueue(): Promise<void> {
    for (const [key, candidate] of this.#queue) {
      this.#queue.delete(key);
      this.#settling.add(key);
      await this.#settle(candidate);
      this.#settling.delete(key);
    }
  }

  async #settle(candidate: Candidate): Promise<void> {
    const { coordinator, rules } = this.#deps;
    const { key, name, pins, view, minBallot } = candidate;
    if (this.#getUsableView()?.layout.epoch !== view.layout.epoch || !pins.some((pin) => this.#isCurrent(pin))) return;
    const settled = await coordinator.settle(name, minBallot, rules.sweepTombstone);
    const record = settled?.chosen?.record;
    // A retry does not exceed a ballot that is far ahead of this node's clock, unless a quorum has promised it.
    const isTooLow = compareBallots(settled?.chosen?.ballot ?? minBallot, minBallot) < 0;
    if (settled === null || isTooLow || isLostRecord(record)) return this.#backOff(key);
    const now = this.#deps.sleeper.clock.monotonicNow();
    const retentionMs = this.#getRetentionMs();
    const isRetained = (pin: ShardPin): boolean =>
      elapsedMs(pin.pinnedAt, now) < retentionMs && this.#isOverwritten(pin, record);
    this.#release(
      candidate,
      pins.filter((pin) => pin.bodyId !== getBodyId(record) && !isRetained(pin)),
    );
  }

  /** A shard that a later round has pinned again needs a higher ballot. */
  #isCurrent(pin: ShardPin): boolean {
    const current = this.#deps.store.getPin(pin.bodyId);
    return this.#deps.rules.sweepPromise ? current === pin : current !== null;
  }

  #release({ key, view, pins: duePins }: Candidate, pins: readonly ShardPin[], release?: 'retain'): void {
    if (this.#getUsableView()?.layout.epoch !== view.layout.epoch) return;
    for (const { bodyId, wasAccepted } of pins.filter((pin) => this.#isCurrent(pin))) {
      // The coordinator of a shard that was never accepted may still propose it again.
      const released = this.#deps.store.releasePin(key, bodyId, release ?? (wasAccepted ? 'delete' : 'unpin'));
      // The store reports a disk failure itself, and any other rejection leaves the pin for the next pass.
      released.catch(() => undefined);
    }
    // This node has yet to accept the chosen record.
    if (pins.length < duePins.length) this.#backOff(key);
    else this.#retries.delete(key);
  }

  #backOff(key: ObjectKey): void {
    const { intervalMs, retryMaxMs } = this.#options;
    this.#retryAfter(key, Math.min(2 * (this.#retries.get(key)?.delayMs ?? intervalMs), retryMaxMs));
  }

  #retryAfter(key: ObjectKey, delayMs: number): void {
    this.#retries.set(key, { since: this.#deps.sleeper.clock.monotonicNow(), delayMs });
  }
}
