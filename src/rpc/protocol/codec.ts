/**
 * Messages to frames and back.
 *
 * Invariants: decode(encode(m)) equals m; decoding never throws and never allocates more than the frame's own size
 * times a small constant, whatever the bytes (I24). A frame longer than its type's limits is never sent.
 */
import { DecodeError, BinaryReader } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { FRAME_HEADER_BYTES, sealFrame, type Envelope, type Frame, type FrameLimits } from './frame.ts';
import { HELLO_LIMITS, HELLO_TYPE, REFUSAL_TYPE } from './hello.ts';
import type { MessageEntry } from './message-entry.ts';
import { MESSAGES, RING_KINDS, type MessageKind, type PeerMessage } from './message.ts';

const RING_KINDS_BY_TYPE: ReadonlyMap<number, MessageKind> = new Map(
  RING_KINDS.map((kind) => [MESSAGES[kind].type, kind]),
);

/** The kind that frames of this type carry, when it is one of the ring family. */
export function ringKindOf(type: number): MessageKind | null {
  return RING_KINDS_BY_TYPE.get(type) ?? null;
}

const BY_TYPE: readonly (MessageEntry<PeerMessage> | undefined)[] = codecsByType();
/** Room for header and head of a usual ACCEPT. */
const WRITER_BYTES = 512;

/** What a decoder of peer frames allows, by type. */
export const FRAME_LIMITS: readonly (FrameLimits | undefined)[] = BY_TYPE.map((codec, type) =>
  type === HELLO_TYPE || type === REFUSAL_TYPE ? HELLO_LIMITS : codec,
);

function codecsByType(): (MessageEntry<PeerMessage> | undefined)[] {
  const byType = new Array<MessageEntry<PeerMessage> | undefined>(256).fill(undefined);
  for (const codec of Object.values(MESSAGES)) byType[codec.type] = codec as unknown as MessageEntry<PeerMessage>;
  return byType;
}

export type EncodeOutcome =
  /** One after the other on the wire; the last one is the message's own body, not a copy. */
  | { readonly kind: 'encoded'; readonly chunks: readonly Uint8Array[]; readonly bytes: number }
  /** The message doesn't fit a frame. */
  | { readonly kind: 'too-large'; readonly detail: string };

/** The message as a whole frame. */
export function encodeMessage(message: PeerMessage, envelope: Envelope): EncodeOutcome {
  const codec = MESSAGES[message.kind] as unknown as MessageEntry<PeerMessage>;
  const writer = new BinaryWriter(WRITER_BYTES);
  writer.zeros(FRAME_HEADER_BYTES);
  const body = codec.write(writer, message);
  const headed = writer.finish();
  const headBytes = headed.length - FRAME_HEADER_BYTES;
  if (headBytes > codec.headBytesMax || body.length > codec.bodyBytesMax) {
    return { kind: 'too-large', detail: `${message.kind} with ${headBytes} bytes of head and ${body.length} of body` };
  }
  sealFrame(headed, body, codec.type, envelope);
  return { kind: 'encoded', chunks: body.length === 0 ? [headed] : [headed, body], bytes: headed.length + body.length };
}

export type DecodeOutcome =
  { readonly kind: 'message'; readonly message: PeerMessage } | { readonly kind: 'malformed'; readonly detail: string };

/** The message in a frame that a decoder with FRAME_LIMITS let through. */
export function decodeMessage(frame: Frame): DecodeOutcome {
  const codec = BY_TYPE[frame.type];
  if (codec === undefined) return { kind: 'malformed', detail: `frame type ${frame.type} is no message` };
  try {
    return { kind: 'message', message: codec.read(new BinaryReader(frame.head), frame.body) };
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    return { kind: 'malformed', detail: `frame type ${frame.type}: ${error.message}` };
  }
}
