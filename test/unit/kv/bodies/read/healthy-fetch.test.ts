/** What a replica does for a GET of an intact body. */
import { describe, expect, jest, test } from '@jest/globals';
import { objectKey } from '../../../../../src/common/domain/cluster/hasher.ts';
import { assertDefined } from '../../../../../src/common/domain/errors/assert.ts';
import { buildChunkFetch } from '../../../../../src/rpc/peer/chunk-fetches.ts';
import type { BodyRepairStore } from '../../../../../src/storage/io/store.ts';
import type { LocalStore } from '../../../../../src/storage/local-store.ts';
import {
  assignSlot,
  BODY,
  buildCodedRecord,
  CONTENT,
  getShard,
  SHARD_BYTES,
  SHARD_OPTIONS,
  SLOT,
  stageShard,
} from '../../../storage/shard-fixture.ts';
import { ballot, bodyId, buildLiveRecord, node, openStoreOrThrow } from '../../../storage/store-fixture.ts';
import { createTestDisk, waitTicks } from '../../../storage/test-disk.ts';
import { createHandlerDeps, createReplica } from '../handler-fixture.ts';

const [NAME, ID] = ['x', bodyId(1)];
const KEY = objectKey(NAME, 48);
const TIMEOUT_MS = 1_000;

type Place = 'log' | 'file';

async function putCopy(store: LocalStore, place: Place): Promise<void> {
  if (place === 'log') await store.bodies.stage(KEY, ID, BODY);
  else {
    const writer = await store.bodies.openBody(KEY, ID, 'size');
    if (writer === 'busy') throw new Error(writer);
    const { chunkBytes } = SHARD_OPTIONS.bodies;
    for (let at = 0; at < BODY.length; at += chunkBytes) await writer.append(BODY.subarray(at, at + chunkBytes));
    await writer.finish(CONTENT);
  }
  const record = buildLiveRecord(ballot(1), ID, BODY.length);
  const body = { ...record.body, ...CONTENT, where: place === 'log' ? 'inline' : 'file' } as const;
  await store.registers.accept(KEY, NAME, ballot(1), { ...record, body });
}

/** Returns a replica with one body and no cache of bodies, and what it does from now on. */
async function setUp(kind: 'copy' | 'shard', place: Place) {
  const limits = place === 'log' ? { inlineBytesMax: BODY.length, chunkBytes: 64 } : {};
  const bodies = { ...SHARD_OPTIONS.bodies, ...limits };
  const disk = createTestDisk('healthy');
  const store = await openStoreOrThrow(disk.boot(), { bodies, bodyCacheBytes: 0 });
  await assignSlot(store);
  if (kind === 'copy') await putCopy(store, place);
  else {
    await stageShard(store, KEY, ID);
    await store.registers.accept(KEY, NAME, ballot(1), buildCodedRecord(1, ID));
  }
  await waitTicks(20);
  expect(disk.files().some(([path]) => path.includes('/bodies/'))).toBe(place === 'file');
  const repairCalls: PropertyKey[] = [];
  const bodyRepair = new Proxy<BodyRepairStore>(store.bodyRepair, {
    get: (target, name: keyof BodyRepairStore) => {
      repairCalls.push(name);
      return target[name].bind(target);
    },
  });
  const layout = assertDefined(store.node.layout(), 'layout');
  // A body with more data shards than there are members would count as lost.
  const members = layout.members.flatMap((member) => [member, { ...member, nodeId: node(2) }]);
  const deps = createHandlerDeps(Object.assign(store, { bodyRepair }), { ...layout, members });
  const replica = createReplica(deps, bodies);
  const hold = jest.spyOn(store.state.index, 'hold');
  const { epoch } = layout;
  return { store, replica, epoch, getCost: () => ({ holds: hold.mock.calls.length, repairCalls }) };
}

describe('a healthy fetch holds the index entry once, and does not use the repair interface', () => {
  const COST = { holds: 1, repairCalls: [] };

  test.each([
    ['copy', 'log', 99],
    ['copy', 'file', 99],
    ['copy', 'file', 0],
    ['shard', 'log', 99],
    ['shard', 'file', 99],
    ['shard', 'file', 0],
  ] as const)('chunk-fetch of a %s in the %s, up to %d bytes', async (kind, place, length) => {
    const { replica, getCost } = await setUp(kind, place);
    const shardBytes = kind === 'shard' ? SHARD_BYTES : null;
    const request = buildChunkFetch({ key: KEY, bodyId: ID, shardBytes, offset: 0, length });
    const body = (kind === 'shard' ? getShard() : BODY).subarray(0, length);
    expect(await replica.readChunks(request, TIMEOUT_MS)).toMatchObject({ state: 'intact', body, displaced: [] });
    expect(getCost()).toEqual(COST);
  });

  test.each(['log', 'file'] as const)('shard-read of a shard in the %s', async (place) => {
    const { replica, epoch, getCost } = await setUp('shard', place);
    const request = { kind: 'shard-read', epoch, key: KEY, bodyId: ID, shardBytes: SHARD_BYTES } as const;
    expect(await replica.readShard(request, TIMEOUT_MS)).toMatchObject({ state: 'intact', body: getShard() });
    expect(getCost()).toEqual(COST);
  });

  test('READ of a copy in the log', async () => {
    const { replica, epoch, getCost } = await setUp('copy', 'log');
    const reply = await replica.read({ kind: 'read', epoch, name: NAME, wantBody: true }, TIMEOUT_MS);
    expect(reply).toMatchObject({ body: BODY });
    expect(getCost()).toEqual(COST);
  });
});

test('a fetch still names the displaced shards', async () => {
  const { store, replica, getCost } = await setUp('shard', 'file');
  await stageShard(store, KEY, ID, 0, 'shard');
  const request = buildChunkFetch({ key: KEY, bodyId: ID, shardBytes: SHARD_BYTES, offset: 0, length: 99 });
  expect(await replica.readChunks(request, TIMEOUT_MS)).toMatchObject({ body: getShard(0), displaced: [SLOT] });
  expect(getCost().repairCalls).toEqual(['listDisplacedShards']);
});
