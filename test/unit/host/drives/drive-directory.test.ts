import * as fs from 'node:fs';
import { expect, test } from '@jest/globals';
import {
  DriveDisk,
  readDrive,
  readVolumeDrive,
  setUpDrive,
  SingleDriveDisk,
  writeDrive,
} from '../../../../src/platform/runtime/disk/drive-files.ts';
import { FakeMounts } from '../../../support/fake-mounts.ts';
import { directory, useTestDirectory } from '../../../support/program.ts';
import { PROCESS_IO } from '../../../../src/platform/runtime/disk/drive-io.ts';

useTestDirectory();

test.each([
  ['an empty mount point', true, 'ENODEV'],
  ['no directory', false, 'ENOENT'],
])('nothing is written after an unmount that leaves %s', async (_title, hasMountPoint, code) => {
  const drive = `${directory}/a`;
  fs.mkdirSync(drive);
  const { directoryId } = await readDrive(drive);
  const disk = new DriveDisk(PROCESS_IO, drive, directoryId);
  await disk.makeDirectory(`${drive}/localhost_7400`);
  fs.renameSync(drive, `${directory}/unmounted`);
  if (hasMountPoint) fs.mkdirSync(drive);
  const before = fs.readdirSync(directory, { recursive: true });

  await expect(disk.makeDirectory(`${drive}/localhost_7400/log`)).rejects.toMatchObject({ code });
  await expect(writeDrive(drive, directoryId, '{}', 'secret')).rejects.toMatchObject({ code });
  expect(fs.readdirSync(directory, { recursive: true })).toEqual(before);
});

test('a node without a supervisor does not recreate its directory after an unmount', async () => {
  const nodeDirectory = `${directory}/a/localhost_7400`;
  const disk = new SingleDriveDisk(nodeDirectory);
  await disk.makeDirectory(nodeDirectory);
  await disk.makeDirectory(`${nodeDirectory}/bodies`);
  fs.renameSync(`${directory}/a`, `${directory}/unmounted`);
  await expect(disk.makeDirectory(`${nodeDirectory}/bodies/00`)).rejects.toMatchObject({ code: 'ENOENT' });
  expect(fs.readdirSync(directory)).toEqual(['unmounted']);
});

test('dht server creates its directory only on the file system that it inspected', async () => {
  const [mountPoint, drive] = [`${directory}/a`, `${directory}/a/minio/.dht`];
  fs.mkdirSync(mountPoint);
  const contents = await readVolumeDrive(drive);
  expect(contents).toMatchObject({ isConfirmed: false, volume: { existing: mountPoint, needsSetUp: true } });
  fs.renameSync(mountPoint, `${directory}/unmounted`);
  fs.mkdirSync(mountPoint);
  await expect(setUpDrive(drive, contents)).rejects.toMatchObject({ code: 'ENODEV' });
  expect(fs.readdirSync(mountPoint)).toEqual([]);
});

test('a drive of dht server is unmounted if even its mount point in fstab is missing', async () => {
  const mountPoint = `${fs.realpathSync(directory)}/a`;
  const host = new FakeMounts(directory);
  host.setFstab(`/dev/sdb ${mountPoint} xfs nofail`);
  expect((await readVolumeDrive(`${mountPoint}/.dht`, host.files)).isUnmounted).toBe(true);
});

test('the confirmation of a new drive of dht server lasts until it has a manifest', async () => {
  const drive = `${directory}/.dht`;
  fs.writeFileSync(`${directory}/new-drive`, '');
  await setUpDrive(drive, await readVolumeDrive(drive));
  const contents = await readVolumeDrive(drive);
  expect(contents).toMatchObject({ isConfirmed: true, volume: { needsSetUp: false } });
  await writeDrive(drive, contents.directoryId, '{}', null);
  expect((await readVolumeDrive(drive)).isConfirmed).toBe(false);
});
