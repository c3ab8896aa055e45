/** Implements ReplicaChecker. It avoids `inspect`, which hashes the whole body in one call, whatever its size. */
import { createHash } from 'node:crypto';
import type { ClusterView } from '../../cluster/ring/cluster-view.ts';
import { findMember, findReplicasOfName } from '../../cluster/ring/placement.ts';
import { freeBody } from '../../common/domain/body-memory.ts';
import { CHUNK_BYTES } from '../../common/domain/limits.ts';
import type { ByteRange } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import type { ReplicaReport } from '../../common/ports/replica-checker.ts';
import { getReply, type PeerCaller, type PeerTarget } from '../../rpc/peer/peer-caller.ts';

export interface ReplicaQuery {
  readonly name: string;
  readonly record: LiveRecord;
  readonly range: ByteRange;
}

type Contents = Pick<ReplicaReport, 'hasRecord' | 'sha256'>;

export const CALL_TIMEOUT_MS = 10_000;

export async function checkReplicas(
  caller: PeerCaller,
  { layout, unreachable }: ClusterView,
  query: ReplicaQuery,
): Promise<ReplicaReport[]> {
  const sets = findReplicasOfName(layout, query.name);
  const reports = sets.all.map(async (nodeId): Promise<ReplicaReport[]> => {
    const { name: node = nodeId, advertise = '' } = findMember(layout, nodeId) ?? {};
    const contents = unreachable.has(nodeId) ? null : await readReplica(caller, { nodeId, advertise }, query);
    if (contents === null) return [{ node, isReachable: false, hasRecord: false, sha256: null }];
    const isExpected = sets.old.includes(nodeId);
    if (!isExpected && contents.sha256 === null) return [];
    return [{ node, isReachable: true, hasRecord: contents.hasRecord || !isExpected, sha256: contents.sha256 }];
  });
  return (await Promise.all(reports)).flat();
}

/** Returns whether the replica stores this version of the record, or null if it does not reply. */
export async function checkRecord(
  caller: PeerCaller,
  target: PeerTarget,
  name: string,
  { version }: LiveRecord,
): Promise<boolean | null> {
  const request = { kind: 'describe', entries: [{ name, version }] } as const;
  const described = await caller.call<'describe'>(target, request, CALL_TIMEOUT_MS);
  const reply = getReply(described, 'describe-reply');
  return reply === null ? null : reply.records[0]?.kind === 'object';
}

/** Returns null if the replica does not reply. */
async function readReplica(caller: PeerCaller, target: PeerTarget, query: ReplicaQuery): Promise<Contents | null> {
  const { name, record, range } = query;
  const hasRecord = await checkRecord(caller, target, name, record);
  if (hasRecord === null) return null;
  const { bodyId, size, where } = record.body;
  const digest = createHash('sha256');
  const end = range.offset + range.length;
  for (let offset = range.offset; offset < end; offset += CHUNK_BYTES) {
    const length = Math.min(CHUNK_BYTES, end - offset);
    const request = { kind: 'body-fetch', bodyId, name, offset, length, reopensFile: offset === range.offset } as const;
    const fetched = await caller.call<'body-fetch'>(target, request, CALL_TIMEOUT_MS);
    const reply = getReply(fetched, 'body-fetch-reply');
    if (reply === null) return null;
    const { body } = reply;
    if (body?.length !== length || reply.size !== size) return { hasRecord, sha256: null };
    digest.update(body);
    // An inline body may be shared with a cache.
    if (where === 'file') freeBody(body);
  }
  return { hasRecord, sha256: digest.digest('hex') };
}
