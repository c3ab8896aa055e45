import { afterEach, expect, jest, test } from '@jest/globals';
import * as fs from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { cacheDuringStandby } from '../../../src/platform/runtime/disk/polled-directory.ts';

afterEach(() => void jest.restoreAllMocks());

test('during standby, a directory is listed again only once it has changed', async () => {
  await using directory = await fs.mkdtempDisposable(`${tmpdir()}/dht-polled-`);
  const { path } = directory;
  await fs.utimes(path, 0, 0);
  jest.spyOn(Date, 'now').mockReturnValue(Date.now() + 60_000);
  const read = jest.fn(() => fs.readdir(path));
  let isStandby = false;
  const list = cacheDuringStandby(path, () => isStandby, read);
  expect([await list(), await list()]).toEqual([[], []]);
  isStandby = true;
  expect(await list()).toEqual([]);
  expect(read).toHaveBeenCalledTimes(2);
  await fs.mkdir(`${path}/photos`);
  expect(await list()).toEqual(['photos']);
});
