/**
 * The shards that each replica stores when it receives PREPARE, like an inline body. That saves a round trip, and the
 * promise and the shard share an fsync.
 * Source: docs/internals/erasure-coding/writes.md#small-bodies.
 */
import { freeBuffer } from '../../../common/domain/bodies/body-memory.ts';
import { getShardSize } from '../../../common/domain/bodies/erasure-code.ts';
import type { RecordBody } from '../../../common/domain/registers/stored-object.ts';
import { computeCell, type Cell } from '../../../common/encoding/reed-solomon.ts';
import { getReply, type CallOutcome, type PeerCaller, type PeerTarget } from '../../../rpc/peer/peer-caller.ts';
import type { LinkRequest, PrepareRequest } from '../../../rpc/protocol/message.ts';

export interface PreparedShards {
  /** Sends a PREPARE together with what the replica in `slot` needs to store its shard. Never rejects. */
  prepare(
    caller: PeerCaller,
    target: PeerTarget,
    slot: number,
    request: PrepareRequest,
    timeoutMs: number,
  ): Promise<CallOutcome<'prepare'>>;
}

/** The shards of a small body that each replica takes from its shard of another register. */
export function createLinkedShards(link: LinkRequest): PreparedShards {
  return {
    prepare: (caller, target, _, { epoch, ballot, origin }, timeoutMs) =>
      caller.call<'prepare-link'>(target, { ...link, kind: 'prepare-link', epoch, ballot, origin }, timeoutMs),
  };
}

/**
 * The shards of a coded body of one stripe.
 *
 * @param bytes - The whole body, which must not be modified or freed afterward.
 */
export function createStripeShards(
  { bodyId, size, digest, dataShards = 1 }: RecordBody,
  bytes: Buffer,
): PreparedShards {
  const cellBytes = getShardSize(size, dataShards);
  const data = Array.from({ length: dataShards }, (_, index): Cell => {
    const cell = bytes.subarray(index * cellBytes, (index + 1) * cellBytes);
    // Concatenation pads with zeros.
    return { index, bytes: cell.length === cellBytes ? cell : Buffer.concat([cell], cellBytes) };
  });
  return {
    prepare: async (caller, target, slot, { epoch, name, ballot, origin }, timeoutMs) => {
      const shard = { dataShards, index: slot };
      const body = data[slot]?.bytes ?? computeCell(data, slot, Buffer.allocUnsafe(cellBytes));
      const outcome = await caller.call<'prepare-shard'>(
        target,
        { kind: 'prepare-shard', epoch, ballot, origin, name, bodyId, size, digest, shard, body },
        timeoutMs,
      );
      // A reply shows that no connection or file still needs the parity.
      if (slot >= dataShards && getReply(outcome, 'prepare-reply') !== null) freeBuffer(body);
      return outcome;
    },
  };
}
