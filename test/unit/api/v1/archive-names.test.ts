import { expect, test } from '@jest/globals';
import { ArchiveNames } from '../../../../src/api/v1/archive-names.ts';

const toNames = (keys: readonly string[]): string[] => {
  const names = new ArchiveNames();
  return keys.map((key) => names.add(key));
};

test.each([
  ['trip/día 1/.hidden.tar.gz', 'trip/día 1/.hidden.tar.gz'],
  ['../../a', '._/._/a'],
  ['./a/.. ', '_/a/.._'],
  ['/etc//a', '_/etc/_/a'],
  ['C:\\..\\a', 'C__.._a'],
  ['a\nb?', 'a_b_'],
  ['NUL.txt', '_NUL.txt'],
  ['folder/', 'folder/_'],
])('the key %j gets the name %j', (key, name) => {
  expect(toNames([key])).toEqual([name]);
});

test('no entry overwrites another', () => {
  expect(toNames(['A.txt', 'a.txt', 'a~1.txt'])).toEqual(['A.txt', 'a~1.txt', 'a~1~2.txt']);
  expect(toNames(['a:', 'a_'])).toEqual(['a_', 'a_~1']);
  expect(toNames(['e\u0301', '\u00e9'])).toEqual(['e\u0301', '\u00e9~1']);
  expect(toNames(['a', 'a/b', 'a/c'])).toEqual(['a', 'a~1/b', 'a~1/c']);
});

test.each([
  [['A/x', 'a']],
  [['A', 'a/x']],
  [['a', 'a/x', 'a_', 'a_/x']],
  [['a:/x', 'a_']],
  [['a/b/x', 'a/b/y', 'A/B']],
  [['x'.repeat(300), `${'x'.repeat(301)}/a`, `${'x'.repeat(301)}/b`, 'x'.repeat(302)]],
  [[`${'é'.repeat(200)}/${'😀'.repeat(100)}.jpg`, `a.${'x'.repeat(300)}`, `a.${'x'.repeat(301)}`]],
])('the keys of case %# can be extracted into one directory', (keys) => {
  for (const order of [keys, keys.toReversed()]) {
    const names = toNames(order).map((name) => name.toLowerCase());
    expect(new Set(names).size).toBe(keys.length);
    expect(names.filter((name) => names.some((other) => other.startsWith(`${name}/`)))).toEqual([]);
    expect(names.flatMap((name) => name.split('/')).filter((segment) => Buffer.byteLength(segment) > 255)).toEqual([]);
    expect(names.every((name) => name.isWellFormed())).toBe(true);
  }
});

test('a name that is too long keeps its extension', () => {
  expect(toNames([`${'x'.repeat(300)}.jpg`])).toEqual([`${'x'.repeat(250)}.jpg`]);
});
