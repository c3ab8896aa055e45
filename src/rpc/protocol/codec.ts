/**
 * Encodes messages as frames and decodes them. A frame consists of a fixed-size header, metadata (the encoded message
 * fields) and an optional `body` (raw payload).
 *
 * Invariants: decode(encode(m)) equals m. For any input, decoding never throws and allocates at most a small multiple
 * of the frame size (I24), or 16 MiB for a compressed layout.
 * A frame that exceeds the limits of its type is never sent.
 */
import { DecodeError, BinaryReader } from '../../common/encoding/binary-reader.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { sumLengths } from '../../common/encoding/bytes.ts';
import { FRAME_HEADER_BYTES, writeFrameHeader, type Envelope, type Frame, type FrameLimits } from './frame.ts';
import { HELLO_LIMITS, isHandshakeType } from './hello.ts';
import type { MessageEntry } from './message-entry.ts';
import { MESSAGES, CONTROL_MESSAGE_KINDS, type MessageKind, type PeerMessage } from './message.ts';

const MEMBERSHIP_KINDS_BY_TYPE: ReadonlyMap<number, MessageKind> = new Map(
  CONTROL_MESSAGE_KINDS.map((kind) => [MESSAGES[kind].type, kind]),
);

/** Returns the message kind for a frame type, or null if it is not a membership message. */
export function findMembershipKind(type: number): MessageKind | null {
  return MEMBERSHIP_KINDS_BY_TYPE.get(type) ?? null;
}

const CODECS_BY_TYPE: readonly (MessageEntry<PeerMessage> | undefined)[] = indexCodecsByType();
/** Large enough for the header and fields of a typical Paxos ACCEPT message. */
const INITIAL_BUFFER_BYTES = 896;

const PASSED_KINDS: ReadonlySet<MessageKind> = new Set<MessageKind>([
  ...(['prepare', 'prepare-shard', 'prepare-link', 'prepare-reply', 'accept', 'accept-reply'] as const),
  ...(['read', 'read-reply', 'ballots', 'ballots-reply', 'list', 'list-reply'] as const),
  ...(['stage', 'stage-reply', 'stage-end-reply', 'shard-read', 'chunk-fetch', 'chunk-fetch-reply'] as const),
]);
const NO_BYTES = Buffer.alloc(0);
const NO_CHUNKS: readonly Buffer[] = [];

/** Size limits for the frame decoder, indexed by frame type. */
export const FRAME_LIMITS: readonly (FrameLimits | undefined)[] = CODECS_BY_TYPE.map((codec, type) =>
  isHandshakeType(type) ? HELLO_LIMITS : codec,
);

function indexCodecsByType(): (MessageEntry<PeerMessage> | undefined)[] {
  const byType = new Array<MessageEntry<PeerMessage> | undefined>(256).fill(undefined);
  for (const codec of Object.values(MESSAGES)) byType[codec.type] = codec as unknown as MessageEntry<PeerMessage>;
  return byType;
}

export type EncodeOutcome =
  /** Write the chunks in order. The body, if any, follows the first chunk and is not copied. */
  | { readonly kind: 'encoded'; readonly chunks: readonly Uint8Array[]; readonly bytes: number }
  /** The message exceeds the frame size limits. */
  | { readonly kind: 'too-large'; readonly detail: string };

/** Encodes a message as one complete frame. */
export function encodeMessage(message: PeerMessage, envelope: Envelope): EncodeOutcome {
  const codec = MESSAGES[message.kind] as unknown as MessageEntry<PeerMessage>;
  const writer = new BinaryWriter(INITIAL_BUFFER_BYTES);
  writer.zeros(FRAME_HEADER_BYTES);
  const written = codec.write(writer, message);
  const body = ArrayBuffer.isView(written) ? (written.length === 0 ? [] : [written]) : written;
  const bodyBytes = sumLengths(body);
  const headerAndMetadata = writer.finish();
  const metadataBytes = headerAndMetadata.length - FRAME_HEADER_BYTES;
  if (metadataBytes > codec.metadataBytesMax || bodyBytes > codec.bodyBytesMax) {
    return {
      kind: 'too-large',
      detail: `${message.kind} is too large (metadata ${metadataBytes} bytes, body ${bodyBytes} bytes)`,
    };
  }
  writeFrameHeader(headerAndMetadata, body, codec.type, envelope);
  return { kind: 'encoded', chunks: [headerAndMetadata, ...body], bytes: headerAndMetadata.length + bodyBytes };
}

/**
 * Returns a frame that refers to the message, for a stream within one process, or null if it must be encoded. Only the
 * messages of clients' requests qualify. A node also sends those to itself, so their senders never modify them, and
 * free their buffers only after the reply.
 */
export function passMessage(message: PeerMessage, envelope: Envelope): Required<Frame> | null {
  if (!PASSED_KINDS.has(message.kind)) return null;
  const body = 'body' in message && Buffer.isBuffer(message.body) ? message.body : NO_BYTES;
  const bytes = INITIAL_BUFFER_BYTES + (message.kind === 'stage' ? sumLengths(message.chunks) : body.length);
  const { reqId, epoch, timeoutMs } = envelope;
  const { type } = MESSAGES[message.kind];
  const passed = { message, bytes };
  return {
    kind: 'frame',
    type,
    reqId,
    epoch,
    timeoutMs,
    metadata: NO_BYTES,
    body: NO_BYTES,
    chunks: NO_CHUNKS,
    passed,
  };
}

export type DecodeOutcome =
  | { readonly kind: 'message'; readonly message: PeerMessage }
  | { readonly kind: 'malformed'; readonly detail: string };

/** Decodes a frame that has already been validated against `FRAME_LIMITS`. */
export function decodeMessage(frame: Frame): DecodeOutcome {
  if (frame.passed !== undefined) return { kind: 'message', message: frame.passed.message as PeerMessage };
  const codec = CODECS_BY_TYPE[frame.type];
  if (codec === undefined) return { kind: 'malformed', detail: `frame type ${frame.type} is not a message` };
  try {
    return { kind: 'message', message: codec.read(new BinaryReader(frame.metadata), frame.body, frame.chunks) };
  } catch (error) {
    if (!(error instanceof DecodeError)) throw error;
    return { kind: 'malformed', detail: `frame type ${frame.type}: ${error.message}` };
  }
}
