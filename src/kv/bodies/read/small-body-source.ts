/**
 * Fetches a logged copy by ID from any replica that has it, using hedged requests. Source: protocol R6, R8.
 */
import { allocateBuffer, freeBody, poolMemory } from '../../../common/domain/bodies/body-memory.ts';
import { objectKey } from '../../../common/domain/cluster/hasher.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import { CHUNK_BYTES } from '../../../common/domain/limits.ts';
import type { ByteRange } from '../../../common/domain/registers/object-operation.ts';
import type { RecordBody } from '../../../common/domain/registers/stored-object.ts';
import { matchesDigest } from '../../../common/encoding/body-digest.ts';
import { fetchChunks } from '../../../rpc/peer/chunk-fetches.ts';
import { getReply, type PeerCaller } from '../../../rpc/peer/peer-caller.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import { findMember } from '../../../cluster/ring/placement.ts';
import { requestHedged } from './hedged-request.ts';

export interface BodySourceDeps {
  readonly caller: PeerCaller;
  readonly clock: Pick<Clock, 'after'>;
  /** Delay before a hedged request goes to the next replica. */
  readonly hedgeDelayMs: number;
  /** Called for each replica that replies that it lacks the body. */
  readonly onMissing?: ((nodeId: NodeId) => void) | undefined;
}

/** Returns whether the bytes match the record's size and digest. */
export function matchesBody(body: RecordBody, bytes: Buffer): boolean {
  return bytes.length === body.size && matchesDigest(bytes, body.digest);
}

/**
 * Fetches a body of up to CHUNK_BYTES, and skips a replica whose bytes do not match the record's digest. Resolves to
 * null if the body is larger or no replica returns it.
 *
 * @param range - Fetches only these bytes, and relies on the replica's checksum as a stream does.
 */
export function fetchBody(
  { caller, clock, hedgeDelayMs, onMissing }: BodySourceDeps,
  layout: Layout,
  name: string,
  body: RecordBody,
  replicaIds: readonly NodeId[],
  callTimeoutMs: number,
  range?: ByteRange,
): Promise<Buffer | null> {
  if (body.size > CHUNK_BYTES) return Promise.resolve(null);
  const fetch = { key: objectKey(name, layout.keyBits), bodyId: body.bodyId, offset: 0, length: body.size, ...range };
  return requestHedged(clock, replicaIds, hedgeDelayMs, async (nodeId) => {
    const member = findMember(layout, nodeId);
    if (member === undefined) return null;
    const outcome = await fetchChunks(caller, { advertise: member.advertise, nodeId }, fetch, callTimeoutMs);
    const reply = getReply(outcome, 'chunk-fetch-reply');
    if (reply === null) return null;
    if (reply.state === 'absent') onMissing?.(nodeId);
    const hasRange = reply.state === 'intact' && reply.size === body.size && reply.body.length === range?.length;
    const isUsable = range === undefined ? reply.state !== 'absent' && matchesBody(body, reply.body) : hasRange;
    return isUsable ? moveOutOfPool(reply.body) : null;
  });
}

/** Slices of the body can outlive it in a socket or disk queue, and the pool would reuse their memory. */
function moveOutOfPool(chunk: Buffer): Buffer {
  if (chunk.buffer !== poolMemory?.buffer) return chunk;
  const bytes = allocateBuffer(chunk.length);
  chunk.copy(bytes);
  freeBody(chunk);
  return bytes;
}
