import { describe, expect, test } from '@jest/globals';
import { findOrphanMembers, type OrphanCheckInput } from '../../../../src/platform/kubernetes/orphan-members.ts';
import { parseOrdinal } from '../../../../src/platform/kubernetes/ordinal.ts';
import type { DesiredNodes } from '../../../../src/common/ports/cluster-info.ts';

const THREE_REPLICAS: DesiredNodes = { kind: 'known', uid: 'u', replicas: 3, firstOrdinal: 0, isDeleting: false };
const member = (ordinal: number, downMs: number | null): OrphanCheckInput['members'][number] => ({
  host: `dht-${ordinal}`,
  name: `dht-${ordinal}:7400`,
  downMs,
});
const createInput = (overrides: Partial<OrphanCheckInput> = {}): OrphanCheckInput => ({
  statefulSet: 'dht',
  reapAfterMs: 600_000,
  latestRead: THREE_REPLICAS,
  previousRead: THREE_REPLICAS,
  uidAtStart: 'u',
  members: [member(0, 900_000), member(2, null), member(3, 900_000), member(4, 1_000), member(5, null)],
  ...overrides,
});

test('only a member beyond the replica count that has been down long enough is an orphan', () => {
  expect(findOrphanMembers(createInput())).toEqual(['dht-3:7400']);
});

describe('no member is an orphan if', () => {
  test.each<[string, Partial<OrphanCheckInput>]>([
    ['there was only one read', { previousRead: null }],
    ['the previous read had more replicas', { previousRead: { ...THREE_REPLICAS, replicas: 5 } }],
    ['the latest read has more replicas', { latestRead: { ...THREE_REPLICAS, replicas: 5 } }],
    ['the StatefulSet was deleted', { latestRead: { kind: 'gone' } }],
    ['the API did not respond', { latestRead: { kind: 'unknown', detail: '' } }],
    ['the StatefulSet is being deleted', { latestRead: { ...THREE_REPLICAS, isDeleting: true } }],
    [
      'the StatefulSet is scaled to zero',
      { latestRead: { ...THREE_REPLICAS, replicas: 0 }, previousRead: { ...THREE_REPLICAS, replicas: 0 } },
    ],
    ['the StatefulSet was recreated', { latestRead: { ...THREE_REPLICAS, uid: 'other' } }],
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
