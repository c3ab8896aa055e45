/** Tests that the count of affected objects never exceeds the 60 objects of three hosts with two drives each. */
import { expect, test } from '@jest/globals';
import type { NodeId } from '../../../../../src/common/domain/ids.ts';
import { buildRepairReport } from '../../../../../src/node/status/health/repair-report.ts';
import { indexReports } from '../../../../../src/node/status/report-collector.ts';
import { buildRingReport } from '../../../../../src/node/status/ring-report.ts';
import type { ReportDetails } from '../../../../../src/rpc/protocol/health-messages.ts';
import { buildInitialLayout, buildJoiningNode, toHashedNodeId } from '../../../cluster/ring/ring-fixture.ts';
import { buildMemberReport } from '../member-report-fixture.ts';

/** Each host has one replica of each object. */
const OBJECTS = { 'a:1': 50, 'a:2': 10, 'b:1': 30, 'b:2': 30, 'c:1': 5, 'c:2': 55 };
type Name = keyof typeof OBJECTS;
const NAMES = Object.keys(OBJECTS) as Name[];
const LAYOUT = buildInitialLayout(
  NAMES.map((name) => ({ ...buildJoiningNode(name), machine: name.slice(0, 1) })),
  { replicas: 3 },
);

interface Situation {
  /** Running members that send no report. */
  readonly silent?: readonly Name[];
  readonly down?: readonly Name[];
  /** Members that run release 0.4.0. */
  readonly old?: readonly Name[];
  readonly describe?: (name: Name) => Partial<ReportDetails>;
  readonly unreachable?: (name: Name) => readonly Name[];
  /** The hints that a:1 has for each other member. */
  readonly hints?: number;
}

function countAffected({ silent = [], down = [], old = [], describe, unreachable, hints = 0 }: Situation): number {
  const self = toHashedNodeId('a:1');
  const idle = { degradedObjects: 0, overdueHints: 0, rebuildShare: 0, rebuild: null, scrubSeconds: null, faults: [] };
  const reports = NAMES.filter((name) => !silent.includes(name) && !down.includes(name)).map((name) =>
    buildMemberReport(toHashedNodeId(name), {
      unreachable: (unreachable?.(name) ?? down).map(toHashedNodeId),
      ...(!old.includes(name) && { details: { ...idle, objects: OBJECTS[name], ...describe?.(name) } }),
    }),
  );
  const isUp = (nodeId: NodeId): boolean => !down.map(toHashedNodeId).includes(nodeId);
  const repair = buildRepairReport({
    ...{ layout: LAYOUT, self, isUp, nowMs: 0, countObjects: () => 0, peersLeft: 0, bytesPerSecond: 0 },
    hints: {
      count: 5 * hints,
      oldestAt: 0,
      nodes: () => NAMES.slice(1).map(toHashedNodeId),
      countForNode: () => hints,
    },
    keys: { pendingCount: 0, oldestAgeMs: null },
  });
  return buildRingReport({
    ...{ layout: LAYOUT, reports: indexReports(reports), self, keyBits: 16, repair },
    ...{ maintenanceReason: null, hasSecretMismatch: false, expectsPeers: true, storageProblem: null },
    ...{ down: new Map(), fork: null, overload: { full: new Set(), slow: new Set(), low: new Set() } },
    liveness: (nodeId) => (isUp(nodeId) ? 'alive' : 'down'),
    moves: { ranges: 0, keysLeft: 0, bytesLeft: 0, estimatedSeconds: null },
  }).repair.underReplicatedObjects;
}

test.each<[string, Situation]>([
  ['a running member does not report', { silent: ['b:1'], hints: 40, describe: () => ({ overdueHints: 200 }) }],
  ['a member runs release 0.4.0', { old: ['b:1'], hints: 40 }],
  ['the member with the fewest objects is down', { down: ['c:1'], describe: () => ({ overdueHints: 200 }) }],
  [
    'each member takes the others for down',
    {
      unreachable: (self) => NAMES.filter((name) => name !== self),
      describe: (name) => ({ degradedObjects: OBJECTS[name] }),
    },
  ],
])('the count stays within the number of objects if %s', (_, situation) => {
  const count = countAffected(situation);
  expect(count).toBeGreaterThan(0);
  expect(count).toBeLessThanOrEqual(60);
});

test('the count is exact while a host is down', () => {
  const describe = (name: Name) => ({ degradedObjects: name.startsWith('a') ? OBJECTS[name] : 0 });
  expect(countAffected({ down: ['c:1', 'c:2'], describe })).toBe(60);
});

test("the count does not depend on the responding node's own hints while a member is silent", () => {
  const situation: Situation = { silent: ['b:1'], describe: () => ({ overdueHints: 2 }) };
  expect(countAffected({ ...situation, hints: 3 })).toBe(countAffected(situation));
});
