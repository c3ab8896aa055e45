import { describe, expect, test } from '@jest/globals';
import { fc } from '../../../../support/property-testing.ts';
import { getPrefixUpperBound, compareNames } from '../../../../../src/common/domain/registers/name-order.ts';

const keyArbitrary = fc.oneof(
  fc.string({ unit: 'binary', maxLength: 6 }),
  fc
    .array(
      fc.constantFrom('a', 'b', '/', '\x7f', '\x80', '\u07ff', '\ud7ff', '\ue000', '\uffff', '\u{10000}', '\u{10ffff}'),
      { maxLength: 5 },
    )
    .map((parts) => parts.join('')),
);

describe('object key order', () => {
  test('matches UTF-8 byte order', async () => {
    await fc.assert(
      fc.property(
        keyArbitrary,
        keyArbitrary,
        (a, b) => Math.sign(compareNames(a, b)) === Buffer.compare(Buffer.from(a), Buffer.from(b)),
      ),
    );
  });

  test('sorts surrogate pairs after all other code units', () => {
    const [single, pair] = ['\uffff', '\u{10000}'];
    expect(compareNames(single, pair)).toBeLessThan(0);
    expect(single < pair).toBe(false);
  });

  test('the upper bound of a prefix is the smallest string above every key with that prefix', async () => {
    await fc.assert(
      fc.property(keyArbitrary, keyArbitrary, keyArbitrary, (prefix, rest, other) => {
        const upperBound = getPrefixUpperBound(prefix);
        if (upperBound === null) return /^\u{10ffff}*$/u.test(prefix);
        const isBelow = compareNames(prefix + rest, upperBound) < 0;
        const isTight =
          compareNames(other, prefix) < 0 || other.startsWith(prefix) || compareNames(other, upperBound) >= 0;
        return (
          isBelow &&
          isTight &&
          upperBound.isWellFormed() &&
          Buffer.byteLength(upperBound) <= Buffer.byteLength(prefix) + 1
        );
      }),
    );
  });
});
