import { describe, expect, test } from '@jest/globals';
import type { ReadAnswer, WriteAnswer } from '../../../loadtest/lib/answers.ts';
import { KeyWatch } from '../../../loadtest/lib/key-watch.ts';

const NODE = '0'.repeat(32);
const version = (clock: number, epoch = 1): string => `${epoch.toString(16)}-${clock.toString(16)}-${NODE}`;
const acknowledged = (clock: number): WriteAnswer => ({ kind: 'acknowledged', version: version(clock) });
const deleted: WriteAnswer = { kind: 'acknowledged', version: null };
const unknown: WriteAnswer = { kind: 'unknown', detail: '' };
const notApplied: WriteAnswer = { kind: 'not-applied', detail: '' };
const found = (generation: number, clock: number, sha256 = `${generation}`): ReadAnswer => ({
  kind: 'found',
  generation,
  version: version(clock),
  size: 1,
  sha256,
});
const absent: ReadAnswer = { kind: 'absent' };
const digest = (_key: string, generation: number): string => `${generation}`;
const watchExclusiveKey = (): KeyWatch => new KeyWatch('k', digest, { isOwn: true, initial: 'absent' });
const watchSharedKey = (): KeyWatch => new KeyWatch('k', digest, { isOwn: false, initial: 0 });

test('orders reads by S3 version ID, and reports a read without one as corrupt', () => {
  const watch = watchSharedKey();
  const read = (id: string): string => watch.judge({ ...found(1, 0), version: id } as ReadAnswer).kind;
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
    const watch = watchExclusiveKey();
    watch.wrote(1, acknowledged(5));
    expect(watch.judge(found(1, 5)).kind).toBe('ok');
    expect(watch.judge(absent).kind).toBe('lost');
  });

  test('reports a failed read as unavailable', () => {
    const watch = watchExclusiveKey();
    watch.wrote(1, acknowledged(5));
    expect(watch.judge({ kind: 'unavailable', detail: '' }).kind).toBe('unavailable');
  });

  test('accepts either state after a PUT with an unknown outcome', () => {
    const watch = watchExclusiveKey();
    watch.wrote(1, unknown);
    expect(watch.judge(absent).kind).toBe('ok');
    expect(watch.judge(found(1, 5)).kind).toBe('ok');
  });

  test('allows a PUT with an unknown outcome to take effect after a later PUT', () => {
    const watch = watchExclusiveKey();
    watch.wrote(1, unknown);
    watch.wrote(2, acknowledged(5));
    expect(watch.judge(found(2, 5)).kind).toBe('ok');
    expect(watch.judge(found(1, 9)).kind).toBe('ok');
  });

  test('accepts either state after a DELETE with an unknown outcome', () => {
    const watch = watchExclusiveKey();
    watch.wrote(1, acknowledged(5));
    watch.wrote('absent', unknown);
    expect(watch.judge(found(1, 5)).kind).toBe('ok');
    expect(watch.judge(absent).kind).toBe('ok');
  });

  test('reports the value of a PUT that was not applied as stale', () => {
    const watch = watchExclusiveKey();
    watch.wrote(1, acknowledged(5));
    watch.wrote(2, notApplied);
    expect(watch.judge(found(1, 5)).kind).toBe('ok');
    expect(watch.judge(found(2, 6)).kind).toBe('stale');
  });

  test('reports an object that reappears after an acknowledged DELETE as stale', () => {
    const watch = watchExclusiveKey();
    watch.wrote(1, acknowledged(5));
    watch.wrote('absent', deleted);
    expect(watch.judge(absent).kind).toBe('ok');
    expect(watch.judge(found(1, 5)).kind).toBe('stale');
  });
});

describe('a key with multiple writers', () => {
  test("accepts another writer's generation, and reports a missing object as lost", () => {
    const watch = watchSharedKey();
    watch.wrote(1, acknowledged(5));
    expect(watch.judge(found(9, 6)).kind).toBe('ok');
    expect(watch.judge(absent).kind).toBe('lost');
  });

  test('reports a version older than one already observed as stale', () => {
    const watch = watchSharedKey();
    expect(watch.judge(found(9, 6)).kind).toBe('ok');
    expect(watch.judge(found(3, 5)).kind).toBe('stale');
    expect(watch.judge(found(3, 0x10)).kind).toBe('ok');
    expect(watch.judge(found(9, 6)).kind).toBe('stale');
  });

  test('orders versions by epoch before clock', () => {
    const watch = watchSharedKey();
    watch.expectAtLeast(version(900, 2));
    expect(watch.judge({ ...found(1, 0), version: version(1, 0x10) } as ReadAnswer).kind).toBe('ok');
    expect(watch.judge({ ...found(1, 0), version: version(999, 2) } as ReadAnswer).kind).toBe('stale');
  });
});

test('reports a body that does not match its generation as corrupt', () => {
  expect(watchSharedKey().judge(found(2, 6, 'other')).kind).toBe('corrupt');
  expect(watchSharedKey().judge(found(NaN, 6)).kind).toBe('corrupt');
});
