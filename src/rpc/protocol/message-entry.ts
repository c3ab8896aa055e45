/**
 * The definition of a message kind: its wire type, codec and protocol version, and for requests the channel and allowed
 * replies. All message types and lookup tables are derived from these entries.
 */
import type { BinaryReader } from '../../common/encoding/binary-reader.ts';
import type { BinaryWriter } from '../../common/encoding/binary-writer.ts';

/**
 * The class of connection that carries a request. Separate connections keep membership messages from queuing behind
 * data, and small operations from queuing behind large bodies.
 */
export type Channel = 'control' | 'data' | 'body';

export interface MessageEntry<M> {
  /** Frame type on the wire. Never reuse a number. */
  readonly type: number;
  /** The oldest supported protocol version that includes this message (domain/protocol-versions.ts). */
  readonly minVersion: number;
  readonly headBytesMax: number;
  readonly bodyBytesMax: number;
  /**
   * If set, the receiver frees the body buffer instead of waiting for garbage collection. A request's body is freed
   * after the reply is sent, unless the reply is an error (`fault`). A reply's body is freed after use.
   */
  readonly freesBody?: true;
  /**
   * Writes the message's fields to the frame header (`head`) and returns its bulk data, which becomes the frame body.
   */
  readonly write: (head: BinaryWriter, message: M) => Uint8Array;
  /**
   * Decodes the message, which may retain `body`.
   *
   * @throws DecodeError if the input is malformed.
   */
  readonly read: (head: BinaryReader, body: Buffer) => M;
}

export interface RequestEntry<M, R extends { readonly kind: string }> extends MessageEntry<M> {
  readonly channel: Channel;
  /** The allowed reply kinds. The error reply, `fault`, is always allowed. */
  readonly replies: { readonly [K in R['kind']]: true };
  /** Returns an ordering key. Requests with the same key share a connection and arrive in call order. */
  readonly orderingKey?: (message: M) => string;
  /** Phantom field that carries the reply type. Never set. */
  readonly replyType?: R;
}

/** Identity function that binds the request type `M` and the reply type `R` to an entry. */
export function request<M, R extends { readonly kind: string }>(entry: RequestEntry<M, R>): RequestEntry<M, R> {
  return entry;
}

export function reply<M>(entry: MessageEntry<M>): MessageEntry<M> {
  return entry;
}
