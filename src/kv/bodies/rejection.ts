/** The error returned to the client for a write that was rejected before its Paxos round started. */
import { RECLAIMING_DETAIL } from '../../common/domain/drives/space-level.ts';
import { ERRORS, type DhtError, type ErrorCode } from '../../common/domain/errors/error-catalog.ts';
import { getReply, type CallOutcome } from '../../rpc/peer/peer-caller.ts';
import type { FaultReply, PeerReply } from '../../rpc/protocol/message.ts';

export interface WriteRejection {
  readonly code: ErrorCode;
  readonly detail: string;
}

export const NOT_READY: WriteRejection = {
  code: 'DHT_ERR_NOT_READY',
  detail: 'this node has not joined a cluster yet',
};

/** HTTP status shared by all out-of-space errors. */
const INSUFFICIENT_STORAGE_STATUS = 507;

export function toFaultReply({ code, message }: DhtError): FaultReply {
  return { kind: 'fault', code, detail: message };
}

export function isOutOfSpaceRejection({ code }: WriteRejection): boolean {
  return ERRORS[code].status === INSUFFICIENT_STORAGE_STATUS;
}

/** Returns the out-of-space rejection in a replica's reply, or null for any other reply. */
export function parseOutOfSpace(reply: PeerReply | null): WriteRejection | null {
  if (reply?.kind === 'fault' && isOutOfSpaceRejection(reply)) return { code: reply.code, detail: reply.detail };
  return null;
}

/** Whether the replica will have room once it has freed the space of deleted objects. */
export function isReclaiming({ detail }: WriteRejection): boolean {
  return detail.includes(RECLAIMING_DETAIL);
}

/** Builds the client error for a write that too many replicas rejected for lack of space. */
export function buildOutOfSpaceRejection(
  nodeName: string,
  { code, detail }: WriteRejection,
  freesSpace = false,
): WriteRejection {
  if (!freesSpace && isReclaiming({ code, detail })) return { code: 'DHT_ERR_OVERLOADED', detail };
  const hint = freesSpace ? '' : '; reads and most permanent deletes still work';
  return { code, detail: `too many replicas are out of space${hint}. ${nodeName}: ${detail}` };
}

/** Whether a replica replied that it was too busy to read. */
export function isOverloaded(outcome: CallOutcome<'chunk-fetch'>): boolean {
  return getReply(outcome, 'fault')?.code === 'DHT_ERR_OVERLOADED';
}
