import { describe, expect, test } from '@jest/globals';
import { HLC_STEPS_PER_MS, ZERO_BALLOT, type Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import type { OpId } from '../../../../src/common/domain/ids.ts';
import { MAX_META_BYTES, MAX_RECORD_VALUE_BYTES } from '../../../../src/common/domain/limits.ts';
import type { RegisterWrite } from '../../../../src/common/domain/registers/register-update.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import {
  MAX_OP_HISTORY,
  type LiveRecord,
  type ObjectRecord,
} from '../../../../src/common/domain/registers/stored-object.ts';
import { decideAccept, decidePrepare } from '../../../../src/kv/register/acceptor.ts';
import { HybridClock } from '../../../../src/kv/register/hybrid-clock.ts';
import { isConditionMet, type WriteCondition } from '../../../support/conditional-writes.ts';
import { buildRecord, validateWrite, type RecordChange } from '../../../../src/kv/register/proposal.ts';
import { ReadTally } from '../../../../src/kv/register/read-decision.ts';
import { decideRetry } from '../../../../src/kv/register/retry-decision.ts';
import { decideCopy } from '../../../../src/kv/register/copy-decision.ts';
import { ballot, createLiveRecord, nodeId, opId, createTombstone } from '../../../support/register-replica.ts';

const buildAcceptorState = (
  promised: number,
  accepted: number,
  watermark = 0,
): { promised: Ballot; accepted: Ballot; watermark: Ballot } => {
  const at = (hlc: number): Ballot => (hlc === 0 ? ZERO_BALLOT : ballot(hlc));
  return { promised: at(promised), accepted: at(accepted), watermark: at(watermark) };
};

describe('acceptor', () => {
  test.each([
    [0, 5, 'promise'],
    [4, 5, 'promise'],
    [5, 5, 'reject'],
    [6, 5, 'reject'],
  ])('promised %d, PREPARE %d: %s', (promised, requestedHlc, decision) => {
    expect(decidePrepare(buildAcceptorState(promised, 0), ballot(requestedHlc), ALL_RULES)).toBe(decision);
  });
  test.each([
    ['at the promise', buildAcceptorState(5, 0), 5, true, 'accept'],
    ['below the promise', buildAcceptorState(6, 0), 5, true, 'reject'],
    ['above the promise', buildAcceptorState(4, 3), 5, true, 'accept'],
    ['at the tombstone GC watermark, without a local value', buildAcceptorState(5, 0, 5), 5, true, 'reject'],
    ['at the promise but below the watermark', buildAcceptorState(6, 0, 7), 6, true, 'reject'],
    ['below the watermark, with a local value', buildAcceptorState(5, 3, 9), 5, true, 'accept'],
    ['without the body', buildAcceptorState(5, 0), 5, false, 'fetch-body'],
    ['without the body, below the promise', buildAcceptorState(6, 0), 5, false, 'reject'],
    ['repeated', buildAcceptorState(5, 5), 5, true, 'duplicate'],
    ['repeated after its body was corrupted', buildAcceptorState(5, 5), 5, false, 'fetch-body'],
  ])('ACCEPT %s', (_title, acceptorState, requestedHlc, hasBody, decision) => {
    expect(decideAccept(acceptorState, ballot(requestedHlc), hasBody, ALL_RULES)).toBe(decision);
  });
  test('a ballot from a newer layout epoch outranks any timestamp', () => {
    expect(decidePrepare({ ...buildAcceptorState(1_000_000, 0) }, ballot(1, 2), ALL_RULES)).toBe('promise');
  });
  test('an empty register does not repeat a promise that it has purged', () => {
    const state = { ...buildAcceptorState(0, 0), watermark: ballot(5) };
    expect([5, 6].map((hlc) => decidePrepare(state, ballot(hlc), ALL_RULES))).toEqual(['reject', 'promise']);
  });
});

describe('copy', () => {
  test.each([
    [3, 2, 5, 'copy'],
    [5, 2, 5, 'copy'],
    [6, 2, 5, 'blocked-by-promise'],
    [6, 5, 5, 'already-higher'],
    [6, 6, 5, 'already-higher'],
  ])('promised %d, accepted %d, offered %d: %s', (promised, accepted, offered, decision) => {
    expect(decideCopy(buildAcceptorState(promised, accepted, 99), ballot(offered), ALL_RULES)).toBe(decision);
  });
});

describe('conditions', () => {
  const existing = createLiveRecord(ballot(5));
  const table: readonly [WriteCondition, ObjectRecord | null, boolean][] = [
    [{ kind: 'none' }, null, true],
    [{ kind: 'absent' }, null, true],
    [{ kind: 'absent' }, existing, false],
    [{ kind: 'absent' }, createTombstone(ballot(5)), true],
    [{ kind: 'absent' }, { ...(existing as LiveRecord), isHidden: true }, true],
    [{ kind: 'present' }, existing, true],
    [{ kind: 'present' }, createTombstone(ballot(5)), false],
    [{ kind: 'version', versions: [ballot(4), ballot(5)] }, existing, true],
    [{ kind: 'version', versions: [ballot(4)] }, existing, false],
    [{ kind: 'version', versions: [ballot(5)] }, createTombstone(ballot(5)), false],
  ];
  test.each(table)('%j on %j: %p', (condition, current, isMet) => {
    expect(isConditionMet(condition, current)).toBe(isMet);
  });
});

