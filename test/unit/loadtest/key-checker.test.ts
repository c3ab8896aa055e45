import { describe, expect, test } from '@jest/globals';
import type { ReadResult, WriteResult } from '../../../loadtest/lib/responses.ts';
import { KeyChecker } from '../../../loadtest/lib/key-checker.ts';

const NODE = '0'.repeat(32);
const version = (clock: number, epoch = 1): string => `${epoch.toString(16)}-${clock.toString(16)}-${NODE}`;
const acknowledged = (clock: number): WriteResult => ({ kind: 'acknowledged', version: version(clock) });
const deleted: WriteResult = { kind: 'acknowledged', version: null };
const unknown: WriteResult = { kind: 'unknown', detail: '' };
const notApplied: WriteResult = { kind: 'not-applied', detail: '' };
const found = (generation: number, clock: number, sha256 = `${generation}`): ReadResult => ({
  kind: 'found',
  generation,
  version: version(clock),
  size: 1,
  sha256,
});
const absent: ReadResult = { kind: 'absent' };
const digest = (_key: string, generation: number): string => `${generation}`;
const createExclusiveChecker = (): KeyChecker => new KeyChecker('k', digest, { isExclusive: true, initial: 'absent' });
const createSharedChecker = (): KeyChecker => new KeyChecker('k', digest, { isExclusive: false, initial: 0 });

test('orders reads by S3 version ID, and reports a read without one as corrupt', () => {
  const checker = createSharedChecker();
  const read = (id: string): string => checker.checkRead({ ...found(1, 0), version: id } as ReadResult).kind;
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
    checker.recordWrite(1, acknowledged(5));
    expect(checker.checkRead(found(1, 5)).kind).toBe('ok');
    expect(checker.checkRead(absent).kind).toBe('lost');
  });

  test('reports a failed read as unavailable', () => {
    const checker = createExclusiveChecker();
    checker.recordWrite(1, acknowledged(5));
    expect(checker.checkRead({ kind: 'unavailable', detail: '' }).kind).toBe('unavailable');
  });

  test('accepts either state after a PUT with an unknown outcome', () => {
    const checker = createExclusiveChecker();
    checker.recordWrite(1, unknown);
    expect(checker.checkRead(absent).kind).toBe('ok');
    expect(checker.checkRead(found(1, 5)).kind).toBe('ok');
  });

  test('allows a PUT with an unknown outcome to take effect after a later PUT', () => {
    const checker = createExclusiveChecker();
    checker.recordWrite(1, unknown);
    checker.recordWrite(2, acknowledged(5));
    expect(checker.checkRead(found(2, 5)).kind).toBe('ok');
    expect(checker.checkRead(found(1, 9)).kind).toBe('ok');
  });

  test('accepts either state after a DELETE with an unknown outcome', () => {
    const checker = createExclusiveChecker();
    checker.recordWrite(1, acknowledged(5));
    checker.recordWrite('absent', unknown);
    expect(checker.checkRead(found(1, 5)).kind).toBe('ok');
    expect(checker.checkRead(absent).kind).toBe('ok');
  });

  test('reports the value of a PUT that was not applied as stale', () => {
    const checker = createExclusiveChecker();
    checker.recordWrite(1, acknowledged(5));
    checker.recordWrite(2, notApplied);
    expect(checker.checkRead(found(1, 5)).kind).toBe('ok');
    expect(checker.checkRead(found(2, 6)).kind).toBe('stale');
  });

  test('reports an object that reappears after an acknowledged DELETE as stale', () => {
    const checker = createExclusiveChecker();
    checker.recordWrite(1, acknowledged(5));
    checker.recordWrite('absent', deleted);
    expect(checker.checkRead(absent).kind).toBe('ok');
    expect(checker.checkRead(found(1, 5)).kind).toBe('stale');
  });
});

describe('a key with multiple writers', () => {
  test("accepts another writer's generation, and reports a missing object as lost", () => {
    const checker = createSharedChecker();
    checker.recordWrite(1, acknowledged(5));
    expect(checker.checkRead(found(9, 6)).kind).toBe('ok');
    expect(checker.checkRead(absent).kind).toBe('lost');
  });

  test('reports a version older than one already observed as stale', () => {
    const checker = createSharedChecker();
    expect(checker.checkRead(found(9, 6)).kind).toBe('ok');
    expect(checker.checkRead(found(3, 5)).kind).toBe('stale');
    expect(checker.checkRead(found(3, 0x10)).kind).toBe('ok');
    expect(checker.checkRead(found(9, 6)).kind).toBe('stale');
  });

  test('orders versions by epoch before clock', () => {
    const checker = createSharedChecker();
    checker.expectAtLeast(version(900, 2));
    expect(checker.checkRead({ ...found(1, 0), version: version(1, 0x10) } as ReadResult).kind).toBe('ok');
    expect(checker.checkRead({ ...found(1, 0), version: version(999, 2) } as ReadResult).kind).toBe('stale');
  });
});

test('reports a body that does not match its generation as corrupt', () => {
  expect(createSharedChecker().checkRead(found(2, 6, 'other')).kind).toBe('corrupt');
  expect(createSharedChecker().checkRead(found(NaN, 6)).kind).toBe('corrupt');
});
