/**
 * Translates `stage` to and from the messages of release 0.5.0, which carry either one chunk or the end of an upload.
 * It is needed only during a rolling upgrade or rollback. Source: protocol#large-bodies.
 */
import { getShardSize } from '../../common/domain/bodies/erasure-code.ts';
import { getReply, type CallOutcome, type PeerCaller, type PeerTarget } from '../../rpc/peer/peer-caller.ts';
import type { ReplyOf, RequestOf, StageRequest } from '../../rpc/protocol/message.ts';
import type { UploadSessions } from './upload-sessions.ts';

export type LegacyStageKind = 'stage-chunk' | 'stage-freeing' | 'stage-end' | 'shard-end';

/** Sends `stage` in the form that the replica supports. Never rejects. */
export async function callStage(
  caller: PeerCaller,
  target: PeerTarget,
  request: StageRequest,
  timeoutMs: number,
): Promise<CallOutcome<'stage'>> {
  const outcome = await caller.call<'stage'>(target, request, timeoutMs);
  if (outcome.kind !== 'not-sent' || outcome.isUnsupported !== true) return outcome;
  const calls = toLegacyRequests(request).map((part) => caller.call<LegacyStageKind>(target, part, timeoutMs));
  const outcomes = await Promise.all(calls);
  // The first failure decides, so that no chunk is freed while a connection may still reference it.
  const index = outcomes.findIndex((part) => getReply(part, 'stage-reply')?.state !== 'ok');
  const decisive = outcomes.at(index) ?? outcome;
  const previous = index > 0 ? outcomes[index - 1] : undefined;
  if (decisive.kind === 'reply' || previous?.kind !== 'reply' || previous.reply.kind !== 'stage-reply') return decisive;
  // The sender must resume after the written chunks, because the replica rejects one that is resent during a commit.
  return { ...previous, reply: { ...previous.reply, state: 'out-of-order' } };
}

function toLegacyRequests({
  name,
  bodyId,
  freesSpace,
  offset,
  chunks,
  end,
}: StageRequest): RequestOf<LegacyStageKind>[] {
  const requests: RequestOf<LegacyStageKind>[] = [];
  for (const body of chunks) {
    requests.push({ kind: freesSpace ? 'stage-freeing' : 'stage-chunk', name, bodyId, offset, body });
    offset += body.length;
  }
  if (end === null) return requests;
  const { size, digest, shard } = end;
  const fields = { name, bodyId, size, digest };
  return [...requests, shard === null ? { kind: 'stage-end', ...fields } : { kind: 'shard-end', ...fields, shard }];
}

/** Handles a request from a coordinator of release 0.5.0. */
export async function handleLegacyStage(
  sessions: UploadSessions,
  request: RequestOf<LegacyStageKind>,
): Promise<ReplyOf<LegacyStageKind>> {
  const { name, bodyId } = request;
  const fields = { kind: 'stage', name, bodyId, freesSpace: request.kind === 'stage-freeing' } as const;
  if ('body' in request)
    return await sessions.stage({ ...fields, offset: request.offset, chunks: [request.body], end: null });
  const { size, digest } = request;
  const shard = request.kind === 'shard-end' ? request.shard : null;
  const offset = getShardSize(size, shard?.dataShards);
  const reply = await sessions.stage({ ...fields, offset, chunks: [], end: { size, digest, shard } });
  return reply.kind === 'stage-reply' ? { kind: 'stage-end-reply', state: 'rejected' } : reply;
}
