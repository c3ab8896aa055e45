import { mkdtempSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { makeDirectory } from '../../../../../src/platform/runtime/disk/make-directory.ts';

let root = '';
beforeEach(() => {
  root = mkdtempSync(path.join(tmpdir(), 'dht-'));
});
afterEach(() => {
  rmSync(root, { recursive: true });
});

test('creates missing directories and returns the topmost directory created', async () => {
  expect(await makeDirectory(`${root}/a/b/c`)).toBe(`${root}/a`);
  expect(statSync(`${root}/a/b/c`).isDirectory()).toBe(true);
  expect(await makeDirectory(`${root}/a/b/c`)).toBeNull();
  expect(await Promise.all([1, 2, 3].map(() => makeDirectory(`${root}/d/e`)))).toHaveLength(3);
});

test('rejects a path with a component that is not a directory', async () => {
  writeFileSync(`${root}/file`, '');
  symlinkSync('nowhere', `${root}/link`);
  await expect(makeDirectory(`${root}/file`)).rejects.toMatchObject({ code: 'EEXIST' });
  await expect(makeDirectory(`${root}/link`)).rejects.toMatchObject({ code: 'EEXIST' });
  await expect(makeDirectory(`${root}/file/a`)).rejects.toMatchObject({ code: 'ENOTDIR' });
});

const testOnLinux = process.platform === 'linux' ? test : test.skip;
testOnLinux('does not loop forever in /proc, where mkdir returns ENOENT', async () => {
  await expect(makeDirectory('/proc/x/y')).rejects.toThrow('/proc/x: cannot create a directory in /proc');
});
