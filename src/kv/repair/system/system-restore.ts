/**
 * Restores the system records on one of their replicas after a recovery in which they had lost their quorum.
 *
 * The replica reads the registers and the copy of every survivor, and stores the record with the highest ballot for
 * each key. If a copy proves that this record was deleted later, the replica stores a tombstone instead. The replica
 * serves no system record until it has finished, because an absent record could disable authentication or cause a new
 * master key to be generated.
 *
 * Each record gets a new ballot and version in the epoch just before the recovery layout, which no layout ever had. It
 * is therefore newer than any version that was lost, which matters because objects record the version of their bucket.
 * It is also older than any later write. The ballot depends only on the record, so the replicas need no coordination.
 *
 * Source: protocol L12, protocol#system-records.
 */
import { compareBallots, ZERO_BALLOT, type Ballot } from '../../../common/domain/registers/ballot.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { Epoch } from '../../../common/domain/ids.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { SystemRecord } from '../../../common/encoding/system-record-encoding.ts';
import type { ViewSource } from '../../../cluster/ring/cluster-view.ts';
import { isBodyStored, type Store } from '../../../storage/io/store.ts';
import {
  fetchNewestRecords,
  findNewestEntries,
  SystemHolder,
  type HolderContext,
  type SliceListing,
} from './system-holder.ts';
import { getAuthSlice, SYSTEM_LOSS_DETAIL } from './system-loss.ts';

export interface RestoreContext extends HolderContext {
  readonly store: Pick<Store, 'registers' | 'bodies'>;
  readonly views: ViewSource;
}

/**
 * Resolves once the records are durable. Repeating the call is harmless.
 *
 * @returns The number of records that the survivors have, including tombstones.
 * @throws DhtError if a survivor does not reply, no copy is intact, the layout changes, or the store rejects a write.
 */
export async function restoreSystemRecords(context: RestoreContext): Promise<number> {
  const holders = context.layout.members
    .filter(({ state }) => state === 'member')
    .flatMap(({ nodeId }) => [
      new SystemHolder(context, nodeId, 'registers'),
      new SystemHolder(context, nodeId, 'copy'),
    ]);
  const summaries = await Promise.all(holders.map((holder) => holder.fetchDigests([])));
  let recordCount = 0;
  const slices = summaries.flatMap(({ digests }) => digests.map((digest) => digest.slice));
  for (const slice of new Set([getAuthSlice(context.layout), ...slices]))
    recordCount += await restoreSlice(context, await Promise.all(holders.map((holder) => holder.listSlice(slice))));
  await context.store.registers.waitForFlush();
  return recordCount;
}

async function restoreSlice(context: RestoreContext, listings: readonly SliceListing[]): Promise<number> {
  const { epoch } = context.layout;
  const copies = listings.filter(({ holder }) => holder.origin === 'copy');
  assertReadable(copies);
  const isDeleted = createDeletionTest(copies);
  const newest = findNewestEntries(listings);
  const keys = newest.map(({ key }) => key);
  await context.store.registers.hold(keys, async () => {
    const records = await fetchNewestRecords(newest.filter(({ key }) => needsRestore(context, key)));
    if (context.views.layoutBarrier() !== null || context.views.current()?.layout.epoch !== epoch)
      throw new DhtError('DHT_ERR_CONFLICT', 'the layout has changed');
    await Promise.all(
      records
        // A write in this epoch proves that a quorum is restored. This replica then catches up like any that lags.
        .filter(({ key, accepted }) => accepted.epoch < epoch && needsRestore(context, key))
        .map((record) => storeRecord(context.store, toRestoredRecord(record, epoch, isDeleted(record)))),
    );
  });
  return newest.length;
}

/** A missing or unreadable copy must not pass for an empty one. */
function assertReadable(copies: readonly SliceListing[]): void {
  if (!copies.some(({ state }) => state === 'intact')) throw new DhtError('DHT_ERR_DATA_DAMAGED', SYSTEM_LOSS_DETAIL);
}

/** Tombstones are purged after a day. A copy then lacks the key, and its watermark is above the deleted record. */
function createDeletionTest(copies: readonly SliceListing[]): (record: SystemRecord) => boolean {
  const witnesses = copies.map(({ watermark, entries }) => ({ watermark, keys: new Set(entries.map((e) => e.key)) }));
  return ({ key, accepted }) =>
    witnesses.some(({ watermark, keys }) => !keys.has(key) && compareBallots(accepted, watermark) <= 0);
}

/** A promise is never below the accepted ballot, so this also skips the keys that are already restored. */
function needsRestore({ store, layout }: RestoreContext, key: ObjectKey): boolean {
  return (store.registers.getSummary(key)?.promised ?? ZERO_BALLOT).epoch < layout.epoch - 1;
}

function toRestoredRecord(source: SystemRecord, recoveryEpoch: Epoch, isDeleted: boolean): SystemRecord {
  const { record } = source;
  const version: Ballot = { ...record.version, epoch: recoveryEpoch - 1 };
  if (!isDeleted || record.kind === 'tombstone')
    return { ...source, accepted: version, record: { ...record, version } };
  // One ballot must never stand for two values, so the tombstone does not reuse that of the record.
  const deletion = { ...version, hlc: version.hlc + 1 };
  const { ops, historyWatermark } = record;
  return { ...source, accepted: deletion, record: { kind: 'tombstone', version: deletion, ops, historyWatermark } };
}

/** Bypasses the disk space limits, because the cluster serves almost nothing without these records. */
async function storeRecord(
  store: Pick<Store, 'registers' | 'bodies'>,
  { key, name, accepted, record, body }: SystemRecord,
): Promise<void> {
  const hasBody = (): boolean => record.kind === 'tombstone' || isBodyStored(store.bodies, key, record.body);
  const writes: Promise<void>[] = [];
  if (record.kind === 'object' && !hasBody())
    writes.push(store.bodies.stage(key, record.body.bodyId, Buffer.from(body), 'frees-space'));
  // `stage` takes effect synchronously. If it was rejected, the record must not be stored without its body (R6).
  if (hasBody()) writes.push(store.registers.accept(key, name, accepted, record, 'frees-space'));
  await Promise.all(writes);
}
