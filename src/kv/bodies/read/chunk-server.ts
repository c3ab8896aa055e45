/**
 * Serves this node's copy or shards of a body.
 * Source: protocol#reads; docs/internals/erasure-coding/reads.md#reads.
 */
import type { ShardId } from '../../../common/domain/bodies/erasure-code.ts';
import { MAX_FRAME_BODY_BYTES } from '../../../common/domain/limits.ts';
import type { Sleeper } from '../../../common/pacing/sleeper.ts';
import { ABSENT_REPLY, type ChunkFetchReply, type ChunkFetchRequest } from '../../../rpc/peer/chunk-fetches.ts';
import type { BodyBytes, DamagedChunk, Store } from '../../../storage/io/store.ts';
import { readWithRetry } from '../../../storage/io/unreadable.ts';
import type { LostBodies } from '../repair/lost-bodies.ts';

interface ChunkServerDeps {
  readonly store: Pick<Store, 'registers' | 'bodies' | 'bodyRepair'>;
  readonly sleeper: Sleeper;
  /** Absent during a restore. */
  readonly lostBodies?: Pick<LostBodies, 'isLost'>;
}

const READ_RETRY_DELAY_MS = 50;

/**
 * Handles `chunk-fetch`. Needs no epoch check, because a body is immutable and the reply states the shard's number.
 * Rejects if a read fails but the data may be intact, because callers conclude from `absent` that it is lost.
 * The caller must hold the key until the result has settled.
 */
export async function serveChunkFetch(deps: ChunkServerDeps, unbounded: ChunkFetchRequest): Promise<ChunkFetchReply> {
  const { store } = deps;
  const request = { ...unbounded, length: Math.min(unbounded.length, MAX_FRAME_BODY_BYTES) };
  const { key, bodyId, shardBytes, offset, length, preferredIndex, wantsDamaged } = request;
  if (request.reopensFile) store.bodyRepair.invalidateBodyHandle(key, bodyId);
  let reply: ChunkFetchReply;
  if (preferredIndex === null || shardBytes === null) reply = await readOwn(deps, request);
  else {
    const range = [bodyId, preferredIndex, shardBytes, offset, length] as const;
    const displaced = await store.bodyRepair.readDisplacedShard(...range);
    reply = displaced === null ? await readOwn(deps, request) : toReply('intact', displaced);
    if (wantsDamaged && reply.shard?.index !== preferredIndex)
      reply = toDamagedReply(request, await store.bodyRepair.readDamagedDisplacedChunk(...range)) ?? reply;
  }
  // Listed last, so that a shard that was displaced during the read is not missed.
  if (!store.bodies.mayHaveDisplacedShards(bodyId)) return reply;
  return { ...reply, displaced: await store.bodyRepair.listDisplacedShards(bodyId) };
}

async function readOwn(deps: ChunkServerDeps, request: ChunkFetchRequest): Promise<ChunkFetchReply> {
  const { store, sleeper, lostBodies } = deps;
  const { key, bodyId, shardBytes, offset, length, wantsDamaged } = request;
  const isShard = shardBytes !== null;
  // A client's probe for a lost body must fail before the response starts. An intact shard of another slot still
  // counts, because it may be one of k that have returned.
  if (
    length === 0 &&
    lostBodies?.isLost(key, bodyId) === true &&
    (!isShard || store.bodyRepair.hasPartialBody(key, bodyId))
  )
    return ABSENT_REPLY;
  // Do not check `hasBody` first: a body that was just replaced must remain readable until its readers finish.
  const stored = await readWithRetry(
    () => store.bodies.readHeldBody(key, bodyId, offset, length, shardBytes ?? undefined),
    () => sleeper.wait(READ_RETRY_DELAY_MS),
  );
  const hasSize = isShard ? stored?.size === shardBytes : !wantsDamaged || stored?.bytes.length === length;
  if (stored !== null && hasSize && isRequestedKind(request, stored.shard)) {
    // A replaced copy is not stored, but a download may still start from it. A rebuild must not count such a shard.
    const isDamaged =
      length === 0 &&
      !store.bodies.hasBody(key, bodyId) &&
      (isShard || store.registers.getSummary(key)?.bodyId === bodyId);
    return toReply(isDamaged ? 'damaged' : 'intact', stored);
  }
  const damaged = wantsDamaged ? await store.bodyRepair.readDamagedChunk(key, bodyId, offset, length) : null;
  return toDamagedReply(request, damaged) ?? ABSENT_REPLY;
}

/** A shard is useless without its number, and must never pass for a full copy. */
function isRequestedKind({ shardBytes }: ChunkFetchRequest, shard: ShardId | undefined): boolean {
  return (shard === undefined) === (shardBytes === null);
}

function toReply(state: 'intact' | 'damaged', { bytes, size, shard, isMisplaced }: BodyBytes): ChunkFetchReply {
  return { ...ABSENT_REPLY, state, size, shard: shard ?? null, isMisplaced: isMisplaced === true, body: bytes };
}

function toDamagedReply(request: ChunkFetchRequest, damaged: DamagedChunk | null): ChunkFetchReply | null {
  if (damaged === null || !isRequestedKind(request, damaged.shard)) return null;
  const { shard = null, checksum, recoveredChecksums, bytes } = damaged;
  return { ...ABSENT_REPLY, state: 'damaged', shard, checksum, recoveredChecksums, body: bytes };
}
