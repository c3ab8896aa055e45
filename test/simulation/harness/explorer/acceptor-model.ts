/**
 * Models a Paxos acceptor for the register model checker, using the production decision functions. Every change except
 * a promise is durable immediately, and object bodies are always available. Codes such as R1 and I8 cite
 * docs/internals/protocol.
 *
 * Each transition asserts that the promised and accepted ballots never decrease (I8). The exceptions are purging a
 * tombstone, which raises the watermark (the highest purged ballot), and discarding data after a layout change.
 */
import { assert } from '../../../../src/common/domain/errors/assert.ts';
import { compareBallots, maxBallot, ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import type { Epoch } from '../../../../src/common/domain/ids.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import { decideAccept, decidePrepare, type AcceptorState } from '../../../../src/kv/register/acceptor.ts';
import { isMarked } from '../../../../src/kv/register/chosen-mark.ts';
import { decidePurge } from '../../../../src/kv/register/tombstone-purge.ts';
import type { AcceptedValue } from '../../../../src/kv/register/read-decision.ts';
import { decideCatchUp, decideRepair } from '../../../../src/kv/register/copy-decision.ts';
import { Interner } from './interner.ts';
import type { MergedPages } from './maintenance-model.ts';

export interface AcceptorSnapshot {
  /** Index of the replica's current layout. */
  readonly layout: number;
  readonly promised: Ballot;
  readonly accepted: AcceptedValue | null;
  readonly watermark: Ballot;
  /** Promises up to this ballot may have been lost in a crash (R1). */
  readonly recoveredPromiseCeiling: Ballot;
}

export class AcceptorModel {
  readonly #rules: Rules;
  readonly snapshots = new Interner<AcceptorSnapshot>(formatSnapshot);

  constructor(rules: Rules) {
    this.#rules = rules;
  }

  /** Returns the snapshot's ID, or -1 for null. */
  idOrNone(snapshot: AcceptorSnapshot | null): number {
    return snapshot === null ? -1 : this.snapshots.intern(snapshot);
  }

  /** Returns the snapshot after the promise, or null if rejected. */
  prepare(snapshot: AcceptorSnapshot, ballot: Ballot): AcceptorSnapshot | null {
    return decidePrepare(toEffectiveState(snapshot), ballot, this.#rules) === 'promise'
      ? assertMonotonic(snapshot, { ...snapshot, promised: ballot })
      : null;
  }

  /** Returns the snapshot after the accept (unchanged for a duplicate), or null if rejected. */
  accept(snapshot: AcceptorSnapshot, value: AcceptedValue): AcceptorSnapshot | null {
    switch (decideAccept(toEffectiveState(snapshot), value.ballot, true, this.#rules)) {
      case 'accept':
        return assertMonotonic(snapshot, { ...snapshot, promised: value.ballot, accepted: value });
      case 'duplicate':
        return snapshot;
      case 'reject':
        return null;
      case 'fetch-body':
        return null;
    }
  }

  /** Applies a record from anti-entropy. For an absent key, a record below the watermark is rejected (R12). */
  applyRepair(snapshot: AcceptorSnapshot, value: AcceptedValue): AcceptorSnapshot | null {
    return decideRepair(toEffectiveState(snapshot), value.ballot, value.record.kind, this.#rules).kind === 'copy'
      ? withAccepted(snapshot, value)
      : null;
  }

  /**
   * Applies the state streamed from other replicas during a rebalance (R11). Returns null if the value must first be
   * rewritten at a higher ballot.
   */
  merge(
    snapshot: AcceptorSnapshot,
    { value, isChosen, promised, watermark }: MergedPages,
    epoch: Epoch,
  ): AcceptorSnapshot | null {
    const decision = decideCatchUp(
      isChosen ? toAcceptorState(snapshot) : toEffectiveState(snapshot),
      { promised, accepted: value?.ballot ?? ZERO_BALLOT },
      epoch,
      this.#rules,
    );
    if (decision.kind === 'write-back') return null;
    const merged =
      decision.kind === 'copy' && value !== null
        ? withAccepted(snapshot, value)
        : decision.kind === 'promise'
          ? assertMonotonic(snapshot, { ...snapshot, promised: decision.ballot })
          : snapshot;
    return { ...merged, watermark: maxBallot(merged.watermark, watermark) };
  }

  /** Purges the tombstone at this ballot. Returns null if the replica keeps its state (R13). */
  purge(snapshot: AcceptorSnapshot, ballot: Ballot): AcceptorSnapshot | null {
    if (
      snapshot.accepted === null ||
      (this.#rules.purgeRechecksTombstone && decidePurge(toAcceptorState(snapshot), ballot) === 'keep')
    )
      return null;
    return {
      ...snapshot,
      promised: ZERO_BALLOT,
      accepted: null,
      watermark: this.#rules.purgeRaisesWatermark ? maxBallot(snapshot.watermark, ballot) : snapshot.watermark,
    };
  }

  /** Returns the snapshot after a crash loses its unsynced promise, or null if the promise was already durable. */
  crash(snapshot: AcceptorSnapshot): AcceptorSnapshot | null {
    const accepted = snapshot.accepted?.ballot ?? ZERO_BALLOT;
    if (snapshot.promised.epoch !== snapshot.layout + 1 || compareBallots(snapshot.promised, accepted) <= 0)
      return null;
    return {
      ...snapshot,
      promised: accepted,
      recoveredPromiseCeiling: this.#rules.enforcesPromiseCeiling ? snapshot.promised : ZERO_BALLOT,
    };
  }

  adoptLayout(snapshot: AcceptorSnapshot, layout: number, isDiscarding: boolean): AcceptorSnapshot {
    return isDiscarding
      ? { ...snapshot, layout, promised: ZERO_BALLOT, accepted: null, watermark: ZERO_BALLOT }
      : { ...snapshot, layout };
  }
}

function withAccepted(snapshot: AcceptorSnapshot, value: AcceptedValue): AcceptorSnapshot {
  return assertMonotonic(snapshot, {
    ...snapshot,
    promised: maxBallot(snapshot.promised, value.ballot),
    accepted: value,
  });
}

export function toAcceptorState(snapshot: AcceptorSnapshot): AcceptorState {
  return {
    promised: snapshot.promised,
    accepted: snapshot.accepted?.ballot ?? ZERO_BALLOT,
    watermark: snapshot.watermark,
  };
}

/** Returns the acceptor state, treating promises that may have been lost as still binding. */
function toEffectiveState(snapshot: AcceptorSnapshot): AcceptorState {
  return { ...toAcceptorState(snapshot), promised: maxBallot(snapshot.promised, snapshot.recoveredPromiseCeiling) };
}

function assertMonotonic(before: AcceptorSnapshot, after: AcceptorSnapshot): AcceptorSnapshot {
  assert(compareBallots(after.promised, before.promised) >= 0, 'I8: a promise never decreases');
  assert(
    compareBallots(after.accepted?.ballot ?? ZERO_BALLOT, before.accepted?.ballot ?? ZERO_BALLOT) >= 0,
    'I8: an accepted ballot never decreases',
  );
  return after;
}

/** Formats a ballot compactly. The result is unique within one model-checking run. */
export function formatBallotLabel(ballot: Ballot): string {
  if (compareBallots(ballot, ZERO_BALLOT) === 0) return '-';
  const { epoch, hlc, nodeId } = ballot;
  const node = nodeId.charAt(0);
  const suffix = isMarked(ballot) ? '+' : nodeId === node.repeat(nodeId.length) ? '' : `~${nodeId.slice(-1)}`;
  return `${epoch}.${hlc}${node}${suffix}`;
}

/** Formats every field that distinguishes records within one model-checking run. */
export function formatValue(value: AcceptedValue | null): string {
  if (value === null) return '-';
  const { record } = value;
  const description = record.kind === 'object' ? record.body.digest : 'tombstone';
  const ops = record.ops.map((op) => `${op.opId}${op.kind.charAt(0)}${formatBallotLabel(op.version)}`).join(',');
  const [version, ballot, watermark] = [record.version, value.ballot, record.historyWatermark].map(formatBallotLabel);
  return `${description}=${version}@${ballot}[${ops}]${watermark}`;
}

/** Formats the state visible in a reply: everything except the promise. */
export function formatReplyState({ accepted, watermark, recoveredPromiseCeiling }: AcceptorSnapshot): string {
  return `${formatValue(accepted)}^${formatBallotLabel(watermark)}_${formatBallotLabel(recoveredPromiseCeiling)}`;
}

export function formatSnapshot(snapshot: AcceptorSnapshot): string {
  return `${snapshot.layout} ${formatBallotLabel(snapshot.promised)} ${formatReplyState(snapshot)}`;
}
