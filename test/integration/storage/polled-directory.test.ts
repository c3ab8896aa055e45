import { afterEach, expect, jest, test } from '@jest/globals';
import * as fs from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { classifyFileSystem } from '../../../src/platform/runtime/disk/file-system-kind.ts';
import { cacheListings } from '../../../src/platform/runtime/disk/polled-directory.ts';

afterEach(() => void jest.restoreAllMocks());

test('a local directory is listed again only once it has changed', async () => {
  await using directory = await fs.mkdtempDisposable(`${tmpdir()}/dht-polled-`);
  const { path } = directory;
  await fs.utimes(path, 0, 0);
  jest.spyOn(Date, 'now').mockReturnValue(Date.now() + 60_000);
  const read = jest.fn((name: string) => fs.readdir(name));
  const list = cacheListings(read, [path]);
  expect([await list(path), await list(path)]).toEqual([[], []]);
  expect(read).toHaveBeenCalledTimes((await classifyFileSystem(path)) === 'local' ? 1 : 2);
  await fs.mkdir(`${path}/photos`);
  expect(await list(path)).toEqual(['photos']);
});
