/**
 * Node ids out of bytes. Every ballot has one and a ring has few, so the text of an id is made once and used again.
 */
import type { NodeId } from '../domain/ids.ts';

export const NODE_ID_BYTES = 16;
/** An id's slot is its first byte, which is random. */
const SLOTS = 256;

const cachedBytes = Buffer.alloc(SLOTS * NODE_ID_BYTES);
const cachedIds = new Array<string>(SLOTS).fill('00'.repeat(NODE_ID_BYTES));

export function nodeIdAt(bytes: Buffer, at: number): NodeId {
  const slot = bytes[at] as number;
  const cachedAt = slot * NODE_ID_BYTES;
  let equal = 0;
  while (equal < NODE_ID_BYTES && bytes[at + equal] === cachedBytes[cachedAt + equal]) equal++;
  if (equal < NODE_ID_BYTES) {
    bytes.copy(cachedBytes, cachedAt, at, at + NODE_ID_BYTES);
    cachedIds[slot] = bytes.toString('hex', at, at + NODE_ID_BYTES);
  }
  return cachedIds[slot] as NodeId;
}
