/**
 * Frames: how messages are cut out of a byte stream. 40 bytes of header, then the head (small fixed fields), then the
 * body (object bytes, layouts, long lists), big-endian:
 *
 *   magic(2) ver(1) type(1) flags(2) reserved(2) reqId(8) epoch(8) deadlineMs(4) headLen(4) bodyLen(4) crc32(4)
 *
 * The CRC covers header (with the CRC field zero), head and body: TCP's own checksum misses one damaged segment in some
 * ten thousand, and without TLS nothing else would notice. Flags and reserved are written as 0 and not looked at.
 *
 * The decoder takes any split of any bytes. Nothing is allocated before the lengths in the header were held against the
 * limits of the frame's type; it never throws; after the first invalid frame it stays invalid, because a stream that
 * lost its place cannot be trusted to find it again.
 *
 * Cost: a body is copied once, out of the bytes that the stream lends. A head is copied only if it comes in pieces.
 * Source: protocol#frames, I24.
 */
import { pooledCopy, getU32, getU64, setU32, setU64 } from '../../common/encoding/bytes.ts';
import { joinedChecksum } from '../../common/encoding/checksum.ts';
import { chunkMemory, OWN_MEMORY_BYTES_MIN } from '../../common/domain/body-memory.ts';

export const FRAME_HEADER_BYTES = 40;

const MAGIC = 0xd470;
const FRAME_VERSION = 1;
const HEAD_LENGTH_AT = 28;
const BODY_LENGTH_AT = 32;
const CRC_AT = 36;
const EMPTY = Buffer.alloc(0);

/** Bytes that a frame of one type may have. */
export interface FrameLimits {
  readonly headBytesMax: number;
  readonly bodyBytesMax: number;
  /** The body is freed by whoever gets it. */
  readonly isBodyDone?: true;
}

/** By type number; a type without an entry is invalid. */
export type FrameLimitTable = readonly (FrameLimits | undefined)[];

/** What the header says beside the lengths. */
export interface Envelope {
  /** Correlates a reply with its request; 0 in frames that are neither. */
  readonly reqId: number;
  /** The sender's own persisted epoch. */
  readonly epoch: number;
  /** Milliseconds that the sender will still wait; 0 in frames that are no request. */
  readonly deadlineMs: number;
}

export interface Frame extends Envelope {
  readonly kind: 'frame';
  readonly type: number;
  /** A view into the received bytes: decode it before the next `next()`. */
  readonly head: Buffer;
  /** Belongs to the receiver, from OWN_MEMORY_BYTES_MIN on with all its memory. Empty when there is none. */
  readonly body: Buffer;
}

export type InvalidReason = 'magic' | 'version' | 'type' | 'number' | 'head-length' | 'body-length' | 'crc';

export type FrameResult =
  | Frame
  /** All whole frames were taken; the rest waits for more bytes. */
  | { readonly kind: 'need-more' }
  /** The stream is no stream of frames: close it. */
  | { readonly kind: 'invalid'; readonly reason: InvalidReason; readonly detail: string };

const NEED_MORE: FrameResult = { kind: 'need-more' };

/**
 * Fills in the header of a frame whose first FRAME_HEADER_BYTES bytes were left free, followed by the head.
 * The caller has checked the lengths against the type's limits.
 */
export function sealFrame(headed: Buffer, body: Uint8Array, type: number, envelope: Envelope): void {
  headed.writeUInt16BE(MAGIC, 0);
  headed[2] = FRAME_VERSION;
  headed[3] = type;
  setU32(headed, 4, 0);
  setU64(headed, 8, envelope.reqId);
  setU64(headed, 16, envelope.epoch);
  setU32(headed, 24, envelope.deadlineMs);
  setU32(headed, HEAD_LENGTH_AT, headed.length - FRAME_HEADER_BYTES);
  setU32(headed, BODY_LENGTH_AT, body.length);
  setU32(headed, CRC_AT, 0);
  setU32(headed, CRC_AT, joinedChecksum(headed, body));
}

