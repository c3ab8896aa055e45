/** The balance, planning time and message sizes of clusters whose hosts have several drives. */
import { describe, expect, test } from '@jest/globals';
import { createInitialLayoutInSteps, type JoiningNode } from '../../../../src/cluster/layout/initial-layout.ts';
import { sumShares } from '../../../../src/cluster/ring/shares.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import { parseCode } from '../../../../src/common/domain/bodies/erasure-code.ts';
import { hasher } from '../../../../src/common/domain/cluster/hasher.ts';
import type { Layout, LayoutMember } from '../../../../src/common/domain/cluster/layout.ts';
import { MAX_FRAME_BODY_BYTES, MAX_MEMBERS } from '../../../../src/common/domain/limits.ts';
import { MAX_DRIVE_PATH_BYTES } from '../../../../src/common/domain/drives/member-drive.ts';
import { SLICE_MICROSECONDS } from '../../../../src/common/domain/steps.ts';
import { serializeLayout } from '../../../../src/common/encoding/layout-encoding.ts';
import { listBalanceWarnings } from '../../../../src/node/status/capacity/usable-capacity.ts';
import { encodeMessage } from '../../../../src/rpc/protocol/codec.ts';
import { decodeDriveRecords, encodeDriveRecords } from '../../../../src/rpc/protocol/health-messages.ts';
import { encodeLayouts, tryDecodeLayout } from '../../../../src/rpc/protocol/message-fields.ts';
import { computeInitialRanges } from '../../../support/blocking-layouts.ts';
import { IS_LONG_RUN } from '../../../support/long-run.ts';
import { buildInitialLayout, buildJoiningNode, toHashedNodeId } from '../ring/ring-fixture.ts';
import { planStep } from '../ring/weights-fixture.ts';

const RING = { keyBits: 48, replicas: 3, tokensPerNode: 16, candidatesPerToken: 8 };
const CODES = ['none', '6+2', '12+4'];
const SHAPES = IS_LONG_RUN ? ['3x4', '4x4', '4x12', '16x12'] : ['3x4'];
const SEEDS = IS_LONG_RUN ? [0, 1, 2, 3, 4] : [0];
const CASES = [
  ...SHAPES.flatMap((shape) => CODES.flatMap((code) => SEEDS.map((seed) => [shape, code, seed] as const))),
  ['4x12', 'none', 5] as const,
];

function buildHost(host: number, drives: number, seed = 0): JoiningNode[] {
  const machine = `host${host}.cluster${seed}.example.net`;
  return Array.from({ length: drives }, (_, i) => ({ ...buildJoiningNode(`${machine}:${7400 + i}`), machine }));
}

function buildHosts(hosts: number, drives: number, seed = 0): JoiningNode[] {
  return Array.from({ length: hosts }, (_, host) => buildHost(host, drives, seed)).flat();
}

function getRing(text: string) {
  const code = parseCode(text);
  return code === null ? RING : { ...RING, code, replicas: code.dataShards + code.parityShards };
}

function planJoins(layout: Layout, joins: readonly JoiningNode[]): Layout {
  const live = new Set([...layout.members, ...joins].map(({ nodeId }) => nodeId));
  return assertDefined(planStep(layout, { joins, live }), 'a rebalance');
}

/** Returns the largest share, divided by the mean. */
function getFullest(layout: Layout): number {
  const shares = [...sumShares(layout, 'new').values()];
  return (Math.max(...shares) * shares.length) / shares.reduce((sum, share) => sum + share, 0);
}

/** Returns a layout with unbalanced tokens, which is quick to compute. */
function buildHashedLayout(nodes: readonly JoiningNode[], ring: ReturnType<typeof getRing>, tokenCount = 16): Layout {
  const members = nodes
    .map((node): LayoutMember => {
      const tokens = Array.from({ length: tokenCount }, (_, i) => hasher(`${node.name}#${i}`, ring.keyBits));
      return { ...node, tokens, state: 'member' };
    })
    .sort((a, b) => (a.nodeId < b.nodeId ? -1 : 1));
  return { ...buildInitialLayout(nodes.slice(0, 1), ring), members, ranges: computeInitialRanges(members, ring) };
}

