import { expect, test } from '@jest/globals';
import { startOnCopy } from '../../../../../src/node/lifecycle/startup/plain-copy-start.ts';
import { writeIdentity, type Identity } from '../../../../../src/storage/directory/identity-file.ts';
import { silentLog } from '../../../../support/silent-log.ts';
import { createFiles, mountCopy } from '../../../storage/directory/salvage/salvage-fixture.ts';
import { DIRECTORY, node, openStoreOrThrow } from '../../../storage/store-fixture.ts';

const OPTIONS = { retentionMs: 60_000 };
const RESTORE_ID = 'plain-copy-1';

/** @param peer - The identity of the other member's directory on this host. */
async function startCopy(hasPeer: boolean, peer?: Partial<Identity>) {
  const volume = mountCopy(await createFiles(() => Promise.resolve(), hasPeer, OPTIONS));
  const disk = volume.boot();
  const store = await openStoreOrThrow(disk, OPTIONS);
  await disk.makeDirectory('/other');
  if (peer !== undefined)
    await writeIdentity(disk, '/other', { ...store.identity.current, nodeId: node(2), originId: undefined, ...peer });
  const options = { hostVolumes: [DIRECTORY, '/other'] };
  await startOnCopy({ deps: { disk, log: silentLog }, options, directory: DIRECTORY }, store);
  return { store, volume };
}

test.each<[string, boolean, Partial<Identity> | undefined, string | undefined]>([
  ['a single node', false, undefined, RESTORE_ID],
  ['a member whose peer is a copy', true, { originId: 'another file' }, RESTORE_ID],
  ['a member whose peer awaits the same restore', true, { restoreId: RESTORE_ID }, RESTORE_ID],
  ['a member whose peer is an original', true, {}, undefined],
  ['a member whose peer is on another host', true, undefined, undefined],
])('a start schedules a restore only for the copy of a whole cluster: %s', async (_, hasPeer, peer, expected) => {
  const { store } = await startCopy(hasPeer, peer);
  expect(store.identity.current.restoreId).toBe(expected);
});

test('a copy is recognized until its restore begins', async () => {
  const { store, volume } = await startCopy(false);
  await store.close();
  const stopped = await openStoreOrThrow(volume.boot(), OPTIONS);
  expect(stopped.isCopy).toBe(true);
  await stopped.node.saveRestoreProgress({ id: RESTORE_ID, stage: 'adopted', lastWriteMs: 0 });
  volume.crash();
  expect((await openStoreOrThrow(volume.boot(), OPTIONS)).isCopy).toBe(false);
});
