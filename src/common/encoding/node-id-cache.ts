/**
 * Interns decoded node IDs. Every Paxos ballot contains a node ID, but a cluster has few distinct IDs, so caching
 * avoids allocating a string per decoded ballot.
 */
import type { NodeId } from '../domain/ids.ts';

export const NODE_ID_BYTES = 16;
/** The cache is direct-mapped: the first byte of an ID, which is random, selects the slot. */
const SLOT_COUNT = 256;

const cachedBytes = Buffer.alloc(SLOT_COUNT * NODE_ID_BYTES);
const cachedIds = new Array<string>(SLOT_COUNT).fill('00'.repeat(NODE_ID_BYTES));

export function internNodeId(bytes: Buffer, offset: number): NodeId {
  const slot = bytes[offset] as number;
  const cacheOffset = slot * NODE_ID_BYTES;
  let matchedBytes = 0;
  while (matchedBytes < NODE_ID_BYTES && bytes[offset + matchedBytes] === cachedBytes[cacheOffset + matchedBytes])
    matchedBytes++;
  if (matchedBytes < NODE_ID_BYTES) {
    bytes.copy(cachedBytes, cacheOffset, offset, offset + NODE_ID_BYTES);
    cachedIds[slot] = bytes.toString('hex', offset, offset + NODE_ID_BYTES);
  }
  return cachedIds[slot] as NodeId;
}