test.each(CASES)(
  'no drive of %s with the code %s exceeds 1.08 of the mean, also with another host (names %d)',
  (shape, code, seed) => {
    const [hosts = 0, drives = 0] = shape.split('x').map(Number);
    const layout = buildInitialLayout(buildHosts(hosts, drives, seed), getRing(code));
    expect(getFullest(layout)).toBeLessThan(1.08);
    expect(getFullest(planJoins(layout, buildHost(hosts, drives, seed)))).toBeLessThan(1.08);
  },
  300_000,
);

test('each step of a plan is shorter than a slice', () => {
  const { clusterId } = buildInitialLayout(buildHost(0, 1));
  const steps = [...createInitialLayoutInSteps({ ...getRing('6+2'), clusterId, members: buildHosts(3, 4) })];
  expect(steps.reduce((sum, microseconds) => sum + microseconds, 0)).toBeGreaterThan(SLICE_MICROSECONDS);
  expect(Math.max(...steps)).toBeLessThan(SLICE_MICROSECONDS / 10);
});

test('removing a drive of equal weight changes the tokens of no other', () => {
  const layout = buildHashedLayout(buildHosts(3, 4), RING);
  const moving = planStep(layout, { leaves: new Set(layout.members.slice(0, 1).map(({ nodeId }) => nodeId)) });
  expect(moving?.members.map(({ tokens }) => tokens)).toEqual(layout.members.map(({ tokens }) => tokens));
});

test('status suggests no rebalance if only the sizes of the hosts make the shares differ', () => {
  const layout = buildInitialLayout([...buildHosts(2, 4), ...buildHost(2, 2)], RING);
  expect(getFullest(layout)).toBeGreaterThan(1.5);
  expect(listBalanceWarnings(layout)).toEqual([]);
});

describe('replacing one of 1,000 drives with 12+4', () => {
  const nodes = buildHosts(MAX_MEMBERS / 10, 10);
  const layout = buildHashedLayout(nodes, getRing('12+4'));
  const value = planJoins(layout, [{ ...assertDefined(nodes[0], 'a drive'), nodeId: toHashedNodeId('new') }]);
  const accept = { kind: 'layout-accept', layout, ballot: ZERO_BALLOT, value } as const;
  const envelope = { reqId: 1, epoch: 1, timeoutMs: 1_000 };

  test('the vote request, which is the largest message, fits a frame', () => {
    expect(encodeMessage(accept, envelope).kind).toBe('encoded');
  });

  test('the transitional layout survives compression', () => {
    expect(serializeLayout(value).length).toBeGreaterThan(MAX_FRAME_BODY_BYTES);
    const decoded = assertDefined(tryDecodeLayout(encodeLayouts(value)), 'a layout');
    expect(serializeLayout({ ...decoded }).equals(serializeLayout(value))).toBe(true);
  });

  test('the drive records, which include the replaced drive, fit a frame and can be decoded', () => {
    const drive = { host: 'h'.repeat(253), path: 'p'.repeat(MAX_DRIVE_PATH_BYTES), totalBytes: 1, directoryCount: 1 };
    const body = value.members.map(({ nodeId }) => ({ nodeId, revision: 1, drive }));
    expect(encodeMessage({ kind: 'drives', digest: '0'.repeat(64), body }, envelope).kind).toBe('encoded');
    expect(decodeDriveRecords(Buffer.from(encodeDriveRecords(body)))).toHaveLength(MAX_MEMBERS + 1);
  });

  test('the plan allocates only the ranges that change', () => {
    expect(new Set(value.ranges).difference(new Set(layout.ranges)).size).toBeLessThan(layout.ranges.length / 20);
  });

  test('a truncated body is rejected', () => {
    expect(tryDecodeLayout(encodeLayouts(value).subarray(0, 1_000))).toBeNull();
  });
});
