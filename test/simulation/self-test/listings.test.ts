import { describe, expect, test } from '@jest/globals';
import { checkListing, checkOrder, type Listing } from '../harness/checkers/listings.ts';
import type { ObjectEntry } from '../harness/history.ts';

const buildListing = (names: readonly string[], overrides: Partial<Listing> = {}): Listing => ({
  client: 'c',
  prefix: '',
  delimiter: null,
  startAt: 100,
  endAt: 200,
  names,
  commonPrefixes: [],
  ...overrides,
});

const put = (invokeAt: number, returnAt: number | null): ObjectEntry => ({
  client: 'c',
  key: 'a',
  op: { kind: 'put', writeId: 't', condition: { kind: 'none' } },
  invokeAt,
  returnAt,
  result: returnAt === null ? null : { kind: 'stored', isCreated: true },
});
const remove = (invokeAt: number, returnAt: number | null): ObjectEntry => ({
  client: 'c',
  key: 'a',
  op: { kind: 'delete', condition: { kind: 'none' } },
  invokeAt,
  returnAt,
  result: returnAt === null ? null : { kind: 'deleted', wasPresent: true },
});

const countViolationsIfListed = (entries: readonly ObjectEntry[]): number =>
  checkListing(buildListing(['a']), entries, ['a']).length;
const countViolationsIfOmitted = (entries: readonly ObjectEntry[]): number =>
  checkListing(buildListing([]), entries, ['a']).length;

describe('listing checker', () => {
  test('reports a listing that omits a key that existed the whole time', () => {
    expect(countViolationsIfOmitted([put(10, 20)])).toBe(1);
    expect(countViolationsIfListed([put(10, 20)])).toBe(0);
    expect(countViolationsIfOmitted([remove(1, 5), put(10, 20), put(150, 160)])).toBe(1);
  });

  test('reports a listing that includes a key that was absent the whole time', () => {
    expect(countViolationsIfListed([])).toBe(1);
    expect(countViolationsIfListed([put(10, 20), remove(30, 40)])).toBe(1);
    expect(countViolationsIfOmitted([put(10, 20), remove(30, 40)])).toBe(0);
  });

  test.each<readonly [string, readonly ObjectEntry[]]>([
    ['concurrent put', [put(150, 160)]],
    ['concurrent delete', [put(10, 20), remove(190, 300)]],
    ['put with an unknown outcome', [put(10, null)]],
    ['delete with an unknown outcome', [put(10, 20), remove(15, null)]],
    ['overlapping put and delete', [put(10, 50), remove(20, 40)]],
  ])('allows a key to be listed or omitted: %s', (_title, entries) => {
    expect(countViolationsIfListed(entries)).toBe(0);
    expect(countViolationsIfOmitted(entries)).toBe(0);
  });

  test('requires the common prefix instead of the keys under it', () => {
    const entries = [{ ...put(10, 20), key: 'd/a' }];
    const check = (names: readonly string[], commonPrefixes: readonly string[]): number =>
      checkListing(buildListing(names, { delimiter: '/', commonPrefixes }), entries, ['d/a']).length;
    expect(check([], ['d/'])).toBe(0);
    expect(check([], [])).toBe(1);
    expect(check(['d/a'], ['d/'])).toBe(1);
  });

  test('requires sorted, unique keys that match the prefix', () => {
    expect(checkOrder(buildListing(['a', 'b', '～', '\u{10400}']))).toEqual([]);
    expect(checkOrder(buildListing(['\u{10400}', '～']))).toHaveLength(1);
    expect(checkOrder(buildListing(['a', 'a']))).toHaveLength(1);
    expect(checkOrder(buildListing(['x'], { prefix: 'y' }))).toHaveLength(1);
  });
});
