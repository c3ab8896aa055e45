/**
 * Binary encoding of a layout (the assignment of token ranges to nodes), used on the wire and in the log. Ranges refer
 * to members by index, so 30 nodes with 16 tokens each take about 20 KB.
 *
 * In a range, `old` and `new` are the replica sets before and after a rebalance, and `replicaStartEpochs` maps a
 * replica to the epoch in which it gained the range. A coded layout has its own encoding version, which adds the code
 * and one byte for each slot.
 */
import { getCodeWidth, MAX_CODE_WIDTH, type ErasureCode } from '../domain/bodies/erasure-code.ts';
import type { ClusterId, NodeId } from '../domain/ids.ts';
import {
  isEqualList,
  listReplicas,
  type Layout,
  type LayoutRange,
  type LayoutMember,
  type MemberState,
  type RecoveryRecord,
} from '../domain/cluster/layout.ts';
import { MAX_LAYOUT_MEMBERS, MAX_MEMBERS, MAX_RECOVERIES } from '../domain/limits.ts';
import { MAX_KEY_BITS, MIN_KEY_BITS, type Position } from '../domain/cluster/ring-position.ts';
import { S3_PROFILES } from '../domain/cluster/s3-profile.ts';
import { DecodeError, type BinaryReader } from './binary-reader.ts';
import { BinaryWriter } from './binary-writer.ts';
import type { Codec } from './field-codecs.ts';

const LAYOUT_ENCODING_VERSION = 1;
const CODED_LAYOUT_ENCODING_VERSION = 2;
/** Followed by the minimum protocol version, and then by one of the other encodings. */
const GATED_LAYOUT_ENCODING_VERSION = 3;
/** Followed by the S3 profile, and then by the gated encoding. */
const PROFILE_LAYOUT_ENCODING_VERSION = 4;
export const MEMBER_STATES: readonly MemberState[] = ['joining', 'member', 'leaving', 'lost'];
/**
 * Flags in the phase byte: a rebalance is running (phase `moving`), disaster recovery records follow the ranges, and
 * the system records are being restored.
 */
const REBALANCING_FLAG = 1;
const RECOVERIES_FLAG = 2;
const SYSTEM_RESTORE_FLAG = 4;
/** Flag in a member's state byte: a machine label follows. Stored layouts may lack it. */
const MACHINE_FLAG = 0x80;
/** In the phase byte: each recovery record ends with its lost share. */
const LOST_SHARES_FLAG = 64;
/** In the phase byte. */
const SIZE_WEIGHTS_FLAG = 32;
export const MAX_LAYOUT_LIST_LENGTH = 100_000;
/** A layout is logged, hashed and sent to every member, and a large one takes tens of milliseconds to encode. */
const MIN_CACHED_LAYOUT_BYTES = 32 * 1024;
const serializedLayouts = new WeakMap<Layout, Buffer>();
const NO_START_EPOCHS: LayoutRange['replicaStartEpochs'] = new Map();

export const erasureCode: Codec<ErasureCode> = {
  write: (writer, { dataShards, parityShards }) => {
    writer.u8(dataShards);
    writer.u8(parityShards);
  },
  read: (reader) => {
    const code = { dataShards: reader.u8(), parityShards: reader.u8() };
    if (code.dataShards === 0 || getCodeWidth(code) > MAX_CODE_WIDTH) throw new DecodeError('invalid code');
    return code;
  },
};

/**
 * Writes the slot of each replica, in the order of `old` and then `new`.
 *
 * @throws RangeError if a replica has no slot.
 */
export function writeSlots(writer: BinaryWriter, range: LayoutRange): void {
  const { slots } = range;
  const replicas = listReplicas(range);
  // This is the usual order, and lookups would take half of the time to encode a layout.
  if (slots !== undefined && isEqualList([...slots.keys()], replicas)) {
    for (const slot of slots.values()) writer.u8(slot);
    return;
  }
  for (const nodeId of new Set(replicas)) {
    const slot = slots?.get(nodeId);
    if (slot === undefined) throw new RangeError(`replica ${nodeId} has no slot`);
    writer.u8(slot);
  }
}

/** Returns the range with the slots that `writeSlots` wrote. */
export function readSlots(reader: BinaryReader, range: LayoutRange): LayoutRange {
  const slots = new Map<NodeId, number>();
  for (const nodeId of listReplicas(range)) {
    if (slots.has(nodeId)) continue;
    const slot = reader.u8();
    if (slot >= MAX_CODE_WIDTH) throw new DecodeError(`invalid slot ${slot}`);
    slots.set(nodeId, slot);
  }
  return { end: range.end, old: range.old, new: range.new, replicaStartEpochs: range.replicaStartEpochs, slots };
}

