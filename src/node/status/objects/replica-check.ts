/** Implements ReplicaChecker. It avoids `inspect`, which hashes the whole body in one call, whatever its size. */
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import { findMember, findReplicasOfName, toTarget } from '../../../cluster/ring/placement.ts';
import { freeBody } from '../../../common/domain/bodies/body-memory.ts';
import { objectKey } from '../../../common/domain/cluster/hasher.ts';
import type { ByteRange } from '../../../common/domain/registers/object-operation.ts';
import type { LiveRecord } from '../../../common/domain/registers/stored-object.ts';
import { BodyHasher, getDigestHex } from '../../../common/encoding/body-digest.ts';
import type { ReplicaReport } from '../../../common/ports/replica-checker.ts';
import { fetchChunks } from '../../../rpc/peer/chunk-fetches.ts';
import { getReply, type PeerCaller, type PeerTarget } from '../../../rpc/peer/peer-caller.ts';
import { CALL_TIMEOUT_MS, type RecordChecker } from './record-checker.ts';

export interface ReplicaQuery {
  readonly name: string;
  readonly record: LiveRecord;
  readonly range: ByteRange;
}

export interface ReplicaCheckDeps {
  readonly caller: PeerCaller;
  readonly records: RecordChecker;
  readonly view: ClusterView;
  readonly chunkBytes: number;
}

export async function checkReplicas(deps: ReplicaCheckDeps, query: ReplicaQuery): Promise<ReplicaReport[]> {
  const { layout, unreachable } = deps.view;
  const sets = findReplicasOfName(layout, query.name);
  const digests = new Map<PeerTarget, string>();
  const checks = sets.all.map(async (nodeId): Promise<ReplicaReport[]> => {
    const node = findMember(layout, nodeId)?.name ?? nodeId;
    const target = toTarget(layout, nodeId);
    const hasRecord = unreachable.has(nodeId) ? null : await deps.records.check(target, query.name, query.record);
    const found = hasRecord === null ? 'silent' : await hashRange(deps, [target], query);
    if (found === 'silent') return [{ node, isReachable: false, hasRecord: false, digest: null }];
    const digest = found === 'missing' || found.isMisplaced ? null : found.digest;
    if (digest !== null) digests.set(target, digest);
    const isExpected = sets.old.includes(nodeId);
    if (!isExpected && digest === null) return [];
    return [{ node, isReachable: true, hasRecord: hasRecord === true || !isExpected, digest }];
  });
  const reports = (await Promise.all(checks)).flat();
  await reportWrongCopies(deps, query, digests);
  if (digests.size > 0) return reports;
  const members = layout.members.filter(({ nodeId }) => !unreachable.has(nodeId));
  const rebuilt = await hashRange(deps, members, query);
  return typeof rebuilt === 'string'
    ? reports
    : reports.map((report) => ({ ...report, rebuiltDigest: rebuilt.digest }));
}

/**
 * No read notices a copy that is wrong although its checksums match, so its node must be told. Without a right copy to
 * replace it, it is left to the scrub. Only a majority can show which digest of a part of the body is right.
 */
async function reportWrongCopies(
  { caller, view }: ReplicaCheckDeps,
  { name, record: { body }, range }: ReplicaQuery,
  digests: ReadonlyMap<PeerTarget, string>,
): Promise<void> {
  const all = [...digests.values()];
  const right = all.find((digest) =>
    range.length === body.size ? digest === body.digest : 2 * all.filter((d) => d === digest).length > all.length,
  );
  for (const [target, digest] of digests) {
    if (right === undefined || digest === right) continue;
    const fields = {
      key: objectKey(name, view.layout.keyBits),
      bodyId: body.bodyId,
      offset: 0,
      length: 0,
      sha256: getDigestHex(digest),
    };
    await caller.call<'shard-mismatch'>(target, { kind: 'shard-mismatch', ...fields }, CALL_TIMEOUT_MS);
  }
}

/** Takes each chunk from the first node that has it. A failure describes the last node that was asked. */
async function hashRange(
  { caller, view, chunkBytes }: ReplicaCheckDeps,
  targets: readonly PeerTarget[],
  { name, record, range }: ReplicaQuery,
): Promise<{ readonly digest: string; readonly isMisplaced: boolean } | 'missing' | 'silent'> {
  const { bodyId, size, where } = record.body;
  const key = objectKey(name, view.layout.keyBits);
  const hasher = BodyHasher.like(record.body.digest);
  const end = range.offset + range.length;
  let isMisplaced = false;
  const candidates = [...targets];
  for (let offset = range.offset, failures = 0; offset < end;) {
    const length = Math.min(chunkBytes - (offset % chunkBytes), end - offset);
    const fetch = { key, bodyId, offset, length, reopensFile: offset === range.offset };
    const [target] = candidates;
    if (target === undefined) return 'silent';
    const reply = getReply(await fetchChunks(caller, target, fetch, CALL_TIMEOUT_MS), 'chunk-fetch-reply');
    if (reply?.body.length !== length || reply.size !== size) {
      if (++failures === candidates.length) return reply === null ? 'silent' : 'missing';
      candidates.push(...candidates.splice(0, 1));
      continue;
    }
    isMisplaced ||= reply.isMisplaced;
    hasher.update(reply.body);
    // An inline body may be shared with a cache.
    if (where === 'file') freeBody(reply.body);
    offset += length;
    failures = 0;
  }
  return { digest: hasher.digest(), isMisplaced };
}
