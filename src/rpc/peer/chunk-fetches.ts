/** Sends `chunk-fetch`, and translates it to and from the three messages that protocol version 10 has instead. */
import { objectKey } from '../../common/domain/hasher.ts';
import type { ReplyOf, RequestOf } from '../protocol/message.ts';
import { isUnsupported, type CallOutcome, type PeerCaller, type PeerTarget } from './peer-caller.ts';

export type ChunkFetchRequest = RequestOf<'chunk-fetch'>;
export type ChunkFetchReply = Extract<ReplyOf<'chunk-fetch'>, { readonly kind: 'chunk-fetch-reply' }>;
type Version10Kind = 'body-fetch' | 'shard-fetch' | 'body-chunk';

type Fields = Pick<ChunkFetchRequest, 'key' | 'bodyId' | 'offset' | 'length'> &
  Partial<Omit<ChunkFetchRequest, 'kind'>>;
/** Version 10 addresses the intact bytes of a full copy by the name of its register. */
export type ChunkFetch = Fields & { readonly name?: string } & (
    { readonly shardBytes: number } | { readonly wantsDamaged: true } | { readonly name: string }
  );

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

export function buildChunkFetch(fields: Fields): ChunkFetchRequest {
  const { key, bodyId, offset, length } = fields;
  const { shardBytes = null, wantsDamaged = false, preferredIndex = null, reopensFile = false } = fields;
  return { kind: 'chunk-fetch', key, bodyId, offset, length, shardBytes, wantsDamaged, preferredIndex, reopensFile };
}

/** Fetches a range of the target's copy or shard of a body. Never rejects. */
export async function fetchChunks(
  caller: PeerCaller,
  target: PeerTarget,
  fetch: ChunkFetch,
  timeoutMs: number,
): Promise<CallOutcome<'chunk-fetch'>> {
  const request = buildChunkFetch(fetch);
  const outcome = await caller.call<'chunk-fetch'>(target, request, timeoutMs);
  if (!isUnsupported(outcome)) return outcome;
  const retried = await caller.call<Version10Kind>(target, toVersion10(request, fetch.name ?? ''), timeoutMs);
  return retried.kind === 'reply' ? { ...retried, reply: fromVersion10Reply(request, retried.reply) } : retried;
}

function toVersion10(request: ChunkFetchRequest, name: string): RequestOf<Version10Kind> {
  if (request.shardBytes !== null) return { ...request, kind: 'shard-fetch', fileBytes: request.shardBytes };
  return request.wantsDamaged ? { ...request, kind: 'body-chunk' } : { ...request, kind: 'body-fetch', name };
}

function fromVersion10Reply(request: ChunkFetchRequest, reply: ReplyOf<Version10Kind>): ReplyOf<'chunk-fetch'> {
  if (reply.kind === 'fault') return reply;
  if (reply.kind !== 'body-fetch-reply')
    return { ...ABSENT_REPLY, ...reply, kind: 'chunk-fetch-reply', size: request.shardBytes ?? 0 };
  if (!reply.hasBody) return ABSENT_REPLY;
  const state = request.length === 0 && reply.size === 0 ? 'damaged' : 'intact';
  return { ...ABSENT_REPLY, state, size: reply.size, body: reply.body ?? ABSENT_REPLY.body };
}

/** Answers a fetch of version 10 through the handler of `chunk-fetch`. @param keyBits - Unknown without a layout. */
export async function serveVersion10Fetch(
  request: RequestOf<Version10Kind>,
  keyBits: number | undefined,
  serve: (request: ChunkFetchRequest) => Promise<ReplyOf<'chunk-fetch'>>,
): Promise<ReplyOf<Version10Kind>> {
  if (request.kind === 'shard-fetch') {
    const reply = await serve(buildChunkFetch({ ...request, shardBytes: request.fileBytes }));
    return reply.kind === 'fault' ? reply : { ...reply, kind: 'shard-fetch-reply' };
  }
  if (request.kind === 'body-chunk') {
    const reply = await serve(buildChunkFetch({ ...request, wantsDamaged: true }));
    return reply.kind === 'fault' ? reply : { ...reply, kind: 'body-chunk-reply' };
  }
  const key = keyBits === undefined ? null : objectKey(request.name, keyBits);
  const reply = key === null ? ABSENT_REPLY : await serve(buildChunkFetch({ ...request, key }));
  if (reply.kind === 'fault') return reply;
  const hasBody = reply.state !== 'absent';
  const size = reply.state === 'intact' ? reply.size : 0;
  return { kind: 'body-fetch-reply', hasBody, size, body: hasBody ? reply.body : null };
}
