/** Builds and sends `chunk-fetch`. */
import type { ReplyOf, RequestOf } from '../protocol/message.ts';
import type { CallOutcome, PeerCaller, PeerTarget } from './peer-caller.ts';

export type ChunkFetchRequest = RequestOf<'chunk-fetch'>;
export type ChunkFetchReply = Extract<ReplyOf<'chunk-fetch'>, { readonly kind: 'chunk-fetch-reply' }>;

type ChunkFetch = Pick<ChunkFetchRequest, 'key' | 'bodyId' | 'offset' | 'length'> &
  Partial<Omit<ChunkFetchRequest, 'kind'>>;

export const ABSENT_REPLY: ChunkFetchReply = {
  kind: 'chunk-fetch-reply',
  state: 'absent',
  size: 0,
  shard: null,
  isMisplaced: false,
  checksum: null,
  recoveredChecksums: [],
  displaced: [],
  accepted: null,
  body: Buffer.alloc(0),
};

export function buildChunkFetch(fields: ChunkFetch): ChunkFetchRequest {
  const { key, bodyId, offset, length } = fields;
  const { shardBytes = null, wantsDamaged = false, preferredIndex = null, reopensFile = false } = fields;
  return { kind: 'chunk-fetch', key, bodyId, offset, length, shardBytes, wantsDamaged, preferredIndex, reopensFile };
}

/** Fetches a range of the target's copy or shard of a body. Never rejects. */
export function fetchChunks(
  caller: PeerCaller,
  target: PeerTarget,
  fetch: ChunkFetch,
  timeoutMs: number,
): Promise<CallOutcome<'chunk-fetch'>> {
  return caller.call<'chunk-fetch'>(target, buildChunkFetch(fetch), timeoutMs);
}
