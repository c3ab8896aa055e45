/** The drill is too slow for CI. These tests show that its comparison can fail. */
import { expect, test } from '@jest/globals';
import { compareEntries, selectOffsiteState, type Entry } from './inventory.ts';

const attributes = { sha256: 'a', ContentLength: 1, ETag: '"e"', TagSet: ['a=b'] };
const current: Entry = { key: 'k', versionId: '2', isLatest: true, isDeleteMarker: false, attributes };
const noncurrent: Entry = { ...current, versionId: '1', isLatest: false };
const change = (changes: object): Entry => ({ ...current, attributes: { ...attributes, ...changes } });

test.each([
  ['a lost version', [current]],
  ['other bytes', [change({ sha256: 'b' }), noncurrent]],
  ['lost tags', [change({ TagSet: [] }), noncurrent]],
  ['another ETag', [change({ ETag: '"f"' }), noncurrent]],
])('the comparison rejects %s', (_name, actual) => {
  expect(() => compareEntries(actual, [current, noncurrent])).toThrow();
});

test('an off-site restore may lose versions and ETags, but not bytes', () => {
  const expected = selectOffsiteState([current, noncurrent]);
  expect(compareEntries(selectOffsiteState([change({ ETag: '"f"' })]), expected)).toContain('1 current versions');
  expect(() => compareEntries(selectOffsiteState([change({ sha256: 'b' })]), expected)).toThrow();
});
