import { expect, test } from '@jest/globals';
import type { Layout } from '../../../../../src/common/domain/cluster/layout.ts';
import { getWholeRingGap } from '../../../../../src/node/status/health/gaps.ts';
import {
  assessHealth,
  REBALANCE_STUCK_MS,
  type HealthInput,
} from '../../../../../src/node/status/health/health-verdict.ts';
import { MEMBER_NOTICES } from '../../../../../src/node/status/health/member-notices.ts';
import { indexReports, limitWarnings } from '../../../../../src/node/status/report-collector.ts';
import type { MemberReport } from '../../../../../src/rpc/protocol/message.ts';
import { buildInitialLayout, buildJoiningNode, toHashedNodeId } from '../../../cluster/ring/ring-fixture.ts';
import { buildMemberReport } from '../member-report-fixture.ts';

/** Deviations from a report without problems, by member. Null means that the member does not report. */
type Reports = readonly (Partial<MemberReport> | null)[];

const NAMES = ['a:1', 'b:1', 'c:1'];
const LAYOUT = buildInitialLayout(NAMES.map((name) => buildJoiningNode(name)));
const MOVING: Layout = { ...LAYOUT, phase: 'moving' };
const C = toHashedNodeId('c:1');
const IDLE = { rebalanceIdleMs: REBALANCE_STUCK_MS };

function assess(reports: Reports, input: Partial<HealthInput> = {}): ReturnType<typeof assessHealth> {
  return assessHealth({
    layout: LAYOUT,
    self: C,
    reports: indexReports(
      NAMES.flatMap((name, i) => (reports[i] === null ? [] : [buildMemberReport(toHashedNodeId(name), reports[i])])),
    ),
    liveness: () => 'alive',
    maintenanceReason: null,
    hasSecretMismatch: false,
    expectsPeers: true,
    ...input,
  });
}

test.each<[string, Reports, Partial<HealthInput>, string]>([
  ['no problem', [], {}, 'healthy'],
  ['little free space', [{ space: 'low' }], {}, 'healthy'],
  ['no cluster', [], { layout: null }, 'unavailable not-joined'],
  ['a restore', [], { maintenanceReason: 'restoring' }, 'unavailable maintenance'],
  ['a silent member', [{}, null], {}, 'degraded node-not-reporting:b:1'],
  ['two silent members', [{}, null, null], {}, 'unavailable too-few-copies:b:1,c:1 node-not-reporting:b:1,c:1'],
  ['a restarting member', [{}, null], { liveness: () => 'restarting' }, 'degraded node-down:b:1'],
  ['an unconfirmed log', [{ isServing: false }], {}, 'degraded node-down:a:1'],
  ['a broken link', [{ unreachable: [C] }], { liveness: () => 'down' }, 'degraded partial-partition:a:1,c:1'],
  [
    'a full member while another is down',
    [{ space: 'full' }, null],
    { liveness: () => 'down' },
    'unavailable writes-rejected:a:1 node-down:b:1 node-full:a:1',
  ],
  ['overdue hints', [{ overdueHintTargets: [C] }], {}, 'degraded catching-up:c:1'],
  ['overdue keys', [{ overdueKeys: 1 }], {}, 'degraded catching-up:a:1'],
  ['anti-entropy after a restart', [{ isCatchingUp: true }], {}, 'degraded catching-up:a:1'],
  ['hints lost since the last pass', [{ hintLossAgeMs: 500 }], {}, 'degraded catching-up:b:1,c:1'],
  ['a wrong secret', [{ hasKeyringFailure: true }], {}, 'degraded keyring-unreadable:a:1'],
  ['a split brain', [{ hasSplitBrain: true }], {}, 'degraded split-brain:a:1'],
  ['a rebalance in which one member receives data', [IDLE, IDLE], { layout: MOVING }, 'healthy'],
  ['a rebalance without progress', [IDLE, IDLE, IDLE], { layout: MOVING }, 'degraded rebalance-stuck'],
  ['no rebalance', [IDLE, IDLE, IDLE], {}, 'healthy'],
  ['a lost item', [{ lostCount: 1 }], {}, 'degraded data-lost:a:1'],
  ['damage in the last fsck', [{}, { fsck: { damagedVersions: 2, finishedAtMs: 5 } }], {}, 'degraded objects-damaged'],
  [
    'damage that a later fsck cleared',
    [{ fsck: { damagedVersions: 2, finishedAtMs: 5 } }, { fsck: { damagedVersions: 0, finishedAtMs: 6 } }],
    {},
    'healthy',
  ],
])('assesses %s', (_, reports, input, expected) => {
  const { health, causes, isSafe } = assess(reports, input);
  const labels = causes.map(({ code, nodes }) => (nodes.length === 0 ? code : `${code}:${nodes.join()}`));
  expect([health, ...labels].join(' ')).toBe(expected);
  expect(isSafe).toBe(health === 'healthy');
});

