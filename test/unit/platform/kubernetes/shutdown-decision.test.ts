import { describe, expect, test } from '@jest/globals';
import type { DesiredNodes } from '../../../../src/common/ports/cluster-info.ts';
import type { MemberCondition } from '../../../../src/node/status/health/stop-safety.ts';
import type { Pod } from '../../../../src/platform/kubernetes/pod-control.ts';
import { decideShutdown, type ShutdownState } from '../../../../src/platform/kubernetes/shutdown-decision.ts';
import { buildStatefulSet } from '../../../support/stateful-set-state.ts';
import { buildMember, buildStopSafety } from './stop-safety-fixture.ts';

type Overrides = Partial<ShutdownState>;

const OUTAGE: DesiredNodes = { kind: 'unknown', detail: 'no response' };
const DELETION = { graceMs: 3_600_000, deadlineMs: 0, isEviction: false };
const NO_SPACE = { space: { overfilled: ['dht-0'], unknown: [] } };
const DOWN = { condition: 'down' } as const;

/** Returns five pods, of which the last is terminating. */
function buildPods(last: Partial<Pod> = {}): readonly Pod[] {
  const common = { uid: '', version: '', ownerUid: 'u1', revision: 'r1', isReady: true, isInMinority: false };
  return [0, 1, 2, 3, 4].map((ordinal) => ({
    ...common,
    name: `dht-${ordinal}`,
    eviction: null,
    obstacle: null,
    deletion: null,
    ...(ordinal === 4 && { deletion: DELETION, ...last }),
  }));
}

function withMembers(changes: Record<number, Partial<MemberCondition>>, ordinals = [0, 1, 2, 3, 4]): Overrides {
  return { cluster: buildStopSafety({ members: ordinals.map((ordinal) => buildMember(ordinal, changes[ordinal])) }) };
}

/** Like `withMembers`, but the rest cannot serve without any pod. */
function withIndispensable(changes: Record<number, Partial<MemberCondition>>): Overrides {
  const members = [0, 1, 2, 3, 4].map((ordinal) => buildMember(ordinal, changes[ordinal]));
  return { cluster: buildStopSafety({ members, canSpare: () => false }) };
}

/** Decides for dht-4, by default after a scale-down from five pods to three. */
const decide = (overrides: Overrides = {}) =>
  decideShutdown({
    podName: 'dht-4',
    statefulSet: 'dht',
    leavesOnScaleDown: true,
    desired: buildStatefulSet(),
    pods: buildPods(),
    cluster: buildStopSafety(),
    retainsVolumes: true,
    mayListPods: true,
    mayLabelPods: true,
    hasBudget: true,
    isCutOff: false,
    nodeState: 'serving',
    hasLiveReplicas: true,
    space: { overfilled: [], unknown: [] },
    elapsedMs: 10_000,
    graceMs: DELETION.graceMs,
    releaseStoppedMs: 0,
    awaitsOwnHostMs: 0,
    sinceCanceledHandoffMs: Infinity,
    previous: null,
    ...overrides,
  });

describe('a surplus pod', () => {
  const deletesVolumes = { desired: buildStatefulSet({ retainsVolumes: false }) };

  test.each<[string, Overrides]>([
    ['all members are up', {}],
    ['it cannot list the pods', { pods: null, mayListPods: false }],
    ['another surplus member is down', withMembers({ 3: DOWN })],
    ['a member on its own host is down', withMembers({ 0: { ...DOWN, machine: 'h4' } })],
    ['a member is down, but its volume will be deleted', { ...withMembers({ 0: DOWN }), ...deletesVolumes }],
    ['the data does not fit, but its volume will be deleted', { ...NO_SPACE, ...deletesVolumes }],
    ['its handoff has started, despite an outage', { nodeState: 'leaving', hasLiveReplicas: false }],
    ['five minutes have passed since a handoff was canceled', { sinceCanceledHandoffMs: 300_000 }],
    ['it had decided to restart', { previous: { action: 'stop', reason: '' } }],
  ])('leaves if %s', (_, overrides) => {
    expect(decide(overrides).action).toBe('leave');
  });

  test.each<[string, Overrides, string | undefined]>([
    ['the data does not fit', NO_SPACE, 'space'],
    ['a remaining member is full and behind', withMembers({ 0: { condition: 'full' } }), 'space'],
    ['a remaining member is down', withMembers({ 0: DOWN }), 'members'],
    ['a remaining pod has not joined', withMembers({}, [0, 1, 3, 4]), 'members'],
    ['a token range has no quorum', { hasLiveReplicas: false, ...deletesVolumes }, 'members'],
    ['the others would have no quorum', { ...withMembers({ 0: DOWN, 3: DOWN }), ...deletesVolumes }, 'members'],
    ['a rebalance is in progress', { cluster: buildStopSafety({ isRebalancing: true }) }, undefined],
    ['a member does not report its free space', { space: { overfilled: [], unknown: ['dht-0'] } }, undefined],
    ['it is starting', { nodeState: 'starting' }, undefined],
    ['it is joining', withMembers({ 4: { change: 'joining' } }), undefined],
  ])('keeps serving if %s', (_, overrides, obstacle) => {
    const decision = decide(overrides);
    expect([decision.action, decision.obstacle?.kind]).toEqual(['wait', obstacle]);
  });

  test.each([
    [{}, false, false, 'wait'],
    [{}, false, true, 'stop'],
    [{ acceptsFewerReplicas: true }, false, false, 'leave'],
    [{ retainsVolumes: false }, false, true, 'leave'],
    [{ acceptsFewerReplicas: true }, true, false, 'wait'],
    [{ acceptsFewerReplicas: true }, true, true, 'stop'],
    [{ retainsVolumes: false }, true, true, 'wait'],
  ])(
    'below the replication factor, with %j, a code (%s) and a rest that can serve (%s), chooses %s',
    (spec, isCoded, canSpare, action) => {
      const cluster = buildStopSafety({ isCoded, canSpare: () => canSpare });
      expect(decide({ desired: buildStatefulSet({ replicas: 2, ...spec }), cluster }).action).toBe(action);
    },
  );

  test.each<[string, DesiredNodes, string]>([
    ['an API outage', OUTAGE, 'wait'],
    ['the deletion of its StatefulSet', { kind: 'gone' }, 'wait'],
    ['the deletion of its Role', { ...OUTAGE, isDenied: true }, 'wait'],
    ['the recreation of its StatefulSet', buildStatefulSet({ uid: 'u2' }), 'wait'],
    ['a scale-down to zero', buildStatefulSet({ replicas: 0 }), 'stop'],
  ])('that is blocked reacts to %s', (_, desired, action) => {
    expect(decide({ ...NO_SPACE, previous: decide(NO_SPACE), desired }).action).toBe(action);
  });

  test.each<[string, Overrides, string]>([
    ['announces its restart', { pods: buildPods({ eviction: 'blocked' }) }, 'announce'],
    ['restarts once it has announced that', { pods: buildPods({ eviction: 'allowed' }) }, 'stop'],
    ['waits for a member that is down', withMembers({ 3: DOWN }), 'wait'],
    ['waits for a member that is catching up', withIndispensable({ 0: { condition: 'rebuilding' } }), 'wait'],
    ['does not wait for a member that is full', withIndispensable({ 0: { condition: 'full' } }), 'stop'],
  ])('that is wanted again %s', (_, overrides, action) => {
    const wanted = { previous: decide(), desired: buildStatefulSet({ replicas: 5 }) };
    expect(decide({ ...wanted, ...overrides }).action).toBe(action);
  });
});

