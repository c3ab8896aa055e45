/** R17: no handler vouches for a shard whose file has vanished before the start, although the log still names it. */
import { expect, test } from '@jest/globals';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import type { PeerIdentity } from '../../../../src/common/domain/cluster/peer-identity.ts';
import { deriveLinkId } from '../../../../src/common/domain/ids.ts';
import { BodyHandover } from '../../../../src/kv/bodies/repair/body-handover.ts';
import { SnapshotMerge, type SnapshotMergeDeps } from '../../../../src/kv/repair/snapshot-merge.ts';
import { SnapshotSource } from '../../../../src/kv/repair/snapshot-shards.ts';
import {
  assignSlot,
  buildCodedRecord,
  CONTENT,
  getShard,
  restartWithoutFile,
  SHARD_BYTES,
  SHARD_OPTIONS,
  SLOT,
  stageShard,
} from '../../storage/shard-fixture.ts';
import { ballot, bodyId, node, openStoreOrThrow } from '../../storage/store-fixture.ts';
import { createTestDisk } from '../../storage/test-disk.ts';
import { peek } from '../../../support/peek.ts';
import { createHandlerDeps, createReplica } from './handler-fixture.ts';

const [NAME, ID] = ['x', bodyId(1)];
const KEY = objectKey(NAME, 48);
const BODY_REF = { key: KEY, bodyId: ID };
const SHARD = { ...CONTENT, name: NAME, bodyId: ID, shard: { dataShards: 2, index: SLOT } };
const ROUND = { epoch: 1, name: NAME, ballot: ballot(2 ** 50), origin: 'client' } as const;

const ignore = (): void => undefined;

async function restartNode({ hasLink = false } = {}) {
  const disk = createTestDisk('unconfirmed');
  const previous = await openStoreOrThrow(disk.boot(), SHARD_OPTIONS);
  await assignSlot(previous);
  await stageShard(previous, KEY, ID);
  await previous.registers.accept(KEY, NAME, ballot(1), buildCodedRecord(1, ID));
  if (hasLink) await previous.bodies.linkBody(objectKey('copy', 48), KEY, ID, deriveLinkId(ID, bodyId(2)));
  const store = await restartWithoutFile(previous, disk, ID);
  return createHandlerDeps(store);
}

test('PREPARE promises without the shard', async () => {
  const replica = createReplica(await restartNode());
  const reply = await replica.prepare({ kind: 'prepare', ...ROUND, staged: null, body: null, codedBodyId: ID }, 1);
  expect(reply).toMatchObject({ state: 'promised', isStaged: false });
});

test('a small shard is written again', async () => {
  const { store, uploadSessions } = await restartNode();
  const body = getShard().subarray(0, 10);
  const request = { kind: 'prepare-shard', ...ROUND, ...SHARD, size: 2 * body.length, body } as const;
  await store.registers.hold(KEY, () => uploadSessions.storeShard(KEY, request));
  expect(await store.registers.hold(KEY, () => store.bodies.confirmBody(KEY, ID))).toBeNull();
  expect(peek(store).hasBody(KEY, ID)).toBe(true);
});

test('a retried upload is written again', async () => {
  const { store, uploadSessions } = await restartNode();
  const request = { kind: 'stage', name: NAME, bodyId: ID, freesSpace: false, offset: 0 } as const;
  expect(await uploadSessions.stage({ ...request, chunks: [getShard()], end: SHARD })).toMatchObject({
    state: 'stored',
  });
  expect((await store.bodies.readBody(KEY, ID, 0, SHARD_BYTES))?.bytes).toEqual(getShard());
});

test('a handover does not release the copy of its sender', async () => {
  const handover = new BodyHandover(await restartNode());
  const sender = { nodeId: node(2), advertise: '' } as PeerIdentity;
  const reply = await handover.handle(sender, { kind: 'body-handover', epoch: 1, ...BODY_REF });
  expect(reply).toMatchObject({ isDone: false });
});

test('the body is reported as damaged', async () => {
  const { lostBodies } = await restartNode();
  const { reports } = await lostBodies.handle({ kind: 'body-states', entries: [BODY_REF] });
  expect(reports).toMatchObject([{ state: 'damaged' }]);
});

test('a restore recovers the shard from another link', async () => {
  const deps = await restartNode({ hasLink: true });
  const source = new SnapshotSource({ ...deps, source: { serveRecords: () => Promise.reject(new Error('unused')) } });
  const reply = await source.serveShard({ kind: 'restore-shard', ...BODY_REF, ...CONTENT, dataShards: 2 });
  expect(reply).toMatchObject({ state: 'intact', isMisplaced: false });
});

test.each([
  ['its own record', ballot(1)],
  ['a newer record of the same body', ballot(2)],
])('a restore rebuilds the shard of %s', async (_title, accepted) => {
  const { store } = await restartNode();
  const entries = [{ key: KEY, accepted }];
  const records = [{ key: KEY, name: NAME, ballot: accepted, record: buildCodedRecord(1, ID) }];
  const replies = {
    // Lists the key in only one range.
    get page() {
      return { kind: 'page-reply', entries: entries.splice(0), isLast: true };
    },
    records: { kind: 'records-reply', records },
    'restore-shard': { shard: null, displaced: [0, 1] },
  };
  const call = (_target: unknown, { kind }: { kind: keyof typeof replies }): Promise<unknown> =>
    Promise.resolve({ kind: 'reply', reply: replies[kind] });
  const deps = {
    store,
    self: store.node.nodeId,
    layout: store.node.layout(),
    restore: { epoch: 9, atMs: Infinity },
    isFirstPass: true,
    caller: { call },
    downloads: { download: () => stageShard(store, KEY, ID).then(() => 'stored') },
    onProgress: ignore,
  } as unknown as SnapshotMergeDeps;
  await new SnapshotMerge(deps, { pageEntriesMax: 10, recordKeysMax: 1, callTimeoutMs: 1 }).run();
  expect((await store.bodies.readBody(KEY, ID, 0, SHARD_BYTES))?.bytes).toEqual(getShard());
});
