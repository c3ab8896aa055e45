import { FRAME_LIMITS } from '../../src/rpc/protocol/codec.ts';
import { FrameDecoder, type Frame } from '../../src/rpc/protocol/frame.ts';

/** Decodes one complete frame from a copy of the bytes. */
export function parseFrame(bytes: Buffer): Frame {
  const decoder = new FrameDecoder(FRAME_LIMITS);
  decoder.push(Buffer.from(bytes));
  const frame = decoder.next();
  if (frame.kind !== 'frame') throw new Error(JSON.stringify(frame));
  return frame;
}
