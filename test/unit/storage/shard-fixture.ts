/** Helpers to store shards of one small 2+1 body in a store. */
import { hash } from 'node:crypto';
import { BODY_LIMITS } from '../../../src/common/domain/bodies/body-limits.ts';
import type { BodyId } from '../../../src/common/domain/ids.ts';
import type { ObjectKey } from '../../../src/common/domain/cluster/ring-position.ts';
import type { LiveRecord } from '../../../src/common/domain/registers/stored-object.ts';
import { getBodyPath } from '../../../src/storage/bodies/body-format.ts';
import type { LocalStore } from '../../../src/storage/local-store.ts';
import type { BodyCheck, Store } from '../../../src/storage/io/store.ts';
import { computeReferenceShard } from '../../support/reference-shards.ts';
import type { SimDisk } from '../../simulation/harness/sim-disk.ts';
import { ballot, buildLiveRecord, DIRECTORY, makeSingleNodeLayout, openStore } from './store-fixture.ts';
import { createTestClock } from './test-disk.ts';

export const CHUNK_BYTES = 16;
export const SHARD_OPTIONS = { bodies: { ...BODY_LIMITS, inlineBytesMax: 8, chunkBytes: CHUNK_BYTES } };
/** Its odd length needs padding. */
export const BODY = Buffer.from('a body of two stripes, the second one short');
export const CONTENT = { size: BODY.length, digest: hash('sha256', BODY) };
export const SHARD_BYTES = 22;
export const SLOT = 2;

export const getShard = (index = SLOT): Buffer => computeReferenceShard(BODY, 2, index, CHUNK_BYTES);

export function buildCodedRecord(hlc: number, bodyId: BodyId): LiveRecord {
  const record = buildLiveRecord(ballot(hlc), bodyId, BODY.length);
  return { ...record, body: { ...record.body, ...CONTENT, where: 'file', dataShards: 2 } };
}

export function assignSlot(
  store: LocalStore,
  slot = SLOT,
  discards: Parameters<LocalStore['node']['adoptLayout']>[1] = [],
): Promise<void> {
  const layout = makeSingleNodeLayout((store.node.layout()?.epoch ?? 0) + 1, null);
  const { nodeId } = store.node;
  const members = layout.members.map((member) => ({ ...member, nodeId }));
  const replicas = { old: [nodeId], new: [nodeId], slots: new Map([[nodeId, slot]]) };
  const ranges = layout.ranges.map((range) => ({ ...range, ...replicas }));
  const code = { dataShards: 2, parityShards: 1 };
  return store.node.adoptLayout({ ...layout, members, voters: [nodeId], code, ranges }, discards);
}

export async function stageShard(
  store: Store,
  key: ObjectKey,
  bodyId: BodyId,
  index = SLOT,
  check: BodyCheck = 'size',
): Promise<void> {
  const writer = await store.bodies.openBody(key, bodyId, check, 'replica', { size: BODY.length, dataShards: 2 });
  if (writer === 'busy') throw new Error(writer);
  const shard = getShard(index);
  for (let at = writer.length; at < shard.length; at += CHUNK_BYTES)
    await writer.append(shard.subarray(at, at + CHUNK_BYTES));
  if ((await writer.finish({ ...CONTENT, shard: { dataShards: 2, index } })) !== 'stored') throw new Error('mismatch');
}

/** Stages a shard and accepts its record at ballot `hlc`, under the key as its name. */
export async function putShard(store: Store, key: ObjectKey, bodyId: BodyId, hlc: number): Promise<void> {
  await stageShard(store, key, bodyId);
  await store.registers.accept(key, key, ballot(hlc), buildCodedRecord(hlc, bodyId));
}

/** Restarts the store without the body's file. The inventory never finds that out, because its clock stands still. */
export async function restartWithoutFile(store: LocalStore, disk: SimDisk, bodyId: BodyId): Promise<LocalStore> {
  await store.close();
  disk.loseFile(getBodyPath(DIRECTORY, bodyId));
  const bodies = { ...SHARD_OPTIONS.bodies, inventoryPauseMs: 1 };
  const outcome = await openStore(disk.boot(), { bodies }, { clock: createTestClock(), onCorruption: () => undefined });
  if (outcome.kind !== 'opened') throw new Error(outcome.kind);
  return outcome.store;
}
