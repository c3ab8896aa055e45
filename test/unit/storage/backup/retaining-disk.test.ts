import { expect, test } from '@jest/globals';
import { selectDataFiles } from '../../../../src/storage/backup/local-backup.ts';
import { RetainingDisk } from '../../../../src/storage/backup/retaining-disk.ts';
import { createTestDisk } from '../test-disk.ts';

const DIRECTORY = '/data/node';
const BODY = `${DIRECTORY}/bodies/ab/body`;
const OTHER = `${DIRECTORY}/bodies/ab/other`;

/** Returns a retaining disk on which each file contains its own path. */
async function createDisk(...paths: readonly string[]) {
  const volume = createTestDisk('retaining');
  const disk = new RetainingDisk(volume.boot());
  for (const path of paths) {
    await disk.makeDirectory(path.slice(0, path.lastIndexOf('/')));
    await (await disk.open(path, 'create')).write(0, [Buffer.from(path)]);
  }
  disk.retains = selectDataFiles(DIRECTORY);
  return { disk, volume, listFiles: () => volume.files().map(([path]) => path) };
}

test.each([
  ['log/0000000001.seg', true],
  ['log-2/0000000001.seg', true],
  ['log/index/0000000007.a', true],
  ['log/index-b2/0000000007.b', true],
  ['bodies/ab/body', true],
  ['repair/body.shard-2', true],
  ['log/index/0000000007.a.tmp', false],
  ['log/index/manifest.a', false],
  ['ballast', false],
  ['backup-1', false],
])('the removal of %s is postponed: %s', async (name, isRetained) => {
  const path = `${DIRECTORY}/${name}`;
  const { disk, listFiles } = await createDisk(path);
  await disk.remove(path);
  expect([listFiles(), disk.retainedBytes]).toEqual(isRetained ? [[path], path.length] : [[], 0]);
});

test('removes files at once outside a backup', async () => {
  const { disk, listFiles } = await createDisk(BODY);
  disk.retains = null;
  await disk.remove(BODY);
  expect(listFiles()).toEqual([]);
});

test('a retained file is deleted as far as the store can tell', async () => {
  const { disk } = await createDisk(BODY, OTHER);
  await disk.remove(BODY);
  expect(await disk.list(`${DIRECTORY}/bodies/ab`)).toEqual(['other']);
  for (const use of [
    () => disk.open(BODY, 'read'),
    () => disk.open(BODY, 'update'),
    () => disk.readFile(BODY),
    () => disk.getFileId(BODY),
    () => disk.link(BODY, `${BODY}2`),
    () => disk.rename(BODY, `${BODY}2`),
    () => disk.remove(BODY),
    () => disk.remove(`${BODY}2`),
  ])
    await expect(use()).rejects.toMatchObject({ code: 'ENOENT' });
  expect(disk.retainedCount).toBe(1);
});

test.each<[string, (disk: RetainingDisk) => Promise<unknown>]>([
  ['open', (disk) => disk.open(BODY, 'create')],
  ['link', (disk) => disk.link(OTHER, BODY)],
  ['rename', (disk) => disk.rename(OTHER, BODY)],
])('a file that %s puts in the place of a retained one survives the release', async (_, create) => {
  for (const isReleaseInFlight of [false, true]) {
    const { disk, listFiles } = await createDisk(BODY, OTHER);
    await disk.remove(BODY);
    await Promise.all([isReleaseInFlight && disk.release(BODY), create(disk)]);
    await disk.release(BODY);
    expect([listFiles().includes(BODY), disk.retainedBytes]).toEqual([true, 0]);
  }
});

test('a file stays retained until its release succeeds', async () => {
  const { disk, volume, listFiles } = await createDisk(BODY);
  await disk.remove(BODY);
  volume.failNext('remove', 'EIO');
  await expect(disk.release(BODY)).rejects.toMatchObject({ code: 'EIO' });
  expect([...disk.listRetained()]).toEqual([BODY]);
  await disk.release(BODY);
  expect([listFiles(), disk.retainedCount, disk.retainedBytes]).toEqual([[], 0, 0]);
});

test('a removal that overlaps with the end of the backup leaves no file behind', async () => {
  const { disk, listFiles } = await createDisk(BODY);
  const removal = disk.remove(BODY);
  disk.retains = null;
  await removal;
  expect(listFiles()).toEqual([]);
});
