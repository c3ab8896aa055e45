/**
 * Fetches a small object body by ID from any replica that has it, using hedged requests. The size and digest must
 * match the object's metadata record; a replica that returns other bytes is skipped. Source: protocol R6, R8.
 */
import { objectKey } from '../../common/domain/cluster/hasher.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { CHUNK_BYTES } from '../../common/domain/limits.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import { matchesDigest } from '../../common/encoding/body-digest.ts';
import { fetchChunks } from '../../rpc/peer/chunk-fetches.ts';
import { getReply, type PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { findMember } from '../../cluster/ring/placement.ts';
import { requestHedged } from './hedged-request.ts';

export interface BodySourceDeps {
  readonly caller: PeerCaller;
  readonly clock: Pick<Clock, 'after'>;
  /** Delay before a hedged request goes to the next replica. */
  readonly hedgeDelayMs: number;
  /** Called for each replica that replies that it lacks the body. */
  readonly onMissing?: (nodeId: NodeId) => void;
}

/** Returns whether the bytes match the record's size and digest. */
export function matchesBody(body: RecordBody, bytes: Buffer): boolean {
  return bytes.length === body.size && matchesDigest(bytes, body.digest);
}

/** Fetches a body of up to CHUNK_BYTES. Resolves to null if the body is larger or no replica returns it. */
export function fetchBody(
  { caller, clock, hedgeDelayMs, onMissing }: BodySourceDeps,
  layout: Layout,
  name: string,
  body: RecordBody,
  replicaIds: readonly NodeId[],
  callTimeoutMs: number,
): Promise<Buffer | null> {
  if (body.size > CHUNK_BYTES) return Promise.resolve(null);
  const fetch = { key: objectKey(name, layout.keyBits), bodyId: body.bodyId, offset: 0, length: body.size };
  return requestHedged(clock, replicaIds, hedgeDelayMs, async (nodeId) => {
    const member = findMember(layout, nodeId);
    if (member === undefined) return null;
    const outcome = await fetchChunks(caller, { advertise: member.advertise, nodeId }, fetch, callTimeoutMs);
    const reply = getReply(outcome, 'chunk-fetch-reply');
    if (reply === null) return null;
    if (reply.state === 'absent') {
      onMissing?.(nodeId);
      return null;
    }
    return matchesBody(body, reply.body) ? reply.body : null;
  });
}
