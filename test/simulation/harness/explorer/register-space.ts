/**
 * State space of one key's Paxos register. It covers every order of client operations (actors), anti-entropy, tombstone
 * GC and rebalancing. A cell is the state of one replica, actor or background task.
 *
 * Messages may be lost, delayed or reordered. A request and its reply form one action, because a reply changes only the
 * requester. A lost reply is modeled separately only for the ACCEPT of an operation that can retry. A crashed
 * coordinator takes no further steps, but its messages stay in flight.
 *
 * In every state, the checker computes what each quorum would return to a new read, which detects lost and resurrected
 * values (I17). It also checks that each ballot has one value (I9) and that the history is linearizable (I7, I13).
 */
import { must } from '../../../../src/common/domain/assert.ts';
import { compareBallots, equalBallots, isZeroBallot, ZERO_BALLOT } from '../../../../src/common/domain/ballot.ts';
import { JointQuorum, majoritySize, listAllReplicas, getVotingSets } from '../../../../src/kv/register/joint-quorum.ts';
import type { AcceptedValue } from '../../../../src/kv/register/read-decision.ts';
import type { ModelOp } from '../checkers/object-model.ts';
import {
  AcceptorCells,
  formatBallotLabel,
  formatReplyState,
  formatValue,
  type AcceptorCell,
} from './acceptor-cells.ts';
import { ActorCells, getVisibleTag, type ActorCell, type ActorStep } from './actor-cells.ts';
import { Memo } from './interner.ts';
import { LinearizabilityMonitor, formatResult, VIOLATED } from './linearizability-monitor.ts';
import {
  FIRST_BALLOT,
  FIRST_TAG,
  toReplicaIndex,
  createInitialRecord,
  replicaId,
  toActorTag,
  type PlannedLayout,
  type RegisterScope,
} from './register-scope.ts';
import type { StateSpace } from './search.ts';
import { findSymmetries } from './symmetry.ts';
import {
  sortByReplica,
  createCatchUpCells,
  createRepairCells,
  createTombstoneGcCells,
  applyTombstoneGcReply,
  mergeCatchUpPages,
  IDLE_TOMBSTONE_GC,
  NOT_CAUGHT_UP,
  permuteBits,
  permuteReplies,
  type CatchUpCell,
} from './maintenance-cells.ts';

type Visit = (next: string, action: () => string) => void;

/** A state as interned cell IDs: replicas, actors, catch-ups, then the remaining components. */
type Packed = number[];

/** Sentinel cell ID for a rejected request. */
const NONE = -1;

export class RegisterSpace implements StateSpace {
  readonly #scope: RegisterScope;
  readonly #acceptors: AcceptorCells;
  readonly #actors: ActorCells;
  readonly #repairs = createRepairCells();
  readonly #gcStates = createTombstoneGcCells();
  readonly #catchUpStates = createCatchUpCells();
  readonly #monitor: LinearizabilityMonitor;
  readonly #permutations: readonly (readonly number[])[];
  readonly #inversePermutations: readonly (readonly number[])[];
  readonly #permutedActors: readonly Memo<number>[];
  readonly #permutedOthers: readonly Memo<number>[];
  readonly #steps = new Memo<{ readonly cell: number; readonly step: ActorStep }>();
  readonly #begun = new Memo<number>();
  readonly #prepared = new Memo<number>();
  readonly #accepted = new Memo<number>();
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
    this.#acceptors = new AcceptorCells(scope.rules);
    this.#actors = new ActorCells(scope);
    this.#monitor = new LinearizabilityMonitor(toModelOps(scope), scope.initial === 'value' ? FIRST_TAG : null);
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

