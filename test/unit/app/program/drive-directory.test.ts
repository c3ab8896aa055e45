import * as fs from 'node:fs';
import { expect, test } from '@jest/globals';
import { DriveDisk, readDrive, writeDrive } from '../../../../src/platform/runtime/drive-files.ts';
import { directory } from '../../../support/program.ts';

test.each([
  ['an empty mount point', true, 'ENODEV'],
  ['no directory', false, 'ENOENT'],
])('nothing is written after an unmount that leaves %s', async (_title, hasMountPoint, code) => {
  const drive = `${directory}/a`;
  fs.mkdirSync(drive);
  const { directoryId } = await readDrive(drive);
  const disk = new DriveDisk(drive, directoryId);
  await disk.makeDirectory(`${drive}/localhost_7400`);
  fs.renameSync(drive, `${directory}/unmounted`);
  if (hasMountPoint) fs.mkdirSync(drive);
  const before = fs.readdirSync(directory, { recursive: true });

  await expect(disk.makeDirectory(`${drive}/localhost_7400/log`)).rejects.toMatchObject({ code });
  await expect(writeDrive(drive, directoryId, '{}', 'secret')).rejects.toMatchObject({ code });
  expect(fs.readdirSync(directory, { recursive: true })).toEqual(before);
});
