/**
 * Framing of the peer protocol. A frame has three parts: a fixed 40-byte big-endian header, metadata that holds the
 * message's small fields, and a body that holds object data, layouts or long lists. The header fields, with sizes in
 * bytes, are:
 *
 * magic(2) ver(1) type(1) flags(2) reserved(2) reqId(8) epoch(8) timeoutMs(4) metaLen(4) bodyLen(4) crc32(4)
 *
 * The CRC covers the whole frame, with the CRC field set to zero. The 16-bit TCP checksum misses some corruption, and
 * without TLS nothing else would detect it. `flags` and `reserved` are written as 0 and ignored on read.
 *
 * The decoder accepts input split at any offset and never throws. It validates the lengths before allocating. After an
 * invalid frame it rejects all further input, because it cannot safely resynchronize. Source: protocol#frames, I24.
 */
import { copyToPooledBuffer, getU32, getU64, setU32, setU64, sumLengths } from '../../common/encoding/bytes.ts';
import { checksumWhole, combineChecksum } from '../../common/encoding/checksum.ts';
import { allocateBuffer, allocateChunk, MIN_UNSHARED_BUFFER_BYTES } from '../../common/domain/bodies/body-memory.ts';
import { CHUNK_BYTES } from '../../common/domain/limits.ts';

export const FRAME_HEADER_BYTES = 40;

const MAGIC = 0xd470;
const FRAME_VERSION = 1;
const METADATA_LENGTH_OFFSET = 28;
const BODY_LENGTH_OFFSET = 32;
const CRC_OFFSET = 36;
const EMPTY = Buffer.alloc(0);
const NO_CHUNKS: readonly Buffer[] = [];

export interface FrameLimits {
  readonly metadataBytesMax: number;
  readonly bodyBytesMax: number;
  /** Set if the receiver frees the body buffer explicitly, which allows the buffer to come from the chunk pool. */
  readonly freesBody?: true;
  /** Set if the receiver is unlikely to store the body, and so needs no checksums of its blocks. */
  readonly isTransient?: true;
  /** Set if the body is received as `chunks` from the pool, which are aligned for direct I/O. */
  readonly isChunked?: true;
}

/** Indexed by frame type. A type without an entry is invalid. */
export type FrameLimitTable = readonly (FrameLimits | undefined)[];

/** Per-call header fields. */
export interface Envelope {
  /** Correlates a reply with its request; 0 in handshake frames. */
  readonly reqId: number;
  /** The epoch (version) of the latest cluster layout that the sender has persisted. */
  readonly epoch: number;
  /** Milliseconds remaining until the caller times out. Always 0 in frames other than requests. */
  readonly timeoutMs: number;
}

export interface Frame extends Envelope {
  readonly kind: 'frame';
  readonly type: number;
  /** A view into the read buffer, valid only until the next call to `next()`. */
  readonly metadata: Buffer;
  /** Owned by the receiver; empty if absent. A large body has its own backing buffer, which the receiver may free. */
  readonly body: Buffer;
  /** Replaces `body` for a type with `isChunked`. Each but the last has `CHUNK_BYTES`. */
  readonly chunks: readonly Buffer[];
  /** Replaces the three fields above within a process. The buffers of a request still belong to its sender. */
  readonly passed?: { readonly message: unknown; readonly bytes: number };
}

export type InvalidReason = 'magic' | 'version' | 'type' | 'number' | 'metadata-length' | 'body-length' | 'crc';

export type FrameResult =
  | Frame
  | { readonly kind: 'need-more' }
  /** The input is invalid and the connection must be closed. */
  | { readonly kind: 'invalid'; readonly reason: InvalidReason; readonly detail: string };

const NEED_MORE: FrameResult = { kind: 'need-more' };

/**
 * Writes the frame header, including the CRC. The caller must have checked the size limits.
 *
 * @param headerAndMetadata - `FRAME_HEADER_BYTES` of space for the header, followed by the encoded metadata.
 * @param body - The consecutive parts of the body.
 */
export function writeFrameHeader(
  headerAndMetadata: Buffer,
  body: readonly Uint8Array[],
  type: number,
  envelope: Envelope,
): void {
  headerAndMetadata.writeUInt16BE(MAGIC, 0);
  headerAndMetadata[2] = FRAME_VERSION;
  headerAndMetadata[3] = type;
  setU32(headerAndMetadata, 4, 0);
  setU64(headerAndMetadata, 8, envelope.reqId);
  setU64(headerAndMetadata, 16, envelope.epoch);
  setU32(headerAndMetadata, 24, envelope.timeoutMs);
  setU32(headerAndMetadata, METADATA_LENGTH_OFFSET, headerAndMetadata.length - FRAME_HEADER_BYTES);
  setU32(headerAndMetadata, BODY_LENGTH_OFFSET, sumLengths(body));
  setU32(headerAndMetadata, CRC_OFFSET, 0);
  setU32(headerAndMetadata, CRC_OFFSET, combineChecksum(headerAndMetadata, body));
}

