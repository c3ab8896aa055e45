import { expect, test } from '@jest/globals';
import type { MemberCondition, StopSafety } from '../../../../src/node/status/health/stop-safety.ts';
import { awaitsOwnHost } from '../../../../src/platform/kubernetes/disruption-rules.ts';

const SELF = { podName: 'dht-3', machine: 'h0' };
const DOWN: MemberCondition = { podName: 'dht-0', machine: 'h0', condition: 'down', isReachable: false };
const OTHER: MemberCondition = { podName: 'dht-1', machine: 'h1', condition: 'complete', isReachable: true };
const DRAINING: StopSafety = { members: [DOWN, OTHER], isRebalancing: false, canSpare: () => true };

test('a pod that has left may stop if only members on its own host are down', () => {
  expect(awaitsOwnHost(DRAINING, SELF)).toBe(true);
});

test.each<[string, Partial<StopSafety>]>([
  ['a rebalance is in progress', { isRebalancing: true }],
  ['it is still a member', { members: [DOWN, OTHER, { ...OTHER, ...SELF }] }],
  ['every member is complete', { members: [OTHER] }],
  ['a member on its host is rebuilding', { members: [{ ...DOWN, condition: 'rebuilding' }, OTHER] }],
  ['a member on another host is down too', { members: [DOWN, { ...OTHER, condition: 'down' }] }],
  ['some data is unavailable', { canSpare: () => false }],
])('a leaving pod continues its handoff if %s', (_, overrides) => {
  expect(awaitsOwnHost({ ...DRAINING, ...overrides }, SELF)).toBe(false);
});
