/** Interns decoded node IDs. Every ballot contains one and a cluster has few, so each string is created only once. */
import type { NodeId } from '../domain/ids.ts';

export const NODE_ID_BYTES = 16;
/** Indexed by the ID's first byte, which is random. */
const SLOTS = 256;

const cachedBytes = Buffer.alloc(SLOTS * NODE_ID_BYTES);
const cachedIds = new Array<string>(SLOTS).fill('00'.repeat(NODE_ID_BYTES));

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
