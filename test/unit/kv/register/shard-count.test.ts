import { describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import type { BodyId, NodeId } from '../../../../src/common/domain/ids.ts';
import { KEEP } from '../../../../src/common/domain/registers/register-update.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { RecordBody } from '../../../../src/common/domain/registers/stored-object.ts';
import type { UpdateIntent } from '../../../../src/kv/register/proposal.ts';
import { chooseDataShards, createShardQuorum } from '../../../../src/kv/register/shard-count.ts';
import { WriteOperation, type PromiseReport, type WriteStep } from '../../../../src/kv/register/write-operation.ts';
import { ballot, buildPutIntent, createLiveRecord, nodeId, opId } from '../../../support/register-replica.ts';

const [A, B, C, D] = [nodeId('a'), nodeId('b'), nodeId('c'), nodeId('d')];
const STABLE = { old: [A, B, C], new: [A, B, C], isMoving: false };
const MOVING = { old: [A, B, C], new: [A, B, D], isMoving: true };
const COPIES: RecordBody = { bodyId: '1'.repeat(32) as BodyId, size: 9, digest: '', where: 'file', chunkCrcs: [] };
const CODED: RecordBody = { ...COPIES, bodyId: '2'.repeat(32) as BodyId, dataShards: 2 };
const PINNED: PromiseReport = {
  state: 'promised',
  promised: ballot(10),
  accepted: null,
  watermark: ZERO_BALLOT,
  isStaged: true,
};
const MISSING = { ...PINNED, isStaged: false };

function start(overrides: Partial<UpdateIntent> = {}, sets = STABLE, suspected: NodeId[] = []): WriteOperation {
  const operation = new WriteOperation({ ...buildPutIntent(opId('1')), body: CODED, ...overrides }, ALL_RULES);
  operation.begin(ballot(10), sets, new Set(suspected));
  return operation;
}

/** Delivers the replies of A, B, C and D in that order, and returns the kinds of the steps. Null is a failure. */
function reply(operation: WriteOperation, ...reports: (PromiseReport | null)[]): WriteStep['kind'][] {
  return reports.map((report, i) => {
    const id = [A, B, C, D][i] as NodeId;
    return (report === null ? operation.onPrepareFailure(id) : operation.onPrepareReply(id, report)).kind;
  });
}

test.each([
  [[], STABLE, 2],
  [[C], STABLE, 1],
  [[B, C], STABLE, 1],
  [[], MOVING, 2],
  [[C], MOVING, 1],
  [[D], MOVING, 1],
])('the k of 2+1 follows the usable replicas of the smaller set (%#)', (unusable, sets, dataShards) => {
  expect(chooseDataShards({ dataShards: 2, parityShards: 1 }, sets, (id) => !unusable.includes(id))).toBe(dataShards);
});

test('a body needs shards on a majority, even if that is more than k + 1', () => {
  const replicas = [A, B, C, D, nodeId('e'), nodeId('f')];
  const quorum = createShardQuorum({ old: replicas, new: replicas, isMoving: false }, 2, ALL_RULES);
  for (const id of [A, B, C]) quorum.recordVote(id);
  expect(quorum.isReached).toBe(false);
  quorum.recordVote(D);
  expect(quorum.isReached).toBe(true);
});

describe('a round with a coded body', () => {
  test.each([
    ['has pinned its shard', PINNED, 'accept'],
    ['lacks its shard', MISSING, 'too-few-shards'],
    ['does not reply', null, 'too-few-shards'],
    ['has promised a higher ballot', { ...PINNED, state: 'rejected', promised: ballot(20) } as const, 'retry'],
  ])('waits beyond the quorum for a replica that %s', (_title, report, kind) => {
    const operation = start();
    expect(reply(operation, PINNED, PINNED, report)).toEqual(['wait', 'wait', kind]);
    expect(operation.hasProposed).toBe(kind === 'accept');
  });

  test('does not wait for a suspected replica', () => {
    expect(reply(start({}, STABLE, [C]), PINNED, PINNED)).toEqual(['wait', 'too-few-shards']);
  });

  test('counts both sets during a rebalance', () => {
    expect(reply(start({}, MOVING), PINNED, PINNED, PINNED, PINNED).at(-1)).toBe('accept');
    expect(reply(start({}, MOVING), PINNED, PINNED, PINNED, MISSING).at(-1)).toBe('too-few-shards');
  });

  test('needs no count to keep the register, or the body that it finds', () => {
    expect(reply(start({ change: () => KEEP }), MISSING, MISSING)).toEqual(['wait', 'finished']);
    const accepted = { ballot: ballot(5), record: { ...createLiveRecord(ballot(5)), body: CODED } };
    expect(reply(start(), { ...MISSING, accepted }, MISSING)).toEqual(['wait', 'accept']);
  });

  test('finds its earlier proposal after the body was restaged, and does not apply the write twice', () => {
    const operation = start();
    reply(operation, PINNED, PINNED);
    const first = operation.onPrepareReply(C, PINNED);
    if (first.kind !== 'accept') throw new Error(first.kind);
    operation.replaceBody(COPIES, false);
    operation.begin(ballot(20), STABLE, new Set());
    operation.onPrepareReply(A, { ...MISSING, accepted: { ballot: ballot(10), record: first.record } });
    expect(operation.onPrepareReply(B, MISSING)).toMatchObject({ kind: 'accept', record: first.record });
  });
});
