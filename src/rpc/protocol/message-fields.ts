/**
 * Codecs for message fields. Each one defines a field's type, encoding and limits.
 *
 * A frame has metadata with the message's fields in a fixed order, and a body with bulk data. Newer builds may append
 * fields, which older readers ignore. Any other change requires a new protocol version.
 */
import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { BodyId, ClusterId, NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { MAX_FRAME_BODY_BYTES, MAX_MEMBERS, MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import { MAX_KEY_BITS, KEY_BYTES, type ObjectKey, type Position } from '../../common/domain/cluster/ring-position.ts';
import type { ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import { BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { checked, hex, list, struct, text, u64, type Codec, type ValueOf } from '../../common/encoding/field-codecs.ts';
import { readLayout, serializeLayout } from '../../common/encoding/layout-encoding.ts';
import { readRecord, writeRecord } from '../../common/encoding/record-encoding.ts';

export * from '../../common/encoding/field-codecs.ts';
export { MAX_LAYOUT_LIST_LENGTH, serializeLayout } from '../../common/encoding/layout-encoding.ts';

/** Codec for the field that is stored in the frame body. `write` returns the body and may also write metadata. */
export interface BodyCodec<In, Out = In> {
  readonly isBody: true;
  readonly write: (metadata: BinaryWriter, value: In) => Uint8Array;
  readonly read: (metadata: BinaryReader, body: Buffer) => Out;
}

/** Like `BodyCodec`, for a body in consecutive parts. */
export interface ChunksCodec {
  readonly isBody: true;
  readonly write: (metadata: BinaryWriter, chunks: readonly Buffer[]) => readonly Uint8Array[];
  readonly read: (metadata: BinaryReader, body: Buffer, chunks?: readonly Buffer[]) => readonly Buffer[];
}

export type FieldCodecs = Readonly<Record<string, Codec<never, unknown> | BodyCodec<never, unknown> | ChunksCodec>>;

export const NO_BODY: Uint8Array = new Uint8Array(0);

/** Encoded sizes. */
export const BALLOT_BYTES = 32;
export const COUNT_BYTES = 4;

/** Limit for `host:port`. A DNS name has at most 253 bytes. */
const MAX_ADDRESS_BYTES = 270;
export const MAX_DETAIL_BYTES = 4096;

/** No layout encoding starts with this byte. */
const ZSTD_FIRST_BYTE = 0x28;
const MAX_DECOMPRESSED_BYTES = 16 * MAX_FRAME_BODY_BYTES;
const COMPRESSION = {
  [constants.ZSTD_c_windowLog]: 23,
  [constants.ZSTD_c_hashLog]: 20,
  [constants.ZSTD_c_chainLog]: 20,
};
/** A node may send one layout to every member at once. */
const compressedLayouts = new WeakMap<Layout, { readonly first: Layout; readonly body: Buffer }>();
const compressedPairs: typeof compressedLayouts = new WeakMap();

export const record: Codec<ObjectRecord> = { write: writeRecord, read: readRecord };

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
export const dialBackToken = hex(16);
export const position = checked(
  u64,
  'ring position',
  (value) => value < 2 ** MAX_KEY_BITS,
) as unknown as Codec<Position>;

export const nodeRef = struct({ nodeId, name: address, advertise: address });
/** Identifies a node. `advertise` is the `host:port` that peers connect to. */
export type NodeRef = ValueOf<typeof nodeRef>;

export const bootPosition = struct({ bootCount: u64, position: u64 });
/** A node's boot count and the offset up to which its log is fsynced. Peers use them to detect a rollback (R16). */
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

/** Like `rawBody`, for a message with `isChunked`. The receiver gets the same bytes, split as `Frame.chunks` is. */
export const chunkedBody: ChunksCodec = {
  isBody: true,
  write: (_, chunks) => chunks,
  read: (_metadata, _body, chunks = []) => chunks,
};

/** Like `rawBody`, with a flag in the metadata that distinguishes an absent body from an empty body. */
export const optionalBody: BodyCodec<Buffer | null> = {
  isBody: true,
  write: (metadata, body) => {
    metadata.bool(body !== null);
    return body ?? NO_BODY;
  },
  read: (metadata, body) => {
    if (metadata.bool()) return body;
    if (body.length > 0) throw new DecodeError(`unexpected body of ${body.length} bytes`);
    return null;
  },
};

/**
 * A list in the frame body, which has a larger size limit than the metadata.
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

/**
 * Encodes a layout, and optionally its successor, as a frame body. If they exceed a frame, the body is compressed. The
 * window spans both, so the successor costs less than the first.
 */
export function encodeLayouts(first: Layout, successor?: Layout): Buffer {
  const cache = successor === undefined ? compressedLayouts : compressedPairs;
  const cached = cache.get(successor ?? first);
  if (cached?.first === first) return cached.body;
  const bytes = successor ? Buffer.concat([first, successor].map(serializeLayout)) : serializeLayout(first);
  if (bytes.length <= MAX_FRAME_BODY_BYTES) return bytes;
  const body = zstdCompressSync(bytes, { params: COMPRESSION });
  cache.set(successor ?? first, { first, body });
  return body;
}

/**
 * Returns a reader of the layouts in a frame body.
 *
 * @throws DecodeError if the body cannot be decompressed within the limit.
 */
export function openLayouts(body: Buffer): BinaryReader {
  if (body[0] !== ZSTD_FIRST_BYTE) return new BinaryReader(body);
  try {
    return new BinaryReader(zstdDecompressSync(body, { maxOutputLength: MAX_DECOMPRESSED_BYTES }));
  } catch {
    throw new DecodeError('invalid compressed layout');
  }
}

/** Returns null if the bytes are not a valid layout. */
export function tryDecodeLayout(bytes: Buffer): Layout | null {
  try {
    return readLayout(openLayouts(bytes));
  } catch (error) {
    if (error instanceof DecodeError) return null;
    throw error;
  }
}

export const layout: BodyCodec<Layout> = {
  isBody: true,
  write: (_, value) => encodeLayouts(value),
  read: (_, body) => readLayout(openLayouts(body)),
};

/** Null is encoded as an empty frame body. */
export const optionalLayout: BodyCodec<Layout | null> = {
  isBody: true,
  write: (_, value) => (value === null ? NO_BODY : encodeLayouts(value)),
  read: (metadata, body) => (body.length === 0 ? null : layout.read(metadata, body)),
};
