/** Helpers for tests that run the membership state machines on a virtual clock. */
import { expect } from '@jest/globals';
import type { MembershipEvent } from '../../../../src/cluster/membership/membership-event.ts';
import type { MembershipCluster } from '../../../simulation/harness/membership/membership-cluster.ts';

type JoinEvent = Extract<MembershipEvent, { kind: 'join' }>;

export const RING_CONFIG = { keyBits: 16, replicas: 3, tokensPerNode: 1, candidatesPerToken: 1 };
export const OPTIONS = { ring: RING_CONFIG, latencyMs: [0.2, 3], writeMs: [0.5, 5], catchUpMs: [5, 60] } as const;

export function buildJoinEvent(seeds: readonly string[], overrides: Partial<JoinEvent> = {}): JoinEvent {
  return { kind: 'join', seeds, initialNames: [], ifAlreadyMember: 'keep-cluster', timeoutMs: null, ...overrides };
}

/** Bootstraps a cluster on the first node and joins the others one at a time. */
export function startNodes(cluster: MembershipCluster, names: readonly string[], joinTimeoutMs = 3000): void {
  names.forEach((name, i) => {
    cluster.start(name, i === 0 ? { kind: 'bootstrap' } : buildJoinEvent(names.slice(0, 1)));
    cluster.run(cluster.nowMs + joinTimeoutMs, () => cluster.node(name).outcome.joined);
  });
}

/** Runs the cluster and asserts that the condition holds within `timeoutMs` of virtual time. */
export function expectWithin(cluster: MembershipCluster, timeoutMs: number, condition: () => boolean): void {
  expect(cluster.run(cluster.nowMs + timeoutMs, condition)).toBe(true);
}
