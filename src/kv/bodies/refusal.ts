/** Refusals: why a write ends before anything was proposed, as its client is told. */
import { ERRORS, type DhtError, type ErrorCode } from '../../common/domain/error-catalogue.ts';
import type { FaultReply, PeerReply } from '../../rpc/protocol/message.ts';

export interface Refusal {
  readonly code: ErrorCode;
  readonly detail: string;
}

/** Status of all errors that say that a node has no room. */
const NO_ROOM_STATUS = 507;

/** A replica's answer that says why it doesn't do it. */
export function faultOf({ code, message }: DhtError): FaultReply {
  return { kind: 'fault', code, detail: message };
}

/** What a replica says that has no room for the object; null: it says something else. */
export function noRoomIn(reply: PeerReply | null): Refusal | null {
  if (reply?.kind === 'fault' && ERRORS[reply.code].status === NO_ROOM_STATUS)
    return { code: reply.code, detail: reply.detail };
  // Nodes of version 0.1 don't say more.
  if (reply?.kind === 'stage-reply' && reply.state === 'full')
    return { code: 'DHT_ERR_DISK_FULL', detail: 'the volume is nearly full' };
  return null;
}

/** For the client, once too many replicas have no room: `name` is one of them, and `refusal` what it said. */
export function noRoomAt(name: string, { code, detail }: Refusal): Refusal {
  return { code, detail: `too many of the replicas have no room; reads and deletes go on. ${name}: ${detail}` };
}
