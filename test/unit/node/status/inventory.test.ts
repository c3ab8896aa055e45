/** Tests how the status, its advice and MinIO's gauges describe three hosts with two drives each. */
import { describe, expect, test } from '@jest/globals';
import type { DeploymentStyle } from '../../../../src/common/domain/status/deployment-style.ts';
import { KEEP_DRIVE_ADVICE } from '../../../../src/common/domain/drives/drive-confirmation.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { findGaugeGroups, formatGauges } from '../../../../src/compat/minio/minio-gauges.ts';
import type { RingView } from '../../../../src/node/status/node-service.ts';
import { MEMBER_NOTICES } from '../../../../src/node/status/health/member-notices.ts';
import { indexReports } from '../../../../src/node/status/report-collector.ts';
import { buildRingReport } from '../../../../src/node/status/ring-report.ts';
import type { DriveFault } from '../../../../src/rpc/protocol/health-messages.ts';
import { buildInitialLayout, buildJoiningNode, toHashedNodeId } from '../../cluster/ring/ring-fixture.ts';
import { buildMemberReport } from './member-report-fixture.ts';

const LAYOUT = buildInitialLayout(
  ['a', 'b', 'c'].flatMap((machine) => [1, 2].map((port) => ({ ...buildJoiningNode(`${machine}:${port}`), machine }))),
  { replicas: 3 },
);
const SERVER: DeploymentStyle = { command: 'server', isSupervised: true, manager: null };
const UNMOUNTED: DriveFault = { member: 'b:2', path: '/d2', reason: 'not mounted', state: 'down' };

interface Situation {
  readonly down?: readonly string[];
  /** What b:1 reports. */
  readonly faults?: readonly DriveFault[];
  readonly settingWarnings?: readonly string[];
  readonly deployment?: DeploymentStyle;
  readonly getPath?: (member: string) => string;
  readonly layout?: Layout;
  readonly localWarnings?: readonly string[];
  readonly fileSystemIds?: Readonly<Record<string, number>>;
  readonly scrubDays?: Readonly<Record<string, number>>;
}

function getStatus(situation: Situation): RingView {
  const { down = [], faults = [], deployment = SERVER, getPath, layout = LAYOUT, localWarnings = [] } = situation;
  const details = { objects: 0, degradedObjects: 0, overdueHints: 0, rebuildShare: 0, rebuild: null };
  const running = layout.members.filter(({ name, state }) => !down.includes(name) || state === 'joining');
  const reports = indexReports(
    running.map(({ nodeId, name }) => {
      const days = situation.scrubDays?.[name];
      const scrubSeconds = days === undefined ? null : days * 86_400;
      return buildMemberReport(nodeId, {
        fileSystemId: situation.fileSystemIds?.[name] ?? 0,
        settingWarnings: name === 'b:1' ? (situation.settingWarnings ?? []) : [],
        details: { ...details, scrubSeconds, faults: name === 'b:1' ? faults : [] },
      });
    }),
  );
  const drives = layout.members.map(({ nodeId, name, machine: host }) => {
    const path = getPath?.(name) ?? `/d${name.slice(-1)}`;
    return [nodeId, { host, path, totalBytes: 1_000, directoryCount: 1 }] as const;
  });
  return buildRingReport({
    ...{ layout, reports, deployment, drives: new Map(drives), self: toHashedNodeId('a:1'), keyBits: 16 },
    ...{ maintenanceReason: null, hasSecretMismatch: false, expectsPeers: true, storageProblem: null, localWarnings },
    ...{ down: new Map(), fork: null, overload: { full: new Set(), slow: new Set(), low: new Set() } },
    liveness: (nodeId) => (reports.has(nodeId) ? 'alive' : 'down'),
    moves: { ranges: 0, keysLeft: 0, bytesLeft: 0, estimatedSeconds: null },
    repair: { underReplicatedObjects: 0 } as RingView['repair'],
  });
}

const getAdvice = (situation: Situation): string => getStatus(situation).causes[0]?.nextStep ?? '';

describe('the pending steps', () => {
  test.each([
    ['starting', ['The drive b:/d9 is not serving yet.']],
    ['down', []],
    ['offline', []],
  ] as const)('for a drive that is %s and not a member are %j', (state, pending) => {
    const faults = [{ member: 'b:9', path: '/d9', reason: '', state }];
    expect(getStatus({ faults })).toMatchObject({ isSafe: true, pending });
  });

  test('include a member that is joining', () => {
    const members = LAYOUT.members.map((it) => (it.name === 'b:2' ? { ...it, state: 'joining' as const } : it));
    expect(getStatus({ layout: { ...LAYOUT, members } }).pending).toEqual(['Still joining: b:/d2.']);
  });

  test.each(['provisioning', 'declaring', 'stopping'] as const)('include another member that is %s', (notice) => {
    const { isSafe, pending, warnings } = getStatus({ settingWarnings: [MEMBER_NOTICES[notice]] });
    expect([isSafe, pending]).toEqual([true, [`${MEMBER_NOTICES[notice]} Reported by b:/d1.`]]);
    expect(warnings).toEqual(getStatus({}).warnings);
  });

  test('do not include an open member, which is a warning', () => {
    const { pending, warnings } = getStatus({ settingWarnings: [MEMBER_NOTICES.open] });
    expect([pending, warnings[0]]).toEqual([[], `${MEMBER_NOTICES.open} Reported by b:/d1.`]);
  });
});

