/**
 * The closed union of peer messages: what nodes say to each other. Each request has exactly one reply, or the reply
 * `fault`. Bytes of bodies and of layouts travel as the frame's body (`body`), everything else in its head.
 *
 * A new kind of message is an entry in one of the `*-messages.ts` and a case in
 * `lifecycle/request-router.ts`: everything
 * else follows from the entry, and the compiler asks for the case.
 */
import { CAPACITY_MESSAGES } from './capacity-messages.ts';
import { COPY_MESSAGES, type FaultReply } from './copy-messages.ts';
import { ERASURE_MESSAGES } from './erasure-messages.ts';
import { HISTORY_MESSAGES } from './history-messages.ts';
import { LAYOUT_MESSAGES } from './layout-messages.ts';
import { LIST_MESSAGES } from './list-messages.ts';
import type { Channel, MessageEntry } from './message-entry.ts';
import { REGISTER_MESSAGES } from './register-messages.ts';
import { REPAIR_MESSAGES } from './repair-messages.ts';
import { RING_MESSAGES } from './ring-messages.ts';
import { STAGE_MESSAGES } from './stage-messages.ts';

export type * from './capacity-messages.ts';
export type * from './copy-messages.ts';
export type * from './erasure-messages.ts';
export type * from './history-messages.ts';
export type * from './layout-messages.ts';
export type * from './list-messages.ts';
export type { Channel } from './message-entry.ts';
export type { BootPosition, NodeRef } from './message-fields.ts';
export type * from './register-messages.ts';
export type * from './repair-messages.ts';
export type * from './ring-messages.ts';
export type * from './stage-messages.ts';

export const MESSAGES = {
  ...RING_MESSAGES,
  ...LAYOUT_MESSAGES,
  ...REGISTER_MESSAGES,
  ...COPY_MESSAGES,
  ...STAGE_MESSAGES,
  ...LIST_MESSAGES,
  ...REPAIR_MESSAGES,
  ...ERASURE_MESSAGES,
  ...HISTORY_MESSAGES,
  ...CAPACITY_MESSAGES,
};

type Entries = typeof MESSAGES;
type MessageByKind = { readonly [K in keyof Entries]: Entries[K] extends MessageEntry<infer M> ? M : never };
/** Replies by request kind. */
export type ReplyByRequest = {
  readonly [K in keyof Entries as Entries[K] extends { replies: unknown } ? K : never]: Entries[K] extends {
    readonly replyType?: infer R;
  }
    ? Exclude<R, undefined>
    : never;
};

export type MessageKind = keyof Entries;
export type PeerMessage = MessageByKind[MessageKind];
export type RequestKind = keyof ReplyByRequest;
export type RequestOf<K extends RequestKind> = MessageByKind[K];
export type PeerRequest = RequestOf<RequestKind>;
export type ReplyOf<K extends RequestKind> = ReplyByRequest[K] | FaultReply;
export type PeerReply = ReplyOf<RequestKind>;

/** What all requests have. */
interface AnyRequest {
  readonly channel: Channel;
  readonly replies: Readonly<Record<string, true>>;
  readonly lane?: (message: never) => string;
  readonly isBodyDone?: true;
}
const requestOf = (kind: RequestKind): AnyRequest => MESSAGES[kind];

export const MESSAGE_KINDS = Object.keys(MESSAGES) as readonly MessageKind[];
export const REQUEST_KINDS = MESSAGE_KINDS.filter((kind) => 'replies' in MESSAGES[kind]) as readonly RequestKind[];

/**
 * Kinds that the control connection has for itself: membership and layouts, requests and replies.
 */
export const RING_KINDS: readonly MessageKind[] = [
  ...new Set(
    REQUEST_KINDS.filter((kind) => channelOf(kind) === 'control').flatMap((kind) => [
      kind,
      ...(Object.keys(requestOf(kind).replies) as MessageKind[]),
    ]),
  ),
];

export function isRequest(message: PeerMessage): message is PeerRequest {
  return 'replies' in MESSAGES[message.kind];
}

/** Whether the message may answer a request of this kind. */
export function isReplyTo(kind: RequestKind, message: PeerMessage): message is PeerReply {
  return message.kind === 'fault' || Object.hasOwn(requestOf(kind).replies, message.kind);
}

export function channelOf(kind: RequestKind): Channel {
  return requestOf(kind).channel;
}

/** The version of the peer protocol that brought this kind of message. */
export function sinceVersion(kind: MessageKind): number {
  return MESSAGES[kind].since;
}

/** Whether the body of a request is of no more use once it was answered. */
export function isBodyDone(kind: RequestKind): boolean {
  return requestOf(kind).isBodyDone === true;
}

/** Messages with the same lane take the same connection, in the order of their calls; null: any of the channel. */
export function laneOf(message: PeerRequest): string | null {
  return requestOf(message.kind).lane?.(message as never) ?? null;
}
