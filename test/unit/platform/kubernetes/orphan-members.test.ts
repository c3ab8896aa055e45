import { describe, expect, test } from '@jest/globals';
import { findOrphanMembers, type OrphanCheckInput } from '../../../../src/platform/kubernetes/orphan-members.ts';
import { parseOrdinal } from '../../../../src/platform/kubernetes/ordinal.ts';
import { buildStatefulSet } from '../../../support/stateful-set-state.ts';

const THREE_REPLICAS = buildStatefulSet();
const createMember = (ordinal: number, downMs: number | null): OrphanCheckInput['members'][number] => ({
  host: `dht-${ordinal}`,
  name: `dht-${ordinal}:7400`,
  downMs,
});
const createInput = (overrides: Partial<OrphanCheckInput> = {}): OrphanCheckInput => ({
  statefulSet: 'dht',
  orphanRemovalDelayMs: 600_000,
  latestRead: THREE_REPLICAS,
  previousRead: THREE_REPLICAS,
  replicationFactor: 3,
  members: [
    createMember(0, 900_000),
    createMember(2, null),
    createMember(3, 900_000),
    createMember(4, 1_000),
    createMember(5, null),
  ],
  ...overrides,
});

test('a member is orphaned by a scale-down if its ordinal is out of range and it has been down long enough', () => {
  expect(findOrphanMembers(createInput())).toEqual(['dht-3:7400']);
});

describe('no member is an orphan if', () => {
  test.each<[string, Partial<OrphanCheckInput>]>([
    ['the StatefulSet has been read only once', { previousRead: null }],
    ['the StatefulSet had more replicas at the previous read', { previousRead: { ...THREE_REPLICAS, replicas: 5 } }],
    ['the StatefulSet has more replicas at the latest read', { latestRead: { ...THREE_REPLICAS, replicas: 5 } }],
    ['the StatefulSet was deleted', { latestRead: { kind: 'gone' } }],
    ['the Kubernetes API did not respond', { latestRead: { kind: 'unknown', detail: '' } }],
    ['the StatefulSet is being deleted', { latestRead: { ...THREE_REPLICAS, isDeleting: true } }],
    [
      'the StatefulSet is scaled to zero',
      { latestRead: { ...THREE_REPLICAS, replicas: 0 }, previousRead: { ...THREE_REPLICAS, replicas: 0 } },
    ],
    ['the cluster would shrink below the replication factor without consent', { replicationFactor: 5 }],
  ])('%s', (_name, overrides) => {
    expect(findOrphanMembers(createInput(overrides))).toEqual([]);
  });
});

test('parses the ordinal suffix of a pod name', () => {
  expect(parseOrdinal('dht-0', 'dht')).toBe(0);
  expect(parseOrdinal('my-dht-12', 'my-dht')).toBe(12);
  for (const name of ['dht', 'dht-', 'dht-01', 'dht-x', 'other-1', 'dht-1-2', 'dht--1'])
    expect(parseOrdinal(name, 'dht')).toBeNull();
});