describe('the inventory', () => {
  test("has the path, the size and the supervisor's reason of another host's dead drive", () => {
    expect(getStatus({ down: ['b:2'], faults: [UNMOUNTED] }).hosts[1]?.drives).toMatchObject([
      { name: 'b:/d1', state: 'ok', usedBytes: 100 },
      { name: 'b:/d2', state: 'down', reason: 'not mounted', totalBytes: 1_000, usedBytes: null },
    ]);
  });

  test('has the projected duration of each scrub, and warns above 15 days', () => {
    const { hosts, warnings } = getStatus({ scrubDays: { 'a:1': 15, 'b:2': 26 } });
    expect(hosts[1]?.drives).toMatchObject([{ scrubSeconds: null }, { scrubSeconds: 26 * 86_400 }]);
    expect(warnings.filter((text) => text.includes('scrub'))).toEqual([
      expect.stringContaining('Slow scrub: b:/d2. A pass takes up to 26 days'),
    ]);
  });

  test('believes the supervisor if the node of a hung drive still reports', () => {
    expect(getStatus({ faults: [UNMOUNTED] }).hosts[1]?.drives[1]?.state).toBe('down');
  });

  test('includes a drive that has never had a node', () => {
    const faults = [{ ...UNMOUNTED, member: '', path: '/d10' }];
    expect(getStatus({ faults }).hosts[1]?.drives[2]).toMatchObject({ name: 'b:/d10', member: null, state: 'down' });
  });

  test('uses the member names if nodes share a directory', () => {
    expect(getStatus({ getPath: () => '/data' }).hosts[0]?.drives).toMatchObject([{ name: 'a:1' }, { name: 'a:2' }]);
  });
});

describe('a warning', () => {
  test.each([
    ['Clock skew: the clock of b:2 is 9 seconds ahead.', 'Clock skew: the clock of b:/d2 is 9 seconds ahead.'],
    [
      'a:1 was started with --code 4+2. Raise --index-memory.',
      'a:/d1 was started with --code 4+2. Raise --index-memory.',
    ],
    ['Start it with --join b:1.', null],
    ['Run "dht topology code none --replicas 3" or "dht leave b:2", with --force.', null],
    ['The webhook at other:80 fails.', null],
  ])('%j reads %j under dht server', (warning, expected) => {
    expect(getStatus({ localWarnings: [warning] }).warnings[0]).toBe(expected ?? warning);
  });

  test('keeps the member and the flag under dht node', () => {
    const deployment = { command: 'node', isSupervised: false, manager: null } as const;
    const localWarnings = ['a:1 was started with --tokens 4.'];
    expect(getStatus({ deployment, localWarnings }).warnings[0]).toBe(localWarnings[0]);
  });
});

