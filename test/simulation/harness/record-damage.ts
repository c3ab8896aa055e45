/** Faults that corrupt the record or inline body of one register on one running node. */
import { objectKey } from '../../../src/common/domain/cluster/hasher.ts';
import { RECORD_HEADER_BYTES, SEGMENT_HEADER_BYTES } from '../../../src/storage/log/log-format.ts';
import type { RecordLocation } from '../../../src/storage/index/range-walk.ts';
import { SEGMENT_SUFFIX } from './sim-disk.ts';
import type { SimNode } from './sim-node.ts';
import { peek } from '../../support/peek.ts';

/** The offset of the log position in a segment's header (log-format.ts). */
const POSITION_OFFSET = 24;
/** The length of the prefix by which a body is found in the log. */
const BODY_PREFIX_BYTES = 64;

/**
 * Flips one bit of the node's accepted record. The node sees it once the record has left its cache.
 *
 * @returns A function that flips the bit back, or null if the node has no such record.
 */
export function corruptRecord(node: SimNode, name: string): (() => void) | null {
  const instance = node.instance();
  const layout = instance?.layout() ?? null;
  const summary = layout && peek(instance?.store)?.getSummary(objectKey(name, layout.keyBits));
  if (!summary || summary.kind === 'none') return null;
  const { position } = summary.recordLocation as RecordLocation;
  const [segment] = [...node.disk.snapshot()]
    .filter(([, bytes]) => bytes.length >= SEGMENT_HEADER_BYTES && bytes.toString('latin1', 0, 6) === 'dhtlog')
    .map(([path, bytes]) => ({ path, offset: position - Number(bytes.readBigUInt64BE(POSITION_OFFSET)) }))
    .filter(({ offset }) => offset >= 0)
    .sort((a, b) => a.offset - b.offset);
  if (segment === undefined) return null;
  const flip = (): void =>
    node.disk.flipBit(segment.path, SEGMENT_HEADER_BYTES + segment.offset + RECORD_HEADER_BYTES, 2);
  flip();
  return flip;
}

/** Flips one bit of the accepted record's inline body. Returns false if the node has no such body. */
export async function corruptInlineBody(node: SimNode, name: string): Promise<boolean> {
  const instance = node.instance();
  const layout = instance?.layout() ?? null;
  if (instance === null || layout === null) return false;
  const key = objectKey(name, layout.keyBits);
  const bodyId = peek(instance.store).getSummary(key)?.bodyId ?? null;
  const prefix = bodyId === null ? null : await instance.store.bodies.readBody(key, bodyId, 0, BODY_PREFIX_BYTES);
  if (prefix === null) return false;
  const segments = [...node.disk.snapshot(SEGMENT_SUFFIX)].filter(([, bytes]) => bytes.includes(prefix.bytes));
  for (const [path, bytes] of segments) node.disk.flipBit(path, bytes.lastIndexOf(prefix.bytes), 0);
  return segments.length > 0;
}
