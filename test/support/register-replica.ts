import { ZERO_BALLOT, type Ballot } from '../../src/common/domain/registers/ballot.ts';
import type { BodyId, NodeId, OpId } from '../../src/common/domain/ids.ts';
import { ALL_RULES } from '../../src/common/domain/rules.ts';
import type { ObjectRecord } from '../../src/common/domain/registers/stored-object.ts';
import { decideAccept, decidePrepare } from '../../src/kv/register/acceptor.ts';
import { decideDelete, decidePut, type WriteCondition } from './conditional-writes.ts';
import type { UpdateIntent } from '../../src/kv/register/proposal.ts';
import type { AcceptedValue } from '../../src/kv/register/read-decision.ts';
import type { PromiseReport } from '../../src/kv/register/write-operation.ts';

export const nodeId = (digit: string): NodeId => digit.repeat(32) as NodeId;
export const opId = (digit: string): OpId => digit.repeat(32) as OpId;
export const ballot = (hlc: number, epoch = 1, node = 'a'): Ballot => ({ epoch, hlc, nodeId: nodeId(node) });

export const createTombstone = (version: Ballot, ops: readonly OpId[] = []): ObjectRecord => ({
  kind: 'tombstone',
  version,
  historyWatermark: ZERO_BALLOT,
  ops: ops.map((op) => ({ opId: op, version, kind: 'deleted' })),
});

export const createLiveRecord = (version: Ballot, ops: readonly OpId[] = []): ObjectRecord => ({
  kind: 'object',
  version,
  historyWatermark: ZERO_BALLOT,
  ops: ops.map((op) => ({ opId: op, version, kind: 'replaced' })),
  body: {
    bodyId: version.hlc.toString(16).padStart(32, '0') as never,
    size: 1,
    digest: '0'.repeat(64),
    where: 'inline',
    chunkCrcs: [],
  },
  contentType: 'text/plain',
  meta: [],
  createdMs: 0,
});

/** Builds a put whose body has `content` as both its ID and its digest. */
export const buildPutIntent = (
  id: OpId,
  condition: WriteCondition = { kind: 'none' },
  content: string = id,
): UpdateIntent => ({
  kind: 'update',
  opId: id,
  change: ({ record }) => decidePut({ condition, contentType: '', meta: [] }, record),
  body: { bodyId: content as BodyId, size: 1, digest: content, where: 'inline', chunkCrcs: [] },
  above: ZERO_BALLOT,
});

export const buildDeleteIntent = (id: OpId, condition: WriteCondition = { kind: 'none' }): UpdateIntent => ({
  kind: 'update',
  opId: id,
  change: ({ record }) => decideDelete(condition, record),
  body: null,
  above: ZERO_BALLOT,
});

/**
 * A single-key replica that applies the production Paxos acceptor rules and is assumed to store every object body.
 * `watermark` is the lower bound on ballots that remains after a tombstone is purged.
 */
export class RegisterReplica {
  promised = ZERO_BALLOT;
  accepted: AcceptedValue | null = null;
  watermark = ZERO_BALLOT;

  prepare(proposedBallot: Ballot): PromiseReport {
    const state = {
      promised: this.promised,
      accepted: this.accepted?.ballot ?? ZERO_BALLOT,
      watermark: this.watermark,
    };
    const isPromised = decidePrepare(state, proposedBallot, ALL_RULES) === 'promise';
    if (isPromised) this.promised = proposedBallot;
    return {
      state: isPromised ? 'promised' : 'rejected',
      promised: this.promised,
      accepted: this.accepted,
      watermark: this.watermark,
      isStaged: true,
    };
  }

  accept(proposedBallot: Ballot, record: ObjectRecord): 'accepted' | 'rejected' {
    const state = {
      promised: this.promised,
      accepted: this.accepted?.ballot ?? ZERO_BALLOT,
      watermark: this.watermark,
    };
    const decision = decideAccept(state, proposedBallot, true, ALL_RULES);
    if (decision === 'reject') return 'rejected';
    this.promised = proposedBallot;
    this.accepted = { ballot: proposedBallot, record };
    return 'accepted';
  }
}
