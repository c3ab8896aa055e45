/**
 * Encoders and decoders for fields that several messages share.
 *
 * A frame has a header with the message's fields in a fixed order, and a body with bulk data. Newer builds may append
 * fields, which older readers ignore. Any other change requires a new protocol version.
 */
import type { Ballot } from '../../common/domain/ballot.ts';
import type { ClusterId, NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';
import { MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import { MAX_KEY_BITS, type ObjectKey, type Position } from '../../common/domain/ring-position.ts';
import type { ObjectRecord } from '../../common/domain/stored-object.ts';
import { BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { readLayout, writeLayout } from '../../common/encoding/layout-encoding.ts';
import { readRecord, writeRecord } from '../../common/encoding/record-encoding.ts';

/** Identifies a node. `advertise` is the `host:port` that peers connect to. */
export interface NodeRef {
  readonly nodeId: NodeId;
  readonly name: string;
  readonly advertise: string;
}

/** A node's boot counter and the offset up to which its log is fsynced. Peers use them to detect a rollback (R16). */
export interface BootPosition {
  readonly boot: number;
  readonly position: number;
}

export const NO_BODY: Uint8Array = new Uint8Array(0);

/** Encoded size of an `ObjectKey`. */
export const KEY_BYTES = 20;

/** Limit for `host:port`. A DNS name has at most 253 bytes. */
const MAX_ADDRESS_BYTES = 270;

export interface AcceptedRecord {
  readonly ballot: Ballot;
  readonly record: ObjectRecord;
}

export function writeNodeRef(writer: BinaryWriter, node: NodeRef): void {
  writer.hex(node.nodeId, 16);
  writer.text(node.name);
  writer.text(node.advertise);
}

export function readNodeRef(reader: BinaryReader): NodeRef {
  return { nodeId: readNodeId(reader), name: readAddressText(reader), advertise: readAddressText(reader) };
}

export function readAddressText(reader: BinaryReader): string {
  return reader.text(MAX_ADDRESS_BYTES);
}

export function readName(reader: BinaryReader): string {
  return reader.text(MAX_NAME_BYTES);
}

export function writeNodeId(writer: BinaryWriter, id: NodeId): void {
  writer.hex(id, 16);
}

export function readNodeId(reader: BinaryReader): NodeId {
  return reader.hex(16) as NodeId;
}

export function writeKey(writer: BinaryWriter, key: ObjectKey): void {
  writer.hex(key, KEY_BYTES);
}

export function readKey(reader: BinaryReader): ObjectKey {
  return reader.hex(KEY_BYTES) as ObjectKey;
}

export function writeClusterId(writer: BinaryWriter, id: ClusterId): void {
  writer.hex(id, 16);
}

export function readClusterId(reader: BinaryReader): ClusterId {
  return reader.hex(16) as ClusterId;
}

export function writeBoot(writer: BinaryWriter, boot: BootPosition): void {
  writer.u64(boot.boot);
  writer.u64(boot.position);
}

export function readBoot(reader: BinaryReader): BootPosition {
  return { boot: reader.u64(), position: reader.u64() };
}

export function writePosition(writer: BinaryWriter, position: Position): void {
  writer.u64(position);
}

export function readPosition(reader: BinaryReader): Position {
  const position = reader.u64();
  if (position >= 2 ** MAX_KEY_BITS) throw new DecodeError(`ring position ${position} is out of range`);
  return position as Position;
}

export function writeAccepted(writer: BinaryWriter, accepted: AcceptedRecord): void {
  writer.ballot(accepted.ballot);
  writeRecord(writer, accepted.record);
}

export function readAccepted(reader: BinaryReader): AcceptedRecord {
  return { ballot: reader.ballot(), record: readRecord(reader) };
}

/** Encodes layouts consecutively as a frame body. */
export function encodeLayouts(...layouts: readonly Layout[]): Uint8Array {
  const writer = new BinaryWriter(4096);
  for (const layout of layouts) writeLayout(writer, layout);
  return writer.finish();
}

/** Decodes the layout in a frame body. Returns null if the body is empty. */
export function readOptionalLayout(body: Buffer): Layout | null {
  return body.length === 0 ? null : readLayout(new BinaryReader(body));
}

/** Writes an enum value as its one-byte index in `values`. */
export function writeEnum<T extends string>(writer: BinaryWriter, values: readonly T[], value: T): void {
  writer.u8(values.indexOf(value));
}

export function readEnum<T extends string>(reader: BinaryReader, values: readonly T[]): T {
  const index = reader.u8();
  const value = values[index];
  if (value === undefined) throw new DecodeError(`invalid enum index ${index}; expected one of ${values.join(', ')}`);
  return value;
}

/** Writes a header flag that distinguishes an absent body from an empty body, and returns the frame body. */
export function writeBodyPresence(writer: BinaryWriter, body: Buffer | null): Uint8Array {
  writer.bool(body !== null);
  return body ?? NO_BODY;
}

export function readBodyPresence(reader: BinaryReader, body: Buffer): Buffer | null {
  if (reader.bool()) return body;
  if (body.length > 0) throw new DecodeError(`unexpected body of ${body.length} bytes`);
  return null;
}
