/**
 * What maintains the copies in a register search: an anti-entropy copy under way, an eraser of tombstones, and for each
 * replica its catch-up of a moving layout. Each is a small value; the steps are taken in register-space.ts.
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
    ({ used, flying }) => `${used} ${flying === null ? '' : `${flying.layout} ${valueText(flying.value)}`}`,
  );
}

/** What one replica showed to somebody. */
export interface Shown {
  readonly replica: number;
  readonly cell: AcceptorCell;
}

export interface EraserCell {
  readonly layout: number;
  /** Of the tombstone; null: the eraser hasn't found one yet. */
  readonly ballot: Ballot | null;
  /** Replicas that have the same one, as bits. */
  readonly equal: number;
  /** ERASE is under way to every replica. */
  readonly isErasing: boolean;
}

export const NO_ERASURE: EraserCell = { layout: 0, ballot: null, equal: 0, isErasing: false };

export function eraserCells(): Interner<EraserCell> {
  return new Interner(
    ({ layout, ballot, equal, isErasing }) =>
      `${layout} ${ballot === null ? '' : ballotLabel(ballot)} ${equal} ${String(isErasing)}`,
  );
}

/** The eraser after one more replica's answer; null: it gives up (rule R13). */
export function eraserHears(
  eraser: EraserCell & { readonly ballot: Ballot },
  { replica, cell }: Shown,
  sets: ReplicaSets,
  rules: Rules,
): EraserCell | null {
  if (viewTombstone(stateOf(cell), eraser.ballot) === 'differs') return null;
  const equal = eraser.equal | (1 << replica);
  const tally = new ErasureTally(sets, rules);
  let decision = tally.decision;
  sets.old.forEach((id) => {
    if ((equal & (1 << indexOf(id))) !== 0) decision = tally.add(id, 'equal');
  });
  return { ...eraser, equal, isErasing: decision === 'erase' };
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
  /** A majority has it. */
  readonly isChosen: boolean;
  readonly promised: Ballot;
  readonly watermark: Ballot;
}

/**
 * The highest record, promise and watermark of a majority of the old replicas; null: the pages aren't one (rule R11).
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

export function byReplica(shown: readonly Shown[]): readonly Shown[] {
  return [...shown].sort((a, b) => a.replica - b.replica);
}

export function renamedShown(shown: readonly Shown[], to: readonly number[]): readonly Shown[] {
  return byReplica(shown.map(({ replica, cell }) => ({ replica: to[replica] ?? replica, cell })));
}

/** A set of replicas as bits. */
export function renamedBits(bits: number, to: readonly number[]): number {
  return to.reduce(
    (renamed, target, replica) => ((bits & (1 << replica)) === 0 ? renamed : renamed | (1 << target)),
    0,
  );
}
