/**
 * The last step of a restore from volume snapshots: one node reconciles the keys that were written while the snapshots
 * were being taken, and then writes a system record. No node may serve clients or run background jobs before it has
 * read that record. Source: protocol#snapshot-restore.
 */
import { pMapIterable } from 'p-map';
import { getBallotWallMs } from '../../common/domain/registers/ballot.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { findPartitionKey } from '../../common/domain/registers/partition.ts';
import { mayFollowFirstSnapshot, SALVAGE_PREFIX } from '../../common/domain/cluster/restore.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { SNAPSHOT_RESTORE_PREFIX } from '../../documents/reserved-names.ts';
import { decodeRow, encodeRow } from '../../model/records/record-codec.ts';
import { getTablePrefix } from '../../model/records/row-names.ts';
import { scanIncludingCorrupt } from '../../model/records/scan.ts';
import { UploadData } from '../../model/uploads/upload-data.ts';
import type { StoredUpload } from '../../model/uploads/upload-records.ts';
import { isCorruption, KeyReconciler, type KeyReconcilerDeps } from './key-reconciler.ts';

export interface ReconciliationDeps extends Omit<KeyReconcilerDeps, 'uploadData'> {
  /** Whether this node should do the work. It is safe for several to do so. */
  readonly isResponsible: () => boolean;
  readonly onProgress: (detail: string) => void;
  readonly scope: TaskScope;
  readonly clock: Clock;
}

const POLL_MS = 250;
const KEY_CONCURRENCY = 16;
/** How far the other keys may get ahead of a slow one. */
const MAX_KEYS_AHEAD = 1024;

/** Resolves once the cluster is reconciled or the scope stops. Retries for as long as registers are unavailable. */
export async function reconcileSnapshots(deps: ReconciliationDeps): Promise<void> {
  const { registers, restore, onProgress, scope, log } = deps;
  const name = SNAPSHOT_RESTORE_PREFIX + String(restore.epoch);
  for (let lastError = ''; !scope.isStopped; await scope.wait(POLL_MS)) {
    try {
      const done = await registers.get({ name, wantBody: false });
      if (done.kind === 'found') return;
      if (done.kind === 'unavailable') onProgress(`waiting for a quorum: ${done.detail}`);
      else if (!deps.isResponsible()) onProgress('another node is reconciling objects');
      else {
        log.info('Reconciled the objects that were written between the snapshots', { keys: await reconcileKeys(deps) });
        await registers.update({ name, opId: null, isIdempotent: true, freesSpace: true, change: () => encodeRow({}) });
      }
    } catch (error) {
      if (!(error instanceof DhtError)) throw error;
      onProgress(`retrying the reconciliation: ${error.message}`);
      if (error.message !== lastError) log.warn('Reconciliation interrupted; retrying', { detail: error.message });
      lastError = error.message;
    }
  }
}

async function reconcileKeys(deps: ReconciliationDeps): Promise<number> {
  const services = { ...deps, uploadData: new UploadData(deps) };
  let count = 0;
  const reconcile = async (key: string): Promise<void> => {
    await new KeyReconciler(services, key).run().catch((error: unknown) => {
      if (!isCorruption(error)) throw error;
      deps.log.error('Cannot reconcile a corrupt object; run dht fsck', { key, detail: error.message });
    });
  };
  // Parts in other partitions can be missing even though all snapshots of the key's own partition agree.
  const isUnverified = (record: LiveRecord): boolean => {
    const { isSpread, state } = decodeRow<StoredUpload>(record);
    return isSpread && (state === 'open' || mayFollowFirstSnapshot(getBallotWallMs(record.version), deps.restore));
  };
  deps.onProgress('reconciling objects');
  for (const keys of [listKeys(deps, SALVAGE_PREFIX), listKeys(deps, getTablePrefix('upload'), isUnverified)])
    for await (const _ of pMapIterable(keys, reconcile, { concurrency: KEY_CONCURRENCY, backpressure: MAX_KEYS_AHEAD }))
      deps.onProgress(`reconciling objects: ${++count} keys done`);
  return count;
}

/** Yields each partition key that has a selected row under the prefix, once. Unreadable rows count as selected. */
async function* listKeys(
  { registers }: ReconciliationDeps,
  prefix: string,
  isSelected: (record: LiveRecord) => boolean = () => true,
): AsyncGenerator<string> {
  let previous: string | null = null;
  for await (const { name, record } of scanIncludingCorrupt(registers, prefix)) {
    const key = findPartitionKey(name);
    if (key === null || key === previous || (record?.value !== undefined && !isSelected(record))) continue;
    previous = key;
    yield key;
  }
}
