/**
 * Tests the dry run of adding or removing a node.
 */
import { describe, expect, test } from '@jest/globals';
import { runToEnd } from '../../../../../src/common/domain/steps.ts';
import type { NodeId } from '../../../../../src/common/domain/ids.ts';
import type { Layout } from '../../../../../src/common/domain/cluster/layout.ts';
import { computeRingShares } from '../../../../../src/cluster/ring/shares.ts';
import {
  DEFAULT_STREAM_BYTES_PER_SECOND,
  planChange,
  previewChange,
} from '../../../../../src/node/status/previews/change-preview.ts';
import type { ChangePreview, MemberCapacity } from '../../../../../src/node/status/node-service.ts';
import { getWholeRingGap } from '../../../../../src/node/status/health/gaps.ts';
import { indexReports } from '../../../../../src/node/status/report-collector.ts';
import type { MemberReport } from '../../../../../src/rpc/protocol/message.ts';
import { buildMemberReport } from '../member-report-fixture.ts';
import { buildInitialLayout, buildJoiningNode, toHashedNodeId } from '../../../cluster/ring/ring-fixture.ts';

const GIB = 2 ** 30;
/** Total object size, excluding replicas. */
const LOGICAL_BYTES = 100 * GIB;

function buildLayout(memberCount: number): Layout {
  return buildInitialLayout(
    Array.from({ length: memberCount }, (_, i) => buildJoiningNode(`n${i}:1`)),
    { keyBits: 32, tokensPerNode: 16, candidatesPerToken: 8 },
  );
}

interface ClusterState {
  readonly down?: readonly string[];
  readonly restarting?: readonly string[];
  readonly deviations?: Readonly<Record<string, Partial<MemberReport>>>;
  readonly volume?: Partial<MemberCapacity>;
}

/** Previews a change, with each member's data proportional to its share of the ring. */
function preview(
  layout: Layout,
  kind: 'add' | 'remove',
  name: string,
  { down = [], restarting = [], volume = {}, deviations = {} }: ClusterState = {},
): ChangePreview {
  const isUp = (nodeId: NodeId): boolean => !down.map((downName) => toHashedNodeId(downName)).includes(nodeId);
  const isRestarting = (nodeId: NodeId): boolean => restarting.some((other) => toHashedNodeId(other) === nodeId);
  const capacity = new Map(
    [...computeRingShares(layout)]
      .filter(([nodeId]) => isUp(nodeId))
      .map(([nodeId, { heldShare }]): [NodeId, MemberCapacity] => [
        nodeId,
        {
          totalBytes: 1000 * GIB,
          freeBytes: 900 * GIB,
          bodyBytes: heldShare * LOGICAL_BYTES,
          rangesLeft: 0,
          bytesLeft: 0,
          copyBytesPerSecond: 0,
          ...volume,
        },
      ]),
  );
  const reports = indexReports(
    layout.members.map(({ nodeId, name: member }) => buildMemberReport(nodeId, deviations[member])),
  );
  return runToEnd(previewChange(planChange({ kind, name }, layout), { layout, isUp, isRestarting, capacity, reports }));
}

describe('adding a node', () => {
  test('streams data only to the new node, in proportion to its share', () => {
    const { refusal, receivers, bytes, seconds, isPaceMeasured, risks } = preview(buildLayout(5), 'add', 'new:1');
    expect(refusal).toBeNull();
    expect(receivers).toMatchObject([{ name: 'new:1' }]);
    // Three replicas on six nodes: each node holds half of the data.
    expect(bytes / (LOGICAL_BYTES / 2)).toBeGreaterThan(0.85);
    expect(bytes / (LOGICAL_BYTES / 2)).toBeLessThan(1.15);
    expect(seconds).toBeCloseTo(bytes / DEFAULT_STREAM_BYTES_PER_SECOND);
    expect(isPaceMeasured).toBe(false);
    expect(risks).toEqual([
      'During the rebalance, each object has at least 3 replicas.',
      'If one more node fails during the rebalance, all data remains available.',
    ]);
  });

  test('uses the measured streaming rate', () => {
    const volume = { copyBytesPerSecond: GIB };
    const { bytes, seconds, isPaceMeasured } = preview(buildLayout(5), 'add', 'new:1', { volume });
    expect([isPaceMeasured, seconds]).toEqual([true, bytes / GIB]);
  });

  test('warns that a second failure would make data unavailable', () => {
    const { risks } = preview(buildLayout(3), 'add', 'new:1', { down: ['n0:1'] });
    expect(risks[0]).toBe('During the rebalance, each object has at least 2 replicas, below the replication factor.');
    expect(risks[1]).toMatch(/^If one more node fails during the rebalance, up to \d+% of the data is unavailable/);
  });

  test('is rejected for an existing member, during a rebalance, and for an invalid address', () => {
    const layout = buildLayout(4);
    expect(preview(layout, 'add', 'n1:1').refusal).toBe('n1:1 is already a member.');
    expect(preview({ ...layout, phase: 'moving' }, 'add', 'new:1').refusal).toContain('A rebalance is in progress');
    expect(() => planChange({ kind: 'add', name: 'nowhere' }, layout)).toThrow('expected host:port');
  });
});

