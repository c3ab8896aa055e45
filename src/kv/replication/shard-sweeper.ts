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
 * Cost: nothing while there are no pins. Source: erasure-coding/writes.md#c4.
 */
import type { ClusterView, ViewSource } from '../../cluster/ring/cluster-view.ts';
import { findMember, findReplicasOf, toTarget, type ReplicaSets } from '../../cluster/ring/placement.ts';
import {
  compareBallots,
  equalBallots,
  maxBallot,
  ZERO_BALLOT,
  type Ballot,
} from '../../common/domain/registers/ballot.ts';
import { isShortOfSpace } from '../../common/domain/drives/space-level.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import { isLostRecord } from '../../common/domain/registers/lost-record.ts';
import { holdsVersionWithId, PART_PREFIX, VERSION_PREFIX } from '../../common/domain/cluster/restore.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Rules } from '../../common/domain/rules.ts';
import type { SpaceLevel } from '../../common/domain/drives/space-level.ts';
import { RetryQueue } from '../../common/pacing/retry-queue.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { RegisterSummary, ShardPin, Store } from '../../storage/io/store.ts';
import { tryHold } from '../bodies/repair/try-hold.ts';
import { JointQuorum } from '../register/joint-quorum.ts';
import { isNoOpVersion } from '../register/proposal.ts';
import { getBodyId } from '../register/read-decision.ts';
import type { AcceptedBallots } from './accepted-ballots.ts';
import type { Coordinator } from './coordinator.ts';

export interface ShardSweeperDeps {
  readonly store: Pick<Store, 'registers' | 'pins' | 'totals'> & {
    readonly space: { view(): { readonly level: SpaceLevel } };
    readonly backup?: { readonly isRunning: boolean; readonly minPinAgeMs: number };
  };
  readonly coordinator: Pick<Coordinator, 'settle'> & { readonly acceptedBallots: Pick<AcceptedBallots, 'query'> };
  readonly views: ViewSource;
  readonly scope: TaskScope;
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

/** Keys whose ballots are queried together. */
const BATCH_KEYS = 256;
/** Yields to client requests, and limits the sweeper to 25,600 keys per second. */
const BATCH_DELAY_MS = 10;
const WRITE_BACK_CONCURRENCY = 8;

export class ShardSweeper {
  readonly #deps: ShardSweeperDeps;
  readonly #options: ShardSweeperOptions;
  /** The keys that a pass has failed to release. Their write-backs run outside the passes, so as not to delay them. */
  readonly #queue: RetryQueue<ObjectKey>;
  /** The shards that were due in the latest pass. */
  #dueShards = new Map<ObjectKey, ShardPin[]>();
  /** The pins of deleted version rows that a restore may need. */
  readonly #restorableRows = new WeakSet<ShardPin>();
  #isRunning = false;

