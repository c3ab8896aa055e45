/** Tests the messages in GET /v1/ring about down members, removal and recovery. */
import { describe, expect, test } from '@jest/globals';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { describeDownMember, listRecoveryWarnings, assessRemoval } from '../../../../src/node/status/member-report.ts';
import { buildInitialLayout, buildJoiningNode, toHashedNodeId as id } from '../../cluster/ring/ring-fixture.ts';

const buildLayout = (count: number): Layout =>
  buildInitialLayout(Array.from({ length: count }, (_, i) => buildJoiningNode(`n${i}:1`)));
const allUp = (): boolean => true;
const allUpExcept =
  (name: string) =>
  (nodeId: NodeId): boolean =>
    nodeId !== id(name);

describe('down member status', () => {
  test('reports the downtime and the automatic removal status', () => {
    const down = { downForMs: 90_000, observedForMs: 90_000 };
    expect(describeDownMember({ ...down, decision: { kind: 'scheduled', remainingMs: 510_000 } })).toBe(
      'down for 90 s; will be removed in 9 min unless it returns',
    );
    expect(describeDownMember({ ...down, decision: { kind: 'due' } })).toContain('is being removed');
    expect(
      describeDownMember({
        ...down,
        decision: { kind: 'blocked', reason: { kind: 'no-spare-node', up: 2, members: 3, needed: 3 } },
      }),
    ).toBe('down for 90 s; will not be removed: only 3 members: no spare node can replace it');
  });

  test('does not rule out the removal of a pod that a scale-down removed', () => {
    const decision = { kind: 'blocked', reason: { kind: 'disabled' } } as const;
    const manager = { kind: 'kubernetes', namespace: null } as const;
    expect(describeDownMember({ downForMs: 90_000, observedForMs: 90_000, decision }, manager)).toContain(
      'will not be removed while the StatefulSet includes its pod: automatic removal is disabled',
    );
  });
});

describe('removal safety', () => {
  test('allows a node to leave and reports how many replicas will remain', () => {
    expect(assessRemoval(buildLayout(4), id('n0:1'), allUp, 0)).toEqual({
      isRemovable: true,
      removal: 'Yes, with "dht leave n0:1", which hands off its data first.',
    });
    expect(assessRemoval(buildLayout(3), id('n0:1'), allUp, 0).removal).toContain('will then have only 2 replicas');
    expect(assessRemoval(buildLayout(2), id('n0:1'), allUp, 0).removal).toContain(
      'will then have only one replica. Do not simply stop the node',
    );
  });

  test('suggests lowering the replication factor instead of --force, which a host with several drives rejects', () => {
    expect(assessRemoval(buildLayout(3), id('n0:1'), allUp, 0).removal).toContain(
      '"dht topology replicas 2 --accept-fewer-replicas" and then "dht leave n0:1"',
    );
  });

  test('rejects removal of the last member, during a rebalance or repair, and while another node is down', () => {
    expect(assessRemoval(buildLayout(1), id('n0:1'), allUp, 0).removal).toContain('No: this is the last member');
    expect(assessRemoval({ ...buildLayout(4), phase: 'moving' }, id('n0:1'), allUp, 0).removal).toContain(
      'No: a rebalance is in progress',
    );
    expect(assessRemoval(buildLayout(4), id('n0:1'), allUp, 3).removal).toContain('No: 3 objects are under-replicated');
    expect(assessRemoval(buildLayout(4), id('n0:1'), allUp, 1).removal).toContain('No: 1 object is under-replicated');
    expect(assessRemoval(buildLayout(4), id('n0:1'), allUpExcept('n2:1'), 0)).toMatchObject({
      isRemovable: false,
      removal: 'No: n2:1 is not up, and some token ranges would lose their quorum.',
    });
  });
});

describe('warnings', () => {
  test('reports a past recovery and a split brain', () => {
    const layout: Layout = {
      ...buildLayout(2),
      recoveries: [{ epoch: 99, fromEpoch: 7, atMs: 0, by: 'n0:1', lost: ['n2:1'], lostShare: 0.13 }],
    };
    const [recoveryWarning, forkWarning] = listRecoveryWarnings(layout, { epoch: 300, members: ['n2:1'] });
    expect(recoveryWarning).toContain(
      'recovered with possible data loss at 1970-01-01T00:00:00.000Z by n0:1, which removed n2:1 (epoch 7 to 99)',
    );
    expect(recoveryWarning).toContain('No replica survived for 13.00% of the key space');
    expect(forkWarning).toContain('Split brain: n2:1 is in another cluster (epoch 300)');
    expect(listRecoveryWarnings(buildLayout(2), null)).toEqual([]);
  });
});

test('on Kubernetes, the removal advice is a scale-down', () => {
  const deployment = {
    command: 'node',
    isSupervised: false,
    manager: { kind: 'kubernetes', namespace: null },
  } as const;
  expect(assessRemoval(buildLayout(3), id('n0:1'), () => true, 0, true, deployment).removal).toMatch(
    /^Only by a scale-down/,
  );
});
