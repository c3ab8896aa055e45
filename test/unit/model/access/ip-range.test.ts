import { expect, test } from '@jest/globals';
import { isInRange } from '../../../../src/model/access/ip-range.ts';

test.each([
  ['10.1.2.3', '10.0.0.0/8', true],
  ['11.1.2.3', '10.0.0.0/8', false],
  ['10.1.2.3', '10.1.2.3', true],
  ['10.1.2.4', '10.1.2.3', false],
  ['10.1.2.129', '10.1.2.128/25', true],
  ['10.1.2.127', '10.1.2.128/25', false],
  ['255.255.255.255', '0.0.0.0/0', true],
  // How a socket for both versions shows an IPv4 address.
  ['::ffff:10.1.2.3', '10.0.0.0/8', true],
  ['2001:db8::1', '2001:db8::/32', true],
  ['2001:db9::1', '2001:db8::/32', false],
  ['2001:db8:0:0:0:0:0:1', '2001:db8::1', true],
  ['::1', '::/0', true],
  ['10.1.2.3', '::/0', false],
  ['::1', '0.0.0.0/0', false],
])('%s in %s: %s', (address, range, isIn) => {
  expect(isInRange(address, range)).toBe(isIn);
});

test.each(['', 'x', '10.0.0.0/', '10.0.0.0/x', '10.0.0.0/33', '10.0.0.0/-1', '10.0.0/8', '10.0.0.256/8', '1::2::3/8'])(
  'nothing is in "%s"',
  (range) => {
    expect(isInRange('10.0.0.0', range)).toBe(false);
    expect(isInRange('1::2', range)).toBe(false);
  },
);