interface PartialFrame {
  /** Header and head. */
  readonly headed: Buffer;
  readonly body: Buffer;
  /** Bytes of both. */
  filled: number;
}

export class FrameDecoder {
  readonly #limits: FrameLimitTable;
  /** Received and not yet looked at; more than one only while the owner doesn't ask for frames. */
  readonly #chunks: Buffer[] = [];
  #at = 0;
  /** The last chunk is still the caller's. */
  #isBorrowed = false;
  #heldBytes = 0;
  /** A header cut by the end of a chunk. */
  readonly #header = Buffer.allocUnsafe(FRAME_HEADER_BYTES);
  #headerFilled = 0;
  /** A frame that is copied together, after its header was checked. */
  #partial: PartialFrame | null = null;
  #failure: FrameResult | null = null;

  constructor(limits: FrameLimitTable) {
    this.#limits = limits;
  }

  /** Bytes taken in and not yet handed out. */
  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** Borrows the bytes until `giveBack`. */
  push(chunk: Buffer): void {
    if (chunk.length === 0 || this.#failure !== null) return;
    this.#chunks.push(chunk);
    this.#heldBytes += chunk.length;
    this.#isBorrowed = true;
  }

  /** The bytes of the last `push` may change from now on: if frames are left in them, they are copied. */
  giveBack(): void {
    const last = this.#isBorrowed ? this.#chunks.pop() : undefined;
    if (last !== undefined) this.#chunks.push(pooledCopy(last));
    this.#isBorrowed = false;
  }

  /** The next whole frame, or why there is none. */
  next(): FrameResult {
    if (this.#failure !== null) return this.#failure;
    for (;;) {
      const chunk = this.#chunks[0];
      if (chunk === undefined) return NEED_MORE;
      const available = chunk.length - this.#at;
      if (this.#partial !== null) {
        const frame = this.#partial;
        this.#fill(frame, chunk);
        if (frame.filled < frame.headed.length + frame.body.length) continue;
        this.#partial = null;
        return this.#frame(frame.headed, frame.body);
      }
      if (this.#headerFilled > 0 || available < FRAME_HEADER_BYTES) {
        const wanted = FRAME_HEADER_BYTES - this.#headerFilled;
        this.#headerFilled += this.#copy(chunk, this.#header, this.#headerFilled, wanted);
        if (this.#headerFilled < FRAME_HEADER_BYTES) continue;
        if (this.#frameBytes(this.#header, 0) === null) break;
        this.#headerFilled = 0;
        const frame = this.#newPartial(this.#header, 0);
        frame.filled = this.#header.copy(frame.headed);
        if (frame.headed.length + frame.body.length === FRAME_HEADER_BYTES)
          return this.#frame(frame.headed, frame.body);
        this.#partial = frame;
        continue;
      }
      const bytes = this.#frameBytes(chunk, this.#at);
      if (bytes === null) break;
      const bodyBytes = getU32(chunk, this.#at + BODY_LENGTH_AT);
      if (available < bytes || bodyBytes >= OWN_MEMORY_BYTES_MIN) {
        this.#partial = this.#newPartial(chunk, this.#at);
        continue;
      }
      const end = this.#at + bytes;
      const headed = chunk.subarray(this.#at, end - bodyBytes);
      const body = bodyBytes === 0 ? EMPTY : pooledCopy(chunk.subarray(end - bodyBytes, end));
      this.#advance(chunk, bytes);
      return this.#frame(headed, body);
    }
    return this.#failure ?? NEED_MORE;
  }

  /** Memory for the frame whose checked header lies there. */
  #newPartial(buffer: Buffer, at: number): PartialFrame {
    const headedBytes = FRAME_HEADER_BYTES + getU32(buffer, at + HEAD_LENGTH_AT);
    const bodyBytes = getU32(buffer, at + BODY_LENGTH_AT);
    if (bodyBytes < OWN_MEMORY_BYTES_MIN) {
      const whole = Buffer.allocUnsafe(headedBytes + bodyBytes);
      return { headed: whole.subarray(0, headedBytes), body: whole.subarray(headedBytes), filled: 0 };
    }
    const isFreed = this.#limits[buffer[at + 3] ?? 0]?.isBodyDone === true;
    const body = isFreed ? chunkMemory(bodyBytes) : Buffer.allocUnsafeSlow(bodyBytes);
    return { headed: Buffer.allocUnsafe(headedBytes), body, filled: 0 };
  }

  #fill(frame: PartialFrame, chunk: Buffer): void {
    const { headed, body } = frame;
    frame.filled +=
      frame.filled < headed.length
        ? this.#copy(chunk, headed, frame.filled, headed.length - frame.filled)
        : this.#copy(chunk, body, frame.filled - headed.length, body.length - (frame.filled - headed.length));
  }

  /** Copies up to `bytesMax` of what is left of the chunk; returns how many. */
  #copy(chunk: Buffer, target: Buffer, targetAt: number, bytesMax: number): number {
    const bytes = Math.min(bytesMax, chunk.length - this.#at);
    chunk.copy(target, targetAt, this.#at, this.#at + bytes);
    this.#advance(chunk, bytes);
    return bytes;
  }

  #advance(chunk: Buffer, bytes: number): void {
    this.#at += bytes;
    this.#heldBytes -= bytes;
    if (this.#at < chunk.length) return;
    this.#chunks.shift();
    this.#at = 0;
  }

  /** Checks the header and returns the bytes of the whole frame; null: invalid. */
  #frameBytes(buffer: Buffer, at: number): number | null {
    if (buffer.readUInt16BE(at) !== MAGIC)
      return this.#fail('magic', `the bytes ${buffer.toString('hex', at, at + 4)} begin no frame`);
    if (buffer[at + 2] !== FRAME_VERSION) return this.#fail('version', `frame version ${buffer[at + 2]}`);
    const type = buffer[at + 3] ?? 0;
    const limits = this.#limits[type];
    if (limits === undefined) return this.#fail('type', `frame type ${type}`);
    // Integers above 2^53 would lose digits.
    if (getU32(buffer, at + 8) >= 2 ** 21 || getU32(buffer, at + 16) >= 2 ** 21)
      return this.#fail('number', 'integer above 2^53');
    const headBytes = getU32(buffer, at + HEAD_LENGTH_AT);
    const bodyBytes = getU32(buffer, at + BODY_LENGTH_AT);
    if (headBytes > limits.headBytesMax)
      return this.#fail('head-length', `head of ${headBytes} bytes in a frame of type ${type}`);
    if (bodyBytes > limits.bodyBytesMax)
      return this.#fail('body-length', `body of ${bodyBytes} bytes in a frame of type ${type}`);
    return FRAME_HEADER_BYTES + headBytes + bodyBytes;
  }

  #frame(headed: Buffer, body: Buffer): FrameResult {
    const crc = getU32(headed, CRC_AT);
    setU32(headed, CRC_AT, 0);
    if (joinedChecksum(headed, body) !== crc) {
      this.#fail('crc', 'the checksum of the frame is wrong');
      return this.#failure ?? NEED_MORE;
    }
    return {
      kind: 'frame',
      type: headed[3] ?? 0,
      reqId: getU64(headed, 8),
      epoch: getU64(headed, 16),
      deadlineMs: getU32(headed, 24),
      head: headed.subarray(FRAME_HEADER_BYTES),
      body,
    };
  }

  #fail(reason: InvalidReason, detail: string): null {
    this.#failure = { kind: 'invalid', reason, detail };
    this.#chunks.length = 0;
    this.#heldBytes = 0;
    this.#partial = null;
    return null;
  }
}
