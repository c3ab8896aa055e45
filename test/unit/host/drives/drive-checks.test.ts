import { expect, test } from '@jest/globals';
import { findOnlineProblem, findReplacementProblem } from '../../../../src/host/drives/drive-checks.ts';
import type { Inspection } from '../../../../src/host/drives/drive-plan.ts';
import type { DriveContents } from '../../../../src/platform/runtime/disk/drive-files.ts';

const NODE = 'a_7401';
const WITH_DATA = { nodeDirectories: [NODE], hasNodeData: true };

function createDrive(name: string, overrides: Partial<DriveContents> = {}): Inspection {
  const directory = `/mnt/${name}`;
  const location = { realPath: directory, mountPoint: directory, device: name.charCodeAt(0), directoryId: name };
  const flags = { isOnRootDevice: false, isUnmounted: false, isWritable: true, isConfirmed: false };
  const contents = { nodeDirectories: [], hasNodeData: false, manifestText: null, secret: null };
  return { kind: 'readable', directory, ...location, ...flags, ...contents, ...overrides };
}

const checkReplacement = (overrides: Partial<DriveContents>): string | null =>
  findReplacementProblem(createDrive('b', overrides), [createDrive('a')], NODE);

test.each<[string, Partial<DriveContents>]>([
  ['is empty', {}],
  ['has only the empty directory of its node', { nodeDirectories: [NODE] }],
  ['is on the root file system, but confirmed', { isOnRootDevice: true, isConfirmed: true }],
])('a replacement that %s is accepted', (_, overrides) => {
  expect(checkReplacement(overrides)).toBeNull();
});

test.each<[Partial<DriveContents>, string]>([
  [{ isUnmounted: true }, 'not mounted: its file system in /etc/fstab'],
  [{ isOnRootDevice: true }, 'not mounted: it is on the root file system'],
  [{ mountPoint: '/mnt' }, 'not mounted: it is on the file system of /mnt'],
  [{ volume: { directory: '/mnt/b', existing: '/mnt', needsSetUp: true } }, 'does not exist'],
  [{ isWritable: false }, 'not writable'],
  [{ realPath: '/mnt/a', isConfirmed: true }, 'overlaps the drive /mnt/a'],
  [{ realPath: '/mnt/a/new' }, 'overlaps the drive /mnt/a'],
  [{ otherEntries: ['.minio.sys'] }, 'other data (.minio.sys)'],
  [{ nodeDirectories: ['z_7400'], isConfirmed: true }, 'other data (z_7400)'],
  [WITH_DATA, 'dht drive online'],
])('the replacement %j is rejected', (overrides, expected) => {
  expect(checkReplacement(overrides)).toContain(expected);
});

test.each<[Partial<DriveContents>, unknown]>([
  [WITH_DATA, null],
  [{}, expect.stringContaining('dht drive replace')],
  [{ ...WITH_DATA, nodeDirectories: ['a_7402'] }, expect.stringContaining('right drive')],
  [{ ...WITH_DATA, isWritable: false }, expect.stringContaining('not writable')],
])("only a writable drive with its node's data comes online: %j", (overrides, expected) => {
  expect(findOnlineProblem(createDrive('b', overrides), NODE)).toEqual(expected);
});
