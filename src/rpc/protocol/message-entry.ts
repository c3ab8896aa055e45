/**
 * One entry for each kind of message: its number and bytes on the wire, the version that brought it, and for a request
 * its connection and its replies. All lists of messages follow from the entries.
 */
import type { BinaryReader } from '../../common/encoding/binary-reader.ts';
import type { BinaryWriter } from '../../common/encoding/binary-writer.ts';

/**
 * Which connection a request takes: messages of the ring never wait behind data, nor small operations behind large
 * bodies.
 */
export type Channel = 'control' | 'data' | 'body';

export interface MessageEntry<M> {
  /** Number on the wire, never used for another message again. */
  readonly type: number;
  /** The version of the peer protocol that brought it (domain/protocol-versions.ts). */
  readonly since: number;
  readonly headBytesMax: number;
  readonly bodyBytesMax: number;
  /** Whoever gets the body frees it: of a request after a reply that is no `fault`, of a reply once it was used. */
  readonly isBodyDone?: true;
  /** Writes the head, returns the body. */
  readonly write: (head: BinaryWriter, message: M) => Uint8Array;
  /** Throws DecodeError. `body` may be kept. */
  readonly read: (head: BinaryReader, body: Buffer) => M;
}

export interface RequestEntry<M, R extends { readonly kind: string }> extends MessageEntry<M> {
  readonly channel: Channel;
  /** Every kind that may answer it, beside `fault`. */
  readonly replies: { readonly [K in R['kind']]: true };
  /** Messages with the same lane take the same connection, in the order of their calls. Left out: any. */
  readonly lane?: (message: M) => string;
  /** Never there: it only carries the type of the replies. */
  readonly replyType?: R;
}

/** Gives the entry back; the type parameters are the message and its replies. */
export function request<M, R extends { readonly kind: string }>(entry: RequestEntry<M, R>): RequestEntry<M, R> {
  return entry;
}

export function reply<M>(entry: MessageEntry<M>): MessageEntry<M> {
  return entry;
}