  constructor(deps: ShardSweeperDeps, options: ShardSweeperOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#queue = new RetryQueue(
      {
        scope: deps.scope,
        attempt: async (key) => (await tryHold(deps.store.registers, key, () => this.#retry(key))) ?? false,
      },
      {
        pendingMax: deps.store.pins.pinsMax,
        workersMax: WRITE_BACK_CONCURRENCY,
        delayMinMs: 2 * options.intervalMs,
        delayMaxMs: options.retryMaxMs,
      },
    );
  }

  /** Sweeps whenever there are pins, until the scope stops. */
  start(): void {
    const { store } = this.#deps;
    store.pins.setPinListener(() => void this.#run());
    if (store.totals().pinnedShards > 0) void this.#run();
  }

  async #run(): Promise<void> {
    if (this.#isRunning) return;
    const { store, scope } = this.#deps;
    this.#isRunning = true;
    do {
      await scope.wait(this.#options.intervalMs);
      await this.#sweep();
    } while (!scope.isStopped && store.totals().pinnedShards > 0);
    this.#dueShards.clear();
    this.#isRunning = false;
  }

  /** Returns null while a chosen value may still be rolled back, or this node may have lost promises (R16). */
  #getUsableView(): ClusterView | null {
    const { views, isRestoring, scope } = this.#deps;
    const view = views.current();
    if (view === null || scope.isStopped || isRestoring() || views.layoutBarrier() !== null) return null;
    // A forced recovery may have left the last shards on a node that is no longer a member.
    return findMember(view.layout, view.self) === undefined ? null : view;
  }

  async #sweep(): Promise<void> {
    const { store, scope } = this.#deps;
    const { copies = [], shards = [] } = Object.groupBy(await this.#listDuePins(), ({ shard }) =>
      shard ? 'shards' : 'copies',
    );
    await this.#sweepCopies(copies);
    this.#dueShards = Map.groupBy(shards, ({ key }) => key);
    const due = [...this.#dueShards].filter(([key]) => !this.#queue.has(key));
    for (let start = 0; start < due.length; start += BATCH_KEYS) {
      if (start > 0) await scope.wait(BATCH_DELAY_MS);
      if (this.#getUsableView() === null) return;
      const batch = due.slice(start, start + BATCH_KEYS);
      await Promise.all(
        batch.map(([key, pins]) => tryHold(store.registers, key, () => this.#releaseOrQueue(key, pins))),
      );
    }
  }

  async #releaseOrQueue(key: ObjectKey, pins: readonly ShardPin[]): Promise<void> {
    const candidate = this.#inspect(key, pins);
    if (candidate === null) return;
    const { view, sets } = candidate;
    if ((await this.#check(candidate)) === 'done') return;
    // The replicas take turns, because the write-back of one serves them all.
    this.#queue.add(key, undefined, sets.all.indexOf(view.self) * this.#options.intervalMs);
  }

  /** Resolves to false if the key must back off. Any pin that remains otherwise is left to the next pass. */
  async #retry(key: ObjectKey): Promise<boolean> {
    const pins = this.#dueShards.get(key)?.filter((pin) => this.#isCurrent(pin)) ?? [];
    const candidate = pins.length === 0 ? null : this.#inspect(key, pins);
    if (candidate === null) return true;
    const result = await this.#check(candidate);
    return result === 'unsettled' ? await this.#settle(candidate) : result === 'done';
  }

  async #sweepCopies(pins: readonly ShardPin[]): Promise<void> {
    const { store, scope } = this.#deps;
    for (const [i, pin] of pins.entries()) {
      if (i % BATCH_KEYS === BATCH_KEYS - 1) await scope.wait(BATCH_DELAY_MS);
      if (this.#getUsableView() === null) return;
      await tryHold(store.registers, pin.key, () => this.#sweepCopy(pin));
    }
  }

  async #sweepCopy(pin: ShardPin): Promise<void> {
    const { store, scope } = this.#deps;
    const isYoung = elapsedMs(pin.pinnedAt, scope.clock.monotonicNow()) < this.#getRetentionMs();
    // The pins were listed while they ran short, and no longer do.
    if (isYoung && this.#isRetained(pin)) return;
    if (isYoung && (await this.#isRestorableRow(pin))) this.#restorableRows.add(pin);
    else if (this.#getUsableView() !== null && this.#isCurrent(pin))
      store.pins.releasePin(pin.key, pin.bodyId, 'delete').catch(() => undefined);
  }

  /** A version with an ID is only ever deleted explicitly, which no restore undoes. Its space returns at once. */
  async #isRestorableRow({ key, ballot }: ShardPin): Promise<boolean> {
    const pinned = await this.#deps.store.pins.loadPinnedRecord(key, ballot, 'inclusive').catch(() => null);
    return !(pinned?.record && holdsVersionWithId(pinned.record));
  }

  async #listDuePins(): Promise<readonly ShardPin[]> {
    const { store, scope } = this.#deps;
    const now = scope.clock.monotonicNow();
    const retentionMs = this.#getRetentionMs();
    const due: ShardPin[] = [];
    const undecided: ShardPin[] = [];
    for (const pin of store.pins.listPins()) {
      const ageMs = elapsedMs(pin.pinnedAt, now);
      if (ageMs < this.#options.ageMinMs) break;
      if (ageMs >= retentionMs) due.push(pin);
      else if (!this.#isRetainedInAnyState(pin)) undecided.push(pin);
    }
    for (let start = 0; start < undecided.length && !scope.isStopped; start += BATCH_KEYS) {
      if (start > 0) await scope.wait(0);
      const batch = undecided.slice(start, start + BATCH_KEYS);
      const retained = await Promise.all(
        batch.map((pin) => tryHold(store.registers, pin.key, () => this.#isRetained(pin))),
      );
      due.push(...batch.filter((_, i) => retained[i] === false));
    }
    return due;
  }

  /** Every pass visits all pins, and an index lookup for each could be a disk read. */
  #isRetainedInAnyState(pin: ShardPin): boolean {
    if (!pin.wasAccepted || pin.name.startsWith(PART_PREFIX)) return false;
    return Boolean(pin.shard) || !pin.name.startsWith(VERSION_PREFIX) || this.#restorableRows.has(pin);
  }

  /** The key must be held. */
  #isRetained(pin: ShardPin): boolean {
    const summary = this.#deps.store.registers.getSummary(pin.key);
    // The collector has already waited for readers and snapshots, and a restore does not undo the deletion of a part.
    if (summary?.kind === 'tombstone' && pin.name.startsWith(PART_PREFIX)) return false;
    if (summary?.kind === 'tombstone' && !pin.shard && pin.name.startsWith(VERSION_PREFIX))
      return this.#restorableRows.has(pin);
    return pin.wasAccepted || this.#isOverwritten(pin, summary);
  }

  #getRetentionMs(): number {
    const { store } = this.#deps;
    // During a backup, a release frees no space.
    const lacksSpace = isShortOfSpace(store.space.view()) && store.backup?.isRunning !== true;
    const isUrgent = lacksSpace || 2 * store.totals().pinnedShards >= store.pins.pinsMax;
    return Math.min(isUrgent ? (store.backup?.minPinAgeMs ?? 0) : Infinity, this.#options.retentionMs);
  }

  /** Whether a later write exists. The shard may then be of a write whose ACCEPT this node has missed (C9). */
  #isOverwritten({ wasAccepted, ballot }: ShardPin, value: { readonly version: Ballot } | null | undefined): boolean {
    if (wasAccepted || !value || !this.#deps.rules.retainMissedShard) return false;
    return compareBallots(value.version, ballot) > 0 && !isNoOpVersion(value.version);
  }

  /** The key must stay held until the release, so that no load separates that from its checks. */
  #inspect(key: ObjectKey, pins: readonly ShardPin[]): Candidate | null {
    const { store, rules } = this.#deps;
    const name = store.pins.getPinnedName(key);
    const view = this.#getUsableView();
    if (name === null || view === null) return null;
    const sets = findReplicasOf(view.layout, key);
    const summary = store.registers.getSummary(key);
    const promised = maxBallot(summary?.promised ?? ZERO_BALLOT, store.registers.recoveredPromiseCeiling);
    return { key, name, pins, view, sets, summary, minBallot: rules.sweepPromise ? promised : ZERO_BALLOT };
  }

  /** Releases the pins if that needs no write-back. */
  async #check(candidate: Candidate): Promise<'done' | 'damaged' | 'unsettled'> {
    const { view, sets } = candidate;
    // The shards of a previous replica no longer count, but may complete a lost body. The body sweeper decides (C8).
    if (!sets.all.includes(view.self)) {
      if (view.layout.phase === 'stable' || this.#deps.rules.sweepUnsettled)
        this.#release(candidate, candidate.pins, 'retain');
      return 'done';
    }
    if (new JointQuorum(sets).isImpossible(view.unreachable)) return 'done';
    if (await this.#isDamaged(candidate)) return 'damaged';
    if (!(await this.#isAcceptedBallotChosen(candidate))) return 'unsettled';
    this.#release(candidate, candidate.pins);
    return 'done';
  }

  /** The placeholder of a damaged record may not know which body the record references. */
  async #isDamaged({ key, summary }: Candidate): Promise<boolean> {
    if (summary?.kind !== 'object') return false;
    const loaded = await this.#deps.store.registers.load(key, summary).catch(() => null);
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

  async #settle(candidate: Candidate): Promise<boolean> {
    const { coordinator, rules } = this.#deps;
    const { name, pins, view, minBallot } = candidate;
    if (this.#getUsableView()?.layout.epoch !== view.layout.epoch) return true;
    const settled = await coordinator.settle(name, minBallot, rules.sweepTombstone);
    const record = settled?.chosen?.record;
    // A retry does not exceed a ballot that is far ahead of this node's clock, unless a quorum has promised it.
    const isTooLow = compareBallots(settled?.chosen?.ballot ?? minBallot, minBallot) < 0;
    if (settled === null || isTooLow || isLostRecord(record)) return false;
    const now = this.#deps.scope.clock.monotonicNow();
    const retentionMs = this.#getRetentionMs();
    const isRetained = (pin: ShardPin): boolean =>
      elapsedMs(pin.pinnedAt, now) < retentionMs && this.#isOverwritten(pin, record);
    const released = pins.filter((pin) => pin.bodyId !== getBodyId(record) && !isRetained(pin));
    this.#release(candidate, released);
    // Otherwise this node has yet to accept the chosen record.
    return released.length === pins.length;
  }

  /** A shard that a later round has pinned again needs a higher ballot. */
  #isCurrent(pin: ShardPin): boolean {
    const current = this.#deps.store.pins.getPin(pin.bodyId);
    return this.#deps.rules.sweepPromise ? current === pin : current !== null;
  }

  #release({ key, view }: Candidate, pins: readonly ShardPin[], release?: 'retain'): void {
    if (this.#getUsableView()?.layout.epoch !== view.layout.epoch) return;
    for (const { bodyId, wasAccepted } of pins.filter((pin) => this.#isCurrent(pin))) {
      // The coordinator of a shard that was never accepted may still propose it again.
      const released = this.#deps.store.pins.releasePin(key, bodyId, release ?? (wasAccepted ? 'delete' : 'unpin'));
      // The store reports a disk failure itself, and any other rejection leaves the pin for the next pass.
      released.catch(() => undefined);
    }
  }
}
