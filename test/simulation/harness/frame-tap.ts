/**
 * Reassembles RPC frames from simulated network traffic, for sequence diagrams and for the fault that replays old
 * requests. Bytes are copied, so connections are unaffected.
 */
import { FRAME_HEADER_BYTES } from '../../../src/rpc/protocol/frame.ts';

/**
 * A frame is a fixed-size header, a head (message fields) and a body. The header stores both lengths at these offsets.
 */
const METADATA_LENGTH_OFFSET = 28;
const BODY_LENGTH_OFFSET = 32;
const MAX_RECORDED_FRAMES = 32;
const MAX_RECORDED_BYTES = 64 * 1024;

/** Splits one direction of a connection into frames. */
export class FrameSplitter {
  #buffer: Buffer = Buffer.alloc(0);

  /** Returns copies of the frames completed by these bytes. */
  push(bytes: Buffer): readonly Buffer[] {
    this.#buffer = Buffer.concat([this.#buffer, bytes]);
    const frames: Buffer[] = [];
    for (;;) {
      if (this.#buffer.length < FRAME_HEADER_BYTES) return frames;
      const length =
        FRAME_HEADER_BYTES +
        this.#buffer.readUInt32BE(METADATA_LENGTH_OFFSET) +
        this.#buffer.readUInt32BE(BODY_LENGTH_OFFSET);
      if (this.#buffer.length < length) return frames;
      frames.push(Buffer.from(this.#buffer.subarray(0, length)));
      this.#buffer = this.#buffer.subarray(length);
    }
  }
}

/** Records the HELLO handshake frame and a bounded number of recent requests from one outbound connection. */
export class Recording {
  readonly from: string;
  readonly to: string;
  #hello: Buffer | null = null;
  readonly #frames: Buffer[] = [];
  #bytes = 0;

  constructor(from: string, to: string) {
    this.from = from;
    this.to = to;
  }

  add(frame: Buffer): void {
    if (this.#hello === null) {
      this.#hello = frame;
      return;
    }
    this.#frames.push(frame);
    this.#bytes += frame.length;
    while (this.#frames.length > MAX_RECORDED_FRAMES || this.#bytes > MAX_RECORDED_BYTES)
      this.#bytes -= this.#frames.shift()?.length ?? 0;
  }

  /**
   * Returns the HELLO frame and the requests, or an empty list if there are no requests. The frames are copies, because
   * receivers mutate them.
   */
  frames(): readonly Buffer[] {
    return this.#hello === null || this.#frames.length === 0
      ? []
      : [this.#hello, ...this.#frames].map((frame) => Buffer.from(frame));
  }
}
