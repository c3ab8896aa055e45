import { describe, expect, test } from '@jest/globals';
import type { ReadResult, WriteResult } from '../../../loadtest/lib/responses.ts';
import { KeyChecker } from '../../../loadtest/lib/key-checker.ts';

const NODE = '0'.repeat(32);
const formatVersion = (clock: number, epoch = 1): string => `${epoch.toString(16)}-${clock.toString(16)}-${NODE}`;
const acknowledgedPut = (clock: number): WriteResult => ({ kind: 'acknowledged', version: formatVersion(clock) });
const acknowledgedDelete: WriteResult = { kind: 'acknowledged', version: null };
const unknownOutcome: WriteResult = { kind: 'unknown', detail: '' };
const notApplied: WriteResult = { kind: 'not-applied', detail: '' };
/** Builds a successful read. `generation` is the load test's write number, which determines the body. */
const foundResult = (generation: number, clock: number, sha256 = `${generation}`): ReadResult => ({
  kind: 'found',
  generation,
  version: formatVersion(clock),
  size: 1,
  sha256,
});
const absent: ReadResult = { kind: 'absent' };
const getExpectedDigest = (_key: string, generation: number): string => `${generation}`;
const createExclusiveChecker = (): KeyChecker =>
  new KeyChecker('k', getExpectedDigest, { isExclusive: true, initial: 'absent' });
const createSharedChecker = (): KeyChecker =>
  new KeyChecker('k', getExpectedDigest, { isExclusive: false, initial: 0 });

test('orders reads by S3 version ID, and reports a read without a version ID as corrupt', () => {
  const checker = createSharedChecker();
  const read = (id: string): string => checker.checkRead({ ...foundResult(1, 0), version: id } as ReadResult).kind;
  expect(['0000000000001f', '00000000000020', '00000000000020', '0000000000001f', 'null', ''].map(read)).toEqual([
    'ok',
    'ok',
    'ok',
    'stale',
    'corrupt',
    'corrupt',
  ]);
});

describe('a key with a single writer', () => {
  test('reports a missing object as lost after an acknowledged PUT', () => {
    const checker = createExclusiveChecker();
    checker.recordWrite(1, acknowledgedPut(5));
    expect(checker.checkRead(foundResult(1, 5)).kind).toBe('ok');
    expect(checker.checkRead(absent).kind).toBe('lost');
  });

  test('reports a failed read as unavailable', () => {
    const checker = createExclusiveChecker();
    checker.recordWrite(1, acknowledgedPut(5));
    expect(checker.checkRead({ kind: 'unavailable', detail: '' }).kind).toBe('unavailable');
  });

  test('accepts either state after a PUT with an unknown outcome', () => {
    const checker = createExclusiveChecker();
    checker.recordWrite(1, unknownOutcome);
    expect(checker.checkRead(absent).kind).toBe('ok');
    expect(checker.checkRead(foundResult(1, 5)).kind).toBe('ok');
  });

  test('allows a PUT with an unknown outcome to take effect after a later PUT', () => {
    const checker = createExclusiveChecker();
    checker.recordWrite(1, unknownOutcome);
    checker.recordWrite(2, acknowledgedPut(5));
    expect(checker.checkRead(foundResult(2, 5)).kind).toBe('ok');
    expect(checker.checkRead(foundResult(1, 9)).kind).toBe('ok');
  });

  test('accepts either state after a DELETE with an unknown outcome', () => {
    const checker = createExclusiveChecker();
    checker.recordWrite(1, acknowledgedPut(5));
    checker.recordWrite('absent', unknownOutcome);
    expect(checker.checkRead(foundResult(1, 5)).kind).toBe('ok');
    expect(checker.checkRead(absent).kind).toBe('ok');
  });

  test('reports the value of a PUT that was not applied as stale', () => {
    const checker = createExclusiveChecker();
    checker.recordWrite(1, acknowledgedPut(5));
    checker.recordWrite(2, notApplied);
    expect(checker.checkRead(foundResult(1, 5)).kind).toBe('ok');
    expect(checker.checkRead(foundResult(2, 6)).kind).toBe('stale');
  });

  test('reports an object that reappears after an acknowledged DELETE as stale', () => {
    const checker = createExclusiveChecker();
    checker.recordWrite(1, acknowledgedPut(5));
    checker.recordWrite('absent', acknowledgedDelete);
    expect(checker.checkRead(absent).kind).toBe('ok');
    expect(checker.checkRead(foundResult(1, 5)).kind).toBe('stale');
  });
});

describe('a key with multiple writers', () => {
  test('accepts a value from another writer, and reports a missing object as lost', () => {
    const checker = createSharedChecker();
    checker.recordWrite(1, acknowledgedPut(5));
    expect(checker.checkRead(foundResult(9, 6)).kind).toBe('ok');
    expect(checker.checkRead(absent).kind).toBe('lost');
  });

  test('reports a version as stale if a newer version was already observed', () => {
    const checker = createSharedChecker();
    expect(checker.checkRead(foundResult(9, 6)).kind).toBe('ok');
    expect(checker.checkRead(foundResult(3, 5)).kind).toBe('stale');
    expect(checker.checkRead(foundResult(3, 0x10)).kind).toBe('ok');
    expect(checker.checkRead(foundResult(9, 6)).kind).toBe('stale');
  });

  test('orders versions by epoch before clock', () => {
    const checker = createSharedChecker();
    checker.expectAtLeast(formatVersion(900, 2));
    expect(checker.checkRead({ ...foundResult(1, 0), version: formatVersion(1, 0x10) } as ReadResult).kind).toBe('ok');
    expect(checker.checkRead({ ...foundResult(1, 0), version: formatVersion(999, 2) } as ReadResult).kind).toBe(
      'stale',
    );
  });
});

test('reports a body as corrupt if its digest does not match the write that produced it', () => {
  expect(createSharedChecker().checkRead(foundResult(2, 6, 'other')).kind).toBe('corrupt');
  expect(createSharedChecker().checkRead(foundResult(NaN, 6)).kind).toBe('corrupt');
});