describe('removing a node', () => {
  test('streams its data to the remaining nodes', () => {
    const layout = buildLayout(5);
    const heldShare = computeRingShares(layout).get(toHashedNodeId('n1:1'))?.heldShare ?? 0;
    const { refusal, bytes, receivers, ranges } = preview(layout, 'remove', 'n1:1');
    expect(refusal).toBeNull();
    expect(bytes).toBeCloseTo(heldShare * LOGICAL_BYTES, -3);
    expect(receivers.map(({ name }) => name).sort()).toEqual(['n0:1', 'n2:1', 'n3:1', 'n4:1']);
    expect(ranges).toBeGreaterThan(0);
  });

  test('does not count the replicas of a running node that lacks data', () => {
    const deviations = { 'n0:1': { gaps: [getWholeRingGap(32)] } };
    const { risks } = preview(buildLayout(5), 'remove', 'n1:1', { deviations });
    expect(risks[0]).toBe('During the rebalance, each object has at least 2 replicas, below the replication factor.');
    expect(risks[1]).toMatch(/up to \d+% of the data is unavailable/);
  });

  test('warns when no spare node would remain', () => {
    const { risks } = preview(buildLayout(4), 'remove', 'n1:1');
    expect(risks.at(-1)).toBe(
      'Afterward, 3 nodes hold 3 replicas. If one fails, there is no spare node to re-replicate to.',
    );
  });

  test.each(['down', 'restarting'])('reports the reduced replica count if the node is %s', (state) => {
    const { refusal, risks } = preview(buildLayout(5), 'remove', 'n1:1', { [state]: ['n1:1'] });
    expect([refusal, risks[0]]).toEqual([
      null,
      'During the rebalance, each object has at least 2 replicas, below the replication factor.',
    ]);
  });

  test('is rejected with the advice to narrow the code if too few nodes would remain for it', () => {
    const layout = { ...buildLayout(3), code: { dataShards: 2, parityShards: 1 } };
    expect(preview(layout, 'remove', 'n1:1').refusal).toMatch(/^The code needs 3 nodes\..*"dht topology code"/);
  });

  test.each<[string, number, ClusterState, string]>([
    [
      'too few nodes would remain',
      3,
      {},
      'Only 2 nodes would remain, but the replication factor is 3. Add a node first.',
    ],
    ['the other nodes would fill up', 4, { volume: { freeBytes: 100 * GIB } }, 'would run out of space'],
    ['another node is down', 5, { down: ['n2:1'] }, 'n2:1 is down. Restart or remove the down nodes first.'],
    ['another node is restarting', 5, { restarting: ['n2:1'] }, 'n2:1 is down.'],
    ['a majority is restarting', 4, { restarting: ['n1:1', 'n2:1', 'n3:1'] }, 'Too many replicas'],
    ['a majority is down', 4, { down: ['n1:1', 'n2:1', 'n3:1'] }, 'Too many replicas'],
  ])('is rejected if %s', (_title, memberCount, state, reason) => {
    const result = preview(buildLayout(memberCount), 'remove', 'n1:1', state);
    expect(result.refusal).toContain(reason);
    expect(result.receivers).toEqual([]);
  });

  test('is rejected for an unknown member', () => {
    expect(() => planChange({ kind: 'remove', name: 'n9:1' }, buildLayout(4))).toThrow('Unknown member "n9:1"');
  });
});

test('previews a 200-node cluster without blocking long enough to trigger failure detection', () => {
  const layout = buildLayout(200);
  const startedAt = performance.now();
  expect(preview(layout, 'remove', 'n7:1').refusal).toBeNull();
  expect(performance.now() - startedAt).toBeLessThan(1500);
});
