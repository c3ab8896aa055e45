/**
 * The union of all peer messages. Each request gets exactly one reply, which may be `fault`.
 *
 * To add a message, add an entry to one of the `*-messages.ts` files and a case to `lifecycle/request-router.ts`. The
 * types are derived from the entry, and the compiler reports a missing case.
 */
import { CAPACITY_MESSAGES } from './capacity-messages.ts';
import { TRANSFER_MESSAGES, type FaultReply } from './transfer-messages.ts';
import { TOMBSTONE_GC_MESSAGES } from './tombstone-gc-messages.ts';
import { HISTORY_MESSAGES } from './history-messages.ts';
import { LAYOUT_MESSAGES } from './layout-messages.ts';
import { LIST_MESSAGES } from './list-messages.ts';
import type { Channel, MessageEntry } from './message-entry.ts';
import { REGISTER_MESSAGES } from './register-messages.ts';
import { REPAIR_MESSAGES } from './repair-messages.ts';
import { MEMBERSHIP_MESSAGES } from './membership-messages.ts';
import { STAGE_MESSAGES } from './stage-messages.ts';

export type * from './capacity-messages.ts';
export type * from './transfer-messages.ts';
export type * from './tombstone-gc-messages.ts';
export type * from './history-messages.ts';
export type * from './layout-messages.ts';
export type * from './list-messages.ts';
export type { Channel } from './message-entry.ts';
export type { BootPosition, NodeRef } from './message-fields.ts';
export type * from './register-messages.ts';
export type * from './repair-messages.ts';
export type * from './membership-messages.ts';
export type * from './stage-messages.ts';

export const MESSAGES = {
  ...MEMBERSHIP_MESSAGES,
  ...LAYOUT_MESSAGES,
  ...REGISTER_MESSAGES,
  ...TRANSFER_MESSAGES,
  ...STAGE_MESSAGES,
  ...LIST_MESSAGES,
  ...REPAIR_MESSAGES,
  ...TOMBSTONE_GC_MESSAGES,
  ...HISTORY_MESSAGES,
  ...CAPACITY_MESSAGES,
};

type Entries = typeof MESSAGES;
type MessageByKind = { readonly [K in keyof Entries]: Entries[K] extends MessageEntry<infer M> ? M : never };
/** Maps each request kind to its reply types. */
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

/** The fields common to all request entries. */
interface AnyRequest {
  readonly channel: Channel;
  readonly replies: Readonly<Record<string, true>>;
  readonly orderingKey?: (message: never) => string;
  readonly freesBody?: true;
}
const getRequestEntry = (kind: RequestKind): AnyRequest => MESSAGES[kind];

export const MESSAGE_KINDS = Object.keys(MESSAGES) as readonly MessageKind[];
export const REQUEST_KINDS = MESSAGE_KINDS.filter((kind) => 'replies' in MESSAGES[kind]) as readonly RequestKind[];

/** The membership and layout messages, both requests and replies, which use the control connection. */
export const CONTROL_MESSAGE_KINDS: readonly MessageKind[] = [
  ...new Set(
    REQUEST_KINDS.filter((kind) => getChannel(kind) === 'control').flatMap((kind) => [
      kind,
      ...(Object.keys(getRequestEntry(kind).replies) as MessageKind[]),
    ]),
  ),
];

export function isRequest(message: PeerMessage): message is PeerRequest {
  return 'replies' in MESSAGES[message.kind];
}

/** Whether the message is a valid reply to a request of this kind. */
export function isReplyTo(kind: RequestKind, message: PeerMessage): message is PeerReply {
  return message.kind === 'fault' || Object.hasOwn(getRequestEntry(kind).replies, message.kind);
}

export function getChannel(kind: RequestKind): Channel {
  return getRequestEntry(kind).channel;
}

/** Returns the lowest supported protocol version that includes this message kind. */
export function getMinProtocolVersion(kind: MessageKind): number {
  return MESSAGES[kind].minVersion;
}

/** Whether the request body can be freed once the request has been handled. */
export function canFreeBody(kind: RequestKind): boolean {
  return getRequestEntry(kind).freesBody === true;
}

/** Returns the request's ordering key, or null if it may use any connection of its channel. */
export function getOrderingKey(message: PeerRequest): string | null {
  return getRequestEntry(message.kind).orderingKey?.(message as never) ?? null;
}
