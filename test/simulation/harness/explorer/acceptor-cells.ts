/**
 * Models a Paxos acceptor for the register model checker, using the production decision functions. A cell is the state
 * of one key on one replica. Every change except a promise is durable immediately, and object bodies are always
 * available. Codes such as R1 and I8 cite docs/internals/protocol.md.
 *
 * Each transition asserts that the promised and accepted ballots never decrease (I8). The exceptions are purging a
 * tombstone, which raises the watermark (the highest purged ballot), and discarding data after a layout change.
 */
import { assert } from '../../../../src/common/domain/assert.ts';
import { compareBallots, maxBallot, ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/ballot.ts';
import type { Epoch } from '../../../../src/common/domain/ids.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import { decideAccept, decidePrepare, type AcceptorState } from '../../../../src/kv/register/acceptor.ts';
import { decidePurge } from '../../../../src/kv/register/tombstone-purge.ts';
import type { AcceptedValue } from '../../../../src/kv/register/read-decision.ts';
import { decideCatchUp, decideRepair } from '../../../../src/kv/register/copy-decision.ts';
import { Interner } from './interner.ts';
import type { MergedPages } from './maintenance-cells.ts';

export interface AcceptorCell {
  /** Index of the replica's current layout. */
  readonly layout: number;
  readonly promised: Ballot;
  readonly accepted: AcceptedValue | null;
  readonly watermark: Ballot;
  /** Promises up to this ballot may have been lost in a crash (R1). */
  readonly promiseFloor: Ballot;
}

export class AcceptorCells {
  readonly #rules: Rules;
  readonly cells = new Interner<AcceptorCell>(formatCell);

  constructor(rules: Rules) {
    this.#rules = rules;
  }

  /** Returns the cell's ID, or -1 for null. */
  idOrNone(cell: AcceptorCell | null): number {
    return cell === null ? -1 : this.cells.intern(cell);
  }

  /** Returns the cell after the promise, or null if rejected. */
  prepare(cell: AcceptorCell, ballot: Ballot): AcceptorCell | null {
    return decidePrepare(toEffectiveState(cell), ballot, this.#rules) === 'promise'
      ? assertMonotonic(cell, { ...cell, promised: ballot })
      : null;
  }

  /** Returns the cell after the accept (unchanged for a duplicate), or null if rejected. */
  accept(cell: AcceptorCell, value: AcceptedValue): AcceptorCell | null {
    switch (decideAccept(toEffectiveState(cell), value.ballot, true, this.#rules)) {
      case 'accept':
        return assertMonotonic(cell, { ...cell, promised: value.ballot, accepted: value });
      case 'repeat':
        return cell;
      case 'reject':
        return null;
      case 'fetch-body':
        return null;
    }
  }

  /** Applies a record from anti-entropy. For an absent key, a record below the watermark is rejected (R12). */
  applyRepair(cell: AcceptorCell, value: AcceptedValue): AcceptorCell | null {
    return decideRepair(toEffectiveState(cell), value.ballot, value.record.kind, this.#rules).kind === 'copy'
      ? withAccepted(cell, value)
      : null;
  }

  /**
   * Applies the state streamed from other replicas during a rebalance (R11). Returns null if the value must first be
   * rewritten at a higher ballot.
   */
  merge(cell: AcceptorCell, { value, isChosen, promised, watermark }: MergedPages, epoch: Epoch): AcceptorCell | null {
    const decision = decideCatchUp(
      isChosen ? toAcceptorState(cell) : toEffectiveState(cell),
      { promised, accepted: value?.ballot ?? ZERO_BALLOT },
      epoch,
      this.#rules,
    );
    if (decision.kind === 'write-back') return null;
    const merged =
      decision.kind === 'copy' && value !== null
        ? withAccepted(cell, value)
        : decision.kind === 'promise'
          ? assertMonotonic(cell, { ...cell, promised: decision.ballot })
          : cell;
    return { ...merged, watermark: maxBallot(merged.watermark, watermark) };
  }

  /** Purges the tombstone at this ballot. Returns null if the replica keeps its state (R13). */
  purge(cell: AcceptorCell, ballot: Ballot): AcceptorCell | null {
    if (
      cell.accepted === null ||
      (this.#rules.purgeRechecksTombstone && decidePurge(toAcceptorState(cell), ballot) === 'keep')
    )
      return null;
    return {
      ...cell,
      promised: ZERO_BALLOT,
      accepted: null,
      watermark: this.#rules.purgeRaisesWatermark ? maxBallot(cell.watermark, ballot) : cell.watermark,
    };
  }

  /** Returns the cell after a crash loses its unsynced promise, or null if the promise was already durable. */
  crash(cell: AcceptorCell): AcceptorCell | null {
    const accepted = cell.accepted?.ballot ?? ZERO_BALLOT;
    if (cell.promised.epoch !== cell.layout + 1 || compareBallots(cell.promised, accepted) <= 0) return null;
    return {
      ...cell,
      promised: accepted,
      promiseFloor: this.#rules.enforcesPromiseCeiling ? cell.promised : ZERO_BALLOT,
    };
  }

  adoptLayout(cell: AcceptorCell, layout: number, isDiscarding: boolean): AcceptorCell {
    return isDiscarding
      ? { ...cell, layout, promised: ZERO_BALLOT, accepted: null, watermark: ZERO_BALLOT }
      : { ...cell, layout };
  }
}

function withAccepted(cell: AcceptorCell, value: AcceptedValue): AcceptorCell {
  return assertMonotonic(cell, { ...cell, promised: maxBallot(cell.promised, value.ballot), accepted: value });
}

export function toAcceptorState(cell: AcceptorCell): AcceptorState {
  return { promised: cell.promised, accepted: cell.accepted?.ballot ?? ZERO_BALLOT, watermark: cell.watermark };
}

/** Returns the acceptor state, treating promises that may have been lost as still binding. */
function toEffectiveState(cell: AcceptorCell): AcceptorState {
  return { ...toAcceptorState(cell), promised: maxBallot(cell.promised, cell.promiseFloor) };
}

function assertMonotonic(before: AcceptorCell, after: AcceptorCell): AcceptorCell {
  assert(compareBallots(after.promised, before.promised) >= 0, 'I8: a promise never decreases');
  assert(
    compareBallots(after.accepted?.ballot ?? ZERO_BALLOT, before.accepted?.ballot ?? ZERO_BALLOT) >= 0,
    'I8: an accepted ballot never decreases',
  );
  return after;
}

/** Formats a ballot compactly. The result is unique within one model-checking run. */
export function formatBallotLabel(ballot: Ballot): string {
  return compareBallots(ballot, ZERO_BALLOT) === 0 ? '-' : `${ballot.epoch}.${ballot.hlc}${ballot.nodeId.charAt(0)}`;
}

/** Formats every field that distinguishes records within one model-checking run. */
export function formatValue(value: AcceptedValue | null): string {
  if (value === null) return '-';
  const { record } = value;
  const description = record.kind === 'object' ? record.body.sha256 : 'tombstone';
  const ops = record.ops.map((op) => `${op.opId}${op.kind.charAt(0)}${formatBallotLabel(op.version)}`).join(',');
  const [version, ballot, watermark] = [record.version, value.ballot, record.historyWatermark].map(formatBallotLabel);
  return `${description}=${version}@${ballot}[${ops}]${watermark}`;
}

/** Formats the state visible in a reply: everything except the promise. */
export function formatReplyState({ accepted, watermark, promiseFloor: floor }: AcceptorCell): string {
  return `${formatValue(accepted)}^${formatBallotLabel(watermark)}_${formatBallotLabel(floor)}`;
}

export function formatCell(cell: AcceptorCell): string {
  return `${cell.layout} ${formatBallotLabel(cell.promised)} ${formatReplyState(cell)}`;
}