/** Returns the encoding of a layout. The caller must not modify the result. */
export function serializeLayout(layout: Layout): Buffer {
  const cached = serializedLayouts.get(layout);
  if (cached !== undefined) return cached;
  const writer = new BinaryWriter(4096);
  writeFields(writer, layout);
  const bytes = writer.finish();
  if (bytes.length >= MIN_CACHED_LAYOUT_BYTES) serializedLayouts.set(layout, bytes);
  return bytes;
}

export function writeLayout(writer: BinaryWriter, layout: Layout): void {
  writer.raw(serializeLayout(layout));
}

function writeFields(writer: BinaryWriter, layout: Layout): void {
  const memberIndexes = new Map<NodeId, number>(layout.members.map((m, i) => [m.nodeId, i]));
  const writeIndex = (w: BinaryWriter, id: NodeId): void => {
    const index = memberIndexes.get(id);
    if (index === undefined) throw new RangeError(`layout references non-member ${id}`);
    w.u16(index);
  };
  const hasLostShares = layout.recoveries.some(({ lostShare }) => lostShare !== undefined);
  writeHeader(writer, layout);
  writer.hex(layout.clusterId, 16);
  writer.u64(layout.epoch);
  writer.u8(layout.keyBits);
  writer.u16(layout.replicas);
  writer.u16(layout.tokensPerNode);
  writer.u16(layout.candidatesPerToken);
  writer.u8(
    (layout.phase === 'stable' ? 0 : REBALANCING_FLAG) +
      (layout.recoveries.length === 0 ? 0 : RECOVERIES_FLAG) +
      (layout.isWeightedBySize ? SIZE_WEIGHTS_FLAG : 0) +
      (hasLostShares ? LOST_SHARES_FLAG : 0) +
      (layout.restoresSystemRecords === true ? SYSTEM_RESTORE_FLAG : 0),
  );
  writer.list(layout.members, (w, m) => {
    w.hex(m.nodeId, 16);
    w.text(m.name);
    w.text(m.advertise);
    w.list(m.tokens, (v, token) => {
      v.u64(token);
    });
    w.text(m.zone);
    w.f64(m.weight);
    w.u8(MEMBER_STATES.indexOf(m.state) | (m.machine === '' ? 0 : MACHINE_FLAG));
    if (m.machine !== '') w.text(m.machine);
  });
  writer.list(layout.voters, writeIndex);
  writer.list(layout.ranges, (w, range) => {
    w.u64(range.end);
    const start = w.length;
    w.list(range.old, writeIndex);
    if (isEqualList(range.old, range.new)) w.raw(w.view(start));
    else w.list(range.new, writeIndex);
    w.list([...range.replicaStartEpochs], (v, [id, epoch]) => {
      writeIndex(v, id);
      v.u64(epoch);
    });
    if (layout.code !== undefined) writeSlots(w, range);
  });
  if (layout.recoveries.length === 0) return;
  writer.list(layout.recoveries, (w, recovery) => {
    w.u64(recovery.epoch);
    w.u64(recovery.fromEpoch);
    w.u64(recovery.atMs);
    w.text(recovery.by);
    w.list(recovery.lost, (v, name) => {
      v.text(name);
    });
    if (hasLostShares) w.f64(recovery.lostShare ?? 0);
  });
}

function writeHeader(writer: BinaryWriter, { code, minVersion, s3Profile }: Layout): void {
  if (s3Profile !== undefined) {
    writer.u8(PROFILE_LAYOUT_ENCODING_VERSION);
    writer.u8(S3_PROFILES.indexOf(s3Profile));
  }
  if (minVersion !== undefined) {
    writer.u8(GATED_LAYOUT_ENCODING_VERSION);
    writer.u16(minVersion);
  }
  writer.u8(code === undefined ? LAYOUT_ENCODING_VERSION : CODED_LAYOUT_ENCODING_VERSION);
  if (code !== undefined) erasureCode.write(writer, code);
}

export function readLayout(reader: BinaryReader): Layout {
  const bytes = reader.peek();
  const layout = readFields(reader);
  const length = bytes.length - reader.remaining;
  if (length >= MIN_CACHED_LAYOUT_BYTES) serializedLayouts.set(layout, Buffer.from(bytes.subarray(0, length)));
  return layout;
}