describe('records', () => {
  const body = { bodyId: 'b'.repeat(32) as never, size: 1, digest: '', where: 'inline', chunkCrcs: [] } as const;
  const write: RegisterWrite = {
    kind: 'write',
    value: '',
    contentType: '',
    meta: [],
    body: 'staged',
    hasWork: false,
    isHidden: false,
  };
  const build = (
    change: RecordChange,
    record: ObjectRecord | null,
    hlc: number,
    { id = opId('9') as OpId | null, watermark = ZERO_BALLOT } = {},
  ): ObjectRecord => buildRecord({ opId: id, body }, change, { record, watermark }, ballot(hlc));

  test('keeps the most recent operations in its history, even across deletes', () => {
    let record: ObjectRecord | null = null;
    for (let i = 1; i <= 12; i++)
      record = build(i % 2 === 0 ? { kind: 'delete' } : write, record, i, { id: opId(i.toString(16)) });
    expect(record?.ops).toHaveLength(MAX_OP_HISTORY);
    expect(record?.ops[0]).toEqual({ opId: opId('5'), kind: 'created', version: ballot(5) });
  });
  test('leaves the history unchanged for an idempotent change', () => {
    const first = build(write, null, 5);
    expect(build(write, first, 6, { id: null })).toMatchObject({ version: ballot(6), ops: first.ops });
  });
  test('records the tombstone GC watermark when the key is created and keeps it on overwrite', () => {
    const first = build(write, null, 5, { watermark: ballot(3) });
    expect(first.historyWatermark).toEqual(ballot(3));
    expect(build(write, first, 8, { watermark: ballot(7) }).historyWatermark).toEqual(ballot(3));
  });
  test("uses the write's ballot as the version and preserves the creation time", () => {
    const second = build(write, build(write, null, 5 * HLC_STEPS_PER_MS), 9 * HLC_STEPS_PER_MS);
    expect(second).toMatchObject({ version: ballot(9 * HLC_STEPS_PER_MS), createdMs: 5 });
    const recreated = build(write, createTombstone(ballot(9)), 20 * HLC_STEPS_PER_MS);
    expect(recreated).toMatchObject({ createdMs: 20, ops: [{ kind: 'created' }] });
  });
  test.each<[string, Partial<RegisterWrite>]>([
    ['a long value', { value: 'é'.repeat(MAX_RECORD_VALUE_BYTES / 2 + 1) }],
    [
      'a value and metadata that are too long together',
      { value: 'x'.repeat(MAX_RECORD_VALUE_BYTES), meta: [['a', '']] },
    ],
    ['a metadata entry that could not be decoded', { meta: [['a', 'x'.repeat(MAX_META_BYTES + 1)]] }],
    ['a content type that could not be decoded', { contentType: 'x'.repeat(1000) }],
  ])('rejects %s', (_, fields) => {
    expect(validateWrite({ ...write, ...fields }, body)).toMatchObject({ code: 'DHT_ERR_TOO_LARGE' });
  });
});

