import { describe, expect, test } from '@jest/globals';
import { checkLinearizability, type HistoryEntry } from '../harness/checkers/linearizability.ts';
import { OBJECT_MODEL, type ModelOp, type ModelResult } from '../harness/checkers/object-model.ts';

type Entry = HistoryEntry<ModelOp, ModelResult>;
const createEntry = (
  invokeAt: number,
  returnAt: number | null,
  op: ModelOp,
  result: ModelResult | null,
  key = 'k',
): Entry => ({ client: 'c', key, op, invokeAt, returnAt, result });
const put = (from: number, to: number | null, value: string, isCreated = false, key = 'k'): Entry =>
  createEntry(
    from,
    to,
    { kind: 'put', writeId: value, condition: { kind: 'none' } },
    to === null ? null : { kind: 'stored', isCreated },
    key,
  );
const get = (from: number, to: number, value: string | null, key = 'k'): Entry =>
  createEntry(from, to, { kind: 'get' }, { kind: 'value', writeId: value }, key);
const check = (...history: readonly Entry[]): string => checkLinearizability(history, OBJECT_MODEL, 10_000).kind;

describe('the linearizability checker', () => {
  test('accepts a sequential history', () => {
    expect(check(get(0, 1, null), put(2, 3, 'a', true), get(4, 5, 'a'), put(6, 7, 'b'), get(8, 9, 'b'))).toBe(
      'linearizable',
    );
  });
  test('detects a stale read', () => {
    expect(check(put(0, 1, 'a', true), put(2, 3, 'b'), get(4, 5, 'a'))).toBe('violation');
  });
  test('allows either order of concurrent writes, but requires readers to agree', () => {
    const puts = [put(0, 1, 'z', true), put(2, 10, 'a'), put(2, 10, 'b')];
    expect(check(...puts, get(11, 12, 'a'))).toBe('linearizable');
    expect(check(...puts, get(11, 12, 'b'))).toBe('linearizable');
    expect(check(...puts, get(11, 12, 'a'), get(13, 14, 'b'))).toBe('violation');
  });
  test('allows a write with an unknown outcome to apply late or never, but at most once', () => {
    const unknownPut = put(2, null, 'b');
    expect(check(put(0, 1, 'a', true), unknownPut, get(5, 6, 'a'))).toBe('linearizable');
    expect(check(put(0, 1, 'a', true), unknownPut, get(5, 6, 'a'), get(7, 8, 'b'))).toBe('linearizable');
    expect(check(put(0, 1, 'a', true), unknownPut, get(5, 6, 'b'), get(7, 8, 'a'))).toBe('violation');
  });
  test('rejects a write that takes effect before its invocation', () => {
    expect(check(get(0, 1, 'a'), put(2, 3, 'a', true))).toBe('violation');
  });
  test('checks conditional writes against the current value', () => {
    const cas = (value: string, expectedValue: string, result: ModelResult): Entry =>
      createEntry(4, 5, { kind: 'put', writeId: value, condition: { kind: 'tag', tag: expectedValue } }, result);
    expect(check(put(0, 1, 'a', true), cas('b', 'a', { kind: 'stored', isCreated: false }))).toBe('linearizable');
    expect(check(put(0, 1, 'a', true), cas('b', 'z', { kind: 'stored', isCreated: false }))).toBe('violation');
    expect(check(put(0, 1, 'a', true), cas('b', 'a', { kind: 'precondition-failed' }))).toBe('violation');
  });
  test('checks keys independently and reports the failing key', () => {
    const result = checkLinearizability([put(0, 1, 'a', true, 'x'), get(2, 3, 'a', 'y')], OBJECT_MODEL, 10_000);
    expect(result).toMatchObject({ kind: 'violation', key: 'y' });
  });
  test('returns undecided at the step limit', () => {
    const pendingPuts = Array.from({ length: 12 }, (_, i) => put(0, null, `${i}`));
    expect(checkLinearizability([...pendingPuts, get(1, 2, 'unwritten')], OBJECT_MODEL, 100).kind).toBe('undecided');
  });
});