function readFields(reader: BinaryReader): Layout {
  const header = readHeader(reader);
  const clusterId = reader.hex(16) as ClusterId;
  const epoch = reader.epoch();
  const keyBits = reader.u8();
  if (keyBits < MIN_KEY_BITS || keyBits > MAX_KEY_BITS) throw new DecodeError(`invalid keyBits ${keyBits}`);
  const replicas = reader.u16();
  const tokensPerNode = reader.u16();
  const candidatesPerToken = reader.u16();
  const phase = reader.u8();
  if ((phase & ~(LOST_SHARES_FLAG | SIZE_WEIGHTS_FLAG)) > (REBALANCING_FLAG | RECOVERIES_FLAG | SYSTEM_RESTORE_FLAG))
    throw new DecodeError(`invalid layout phase ${phase}`);
  const readPosition = (r: BinaryReader): Position => {
    const position = r.u64();
    if (position >= 2 ** keyBits) throw new DecodeError(`position ${position} does not fit in ${keyBits} bits`);
    return position as Position;
  };
  const members = reader.list(MAX_LAYOUT_MEMBERS, 40, (r): LayoutMember => {
    const nodeId = r.hex(16) as NodeId;
    const name = r.text();
    const advertise = r.text();
    const tokens = r.list(MAX_LAYOUT_LIST_LENGTH, 8, readPosition);
    if (tokens.length === 0) throw new DecodeError('member without a token');
    const zone = r.text();
    const weight = r.f64();
    const stateByte = r.u8();
    const state = MEMBER_STATES[stateByte & ~MACHINE_FLAG];
    if (state === undefined || !(weight > 0)) throw new DecodeError('invalid member state or weight');
    const machine = (stateByte & MACHINE_FLAG) === 0 ? '' : r.text();
    return { nodeId, name, advertise, tokens, zone, machine, weight, state };
  });
  const readMember = (r: BinaryReader): NodeId => {
    const member = members[r.u16()];
    if (member === undefined) throw new DecodeError('invalid member index');
    return member.nodeId;
  };
  const voters = reader.list(MAX_MEMBERS, 2, readMember);
  const ranges = reader.list(MAX_LAYOUT_LIST_LENGTH, 20, (r): LayoutRange => {
    const range = readRange(r, readPosition(r), readMember);
    return header.code === undefined ? range : readSlots(r, range);
  });
  return {
    clusterId,
    epoch,
    keyBits,
    replicas,
    ...header,
    ...((phase & SIZE_WEIGHTS_FLAG) !== 0 && { isWeightedBySize: true }),
    tokensPerNode,
    candidatesPerToken,
    members,
    voters,
    phase: (phase & REBALANCING_FLAG) === 0 ? 'stable' : 'moving',
    ranges,
    recoveries: readRecoveries(reader, phase),
    ...((phase & SYSTEM_RESTORE_FLAG) !== 0 && { restoresSystemRecords: true }),
  };
}

/** Shares what is equal, because garbage collection takes most of the time for a layout with thousands of ranges. */
function readRange(reader: BinaryReader, end: Position, readMember: (reader: BinaryReader) => NodeId): LayoutRange {
  const old = reader.list(MAX_MEMBERS, 2, readMember);
  const next = reader.list(MAX_MEMBERS, 2, readMember);
  const startEpochs = reader.list(MAX_MEMBERS, 10, (r) => [readMember(r), r.u64()] as const);
  const replicaStartEpochs = startEpochs.length === 0 ? NO_START_EPOCHS : new Map(startEpochs);
  return { end, old, new: isEqualList(old, next) ? old : next, replicaStartEpochs };
}

function readHeader(reader: BinaryReader): Pick<Layout, 'code' | 'minVersion' | 's3Profile'> {
  const first = reader.u8();
  if (first !== PROFILE_LAYOUT_ENCODING_VERSION) return readGateAndCode(reader, first);
  const s3Profile = S3_PROFILES[reader.u8()];
  if (s3Profile === undefined) throw new DecodeError('invalid S3 profile');
  return { s3Profile, ...readGateAndCode(reader, reader.u8()) };
}

/** @param first - The encoding version that has already been read. */
function readGateAndCode(reader: BinaryReader, first: number): Pick<Layout, 'code' | 'minVersion'> {
  const gate = first === GATED_LAYOUT_ENCODING_VERSION ? { minVersion: reader.u16() } : null;
  const version = gate === null ? first : reader.u8();
  if (version === CODED_LAYOUT_ENCODING_VERSION) return { ...gate, code: erasureCode.read(reader) };
  if (version !== LAYOUT_ENCODING_VERSION) throw new DecodeError(`unsupported layout encoding version ${version}`);
  return { ...gate };
}

function readRecoveries(reader: BinaryReader, phase: number): readonly RecoveryRecord[] {
  if ((phase & RECOVERIES_FLAG) === 0) return [];
  return reader.list(MAX_RECOVERIES, 30, (r): RecoveryRecord => ({
    epoch: r.u64(),
    fromEpoch: r.u64(),
    atMs: r.u64(),
    by: r.text(),
    lost: r.list(MAX_MEMBERS, 2, (v) => v.text()),
    ...((phase & LOST_SHARES_FLAG) !== 0 && readLostShare(r)),
  }));
}

function readLostShare(reader: BinaryReader): Pick<RecoveryRecord, 'lostShare'> {
  const lostShare = reader.f64();
  return lostShare > 0 ? { lostShare } : {};
}