  #createInitialState(): Packed {
    const { replicas, layouts, initial, staleNodes, actors } = this.#scope;
    const members = must(layouts[0], 'a layout').old;
    const state: Packed = [];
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
        this.#acceptors.cells.id({
          layout: 0,
          promised: accepted?.ballot ?? ZERO_BALLOT,
          accepted,
          watermark,
          floor: ZERO_BALLOT,
        }),
      );
    }
    actors.forEach((_plan, actor) => state.push(this.#actors.cells.id(this.#actors.createInitial(actor))));
    if (layouts.length > 1) for (let i = 0; i < replicas; i++) state.push(this.#catchUpStates.id(NOT_CAUGHT_UP));
    state.push(
      this.#repairs.id({ transferCount: 0, inFlight: null }),
      this.#gcStates.id(IDLE_TOMBSTONE_GC),
      0,
      this.#monitor.initial,
    );
    return state;
  }

  // ------------------------------------------------------------------------------------------------------- actions

  successors(packed: string, visit: Visit): void {
    const state = this.#unpack(packed);
    this.#actorActions(state, visit);
    if (this.#scope.hasCrashes) this.#crashActions(state, visit);
    if (this.#scope.maxRepairs > 0) this.#repairActions(state, visit);
    if (this.#scope.hasTombstoneGc) this.#tombstoneGcActions(state, visit);
    if (this.#scope.layouts.length > 1) this.#layoutActions(state, visit);
  }

  #actorActions(state: Packed, visit: Visit): void {
    const decided = state[this.#offsets.layout] as number;
    for (let actor = 0; actor < this.#scope.actors.length; actor++) {
      const id = state[this.#offsets.actor + actor] as number;
      const cell = this.#actors.cells.value(id);
      const isNew = cell.phase === 'idle';
      const after = isNew ? this.#invoke(state, actor) : state;
      if (this.#actors.canStartRound(cell)) {
        for (let layout = cell.layout; layout <= decided; layout++) {
          this.#prepareEverywhere(
            after,
            this.#begun.get(id, layout, () => this.#actors.cells.id(this.#actors.begin(cell, layout))),
            visit,
          );
        }
      }
      if (isNew && this.#actors.plan(cell).kind === 'get') {
        for (let layout = 0; layout <= decided; layout++) {
          this.#readEverywhere(
            after,
            this.#begun.get(id, 16 + layout, () => this.#actors.cells.id(this.#actors.beginRead(cell, layout))),
            visit,
          );
        }
      }
      if (cell.phase === 'preparing') this.#prepareEverywhere(state, id, visit);
      if (cell.phase === 'reading') this.#readEverywhere(state, id, visit);
      if (cell.sent.length > 0) this.#acceptEverywhere(state, id, cell, visit);
    }
  }

  #invoke(state: Packed, actor: number): Packed {
    const { monitor } = this.#offsets;
    return state.with(monitor, this.#monitor.invoke(state[monitor] as number, actor));
  }

  /** Calls `run` for each replica that accepts messages of this layout. */
  #forEachReachable(state: Packed, layout: number, run: (replica: number, id: number) => void): void {
    for (const replica of this.#members[layout] as readonly number[]) {
      const id = state[replica] as number;
      if (!this.#scope.rules.epochFence || this.#acceptors.cells.value(id).layout === layout) run(replica, id);
    }
  }

  #prepareEverywhere(state: Packed, id: number, visit: Visit): void {
    const cell = this.#actors.cells.value(id);
    this.#forEachReachable(state, cell.layout, (replica, acceptor) => {
      if ((cell.repliedMask & (1 << replica)) !== 0) return;
      const observed = this.#prepared.get(id, acceptor, () => {
        const ballot = this.#actors.ballotAt(cell.actor, cell.round - 1, cell.layout);
        return this.#acceptors.idOrNone(this.#acceptors.prepare(this.#acceptors.cells.value(acceptor), ballot));
      });
      if (observed === NONE) return;
      const { cell: next, step } = this.#step('promise', id, replica, observed);
      const after = this.#withActor(state, cell.actor, next, step);
      after[replica] = observed;
      visit(this.#pack(after), () => {
        const ballot = formatBallotLabel(this.#actors.ballotAt(cell.actor, cell.round - 1, cell.layout));
        return (
          `PREPARE ${ballot} of ${this.#formatActor(cell.actor)} reaches ${toLetter(replica)}, which replies ` +
          `${this.#formatReply(observed)}${this.#formatOutcome(step)}`
        );
      });
    });
  }

  #readEverywhere(state: Packed, id: number, visit: Visit): void {
    const cell = this.#actors.cells.value(id);
    this.#forEachReachable(state, cell.layout, (replica, acceptor) => {
      if ((cell.repliedMask & (1 << replica)) !== 0) return;
      const { cell: next, step } = this.#step('read', id, replica, acceptor);
      visit(
        this.#pack(this.#withActor(state, cell.actor, next, step)),
        () =>
          `READ of ${this.#formatActor(cell.actor)} at ${toLetter(replica)} returns ` +
          `${this.#formatReply(acceptor)}${this.#formatOutcome(step)}`,
      );
    });
  }

  #acceptEverywhere(state: Packed, id: number, cell: ActorCell, visit: Visit): void {
    const mayRetry = cell.round < this.#actors.plan(cell).rounds.length;
    cell.sent.forEach(({ layout, value }, index) => {
      const isCurrent = cell.phase === 'accepting' && index === cell.sent.length - 1;
      this.#forEachReachable(state, layout, (replica, acceptor) => {
        const isCounted = isCurrent && (cell.repliedMask & (1 << replica)) === 0;
        const accepted = this.#accepted.get(id * 4 + index, acceptor, () =>
          this.#acceptors.idOrNone(this.#acceptors.accept(this.#acceptors.cells.value(acceptor), value)),
        );
        if (accepted === NONE || (accepted === acceptor && !isCounted)) return;
        const after = state.with(replica, accepted);
        const label = (): string =>
          `ACCEPT ${formatValue(value)} of ${this.#formatActor(cell.actor)} reaches ${toLetter(replica)}`;
        if (isCounted) {
          const { cell: next, step } = this.#step('accepted', id, replica, 0);
          visit(
            this.#pack(this.#withActor(after, cell.actor, next, step)),
            () => `${label()}${this.#formatOutcome(step)}`,
          );
        }
        if ((!isCounted || mayRetry) && accepted !== acceptor)
          visit(this.#pack(after), () => `${label()}${isCurrent ? ', the reply is lost' : ''}`);
      });
    });
  }

  #step(
    kind: 'promise' | 'read' | 'accepted',
    id: number,
    replica: number,
    observed: number,
  ): { readonly cell: number; readonly step: ActorStep } {
    const event = (kind === 'promise' ? 0 : kind === 'read' ? 1 : 2) * 8 + replica;
    return this.#steps.get(id * 32 + event, observed, () => {
      const cell = this.#actors.cells.value(id);
      const acceptor = this.#acceptors.cells.value(observed);
      const step =
        kind === 'promise'
          ? this.#actors.onPromise(cell, replica, acceptor)
          : kind === 'read'
            ? this.#actors.read(cell, replica, acceptor)
            : this.#actors.onAccepted(cell, replica);
      return { cell: this.#actors.cells.id(step.cell), step };
    });
  }

  #withActor(state: Packed, actor: number, cell: number, step: ActorStep): Packed {
    const after = [...state];
    after[this.#offsets.actor + actor] = cell;
    if (step.result !== null)
      after[this.#offsets.monitor] = this.#monitor.return(after[this.#offsets.monitor] as number, actor, step.result);
    return after;
  }

  #repairActions(state: Packed, visit: Visit): void {
    const { transferCount, inFlight } = this.#repairs.value(state[this.#offsets.repair] as number);
    for (let replica = 0; replica < this.#scope.replicas; replica++) {
      const cell = this.#acceptors.cells.value(state[replica] as number);
      if (inFlight !== null) {
        if (cell.layout !== inFlight.layout && this.#scope.rules.epochFence) continue;
        const next = this.#acceptors.applyRepair(cell, inFlight.value);
        if (next === null) continue;
        const after = state.with(this.#offsets.repair, this.#repairs.id({ transferCount, inFlight: null }));
        after[replica] = this.#acceptors.cells.id(next);
        visit(this.#pack(after), () => `anti-entropy writes ${formatValue(inFlight.value)} to ${toLetter(replica)}`);
      } else if (transferCount < this.#scope.maxRepairs && cell.accepted !== null) {
        const value = cell.accepted;
        const repair = this.#repairs.id({ transferCount: transferCount + 1, inFlight: { layout: cell.layout, value } });
        visit(
          this.#pack(state.with(this.#offsets.repair, repair)),
          () => `anti-entropy reads ${formatValue(value)} at ${toLetter(replica)}`,
        );
      }
    }
  }

  /** Each replica crashes at most once. */
  #crashActions(state: Packed, visit: Visit): void {
    for (let replica = 0; replica < this.#scope.replicas; replica++) {
      const cell = this.#acceptors.cells.value(state[replica] as number);
      const after = isZeroBallot(cell.floor) ? this.#acceptors.crash(cell) : null;
      if (after !== null)
        visit(
          this.#pack(state.with(replica, this.#acceptors.cells.id(after))),
          () => `${toLetter(replica)} crashes and loses its promise ${formatBallotLabel(cell.promised)}`,
        );
    }
  }

  #tombstoneGcActions(state: Packed, visit: Visit): void {
    const gcState = this.#gcStates.value(state[this.#offsets.tombstoneGc] as number);
    const { rules, layouts } = this.#scope;
    const { ballot } = gcState;
    if (ballot !== null && gcState.isPurging) {
      this.#forEachReachable(state, gcState.layout, (replica, id) => {
        const purgedCell = this.#acceptors.purge(this.#acceptors.cells.value(id), ballot);
        if (purgedCell !== null)
          visit(
            this.#pack(state.with(replica, this.#acceptors.cells.id(purgedCell))),
            () => `PURGE ${formatBallotLabel(ballot)} reaches ${toLetter(replica)}`,
          );
      });
      return;
    }
    for (let layout = 0; layout <= (state[this.#offsets.layout] as number); layout++) {
      const sets = must(layouts[layout], 'the layout');
      if (sets.isMoving || (ballot !== null && layout !== gcState.layout)) continue;
      this.#forEachReachable(state, layout, (replica, id) => {
        const cell = this.#acceptors.cells.value(id);
        const tombstoneBallot = ballot ?? (cell.accepted?.record.kind === 'tombstone' ? cell.accepted.ballot : null);
        if (tombstoneBallot === null || (gcState.matchingMask & (1 << replica)) !== 0) return;
        const next = applyTombstoneGcReply(
          { ...gcState, layout, ballot: tombstoneBallot },
          { replica, cell },
          sets,
          rules,
        );
        if (next === null) return;
        const after = state.with(this.#offsets.tombstoneGc, this.#gcStates.id(next));
        visit(
          this.#pack(after),
          () =>
            `tombstone GC of ${formatBallotLabel(tombstoneBallot)} reads ${formatReplyState(cell)} at ` +
            `${toLetter(replica)}${next.isPurging ? ' and sends PURGE' : ''}`,
        );
      });
    }
  }

  #layoutActions(state: Packed, visit: Visit): void {
    const { layouts, replicas, rules } = this.#scope;
    const decided = state[this.#offsets.layout] as number;
    const newest = must(layouts[decided], 'the layout');
    if (decided + 1 < layouts.length && (!newest.isMoving || this.#isCaughtUp(state, decided, newest))) {
      visit(this.#pack(state.with(this.#offsets.layout, decided + 1)), () => `layout ${decided + 2} is decided`);
    }
    for (let replica = 0; replica < replicas; replica++) {
      const cell = this.#acceptors.cells.value(state[replica] as number);
      for (let layout = cell.layout + 1; layout <= decided; layout++) {
        const hadLostRange = layouts
          .slice(cell.layout + 1, layout + 1)
          .some(({ joiningNodes }) => joiningNodes.includes(replicaId(replica)));
        const adopted = this.#acceptors.adopt(cell, layout, hadLostRange && rules.discardsStaleRanges);
        const after = state.with(replica, this.#acceptors.cells.id(adopted));
        after[this.#offsets.catchUp + replica] = this.#catchUpStates.id(NOT_CAUGHT_UP);
        visit(this.#pack(after), () => `${toLetter(replica)} adopts layout ${layout + 1}`);
      }
      this.#catchUp(state, replica, cell, visit);
    }
  }

  #isCaughtUp(state: Packed, decided: number, sets: PlannedLayout): boolean {
    const caughtUpNodes = sets.new.filter((id) => {
      const replica = toReplicaIndex(id);
      if (this.#acceptors.cells.value(state[replica] as number).layout !== decided) return false;
      if (!this.#scope.rules.retainedCatchUp && sets.old.includes(id)) return true;
      return this.#catchUpStates.value(state[this.#offsets.catchUp + replica] as number).isCaughtUp;
    });
    return caughtUpNodes.length >= majoritySize(sets.new.length);
  }

  #catchUp(state: Packed, replica: number, cell: AcceptorCell, visit: Visit): void {
    const sets = must(this.#scope.layouts[cell.layout], 'the layout');
    if (!sets.isMoving || !sets.new.includes(replicaId(replica))) return;
    const catchUpState = this.#catchUpStates.value(state[this.#offsets.catchUp + replica] as number);
    if (catchUpState.isCaughtUp) return;
    const localPages = sets.old.includes(replicaId(replica)) ? [{ replica, cell }] : [];
    const packCatchUp = (next: CatchUpCell, acceptor: AcceptorCell): string => {
      const after = state.with(this.#offsets.catchUp + replica, this.#catchUpStates.id(next));
      after[replica] = this.#acceptors.cells.id(acceptor);
      return this.#pack(after);
    };
    for (const id of sets.old) {
      const source = toReplicaIndex(id);
      const observed = this.#acceptors.cells.value(state[source] as number);
      const hasPage = source === replica || catchUpState.pages.some((page) => page.replica === source);
      if (hasPage || (observed.layout !== cell.layout && this.#scope.rules.epochFence)) continue;
      const pages = sortByReplica([...catchUpState.pages, { replica: source, cell: observed }]);
      const merged = mergeCatchUpPages([...pages, ...localPages], sets);
      const label = `${toLetter(replica)} streams ${formatReplyState(observed)} from ${toLetter(source)}`;
      if (merged === null) {
        visit(packCatchUp({ pages, isCaughtUp: false }, cell), () => label);
        continue;
      }
      const after = this.#acceptors.merge(cell, merged, cell.layout + 1);
      if (after !== null)
        visit(
          packCatchUp({ pages: [], isCaughtUp: true }, after),
          () => `${label} and has caught up: ${formatReplyState(after)}`,
        );
    }
  }

  // -------------------------------------------------------------------------------------------------------- checks

  violation(packed: string): string | null {
    const state = this.#unpack(packed);
    const monitor = state[this.#offsets.monitor] as number;
    if (monitor === VIOLATED) return 'the operation results are not linearizable';
    const cells = state.slice(0, this.#scope.replicas).map((id) => this.#acceptors.cells.value(id));
    const conflict = this.#findConflict(cells);
    if (conflict !== null) return `I9: two values at one ballot, ${conflict}`;
    for (let layout = 0; layout < this.#scope.layouts.length; layout++) {
      for (const quorum of this.#quorums[layout] ?? []) {
        let highest: AcceptedValue | null = null;
        let isPresent = true;
        for (const replica of quorum) {
          const cell = cells[replica] as AcceptorCell;
          if (cell.layout !== layout) isPresent = false;
          if (cell.accepted !== null && (highest === null || compareBallots(cell.accepted.ballot, highest.ballot) > 0))
            highest = cell.accepted;
        }
        if (!isPresent || this.#monitor.mayRead(monitor, getVisibleTag(highest))) continue;
        return (
          `a read from ${quorum.map(toLetter).join(' and ')} would return ${getVisibleTag(highest) ?? 'nothing'}, ` +
          'which is not linearizable'
        );
      }
    }
    return null;
  }

  #findConflict(cells: readonly AcceptorCell[]): string | null {
    for (let i = 0; i < cells.length; i++) {
      const a = cells[i]?.accepted ?? null;
      for (let j = 0; a !== null && j < i; j++) {
        const b = cells[j]?.accepted ?? null;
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

  // ------------------------------------------------------------------------------------------------------- packing

  /** Returns the smallest packed state over all replica permutations. */
  canonical(packed: string): string {
    let best = packed;
    let state: Packed | null = null;
    for (let r = 1; r < this.#permutations.length; r++) {
      if (!this.#mayBeLess(packed, this.#inversePermutations[r] as readonly number[], best)) continue;
      state ??= this.#unpack(packed);
      const renamed = this.#permute(state, this.#permutations[r] as readonly number[], r);
      if (renamed < best) best = renamed;
    }
    return best;
  }

  /** Returns false if the replica cells alone show that the permuted state sorts after `best`. */
  #mayBeLess(packed: string, from: readonly number[], best: string): boolean {
    for (let i = 0; i < from.length; i++) {
      const order = packed.charCodeAt(from[i] as number) - best.charCodeAt(i);
      if (order !== 0) return order < 0;
    }
    return true;
  }

  #permute(state: Packed, to: readonly number[], r: number): string {
    const after = [...state];
    const { replicas } = this.#scope;
    for (let i = 0; i < replicas; i++) after[to[i] as number] = state[i] as number;
    for (let i = this.#offsets.actor; i < this.#offsets.catchUp; i++) {
      const id = state[i] as number;
      after[i] = (this.#permutedActors[r] as Memo<number>).get(id, 0, () =>
        this.#actors.cells.id(this.#actors.permute(this.#actors.cells.value(id), to)),
      );
    }
    const others = this.#permutedOthers[r] as Memo<number>;
    if (this.#offsets.repair > this.#offsets.catchUp) {
      for (let i = 0; i < replicas; i++) {
        const id = state[this.#offsets.catchUp + i] as number;
        after[this.#offsets.catchUp + (to[i] as number)] = others.get(id, 0, () => {
          const { pages, isCaughtUp } = this.#catchUpStates.value(id);
          return this.#catchUpStates.id({ pages: permuteReplies(pages, to), isCaughtUp });
        });
      }
    }
    const gcState = state[this.#offsets.tombstoneGc] as number;
    after[this.#offsets.tombstoneGc] = others.get(gcState, 1, () => {
      const cell = this.#gcStates.value(gcState);
      return this.#gcStates.id({ ...cell, matchingMask: permuteBits(cell.matchingMask, to) });
    });
    return this.#pack(after);
  }

  #pack(state: Packed): string {
    const monitor = state[this.#offsets.monitor] as number;
    state[this.#offsets.monitor] = monitor & 0xffff;
    const packed = String.fromCharCode(...state, monitor >>> 16);
    state[this.#offsets.monitor] = monitor;
    return packed;
  }

  #unpack(packed: string): Packed {
    const state: Packed = [];
    for (let i = 0; i <= this.#offsets.monitor; i++) state.push(packed.charCodeAt(i));
    state[this.#offsets.monitor] =
      (state[this.#offsets.monitor] as number) + packed.charCodeAt(this.#offsets.monitor + 1) * 0x1_0000;
    return state;
  }

  #formatActor(actor: number): string {
    const plan = must(this.#scope.actors[actor], 'the plan');
    const { condition: planned } = plan;
    const condition =
      planned === 'none'
        ? ''
        : planned === 'absent'
          ? ' if absent'
          : ` if match ${planned === 'first' ? FIRST_TAG : toActorTag(planned)}`;
    return `${plan.kind} ${plan.kind === 'put' ? toActorTag(actor) : `#${actor}`}${condition}`;
  }

  #formatReply(acceptor: number): string {
    return formatReplyState(this.#acceptors.cells.value(acceptor));
  }

  #formatOutcome({ cell, result }: ActorStep): string {
    if (result !== null) return `; the operation returns ${formatResult(result)}`;
    return cell.phase === 'done' ? '; its outcome is unknown' : '';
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
    for (const replica of replicas) quorum.add(replicaId(replica));
    if (quorum.isMet) quorums.push(replicas);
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
        : ({ kind: 'tag', tag: plan.condition === 'first' ? FIRST_TAG : toActorTag(plan.condition) } as const);
    return plan.kind === 'put' ? { kind: 'put', tag: toActorTag(actor), condition } : { kind: 'delete', condition };
  });
}
