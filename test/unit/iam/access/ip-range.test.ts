import { expect, test } from '@jest/globals';
import { isInRange } from '../../../../src/iam/access/ip-range.ts';

test.each([
  ['10.1.2.3', '10.0.0.0/8', true],
  ['11.1.2.3', '10.0.0.0/8', false],
  ['10.1.2.3', '10.1.2.3', true],
  ['10.1.2.4', '10.1.2.3', false],
  ['10.1.2.129', '10.1.2.128/25', true],
  ['10.1.2.127', '10.1.2.128/25', false],
  ['255.255.255.255', '0.0.0.0/0', true],
  // A dual-stack socket reports IPv4 clients in this form.
  ['::ffff:10.1.2.3', '10.0.0.0/8', true],
  ['2001:db8::1', '2001:db8::/32', true],
  ['2001:db9::1', '2001:db8::/32', false],
  ['2001:db8:0:0:0:0:0:1', '2001:db8::1', true],
  ['::1', '::/0', true],
  ['10.1.2.3', '::/0', false],
  ['::1', '0.0.0.0/0', false],
  // Leading zeros, which node:net rejects.
  ['10.1.2.3', '010.001.0.0/16', true],
  ['1:2:3:4:5:6:7:8', '00001::2:3:4:5:6:7:8', true],
])('%s in %s: %s', (address, range, expected) => {
  expect(isInRange(address, range)).toBe(expected);
});

test.each(['', 'x', '10.0.0.0/', '10.0.0.0/x', '10.0.0.0/33', '10.0.0.0/-1', '10.0.0/8', '10.0.0.256/8', '1::2::3/8'])(
  'the invalid range "%s" matches no address',
  (range) => {
    expect(isInRange('10.0.0.0', range)).toBe(false);
    expect(isInRange('1::2', range)).toBe(false);
  },
);
