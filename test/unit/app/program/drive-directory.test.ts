import * as fs from 'node:fs';
import { expect, test } from '@jest/globals';
import { DEFAULT_SETTINGS } from '../../../../src/app/config/settings.ts';
import { rejectFormerDrive } from '../../../../src/app/program/drives/former-drive.ts';
import { DriveDisk, readDrive, writeDrive } from '../../../../src/platform/runtime/drive-files.ts';
import { NodeDisk } from '../../../../src/platform/runtime/node-disk.ts';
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

test('nodes may share a data directory, but a drive serves only the node that it holds', async () => {
  const check = (port: number, host = 'localhost'): Promise<void> =>
    rejectFormerDrive(new NodeDisk(), { ...DEFAULT_SETTINGS, dataDir: directory, host, port });
  fs.mkdirSync(`${directory}/localhost_7402`);
  fs.writeFileSync(`${directory}/localhost_7402/node.json`, '');
  await expect(check(7500)).resolves.toBeUndefined();

  fs.writeFileSync(`${directory}/drives.json`, '');
  fs.mkdirSync(`${directory}/localhost_7500`);
  await expect(check(7402)).resolves.toBeUndefined();
  await expect(check(7500)).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DIR_FOREIGN' });
  await expect(check(7402, 'other')).rejects.toMatchObject({ code: 'DHT_ERR_DATA_DIR_FOREIGN' });
});
