/**
 * Model-checking state space of one key's Paxos register. It covers every interleaving of client operations (actors),
 * anti-entropy, tombstone GC and rebalancing. A layout is
 * one version of the replica assignment.
 *
 * Messages may be lost, delayed or reordered. A request and its reply form one action, because a reply changes only the
 * requester. A lost reply is modeled separately only for the ACCEPT of an operation that can retry. A crashed
 * coordinator takes no further steps, but its messages stay in flight.
 *
 * In every state, the checker computes what each quorum would return to a new read, which detects lost and resurrected
 * values. It also checks that each ballot has one value and that the history is linearizable. Source: protocol I7, I9,
 * I13, I17.
 */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import {
  compareBallots,
  equalBallots,
  isZeroBallot,
  ZERO_BALLOT,
} from '../../../../src/common/domain/registers/ballot.ts';
import { majoritySize } from '../../../../src/common/domain/cluster/quorum.ts';
import { JointQuorum, listAllReplicas, getVotingSets } from '../../../../src/kv/register/joint-quorum.ts';
import { toUnsyncedBallot } from '../../../../src/kv/register/chosen-mark.ts';
import type { AcceptedValue } from '../../../../src/kv/register/read-decision.ts';
import type { ModelOp } from '../checkers/object-model.ts';
import {
  AcceptorModel,
  formatBallotLabel,
  formatReplyState,
  formatValue,
  type AcceptorSnapshot,
} from './acceptor-model.ts';
import { ActorModel, getVisibleWriteId, type ActorSnapshot, type ActorStep } from './actor-model.ts';
import { Memo } from './interner.ts';
import { LinearizabilityMonitor, formatResult, VIOLATION_STATE } from './linearizability-monitor.ts';
import {
  FIRST_BALLOT,
  FIRST_WRITE_ID,
  toReplicaIndex,
  createInitialRecord,
  replicaId,
  toActorWriteId,
  type PlannedLayout,
  type RegisterScope,
} from './register-scope.ts';
import type { StateSpace } from './search.ts';
import { findSymmetries } from './symmetry.ts';
import {
  sortByReplica,
  createCatchUpSnapshots,
  createRepairSnapshots,
  createTombstoneGcSnapshots,
  applyTombstoneGcReply,
  mergeCatchUpPages,
  IDLE_TOMBSTONE_GC,
  NOT_CAUGHT_UP,
  permuteBits,
  permuteReplies,
  type CatchUpSnapshot,
} from './maintenance-model.ts';

type Visit = (next: string, action: () => string) => void;

/** A state as an array of interned snapshot IDs, in the order given by `#offsets`. */
type StateVector = number[];

/** Sentinel snapshot ID for a rejected request. */
const REJECTED = -1;

