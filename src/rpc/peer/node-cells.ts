/** Fetches every shard that one node has of a body. Source: docs/internals/erasure-coding/reads.md#verification. */
import { getShardSize } from '../../common/domain/bodies/erasure-code.ts';
import type { ByteRange } from '../../common/domain/registers/object-operation.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import type { HeldCell } from '../../common/encoding/shard-audit.ts';
import { fetchChunks, type ChunkFetchReply } from './chunk-fetches.ts';
import { getReply, type PeerCaller, type PeerTarget } from './peer-caller.ts';

export interface NodeCellsRequest extends ByteRange {
  readonly key: ObjectKey;
  readonly body: Pick<RecordBody, 'bodyId' | 'size' | 'dataShards'>;
  readonly timeoutMs: number;
  /** Includes the cells whose checksum is lost. The range must be one chunk. */
  readonly acceptsUnverified?: boolean;
  /** See `chunk-fetch`. */
  readonly reopensFile?: boolean;
}

/**
 * Fetches a range of each shard that a node has of a body. The holder of its own file is its node ID, and that of a
 * displaced shard is another string. Returns null if the node does not reply.
 */
export async function fetchNodeCells(
  caller: PeerCaller,
  target: PeerTarget & { readonly nodeId: string },
  {
    key,
    body,
    offset,
    length,
    timeoutMs,
    acceptsUnverified: wantsDamaged = false,
    reopensFile = false,
  }: NodeCellsRequest,
): Promise<HeldCell<string>[] | null> {
  const { bodyId, size, dataShards } = body;
  const fields = { key, bodyId, shardBytes: getShardSize(size, dataShards), offset, length, wantsDamaged };
  const cells: HeldCell<string>[] = [];
  const preferredIndexes: (number | null)[] = [null];
  for (const preferredIndex of preferredIndexes) {
    const outcome = await fetchChunks(caller, target, { ...fields, preferredIndex, reopensFile }, timeoutMs);
    const reply = getReply(outcome, 'chunk-fetch-reply');
    if (reply === null) return null;
    if (preferredIndex === null) preferredIndexes.push(...reply.displaced);
    const index = findUsableIndex(reply, dataShards, length, wantsDamaged);
    // A node that lacks the range in a displaced shard returns its own file again.
    if (index === null || cells.some((cell) => cell.index === index && cell.bytes.equals(reply.body))) continue;
    const holder = preferredIndex === null ? target.nodeId : `${target.nodeId} ${index}`;
    cells.push({ holder, index, bytes: reply.body, isUnverified: reply.state !== 'intact' });
  }
  return cells;
}

/** Returns the shard number if the reply has usable bytes. */
export function findUsableIndex(
  { state, shard, checksum, body }: ChunkFetchReply,
  dataShards: number | undefined,
  length: number,
  acceptsUnverified: boolean,
): number | null {
  if (shard === null || shard.dataShards !== dataShards || body.length !== length) return null;
  return state === 'intact' || (acceptsUnverified && checksum === null) ? shard.index : null;
}
