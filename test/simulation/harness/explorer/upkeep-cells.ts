/**
 * Maintenance state in the register search: an in-flight anti-entropy transfer, tombstone GC, and each replica's
 * catch-up during a range movement. The transitions are in register-space.ts.
 */
import { equalBallots, maxBallot, ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/ballot.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import { ErasureTally, viewTombstone } from '../../../../src/kv/register/erasure.ts';
import { JointQuorum, type ReplicaSets } from '../../../../src/kv/register/joint-quorum.ts';
import type { AcceptedValue } from '../../../../src/kv/register/read-decision.ts';
import { ballotLabel, shownText, stateOf, valueText, type AcceptorCell } from './acceptor-cells.ts';
import { Interner } from './interner.ts';
import { indexOf, replicaId } from './register-scope.ts';

export interface CopyCell {
  readonly used: number;
  readonly flying: { readonly layout: number; readonly value: AcceptedValue } | null;
}

export function copyCells(): Interner<CopyCell> {
  return new Interner(
    ({ used, flying: inFlight }) =>
      `${used} ${inFlight === null ? '' : `${inFlight.layout} ${valueText(inFlight.value)}`}`,
  );
}

/** The state that one replica returned. */
export interface Shown {
  readonly replica: number;
  readonly cell: AcceptorCell;
}

export interface EraserCell {
  readonly layout: number;
  /** Ballot of the tombstone, or null if none has been found yet. */
  readonly ballot: Ballot | null;
  /** Bitmask of the replicas that hold the same tombstone. */
  readonly equal: number;
  /** A purge request is in flight to every replica. */
  readonly isErasing: boolean;
}

export const NO_ERASURE: EraserCell = { layout: 0, ballot: null, equal: 0, isErasing: false };

export function eraserCells(): Interner<EraserCell> {
  return new Interner(
    ({ layout, ballot, equal, isErasing }) =>
      `${layout} ${ballot === null ? '' : ballotLabel(ballot)} ${equal} ${String(isErasing)}`,
  );
}

/** Applies one replica's reply. Returns null if the replica differs, which aborts the purge (R13). */
export function eraserHears(
  gcState: EraserCell & { readonly ballot: Ballot },
  { replica, cell }: Shown,
  sets: ReplicaSets,
  rules: Rules,
): EraserCell | null {
  if (viewTombstone(stateOf(cell), gcState.ballot) === 'differs') return null;
  const equal = gcState.equal | (1 << replica);
  const tally = new ErasureTally(sets, rules);
  let decision = tally.decision;
  sets.old.forEach((id) => {
    if ((equal & (1 << indexOf(id))) !== 0) decision = tally.add(id, 'equal');
  });
  return { ...gcState, equal, isErasing: decision === 'erase' };
}

export interface CatcherCell {
  readonly pages: readonly Shown[];
  readonly isCaught: boolean;
}

export const NOT_CAUGHT: CatcherCell = { pages: [], isCaught: false };

export function catcherCells(): Interner<CatcherCell> {
  return new Interner(
    ({ pages, isCaught }) =>
      `${String(isCaught)} ` +
      `${pages.map(({ replica, cell }) => `${replica}${shownText(cell)}~${ballotLabel(cell.promised)}`).join(' ')}`,
  );
}

export interface MergedPages {
  readonly value: AcceptedValue | null;
  /** A majority holds the value. */
  readonly isChosen: boolean;
  readonly promised: Ballot;
  readonly watermark: Ballot;
}

/**
 * Returns the highest record, promise and watermark, or null unless the pages are from a majority of old replicas
 * (R11).
 */
export function mergedPages(pages: readonly Shown[], sets: ReplicaSets): MergedPages | null {
  const quorum = new JointQuorum({ old: sets.old, new: sets.old, isMoving: false });
  let value: AcceptedValue | null = null;
  let watermark = ZERO_BALLOT;
  let promised = ZERO_BALLOT;
  for (const { replica, cell } of pages) {
    quorum.add(replicaId(replica));
    promised = maxBallot(promised, cell.promised);
    watermark = [watermark, cell.watermark, cell.floor].reduce(maxBallot);
    const isHigher =
      cell.accepted !== null && (value === null || maxBallot(cell.accepted.ballot, value.ballot) !== value.ballot);
    if (isHigher) value = cell.accepted;
  }
  if (!quorum.isMet) return null;
  const holders = new JointQuorum({ old: sets.old, new: sets.old, isMoving: false });
  for (const { replica, cell } of pages)
    if (equalBallots(cell.accepted?.ballot ?? ZERO_BALLOT, value?.ballot ?? ZERO_BALLOT))
      holders.add(replicaId(replica));
  const isChosen = value === null || holders.isMet;
  return { value, isChosen, promised: isChosen ? promised : maxBallot(promised, watermark), watermark };
}

export function byReplica(replies: readonly Shown[]): readonly Shown[] {
  return [...replies].sort((a, b) => a.replica - b.replica);
}

export function renamedShown(replies: readonly Shown[], to: readonly number[]): readonly Shown[] {
  return byReplica(replies.map(({ replica, cell }) => ({ replica: to[replica] ?? replica, cell })));
}

/** Applies a replica permutation to a bitmask. */
export function renamedBits(bits: number, to: readonly number[]): number {
  return to.reduce(
    (renamed, target, replica) => ((bits & (1 << replica)) === 0 ? renamed : renamed | (1 << target)),
    0,
  );
}