describe('the advice', () => {
  test('replaces a lost host of dht server without dht leave', () => {
    expect(getAdvice({ down: ['c:1', 'c:2'] })).toMatch(/start "dht server" under its name with empty drives\.$/);
  });

  test('does not restart a node that its supervisor restarts', () => {
    expect(getAdvice({ down: ['b:2'], faults: [UNMOUNTED] })).toMatch(/^b:\/d2: not mounted\. .*drive offline b:\/d2"/);
    expect(getAdvice({ down: ['b:2'] })).not.toMatch(/restart/i);
  });

  test.each<[DeploymentStyle['manager'], string]>([
    [null, 'mount the new one at the same path'],
    [{ kind: 'container' }, 'mount the new one at the same path, run "docker restart" for its container'],
    [{ kind: 'kubernetes', namespace: null }, 'delete its PersistentVolumeClaim and its pod'],
  ])('to replace a drive under %j is to %s', (manager, step) => {
    const advice = getAdvice({ down: ['b:2'], faults: [UNMOUNTED], deployment: { ...SERVER, manager } });
    expect(advice).toContain(`"dht drive offline b:/d2", ${step}, and run "dht drive replace b:/d2"`);
  });

  test('does not take a drive offline twice', () => {
    const status = getStatus({ down: ['b:2'], faults: [{ ...UNMOUNTED, state: 'offline' }] });
    expect(status.hosts[1]?.drives[1]?.state).toBe('offline');
    expect(status.causes[0]?.nextStep).toBe('b:/d2: not mounted.');
  });

  test('does not replace a drive that must be kept', () => {
    const faults = [{ ...UNMOUNTED, reason: `it holds other data. ${KEEP_DRIVE_ADVICE}` }];
    expect(getAdvice({ down: ['b:2'], faults })).toBe(`b:/d2: it holds other data. ${KEEP_DRIVE_ADVICE}.`);
  });

  test('does not replace a drive whose node is starting', () => {
    const faults = [{ ...UNMOUNTED, reason: 'the node is starting', state: 'starting' as const }];
    expect(getAdvice({ down: ['b:2'], faults })).toBe('b:/d2: the node is starting.');
  });

  test('does not call a drive down while its replacement runs', () => {
    const members = LAYOUT.members.flatMap((member) =>
      member.name === 'b:2'
        ? [
            { ...member, state: 'lost' as const },
            { ...member, nodeId: toHashedNodeId('new'), state: 'joining' as const },
          ]
        : [member],
    );
    const { safety } = getStatus({ down: ['b:2'], layout: { ...LAYOUT, phase: 'moving', members } });
    expect(safety).toContain('1 of 6 drives is being replaced (b:/d2).');
  });

  test('gives up no drive while data is unavailable', () => {
    const advice = getAdvice({ down: ['a:2', 'b:2', 'c:1', 'c:2'], faults: [UNMOUNTED] });
    expect(advice).toContain('Keep their disks');
    expect(advice).not.toMatch(/dht (drive|leave)/);
  });

  test('names a dead host once', () => {
    expect(getStatus({ down: ['c:1', 'c:2'] }).safety).toContain('2 of 6 drives are down (all 2 drives of c).');
  });

  test.each<[Partial<DeploymentStyle>, string]>([
    [{}, '"dht server"'],
    [{ command: 'node' }, '"dht node"'],
    [{ manager: { kind: 'systemd', unit: 'minio' } }, '"systemctl restart minio"'],
    [{ manager: { kind: 'container' } }, '"docker restart"'],
    [{ manager: { kind: 'kubernetes', namespace: 's3' } }, '"kubectl describe pod c --namespace s3"'],
  ])('for a dead host with %j names %s', (style, command) => {
    expect(getAdvice({ down: ['c:1', 'c:2'], deployment: { ...SERVER, ...style } })).toContain(command);
  });
});

test.each([
  ['v2/metrics/cluster', 'minio_cluster_drive_offline_total{server="b:9000"} 3'],
  ['v2/metrics/cluster', 'minio_cluster_nodes_offline_total{server="b:9000"} 1'],
  ['v2/metrics/cluster', 'minio_cluster_capacity_raw_total_bytes{server="b:9000"} 3000'],
  ['v2/metrics/cluster', 'minio_cluster_health_status{server="b:9000"} 0'],
  ['v2/metrics/node', 'minio_node_drive_offline_total{server="b:9000"} 1'],
  ['v2/metrics/node', 'minio_node_drive_free_bytes{drive="/d1",server="b:9000"} 900'],
  ['metrics/v3', 'minio_cluster_health_nodes_online_count 2'],
  ['metrics/v3/cluster/health', 'minio_cluster_health_drives_offline_count 3'],
  ['metrics/v3/system/', 'minio_system_drive_offline_count{server="b:9000"} 1'],
  ['prometheus/metrics', 'minio_disks_offline 3'],
])('/minio/%s has %s', (path, sample) => {
  const source = { ring: getStatus({ down: ['b:2', 'c:1', 'c:2'] }), self: 'b:1', gatewayPort: 9000 };
  expect(formatGauges(findGaugeGroups(`/minio/${path}`), source).split('\n')).toContain(sample);
});

test('the raw capacity counts a shared file system once', () => {
  const ring = getStatus({ down: ['a:1'], fileSystemIds: { 'a:2': 1, 'b:1': 2, 'b:2': 2, 'c:1': 2 } });
  const gauges = formatGauges(findGaugeGroups('/minio/prometheus/metrics'), { ring, self: 'b:1', gatewayPort: 9000 });
  expect(gauges.split('\n')).toEqual(
    expect.arrayContaining(['minio_capacity_raw_total 3000', 'minio_capacity_raw_free_total 2700']),
  );
});

test('a host is supervised if the responding one is, or if its supervisor reports a fault', () => {
  const listSupervision = (situation: Situation): unknown => getStatus(situation).hosts.map((it) => it.isSupervised);
  expect(listSupervision({})).toEqual([true, true, true]);
  const deployment = { ...SERVER, isSupervised: false };
  expect(listSupervision({ deployment, down: ['b:2'], faults: [UNMOUNTED] })).toEqual([false, true, false]);
});
