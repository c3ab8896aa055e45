import { describe, expect, test } from '@jest/globals';
import { decideShutdown, type ShutdownInput } from '../../../../src/platform/kubernetes/shutdown-decision.ts';
import { buildStatefulSet } from '../../../support/stateful-set-state.ts';

const createInput = (overrides: Partial<ShutdownInput> = {}): ShutdownInput => ({
  policy: 'auto',
  ordinal: 4,
  hasOtherOwner: false,
  replicationFactor: 3,
  isCoded: false,
  isStarting: false,
  desired: buildStatefulSet(),
  retainsVolumes: true,
  previous: null,
  isEveryRangeAvailable: true,
  memberCount: 5,
  downCount: 0,
  ...overrides,
});

describe('decideShutdown', () => {
  test.each<[string, Partial<ShutdownInput>, string]>([
    ['its handoff', { isStarting: true }, 'wait'],
    ['the API', { desired: { kind: 'unknown', detail: 'timeout' }, retainsVolumes: false }, 'restart'],
  ])('the StatefulSet is deleted while a pod waits for %s', (_, overrides, kind) => {
    const previous = decideShutdown(createInput(overrides));
    expect(previous.kind).toBe('wait');
    expect(decideShutdown(createInput({ ...overrides, previous, desired: { kind: 'gone' } })).kind).toBe(kind);
  });

  test('leaves the cluster if a scale-down removed the pod ordinal', () => {
    expect(decideShutdown(createInput()).kind).toBe('leave');
    expect(decideShutdown(createInput({ downCount: 1 })).kind).toBe('leave');
    expect(decideShutdown(createInput({ ordinal: 3 })).kind).toBe('leave');
    expect(decideShutdown(createInput({ ordinal: 12, desired: buildStatefulSet({ firstOrdinal: 9 }) })).kind).toBe(
      'leave',
    );
  });

  test.each<[string, Partial<ShutdownInput>]>([
    ['the ordinal is within the replica count', { ordinal: 2 }],
    [
      'the ordinal is within the replica count and ordinals start above 0',
      { ordinal: 11, desired: buildStatefulSet({ firstOrdinal: 9 }) },
    ],
    ['the StatefulSet was deleted', { desired: { kind: 'gone' } }],
    ['the API does not respond', { desired: { kind: 'unknown', detail: 'no response' } }],
    ['the StatefulSet is being deleted', { desired: buildStatefulSet({ isDeleting: true }) }],
    ['the StatefulSet is scaled to zero', { desired: buildStatefulSet({ replicas: 0 }) }],
    ['the pod belongs to an earlier StatefulSet', { hasOtherOwner: true }],
    ['the pod has no ordinal', { ordinal: null }],
    ['this is the last member', { memberCount: 1 }],
    ['the policy is "never"', { policy: 'never' }],
    ['the policy is "always" but this is the last member', { policy: 'always', memberCount: 1 }],
    ['the policy is "always" but a token range has no quorum', { policy: 'always', isEveryRangeAvailable: false }],
  ])('keeps its membership for a restart when %s', (_name, overrides) => {
    expect(decideShutdown(createInput(overrides)).kind).toBe('restart');
  });

  test.each([{ isEveryRangeAvailable: false }, { isStarting: true }, { memberCount: 3, downCount: 1 }])(
    'waits until it can hand off if %j',
    (overrides) => {
      expect(decideShutdown(createInput(overrides)).kind).toBe('wait');
    },
  );

  test.each([
    [{}, false, 'restart'],
    [{ acceptsFewerReplicas: true }, false, 'leave'],
    [{ retainsVolumes: false }, false, 'leave'],
    [{ acceptsFewerReplicas: true }, true, 'restart'],
    [{ retainsVolumes: false }, true, 'wait'],
  ])('below the replication factor, with %j and a code (%s), chooses %s', (overrides, isCoded, kind) => {
    const desired = buildStatefulSet({ replicas: 1, ...overrides });
    expect(decideShutdown(createInput({ desired, isCoded })).kind).toBe(kind);
  });

  test('leaves the cluster regardless of the StatefulSet if the policy is "always"', () => {
    expect(decideShutdown(createInput({ policy: 'always', ordinal: null, desired: { kind: 'gone' } })).kind).toBe(
      'leave',
    );
  });

  test('keeps its membership on any inconclusive StatefulSet state, for any ordinal and cluster size', () => {
    const inconclusiveStates: Partial<ShutdownInput>[] = [
      { desired: { kind: 'gone' } },
      { desired: { kind: 'unknown', detail: '' } },
      { desired: buildStatefulSet({ replicas: 0 }) },
      { desired: buildStatefulSet({ isDeleting: true }) },
    ];
    for (const state of inconclusiveStates) {
      for (const ordinal of [0, 3, 99, null])
        for (const memberCount of [1, 2, 9])
          expect(decideShutdown(createInput({ ...state, ordinal, memberCount })).kind).toBe('restart');
    }
  });
});
