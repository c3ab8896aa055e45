/**
 * Decodes the index entries in the checkpoint files of directory formats 1 to 4 and 11. Field sizes are in bytes.
 *
 *   compact (46)  ballot 13 | record position 6 | record length 2 | body distance 4 | body ID 16 | size 4 | kind 1
 *   full (78)     promised 13 | accepted 13 | version 13 | record position 6 | record length 4 | body position 6 |
 *                 body ID 16 | size 6 | kind 1
 *   ballot        epoch 4 | timestamp 7 | node number 2
 *
 * The upper half of the kind byte holds flags. For a coded body, the last three bytes of the body distance or position
 * are k, the shard number, and 0 or BODY_IN_FILE.
 */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import { BinaryReader } from '../../common/encoding/binary-reader.ts';
import type { IndexEntry } from '../../storage/index/entry-format.ts';
import type { NodeIdTable } from '../../storage/index/node-id-table.ts';
import { BODY_IN_FILE } from '../../storage/log/log-format.ts';

export const COMPACT_ENTRY_BYTES = 46;
export const FULL_ENTRY_BYTES = 78;

const KINDS = ['none', 'object', 'tombstone'] as const;
const KIND_MASK = 0x0f;
const HAS_BODY_ID = 0x10;
const HAS_WORK = 0x20;
const IS_HIDDEN = 0x40;
const IS_CODED = 0x80;

/** @param bytes - One entry, whose length tells its format. */
export function decodeEntry(bytes: Buffer, nodeIds: NodeIdTable): IndexEntry {
  const isCompact = bytes.length === COMPACT_ENTRY_BYTES;
  const reader = new BinaryReader(bytes);
  const readU48 = (): number => reader.u16() * 2 ** 32 + reader.u32();
  const readBallot = (): Ballot => ({
    epoch: reader.u32(),
    hlc: reader.u8() * 2 ** 48 + readU48(),
    nodeId: nodeIds.resolve(reader.u16()),
  });
  const promised = readBallot();
  const [accepted, version] = isCompact ? [promised, promised] : [readBallot(), readBallot()];
  const recordAt = readU48();
  const [recordBytes, body] = isCompact ? [reader.u16(), reader.u32()] : [reader.u32(), readU48()];
  const bodyId = reader.hex(16) as BodyId;
  const size = isCompact ? reader.u32() : readU48();
  const flags = reader.u8();
  const location =
    (flags & IS_CODED) === 0
      ? { bodyAt: isCompact && body > BODY_IN_FILE ? recordAt - body : body }
      : { bodyAt: body & 0xff, shard: { dataShards: (body >>> 16) & 0xff, index: (body >>> 8) & 0xff } };
  return {
    promised,
    accepted,
    version,
    kind: assertDefined(KINDS[flags & KIND_MASK], 'index entry kind'),
    recordAt,
    recordBytes,
    ...location,
    bodyId: (flags & HAS_BODY_ID) === 0 ? null : bodyId,
    size,
    hasWork: (flags & HAS_WORK) !== 0,
    isHidden: (flags & IS_HIDDEN) !== 0,
  };
}