describe('retry', () => {
  const ownOpId = opId('1');
  const otherOpIds = (count: number): ReturnType<typeof opId>[] =>
    Array.from({ length: count }, (_, i) => opId((i + 2).toString(16)));
  const firstAttempt = { firstBallot: ballot(10), baseVersion: ballot(5) };
  /** Builds a record with one operation per ballot, starting at `oldest`. */
  const buildHistory = (ids: readonly ReturnType<typeof opId>[], oldest: number): ObjectRecord => {
    const record = createLiveRecord(ballot(oldest + ids.length - 1), ids);
    return { ...record, ops: record.ops.map((op, i) => ({ ...op, version: ballot(oldest + i) })) };
  };
  const withWatermark = (record: ObjectRecord, watermark: Ballot): ObjectRecord => ({
    ...record,
    historyWatermark: watermark,
  });
  test.each<readonly [string, ObjectRecord | null, Ballot, string]>([
    [
      'applied if the operation is in the history',
      createLiveRecord(ballot(20), [opId('3'), ownOpId]),
      ZERO_BALLOT,
      'applied',
    ],
    [
      'applied if the operation is in the history, even after an intervening tombstone GC',
      withWatermark(createLiveRecord(ballot(20), [ownOpId]), ballot(11)),
      ZERO_BALLOT,
      'applied',
    ],
    [
      'unknown if the history was purged after the first ACCEPT',
      withWatermark(createLiveRecord(ballot(20), otherOpIds(1)), ballot(10)),
      ZERO_BALLOT,
      'unknown',
    ],
    ['unknown if the key is absent and the watermark has reached the first ACCEPT', null, ballot(10), 'unknown'],
    [
      'not applied if the version is unchanged since the first attempt',
      createLiveRecord(ballot(5), otherOpIds(8)),
      ZERO_BALLOT,
      'not-applied',
    ],
    [
      'not applied if the version changed and the history is complete',
      createLiveRecord(ballot(20), otherOpIds(7)),
      ZERO_BALLOT,
      'not-applied',
    ],
    [
      'unknown if the history is at capacity and starts after the first ACCEPT',
      buildHistory(otherOpIds(8), 11),
      ZERO_BALLOT,
      'unknown',
    ],
    [
      'unknown if the history is at capacity and starts at the first ACCEPT',
      buildHistory(otherOpIds(8), 10),
      ZERO_BALLOT,
      'unknown',
    ],
    [
      'not applied if the history is at capacity but starts before the first ACCEPT',
      buildHistory(otherOpIds(8), 9),
      ZERO_BALLOT,
      'not-applied',
    ],
    [
      'applied if the history is at capacity and contains the operation',
      buildHistory([...otherOpIds(7), ownOpId], 9),
      ZERO_BALLOT,
      'applied',
    ],
    [
      'unknown if tombstone GC ran after the first ACCEPT, even if the history starts earlier',
      withWatermark(buildHistory(otherOpIds(8), 9), ballot(10)),
      ZERO_BALLOT,
      'unknown',
    ],
  ])('%s', (_title, current, watermark, kind) => {
    expect(decideRetry(ownOpId, firstAttempt, current, current?.ops ?? [], watermark, ALL_RULES).kind).toBe(kind);
  });
  test('not applied if the key is still absent', () => {
    expect(decideRetry(ownOpId, { ...firstAttempt, baseVersion: null }, null, [], ballot(9), ALL_RULES).kind).toBe(
      'not-applied',
    );
  });
});

describe('hybrid logical clock', () => {
  const now = 1_000_000;
  test('follows wall time and never repeats', () => {
    const clock = new HybridClock();
    expect(clock.next(now, 0)).toBe(now * HLC_STEPS_PER_MS);
    expect(clock.next(now, 0)).toBe(now * HLC_STEPS_PER_MS + 1);
    expect(clock.next(now - 5000, 0)).toBe(now * HLC_STEPS_PER_MS + 2);
    expect(clock.next(now + 1, 0)).toBe((now + 1) * HLC_STEPS_PER_MS);
  });
  test('advances past a conflicting ballot', () => {
    const clock = new HybridClock();
    const conflictingHlc = (now + 59_000) * HLC_STEPS_PER_MS;
    expect(clock.next(now, conflictingHlc)).toBe(conflictingHlc + 1);
    expect(clock.next(now, 0)).toBe(conflictingHlc + 2);
  });
  test('outranks a far-future ballot without advancing the clock itself', () => {
    const clock = new HybridClock();
    const conflictingHlc = (now + 61_000) * HLC_STEPS_PER_MS;
    expect(clock.next(now, conflictingHlc)).toBe(conflictingHlc + 1);
    expect(clock.next(now, 0)).toBeLessThan(conflictingHlc);
  });
});

describe('read', () => {
  const sets = { old: [nodeId('a'), nodeId('b'), nodeId('c')], new: [], isMoving: false };
  const at = (hlc: number, version = hlc): { ballot: Ballot; record: ObjectRecord } => ({
    ballot: ballot(hlc),
    record: createLiveRecord(ballot(version)),
  });
  test('completes when a quorum has the same accepted ballot', () => {
    const tally = new ReadTally(sets, ALL_RULES);
    expect(tally.add(nodeId('a'), at(5))).toBe('wait');
    expect(tally.add(nodeId('b'), at(5))).toBe('agreed');
    expect(tally.holders).toEqual([nodeId('a'), nodeId('b')]);
  });
  test('is undecided if two replicas hold the same version at different ballots, until a third matches', () => {
    const tally = new ReadTally(sets, ALL_RULES);
    tally.add(nodeId('a'), at(5, 5));
    expect(tally.add(nodeId('b'), at(8, 5))).toBe('split');
    expect(tally.add(nodeId('c'), at(8, 5))).toBe('agreed');
    expect(tally.highest?.ballot).toEqual(ballot(8));
  });
  test('does not complete with a majority if another replica has a higher ballot', () => {
    const tally = new ReadTally(sets, ALL_RULES);
    tally.add(nodeId('a'), at(8));
    tally.add(nodeId('b'), at(5));
    expect(tally.add(nodeId('c'), at(5))).toBe('split');
  });
  test('returns absent if no quorum member has the key', () => {
    const tally = new ReadTally(sets, ALL_RULES);
    tally.add(nodeId('a'), null);
    expect(tally.add(nodeId('b'), null)).toBe('agreed');
    expect(tally.highest).toBeNull();
  });
  test('fails once a majority of replicas has failed', () => {
    const tally = new ReadTally(sets, ALL_RULES);
    tally.fail(nodeId('a'));
    expect(tally.fail(nodeId('b'))).toBe('impossible');
  });
});
