/**
 * The definition of a message kind: its wire type, fields and protocol version, and for requests the channel and
 * allowed replies. All message types, codecs and lookup tables are derived from these definitions.
 */
import { MAX_FRAME_BODY_BYTES, MAX_FRAME_METADATA_BYTES } from '../../common/domain/limits.ts';
import { PROTOCOL_VERSIONS } from '../../common/domain/cluster/protocol-versions.ts';
import type { BinaryReader } from '../../common/encoding/binary-reader.ts';
import type { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import {
  NO_BODY,
  type BodyCodec,
  type ChunksCodec,
  type Codec,
  type FieldCodecs,
  type FieldValues,
} from './message-fields.ts';

/**
 * The class of connection that carries a request. Separate connections keep membership messages from queuing behind
 * data, and small operations from queuing behind large bodies.
 */
export type Channel = 'control' | 'data' | 'body';

/** The bytes of a frame's body, whole or in consecutive parts. */
type FrameBody = Uint8Array | readonly Uint8Array[];

export interface MessageEntry<In, Out = In> {
  /** Frame type on the wire. Never reuse a number. */
  readonly type: number;
  /** The oldest supported protocol version that includes this message. Defaults to `PROTOCOL_VERSIONS.min`. */
  readonly minVersion: number;
  /** Defaults to `MAX_FRAME_METADATA_BYTES`. */
  readonly metadataBytesMax: number;
  /** Defaults to `MAX_FRAME_BODY_BYTES` if a field is stored in the frame body, and to 0 otherwise. */
  readonly bodyBytesMax: number;
  /**
   * If set, the receiver frees the body buffer instead of waiting for garbage collection. A request's body is freed
   * after the reply is sent, unless the reply is an error (`fault`). A reply's body is freed after use.
   */
  readonly freesBody?: true;
  /** See `FrameLimits`. */
  readonly isTransient?: true;
  readonly isChunked?: true;
  /** Writes the message's fields to the frame metadata and returns its bulk data as the frame body. */
  readonly write: (metadata: BinaryWriter, message: In) => FrameBody;
  /**
   * Decodes the message, which may retain `body` and `chunks`.
   *
   * @throws DecodeError if the input is malformed.
   */
  readonly read: (metadata: BinaryReader, body: Buffer, chunks?: readonly Buffer[]) => Out;
}

export interface RequestOptions<Kind = string> {
  readonly channel: Channel;
  /** The allowed reply kinds. The error reply, `fault`, is always allowed. */
  readonly replies: readonly Kind[];
  /** Returns an ordering key. Requests with the same key share a connection and arrive in call order. */
  readonly orderingKey?: (message: never) => string;
}

/** Specifies either `fields`, or a hand-written `write` and `read`. */
interface MessageDefinition extends Partial<MessageEntry<never, unknown>>, Partial<RequestOptions> {
  readonly type: number;
  /** In wire order. At most one field can be stored in the frame body. */
  readonly fields?: FieldCodecs;
  /** Names an optional boolean that follows the fields only if it is true. Older builds ignore it. */
  readonly appendedFlag?: string;
  /** Optional fields that follow the others. An absent one must end the message. Older builds ignore them. */
  readonly appended?: Readonly<Record<string, Codec<never, unknown>>>;
  /** Checks constraints between decoded fields, and throws DecodeError if one is violated. */
  readonly validate?: (message: never) => void;
}

type FlagOf<Definition> = Definition extends { appendedFlag: infer Name extends string }
  ? Partial<Readonly<Record<Name, boolean>>>
  : unknown;

type AppendedOf<Definition> = Definition extends { appended: infer F }
  ? { readonly [Name in keyof F]?: (F[Name] extends Codec<never, infer Value> ? Value : never) | undefined }
  : unknown;

type MessageOf<Kind, Definition> = Definition extends { read: (...args: never) => infer Message }
  ? Message
  : Definition extends { fields: infer F }
    ? FieldValues<{ kind: { read: () => Kind } } & F> & FlagOf<Definition> & AppendedOf<Definition>
    : never;

type Entries<T> = {
  readonly [Kind in keyof T]: MessageEntry<MessageOf<Kind, T[Kind]>> &
    Pick<T[Kind], keyof T[Kind] & keyof RequestOptions>;
};

/** Builds the entry of each message kind, and infers the message types from the fields. */
export function defineMessages<const T extends Record<string, MessageDefinition>>(definitions: T): Entries<T> {
  const entries = Object.entries(definitions).map(([kind, definition]) => [kind, buildEntry(kind, definition)]);
  return Object.fromEntries(entries) as Entries<T>;
}

function buildEntry(
  kind: string,
  { fields = {}, appended = {}, appendedFlag, validate, ...overrides }: MessageDefinition,
): MessageEntry<never, unknown> {
  const codecs = Object.entries(fields) as [string, Codec<unknown> | BodyCodec<unknown> | ChunksCodec][];
  const appendedCodecs = Object.entries(appended) as [string, Codec<unknown>][];
  return {
    minVersion: PROTOCOL_VERSIONS.min,
    metadataBytesMax: MAX_FRAME_METADATA_BYTES,
    bodyBytesMax: codecs.some(([, codec]) => codec.isBody) ? MAX_FRAME_BODY_BYTES : 0,
    write: (metadata, message: Record<string, unknown>) => {
      let body: FrameBody = NO_BODY;
      for (const [name, codec] of codecs) {
        if (codec.isBody) body = codec.write(metadata, message[name] as never);
        else codec.write(metadata, message[name]);
      }
      if (appendedFlag !== undefined && message[appendedFlag] === true) metadata.bool(true);
      for (const [name, codec] of appendedCodecs) if (message[name] !== undefined) codec.write(metadata, message[name]);
      return body;
    },
    read: (metadata, body, chunks) => {
      const message: Record<string, unknown> = { kind };
      for (const [name, codec] of codecs) message[name] = codec.read(metadata, body, chunks);
      if (appendedFlag !== undefined && metadata.remaining > 0 && metadata.bool()) message[appendedFlag] = true;
      for (const [name, codec] of appendedCodecs) if (metadata.remaining > 0) message[name] = codec.read(metadata);
      validate?.(message as never);
      return message;
    },
    ...overrides,
  };
}