test.each([
  ['alive', true],
  ['down', false],
] as const)(
  'two joining members that are %s and have yet to report leave the data available: %s',
  (state, expected) => {
    const joining = LAYOUT.members.slice(0, 2).map((member, i) => {
      const name = `new${i}:1`;
      return { ...member, name, nodeId: toHashedNodeId(name), state: 'joining' as const };
    });
    const ranges = LAYOUT.ranges.map((range) => ({ ...range, new: [C, ...joining.map(({ nodeId }) => nodeId)] }));
    const layout = { ...MOVING, members: [...LAYOUT.members, ...joining], ranges };
    expect(assess([], { layout, liveness: () => state }).tolerance?.isAvailable).toBe(expected);
  },
);

test('two joining members that have yet to adopt the layout are not down', () => {
  const members = LAYOUT.members.map((m) => (m.nodeId === C ? m : { ...m, state: 'joining' as const }));
  const ranges = LAYOUT.ranges.map((range) => ({ ...range, old: [C] }));
  const { health } = assess([{ isServing: false }, { isServing: false }], { layout: { ...MOVING, members, ranges } });
  expect(health).toBe('degraded');
});

test.each([
  ['all data is available', [], true],
  ['some copies are missing', [getWholeRingGap(LAYOUT.keyBits)], false],
])('says whether the reads of a full cluster still work if %s', (_, gaps, expected) => {
  const { causes } = assess(NAMES.map(() => ({ space: 'full', gaps })));
  expect(causes.find(({ code }) => code === 'writes-rejected')?.summary.includes('still work')).toBe(expected);
});

test('names the node whose broken links cost it a quorum', () => {
  const [a, b] = [toHashedNodeId('a:1'), toHashedNodeId('b:1')];
  expect(assess([{ unreachable: [C] }, {}, { unreachable: [a] }]).safety).not.toContain('503');
  expect(assess([{ unreachable: [C] }, {}, { unreachable: [a, b] }]).safety).toContain('sent to c:1 may fail');
});

test('does not suggest a recovery if the members only seem down because the secrets differ', () => {
  const listSteps = (hasSecretMismatch: boolean): string =>
    assess([{}, null, null], { liveness: () => 'down', hasSecretMismatch })
      .causes.map(({ nextStep }) => nextStep)
      .join();
  expect(listSteps(false)).toContain('dht recover');
  expect(listSteps(true)).toContain('secrets differ');
  expect(listSteps(true)).not.toContain('recover');
});

test.each([
  [3, false],
  [4, true],
])('suggests removing a down member of %i only if the leave would be accepted', (count, expected) => {
  const names = [...NAMES, 'd:1'].slice(0, count);
  const { causes } = assess([], {
    layout: buildInitialLayout(names.map((name) => buildJoiningNode(name))),
    reports: indexReports(names.slice(1).map((name) => buildMemberReport(toHashedNodeId(name)))),
    liveness: () => 'down',
  });
  expect(causes[0]?.nextStep.includes('dht leave')).toBe(expected);
});

test('does not suggest another recovery while the survivor of one is starting', () => {
  const members = LAYOUT.members.map((m) => (m.name === 'a:1' ? m : { ...m, state: 'lost' as const }));
  const { causes } = assess([{ isServing: false }, null, null], {
    layout: { ...MOVING, members },
    liveness: () => 'down',
  });
  expect(causes[0]?.nextStep).toBe('Wait for the nodes to finish starting.');
});

test.each(['stable', 'moving'] as const)('is degraded in a %s layout until a raised factor takes effect', (phase) => {
  const ranges = LAYOUT.ranges.map((range) => {
    const old = range.old.slice(0, 2);
    return { ...range, old, new: phase === 'moving' ? range.new : old };
  });
  const { safety, causes } = assess([], { layout: { ...LAYOUT, phase, ranges } });
  expect(safety).toBe('Degraded: Each object has only 2 of 3 replicas.');
  expect(causes[0]?.nextStep).toBe('Wait for the rebalance.');
});

const RECOVERY = { epoch: 101, fromEpoch: 1, atMs: 0, by: 'a:1' };

test.each<[string, Partial<Layout>, boolean, string]>([
  ['was started alone', {}, false, 'healthy'],
  ['was salvaged', { recoveries: [{ ...RECOVERY, lost: [] }] }, false, 'healthy'],
  ['expects peers', {}, true, 'degraded'],
  ['has survived the others', { recoveries: [{ ...RECOVERY, lost: ['b:1'] }] }, false, 'degraded'],
  ['expects peers, but has a replication factor of 1', { replicas: 1 }, true, 'healthy'],
])('assesses a single node that %s', (_, changes, expectsPeers, expected) => {
  const layout = { ...buildInitialLayout([buildJoiningNode('a:1')]), ...changes };
  const { health, safety } = assess([{}, null, null], { layout, expectsPeers });
  expect(health).toBe(expected);
  expect(safety).toMatch(health === 'healthy' ? /no redundancy/ : /only one replica/);
});

