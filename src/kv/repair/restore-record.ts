/**
 * Restores a corrupt record from a copy of the same version. A version has only one value, so the register's state does
 * not change, no Paxos round is needed, and the copy may come from a node that no longer votes. Source:
 * protocol#lost-records.
 */
import type { ViewSource } from '../../cluster/ring/cluster-view.ts';
import { findReplicasOf } from '../../cluster/ring/placement.ts';
import { compareBallots, equalBallots } from '../../common/domain/registers/ballot.ts';
import { isCorruptCopy, isLostRecord } from '../../common/domain/registers/lost-record.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { LiveRecord, ObjectRecord } from '../../common/domain/registers/stored-object.ts';
import { getReply, type PeerCaller } from '../../rpc/peer/peer-caller.ts';
import type { RegisterSummary, Store } from '../../storage/io/store.ts';

export interface RestoreRecordDeps {
  readonly caller: PeerCaller;
  readonly store: Pick<Store, 'registers'>;
  readonly views: ViewSource;
}

const CALL_TIMEOUT_MS = 2_000;

/** Whether `record` is a readable copy of the record that the index names. */
export function isCopyOf(record: ObjectRecord, summary: RegisterSummary): record is LiveRecord {
  if (record.kind !== 'object' || isLostRecord(record) || isCorruptCopy(record)) return false;
  return equalBallots(record.version, summary.version) && record.body.bodyId === summary.bodyId;
}

/**
 * Stores a record for which `isCopyOf` holds, and keeps the key's ballots.
 *
 * @param summary - Must have been read since the last await, within a hold.
 * @throws DhtError if the disk fails or is full.
 */
export async function rewriteRecord(
  store: Pick<Store, 'registers'>,
  { key, name, record }: { readonly key: ObjectKey; readonly name: string; readonly record: LiveRecord },
  { accepted, promised }: RegisterSummary,
): Promise<void> {
  const writes = [store.registers.accept(key, name, accepted, record, 'frees-space')];
  // `accept` resets the promise. Both changes are in one log batch, so a crash cannot separate them.
  if (compareBallots(promised, accepted) > 0)
    writes.push(store.registers.promise(key, name, promised, null, 'frees-space'));
  await Promise.all(writes);
}

/**
 * Asks the reachable members that do not replicate the key. A rebalance can end before its new replica has copied the
 * record, and a previous replica then keeps what may be the last intact copy (R15).
 *
 * @returns Whether the record was restored.
 * @throws DhtError if the disk fails or is full.
 */
export async function restoreFromPreviousReplica(
  { caller, store, views }: RestoreRecordDeps,
  key: ObjectKey,
): Promise<boolean> {
  const view = views.current();
  if (view === null) return false;
  const { epoch, members } = view.layout;
  const { all } = findReplicasOf(view.layout, key);
  for (const { nodeId, advertise } of members) {
    if (all.includes(nodeId) || nodeId === view.self || view.unreachable.has(nodeId)) continue;
    const request = { kind: 'records', epoch, keys: [key] } as const;
    const outcome = await caller.call<'records'>({ nodeId, advertise }, request, CALL_TIMEOUT_MS);
    const copy = getReply(outcome, 'records-reply')?.records[0] ?? null;
    if (copy?.key !== key) continue;
    const isRestored = await store.registers.hold(key, async () => {
      const summary = store.registers.getSummary(key);
      if (summary === null || !isCopyOf(copy.record, summary)) return false;
      await rewriteRecord(store, { key, name: copy.name, record: copy.record }, summary);
      return true;
    });
    if (isRestored) return true;
  }
  return false;
}
