import { describe, expect, test } from '@jest/globals';
import { decideShutdown, type ShutdownInput } from '../../../../src/platform/kubernetes/shutdown-decision.ts';
import type { DesiredNodes } from '../../../../src/common/ports/cluster-info.ts';

const knownStatefulSet = (overrides: Partial<DesiredNodes & { kind: 'known' }> = {}): DesiredNodes => ({
  kind: 'known',
  uid: 'u1',
  replicas: 3,
  firstOrdinal: 0,
  isDeleting: false,
  ...overrides,
});
const createInput = (overrides: Partial<ShutdownInput> = {}): ShutdownInput => ({
  policy: 'auto',
  ordinal: 4,
  uidAtStart: 'u1',
  desired: knownStatefulSet(),
  isEveryRangeAvailable: true,
  memberCount: 5,
  ...overrides,
});

describe('decideShutdown', () => {
  test('leaves the cluster if a scale-down removed the pod ordinal', () => {
    expect(decideShutdown(createInput()).kind).toBe('leave');
    expect(decideShutdown(createInput({ ordinal: 3 })).kind).toBe('leave');
    expect(decideShutdown(createInput({ ordinal: 12, desired: knownStatefulSet({ firstOrdinal: 9 }) })).kind).toBe(
      'leave',
    );
    expect(decideShutdown(createInput({ uidAtStart: null })).kind).toBe('leave');
  });

  test.each<[string, Partial<ShutdownInput>]>([
    ['the ordinal is within the replica count', { ordinal: 2 }],
    [
      'the ordinal is within the replica count and ordinals start above 0',
      { ordinal: 11, desired: knownStatefulSet({ firstOrdinal: 9 }) },
    ],
    ['the StatefulSet was deleted', { desired: { kind: 'gone' } }],
    ['the API does not respond', { desired: { kind: 'unknown', detail: 'no response' } }],
    ['the StatefulSet is being deleted', { desired: knownStatefulSet({ isDeleting: true }) }],
    ['the StatefulSet is scaled to zero', { desired: knownStatefulSet({ replicas: 0 }) }],
    ['the StatefulSet was recreated', { desired: knownStatefulSet({ uid: 'u2' }) }],
    ['the pod has no ordinal', { ordinal: null }],
    ['a token range has no quorum', { isEveryRangeAvailable: false }],
    ['this is the last member', { memberCount: 1 }],
    ['the policy is "never"', { policy: 'never' }],
    ['the policy is "always" but this is the last member', { policy: 'always', memberCount: 1 }],
    ['the policy is "always" but a token range has no quorum', { policy: 'always', isEveryRangeAvailable: false }],
  ])('keeps its membership for a restart when %s', (_name, overrides) => {
    expect(decideShutdown(createInput(overrides)).kind).toBe('restart');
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
      { desired: knownStatefulSet({ replicas: 0 }) },
      { desired: knownStatefulSet({ isDeleting: true }) },
    ];
    for (const state of inconclusiveStates) {
      for (const ordinal of [0, 3, 99, null])
        for (const memberCount of [1, 2, 9])
          expect(decideShutdown(createInput({ ...state, ordinal, memberCount })).kind).toBe('restart');
    }
  });
});