test.each([
  [['h1', 'h2', 'h3'], 'stable', 'fully replicated.'],
  [['h1', 'h1', 'h1'], 'stable', 'fully replicated.'],
  [['h1', 'h1', 'h2'], 'stable', 'fully replicated, but the outage of one host can fail requests.'],
  [['h1', 'h1', 'h2'], 'moving', 'fully replicated, but the loss of one host can lose data.'],
] as const)('qualifies a healthy verdict for replicas on %j in a %s layout: %s', (machines, phase, ending) => {
  const members = LAYOUT.members.map((member, i) => ({ ...member, machine: machines[i] ?? '' }));
  expect(assess([], { layout: { ...LAYOUT, phase, members } }).safety.slice(-ending.length)).toBe(ending);
});

const OUTAGE = { settingWarnings: ['Dependency vault is unavailable: sealed'] };

test('a dependency degrades the verdict, but only other causes make it unsafe', () => {
  expect(assess([OUTAGE])).toMatchObject({ health: 'degraded', isSafe: true, tolerance: assess([]).tolerance });
  const causes = [{ code: 'node-not-reporting' }, { code: 'dependency-unavailable', dependency: 'vault' }];
  expect(assess([OUTAGE, null])).toMatchObject({ causes, isSafe: false });
});

test("the warnings of many members do not displace an outage from a collector's reply", () => {
  const others = Array.from({ length: 20 }, () => buildMemberReport(C, { settingWarnings: ['ignored'] }));
  const warnings = limitWarnings([...others, buildMemberReport(C, OUTAGE)]).flatMap((it) => it.settingWarnings);
  expect(warnings).toEqual([...Array<string>(7).fill('ignored'), ...OUTAGE.settingWarnings]);
});

test("the warnings of many open members do not displace a starting one from a collector's reply", () => {
  const notices = [...Array<string>(20).fill(MEMBER_NOTICES.open), MEMBER_NOTICES.declaring];
  const reports = limitWarnings(notices.map((notice) => buildMemberReport(C, { settingWarnings: [notice] })));
  expect(reports.flatMap((it) => it.settingWarnings)).toEqual(notices.slice(-8));
});

test('an inventory that has found nothing missing shows its progress, and delays no restart', () => {
  const verdict = assess([0.5, 0.259].map((progress) => ({ inventory: { progress, mayLackFiles: false } })));
  expect(verdict).toMatchObject({ health: 'healthy', isSafe: true, tolerance: assess([]).tolerance });
  expect(verdict.safety).toContain('are checking for missing files after a start (25% done); none found so far.');
});

test('a member with a damaged index is not told to wait for its inventory, which cannot finish', () => {
  const verdict = assess([{ inventory: { progress: 0, mayLackFiles: true }, hasIndexGap: true }]);
  expect(verdict).toMatchObject({ isSafe: false, causes: [{ code: 'index-damaged' }] });
});

test.each([
  ['degraded', [{ hasIndexGap: true }]],
  ['unavailable', [{ hasIndexGap: true }, { hasIndexGap: true }]],
] as const)('a damaged index makes the cluster %s with %j', (health, reports) => {
  expect(assess(reports)).toMatchObject({ health, causes: [{ code: 'index-damaged', health }] });
});

test('a damaged index beside a stopped node names the restore, because that node may be unable to start', () => {
  const liveness = (nodeId: string): 'down' | 'alive' => (nodeId === toHashedNodeId('a:1') ? 'down' : 'alive');
  const { causes } = assess([null, { hasIndexGap: true }], { liveness });
  expect(causes.find(({ code }) => code === 'index-damaged')?.nextStep).toContain('--restore');
});

test('a damaged index comes before the unreadable data that it causes', () => {
  const damaged = { hasIndexGap: true, gaps: [getWholeRingGap(LAYOUT.keyBits)] } as const;
  const { causes } = assess([damaged, damaged, damaged]);
  expect(causes.map(({ code }) => code).slice(0, 2)).toEqual(['index-damaged', 'too-few-copies']);
});

test('members that may lack files keep the cluster available, but let no other stop', () => {
  const checking = { inventory: { progress: 0, mayLackFiles: true } };
  expect(assess([checking, checking])).toMatchObject({
    health: 'degraded',
    isSafe: false,
    causes: [{ code: 'catching-up', nodes: ['a:1', 'b:1'] }],
    tolerance: { drives: { losses: 0, outages: 0 }, canStopHost: false },
  });
  expect(assess([checking, checking, checking]).tolerance?.isAvailable).toBe(true);
});