test.each<[string, Overrides]>([
  ['its ordinal is within the replica count', { desired: buildStatefulSet({ replicas: 5 }) }],
  ['its ordinal is within a replica count that starts above 0', { desired: buildStatefulSet({ firstOrdinal: 2 }) }],
  ['the StatefulSet was deleted', { desired: { kind: 'gone' } }],
  ['the API does not respond', { desired: OUTAGE }],
  ['the StatefulSet is being deleted', { desired: buildStatefulSet({ isDeleting: true }) }],
  ['the StatefulSet is scaled to zero', { desired: buildStatefulSet({ replicas: 0 }) }],
  ['it belongs to an earlier StatefulSet', { desired: buildStatefulSet({ uid: 'u2' }) }],
  ['its name has no ordinal', { podName: 'other' }],
  ['it is the last member', withMembers({}, [4])],
  ['it is not a member', { nodeState: 'joining' }],
  ['the leave policy ignores the replica count', { leavesOnScaleDown: false }],
])('a pod stops without leaving if %s', (_, overrides) => {
  expect(decide(overrides).action).toBe('stop');
});

test.each<[string, Overrides]>([
  ['at first', { elapsedMs: 0 }],
  ['as long as a scale-down would delete its volume', { retainsVolumes: false }],
])('during an API outage, a pod waits %s', (_, overrides) => {
  const previous = decide({ desired: OUTAGE, ...overrides });
  expect(previous.action).toBe('wait');
  expect(decide({ ...overrides, previous, desired: { kind: 'gone' } }).action).toBe('stop');
});

describe('if the API denies its requests, an evicted pod', () => {
  const evicted = {
    ...withMembers({ 0: DOWN }),
    desired: buildStatefulSet({ replicas: 5 }),
    pods: buildPods({ deletion: { ...DELETION, isEviction: true } }),
  };
  const denied = { ...evicted, desired: { ...OUTAGE, isDenied: true }, pods: null, mayListPods: false };

  test.each<[string, Overrides, string]>([
    ['stops', {}, 'stop'],
    [
      'keeps waiting for a member, because a starting API server also denies them',
      { previous: decide(evicted) },
      'wait',
    ],
    ['ends that wait if the denial lasts', { previous: decide(evicted), releaseStoppedMs: 30_000 }, 'exit'],
  ])('%s', (_, overrides, action) => {
    expect(decide({ ...denied, ...overrides }).action).toBe(action);
  });
});

test.each<[string, Overrides]>([
  ['its grace period has ended', { graceMs: 10_000 }],
  ['the release stays stopped', { releaseStoppedMs: 30_000 }],
  ['its handoff awaits only its drained host', { awaitsOwnHostMs: 20_000 }],
])('a pod exits during its handoff if %s', (_, overrides) => {
  expect(decide({ nodeState: 'leaving', ...overrides }).action).toBe('exit');
});

describe('while every pod is terminating', () => {
  const pods = buildPods().map((pod) => ({ ...pod, deletion: DELETION, revision: 'r0' }));

  test.each<[string, Overrides, string]>([
    ['a deletion of all pods is not delayed', { desired: buildStatefulSet({ replicas: 5 }) }, 'stop'],
    ['an update waits for the surplus pods', { podName: 'dht-0', desired: buildStatefulSet({ replicas: 1 }) }, 'wait'],
    [
      'pods that are wanted again take turns',
      { desired: buildStatefulSet({ replicas: 5 }), previous: decide() },
      'wait',
    ],
  ])('%s', (_, overrides, action) => {
    expect(decide({ pods, ...overrides }).action).toBe(action);
  });
});
