import { describe, expect, test } from '@jest/globals';
import { DEFAULT_SETTINGS } from '../../../../src/config/settings.ts';
import { planDrives, type Inspection, type DriveManifest } from '../../../../src/host/drives/drive-plan.ts';
import { findNamesake, planRename, rejectLoneDrive } from '../../../../src/host/drives/host-rename.ts';
import { assessRename, type Contact } from '../../../../src/host/enrollment/enrollment-rules.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';

const toSettings = (host: string, port = 7400) => ({ ...DEFAULT_SETTINGS, host, port });
const plan = (host: string, drives: readonly Inspection[], port?: number) =>
  planRename(toSettings(host, port), drives, { hasUrls: true, id: 'new' });
const MANIFEST: DriveManifest = {
  generation: 2,
  basePort: 7400,
  initialPorts: [],
  nodes: [0, 1].map((i) => ({ port: 7400 + i, directory: `/d${i}` })),
};

function createDrives(names: readonly string[], manifest: DriveManifest | null = MANIFEST): Inspection[] {
  return names.map((name, i) => ({
    ...{ kind: 'readable', directory: `/d${i}`, realPath: `/d${i}`, device: i, directoryId: '' },
    ...{ isOnRootDevice: false, isUnmounted: false, isWritable: true, isConfirmed: false, hasNodeData: true },
    nodeDirectories: [name],
    manifestText: manifest && JSON.stringify(manifest),
    secret: null,
  }));
}

function decide(host: string, drives: readonly Inspection[], port?: number): unknown {
  return planDrives(toSettings(host, port), drives, plan(host, drives, port)?.manifest ?? null).decisions;
}

describe('the drives of a host', () => {
  test.each(['h1', 'localhost'])('take the first port of %s instead of the one that a single drive had', (host) => {
    const decisions = decide(host, createDrives(['localhost_29100'], null));
    expect(decisions).toEqual([{ kind: 'run', port: 7400, alias: 'localhost_29100' }]);
  });

  test('keep their names if one of them is misplaced, which fails alone', () => {
    expect(decide('h1', createDrives(['h1_7400', 'h2_7401', 'h2_7402']))).toMatchObject([
      { kind: 'run', port: 7400 },
      { kind: 'blocked' },
      { kind: 'blocked' },
    ]);
  });

  test("do not advise replacing a single server's volume that returns beside a drive of another cluster", () => {
    const volume = { directory: '/', existing: '/', needsSetUp: false };
    const drives = createDrives(['localhost_29100', 'h1_7401']).map((drive) => ({ ...drive, volume }));
    expect(decide('h1', drives)).toMatchObject([{ reason: expect.stringContaining('Do not erase') }, { kind: 'run' }]);
  });

  test('are refused if they come from two hosts', () => {
    expect(() => plan('a', createDrives(['h1_7400', 'h2_7401']))).toThrow('only the drives of one host');
  });

  test.each([
    ['a', 20_101, [{ port: 20_101 }, { port: 20_102, alias: 'h1_7401' }]],
    ['h1', 7400, [{ port: 7400, alias: 'a_20101' }, { port: 7401 }]],
    [
      'b',
      7400,
      [
        { port: 7400, alias: 'a_20101' },
        { port: 7401, alias: 'h1_7401' },
      ],
    ],
  ])('continue as %s after a crash in a rename', (host, port, expected) => {
    const { manifest } = assertDefined(plan('a', createDrives(['h1_7400', 'h1_7401']), 20_101), 'a rename');
    const decisions = decide(host, createDrives(['a_20101', 'h1_7401'], manifest), port);
    expect(decisions).toEqual(expected.map((decision) => ({ kind: 'run', ...decision })));
  });
});

describe('a previous name', () => {
  const hosts = ['h1', 'h2'].map((host) => ({ name: `${host}:9000`, enrollment: { host, port: 7399 } }));
  const hostList = { hosts, self: assertDefined(hosts[1], 'a host'), configuration: '' };
  const rename = assertDefined(plan('h2', createDrives(['h1_7400'])), 'a rename');
  const MEMBERS = [['h1:7400', 'h2:7400']];

  test('that is still listed needs a confirmation, unless the drives hold the whole cluster', () => {
    const namesakes = [MEMBERS, [['h1:7400']]].map((members) => findNamesake(rename, members, hostList, true));
    expect(namesakes).toEqual(['h1:9000', null]);
  });

  test('that is still listed is refused without enrollment', () => {
    expect(() => findNamesake(rename, MEMBERS, hostList, false)).toThrow('start it once without h1:9000');
  });

  test('is not given up for directories while other hosts are members', () => {
    expect(() => findNamesake(rename, MEMBERS, null, false)).toThrow("the cluster's URLs");
    expect(() => rejectLoneDrive('h1', MEMBERS.flat())).toThrow("the cluster's URLs");
  });
});

describe('a rename', () => {
  const reply = (fields: object): Contact => ({
    name: 'h1',
    reply: { name: 'h1', state: 'used', digest: '', secretIds: ['new', 'old'], ...fields },
  });
  const DOWN = { name: 'h1', failure: 'timeout' };

  test.each<[string, string, string | null, Contact]>([
    ['proceed', 'another host is down', null, DOWN],
    ['proceed', 'another host is rotating the secret', null, reply({})],
    ['proceed', 'a stale address leads to another name', null, reply({ name: 'x', secretIds: ['other'] })],
    ['proceed', 'the namesake is renamed too', 'h1', reply({ renameId: 'its own' })],
    ['wait', 'another host has yet to check the credentials', null, { ...DOWN, isPending: true }],
    ['wait', 'another host has another secret', null, reply({ secretIds: ['other'] })],
    ['wait', 'the namesake is down', 'h1', DOWN],
    ['wait', "the namesake's address is stale", 'h1', reply({ name: 'x', renameId: 'its own' })],
    ['refuse', 'the namesake is not renamed', 'h1', reply({})],
    ['refuse', 'the namesake has drives with the same history', 'h1', reply({ renameId: 'previous' })],
  ])('must %s if %s', (kind, _, namesake, contact) => {
    expect(assessRename({ namesake, previousId: 'previous' }, ['old'], [contact]).kind).toBe(kind);
  });
});
