/**
 * Codecs for message fields. Each one defines a field's type, encoding and limits.
 *
 * A frame has a header with the message's fields in a fixed order, and a body with bulk data. Newer builds may append
 * fields, which older readers ignore. Any other change requires a new protocol version.
 */
import type { Ballot } from '../../common/domain/ballot.ts';
import type { BodyId, ClusterId, NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';
import { MAX_MEMBERS, MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import { MAX_KEY_BITS, type ObjectKey, type Position } from '../../common/domain/ring-position.ts';
import type { ObjectRecord } from '../../common/domain/stored-object.ts';
import { BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { readLayout, writeLayout } from '../../common/encoding/layout-encoding.ts';
import { readRecord, writeRecord } from '../../common/encoding/record-encoding.ts';

/** Encodes and decodes a value. `read` throws DecodeError if the input is malformed. */
export interface Codec<In, Out = In> {
  readonly isBody?: false;
  readonly write: (writer: BinaryWriter, value: In) => void;
  readonly read: (reader: BinaryReader) => Out;
}

/** Codec for the field that is stored in the frame body. `write` returns the body and may also write to the header. */
export interface BodyCodec<In, Out = In> {
  readonly isBody: true;
  readonly write: (head: BinaryWriter, value: In) => Uint8Array;
  readonly read: (head: BinaryReader, body: Buffer) => Out;
}

export type Fields = Readonly<Record<string, Codec<never, unknown> | BodyCodec<never, unknown>>>;
export type ValueOf<C> = C extends { read: (...args: never) => infer T } ? T : never;
export type FieldValues<F> = { readonly [Name in keyof F]: ValueOf<F[Name]> };

export const NO_BODY: Uint8Array = new Uint8Array(0);

/** Encoded sizes. */
export const KEY_BYTES = 20;
export const BALLOT_BYTES = 32;
export const COUNT_BYTES = 4;

/** Limit for `host:port`. A DNS name has at most 253 bytes. */
const MAX_ADDRESS_BYTES = 270;
export const MAX_DETAIL_BYTES = 4096;

export const bool: Codec<boolean> = { write: (writer, value) => writer.bool(value), read: (reader) => reader.bool() };
export const u8: Codec<number> = { write: (writer, value) => writer.u8(value), read: (reader) => reader.u8() };
export const u16: Codec<number> = { write: (writer, value) => writer.u16(value), read: (reader) => reader.u16() };
export const u32: Codec<number> = { write: (writer, value) => writer.u32(value), read: (reader) => reader.u32() };
export const u64: Codec<number> = { write: (writer, value) => writer.u64(value), read: (reader) => reader.u64() };
export const f64: Codec<number> = { write: (writer, value) => writer.f64(value), read: (reader) => reader.f64() };
export const ballot: Codec<Ballot> = {
  write: (writer, value) => writer.ballot(value),
  read: (reader) => reader.ballot(),
};
export const record: Codec<ObjectRecord> = { write: writeRecord, read: readRecord };

export function text(maxBytes?: number): Codec<string> {
  return { write: (writer, value) => writer.text(value), read: (reader) => reader.text(maxBytes) };
}

export function hex<T extends string = string>(byteCount: number): Codec<NoInfer<T>> {
  return { write: (writer, value) => writer.hex(value, byteCount), read: (reader) => reader.hex(byteCount) as T };
}

/** An enum, encoded as the value's one-byte index in `values`. */
export function oneOf<const T extends string>(values: readonly T[]): Codec<T> {
  return {
    write: (writer, value) => writer.u8(values.indexOf(value)),
    read: (reader) => {
      const index = reader.u8();
      const value = values[index];
      if (value !== undefined) return value;
      throw new DecodeError(`invalid enum index ${index}; expected one of ${values.join(', ')}`);
    },
  };
}

export function optional<T>({ write, read }: Codec<T>): Codec<T | null> {
  return { write: (writer, value) => writer.optional(value, write), read: (reader) => reader.optional(read) };
}

/** @param minItemBytes - Bounds the count by the remaining input before allocating. */
export function list<T>({ write, read }: Codec<T>, maxCount: number, minItemBytes: number): Codec<readonly T[]> {
  return {
    write: (writer, items) => writer.list(items, write),
    read: (reader) => reader.list(maxCount, minItemBytes, read),
  };
}

/** An object whose fields are encoded in declaration order. */
export function struct<F extends Record<string, Codec<never, unknown>>>(fields: F): Codec<FieldValues<F>> {
  const codecs = Object.entries(fields) as [string, Codec<unknown>][];
  return {
    write: (writer, value: Record<string, unknown>) => {
      for (const [fieldName, codec] of codecs) codec.write(writer, value[fieldName]);
    },
    read: (reader) => {
      const value: Record<string, unknown> = {};
      for (const [fieldName, codec] of codecs) value[fieldName] = codec.read(reader);
      return value as FieldValues<F>;
    },
  };
}

/** A number that fails to decode unless it satisfies `isValid`. */
export function checked(codec: Codec<number>, label: string, isValid: (value: number) => boolean): Codec<number> {
  return {
    write: codec.write,
    read: (reader) => {
      const value = codec.read(reader);
      if (!isValid(value)) throw new DecodeError(`${label} ${value} is out of range`);
      return value;
    },
  };
}

/** Returns the encoded size of a value. */
export function measure<T>(codec: Codec<T>, value: T): number {
  const writer = new BinaryWriter(512);
  codec.write(writer, value);
  return writer.length;
}

/** An object key. */
export const name = text(MAX_NAME_BYTES);
export const address = text(MAX_ADDRESS_BYTES);
export const key = hex<ObjectKey>(KEY_BYTES);
export const nodeId = hex<NodeId>(16);
export const nodeIds = list(nodeId, MAX_MEMBERS, 16);
export const clusterId = hex<ClusterId>(16);
export const bodyId = hex<BodyId>(16);
export const sha256 = hex(32);
export const position = checked(
  u64,
  'ring position',
  (value) => value < 2 ** MAX_KEY_BITS,
) as unknown as Codec<Position>;

export const nodeRef = struct({ nodeId, name: address, advertise: address });
/** Identifies a node. `advertise` is the `host:port` that peers connect to. */
export type NodeRef = ValueOf<typeof nodeRef>;

export const bootPosition = struct({ boot: u64, position: u64 });
/** A node's boot counter and the offset up to which its log is fsynced. Peers use them to detect a rollback (R16). */
export type BootPosition = ValueOf<typeof bootPosition>;

/** Hand-written because it is on the hot path of every put and get. */
export const accepted: Codec<{ readonly ballot: Ballot; readonly record: ObjectRecord }> = {
  write: (writer, value) => {
    writer.ballot(value.ballot);
    writeRecord(writer, value.record);
  },
  read: (reader) => ({ ballot: reader.ballot(), record: readRecord(reader) }),
};

/** The frame body itself, which is not copied. */
export const rawBody: BodyCodec<Buffer> = { isBody: true, write: (_, body) => body, read: (_, body) => body };

/** Like `rawBody`, with a header flag that distinguishes an absent body from an empty body. */
export const optionalBody: BodyCodec<Buffer | null> = {
  isBody: true,
  write: (head, body) => {
    head.bool(body !== null);
    return body ?? NO_BODY;
  },
  read: (head, body) => {
    if (head.bool()) return body;
    if (body.length > 0) throw new DecodeError(`unexpected body of ${body.length} bytes`);
    return null;
  },
};

/**
 * A list in the frame body, which has a larger size limit than the header.
 *
 * @param typicalItemBytes - Determines the initial buffer size.
 */
export function bodyList<T>(
  item: Codec<T>,
  maxCount: number,
  minItemBytes: number,
  typicalItemBytes = minItemBytes,
): BodyCodec<readonly T[]> {
  return {
    isBody: true,
    write: (_, items) => {
      const writer = new BinaryWriter(COUNT_BYTES + items.length * typicalItemBytes);
      writer.list(items, item.write);
      return writer.finish();
    },
    read: (_, body) => new BinaryReader(body).list(maxCount, minItemBytes, item.read),
  };
}

/** Encodes layouts consecutively as a frame body. */
export function encodeLayouts(...layouts: readonly Layout[]): Uint8Array {
  const writer = new BinaryWriter(4096);
  for (const value of layouts) writeLayout(writer, value);
  return writer.finish();
}

export const layout: BodyCodec<Layout> = {
  isBody: true,
  write: (_, value) => encodeLayouts(value),
  read: (_, body) => readLayout(new BinaryReader(body)),
};

/** Null is encoded as an empty frame body. */
export const optionalLayout: BodyCodec<Layout | null> = {
  isBody: true,
  write: (_, value) => (value === null ? NO_BODY : encodeLayouts(value)),
  read: (head, body) => (body.length === 0 ? null : layout.read(head, body)),
};
