import { expect, test } from '@jest/globals';
import { isSameHost } from '../../../../../src/common/domain/cluster/node-address.ts';

test.each([
  ['node1:7600', 'Node1.:7601', true],
  ['localhost:7600', '127.0.0.2:7600', true],
  ['[::1]:7600', '127.0.0.1:7601', true],
  ['node1:7600', 'node2:7600', false],
  ['localhost:7600', '10.0.0.1:7600', false],
])('%s and %s are on the same host: %s', (a, b, expected) => {
  expect(isSameHost(a, b)).toBe(expected);
});
