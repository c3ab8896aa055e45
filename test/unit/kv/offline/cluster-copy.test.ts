import { expect, test } from '@jest/globals';
import { isCopyOfCluster } from '../../../../src/kv/offline/salvage.ts';
import { findStoppedDirectories } from '../../../../src/kv/offline/stopped-nodes.ts';
import { writeIdentity, type Identity } from '../../../../src/storage/directory/identity-file.ts';
import { node } from '../../storage/store-fixture.ts';
import { createTestDisk } from '../../storage/test-disk.ts';

const MEMBERS = ['a:1', 'a:2', 'a:3'];
const COPY = { originId: 'another file' };

/** Creates the drives `/copy/d0` and so on, as `dht server` does. */
async function createDrives(drives: readonly Partial<Identity>[]) {
  const disk = createTestDisk('drives').boot();
  for (const [i, fields] of drives.entries()) {
    const directory = `/copy/d${i}/.dht/a_${i}`;
    const log = { logSalt: '0'.repeat(16), logName: 'log', hasLog: false };
    const identity = { name: `a:${i}`, keyBits: 48, nodeId: node(i), bootCount: 1, rejoinSeeds: [], members: MEMBERS };
    await disk.makeDirectory(directory);
    await writeIdentity(disk, directory, { ...identity, ...log, ...fields });
  }
  return { disk, isLocked: () => Promise.resolve(false) };
}

test('the parent of several drives stands for all of them', async () => {
  const directories = await findStoppedDirectories(await createDrives([{}, {}]), ['/copy', '/copy/d1']);
  expect(directories).toEqual(['/copy/d0/.dht/a_0', '/copy/d1/.dht/a_1']);
});

test.each<[string, readonly Partial<Identity>[], boolean]>([
  ['all members, of which one is a copy', [{}, COPY, {}], true],
  ['all members after an interrupted salvage', [{ restoreId: 'plain-copy-1' }, {}, {}], true],
  ['all members of a stopped cluster', [{}, {}, {}], false],
  ['only some members', [COPY, COPY], false],
  ['one member twice', [COPY, COPY, { ...COPY, nodeId: node(0) }], false],
  ['members of two clusters', [COPY, COPY, { ...COPY, members: ['b:1', 'b:2', 'b:3'] }], false],
])('a salvage schedules a restore only for the copy of a whole cluster: %s', async (_, drives, expected) => {
  const deps = await createDrives(drives);
  expect(await isCopyOfCluster(deps.disk, await findStoppedDirectories(deps, ['/copy']))).toBe(expected);
});
