/** Serves the bytes of this node's shard files. Source: docs/internals/erasure-coding.md#reads. */
import { MAX_FRAME_BODY_BYTES } from '../../common/domain/limits.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import type { ReplyOf, RequestOf } from '../../rpc/protocol/message.ts';
import type { DamagedChunk, RegisterStore } from '../../storage/register-store.ts';
import { readWithRetry } from '../../storage/unreadable.ts';

export type ShardFetchReply = ReplyOf<'shard-fetch'> & { readonly kind: 'shard-fetch-reply' };

export const NO_SHARD_REPLY: ShardFetchReply = {
  kind: 'shard-fetch-reply',
  state: 'absent',
  shard: null,
  checksum: null,
  recoveredChecksums: [],
  displaced: [],
  body: Buffer.alloc(0),
};

interface ShardFetchDeps {
  readonly store: RegisterStore;
  readonly sleeper: Sleeper;
}

type ShardFetch = Omit<RequestOf<'shard-fetch'>, 'kind'>;

const READ_RETRY_DELAY_MS = 50;

/**
 * Needs no epoch check, because the reply states the shard's number. Rejects if a read fails but the data may be
 * intact, because callers conclude from `absent` that it is lost.
 *
 * @param isOwnFileHidden - Serves only displaced shards.
 */
export async function serveShardFetch(
  deps: ShardFetchDeps,
  request: ShardFetch,
  isOwnFileHidden = false,
): Promise<ShardFetchReply> {
  const found =
    (await readDisplaced(deps, request)) ?? (isOwnFileHidden ? NO_SHARD_REPLY : await readOwn(deps, request));
  const isPreferred = found.shard?.index === request.preferredIndex;
  const reply = isPreferred ? found : ((await readDamagedDisplaced(deps, request)) ?? found);
  // Listed last, so that a shard that was displaced during the read is not missed.
  return { ...reply, displaced: deps.store.listDisplacedShards(request.bodyId) };
}

async function readDisplaced(
  { store }: ShardFetchDeps,
  { bodyId, fileBytes, offset, length, preferredIndex }: ShardFetch,
): Promise<ShardFetchReply | null> {
  if (preferredIndex === null) return null;
  const boundedLength = Math.min(length, MAX_FRAME_BODY_BYTES);
  const stored = await store.readDisplacedShard(bodyId, preferredIndex, fileBytes, offset, boundedLength);
  return stored?.shard ? { ...NO_SHARD_REPLY, state: 'intact', shard: stored.shard, body: stored.bytes } : null;
}

async function readDamagedDisplaced(
  { store }: ShardFetchDeps,
  { bodyId, fileBytes, offset, length, preferredIndex, wantsDamaged }: ShardFetch,
): Promise<ShardFetchReply | null> {
  if (preferredIndex === null || !wantsDamaged) return null;
  const boundedLength = Math.min(length, MAX_FRAME_BODY_BYTES);
  return toDamagedReply(
    await store.readDamagedDisplacedChunk(bodyId, preferredIndex, fileBytes, offset, boundedLength),
  );
}

async function readOwn(
  { store, sleeper }: ShardFetchDeps,
  { key, bodyId, fileBytes, offset, length, wantsDamaged }: ShardFetch,
): Promise<ShardFetchReply> {
  const boundedLength = Math.min(length, MAX_FRAME_BODY_BYTES);
  const stored = await readWithRetry(
    () => store.readBody(key, bodyId, offset, boundedLength, fileBytes),
    () => sleeper.wait(READ_RETRY_DELAY_MS),
  );
  if (stored?.shard !== undefined && stored.size === fileBytes) {
    const state = length > 0 || store.hasBody(key, bodyId) ? 'intact' : 'damaged';
    return { ...NO_SHARD_REPLY, state, shard: stored.shard, body: stored.bytes };
  }
  const damaged = wantsDamaged ? await store.readDamagedChunk(key, bodyId, offset, boundedLength) : null;
  return toDamagedReply(damaged) ?? NO_SHARD_REPLY;
}

function toDamagedReply(damaged: DamagedChunk | null): ShardFetchReply | null {
  if (damaged?.shard === undefined) return null;
  const { shard, checksum, recoveredChecksums, bytes } = damaged;
  return { ...NO_SHARD_REPLY, state: 'damaged', shard, checksum, recoveredChecksums, body: bytes };
}