export class RegisterSpace implements StateSpace {
  readonly #scope: RegisterScope;
  readonly #acceptors: AcceptorModel;
  readonly #actors: ActorModel;
  readonly #repairs = createRepairSnapshots();
  readonly #gcStates = createTombstoneGcSnapshots();
  readonly #catchUpStates = createCatchUpSnapshots();
  readonly #monitor: LinearizabilityMonitor;
  readonly #permutations: readonly (readonly number[])[];
  readonly #inversePermutations: readonly (readonly number[])[];
  readonly #permutedActors: readonly Memo<number>[];
  readonly #permutedOthers: readonly Memo<number>[];
  readonly #stepCache = new Memo<{ readonly snapshot: number; readonly step: ActorStep }>();
  readonly #beginCache = new Memo<number>();
  readonly #prepareCache = new Memo<number>();
  readonly #acceptCache = new Memo<number>();
  /** Replica indexes per layout. */
  readonly #members: readonly (readonly number[])[];
  readonly #quorums: readonly (readonly (readonly number[])[])[];
  readonly #offsets: {
    readonly actor: number;
    readonly catchUp: number;
    readonly repair: number;
    readonly tombstoneGc: number;
    readonly layout: number;
    readonly monitor: number;
  };
  readonly initial: string;

  constructor(scope: RegisterScope) {
    this.#scope = scope;
    this.#acceptors = new AcceptorModel(scope.rules);
    this.#actors = new ActorModel(scope);
    this.#monitor = new LinearizabilityMonitor(toModelOps(scope), scope.initial === 'value' ? FIRST_WRITE_ID : null);
    this.#permutations = findSymmetries(scope);
    this.#inversePermutations = this.#permutations.map((to) => to.map((_, index) => to.indexOf(index)));
    this.#permutedActors = this.#permutations.map(() => new Memo());
    this.#permutedOthers = this.#permutations.map(() => new Memo());
    this.#members = scope.layouts.map((layout) => listAllReplicas(layout).map(toReplicaIndex));
    this.#quorums = scope.layouts.map((layout) => findMinimalQuorums(layout, scope));
    const { replicas, actors } = scope;
    const catchUp = replicas + actors.length;
    const repair = catchUp + (scope.layouts.length > 1 ? replicas : 0);
    this.#offsets = {
      actor: replicas,
      catchUp,
      repair,
      tombstoneGc: repair + 1,
      layout: repair + 2,
      monitor: repair + 3,
    };
    this.initial = this.#pack(this.#createInitialState());
  }

  #createInitialState(): StateVector {
    const { replicas, layouts, initial, staleNodes, actors } = this.#scope;
    const members = assertDefined(layouts[0], 'a layout').old;
    const state: StateVector = [];
    for (let i = 0; i < replicas; i++) {
      const id = replicaId(i);
      const isStale = staleNodes.includes(id);
      const isEmpty = initial === 'absent' || initial === 'purged' || !members.includes(id);
      const record = isStale
        ? createInitialRecord('object', true)
        : isEmpty
          ? null
          : createInitialRecord(initial === 'value' ? 'object' : 'tombstone', false);
      const accepted = record === null ? null : { ballot: record.version, record };
      const watermark = initial === 'purged' && members.includes(id) ? FIRST_BALLOT : ZERO_BALLOT;
      state.push(
        this.#acceptors.snapshots.intern({
          layout: 0,
          promised: accepted?.ballot ?? ZERO_BALLOT,
          accepted,
          watermark,
          recoveredPromiseCeiling: ZERO_BALLOT,
        }),
      );
    }
    actors.forEach((_plan, actor) => state.push(this.#actors.snapshots.intern(this.#actors.createInitial(actor))));
    if (layouts.length > 1) for (let i = 0; i < replicas; i++) state.push(this.#catchUpStates.intern(NOT_CAUGHT_UP));
    state.push(
      this.#repairs.intern({ transferCount: 0, inFlight: null }),
      this.#gcStates.intern(IDLE_TOMBSTONE_GC),
      0,
      this.#monitor.initial,
    );
    return state;
  }

  forEachSuccessor(packed: string, visit: Visit): void {
    const state = this.#unpack(packed);
    this.#visitActorActions(state, visit);
    if (this.#scope.hasCrashes) this.#visitCrashActions(state, visit);
    if (this.#scope.maxRepairs > 0) this.#visitRepairActions(state, visit);
    if (this.#scope.hasTombstoneGc) this.#visitTombstoneGcActions(state, visit);
    if (this.#scope.layouts.length > 1) this.#visitLayoutActions(state, visit);
  }

  #visitActorActions(state: StateVector, visit: Visit): void {
    const latestLayout = state[this.#offsets.layout] as number;
    for (let actor = 0; actor < this.#scope.actors.length; actor++) {
      const id = state[this.#offsets.actor + actor] as number;
      const snapshot = this.#actors.snapshots.lookup(id);
      const isNew = snapshot.phase === 'idle';
      const nextState = isNew ? this.#invoke(state, actor) : state;
      if (this.#actors.canStartRound(snapshot)) {
        for (let layout = snapshot.layout; layout <= latestLayout; layout++) {
          this.#visitPrepares(
            nextState,
            this.#beginCache.get(id, layout, () => this.#actors.snapshots.intern(this.#actors.begin(snapshot, layout))),
            visit,
          );
        }
      }
      if (isNew && this.#actors.getPlan(snapshot).kind === 'get') {
        for (let layout = 0; layout <= latestLayout; layout++) {
          this.#visitReads(
            nextState,
            this.#beginCache.get(id, 16 + layout, () =>
              this.#actors.snapshots.intern(this.#actors.beginRead(snapshot, layout)),
            ),
            visit,
          );
        }
      }
      if (snapshot.phase === 'preparing') this.#visitPrepares(state, id, visit);
      if (snapshot.phase === 'reading') this.#visitReads(state, id, visit);
      if (snapshot.sentAccepts.length > 0) this.#visitAccepts(state, id, snapshot, visit);
    }
  }

  #invoke(state: StateVector, actor: number): StateVector {
    const { monitor } = this.#offsets;
    return state.with(monitor, this.#monitor.invoke(state[monitor] as number, actor));
  }

  /**
   * Calls `run` for each replica that accepts messages for this layout. The `epochFence` rule rejects other layouts.
   */
  #forEachReachable(state: StateVector, layout: number, run: (replica: number, id: number) => void): void {
    for (const replica of this.#members[layout] as readonly number[]) {
      const id = state[replica] as number;
      if (!this.#scope.rules.epochFence || this.#acceptors.snapshots.lookup(id).layout === layout) run(replica, id);
    }
  }

  #visitPrepares(state: StateVector, id: number, visit: Visit): void {
    const snapshot = this.#actors.snapshots.lookup(id);
    this.#forEachReachable(state, snapshot.layout, (replica, acceptor) => {
      if ((snapshot.repliedMask & (1 << replica)) !== 0) return;
      const observed = this.#prepareCache.get(id, acceptor, () => {
        const ballot = this.#actors.ballotAt(snapshot.actor, snapshot.round - 1, snapshot.layout);
        return this.#acceptors.idOrNone(this.#acceptors.prepare(this.#acceptors.snapshots.lookup(acceptor), ballot));
      });
      if (observed === REJECTED) return;
      const { snapshot: next, step } = this.#step('promise', id, replica, observed);
      const nextState = this.#withActor(state, snapshot.actor, next, step);
      nextState[replica] = observed;
      visit(this.#pack(nextState), () => {
        const ballot = formatBallotLabel(this.#actors.ballotAt(snapshot.actor, snapshot.round - 1, snapshot.layout));
        return (
          `PREPARE ${ballot} of ${this.#formatActor(snapshot.actor)} reaches ${toLetter(replica)}, which replies ` +
          `${this.#formatReply(observed)}${this.#formatOutcome(step)}`
        );
      });
    });
  }

  #visitReads(state: StateVector, id: number, visit: Visit): void {
    const snapshot = this.#actors.snapshots.lookup(id);
    this.#forEachReachable(state, snapshot.layout, (replica, acceptor) => {
      if ((snapshot.repliedMask & (1 << replica)) !== 0) return;
      for (const observed of [acceptor, ...(this.#scope.hasStalls ? this.#listStalledReplies(state, replica) : [])]) {
        const { snapshot: next, step } = this.#step('read', id, replica, observed);
        visit(
          this.#pack(this.#withActor(state, snapshot.actor, next, step)),
          () =>
            `READ of ${this.#formatActor(snapshot.actor)} at ${toLetter(replica)} returns ` +
            `${this.#formatReply(observed)}${this.#formatOutcome(step)}`,
        );
      }
    });
  }

  /** Returns what the replica would report with each ACCEPT in flight, or another change, stuck in its log. */
  #listStalledReplies(state: StateVector, replica: number): number[] {
    const durable = this.#acceptors.snapshots.lookup(state[replica] as number);
    const pending = state
      .slice(this.#offsets.actor, this.#offsets.catchUp)
      .flatMap((id) => this.#actors.snapshots.lookup(id).sentAccepts)
      .flatMap(({ value }) => this.#acceptors.accept(durable, value) ?? []);
    return [durable, ...pending].flatMap(({ accepted }) => {
      if (accepted === null) return [];
      const ballot = toUnsyncedBallot(accepted.ballot, replicaId(replica));
      return this.#acceptors.snapshots.intern({ ...durable, accepted: { ...accepted, ballot } });
    });
  }

  #visitAccepts(state: StateVector, id: number, snapshot: ActorSnapshot, visit: Visit): void {
    const mayRetry = snapshot.round < this.#actors.getPlan(snapshot).rounds.length;
    snapshot.sentAccepts.forEach(({ layout, value }, index) => {
      const isCurrent = snapshot.phase === 'accepting' && index === snapshot.sentAccepts.length - 1;
      this.#forEachReachable(state, layout, (replica, acceptor) => {
        const isCounted = isCurrent && (snapshot.repliedMask & (1 << replica)) === 0;
        const accepted = this.#acceptCache.get(id * 4 + index, acceptor, () =>
          this.#acceptors.idOrNone(this.#acceptors.accept(this.#acceptors.snapshots.lookup(acceptor), value)),
        );
        if (accepted === REJECTED || (accepted === acceptor && !isCounted)) return;
        const nextState = state.with(replica, accepted);
        const label = (): string =>
          `ACCEPT ${formatValue(value)} of ${this.#formatActor(snapshot.actor)} reaches ${toLetter(replica)}`;
        if (isCounted) {
          const { snapshot: next, step } = this.#step('accepted', id, replica, 0);
          visit(
            this.#pack(this.#withActor(nextState, snapshot.actor, next, step)),
            () => `${label()}${this.#formatOutcome(step)}`,
          );
        }
        if ((!isCounted || mayRetry) && accepted !== acceptor)
          visit(this.#pack(nextState), () => `${label()}${isCurrent ? ', the reply is lost' : ''}`);
      });
    });
  }

  #step(
    kind: 'promise' | 'read' | 'accepted',
    id: number,
    replica: number,
    observed: number,
  ): { readonly snapshot: number; readonly step: ActorStep } {
    const event = (kind === 'promise' ? 0 : kind === 'read' ? 1 : 2) * 8 + replica;
    return this.#stepCache.get(id * 32 + event, observed, () => {
      const snapshot = this.#actors.snapshots.lookup(id);
      const acceptor = this.#acceptors.snapshots.lookup(observed);
      const step =
        kind === 'promise'
          ? this.#actors.onPromise(snapshot, replica, acceptor)
          : kind === 'read'
            ? this.#actors.read(snapshot, replica, acceptor)
            : this.#actors.onAccepted(snapshot, replica);
      return { snapshot: this.#actors.snapshots.intern(step.snapshot), step };
    });
  }

  #withActor(state: StateVector, actor: number, snapshot: number, step: ActorStep): StateVector {
    const nextState = [...state];
    nextState[this.#offsets.actor + actor] = snapshot;
    if (step.result !== null)
      nextState[this.#offsets.monitor] = this.#monitor.return(
        nextState[this.#offsets.monitor] as number,
        actor,
        step.result,
      );
    return nextState;
  }

  #visitRepairActions(state: StateVector, visit: Visit): void {
    const { transferCount, inFlight } = this.#repairs.lookup(state[this.#offsets.repair] as number);
    for (let replica = 0; replica < this.#scope.replicas; replica++) {
      const snapshot = this.#acceptors.snapshots.lookup(state[replica] as number);
      if (inFlight !== null) {
        if (snapshot.layout !== inFlight.layout && this.#scope.rules.epochFence) continue;
        const next = this.#acceptors.applyRepair(snapshot, inFlight.value);
        if (next === null) continue;
        const nextState = state.with(this.#offsets.repair, this.#repairs.intern({ transferCount, inFlight: null }));
        nextState[replica] = this.#acceptors.snapshots.intern(next);
        visit(
          this.#pack(nextState),
          () => `anti-entropy writes ${formatValue(inFlight.value)} to ${toLetter(replica)}`,
        );
      } else if (transferCount < this.#scope.maxRepairs && snapshot.accepted !== null) {
        const value = snapshot.accepted;
        const repair = this.#repairs.intern({
          transferCount: transferCount + 1,
          inFlight: { layout: snapshot.layout, value },
        });
        visit(
          this.#pack(state.with(this.#offsets.repair, repair)),
          () => `anti-entropy reads ${formatValue(value)} at ${toLetter(replica)}`,
        );
      }
    }
  }

  /** Each replica crashes at most once. */
  #visitCrashActions(state: StateVector, visit: Visit): void {
    for (let replica = 0; replica < this.#scope.replicas; replica++) {
      const snapshot = this.#acceptors.snapshots.lookup(state[replica] as number);
      const nextState = isZeroBallot(snapshot.recoveredPromiseCeiling) ? this.#acceptors.crash(snapshot) : null;
      if (nextState !== null)
        visit(
          this.#pack(state.with(replica, this.#acceptors.snapshots.intern(nextState))),
          () => `${toLetter(replica)} crashes and loses its promise ${formatBallotLabel(snapshot.promised)}`,
        );
    }
  }

  #visitTombstoneGcActions(state: StateVector, visit: Visit): void {
    const gcState = this.#gcStates.lookup(state[this.#offsets.tombstoneGc] as number);
    const { rules, layouts } = this.#scope;
    const { ballot } = gcState;
    if (ballot !== null && gcState.isPurging) {
      this.#forEachReachable(state, gcState.layout, (replica, id) => {
        const purgedSnapshot = this.#acceptors.purge(this.#acceptors.snapshots.lookup(id), ballot);
        if (purgedSnapshot !== null)
          visit(
            this.#pack(state.with(replica, this.#acceptors.snapshots.intern(purgedSnapshot))),
            () => `PURGE ${formatBallotLabel(ballot)} reaches ${toLetter(replica)}`,
          );
      });
      return;
    }
    for (let layout = 0; layout <= (state[this.#offsets.layout] as number); layout++) {
      const sets = assertDefined(layouts[layout], 'the layout');
      if (sets.isMoving || (ballot !== null && layout !== gcState.layout)) continue;
      this.#forEachReachable(state, layout, (replica, id) => {
        const snapshot = this.#acceptors.snapshots.lookup(id);
        const tombstoneBallot =
          ballot ?? (snapshot.accepted?.record.kind === 'tombstone' ? snapshot.accepted.ballot : null);
        if (tombstoneBallot === null || (gcState.matchingMask & (1 << replica)) !== 0) return;
        const next = applyTombstoneGcReply(
          { ...gcState, layout, ballot: tombstoneBallot },
          { replica, snapshot },
          sets,
          rules,
        );
        if (next === null) return;
        const nextState = state.with(this.#offsets.tombstoneGc, this.#gcStates.intern(next));
        visit(
          this.#pack(nextState),
          () =>
            `tombstone GC of ${formatBallotLabel(tombstoneBallot)} reads ${formatReplyState(snapshot)} at ` +
            `${toLetter(replica)}${next.isPurging ? ' and sends PURGE' : ''}`,
        );
      });
    }
  }

  #visitLayoutActions(state: StateVector, visit: Visit): void {
    const { layouts, replicas, rules } = this.#scope;
    const latestLayout = state[this.#offsets.layout] as number;
    const newest = assertDefined(layouts[latestLayout], 'the layout');
    if (latestLayout + 1 < layouts.length && (!newest.isMoving || this.#isCaughtUp(state, latestLayout, newest))) {
      visit(
        this.#pack(state.with(this.#offsets.layout, latestLayout + 1)),
        () => `layout ${latestLayout + 2} is decided`,
      );
    }
    for (let replica = 0; replica < replicas; replica++) {
      const snapshot = this.#acceptors.snapshots.lookup(state[replica] as number);
      for (let layout = snapshot.layout + 1; layout <= latestLayout; layout++) {
        const hadLostRange = layouts
          .slice(snapshot.layout + 1, layout + 1)
          .some(({ joiningNodes }) => joiningNodes.includes(replicaId(replica)));
        const adoptedSnapshot = this.#acceptors.adoptLayout(
          snapshot,
          layout,
          hadLostRange && rules.discardsStaleRanges,
        );
        const nextState = state.with(replica, this.#acceptors.snapshots.intern(adoptedSnapshot));
        nextState[this.#offsets.catchUp + replica] = this.#catchUpStates.intern(NOT_CAUGHT_UP);
        visit(this.#pack(nextState), () => `${toLetter(replica)} adopts layout ${layout + 1}`);
      }
      this.#visitCatchUpActions(state, replica, snapshot, visit);
    }
  }

  #isCaughtUp(state: StateVector, latestLayout: number, sets: PlannedLayout): boolean {
    const caughtUpNodes = sets.new.filter((id) => {
      const replica = toReplicaIndex(id);
      if (this.#acceptors.snapshots.lookup(state[replica] as number).layout !== latestLayout) return false;
      if (!this.#scope.rules.retainedCatchUp && sets.old.includes(id)) return true;
      return this.#catchUpStates.lookup(state[this.#offsets.catchUp + replica] as number).isCaughtUp;
    });
    return caughtUpNodes.length >= majoritySize(sets.new.length);
  }

  #visitCatchUpActions(state: StateVector, replica: number, snapshot: AcceptorSnapshot, visit: Visit): void {
    const sets = assertDefined(this.#scope.layouts[snapshot.layout], 'the layout');
    if (!sets.isMoving || !sets.new.includes(replicaId(replica))) return;
    const catchUpState = this.#catchUpStates.lookup(state[this.#offsets.catchUp + replica] as number);
    if (catchUpState.isCaughtUp) return;
    const localPages = sets.old.includes(replicaId(replica)) ? [{ replica, snapshot }] : [];
    const packCatchUp = (next: CatchUpSnapshot, acceptor: AcceptorSnapshot): string => {
      const nextState = state.with(this.#offsets.catchUp + replica, this.#catchUpStates.intern(next));
      nextState[replica] = this.#acceptors.snapshots.intern(acceptor);
      return this.#pack(nextState);
    };
    for (const id of sets.old) {
      const source = toReplicaIndex(id);
      const observed = this.#acceptors.snapshots.lookup(state[source] as number);
      const hasPage = source === replica || catchUpState.pages.some((page) => page.replica === source);
      if (hasPage || (observed.layout !== snapshot.layout && this.#scope.rules.epochFence)) continue;
      const pages = sortByReplica([...catchUpState.pages, { replica: source, snapshot: observed }]);
      const merged = mergeCatchUpPages([...pages, ...localPages], sets);
      const label = `${toLetter(replica)} streams ${formatReplyState(observed)} from ${toLetter(source)}`;
      if (merged === null) {
        visit(packCatchUp({ pages, isCaughtUp: false }, snapshot), () => label);
        continue;
      }
      const nextState = this.#acceptors.merge(snapshot, merged, snapshot.layout + 1);
      if (nextState !== null)
        visit(
          packCatchUp({ pages: [], isCaughtUp: true }, nextState),
          () => `${label} and has caught up: ${formatReplyState(nextState)}`,
        );
    }
  }

  findViolation(packed: string): string | null {
    const state = this.#unpack(packed);
    const monitor = state[this.#offsets.monitor] as number;
    if (monitor === VIOLATION_STATE) return 'the operation results are not linearizable';
    const snapshots = state.slice(0, this.#scope.replicas).map((id) => this.#acceptors.snapshots.lookup(id));
    const conflict = this.#findConflict(snapshots);
    if (conflict !== null) return `I9: two values at one ballot, ${conflict}`;
    for (let layout = 0; layout < this.#scope.layouts.length; layout++) {
      for (const quorum of this.#quorums[layout] ?? []) {
        let highest: AcceptedValue | null = null;
        let isInLayout = true;
        for (const replica of quorum) {
          const snapshot = snapshots[replica] as AcceptorSnapshot;
          if (snapshot.layout !== layout) isInLayout = false;
          if (
            snapshot.accepted !== null &&
            (highest === null || compareBallots(snapshot.accepted.ballot, highest.ballot) > 0)
          )
            highest = snapshot.accepted;
        }
        if (!isInLayout || this.#monitor.mayRead(monitor, getVisibleWriteId(highest))) continue;
        return (
          `a read from ${quorum.map(toLetter).join(' and ')} would return ` +
          `${getVisibleWriteId(highest) ?? 'nothing'}, which is not linearizable`
        );
      }
    }
    return null;
  }

  #findConflict(snapshots: readonly AcceptorSnapshot[]): string | null {
    for (let i = 0; i < snapshots.length; i++) {
      const a = snapshots[i]?.accepted ?? null;
      for (let j = 0; a !== null && j < i; j++) {
        const b = snapshots[j]?.accepted ?? null;
        if (
          b !== null &&
          a.record !== b.record &&
          equalBallots(a.ballot, b.ballot) &&
          formatValue(a) !== formatValue(b)
        )
          return `${formatValue(a)} and ${formatValue(b)}`;
      }
    }
    return null;
  }

  /** Returns the smallest packed state over all replica permutations. */
  canonicalize(packed: string): string {
    let best = packed;
    let state: StateVector | null = null;
    for (let permutationIndex = 1; permutationIndex < this.#permutations.length; permutationIndex++) {
      if (!this.#mayBeLess(packed, this.#inversePermutations[permutationIndex] as readonly number[], best)) continue;
      state ??= this.#unpack(packed);
      const permutedState = this.#permute(
        state,
        this.#permutations[permutationIndex] as readonly number[],
        permutationIndex,
      );
      if (permutedState < best) best = permutedState;
    }
    return best;
  }

  /** Returns false if the replica snapshots alone show that the permuted state sorts after `best`. */
  #mayBeLess(packed: string, from: readonly number[], best: string): boolean {
    for (let i = 0; i < from.length; i++) {
      const order = packed.charCodeAt(from[i] as number) - best.charCodeAt(i);
      if (order !== 0) return order < 0;
    }
    return true;
  }

  #permute(state: StateVector, to: readonly number[], permutationIndex: number): string {
    const nextState = [...state];
    const { replicas } = this.#scope;
    for (let i = 0; i < replicas; i++) nextState[to[i] as number] = state[i] as number;
    for (let i = this.#offsets.actor; i < this.#offsets.catchUp; i++) {
      const id = state[i] as number;
      nextState[i] = (this.#permutedActors[permutationIndex] as Memo<number>).get(id, 0, () =>
        this.#actors.snapshots.intern(this.#actors.permute(this.#actors.snapshots.lookup(id), to)),
      );
    }
    const others = this.#permutedOthers[permutationIndex] as Memo<number>;
    if (this.#offsets.repair > this.#offsets.catchUp) {
      for (let i = 0; i < replicas; i++) {
        const id = state[this.#offsets.catchUp + i] as number;
        nextState[this.#offsets.catchUp + (to[i] as number)] = others.get(id, 0, () => {
          const { pages, isCaughtUp } = this.#catchUpStates.lookup(id);
          return this.#catchUpStates.intern({ pages: permuteReplies(pages, to), isCaughtUp });
        });
      }
    }
    const gcState = state[this.#offsets.tombstoneGc] as number;
    nextState[this.#offsets.tombstoneGc] = others.get(gcState, 1, () => {
      const snapshot = this.#gcStates.lookup(gcState);
      return this.#gcStates.intern({ ...snapshot, matchingMask: permuteBits(snapshot.matchingMask, to) });
    });
    return this.#pack(nextState);
  }

  #pack(state: StateVector): string {
    const monitor = state[this.#offsets.monitor] as number;
    state[this.#offsets.monitor] = monitor & 0xffff;
    const packed = String.fromCharCode(...state, monitor >>> 16);
    state[this.#offsets.monitor] = monitor;
    return packed;
  }

  #unpack(packed: string): StateVector {
    const state: StateVector = [];
    for (let i = 0; i <= this.#offsets.monitor; i++) state.push(packed.charCodeAt(i));
    state[this.#offsets.monitor] =
      (state[this.#offsets.monitor] as number) + packed.charCodeAt(this.#offsets.monitor + 1) * 0x1_0000;
    return state;
  }

  #formatActor(actor: number): string {
    const plan = assertDefined(this.#scope.actors[actor], 'the plan');
    const { condition: plannedCondition } = plan;
    const condition =
      plannedCondition === 'none'
        ? ''
        : plannedCondition === 'absent'
          ? ' if absent'
          : ` if match ${plannedCondition === 'first' ? FIRST_WRITE_ID : toActorWriteId(plannedCondition)}`;
    return `${plan.kind} ${plan.kind === 'put' ? toActorWriteId(actor) : `#${actor}`}${condition}`;
  }

  #formatReply(acceptor: number): string {
    return formatReplyState(this.#acceptors.snapshots.lookup(acceptor));
  }

  #formatOutcome({ snapshot, result }: ActorStep): string {
    if (result !== null) return `; the operation returns ${formatResult(result)}`;
    return snapshot.phase === 'done' ? '; its outcome is unknown' : '';
  }
}

function toLetter(replica: number): string {
  return 'ABCDEF'.charAt(replica);
}

function findMinimalQuorums(layout: PlannedLayout, scope: RegisterScope): readonly (readonly number[])[] {
  const quorums: number[][] = [];
  for (let bits = 1; bits < 1 << scope.replicas; bits++) {
    const replicas = Array.from({ length: scope.replicas }, (_, i) => i).filter((i) => (bits & (1 << i)) !== 0);
    const quorum = new JointQuorum(getVotingSets(layout, scope.rules));
    for (const replica of replicas) quorum.recordVote(replicaId(replica));
    if (quorum.isReached) quorums.push(replicas);
  }
  return quorums.filter(
    (quorum) =>
      !quorums.some((other) => other.length < quorum.length && other.every((replica) => quorum.includes(replica))),
  );
}

function toModelOps(scope: RegisterScope): readonly ModelOp[] {
  return scope.actors.map((plan, actor): ModelOp => {
    if (plan.kind === 'get') return { kind: 'get' };
    const condition =
      plan.condition === 'none' || plan.condition === 'absent'
        ? { kind: plan.condition }
        : ({ kind: 'tag', tag: plan.condition === 'first' ? FIRST_WRITE_ID : toActorWriteId(plan.condition) } as const);
    return plan.kind === 'put'
      ? { kind: 'put', writeId: toActorWriteId(actor), condition }
      : { kind: 'delete', condition };
  });
}
