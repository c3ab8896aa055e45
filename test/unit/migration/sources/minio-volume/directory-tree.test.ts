import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { UnreadableFileError, type ReadOnlyFiles } from '../../../../../src/common/ports/read-only-files.ts';
import type { MinioKey, WalkOptions } from '../../../../../src/migration/sources/minio-volume/minio-volume.ts';
import { openMinioVolume } from '../../../../../src/migration/sources/minio-volume/open-volume.ts';
import { NodeReadOnlyFiles } from '../../../../../src/platform/runtime/conversion/node-read-only-files.ts';
import { MinioVolumeBuilder } from '../../../../support/minio-volume-builder.ts';
import { readAll } from '../../../../support/minio-volume-state.ts';

const FLAT = Array.from({ length: 1100 }, (_, i) => `big/${String(i).padStart(4, '0')}`);
const TRICKY = ['big', 'big/', 'big/1090-', 'big/1090-/x', 'big/1090/', 'big/1090/a/b', 'big/é/ü', 'big0'];
const KEYS = [...FLAT, ...TRICKY].sort();
const directory = fs.mkdtempSync(`${tmpdir()}/dht-directory-tree-`);
const [first, second] = [`${directory}/a`, `${directory}/b`];
const disk = new NodeReadOnlyFiles();

beforeAll(() => {
  const builder = new MinioVolumeBuilder([first, second]);
  builder.putBucket('bkt');
  for (const key of KEYS) builder.putObject('bkt', key, key, { isInline: key !== 'big/1090' });
  for (const data of ['1', '2', '3']) builder.putObject('long', 'k', data.repeat(20_000), { versionId: 'new' });
  builder.files.writeToDisk();
});
afterAll(() => fs.rmSync(directory, { recursive: true }));

async function walk(overrides: Partial<ReadOnlyFiles>, options?: WalkOptions, bucket = 'bkt'): Promise<MinioKey[]> {
  const files: ReadOnlyFiles = {
    list: () => Promise.reject(new Error('A walk must not hold a whole listing.')),
    readDirectory: (...args) => disk.readDirectory(...args),
    stat: (...args) => disk.stat(...args),
    open: (...args) => disk.open(...args),
    takeSnapshots: (...args) => disk.takeSnapshots(...args),
    ...overrides,
  };
  return await Array.fromAsync((await openMinioVolume(files, [first, second])).walk(bucket, options));
}

const toNames = (keys: readonly MinioKey[]): string[] => keys.map(({ key }) => key);

test.each(['big', 'big/1090', 'big/1090-', 'big/1090/', 'big/1090/a', 'big/1099'])(
  'a large directory yields its keys after "%s" in order',
  async (after) => expect(toNames(await walk({}, { after }))).toEqual(KEYS.filter((key) => key > after)),
);

test('small objects are read without a request of their own, and skipped keys not at all', async () => {
  const paths: string[] = [];
  const open: ReadOnlyFiles['open'] = (root, path) => (paths.push(path), disk.open(root, path));
  const takeSnapshots: ReadOnlyFiles['takeSnapshots'] = (root, path, names, file) => {
    paths.push(...names.map((name) => `${path}/${name}/`));
    return disk.takeSnapshots(root, path, names, file);
  };
  for (const { key, versions } of await walk({ open, takeSnapshots }, { after: 'big/1098' }))
    expect(String(await readAll(versions[0]?.read() as AsyncIterable<Buffer>))).toBe(key);
  const read = paths.filter((path) => /^bkt\/big\/\d/.test(path));
  expect(new Set(read)).toEqual(new Set(['bkt/big/1098/', 'bkt/big/1099/']));
});

test.each(['bkt', 'long'])('snapshots change nothing about the keys of %s', async (bucket) => {
  const read = async (overrides: Partial<ReadOnlyFiles>): Promise<string> =>
    JSON.stringify(await walk(overrides, { after: 'big/1089' }, bucket));
  expect(await read({})).toBe(await read({ takeSnapshots: () => Promise.resolve([]) }));
});

test('a key that was replaced between the reads of two drives is not damaged', async () => {
  const takeSnapshots: ReadOnlyFiles['takeSnapshots'] = (root, path, names, file) =>
    disk.takeSnapshots(root, path, root === first ? names.map((name) => name.replace('1099', '1098')) : names, file);
  expect((await walk({ takeSnapshots }, { after: 'big/1098' }))[0]?.versions).toMatchObject([{ problem: null }]);
});

test.each([
  [[first], KEYS, []],
  [[first, second], ['big', 'big/', 'big/', 'big0'], ['big/']],
])('a large directory that fails near its end is a problem only without a quorum (%#)', async (roots, keys, lost) => {
  const readDirectory: ReadOnlyFiles['readDirectory'] = async function* (root, path) {
    yield* disk.readDirectory(root, path);
    if (path === 'bkt/big' && roots.includes(root)) throw new UnreadableFileError('EIO');
  };
  const found = await walk({ readDirectory });
  expect(toNames(found)).toEqual(keys);
  expect(toNames(found.filter(({ problem }) => problem !== null))).toEqual(lost);
});