interface PartialFrame {
  readonly headerAndMetadata: Buffer;
  readonly body: readonly Buffer[];
  /** The part of `body` that is being received, or -1 for `headerAndMetadata`. */
  index: number;
  /** Bytes of that part received so far. */
  filled: number;
}

export class FrameDecoder {
  readonly #limits: FrameLimitTable;
  /** Unprocessed input. Holds more than one chunk only while the caller is not consuming frames. */
  readonly #chunks: Buffer[] = [];
  #offset = 0;
  /** Whether the last chunk still references the caller's buffer. */
  #isBorrowed = false;
  #bufferedBytes = 0;
  /** Accumulates a header that spans chunks. */
  readonly #header = Buffer.allocUnsafe(FRAME_HEADER_BYTES);
  #headerFilled = 0;
  /** A frame with a validated header that is still being assembled. */
  #partial: PartialFrame | null = null;
  #failure: FrameResult | null = null;
  /** The last result of `getMissingBytes`. */
  #missingBytes: Buffer | null = null;

  constructor(limits: FrameLimitTable) {
    this.#limits = limits;
  }

  get bufferedBytes(): number {
    return this.#bufferedBytes;
  }

  /** Appends input without copying it. The caller must not reuse the buffer before calling `detach`. */
  push(chunk: Buffer): void {
    if (chunk.length === 0 || this.#failure !== null) return;
    this.#chunks.push(chunk);
    this.#bufferedBytes += chunk.length;
    this.#isBorrowed = true;
  }

  /** Copies any unprocessed bytes of the last pushed chunk, so that the caller can reuse its buffer. */
  detach(): void {
    const last = this.#isBorrowed ? this.#chunks.pop() : undefined;
    if (last !== undefined) this.#chunks.push(copyToPooledBuffer(last));
    this.#isBorrowed = false;
  }

  /**
   * Returns the memory that the next input belongs in, if that is a large part of a body. A caller that fills all of it
   * and passes it to `push` saves the copy.
   */
  getMissingBytes(): Buffer | null {
    const frame = this.#bufferedBytes === 0 ? this.#partial : null;
    const part = frame?.body[frame.index];
    if (frame === null || part === undefined || part.length - frame.filled < MIN_UNSHARED_BUFFER_BYTES) return null;
    return (this.#missingBytes = part.subarray(frame.filled));
  }

  next(): FrameResult {
    if (this.#failure !== null) return this.#failure;
    for (;;) {
      const chunk = this.#chunks[0];
      if (chunk === undefined) return NEED_MORE;
      const available = chunk.length - this.#offset;
      if (this.#partial !== null) {
        const frame = this.#partial;
        if (!this.#fill(frame, chunk)) continue;
        this.#partial = null;
        return this.#finishFrame(frame.headerAndMetadata, frame.body);
      }
      if (this.#headerFilled > 0 || available < FRAME_HEADER_BYTES) {
        const missingBytes = FRAME_HEADER_BYTES - this.#headerFilled;
        this.#headerFilled += this.#copy(chunk, this.#header, this.#headerFilled, missingBytes);
        if (this.#headerFilled < FRAME_HEADER_BYTES) continue;
        if (this.#validateHeader(this.#header, 0) === null) break;
        this.#headerFilled = 0;
        const frame = this.#allocatePartial(this.#header, 0);
        frame.filled = this.#header.copy(frame.headerAndMetadata);
        if (frame.headerAndMetadata.length === FRAME_HEADER_BYTES && frame.body.length === 0)
          return this.#finishFrame(frame.headerAndMetadata, frame.body);
        this.#partial = frame;
        continue;
      }
      const bytes = this.#validateHeader(chunk, this.#offset);
      if (bytes === null) break;
      const bodyBytes = getU32(chunk, this.#offset + BODY_LENGTH_OFFSET);
      if (available < bytes || bodyBytes >= MIN_UNSHARED_BUFFER_BYTES) {
        this.#partial = this.#allocatePartial(chunk, this.#offset);
        continue;
      }
      const end = this.#offset + bytes;
      const headerAndMetadata = chunk.subarray(this.#offset, end - bodyBytes);
      const body = bodyBytes === 0 ? NO_CHUNKS : [copyToPooledBuffer(chunk.subarray(end - bodyBytes, end))];
      this.#advance(chunk, bytes);
      return this.#finishFrame(headerAndMetadata, body);
    }
    return this.#failure ?? NEED_MORE;
  }

  /** Allocates buffers for the frame whose validated header starts at `offset`. */
  #allocatePartial(buffer: Buffer, offset: number): PartialFrame {
    const headerAndMetadataBytes = FRAME_HEADER_BYTES + getU32(buffer, offset + METADATA_LENGTH_OFFSET);
    const bodyBytes = getU32(buffer, offset + BODY_LENGTH_OFFSET);
    const body = allocateBody(bodyBytes, this.#limits[buffer[offset + 3] ?? 0]);
    return { headerAndMetadata: Buffer.allocUnsafe(headerAndMetadataBytes), body, index: -1, filled: 0 };
  }

  /** Returns whether the frame is complete. */
  #fill(frame: PartialFrame, chunk: Buffer): boolean {
    const part = frame.index < 0 ? frame.headerAndMetadata : (frame.body[frame.index] as Buffer);
    if (chunk === this.#missingBytes) {
      this.#missingBytes = null;
      this.#advance(chunk, chunk.length);
    } else {
      frame.filled += this.#copy(chunk, part, frame.filled, part.length - frame.filled);
      if (frame.filled < part.length) return false;
    }
    frame.filled = 0;
    return ++frame.index === frame.body.length;
  }

  /** Copies up to `maxBytes` from the rest of the chunk and returns the number of bytes copied. */
  #copy(chunk: Buffer, target: Buffer, targetOffset: number, maxBytes: number): number {
    const bytes = Math.min(maxBytes, chunk.length - this.#offset);
    chunk.copy(target, targetOffset, this.#offset, this.#offset + bytes);
    this.#advance(chunk, bytes);
    return bytes;
  }

  #advance(chunk: Buffer, bytes: number): void {
    this.#offset += bytes;
    this.#bufferedBytes -= bytes;
    if (this.#offset < chunk.length) return;
    this.#chunks.shift();
    this.#offset = 0;
  }

  /** Validates the header and returns the total frame size, or null if the header is invalid. */
  #validateHeader(buffer: Buffer, offset: number): number | null {
    if (buffer.readUInt16BE(offset) !== MAGIC)
      return this.#fail('magic', `invalid magic bytes ${buffer.toString('hex', offset, offset + 4)}`);
    if (buffer[offset + 2] !== FRAME_VERSION)
      return this.#fail('version', `unsupported frame version ${buffer[offset + 2]}`);
    const type = buffer[offset + 3] ?? 0;
    const limits = this.#limits[type];
    if (limits === undefined) return this.#fail('type', `unknown frame type ${type}`);
    // Integers of 2^53 and above would lose precision.
    if (getU32(buffer, offset + 8) >= 2 ** 21 || getU32(buffer, offset + 16) >= 2 ** 21)
      return this.#fail('number', 'integer exceeds the safe range');
    const metadataBytes = getU32(buffer, offset + METADATA_LENGTH_OFFSET);
    const bodyBytes = getU32(buffer, offset + BODY_LENGTH_OFFSET);
    if (metadataBytes > limits.metadataBytesMax)
      return this.#fail(
        'metadata-length',
        `metadata of ${metadataBytes} bytes exceeds the limit for frame type ${type}`,
      );
    if (bodyBytes > limits.bodyBytesMax)
      return this.#fail('body-length', `body of ${bodyBytes} bytes exceeds the limit for frame type ${type}`);
    return FRAME_HEADER_BYTES + metadataBytes + bodyBytes;
  }

  #finishFrame(headerAndMetadata: Buffer, parts: readonly Buffer[]): FrameResult {
    const limits = this.#limits[headerAndMetadata[3] ?? 0];
    const isChunked = limits?.isChunked === true;
    const body = isChunked ? EMPTY : (parts[0] ?? EMPTY);
    const crc = getU32(headerAndMetadata, CRC_OFFSET);
    setU32(headerAndMetadata, CRC_OFFSET, 0);
    // Caches the checksum for `combineChecksum`.
    if (body.length >= MIN_UNSHARED_BUFFER_BYTES && limits?.isTransient) checksumWhole(body);
    if (combineChecksum(headerAndMetadata, parts) !== crc) {
      this.#fail('crc', 'frame checksum mismatch');
      return this.#failure ?? NEED_MORE;
    }
    return {
      kind: 'frame',
      type: headerAndMetadata[3] ?? 0,
      reqId: getU64(headerAndMetadata, 8),
      epoch: getU64(headerAndMetadata, 16),
      timeoutMs: getU32(headerAndMetadata, 24),
      metadata: headerAndMetadata.subarray(FRAME_HEADER_BYTES),
      body,
      chunks: isChunked ? parts : NO_CHUNKS,
    };
  }

  #fail(reason: InvalidReason, detail: string): null {
    this.#failure = { kind: 'invalid', reason, detail };
    this.#chunks.length = 0;
    this.#bufferedBytes = 0;
    this.#partial = null;
    return null;
  }
}

function allocateBody(bytes: number, limits: FrameLimits | undefined): readonly Buffer[] {
  if (bytes === 0) return NO_CHUNKS;
  if (bytes < MIN_UNSHARED_BUFFER_BYTES) return [Buffer.allocUnsafe(bytes)];
  if (limits?.isChunked === true) {
    const chunks = [];
    for (let rest = bytes; rest > 0; rest -= CHUNK_BYTES) chunks.push(allocateChunk(Math.min(rest, CHUNK_BYTES)));
    return chunks;
  }
  if (limits?.freesBody !== true) return [Buffer.allocUnsafeSlow(bytes)];
  return [bytes === CHUNK_BYTES ? allocateChunk(bytes) : allocateBuffer(bytes)];
}
