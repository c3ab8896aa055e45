/**
 * The change function of a CASPaxos round. Given the highest accepted value, it evaluates the write's precondition and
 * builds the new record.
 *
 * A record's `version` is the ballot of the round that proposes it. Its `ops` lists the last MAX_OP_HISTORY operations,
 * including deletes, so that a retried write can detect that it was already applied. Its `historyWatermark` is the
 * highest ballot of any tombstone purged before the key was created. A retry compares against this watermark to detect
 * that its first attempt may have been purged (R9).
 *
 * Source: [CASPaxos] "Change functions"; protocol#registers, protocol#retries.
 */
import { hash } from 'node:crypto';
import { getBallotWallMs, equalBallots, type Ballot } from '../../common/domain/ballot.ts';
import { assertNever } from '../../common/domain/assert.ts';
import type { OpId } from '../../common/domain/ids.ts';
import {
  MAX_OP_HISTORY,
  type ObjectRecord,
  type OpResult,
  type RecordBody,
} from '../../common/domain/stored-object.ts';
import type { OnReplace, WriteCondition } from '../../common/domain/object-operation.ts';

export interface PutIntent {
  readonly kind: 'put';
  readonly opId: OpId;
  readonly condition: WriteCondition;
  readonly body: RecordBody;
  readonly contentType: string;
  readonly meta: readonly (readonly [string, string])[];
  readonly onReplace?: OnReplace | undefined;
}

export interface DeleteIntent {
  readonly kind: 'delete';
  readonly opId: OpId;
  readonly condition: WriteCondition;
  readonly onReplace?: OnReplace | undefined;
}

/** A write-back: re-proposes the current value unchanged (the identity function), so that a quorum accepts it. */
export interface IdentityIntent {
  readonly kind: 'identity';
}

export type WriteIntent = PutIntent | DeleteIntent | IdentityIntent;

type OpIds = 'opId' | 'onReplace';

type PutWrite = Omit<PutIntent, OpIds | 'body'> & { readonly body: Pick<RecordBody, 'sha256'> };

/** Returns a hex digest of a write's content and precondition. */
export function computeWriteFingerprint(write: PutWrite | Omit<DeleteIntent, OpIds>): string {
  const stored = write.kind === 'put' ? [write.body.sha256, write.contentType, write.meta] : [];
  // Fingerprints must stay equal across releases, so a predicate is hashed under its former name.
  const condition = write.condition.kind === 'predicate' ? { ...write.condition, kind: 'judged' } : write.condition;
  return hash('sha256', JSON.stringify([write.kind, condition, ...stored]), 'hex');
}

export function isConditionMet(condition: WriteCondition, current: ObjectRecord | null): boolean {
  const liveObject = current?.kind === 'object' ? current : null;
  switch (condition.kind) {
    case 'none':
      return true;
    case 'absent':
      return liveObject === null;
    case 'present':
      return liveObject !== null;
    case 'version':
      return liveObject !== null && condition.versions.some((version) => equalBallots(version, liveObject.version));
    case 'unused': // The key has no record, not even a tombstone.
      return current === null;
    case 'predicate':
      return condition.holds(current);
    default:
      return assertNever(condition);
  }
}

/** Returns the operation's result if it is still in the record's history. */
export function findOp(record: ObjectRecord | null, opId: OpId): OpResult | null {
  return record?.ops.find((op) => op.opId === opId) ?? null;
}

/** Applies the write to `base`. `watermark` is the highest tombstone GC watermark that the quorum reported. */
export function buildRecord(
  intent: PutIntent | DeleteIntent,
  base: ObjectRecord | null,
  ballot: Ballot,
  watermark: Ballot,
): ObjectRecord {
  const liveObject = base?.kind === 'object' ? base : null;
  const kind = intent.kind === 'delete' ? 'deleted' : liveObject === null ? 'created' : 'replaced';
  const op: OpResult = { opId: intent.opId, version: ballot, kind };
  const ops = base === null ? [op] : [...base.ops.slice(1 - MAX_OP_HISTORY), op];
  const historyWatermark = base === null ? watermark : base.historyWatermark;
  if (intent.kind === 'delete') return { kind: 'tombstone', version: ballot, ops, historyWatermark };
  return {
    kind: 'object',
    version: ballot,
    ops,
    historyWatermark,
    body: intent.body,
    contentType: intent.contentType,
    meta: intent.meta,
    createdMs: liveObject === null ? getBallotWallMs(ballot) : liveObject.createdMs,
  };
}
